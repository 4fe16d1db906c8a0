//! When a server that is neither leading nor in an election stands for one.

use super::{ELECTION_TIME, Event, MAX_AGE, Protocol, RANK_DELAY};
use crate::election::Motive;
use crate::facts::{Facts, Role};
use crate::presence::{CopyState, Presence};
use crate::record::Record;
use crate::rule::Rule;
use crate::views::Answer;
use machine::{Instant, Span};

/// The time that a cluster gets to replace a primary whose process has exited.
const HEAD_START: Span = Span::millis(400);
/// The time in which the replicas learn each other's final offsets, after the lease has lapsed.
const COMPARISON_TIME: Span = Span::millis(25);

impl Protocol {
    /// Follows the record, and stands for election when the shard needs this copy.
    pub(super) fn watch(&mut self, facts: &Facts<'_>, now: Instant) -> Option<Event> {
        if self.record.is_none() {
            if facts.needs_shard && now >= self.quiet_until {
                self.stand(Motive::Vacancy, now);
            }
            return None;
        }
        let is_fresh = |answer: &Answer| now.since(answer.asked) <= MAX_AGE;
        let Some(record) = self.views.newest(facts.copy, is_fresh).cloned() else {
            (self.vacant_since, self.lapsed_since) = (None, None);
            let is_void = self.views.records().next().is_none();
            if is_void && self.record.as_ref().is_some_and(|own| self.was_never_founded(own)) {
                self.forget();
            }
            return None;
        };
        if !record.is_enabled
            && record.has_quorum(|witness| self.views.has_stored(witness, &record))
        {
            return Some(
                self.end_shard(record.members.iter().any(|member| member.copy == facts.copy)),
            );
        }
        let primary = record.primary();
        let is_own = facts.identity.map(|me| me.name() == primary.identity.name());
        if is_own == Some(true) && self.was_never_founded(&record) {
            self.forget();
            return None;
        }
        let has_no_lease = |answer: &Answer| is_fresh(answer) && answer.reply.lease_left == Span(0);
        let is_vacant = self.views.has_quorum(&record, has_no_lease);
        self.vacant_since = is_vacant.then(|| self.vacant_since.unwrap_or(now));
        let has_lapsed =
            self.views.has_quorum(&record, |answer| is_fresh(answer) && answer.has_lapsed)
                || !Rule::Lapse.applies()
                    && matches!(facts.role, Role::Replica { is_linked: false, .. });
        self.lapsed_since = has_lapsed.then(|| self.lapsed_since.unwrap_or(now));
        if record.is_enabled {
            self.adopt(&record);
        }
        let is_primary = matches!(facts.role, Role::Primary);
        // A copy that only completes the disabling of a shard is not promoted.
        let has_primary = record.is_enabled && !is_vacant;
        if is_primary && has_primary && is_own == Some(false) && primary.copy != facts.copy {
            return Some(Event::Replaced(primary.clone()));
        }
        if let Some(motive) = self.motive_to_stand(&record, facts, now) {
            self.stand(motive, now);
        }
        None
    }

    fn motive_to_stand(&self, record: &Record, facts: &Facts<'_>, now: Instant) -> Option<Motive> {
        // The other candidate gives up when it sees this record, so no one else would complete it.
        let is_unfinished = self.interrupted == Some(record.term)
            && self.vacant_since.is_some_and(|since| now.since(since) >= RANK_DELAY);
        if facts.leaves_role_to_others() {
            None
        } else if is_unfinished && self.watches_lease && record.primary().copy == facts.copy {
            Some(Motive::Lapse)
        } else if now < self.quiet_until {
            None
        } else if self.should_stand(record, facts, now) {
            Some(Motive::Vacancy)
        } else if self.should_replace(record, facts, now) {
            Some(Motive::PrimarySick)
        } else {
            self.takeover_time(record, facts).filter(|at| *at <= now).map(|_| Motive::Lapse)
        }
    }

