//! The invariants, checked against what the clients were told and what the witnesses have saved.
//!
//! A log is a list of unique entries, so one entry identifies everything before it. The shard is a
//! single register whose value is its log. It is linearizable if every reply reveals a prefix of
//! one log, and no read starts on a log that lacks a prefix which was already revealed.

use crate::{Record, Term, WitnessId};
use machine::Instant;
use std::collections::BTreeMap;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Violation {
    /// A primary lacks a write that was acknowledged or read in an earlier term.
    LostWrite,
    /// A read missed a write that was acknowledged or read before it started.
    StaleRead,
    /// A full resync replaced the only surviving copy of the in-sync set.
    DiscardedLastCopy,
    /// A server founded a shard although it was in one.
    SecondShard,
    /// The witnesses enabled a shard again, or a server left one that they had not disabled.
    DisagreementOnMode,
    /// A primary was replaced although it could renew its lease whenever the witnesses ran.
    FalseFailover,
    /// The shard did not become complete after the last fault.
    NoRecovery,
}

#[derive(Default)]
pub(super) struct Checker {
    /// The first violation.
    pub(super) violation: Option<Violation>,
    /// The newest record that a quorum has saved, once the shard has had a primary, and since when.
    pub(super) agreed: Option<Record>,
    pub(super) agreed_at: Instant,
    /// The witnesses that have saved each newer record.
    acceptors: BTreeMap<(Term, u64), Vec<WitnessId>>,
    /// By term, the longest prefix that a reply has revealed: its length and its last entry.
    revealed: BTreeMap<Term, (usize, u64)>,
    /// The operator has given up the writes of the terms before this one.
    takeover: Term,
    /// The server that was elected last.
    primary: Option<usize>,
    /// A witness has a record that disables the shard, and a server has acted on one.
    pub(super) is_disabling: bool,
    pub(super) is_disabled: bool,
    pub(super) has_recovered: bool,
    /// Elections that moved the role to another server.
    pub(super) failovers: u64,
    pub(super) replies: u64,
}

impl Checker {
    pub(super) fn report(&mut self, violation: Violation) {
        self.violation.get_or_insert(violation);
    }

    pub(super) fn on_elected(&mut self, server: usize, record: &Record, log: &[u64]) {
        if self.agreed.get_or_insert_with(|| record.clone()).shard != record.shard {
            self.report(Violation::SecondShard);
        }
        self.failovers += u64::from(self.primary.replace(server).is_some_and(|old| old != server));
        self.check_primary(record.term, log);
    }

    /// A reply in this term has revealed `prefix`. The caller checks the other primaries.
    pub(super) fn on_reply(&mut self, term: Term, prefix: &[u64]) {
        self.replies += 1;
        if let Some(last) = prefix.last() {
            let longest = self.revealed.entry(term).or_default();
            *longest = (*longest).max((prefix.len(), *last));
        }
    }

    pub(super) fn check_primary(&mut self, term: Term, log: &[u64]) {
        if self.terms_missing_from(log).any(|missing| missing < term) {
            self.report(Violation::LostWrite);
        }
    }

    pub(super) fn is_stale(&self, log: &[u64]) -> bool {
        self.terms_missing_from(log).next().is_some()
    }

    fn terms_missing_from(&self, log: &[u64]) -> impl Iterator<Item = Term> {
        let promised = self.revealed.range(self.takeover..);
        promised.filter(|(_, (len, last))| log.get(len - 1) != Some(last)).map(|(term, _)| *term)
    }

    /// LOSSLESS TAKEOVER has begun to store its record, which a later election may complete.
    pub(super) fn on_takeover(&mut self, term: Term) {
        self.takeover = self.takeover.max(term);
    }

    /// A witness has confirmed that it has this record.
    pub(super) fn on_stored(&mut self, witness: WitnessId, record: &Record, now: Instant) {
        self.is_disabling |= !record.is_enabled;
        let is_older = |agreed: &&Record| {
            agreed.shard == record.shard && agreed.position() < record.position()
        };
        let Some(was_enabled) =
            self.agreed.as_ref().filter(is_older).map(|agreed| agreed.is_enabled)
        else {
            return;
        };
        let acceptors = self.acceptors.entry(record.position()).or_default();
        acceptors.push(witness);
        if record.has_quorum(|witness| acceptors.contains(&witness.id)) {
            (self.agreed, self.agreed_at) = (Some(record.clone()), now);
            if record.is_enabled && !was_enabled {
                self.report(Violation::DisagreementOnMode);
            }
        }
    }

    /// A server has gone back to asynchronous replication.
    pub(super) fn on_disabled(&mut self) {
        self.is_disabled = true;
        if self.agreed.as_ref().is_none_or(|record| record.is_enabled) {
            self.report(Violation::DisagreementOnMode);
        }
    }
}
