//! Reading in batches gives the same result as reading step by step.

use crate::rdb::corruption::file;
use crate::rdb::mutated_payloads::{bodies, tiny};
use crate::support::harness::entries;
use crate::support::rdb::settings;
use std::collections::BTreeMap;
use store::digest::Digest;
use store::keyspace::Keyspace;
use store::rdb::{Batch, Item, LoadOptions, Loader, Reader, Settings, payload};
use store::thresholds::Thresholds;

/// The content of a keyspace, and the error, if any.
type Outcome = (Digest, BTreeMap<Vec<u8>, String>, Option<String>);

/// The exact values of the keys, and all their metadata.
fn held(keyspace: &Keyspace) -> BTreeMap<Vec<u8>, String> {
    let mut held = BTreeMap::new();
    for entry in entries(keyspace, 0) {
        let said = (entry.view(), entry.expires(), entry.access());
        held.insert(entry.key().to_vec(), format!("{said:?}"));
    }
    held
}

fn step_by_step(file: &[u8], settings: &Settings) -> Outcome {
    let mut keyspace = Keyspace::new(1, false, [4; 16]);
    let (mut reader, mut loader) =
        (Reader::new(settings.clone()), Loader::new(LoadOptions::default()));
    let mut rest = file;
    let error = loop {
        match reader.next(&mut rest) {
            Ok(Some(item)) => match loader.load(&item, &mut keyspace) {
                Ok(()) => {}
                Err(error) => break Some(error.to_string()),
            },
            Ok(None) => break reader.finish().err().map(|error| error.to_string()),
            Err(error) => break Some(error.to_string()),
        }
    };
    (Digest::of_all(&keyspace), held(&keyspace), error)
}

fn in_batches(file: &[u8], cut: usize, settings: &Settings) -> Outcome {
    let mut keyspace = Keyspace::new(1, false, [4; 16]);
    let (mut reader, mut loader) =
        (Reader::new(settings.clone()), Loader::new(LoadOptions::default()));
    let mut error = None;
    for mut part in file.chunks(cut) {
        let mut batch = Batch::with_room(part.len());
        let result = reader.read(&mut part, &mut batch);
        error = loader.load_all(&batch, &mut keyspace).err().map(|error| error.to_string());
        if error.is_some() || result.is_err() {
            break;
        }
    }
    let error = error.or_else(|| reader.finish().err().map(|error| error.to_string()));
    (Digest::of_all(&keyspace), held(&keyspace), error)
}

/// A file with this value between two valid ones, after every opcode that may precede a key.
fn around(body: &[u8]) -> Vec<u8> {
    let (code, value) = body.split_first().expect("a type");
    let before = [252, 1, 2, 3, 4, 5, 6, 0, 0, 248, 0x41, 0, 249, 7];
    let key = [&before[..], &[*code, 3], b"key", value].concat();
    file(10, &[b"\x00\x01a\x01b".as_slice(), &key, b"\x00\xC0\x05\x02no"].concat())
}

#[test]
fn batched_and_stepwise_reads_load_the_same_data() {
    for thresholds in [Thresholds::default(), tiny()] {
        let settings = Settings { thresholds, ..settings() };
        for (line, body) in bodies() {
            let file = around(&body);
            let want = step_by_step(&file, &settings);
            assert_eq!((want.1.len(), &want.2), (3, &None), "{line}");
            for cut in [usize::MAX, 1, 2, 5, 17, 40] {
                assert_eq!(in_batches(&file, cut, &settings), want, "{line} cut at {cut}");
            }
        }
    }
}

#[test]
fn batched_reads_find_the_same_errors() {
    let mut faults = 0;
    let settings = settings();
    for (line, body) in bodies() {
        for at in 0..body.len() {
            for bit in 0..8 {
                let mut bent = body.clone();
                bent[at] ^= 1 << bit;
                let file = around(&bent);
                let want = step_by_step(&file, &settings);
                faults += usize::from(want.2.is_some());
                let got = in_batches(&file, usize::MAX, &settings);
                assert_eq!(got, want, "{line}: bit {bit} at {at}");
            }
        }
    }
    assert!(faults > 5000, "{faults} faults");
}

#[test]
fn a_reader_that_skips_values_finds_every_key_and_a_wrong_checksum() {
    let count = |file: &[u8], cut, skips_values| {
        let (mut reader, mut keys) = (Reader::new(Settings { skips_values, ..settings() }), 0);
        for mut input in file.chunks(cut) {
            while let Some(item) = reader.next(&mut input).ok()? {
                keys += usize::from(matches!(item, Item::Key(_)));
            }
        }
        reader.finish().ok().map(|()| keys)
    };
    let files = bodies().into_iter().map(|(_, body)| around(&body));
    for mut file in files.chain([12, 14, 80].map(fixture)) {
        let keys = count(&file, usize::MAX, false).expect("a valid file");
        assert_eq!([1, 7, usize::MAX].map(|cut| count(&file, cut, true)), [Some(keys); 3]);
        *file.last_mut().unwrap() ^= 1;
        assert_eq!(count(&file, usize::MAX, true), None);
    }
}

fn fixture(version: u32) -> Vec<u8> {
    let path = format!("{}/tests/fixtures/fd2ae208/{version}.rdb", env!("CARGO_MANIFEST_DIR"));
    std::fs::read(path).unwrap()
}

/// The payloads that a bounded reader passes on, and the number of keys that it decodes.
fn oversized(file: &[u8], limit: usize) -> (Vec<Vec<u8>>, usize) {
    let mut reader = Reader::bounded(settings(), limit);
    let (mut payloads, mut parts, mut decoded) = (Vec::new(), Vec::new(), 0);
    for mut input in file.chunks(1) {
        while let Some(item) = reader.next(&mut input).unwrap() {
            match item {
                Item::PayloadPart(part) => parts.extend(part),
                Item::Oversized(oversized) => {
                    parts.extend(oversized.value.into_bytes());
                    payloads.push(std::mem::take(&mut parts));
                }
                Item::Key(_) => decoded += 1,
                _ => {}
            }
        }
    }
    reader.finish().unwrap();
    (payloads, decoded)
}

#[test]
fn a_value_above_any_limit_becomes_its_payload() {
    for (line, body) in bodies() {
        let file = around(&body);
        for limit in 2..body.len().saturating_sub(1) {
            let (payloads, decoded) = oversized(&file, limit);
            let last = payloads.iter().find(|bytes| bytes.starts_with(&body));
            let last = last.unwrap_or_else(|| panic!("{line} with the limit {limit}"));
            assert_eq!((payloads.len() + decoded, last.len()), (3, body.len() + 10), "{line}");
            assert!(payload::decode(last, &settings()).is_ok(), "{line}");
        }
        assert_eq!(oversized(&file, 1 << 20), (Vec::new(), 3), "{line}");
    }
    for version in [12, 14, 80] {
        let file = fixture(version);
        let (payloads, decoded) = oversized(&file, 0);
        assert_eq!((payloads.len(), decoded), (oversized(&file, 1 << 20).1, 0));
        assert!(
            payloads.iter().all(|bytes| payload::decode(bytes, &settings()).is_ok()),
            "{version}"
        );
    }
}
