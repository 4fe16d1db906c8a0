//! CPU intrinsics: prefetching and SIMD byte comparison.

/// Prefetches the cache line at `at`.
#[inline]
pub(crate) fn prefetch<T>(at: *const T) {
    #[cfg(target_arch = "x86_64")]
    // SAFETY: prefetching reads nothing; any address is allowed.
    unsafe {
        use std::arch::x86_64::{_MM_HINT_T0, _mm_prefetch};
        _mm_prefetch(at.cast(), _MM_HINT_T0);
    }
    #[cfg(not(target_arch = "x86_64"))]
    let _ = at;
}

/// Returns a bitmask of the bytes equal to `byte`; bit 0 is the first byte.
#[cfg(target_arch = "x86_64")]
#[inline]
pub(crate) fn equal_bytes(bytes: &[u8; 64], byte: u8) -> u64 {
    use std::arch::x86_64::{_mm_cmpeq_epi8, _mm_loadu_si128, _mm_movemask_epi8, _mm_set1_epi8};
    let (parts, _) = bytes.as_chunks::<16>();
    let mut found = 0;
    for (index, part) in parts.iter().enumerate() {
        // SAFETY: every such processor has SSE2, and 16 bytes may be read.
        let equal = unsafe {
            let part = _mm_loadu_si128(part.as_ptr().cast());
            _mm_movemask_epi8(_mm_cmpeq_epi8(part, _mm_set1_epi8(byte.cast_signed())))
        };
        found |= u64::from(equal.cast_unsigned()) << (index * 16);
    }
    found
}

/// Returns a bitmask of the bytes equal to `byte`; bit 0 is the first byte.
#[cfg(not(target_arch = "x86_64"))]
#[inline]
pub(crate) fn equal_bytes(bytes: &[u8; 64], byte: u8) -> u64 {
    in_words(bytes, byte)
}

/// Portable version that compares eight bytes at a time.
#[cfg(any(test, not(target_arch = "x86_64")))]
fn in_words(bytes: &[u8; 64], byte: u8) -> u64 {
    const LOW: u64 = 0x7F7F_7F7F_7F7F_7F7F;
    /// Brings the highest bits of eight bytes together in the highest byte.
    const GATHER: u64 = 0x0002_0408_1020_4081;
    let wanted = u64::from_ne_bytes([byte; 8]);
    let (words, _) = bytes.as_chunks::<8>();
    let mut found = 0;
    for (index, word) in words.iter().enumerate() {
        let other = u64::from_le_bytes(*word) ^ wanted;
        // The highest bit of each byte that is zero.
        let equal = !(((other & LOW) + LOW) | other | LOW);
        found |= (equal.wrapping_mul(GATHER) >> 56) << (index * 8);
    }
    found
}

#[cfg(test)]
mod tests {
    use super::{equal_bytes, in_words};
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn equal_bytes_are_found_either_way(
            bytes in prop::collection::vec(prop_oneof![0..4u8, 126..130u8, 252..=255u8], 64),
            byte in prop_oneof![0..4u8, 126..130u8, 252..=255u8],
        ) {
            let bytes: [u8; 64] = bytes.try_into().expect("it has 64");
            let same = (0..64).filter(|at| bytes[*at] == byte).fold(0, |all, at| all | 1 << at);
            prop_assert_eq!(equal_bytes(&bytes, byte), same);
            prop_assert_eq!(in_words(&bytes, byte), same);
        }
    }
}
