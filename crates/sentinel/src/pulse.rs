//! The beat in which a Sentinel works, and what it does when that has stopped for a while.
//!
//! Whoever was stopped, or had no processor, sees everybody as silent. A Sentinel to which that
//! happened acts on nothing for half a minute: it *tilts*. Its clock is the monotonic one, so that
//! setting the time does nothing.

use crate::periods::Periods;
use machine::{Chance, Instant, Span};

/// See the module's documentation.
#[derive(Debug)]
pub(crate) struct Pulse {
    chance: Chance,
    last: Option<Instant>,
    next: Instant,
    tilted: Option<Instant>,
}

/// What a beat changes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Change {
    Tilts,
    Recovers,
}

impl Pulse {
    pub(crate) fn new(seed: u64) -> Self {
        Pulse { chance: Chance::new(seed), last: None, next: Instant(0), tilted: None }
    }

    pub(crate) fn is_tilted(&self) -> bool {
        self.tilted.is_some()
    }

    /// For how long it has been tilted.
    pub(crate) fn tilted_for(&self, now: Instant) -> Option<Span> {
        self.tilted.map(|since| now.since(since))
    }

    /// When the next beat is due.
    pub(crate) fn next(&self) -> Instant {
        self.next
    }

    /// A beat. The pause to the next one is never the same: Sentinels that were started together
    /// would otherwise ask for votes together, and nobody would get them.
    pub(crate) fn beat(&mut self, periods: &Periods, now: Instant) -> Option<Change> {
        let late =
            self.last.replace(now).is_some_and(|last| now.since(last) > periods.tilt_trigger);
        self.next = now + Span::micros(1_000_000 / (10 + self.chance.below(10)));
        if late {
            self.tilted = Some(now);
            return Some(Change::Tilts);
        }
        self.tilted.take_if(|since| now.since(*since) >= periods.tilt).map(|_| Change::Recovers)
    }

    /// The next beat comes sooner: something is under way that clients wait for.
    pub(crate) fn hurry(&mut self, now: Instant) {
        self.next = self.next.min(now + Span::millis(10));
    }

    /// The next beat comes at once.
    pub(crate) fn wake(&mut self, now: Instant) {
        self.next = now;
    }

    /// Some time within the next second.
    pub(crate) fn soon(&mut self, now: Instant) -> Instant {
        now + Span::millis(self.chance.below(1000))
    }

    /// A new id of 40 characters.
    pub(crate) fn id(&mut self) -> String {
        let mut id = String::new();
        while id.len() < 40 {
            id.push_str(&format!("{:016x}", self.chance.draw()));
        }
        id.truncate(40);
        id
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_was_stopped_acts_on_nothing_for_a_while() {
        let (mut pulse, periods) = (Pulse::new(1), Periods::default());
        let at = |millis| Instant(0) + Span::millis(millis);
        assert_eq!(pulse.beat(&periods, at(0)), None);
        assert!(pulse.next() >= at(50) && pulse.next() <= at(100));
        assert_eq!(pulse.beat(&periods, at(2000)), None);
        assert_eq!(pulse.beat(&periods, at(4001)), Some(Change::Tilts));
        for step in 1..30 {
            assert_eq!(pulse.beat(&periods, at(4001 + step * 1000)), None);
            assert!(pulse.is_tilted());
        }
        assert_eq!(pulse.beat(&periods, at(34_001)), Some(Change::Recovers));
        assert!(!pulse.is_tilted());
    }

    #[test]
    fn ids_are_of_their_seed() {
        let id = Pulse::new(7).id();
        assert!(id.len() == 40 && id.bytes().all(|byte| byte.is_ascii_hexdigit()));
        assert_eq!(id, Pulse::new(7).id());
        assert_ne!(id, Pulse::new(8).id());
    }
}
