//! The sizes in which the server's allocator hands out memory.

/// Larger allocations have pages of their own, or on ARM share them with few others.
pub(crate) const MAX_SMALL: usize = 62 * 1024;

/// The size of an allocation of `bytes`: there are 16 to each doubling, at most 4 KiB apart.
/// On ARM, an allocation above 128 KiB may be larger than this.
#[inline]
pub(crate) fn size_class(bytes: usize) -> usize {
    if bytes <= 256 {
        return bytes.next_multiple_of(8);
    }
    let mask = (bytes.next_power_of_two() / 32).min(4096) - 1;
    (bytes + mask) & !mask
}
