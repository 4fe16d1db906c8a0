//! The monotonic and wall clocks, and the stopwatch for statistics.

use crate::tsc;
use machine::{Instant, Now, Stopwatch, UnixMicros};
use rustix::time::{ClockId, clock_gettime};

/// The system's clocks; monotonic time never goes back.
pub(crate) struct Clock {
    now: Now,
}

impl Clock {
    pub(crate) fn new() -> Self {
        let mut clock = Clock { now: Now::default() };
        clock.read();
        clock
    }

    /// Reads both clocks.
    #[inline]
    pub(crate) fn read(&mut self) -> Now {
        let wall = clock_gettime(ClockId::Realtime);
        self.now = Now {
            mono: self.now.mono.max(monotonic()),
            wall: UnixMicros(wall.tv_sec as u64 * 1_000_000 + wall.tv_nsec as u64 / 1000),
        };
        self.now
    }
}

/// Keeps running while the host is suspended, so that leases still expire.
#[cfg(target_os = "linux")]
const MONOTONIC: ClockId = ClockId::Boottime;
#[cfg(not(target_os = "linux"))]
const MONOTONIC: ClockId = ClockId::Monotonic;

/// Monotonic time at this moment.
#[inline]
pub(crate) fn monotonic() -> Instant {
    let time = clock_gettime(MONOTONIC);
    Instant(time.tv_sec as u64 * 1_000_000_000 + time.tv_nsec as u64)
}

/// Returns the time stamp counter if it is invariant, otherwise the monotonic clock.
pub fn stopwatch() -> Stopwatch {
    match tsc::rate() {
        Some(rate) => Stopwatch::Hardware(tsc::read, rate),
        None => Stopwatch::Hardware(|| monotonic().0, 1_000_000_000),
    }
}
