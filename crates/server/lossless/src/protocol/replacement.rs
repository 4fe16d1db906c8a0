//! How a sick primary is replaced while it holds its lease.
//!
//! The primary only asks, and goes on serving. An in-sync replica stands for election if it is
//! [healthier](crate::Rule::Healthier).

use super::{Protocol, RANK_DELAY};
use crate::facts::{Facts, Role};
use crate::health::{MEMORY, Sickness};
use crate::id::Term;
use crate::record::Record;
use crate::rule::Rule;
use crate::views::Answer;
use machine::{Instant, Span};
use std::fmt;

/// The interval at which a sick primary repeats its request.
const REPEAT: Span = Span::millis(200);
/// A request that has not been repeated for this long is void.
const VALIDITY: Span = Span::secs(2);
/// For how long after its last slow wait a primary asks.
const ONGOING: Span = Span::secs(5);
// A request, even one that a witness relays, ends before a replica forgets the same fault.
const _: () = assert!(ONGOING.0 + 2 * VALIDITY.0 < MEMORY.0);
/// How long a replica tests itself first. The request is a write to its AOF, and it polls the
/// witnesses meanwhile, so a fault that it shares with the primary shows in this time.
const SELF_TEST: Span = Span::millis(250);
/// For how long a server that was a slow primary does not replace another one. The load may be
/// what makes any primary slow, and the role must not go round in a circle.
const REST: Span = Span::secs(600);

/// A primary's request to be replaced.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ReplacementRequest {
    term: Term,
    sickness: Sickness,
}

impl ReplacementRequest {
    /// Parses the text form.
    pub fn parse(text: &str) -> Option<Self> {
        let (term, sickness) = text.strip_prefix("replace-primary ")?.split_once(' ')?;
        Some(ReplacementRequest { term: Term::parse(term)?, sickness: Sickness::parse(sickness)? })
    }
}

impl fmt::Display for ReplacementRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "replace-primary {} {}", self.term, self.sickness)
    }
}

/// The requests that a server has sent and received.
#[derive(Clone, Debug, Default)]
pub(super) struct Replacement {
    next_request: Instant,
    rests_until: Instant,
    received: Option<Received>,
}

#[derive(Clone, Copy, Debug)]
struct Received {
    request: ReplacementRequest,
    first: Instant,
    last: Instant,
}

impl Replacement {
    fn pending(&self, now: Instant) -> Option<Received> {
        self.received.filter(|received| now.since(received.last) <= VALIDITY)
    }

    /// The term of the last primary that has asked this replica.
    pub(super) fn requested_term(&self) -> Option<Term> {
        self.received.map(|received| received.request.term)
    }

    /// Whether this replica's primary has asked lately.
    pub(super) fn is_requested(&self, now: Instant) -> bool {
        self.pending(now).is_some()
    }
}

impl Protocol {
    /// What is wrong with this server, if anything.
    pub fn sickness(&self) -> Option<Sickness> {
        self.health.sickness()
    }

    /// The sickness for which a primary asks to be replaced: see [`Rule::Ongoing`].
    fn ongoing_sickness(&self) -> Option<Sickness> {
        self.health.sickness_within(if Rule::Ongoing.applies() { ONGOING } else { MEMORY })
    }

    /// The request that a sick primary has to send to its replicas now.
    pub fn next_replacement_request(&mut self, now: Instant) -> Option<ReplacementRequest> {
        let term = self.tenure().filter(|tenure| tenure.replicas_in_sync() > 0)?.record().term;
        let sickness = self.ongoing_sickness().filter(|_| now >= self.replacement.next_request)?;
        self.replacement.next_request = now + REPEAT;
        if !sickness.is_disk_down() {
            self.replacement.rests_until = now + REST;
        }
        Some(ReplacementRequest { term, sickness })
    }

    /// Takes a request from the replication stream.
    pub fn on_replacement_request(&mut self, request: ReplacementRequest, now: Instant) {
        let earlier = self.replacement.pending(now).filter(|old| old.request.term == request.term);
        let first = earlier.map_or(now, |old| old.first);
        self.replacement.received = Some(Received { request, first, last: now });
    }

    /// Whether this primary also asks through the witnesses. Packet loss can hold up its
    /// replication stream for seconds, but rarely all its connections at once.
    pub(super) fn wants_successor(&self) -> bool {
        self.ongoing_sickness() == Some(Sickness::NetworkSlow)
            && self.tenure().is_some_and(|tenure| tenure.replicas_in_sync() > 0)
    }

    /// Takes a request that a witness has passed on.
    pub(super) fn read_relayed_request(&mut self, now: Instant) {
        let Some(record) = &self.record else { return };
        let answers = self.views.answers().filter(|answer| now.since(answer.asked) <= VALIDITY);
        let is_requested = answers
            .flat_map(Answer::others)
            .any(|other| other.wants_successor && other.copy == record.primary().copy);
        if is_requested {
            let request = ReplacementRequest { term: record.term, sickness: Sickness::NetworkSlow };
            self.on_replacement_request(request, now);
        }
    }

    /// Whether this replica is to replace the record's primary now, as that has requested.
    pub(super) fn should_replace(&self, record: &Record, facts: &Facts<'_>, now: Instant) -> bool {
        let Some(Received { request, first, .. }) = self.replacement.pending(now) else {
            return false;
        };
        let mut replicas = record.members[1..].iter();
        let Some(rank) = replicas.position(|member| member.copy == facts.copy) else {
            return false;
        };
        let may_stand = matches!(facts.role, Role::Replica { watches_lease: true, .. })
            && facts.acknowledged.is_some()
            && record.is_enabled;
        let is_rested = request.sickness.is_disk_down() || now >= self.replacement.rests_until;
        let is_healthier = self.health.is_better_than(request.sickness) && is_rested;
        may_stand
            && request.term == record.term
            && now >= first + SELF_TEST + Span(RANK_DELAY.0 * rank as u64)
            && (is_healthier || !Rule::Healthier.applies())
    }
}
