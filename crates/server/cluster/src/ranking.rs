//! Which replica of a failed primary goes first: the one with the most data.

use crate::cluster::Cluster;
use crate::election::{RANDOM_DELAY, RANK_DELAY, RETRY};
use crate::members::Member;
use crate::message::Lossless;
use crate::voting::VOTE_EXCLUSION;
use machine::{Instant, Span};
use wire::bus::flag;

/// Time for two attempts. A candidate that willing voters do not elect in it cannot reach them.
const TWO_ATTEMPTS: Span = Span::millis(2500);
/// Milliseconds by which a vote request may reach a voter later than this node.
const TRANSIT: u64 = 100;

impl Cluster {
    /// The other replicas of this node's primary that may stand for election.
    fn siblings(&self) -> impl Iterator<Item = &Member> {
        let primary = self.members.me().primary();
        self.members.others().map(|(_, member)| member).filter(move |member| {
            member.primary() == primary
                && member.is_replica()
                && !member.is(flag::NO_FAILOVER | flag::FAIL)
                && !member.exit_evidence.is_held()
        })
    }

    /// Those that are Redis or Valkey nodes.
    pub(crate) fn redis_siblings(&self) -> impl Iterator<Item = &Member> {
        self.siblings().filter(|sibling| sibling.boot.is_none())
    }

    /// Those that go before this node.
    fn better_siblings(&self) -> impl Iterator<Item = &Member> {
        // In-sync replicas usually tie, and the loser's promise would stall the winner for seconds.
        let breaks_ties = self.data.lossless == Lossless::InSync;
        let own = (self.data.offset, self.members.me().id());
        self.siblings().filter(move |sibling| {
            sibling.data.offset > own.0
                || breaks_ties && sibling.data.offset == own.0 && sibling.id() < own.1
        })
    }

    pub(crate) fn rank(&self) -> u64 {
        self.better_siblings().count() as u64
    }

    /// Whether a refused attempt at this time says nothing about the candidate. A voter without
    /// exit evidence refuses every request until the primary has timed out.
    pub(crate) fn voters_may_be_waiting(&self, at: Instant) -> bool {
        let Some((_, primary)) = self.members.my_primary() else { return false };
        // A primary that only this node still hears from must not extend the wait.
        let heard = primary.times.last_received.map(|at| at.min(primary.times.failed));
        let last_alive = heard.max(primary.exit_evidence.held_since());
        let timed_out = last_alive.unwrap_or(self.clock.started) + self.config.timeout();
        at < timed_out.max(primary.times.failed) + TWO_ATTEMPTS
    }

    /// Until when this node leaves the election to a better sibling that is requesting votes.
    /// Otherwise whichever of them retries first once the voters are willing would win.
    pub(crate) fn yields_until(&self) -> Option<Instant> {
        let latest = self.better_siblings().filter_map(|it| it.times.requested_votes).max()?;
        let delay = match self.voters_may_be_waiting(latest) {
            true => RETRY.as_millis() + RANDOM_DELAY + self.rank() * RANK_DELAY,
            // The sibling cannot win, but the votes that it does get exclude others for a while.
            false => VOTE_EXCLUSION.as_millis() + TRANSIT,
        };
        Some(latest + Span::millis(delay))
    }
}
