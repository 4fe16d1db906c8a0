//! The loops for x86-64 CPUs with AVX2.

use super::{Bitwise, portable};
use crate::table::prefetch;
use std::arch::x86_64::*;
use std::mem::transmute;

const PREFETCH_VECTORS: usize = 64;

/// Harley and Seal's method: carry-save adders reduce 16 vectors to one, whose bits are counted.
#[target_feature(enable = "avx2,popcnt")]
pub(super) fn count_ones(bytes: &[u8]) -> u64 {
    let blocks = bytes.as_chunks::<32>().0.as_chunks::<16>().0;
    let [mut ones, mut twos, mut fours, mut eights, mut total] = [_mm256_setzero_si256(); 5];
    for block in blocks {
        // The CPU's own prefetcher stops at each page boundary.
        let ahead = block.as_ptr().wrapping_add(PREFETCH_VECTORS);
        (0..block.len()).step_by(2).for_each(|at| prefetch(ahead.wrapping_add(at)));
        let mut add_four = |at: usize| {
            let a = add_carrying(&mut ones, vector(block[at]), vector(block[at + 1]));
            let b = add_carrying(&mut ones, vector(block[at + 2]), vector(block[at + 3]));
            add_carrying(&mut twos, a, b)
        };
        let a = add_carrying(&mut fours, add_four(0), add_four(4));
        let b = add_carrying(&mut fours, add_four(8), add_four(12));
        total = _mm256_add_epi64(total, count_by_word(add_carrying(&mut eights, a, b)));
    }
    for digit in [eights, fours, twos, ones] {
        total = _mm256_add_epi64(_mm256_slli_epi64::<1>(total), count_by_word(digit));
    }
    let counted: u64 = array(total).as_chunks().0.iter().copied().map(u64::from_le_bytes).sum();
    counted + portable::count_ones(&bytes[size_of_val(blocks)..])
}

/// Adds `a` and `b` to `sum` in each bit position, and returns the carries.
#[inline]
#[target_feature(enable = "avx2")]
fn add_carrying(sum: &mut __m256i, a: __m256i, b: __m256i) -> __m256i {
    let either = _mm256_xor_si256(a, b);
    let carries = _mm256_or_si256(_mm256_and_si256(a, b), _mm256_and_si256(either, *sum));
    *sum = _mm256_xor_si256(either, *sum);
    carries
}

/// Counts the set bits of each 64-bit word, with a table lookup per nibble.
#[inline]
#[target_feature(enable = "avx2")]
fn count_by_word(bits: __m256i) -> __m256i {
    let table = _mm_setr_epi8(0, 1, 1, 2, 1, 2, 2, 3, 1, 2, 2, 3, 2, 3, 3, 4);
    let table = _mm256_broadcastsi128_si256(table);
    let count = |bits| _mm256_shuffle_epi8(table, _mm256_and_si256(bits, _mm256_set1_epi8(15)));
    let by_byte = _mm256_add_epi8(count(bits), count(_mm256_srli_epi16::<4>(bits)));
    _mm256_sad_epu8(by_byte, _mm256_setzero_si256())
}

#[target_feature(enable = "avx2")]
pub(super) fn find_other(bytes: &[u8], fill: u8) -> Option<usize> {
    portable::find_other(bytes, fill)
}

#[target_feature(enable = "avx2")]
pub(super) fn combine(operation: Bitwise, accumulator: &mut [u8], source: &[u8]) {
    portable::combine(operation, accumulator, source);
}

#[target_feature(enable = "avx2")]
pub(super) fn merge_registers(registers: &mut [u8], packed: &[u8]) {
    // Each 16-bit word gets the two bytes that hold its two registers. The upper half of the
    // vector is loaded from byte 8, so that nothing beyond the group is read.
    let spread = _mm256_setr_m128i(
        _mm_setr_epi8(0, 1, 1, 2, 3, 4, 4, 5, 6, 7, 7, 8, 9, 10, 10, 11),
        _mm_setr_epi8(4, 5, 5, 6, 7, 8, 8, 9, 10, 11, 11, 12, 13, 14, 14, 15),
    );
    let (groups, rest) = registers.as_chunks_mut::<32>();
    let (packed_groups, packed_rest) = packed.as_chunks::<24>();
    for (group, packed) in groups.iter_mut().zip(packed_groups) {
        let bytes = _mm256_setr_m128i(half(&packed[..16]), half(&packed[8..]));
        // Moves each pair of registers to the upper 12 bits of its word.
        let pairs = _mm256_shuffle_epi8(bytes, spread);
        let pairs = _mm256_mullo_epi16(pairs, _mm256_set1_epi32(0x0001_0010));
        let first = _mm256_and_si256(_mm256_srli_epi16::<4>(pairs), _mm256_set1_epi16(0x003F));
        let second = _mm256_and_si256(_mm256_srli_epi16::<2>(pairs), _mm256_set1_epi16(0x3F00));
        *group = array(_mm256_max_epu8(vector(*group), _mm256_or_si256(first, second)));
    }
    portable::merge_registers(rest, packed_rest);
}

#[target_feature(enable = "avx2")]
pub(super) fn pack_registers(packed: &mut [u8], registers: &[u8]) {
    let compact = _mm_setr_epi8(0, 1, 2, 4, 5, 6, 8, 9, 10, 12, 13, 14, -1, -1, -1, -1);
    let compact = _mm256_broadcastsi128_si256(compact);
    let join_halves = _mm256_setr_epi32(0, 1, 2, 4, 5, 6, 3, 7);
    let (packed_groups, packed_rest) = packed.as_chunks_mut::<24>();
    let (groups, rest) = registers.as_chunks::<32>();
    for (packed, group) in packed_groups.iter_mut().zip(groups) {
        // Multiplying and adding joins two registers into 12 bits, then four into 24.
        let pairs = _mm256_maddubs_epi16(vector(*group), _mm256_set1_epi16(0x4001));
        let fours = _mm256_madd_epi16(pairs, _mm256_set1_epi32(0x1000_0001));
        let bytes = _mm256_permutevar8x32_epi32(_mm256_shuffle_epi8(fours, compact), join_halves);
        packed.copy_from_slice(&array(bytes)[..24]);
    }
    portable::pack_registers(packed_rest, rest);
}

#[inline(always)]
fn vector(bytes: [u8; 32]) -> __m256i {
    // SAFETY: both types have the same size, and every bit pattern is valid for both.
    unsafe { transmute(bytes) }
}

#[inline(always)]
fn half(bytes: &[u8]) -> __m128i {
    let bytes: [u8; 16] = bytes.try_into().expect("half a vector");
    // SAFETY: as in `vector`.
    unsafe { transmute(bytes) }
}

#[inline(always)]
fn array(vector: __m256i) -> [u8; 32] {
    // SAFETY: as in `vector`.
    unsafe { transmute(vector) }
}
