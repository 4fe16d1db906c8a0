//! Random sampling for SRANDMEMBER, SPOP, HRANDFIELD and ZRANDMEMBER.

use super::args::text;
use crate::random::Random;

/// Keeps `count` random items, using a partial Fisher-Yates shuffle.
pub(super) fn keep_random<T>(items: &mut Vec<T>, count: usize, random: &mut Random) {
    let count = count.min(items.len());
    for at in 0..count {
        let other = at + random.below((items.len() - at) as u64) as usize;
        items.swap(at, other);
    }
    items.truncate(count);
}

/// How to sample `count` distinct elements out of `len`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum SampleStrategy {
    /// Take all.
    All,
    /// Collect all and drop the excess.
    Gather,
    /// Sample repeatedly until enough are distinct.
    Draw,
}

impl SampleStrategy {
    /// Chooses a strategy. For small counts, retrying duplicates is cheaper than collecting all.
    pub(super) fn of(count: usize, len: usize) -> SampleStrategy {
        if count >= len {
            SampleStrategy::All
        } else if count.saturating_mul(3) > len {
            SampleStrategy::Gather
        } else {
            SampleStrategy::Draw
        }
    }
}

/// Maximum reply length for a negative count. Redis has no limit; this one bounds the command's run
/// time.
pub(super) const REPEATED_MAX: i64 = 1 << 24;

/// Whether a negative count would produce an oversized reply, estimated from the collection's
/// memory usage.
pub(super) fn is_reply_too_large(count: i64, footprint: usize, len: usize) -> bool {
    /// Maximum reply size in bytes.
    const MOST: u128 = 1 << 30;
    let average = footprint as u128 / len.max(1) as u128 + 16;
    count < 0 && u128::from(count.unsigned_abs()) * average > MOST
}

/// Parses a sample count: positive for distinct elements, negative to allow repeats.
pub(super) fn parse_count(word: &[u8]) -> Result<i64, &'static str> {
    match wire::number::parse_i64(word) {
        Some(i64::MIN) => Err(text::OUT_OF_SYMMETRIC_RANGE),
        Some(count) if count < -REPEATED_MAX => Err("ERR value is out of range"),
        Some(count) => Ok(count),
        None => Err(text::NOT_INTEGER),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_are_range_checked() {
        assert_eq!(parse_count(b"9223372036854775807"), Ok(i64::MAX));
        assert_eq!(parse_count(b"-16777216"), Ok(-REPEATED_MAX));
        assert_eq!(parse_count(b"-16777217"), Err("ERR value is out of range"));
        assert!(parse_count(b"-9223372036854775808").is_err_and(|e| e.contains("between")));
    }

    #[test]
    fn long_elements_are_not_repeated_without_end() {
        assert!(is_reply_too_large(-REPEATED_MAX, 10_000, 1));
        assert!(!is_reply_too_large(-1000, 10_000, 1));
        assert!(!is_reply_too_large(i64::MAX, 10_000, 1));
        assert!(!is_reply_too_large(-1000, 0, 0));
    }

    #[test]
    fn samples_are_uniform() {
        let mut random = Random::new(1);
        let mut seen = [0; 10];
        for _ in 0..1000 {
            let mut items: Vec<usize> = (0..10).collect();
            keep_random(&mut items, 3, &mut random);
            assert_eq!(items.len(), 3);
            for &item in &items {
                seen[item] += 1;
            }
        }
        assert!(seen.iter().all(|&count| (230..370).contains(&count)), "{seen:?}");
        let mut few = vec![1];
        keep_random(&mut few, 5, &mut random);
        assert_eq!(few, [1]);
    }
}
