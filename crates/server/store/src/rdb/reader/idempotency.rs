//! Incremental decoding of the idempotent IDs that end a stream since Redis 8.6.
//!
//! ```text
//! duration, maximum size, n, (producer, n, (idempotent ID, entry ID) * n) * n, added, duplicates
//! ```

use super::super::build::CollectionError;
use crate::stream::{Id, Idempotency, IdempotencyLimits};

/// A few fields that are looked at together.
#[derive(Clone, Copy, Debug)]
pub(super) enum Record {
    Limits,
    Producer,
    Entry,
    Counters,
}

/// The partially decoded IDs.
pub(super) struct IdempotencyDecoder {
    /// The limits of the server that loads the stream.
    default: IdempotencyLimits,
    decoded: Idempotency,
    producer: Vec<u8>,
    /// Remaining producers, and IDs of the current one.
    left: [u64; 2],
}

impl IdempotencyDecoder {
    pub(super) fn new(default: IdempotencyLimits) -> Self {
        let decoded = Idempotency::new(default);
        IdempotencyDecoder { default, decoded, producer: Vec::new(), left: [0; 2] }
    }

    /// Applies a complete record, and returns the one that follows.
    pub(super) fn take(
        &mut self,
        record: Record,
        numbers: &[u64],
        texts: &[Vec<u8>],
    ) -> Result<Option<Record>, CollectionError> {
        match record {
            Record::Limits => {
                let limits = IdempotencyLimits { duration: numbers[0], max_size: numbers[1] };
                if !(1..=IdempotencyLimits::MAX.duration).contains(&limits.duration)
                    || !(1..=IdempotencyLimits::MAX.max_size).contains(&limits.max_size)
                {
                    return Err(CollectionError::Idempotency);
                }
                if limits != self.default {
                    self.decoded.set_limits(limits);
                }
                self.left[0] = numbers[2];
            }
            Record::Producer => (self.producer, self.left[1]) = (texts[0].clone(), numbers[0]),
            Record::Entry if self.producer.is_empty() || texts[0].is_empty() => {
                return Err(CollectionError::Idempotency);
            }
            Record::Entry => {
                let id = Id { ms: numbers[0], seq: numbers[1] };
                self.decoded.insert([&self.producer, &texts[0]], id);
            }
            Record::Counters => {
                (self.decoded.added, self.decoded.duplicates) = (numbers[0], numbers[1]);
                return Ok(None);
            }
        }
        let mut another = |level: usize, record| {
            self.left[level] = self.left[level].checked_sub(1)?;
            Some(record)
        };
        let next = another(1, Record::Entry).or_else(|| another(0, Record::Producer));
        Ok(next.or(Some(Record::Counters)))
    }

    /// The result, unless the stream has never used Redis 8's additions.
    pub(super) fn finish(self, has_released: bool) -> Option<Idempotency> {
        let decoded = self.decoded;
        (has_released || decoded.is_custom || decoded.added > 0 || !decoded.is_empty())
            .then_some(decoded)
    }
}
