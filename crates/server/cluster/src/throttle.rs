//! Limits how often a node of a large cluster does work that grows with the cluster's size.
//!
//! When a zone is lost, hundreds of nodes fail or change their roles together. A broadcast or a
//! rewrite of nodes.conf for each of them, on every node, would saturate the cluster. Each round
//! covers all changes so far, so one does for many.

use machine::{Instant, Span};

/// For every so many members, rounds are one step further apart. Smaller clusters are not limited.
const MEMBERS_PER_STEP: usize = 40;
/// Exit evidence needs an answer of the voters from the last second.
const MAX_INTERVAL: Span = Span::millis(500);

/// The rounds of each kind of work.
#[derive(Debug)]
pub(crate) struct Throttles {
    /// Broadcasts of suspicions.
    pub(crate) alarms: Throttle,
    /// PINGs to all voters, when a member may have exited.
    pub(crate) voter_checks: Throttle,
    /// New epochs that resolve a collision. Nodes that take one together collide again.
    pub(crate) collisions: Throttle,
    /// The topology and nodes.conf, when only other nodes have changed.
    pub(crate) updates: Throttle,
}

impl Default for Throttles {
    fn default() -> Self {
        let step =
            |millis| Throttle { step: Span::millis(millis), next: Instant(0), is_due: false };
        Throttles {
            alarms: step(20),
            voter_checks: step(20),
            collisions: step(20),
            updates: step(2),
        }
    }
}

/// The rounds of one kind.
#[derive(Debug)]
pub(crate) struct Throttle {
    step: Span,
    next: Instant,
    is_due: bool,
}

impl Throttle {
    pub(crate) fn applies(members: usize) -> bool {
        members >= MEMBERS_PER_STEP
    }

    /// Returns whether a round may begin now. Otherwise it is postponed.
    pub(crate) fn request(&mut self, members: usize, now: Instant) -> bool {
        self.is_due = now < self.next;
        if !self.is_due {
            self.next =
                now + Span(self.step.0 * (members / MEMBERS_PER_STEP) as u64).min(MAX_INTERVAL);
        }
        !self.is_due
    }

    /// Returns whether a postponed round begins now.
    pub(crate) fn take_postponed(&mut self, members: usize, now: Instant) -> bool {
        self.is_due && self.request(members, now)
    }

    /// The earliest time of the next round.
    pub(crate) fn next(&self) -> Instant {
        self.next
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_large_cluster_combines_rounds() {
        let at = |millis| Instant(0) + Span::millis(millis);
        let (mut small, mut large) = (Throttles::default().alarms, Throttles::default().alarms);
        assert_eq!([0, 0, 0].map(|it| small.request(39, at(it))), [true; 3]);
        assert_eq!([0, 0, 9].map(|it| large.request(1000, at(it))), [true, false, false]);
        let postponed = [499, 500, 2000].map(|it| large.take_postponed(1000, at(it)));
        assert_eq!(postponed, [false, true, false]);
    }
}
