//! Loads memory into the CPU's cache ahead of its use.

use fearless_simd::Level;

const CACHE_LINE: usize = 64;

/// Starts to load each cache line of `items`.
#[inline]
pub(super) fn prefetch<T: Copy>(simd: Level, items: &[T]) {
    let lines = items.iter().step_by(CACHE_LINE / size_of::<T>()).chain(items.last());
    for line in lines {
        prefetch_line(simd, line);
    }
}

#[cfg(target_arch = "x86_64")]
#[inline(always)]
fn prefetch_line<T: Copy>(simd: Level, item: &T) {
    use std::arch::x86_64::{_MM_HINT_T0, _mm_prefetch};

    fearless_simd::kernel!(
        #[inline(always)]
        fn prefetch_address(sse2: Sse2, address: *const i8) {
            _mm_prefetch::<_MM_HINT_T0>(address);
        }
    );
    if let Some(sse2) = simd.as_sse2() {
        prefetch_address(sse2, std::ptr::from_ref(item).cast());
    }
}

/// Stable Rust has no prefetch instruction for other CPUs. Reads that do not depend on each other
/// also overlap, though fewer of them.
#[cfg(not(target_arch = "x86_64"))]
#[inline(always)]
fn prefetch_line<T: Copy>(_simd: Level, item: &T) {
    std::hint::black_box(*item);
}
