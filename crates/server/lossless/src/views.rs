//! What a server has learnt from each witness, and the conclusions that a majority allows.

use crate::address::Address;
use crate::id::{CopyId, Term, WitnessId};
use crate::message::{LEASE, Reply, Request};
use crate::presence::{Presence, Twin};
use crate::record::{Record, WitnessRef};
use crate::rule::Rule;
use machine::{Instant, Span};
use std::collections::BTreeMap;

/// A lease is shortened by this fraction, to allow for clocks that run at different rates.
const MARGIN_DIVISOR: u64 = 20;
/// A witness that takes longer than this to reply has been unavailable.
const SLOW_REPLY: Span = Span::millis(500);
/// How long a primary may need to renew its lease at a witness that is available again.
const GRACE: Span = Span::secs(1);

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
    pub(crate) grant: Option<Grant>,
    /// It may still honour a lease that this server no longer uses.
    pub(crate) needs_release: bool,
    /// It has rejected the last request, which was to store a record. That is not repeated at once.
    pub(crate) has_rejected_store: bool,
    /// Until then it may have no lease merely because it has been unavailable.
    grace_until: Instant,
}

/// A lease that a witness has granted.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Grant {
    pub(crate) term: Term,
    /// When it was requested.
    pub(crate) asked: Instant,
    /// Until when the primary may rely on it.
    pub(crate) until: Instant,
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
    /// When the lease that it reports ends at the latest.
    pub(crate) lease_end: Instant,
    /// It reports no lease, although the primary has had time to renew that.
    pub(crate) has_lapsed: bool,
}

impl Answer {
    pub(crate) fn twin(&self) -> Twin {
        self.reply.attendance.as_ref().map_or(Twin::None, |attendance| attendance.twin)
    }

    /// The other processes that are in contact with this witness.
    pub(crate) fn others(&self) -> impl Iterator<Item = &Presence> + Clone {
        self.reply.attendance.iter().flat_map(|attendance| &attendance.others)
    }
}

impl View {
    pub(crate) fn record_reply(&mut self, request: &Request, reply: Reply, now: Instant) {
        let Some(asked) = self.asked else { return };
        match (request.lease(), reply.is_accepted) {
            (Some((term, duration)), true) => {
                let grant = Grant { term, asked, until: asked + usable(duration) };
                (self.grant, self.needs_release) = (Some(grant), false);
            }
            (Some(_), false) => self.give_up_grant(),
            (None, _) => self.needs_release &= !matches!(request, Request::Release(_)),
        }
        self.has_rejected_store = matches!(request, Request::Store(..)) && !reply.is_accepted;
        let promise = match request {
            Request::Promise(_, term) if reply.is_accepted => Some(*term),
            _ => None,
        };
        if self.answer.is_none() || now.since(asked) > SLOW_REPLY {
            self.grace_until = now + GRACE;
        }
        let has_lapsed =
            reply.lease_left == Span(0) && (asked >= self.grace_until || !Rule::Grace.applies());
        let (lease_end, is_outdated) = (now + reply.lease_left, false);
        self.answer = Some(Answer { reply, asked, promise, is_outdated, lease_end, has_lapsed });
    }

    pub(crate) fn give_up_grant(&mut self) {
        self.needs_release |= self.grant.take().is_some();
    }

    /// Whether at least `period` has passed since the last request.
    pub(crate) fn is_due(&self, period: Span, now: Instant) -> bool {
        self.asked.is_none_or(|asked| now.since(asked) >= period)
    }

    /// When the lease in its last reply ends, if there is one.
    pub(crate) fn lease_end(&self) -> Option<Instant> {
        self.answer
            .as_ref()
            .filter(|answer| answer.reply.lease_left > Span(0))
            .map(|answer| answer.lease_end)
    }

    /// Records that a request is being sent.
    pub(crate) fn send(&mut self, request: Request, now: Instant) -> Request {
        (self.pending, self.asked) = (Some(request.clone()), Some(now));
        request
    }

