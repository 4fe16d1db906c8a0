//! Which replica of a failed primary goes first: the one with the most data.

use super::voter::VOTE_EXCLUSION;
use super::{Candidacy, Trigger};
use crate::members::Member;
use crate::message::ExternalElection;
use crate::rule::Rule;
use machine::{Instant, Span};
use wire::bus::flag;

/// Jitter that separates the elections of different shards, and of siblings with equal offsets.
/// Redis uses 500 ms, which adds downtime to every failover although a vote takes milliseconds.
pub(super) const RANDOM_DELAY: u64 = 200;
/// Added for each sibling with a higher replication offset. Its writes are lost if a slow disk or a
/// busy host delays its election for longer.
pub(super) const RANK_DELAY: u64 = 1000;
/// Between a failed attempt and the next.
pub(super) const RETRY: Span = Span::millis(1000);
/// Time for two attempts. A candidate that willing voters do not elect in it cannot reach them.
const TWO_ATTEMPTS: Span = Span::millis(2500);
/// Milliseconds by which a vote request may reach a voter later than this node.
const TRANSIT: u64 = 100;

impl Candidacy<'_> {
    /// The other replicas of this node's primary that may stand for election.
    fn siblings(&self) -> impl Iterator<Item = &Member> {
        let primary = self.members.me().primary();
        self.members.others().map(|(_, member)| member).filter(move |member| {
            member.primary() == primary
                && member.is_replica()
                && !member.is(flag::NO_FAILOVER | flag::FAIL)
                && !member.has_exited()
        })
    }

    /// Those that are Redis or Valkey nodes.
    pub(super) fn redis_siblings(&self) -> impl Iterator<Item = &Member> {
        self.siblings().filter(|sibling| sibling.boot.is_none())
    }

    /// Those that go before this node.
    fn better_siblings(&self) -> impl Iterator<Item = &Member> {
        // Eligible replicas usually tie, and the loser would stall the winner for seconds.
        let breaks_ties = self.data.external_election == ExternalElection::Eligible;
        let own = (self.data.offset, self.members.me().id());
        self.siblings().filter(|_| self.rules.applies(Rule::Rank)).filter(move |sibling| {
            sibling.data.offset > own.0
                || breaks_ties && sibling.data.offset == own.0 && sibling.id() < own.1
        })
    }

    pub(super) fn rank(&self) -> u64 {
        // Its siblings do not know this, so it has to stand after the last of their ranks.
        let penalty = if self.data.is_last_choice { 2 * self.siblings().count() } else { 0 };
        (self.better_siblings().count() + penalty) as u64
    }

    /// How many siblings have the same offset and a lower node ID, and do not count in the rank.
    pub(super) fn tied_siblings(&self) -> u64 {
        let (offset, own) = (self.data.offset, self.members.me().id());
        let tied =
            self.siblings().filter(|sibling| sibling.data.offset == offset && sibling.id() < own);
        if self.data.external_election == ExternalElection::Eligible {
            0
        } else {
            tied.count() as u64
        }
    }

    /// How many failed primaries have a smaller ID than this node's. Their shards elect one after
    /// another, because a voter has one vote per epoch.
    pub(super) fn shard_rank(&self, trigger: Trigger) -> u64 {
        let own = self.members.my_primary().map(|(_, primary)| primary.id());
        let has_failed = |sibling: &Member| {
            sibling.has_exited()
                || trigger == Trigger::KnownFail && sibling.is(flag::PFAIL | flag::FAIL)
        };
        let is_earlier = |sibling: &Member| {
            sibling.is_voter() && has_failed(sibling) && Some(sibling.id()) < own
        };
        self.members.iter().filter(|(_, member)| is_earlier(member)).count() as u64
    }

    /// Whether a refused attempt at this time says nothing about the candidate. A voter without
    /// exit evidence refuses every request until the primary has timed out.
    pub(super) fn voters_may_be_waiting(&self, at: Instant) -> bool {
        let Some((_, primary)) = self.members.my_primary() else { return false };
        // A primary that only this node still hears from must not extend the wait.
        let heard = primary.times.last_received.map(|at| at.min(primary.times.failed));
        let last_alive = heard.max(primary.exited_at);
        let timed_out = last_alive.unwrap_or(self.started) + self.config.timeout();
        at < timed_out.max(primary.times.failed) + TWO_ATTEMPTS
    }

    /// Until when this node leaves the election to a better sibling that is requesting votes.
    /// Otherwise whichever of them retries first once the voters are willing would win.
    pub(super) fn yields_until(&self) -> Option<Instant> {
        let latest =
            self.better_siblings().filter_map(|sibling| sibling.times.requested_votes).max()?;
        let delay = if self.voters_may_be_waiting(latest) {
            RETRY.as_millis() + RANDOM_DELAY + self.rank() * RANK_DELAY
        } else {
            // The sibling cannot win, but the votes that it does get exclude others for a while.
            VOTE_EXCLUSION.as_millis() + TRANSIT
        };
        Some(latest + Span::millis(delay))
    }
}
