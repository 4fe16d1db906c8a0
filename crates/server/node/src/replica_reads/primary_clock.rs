//! What a replica knows about its primary's clock, which alone decides when a key expires.

use machine::{Instant, UnixMicros};
use std::ops::RangeInclusive;

/// The two hosts' clocks drift apart by less than one part in this many.
const DRIFT: u64 = 1000;

/// The last reading of that clock.
#[derive(Clone, Copy)]
pub(crate) struct PrimaryClock {
    pub(super) reading: UnixMicros,
    /// When the replica asked for the reading.
    pub(super) asked_at: Instant,
}

impl PrimaryClock {
    /// The time that the clock probably shows now.
    pub(super) fn estimate(self, now: Instant) -> UnixMicros {
        UnixMicros(self.reading.0.saturating_add(now.since(self.asked_at).as_micros()))
    }

    /// The expiry times, in milliseconds, that the replica cannot judge. They begin at the reading,
    /// because a later write may have extended a TTL, and may still be on its way.
    pub(super) fn doubtful_times(self, now: Instant) -> RangeInclusive<u64> {
        let drift = now.since(self.asked_at).as_micros() / DRIFT;
        self.reading.millis()..=UnixMicros(self.estimate(now).0.saturating_add(drift)).millis()
    }
}
