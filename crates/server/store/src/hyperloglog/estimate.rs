//! The cardinality estimator of Otmar Ertl, "New cardinality estimation algorithms for HyperLogLog
//! sketches" (2017), which Redis also uses.

use super::{INDEX_BITS, REGISTERS, Registers};
use std::f64::consts::LOG2_E;

/// The number of hash bits that determine a register's value.
const RANK_BITS: usize = 64 - INDEX_BITS as usize;

/// Estimates the number of distinct elements from the registers.
pub fn estimate(registers: &Registers) -> u64 {
    // Neighbouring registers are often equal: separate counters keep the increments independent.
    let mut counters = [[0; 4]; 64];
    for four in registers.as_chunks::<4>().0 {
        for (lane, value) in four.iter().enumerate() {
            counters[usize::from(value & 63)][lane] += 1;
        }
    }
    from_histogram(&counters.map(|lanes| lanes.iter().sum()))
}

/// Estimates from the number of registers with each value.
pub(super) fn from_histogram(histogram: &[u32; 64]) -> u64 {
    let m = REGISTERS as f64;
    let saturated = m * tau((m - f64::from(histogram[RANK_BITS + 1])) / m);
    let counts = histogram[1..=RANK_BITS].iter().rev();
    let sum = counts.fold(saturated, |sum, count| (sum + f64::from(*count)) * 0.5);
    let sum = sum + m * sigma(f64::from(histogram[0]) / m);
    // Only forged registers reach the limit.
    ((LOG2_E / 2.0 * m * m / sum).round() as u64).min(1 << 63)
}

/// The correction for the fraction `x` of registers that are zero.
fn sigma(mut x: f64) -> f64 {
    if x == 1.0 {
        return f64::INFINITY;
    }
    let (mut sum, mut weight) = (x, 1.0);
    loop {
        x *= x;
        let next = sum + x * weight;
        if next == sum {
            return sum;
        }
        (sum, weight) = (next, weight * 2.0);
    }
}

/// The correction for the fraction `x` of registers that are not saturated.
fn tau(mut x: f64) -> f64 {
    if x == 0.0 || x == 1.0 {
        return 0.0;
    }
    let (mut sum, mut weight) = (1.0 - x, 0.5);
    loop {
        x = x.sqrt();
        let next = sum - (1.0 - x) * (1.0 - x) * weight;
        if next == sum {
            return sum / 3.0;
        }
        (sum, weight) = (next, weight * 0.5);
    }
}
