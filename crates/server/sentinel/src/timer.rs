//! The Sentinel's timer, and TILT mode.
//!
//! A process that was suspended or starved of CPU sees every server as silent. After such a gap the
//! Sentinel enters TILT mode and takes no action for 30 seconds. The timer uses the monotonic
//! clock, so changing the system time has no effect.

use crate::periods::Periods;
use machine::{Instant, Rng, Span};

/// The jittered timer, the TILT state and the RNG.
#[derive(Debug)]
pub(crate) struct Timer {
    rng: Rng,
    last: Option<Instant>,
    next: Instant,
    tilted: Option<Instant>,
}

/// A change of TILT mode.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum TiltChange {
    Entered,
    Exited,
}

impl Timer {
    pub(crate) fn new(seed: u64) -> Self {
        Timer { rng: Rng::new(seed), last: None, next: Instant(0), tilted: None }
    }

    pub(crate) fn is_tilted(&self) -> bool {
        self.tilted.is_some()
    }

    /// How long TILT mode has lasted.
    pub(crate) fn tilted_for(&self, now: Instant) -> Option<Span> {
        self.tilted.map(|since| now.since(since))
    }

    /// When the next tick is due.
    pub(crate) fn next(&self) -> Instant {
        self.next
    }

    /// Records a tick and schedules the next. The interval is random, so that Sentinels started
    /// together do not request votes together and split them.
    pub(crate) fn tick(&mut self, periods: &Periods, now: Instant) -> Option<TiltChange> {
        let late =
            self.last.replace(now).is_some_and(|last| now.since(last) > periods.tilt_trigger);
        self.next = now + Span::micros(1_000_000 / (10 + self.rng.below(10)));
        if late {
            self.tilted = Some(now);
            return Some(TiltChange::Entered);
        }
        self.tilted.take_if(|since| now.since(*since) >= periods.tilt).map(|_| TiltChange::Exited)
    }

    /// Brings the next tick forward, while clients wait for a failover.
    pub(crate) fn hurry(&mut self, now: Instant) {
        self.next = self.next.min(now + Span::millis(10));
    }

    /// Makes the next tick due at once.
    pub(crate) fn wake(&mut self, now: Instant) {
        self.next = now;
    }

    /// A random time within the next second.
    pub(crate) fn soon(&mut self, now: Instant) -> Instant {
        now + Span::millis(self.rng.below(1000))
    }

    /// Generates a Sentinel ID of 40 hexadecimal digits.
    pub(crate) fn id(&mut self) -> String {
        let mut id = String::new();
        while id.len() < 40 {
            id.push_str(&format!("{:016x}", self.rng.next_u64()));
        }
        id.truncate(40);
        id
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stalled_sentinel_enters_tilt_mode() {
        let (mut pulse, periods) = (Timer::new(1), Periods::default());
        let at = |millis| Instant(0) + Span::millis(millis);
        assert_eq!(pulse.tick(&periods, at(0)), None);
        assert!(pulse.next() >= at(50) && pulse.next() <= at(100));
        assert_eq!(pulse.tick(&periods, at(2000)), None);
        assert_eq!(pulse.tick(&periods, at(4001)), Some(TiltChange::Entered));
        for step in 1..30 {
            assert_eq!(pulse.tick(&periods, at(4001 + step * 1000)), None);
            assert!(pulse.is_tilted());
        }
        assert_eq!(pulse.tick(&periods, at(34_001)), Some(TiltChange::Exited));
        assert!(!pulse.is_tilted());
    }

    #[test]
    fn ids_are_derived_from_the_seed() {
        let id = Timer::new(7).id();
        assert!(id.len() == 40 && id.bytes().all(|byte| byte.is_ascii_hexdigit()));
        assert_eq!(id, Timer::new(7).id());
        assert_ne!(id, Timer::new(8).id());
    }
}
