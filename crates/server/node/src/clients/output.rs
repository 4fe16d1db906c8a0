//! Converts queued output into Redis's output buffer accounting, for limits and CLIENT LIST.

/// The size of Redis's static reply buffer, which does not count towards limits.
const STATIC_BUFFER: u64 = 16 << 10;
/// Further output is counted in whole blocks of this size.
const REPLY_BLOCK: u64 = 20 << 10;

/// Returns the bytes that count towards the output buffer limits.
pub(super) fn counted(queued: u64) -> u64 {
    queued.saturating_sub(STATIC_BUFFER).next_multiple_of(REPLY_BLOCK)
}

/// Returns `obl`, `omem` and `oll`.
pub(super) fn listed(queued: usize) -> (usize, usize, usize) {
    let queued = queued as u64;
    let counted = counted(queued);
    (queued.min(STATIC_BUFFER) as usize, counted as usize, (counted / REPLY_BLOCK) as usize)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_piece_of_output_does_not_count() {
        assert_eq!([12_000, 16_384, 16_385, 40_000].map(counted), [0, 0, 20_480, 40_960]);
        assert_eq!(listed(12_000), (12_000, 0, 0));
        assert_eq!(listed(40_000), (16_384, 40_960, 2));
    }
}
