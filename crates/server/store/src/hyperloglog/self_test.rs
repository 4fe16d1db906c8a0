//! The checks of PFSELFTEST. They block the server, so they are sized to take milliseconds.

use super::{DENSE_LEN, EMPTY, HEADER, HyperLogLog, REGISTERS};
use super::{add, dense_register, set_dense_register, to_dense};
use crate::random::Random;
use crate::simd::Simd;

/// Checks register access, the agreement of both encodings, and the estimation error.
///
/// # Errors
/// A description of the first check that failed.
pub fn self_test(simd: Simd, sparse_max: usize) -> Result<(), String> {
    check_registers(simd)?;
    let corrupt = |_| String::from("corrupt sparse encoding");
    let (mut sparse, mut dense) = (EMPTY.to_vec(), EMPTY.to_vec());
    to_dense(&mut dense).map_err(corrupt)?;
    let mut added = 0u64;
    for count in [1, 10, 100, 1000, 10_000, 100_000] {
        for element in added..count {
            add(&mut sparse, &element.to_le_bytes(), sparse_max).map_err(corrupt)?;
            add(&mut dense, &element.to_le_bytes(), sparse_max).map_err(corrupt)?;
        }
        added = count;
        let estimate = HyperLogLog(&dense).count(simd).map_err(corrupt)?;
        if HyperLogLog(&sparse).count(simd) != Ok(estimate) {
            return Err(String::from("dense/sparse disagree"));
        }
        let standard_error = 1.04 / (REGISTERS as f64).sqrt() * count as f64;
        let error = estimate.abs_diff(count);
        if error as f64 > (6.0 * standard_error).ceil() {
            return Err(format!("Too big error. card:{count} abserr:{error}"));
        }
    }
    Ok(())
}

/// Compares access to single registers with packing and unpacking all of them.
fn check_registers(simd: Simd) -> Result<(), String> {
    let mut random = Random::new(1);
    let values: Vec<u8> = (0..REGISTERS).map(|_| random.below(64) as u8).collect();
    let (mut single, mut packed) = (vec![0; DENSE_LEN], vec![0; DENSE_LEN]);
    for (index, value) in values.iter().enumerate() {
        set_dense_register(&mut single, index, *value);
    }
    simd.pack_registers(&mut packed[HEADER..], &values);
    let mut unpacked = vec![0; REGISTERS];
    simd.merge_registers(&mut unpacked, &single[HEADER..]);
    for (index, value) in values.into_iter().enumerate() {
        let read = [dense_register(&packed, index), unpacked[index]];
        if let Some(wrong) = read.into_iter().find(|read| *read != value) {
            return Err(format!("Register {index} should be {value} but is {wrong}"));
        }
    }
    Ok(())
}
