//! What a server has learnt from each witness, and the conclusions that a majority allows.

use crate::address::Address;
use crate::id::{CopyId, Term};
use crate::message::{LEASE, Reply, Request};
use crate::record::{Record, WitnessRef};
use crate::rule::Rule;
use machine::{Instant, Span};
use std::collections::BTreeMap;

/// Subtracted from a lease to allow for clocks that run at different rates.
const LEASE_MARGIN: Span = Span::millis(50);

/// The witnesses that the server is in contact with.
#[derive(Clone, Debug, Default)]
pub(crate) struct Views(pub(crate) BTreeMap<Address, View>);

/// One witness. It has at most one request at a time.
#[derive(Clone, Debug, Default)]
pub(crate) struct View {
    /// The unanswered request.
    pub(crate) pending: Option<Request>,
    /// When the last request was sent.
    pub(crate) asked: Option<Instant>,
    /// The last reply on the current connection.
    pub(crate) answer: Option<Answer>,
    /// The term of the lease that it has granted, and when that was requested.
    pub(crate) grant: Option<(Term, Instant)>,
    /// It may still honour a lease that this server no longer uses.
    pub(crate) needs_release: bool,
}

/// A reply and what it answers.
#[derive(Clone, Debug)]
pub(crate) struct Answer {
    pub(crate) reply: Reply,
    pub(crate) asked: Instant,
    /// The term that the request asked it to promise, if it did so.
    pub(crate) promise: Option<Term>,
    /// The primary has announced a newer record since.
    pub(crate) is_outdated: bool,
}

impl View {
    pub(crate) fn record_reply(&mut self, request: &Request, reply: Reply) {
        let Some(asked) = self.asked else { return };
        let lease = match request {
            Request::Lease(_, term) => Some(*term),
            Request::Store(record) => Some(record.term),
            _ => None,
        };
        match (lease, reply.is_accepted) {
            (Some(term), true) => (self.grant, self.needs_release) = (Some((term, asked)), false),
            (Some(_), false) => self.give_up_grant(),
            (None, _) => self.needs_release &= !matches!(request, Request::Release(_)),
        }
        let promise = match request {
            Request::Promise(_, term) if reply.is_accepted => Some(*term),
            _ => None,
        };
        self.answer = Some(Answer { reply, asked, promise, is_outdated: false });
    }

    pub(crate) fn give_up_grant(&mut self) {
        self.needs_release |= self.grant.take().is_some();
    }

    /// Whether at least `period` has passed since the last request.
    pub(crate) fn is_due(&self, period: Span, now: Instant) -> bool {
        self.asked.is_none_or(|asked| now.since(asked) >= period)
    }

    /// The position of the record in its last reply.
    pub(crate) fn position(&self) -> Option<(Term, u64)> {
        self.answer.as_ref()?.reply.record.as_ref().map(Record::position)
    }
}

impl Views {
    /// The last answer from this address.
    pub(crate) fn at(&self, address: &Address) -> Option<&Answer> {
        self.0.get(address)?.answer.as_ref()
    }

    /// The last answer of this witness. One from another witness at its address does not count.
    pub(crate) fn of(&self, witness: &WitnessRef) -> Option<&Answer> {
        self.at(&witness.address).filter(|answer| answer.reply.witness == witness.id)
    }

    pub(crate) fn answers(&self) -> impl Iterator<Item = &Answer> + Clone {
        self.0.values().filter_map(|view| view.answer.as_ref())
    }

    /// The records in the last answers.
    pub(crate) fn records(&self) -> impl Iterator<Item = &Record> {
        self.answers().filter_map(|answer| answer.reply.record.as_ref())
    }

    /// The newest record of a majority of the answers that `counts` accepts. Where majorities
    /// differ, one whose record lists `copy`: the others show a change that was interrupted.
    pub(crate) fn newest(&self, copy: CopyId, counts: impl Fn(&Answer) -> bool) -> Option<&Record> {
        let answers = self.answers().filter(|answer| counts(answer));
        let records = answers.filter_map(|answer| answer.reply.record.as_ref());
        let highest = records.clone().map(Record::position).max();
        let is_newest_of_majority = |record: &&Record| {
            let position = Some(record.position());
            let is_older = |it: &Answer| it.reply.record.as_ref().map(Record::position) <= position;
            (Rule::Spare.applies() || position == highest)
                && self.has_quorum(record, |answer| counts(answer) && is_older(answer))
        };
        records.filter(is_newest_of_majority).max_by_key(|it| (it.lists(copy), it.position()))
    }

    /// Whether a majority of each of the record's witness sets has given such an answer.
    pub(crate) fn has_quorum(&self, record: &Record, counts: impl Fn(&Answer) -> bool) -> bool {
        record.has_quorum(|witness| self.of(witness).is_some_and(&counts))
    }

    /// Whether this witness has stored exactly this record.
    pub(crate) fn has_stored(&self, witness: &WitnessRef, record: &Record) -> bool {
        let stored = self.of(witness).and_then(|answer| answer.reply.record.as_ref());
        stored.is_some_and(|stored| stored.position() == record.position())
    }

    /// Whether this is a shard's first record, and one of its witnesses has never stored it.
    pub(crate) fn is_incomplete(&self, record: &Record) -> bool {
        let lacks_it = |it: &WitnessRef| self.of(it).is_some_and(|it| it.reply.record.is_none());
        record.version == 0 && record.all_witnesses().any(lacks_it)
    }

    /// Until when the record's primary holds a lease from a majority of each witness set.
    pub(crate) fn lease_until(&self, record: &Record) -> Option<Instant> {
        let granted = |witness: &WitnessRef| {
            let (term, asked) = self.0.get(&witness.address)?.grant?;
            (term == record.term && self.of(witness).is_some()).then_some(asked)
        };
        let is_majority = |at: &Instant| record.has_quorum(|it| granted(it) >= Some(*at));
        let since = record.all_witnesses().filter_map(granted).filter(is_majority).max()?;
        Some(since + LEASE - LEASE_MARGIN)
    }

    /// The witnesses at these addresses, if all have answered since `since`.
    pub(crate) fn identify(
        &self,
        addresses: &[Address],
        since: Instant,
    ) -> Option<Vec<WitnessRef>> {
        let identify = |address: &Address| {
            let answer = self.at(address).filter(|answer| answer.asked >= since)?;
            Some(WitnessRef { id: answer.reply.witness, address: address.clone() })
        };
        addresses.iter().map(identify).collect()
    }
}

/// A polling interval that grows from 1 ms to `max`, for a wait that began at `since`. Clients wait
/// with it, and usually not for long.
pub(crate) fn backoff(since: Instant, max: Span, now: Instant) -> Span {
    Span(now.since(since).0 / 16).clamp(Span::millis(1), max)
}

/// Two addresses of the set that lead to the same witness, if there are any.
pub(crate) fn duplicate(set: &[WitnessRef]) -> Option<(Address, Address)> {
    set.iter().enumerate().find_map(|(index, later)| {
        let earlier = set[..index].iter().find(|earlier| earlier.id == later.id)?;
        Some((earlier.address.clone(), later.address.clone()))
    })
}