    /// Whether this is a first record that did not reach all witnesses, so that no write was
    /// acknowledged under it. Any witness could have a later record, with which the shard lives on.
    fn was_never_founded(&self, record: &Record) -> bool {
        self.views.is_incomplete(record)
            && record.all_witnesses().all(|witness| self.views.at(&witness.address).is_some())
            && self.views.records().all(|held| held.version == 0)
    }

    fn should_stand(&self, record: &Record, facts: &Facts<'_>, now: Instant) -> bool {
        let is_vacant_for = |span| self.vacant_since.is_some_and(|since| now.since(since) >= span);
        let rank = record.members.iter().position(|member| member.copy == facts.copy);
        match (rank, facts.role) {
            _ if facts.acknowledged.is_none() => false,
            // An interrupted disabling is completed by any copy.
            _ if !record.is_enabled => is_vacant_for(ELECTION_TIME),
            // No failover selects the reserve, which may never have replicated from its successor.
            (None, _) => {
                record.admits(facts.copy, self.led_with(facts.copy)) && is_vacant_for(ELECTION_TIME)
            }
            (Some(0), Role::Primary) => true,
            (Some(0), Role::Replica { .. }) | (Some(_), Role::Primary) => {
                is_vacant_for(ELECTION_TIME)
            }
            (Some(rank), Role::Replica { .. }) => {
                // A cluster's own failover ranks the replicas differently, and goes first.
                let delay = rank_delay(rank, if facts.is_clustered { HEAD_START } else { Span(0) });
                is_vacant_for(delay)
                    && self.invited_since.is_some_and(|since| now.since(since) >= delay)
            }
        }
    }

    /// When this replica replaces a primary whose lease has lapsed.
    fn takeover_time(&self, record: &Record, facts: &Facts<'_>) -> Option<Instant> {
        let Role::Replica { watches_lease: true, is_linked, is_invited: false, .. } = facts.role
        else {
            return None;
        };
        let is_ready =
            |rank: &usize| *rank > 0 && record.is_enabled && facts.acknowledged.is_some();
        let rank =
            record.members.iter().position(|member| member.copy == facts.copy).filter(is_ready)?;
        // A promise ends the lease too, and another candidate is then about to be elected. So is
        // one whose record has reached only a minority.
        let has_term = |answer: &Answer| {
            answer.reply.record.as_ref().is_some_and(|held| held.term >= record.term)
        };
        let has_candidate = self.views.answers().any(|answer| answer.reply.promised > record.term)
            || !self.views.has_quorum(record, has_term);
        let head_start = match has_candidate {
            true => ELECTION_TIME,
            false if is_linked || !facts.is_clustered => Span(0),
            false => HEAD_START,
        };
        let stands_at = self.lapsed_since? + rank_delay(rank, head_start);
        if !self.needs_sibling(facts) {
            return Some(stands_at);
        }
        let is_ahead = |other: &Presence| {
            other.state == CopyState::Electable
                && record.lists(other.copy)
                && other.position > facts.position(record.shard)
        };
        let is_behind = self.views.answers().flat_map(Answer::others).any(is_ahead);
        let yields = is_behind && Rule::Furthest.applies();
        Some(
            stands_at
                + if yields { rank_delay(record.members.len(), Span(0)) } else { COMPARISON_TIME },
        )
    }

    /// Whether this replica would need another one to acknowledge writes after its election. One
    /// that is ahead of it would first need a full resync.
    pub(super) fn needs_sibling(&self, facts: &Facts<'_>) -> bool {
        let has_sibling = self.record.as_ref().is_some_and(|record| record.members.len() > 2);
        has_sibling && facts.min_replicas > 0 && matches!(facts.role, Role::Replica { .. })
    }

    /// Whether the replicas are exchanging their final offsets.
    pub(super) fn compares_siblings(&self, facts: &Facts<'_>, now: Instant) -> bool {
        let has_just_lapsed = self.lapsed_since.is_some_and(|at| now.since(at) < COMPARISON_TIME);
        has_just_lapsed && self.needs_sibling(facts)
    }
}

/// The delay of the replica at this position in the record.
fn rank_delay(rank: usize, head_start: Span) -> Span {
    Span(head_start.0 + RANK_DELAY.0 * (rank as u64 - 1))
}
