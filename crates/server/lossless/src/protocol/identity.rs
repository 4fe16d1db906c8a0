//! Whether this process is what its files say: not an old snapshot, not a clone, and not in a shard
//! that has been superseded.

use super::{Confirmation, MAX_AGE, Protocol};
use crate::facts::{Facts, Identity};
use crate::id::{CopyId, Term};
use crate::presence::{CopyState, Position, Presence, Twin};
use crate::views::Answer;
use authority::mode::Supersession;
use machine::{Instant, Span};

/// How long a copy that has been loaded may take to save its state file and become electable.
const PREPARATION_TIME: Span = Span::secs(5);

impl Protocol {
    /// The copy ID comes from the state file. Until the copy has caught up with a primary, it is
    /// compared with the others before it is elected.
    pub fn doubt_copy(&mut self) {
        self.confirmation = Confirmation::Missing;
    }

    /// Takes the place of [`Protocol::advance`] while the data is being loaded, so that a candidate
    /// can wait for this copy. No candidate waits for one whose files are damaged.
    pub fn announce_loading(
        &mut self,
        identity: Option<&Identity>,
        copy: CopyId,
        is_damaged: bool,
        now: Instant,
    ) {
        self.presence = identity.map(|identity| Presence {
            name: identity.name(),
            process: self.process,
            copy,
            state: if is_damaged { CopyState::Unelectable } else { CopyState::Loading },
            position: Position::default(),
            compares: true,
            wants_successor: false,
        });
        self.update_contacts(now);
    }

    pub(super) fn update_presence(&mut self, facts: &Facts<'_>, now: Instant) {
        let Some((identity, record)) = facts.identity.zip(self.record.as_ref()) else {
            self.presence = None;
            return;
        };
        let position = facts.position(record.shard);
        let mut others = self.views.answers().flat_map(|answer| answer.others());
        let primary = others.find(|other| other.state == CopyState::Leading);
        self.confirmation = match (self.confirmation, primary) {
            (Confirmation::Missing, Some(primary)) => Confirmation::CatchingUp(primary.position),
            (unchanged, _) => unchanged,
        };
        if matches!(self.confirmation, Confirmation::CatchingUp(goal) if position >= goal) {
            self.confirmation = Confirmation::Confirmed;
        }
        let mut others = self.views.answers().flat_map(|answer| answer.others());
        let is_comparable = |other: &Presence| {
            let has_more = other.state == CopyState::Unelectable && other.position > position;
            record.lists(other.copy) && !has_more
        };
        self.is_uncompared =
            self.is_unconfirmed() && self.has_witness_majority(now) && !others.any(is_comparable);
        let can_stand = facts.acknowledged.is_some() && !facts.disk.is_blocking();
        let is_preparing = self.confirmation == Confirmation::Missing
            && now.since(*self.loaded_at.get_or_insert(now)) < PREPARATION_TIME;
        // The copy that has more needs this one for its own comparison, so the former ID stays
        // present for as long as the data is unchanged.
        let former_copy = self
            .former_copy
            .filter(|&(copy, at)| copy != facts.copy && at == position && record.lists(copy));
        let state = if self.tenure().is_some() {
            CopyState::Leading
        } else if former_copy.is_some() {
            CopyState::Unelectable
        } else if facts.is_electable && can_stand {
            CopyState::Electable
        } else if facts.is_electable && is_preparing {
            CopyState::Loading
        } else {
            CopyState::Unelectable
        };
        self.presence = Some(Presence {
            name: identity.name(),
            process: self.process,
            copy: former_copy.map_or(facts.copy, |(copy, _)| copy),
            state,
            position: Position { offset: facts.last_write.min(position.offset), ..position },
            compares: self.is_unconfirmed() || self.needs_sibling(facts),
            wants_successor: self.wants_successor(),
        });
    }

    /// Whether a majority of the witnesses reports that a server with another name is serving.
    pub fn is_served_by_other(&self, identity: &Identity, copy: CopyId, now: Instant) -> bool {
        let is_fresh = |answer: &Answer| now.since(answer.asked) <= MAX_AGE;
        self.views.newest(copy, is_fresh).is_some_and(|record| {
            let has_lease = |answer: &Answer| {
                let term = answer.reply.record.as_ref().map(|held| held.term);
                is_fresh(answer) && term == Some(record.term) && answer.reply.lease_left > Span(0)
            };
            record.is_enabled
                && record.primary().identity.name() != identity.name()
                && self.views.has_quorum(record, has_lease)
        })
    }

    /// Whether the copy comes from files that may be an old snapshot.
    pub fn is_unconfirmed(&self) -> bool {
        self.confirmation != Confirmation::Confirmed
    }

    /// Whether the copy has just been loaded, and needs the primary's position to be confirmed.
    /// Until then its election would be unverified, so that proxies could not resume their clients.
    pub(super) fn seeks_primary(&self, now: Instant) -> bool {
        self.confirmation == Confirmation::Missing
            && self.loaded_at.is_none_or(|at| now.since(at) < PREPARATION_TIME)
    }

    /// Whether the copy comes from files, and every other in-sync copy is absent, or has more and
    /// cannot be elected.
    pub fn is_uncompared(&self) -> bool {
        self.is_uncompared
    }

    /// Whether a witness suspects that this process has started from a running server's files.
    pub(super) fn may_be_clone(&self) -> bool {
        self.is_unconfirmed() && self.views.answers().any(|answer| answer.twin() != Twin::None)
    }

    /// Why the witnesses' answers end this server's service, if they do.
    pub(super) fn supersession(&self) -> Option<Supersession> {
        let record = self.record.as_ref()?;
        if self.views.answers().any(|answer| answer.reply.promised == Term::LAST) {
            return Some(Supersession::Recovery);
        }
        // Two witnesses may have seen the two processes arrive in different orders.
        let is_duplicate = self.views.has_quorum(record, |answer| answer.twin() == Twin::Proven);
        is_duplicate.then_some(Supersession::Duplicate)
    }
}

#[cfg(test)]
mod tests;
