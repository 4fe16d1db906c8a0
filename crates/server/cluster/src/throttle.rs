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

/// A kind of work.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Round {
    /// A broadcast of suspicions.
    Alarm,
    /// A broadcast of FAIL, which names only one node.
    Verdict,
    /// PINGs to all voters, when a member may have exited.
    VoterCheck,
    /// A new epoch that resolves a collision. Nodes that take one together collide again.
    Collision,
    /// The topology and nodes.conf, when only other nodes have changed.
    Update,
}

/// The rounds of all kinds, by [`Round`].
#[derive(Debug, Default)]
pub(crate) struct Throttle {
    next: [Instant; 5],
    is_postponed: [bool; 5],
}

impl Throttle {
    pub(crate) fn applies(members: usize) -> bool {
        members >= MEMBERS_PER_STEP
    }

    /// Returns whether a round may begin now. Otherwise it is postponed.
    pub(crate) fn request(&mut self, round: Round, members: usize, now: Instant) -> bool {
        let may_begin = now >= self.next(round);
        self.is_postponed[round as usize] = !may_begin;
        if may_begin {
            let step = if round == Round::Update { 2 } else { 20 };
            let interval = Span::millis(step * (members / MEMBERS_PER_STEP) as u64);
            self.next[round as usize] = now + interval.min(MAX_INTERVAL);
        }
        may_begin
    }

    /// Returns whether a postponed round begins now.
    pub(crate) fn take_postponed(&mut self, round: Round, members: usize, now: Instant) -> bool {
        self.is_postponed[round as usize] && self.request(round, members, now)
    }

    /// The earliest time of the next round.
    pub(crate) fn next(&self, round: Round) -> Instant {
        self.next[round as usize]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_large_cluster_combines_rounds() {
        let at = |millis| Instant(0) + Span::millis(millis);
        let (mut small, mut large) = (Throttle::default(), Throttle::default());
        assert_eq!([0, 0, 0].map(|millis| small.request(Round::Alarm, 39, at(millis))), [true; 3]);
        assert_eq!(
            [0, 0, 9].map(|millis| large.request(Round::Alarm, 1000, at(millis))),
            [true, false, false]
        );
        let postponed =
            [499, 500, 2000].map(|millis| large.take_postponed(Round::Alarm, 1000, at(millis)));
        assert_eq!(postponed, [false, true, false]);
    }
}
