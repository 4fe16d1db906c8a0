//! A malformed HyperLogLog: it is rejected, or behaves like its dense conversion.
#![no_main]

use arbitrary::Arbitrary;
use libfuzzer_sys::fuzz_target;
use store::hyperloglog::{EMPTY, HEADER, HyperLogLog, add, to_dense};
use store::simd::Simd;

#[derive(Arbitrary, Debug)]
struct Input {
    before: Vec<u16>,
    /// Where, how many bytes are removed, and what replaces them.
    changes: Vec<(u16, u8, Vec<u8>)>,
    after: Vec<u16>,
    sparse_max: u16,
}

fn parse(bytes: &[u8]) -> Option<HyperLogLog<'_>> {
    HyperLogLog::new(bytes, bytes.len()).ok()
}

fuzz_target!(|input: Input| {
    let sparse_max = usize::from(input.sparse_max);
    let mut bytes = EMPTY.to_vec();
    for element in &input.before {
        add(&mut bytes, &element.to_le_bytes(), sparse_max).expect("it is valid");
    }
    for (at, removed, new) in &input.changes {
        let at = usize::from(*at) % bytes.len().max(1);
        bytes.splice(at..bytes.len().min(at + usize::from(*removed % 4)), new.iter().copied());
    }
    let Some(value) = parse(&bytes) else { return };
    value.describe_runs();
    let count = value.count(Simd::detect());
    assert_eq!(count, value.count(Simd::PORTABLE));
    let mut dense = bytes.clone();
    assert_eq!(to_dense(&mut dense).is_ok(), count.is_ok());
    for element in &input.after {
        let changed = add(&mut bytes, &element.to_le_bytes(), sparse_max);
        if count.is_ok() {
            assert_eq!(changed, add(&mut dense, &element.to_le_bytes(), sparse_max));
        }
    }
    if count.is_ok() {
        to_dense(&mut bytes).expect("it is still valid");
        assert!(bytes[HEADER..] == dense[HEADER..]);
    }
});
