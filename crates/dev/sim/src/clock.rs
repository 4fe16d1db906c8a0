//! A host's monotonic clock, which may run at another rate than virtual time.

use machine::Instant;

const MILLION: u128 = 1_000_000;

#[derive(Clone, Copy)]
pub(crate) struct MonotonicClock {
    /// The virtual time at the last change of the rate, and the clock's reading then.
    since: u64,
    reading: u64,
    /// The nanoseconds that it counts in a millisecond.
    rate: u128,
}

impl Default for MonotonicClock {
    fn default() -> Self {
        MonotonicClock { since: 0, reading: 0, rate: MILLION }
    }
}

impl MonotonicClock {
    pub(crate) fn read(&self, time: u64) -> Instant {
        if self.rate == MILLION {
            return Instant(self.reading + (time - self.since));
        }
        Instant(self.reading + (u128::from(time - self.since) * self.rate / MILLION) as u64)
    }

    /// The first virtual time at which the clock has reached a reading.
    pub(crate) fn time_of(&self, reading: Instant) -> u64 {
        let left = reading.0.saturating_sub(self.reading);
        if self.rate == MILLION {
            return self.since.saturating_add(left);
        }
        let span = (u128::from(left) * MILLION).div_ceil(self.rate);
        self.since.saturating_add(u64::try_from(span).unwrap_or(u64::MAX))
    }

    /// From this virtual time on, the clock runs at `ppm` millionths of the true rate.
    pub(crate) fn set_rate(&mut self, ppm: u64, time: u64) {
        *self = MonotonicClock { since: time, reading: self.read(time).0, rate: ppm.into() };
    }
}