    /// The witness that answers on the current connection.
    pub(crate) fn witness(&self) -> Option<WitnessId> {
        self.answer.as_ref().map(|answer| answer.reply.witness)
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

    /// The addresses at which this witness answers. An address only says where it may be.
    pub(crate) fn find(&self, id: WitnessId) -> impl Iterator<Item = (&Address, &View)> {
        self.0.iter().filter(move |(_, view)| view.witness() == Some(id))
    }

    /// The last answer of this witness, at any address.
    pub(crate) fn of(&self, witness: &WitnessRef) -> Option<&Answer> {
        self.find(witness.id)
            .filter_map(|(_, view)| view.answer.as_ref())
            .max_by_key(|answer| answer.asked)
    }

    pub(crate) fn answers(&self) -> impl DoubleEndedIterator<Item = &Answer> + Clone {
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
        let is_newest_of_majority = |record: &Record| {
            let position = Some(record.position());
            let is_older =
                |answer: &Answer| answer.reply.record.as_ref().map(Record::position) <= position;
            (Rule::Spare.applies() || position == highest)
                && self.has_quorum(record, |answer| counts(answer) && is_older(answer))
        };
        // The records are usually equal, and then only one needs a count of its majority.
        let rank = |record: &Record| (record.lists(copy), record.position());
        records.rfold(None, |best, record| {
            let is_better = best.map(rank) < Some(rank(record)) && is_newest_of_majority(record);
            if is_better { Some(record) } else { best }
        })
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
        let lacks_it = |witness: &WitnessRef| {
            self.of(witness).is_some_and(|answer| answer.reply.record.is_none())
        };
        record.version == 0 && record.all_witnesses().any(lacks_it)
    }

    /// The latest `time` that the grants of a majority of each witness set reach.
    pub(crate) fn granted(&self, record: &Record, time: fn(Grant) -> Instant) -> Option<Instant> {
        let granted = |witness: &WitnessRef| {
            let grants = self.find(witness.id).filter_map(|(_, view)| view.grant);
            grants.filter(|grant| grant.term == record.term).map(time).max()
        };
        let of_majority = |set: &Vec<WitnessRef>| {
            let mut times: Vec<_> = set.iter().map(granted).collect();
            times.sort_unstable();
            times.into_iter().nth_back(set.len() / 2)?
        };
        record.witness_sets.iter().map(of_majority).min()?
    }

    /// How long this server has been waiting for the reply of each witness. One that is not
    /// connected cannot make up for a slow one, so it counts as the slowest.
    pub(crate) fn waits(&self, record: &Record, now: Instant) -> Vec<Span> {
        let wait = |(_, view): (_, &View)| {
            let asked = view.asked.filter(|_| view.pending.is_some());
            asked.map_or(Span(0), |asked| now.since(asked))
        };
        let waits = record.witnesses().iter().map(|witness| self.find(witness.id).map(wait).min());
        let longest = waits.clone().flatten().max().unwrap_or_default();
        waits.map(|wait| wait.unwrap_or(longest)).collect()
    }

    /// Makes these addresses the contacts.
    pub(crate) fn set_contacts(&mut self, needed: Vec<Address>) {
        self.0.retain(|address, _| needed.contains(address));
        for address in needed {
            self.0.entry(address).or_default();
        }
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

/// For how long a primary relies on a lease of this duration. A witness does not save durations:
/// after a restart it allows for [`LEASE`].
fn usable(duration: Span) -> Span {
    let duration = if Rule::Duration.applies() { duration.min(LEASE) } else { LEASE };
    Span(duration.0 - duration.0 / MARGIN_DIVISOR)
}

/// The interval at which a lease of this duration is renewed.
pub(crate) fn renewal_period(duration: Span) -> Span {
    Span(duration.min(LEASE).0 / 5)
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
