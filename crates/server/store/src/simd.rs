//! Loops over bitmaps and HyperLogLog registers, with the instruction set chosen at run time.
//!
//! The portable loops are written so that the compiler vectorises them for the target's baseline,
//! such as SSE2 or NEON. They also handle the bytes that do not fill a vector.

#![allow(unsafe_code)]

#[cfg(target_arch = "x86_64")]
mod avx2;
mod portable;

/// An instruction set that this CPU supports.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Simd {
    /// Set only by [`Simd::detect`], which the `unsafe` calls rely on.
    avx2: bool,
}

/// An operation that combines a source into an accumulator.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Bitwise {
    /// `accumulator & source`.
    And,
    /// `accumulator | source`.
    Or,
    /// `accumulator ^ source`.
    Xor,
    /// `accumulator & !source`.
    AndNot,
}

/// Calls the function of this name in the module of the chosen instruction set.
macro_rules! dispatch {
    ($simd:ident.$name:ident($($arg:ident),*)) => {
        match $simd.avx2 {
            #[cfg(target_arch = "x86_64")]
            // SAFETY: `detect` has found the features that the module enables.
            true => unsafe { avx2::$name($($arg),*) },
            _ => portable::$name($($arg),*),
        }
    };
}

impl Simd {
    /// The instructions that every CPU of the target has.
    pub const PORTABLE: Simd = Simd { avx2: false };

    /// Returns the best instruction set of this CPU.
    #[inline]
    pub fn detect() -> Self {
        #[cfg(target_arch = "x86_64")]
        if is_x86_feature_detected!("avx2") && is_x86_feature_detected!("popcnt") {
            return Simd { avx2: true };
        }
        Simd::PORTABLE
    }

    /// Counts the bits that are set.
    pub fn count_ones(self, bytes: &[u8]) -> u64 {
        dispatch!(self.count_ones(bytes))
    }

    /// Returns the index of the first byte that is not `fill`.
    pub fn find_other(self, bytes: &[u8], fill: u8) -> Option<usize> {
        dispatch!(self.find_other(bytes, fill))
    }

    /// Combines `source` into `accumulator`, up to the end of the shorter one.
    pub fn combine(self, operation: Bitwise, accumulator: &mut [u8], source: &[u8]) {
        dispatch!(self.combine(operation, accumulator, source));
    }

    /// Raises each register to at least the corresponding 6-bit value in `packed`.
    pub fn merge_registers(self, registers: &mut [u8], packed: &[u8]) {
        dispatch!(self.merge_registers(registers, packed));
    }

    /// Packs registers, which must be below 64, into 6 bits each, lowest bits first.
    pub fn pack_registers(self, packed: &mut [u8], registers: &[u8]) {
        dispatch!(self.pack_registers(packed, registers));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::random::Random;

    /// Lengths around the block sizes of all loops.
    const LENGTHS: [usize; 12] = [0, 1, 7, 31, 32, 33, 127, 128, 511, 512, 513, 2100];

    fn cases() -> impl Iterator<Item = (Simd, Vec<u8>, Vec<u8>)> {
        let mut random = Random::new(1);
        let mut bytes = move |len| (0..len).map(|_| random.number() as u8).collect();
        let all = [Simd::PORTABLE, Simd::detect()].map(|simd| LENGTHS.map(|len| (simd, len)));
        all.into_iter().flatten().map(move |(simd, len)| (simd, bytes(len), bytes(len)))
    }

    #[test]
    fn every_instruction_set_counts_and_finds_bits() {
        for (simd, bytes, _) in cases() {
            let ones: u32 = bytes.iter().map(|byte| byte.count_ones()).sum();
            assert_eq!(simd.count_ones(&bytes), u64::from(ones));
            let mut full = vec![0xFF; bytes.len()];
            assert_eq!(simd.count_ones(&full), 8 * full.len() as u64);
            assert_eq!(simd.find_other(&full, 0xFF), None);
            for at in (0..full.len()).rev().step_by(13) {
                full[at] = 0xEF;
                assert_eq!(simd.find_other(&full, 0xFF), Some(at));
            }
        }
    }

    #[test]
    fn every_instruction_set_combines_bytes() {
        for (simd, left, right) in cases() {
            let check = |operation, each: fn(u8, u8) -> u8| {
                let mut result = left.clone();
                simd.combine(operation, &mut result, &right);
                assert!(left.iter().zip(&right).map(|(a, b)| each(*a, *b)).eq(result));
            };
            check(Bitwise::And, |a, b| a & b);
            check(Bitwise::Or, |a, b| a | b);
            check(Bitwise::Xor, |a, b| a ^ b);
            check(Bitwise::AndNot, |a, b| a & !b);
        }
    }

    #[test]
    fn every_instruction_set_packs_and_merges_registers() {
        for (simd, left, right) in cases() {
            let len = left.len() / 4 * 4;
            let registers = |bytes: &[u8]| bytes[..len].iter().map(|byte| byte & 63).collect();
            let (left, right): (Vec<u8>, Vec<u8>) = (registers(&left), registers(&right));
            let mut packed = vec![0xAA; len / 4 * 3];
            simd.pack_registers(&mut packed, &left);
            for bit in 0..len * 6 {
                assert_eq!(packed[bit / 8] >> (bit % 8) & 1, left[bit / 6] >> (bit % 6) & 1);
            }
            let mut merged = right.clone();
            simd.merge_registers(&mut merged, &packed);
            assert!(left.iter().zip(&right).map(|(a, b)| *a.max(b)).eq(merged));
        }
    }
}
