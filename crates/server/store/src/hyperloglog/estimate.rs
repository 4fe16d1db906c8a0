//! The cardinality estimator of Otmar Ertl, "New cardinality estimation algorithms for HyperLogLog
//! sketches" (2017), which Redis also uses.

use super::{INDEX_BITS, REGISTERS, Registers};
use std::f64::consts::LOG2_E;

/// The number of hash bits that determine a register's value.
const RANK_BITS: usize = 64 - INDEX_BITS as usize;

/// Estimates the number of distinct elements from the registers.
pub fn estimate(registers: &Registers) -> u64 {
    from_histogram(&histogram(registers))
}

/// Counts the registers with each value. A block has about a dozen values, so a vectorised pass
/// for each is faster than an increment for each register.
fn histogram(registers: &Registers) -> [u32; 64] {
    let mut histogram = [0; 64];
    for block in registers.as_chunks::<1024>().0 {
        let range = |(least, most): (u8, u8), value: &u8| (least.min(*value), most.max(*value));
        let (least, most) = block.iter().fold((u8::MAX, 0), range);
        for (value, count) in (least..=most).zip(histogram.iter_mut().skip(least.into())) {
            let mut lanes = [0u8; 64];
            for row in block.as_chunks::<64>().0 {
                for (lane, register) in lanes.iter_mut().zip(row) {
                    *lane = lane.wrapping_add(u8::from(*register == value));
                }
            }
            *count += lanes.into_iter().map(u32::from).sum::<u32>();
        }
    }
    histogram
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

#[cfg(test)]
mod tests {
    use super::*;
    use machine::Rng;

    #[test]
    fn the_histogram_counts_every_register_once() {
        let mut rng = Rng::new(1);
        for (least, values) in [(0, 1), (63, 1), (0, 64), (5, 2), (40, 24)] {
            let registers: Registers = std::array::from_fn(|_| least + rng.below(values) as u8);
            let count = |value| {
                registers.iter().filter(|register| usize::from(**register) == value).count()
            };
            assert_eq!(histogram(&registers), std::array::from_fn(|value| count(value) as u32));
        }
    }
}
