//! The Fowler-Noll-Vo hashes.
//!
//! Only the lower half of the 64-bit variants is used. It does not depend on the upper half, so it
//! is computed in 32 bits.

use super::widened;

/// Offset basis and prime.
type Constants = (u32, u32);

pub(super) const OF_32: Constants = (0x811c_9dc5, 0x0100_0193);
pub(super) const LOW_HALF_OF_64: Constants = (0x8422_2325, 0x0000_01b3);

pub(super) fn fnv1(key: &[u8], (start, prime): Constants) -> u32 {
    key.iter().fold(start, |hash, byte| hash.wrapping_mul(prime) ^ widened(*byte))
}

pub(super) fn fnv1a(key: &[u8], (start, prime): Constants) -> u32 {
    key.iter().fold(start, |hash, byte| (hash ^ widened(*byte)).wrapping_mul(prime))
}
