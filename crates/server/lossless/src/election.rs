//! How a copy becomes its shard's primary.
//!
//! ```text
//! find ─► read ─► promise ─► store      find: only on a server that knows no shard
//!   └──────── found a shard ───┘
//! ```
//!
//! Reading first keeps a copy that cannot win from disturbing the primary with a promise.

mod comparison;

use crate::address::Address;
use crate::data_term::DataTerm;
use crate::facts::{Facts, Identity, Role};
use crate::id::{CopyId, ShardId, Term};
use crate::message::{LEASE, Request};
use crate::presence::{Position, Twin};
use crate::record::{MAX_FORMER, Member, Record};
use crate::rule::Rule;
use crate::views::{Answer, View, Views, backoff, duplicate};
use comparison::Comparison;
use machine::{Instant, Rng, Span};
use std::fmt;

/// How long an election may take.
const TIMEOUT: Span = Span::millis(4500);
/// The longest interval at which a candidate asks whether the old primary's lease has ended.
const LEASE_POLL: Span = Span::millis(5);
/// How often any other request is repeated.
const REPEAT: Span = Span::millis(100);

/// Why a copy wants to become the primary.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Motive {
    /// The shard has no primary, or the server has no shard.
    Vacancy,
    /// The lease of this replica's primary has lapsed.
    Lapse,
    /// The cluster considers this replica's primary as failed.
    PrimaryFailed,
    /// This replica's primary is sick, and has asked to be replaced.
    PrimarySick,
    /// A Sentinel or a manual failover has asked for it.
    Requested,
    /// REPLICAOF NO ONE from an operator. It may be meant to detach the replica, so it does not
    /// replace a primary that is serving.
    Operator,
    /// LOSSLESS TAKEOVER: the copy replaces the in-sync set, even if it is not in it.
    Takeover {
        /// It does so even if another primary has been elected since its data was written.
        is_forced: bool,
    },
    /// The same for a shard without data, but only while it has no primary and this server has been
    /// its only one.
    Empty,
}

/// Why an election or a change has failed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Failure {
    /// The copy is not in the in-sync set.
    NotInSync,
    /// This server has been the primary since the copy's data was written.
    Outdated(Address),
    /// The copy comes from files, and the server with this name has more of the shard's data.
    Behind(String),
    /// The copy comes from files, and has been the primary since they were written.
    Rewound,
    /// The copy comes from files, and cannot be compared with that of this server yet.
    Uncompared(String),
    /// Another copy has a higher term or is serving.
    Superseded,
    /// The primary keeps renewing its lease.
    PrimaryServing,
    /// The replica's primary is not of its shard.
    ForeignPrimary,
    /// Too few witnesses have answered.
    NoWitnesses,
    /// The server's data or state file was not ready.
    NotReady,
    /// Two addresses lead to one witness.
    SameWitness(Address, Address),
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Failure::NotInSync => "this node is not in the shard's in-sync set",
            Failure::Superseded => "another node is being promoted or has been",
            Failure::PrimaryServing => {
                "the shard's primary is serving. To swap the roles, send FAILOVER to the primary. \
                 To detach this replica, send it LOSSLESS FORGET first"
            }
            Failure::ForeignPrimary => "this node does not have the data of its primary's shard",
            Failure::NoWitnesses => "too few witnesses have answered",
            Failure::Rewound => "this node has been the primary since its files were written",
            Failure::NotReady => "this node is still loading or writing its files",
            Failure::Outdated(primary) => {
                return write!(
                    f,
                    "its data is from before the election of {primary}, whose writes would be \
                     lost. holdfast lossless recover finds the best copy. To keep this one \
                     regardless, send LOSSLESS TAKEOVER FORCE"
                );
            }
            Failure::Behind(name) => {
                return write!(f, "{name} has later writes than this node's files");
            }
            Failure::Uncompared(name) => {
                return write!(f, "{name} may have later writes than this node's files");
            }
            Failure::SameWitness(a, b) => return write!(f, "{a} and {b} are the same witness"),
        })
    }
}

/// An election in progress.
#[derive(Clone, Debug)]
pub(crate) struct Election {
    pub(crate) motive: Motive,
    began: Instant,
    stage: Stage,
    /// When the stage began. Earlier answers do not count for it.
    since: Instant,
    /// The copy was also the primary of the record that it has read.
    was_primary: bool,
    /// The previous record lists this copy as a replica.
    pub(crate) was_in_sync_replica: bool,
    /// The primary of the record that it has decided to succeed.
    predecessor: Option<CopyId>,
    /// The terms of the records that it had seen before it began. Reading may ignore one of them as
    /// an interrupted change, which the promises then show again.
    known_terms: Option<Vec<Term>>,
    /// The term in which this process was last the primary with its present copy.
    pub(crate) led: Option<Term>,
    /// The term whose primary has asked to be replaced.
    pub(crate) succeeds: Option<Term>,
    /// `lossless-lease`.
    pub(crate) lease: Span,
    /// The copy comes from files, which may be an old snapshot.
    pub(crate) is_unconfirmed: bool,
    /// For this long after its start, it does not outbid another candidate.
    pub(crate) yield_time: Span,
    /// The term of this server's election that this one has replaced, which is not a rival's.
    pub(crate) abandoned: Option<Term>,
    /// The result of comparing such a copy with those of the running servers.
    comparison: Comparison,
    /// The witnesses know no shard of this server, so it founds one once its files are saved.
    pub(crate) is_founding: bool,
}

#[derive(Clone, Debug)]
enum Stage {
    Find { witnesses: Vec<Address>, request: Option<Request>, except: Vec<ShardId> },
    Read(ShardId),
    Promise(ShardId, Term),
    Store(Record),
}

/// The result of a step.
pub(crate) enum Progress {
    Waiting,
    /// The witnesses know this server's shard. The election continues in it.
    Found(Record),
    /// The record is stored. `resumed`: the same copy was the primary before.
    Won {
        record: Record,
        resumed: bool,
    },
    Failed(Failure),
}

impl Election {
    /// Starts an election in a known shard.
    pub(crate) fn new(shard: ShardId, motive: Motive, now: Instant) -> Self {
        Election::at(Stage::Read(shard), motive, now)
    }

    /// Starts one on a server that has to find or found its shard.
    pub(crate) fn without_shard(
        witnesses: Vec<Address>,
        except: Vec<ShardId>,
        motive: Motive,
        now: Instant,
    ) -> Self {
        Election::at(Stage::Find { witnesses, request: None, except }, motive, now)
    }

    fn at(stage: Stage, motive: Motive, now: Instant) -> Self {
        let (was_primary, predecessor, known_terms) = (false, None, None);
        Election {
            motive,
            began: now,
            stage,
            since: now,
            was_primary,
            was_in_sync_replica: false,
            predecessor,
            known_terms,
            led: None,
            succeeds: None,
            lease: LEASE,
            is_unconfirmed: false,
            yield_time: Span(0),
            abandoned: None,
            comparison: Comparison::Verified,
            is_founding: false,
        }
    }

    /// The term for which it has asked the witnesses.
    pub(crate) fn term(&self) -> Option<Term> {
        match &self.stage {
            Stage::Promise(_, term) => Some(*term),
            _ => self.storing().map(|record| record.term),
        }
    }

    /// The record that is being stored.
    pub(crate) fn storing(&self) -> Option<&Record> {
        match &self.stage {
            Stage::Store(record) => Some(record),
            _ => None,
        }
    }

    /// The witnesses that it needs in addition to those of known records.
    pub(crate) fn witnesses(&self) -> Vec<&Address> {
        match &self.stage {
            Stage::Find { witnesses, .. } => witnesses.iter().collect(),
            Stage::Store(record) => {
                record.all_witnesses().map(|witness| &witness.address).collect()
            }
            Stage::Read(_) | Stage::Promise(..) => Vec::new(),
        }
    }

    /// The longest time between steps.
    pub(crate) fn poll_period(&self, now: Instant) -> Span {
        backoff(self.began, LEASE_POLL, now)
    }

    /// The request that is due for an idle witness.
    pub(crate) fn request(&self, view: &View, now: Instant) -> Option<Request> {
        let is_new = view.asked < Some(self.since) && self.since <= now;
        let is_due = |period| is_new || view.is_due(period, now);
        match &self.stage {
            Stage::Find { request, .. } => request.clone().filter(|_| is_due(REPEAT)),
            Stage::Read(shard) => is_due(REPEAT).then_some(Request::Get(*shard)),
            Stage::Promise(shard, term) => {
                let answer = view.answer.as_ref().filter(|answer| answer.promise == Some(*term));
                let is_over = answer.is_some_and(|answer| answer.reply.lease_left == Span(0));
                let is_due = !is_over && is_due(self.poll_period(now));
                is_due.then_some(Request::Promise(*shard, *term))
            }
            Stage::Store(record) => {
                // A witness with a later record or promise will never accept the record.
                let is_final = view.position() >= Some(record.position())
                    || view
                        .answer
                        .as_ref()
                        .is_some_and(|answer| answer.reply.promised > record.term);
                let is_due = !is_final && (!view.has_rejected_store || is_due(REPEAT));
                is_due.then(|| Request::Store(record.clone(), self.lease))
            }
        }
    }

    /// Takes the next step that the witnesses' answers allow.
    pub(crate) fn advance(
        &mut self,
        views: &Views,
        facts: &Facts<'_>,
        rng: &mut Rng,
        now: Instant,
    ) -> Progress {
        self.known_terms.get_or_insert_with(|| views.records().map(|record| record.term).collect());
        let identity = facts.identity.filter(|_| facts.acknowledged.is_some());
        if now.since(self.began) > TIMEOUT {
            let omits_copy = |record: &Record| !self.is_eligible(record, facts);
            return Progress::Failed(match views.newest(facts.copy, |_| true) {
                Some(record) if omits_copy(record) => Failure::NotInSync,
                _ if identity.is_none() => Failure::NotReady,
                _ if let Comparison::Awaits(name) = &self.comparison => {
                    Failure::Uncompared(name.clone())
                }
                _ => Failure::NoWitnesses,
            });
        }
        let is_takeover = matches!(self.motive, Motive::Takeover { .. });
        let step = match (&self.stage, identity) {
            (Stage::Find { .. }, _) => return self.find(views, facts, rng, now),
            (Stage::Store(record), _) => return self.check_stored(record, views),
            (_, None) => Ok(None),
            (Stage::Read(_), _) if facts.leaves_role_to_others() && !is_takeover => {
                Err(Failure::NotReady)
            }
            (Stage::Read(_), Some(_)) => self.read(views, facts, rng, now),
            (&Stage::Promise(_, term), Some(me)) => self.collect_promises(term, views, facts, me),
        };
        match step {
            Ok(Some(Stage::Store(record))) if !Rule::First.applies() => {
                return Progress::Won { record, resumed: self.was_primary };
            }
            Ok(Some(stage)) => (self.stage, self.since) = (stage, now),
            Ok(None) => {}
            Err(failure) => return Progress::Failed(failure),
        }
        Progress::Waiting
    }

    /// Looks for a shard that names this server or its primary, and founds one if there is none.
    fn find(&mut self, views: &Views, facts: &Facts<'_>, rng: &mut Rng, now: Instant) -> Progress {
        let (Stage::Find { witnesses, request, except }, Some(me)) =
            (&mut self.stage, facts.identity)
        else {
            return Progress::Waiting;
        };
        if request.is_none() {
            let mut names = vec![me.name()];
            if let Role::Replica { primary, .. } = facts.role {
                names.push(primary.into());
            }
            (*request, self.since) = (Some(Request::Find { names, except: except.clone() }), now);
        }
        // Its founder may yet abandon a first record, which would leave this server behind.
        let is_foreign = |record: &Record| record.version == 0 && !record.has_member(&me.name());
        if let Some(record) = views.records().min_by_key(|record| is_foreign(record)) {
            if is_foreign(record) && !matches!(self.motive, Motive::Takeover { .. }) {
                // The fastest witness may be the one that lacks a later record.
                let is_final = 2 * views.answers().count() > witnesses.len();
                return if is_final {
                    Progress::Failed(Failure::NotInSync)
                } else {
                    Progress::Waiting
                };
            }
            (self.stage, self.since) = (Stage::Read(record.shard), now);
            return Progress::Found(record.clone());
        }
        let is_ready = facts.may_found && !witnesses.is_empty();
        let Some(set) = views.identify(witnesses, self.since).filter(|_| is_ready) else {
            return Progress::Waiting;
        };
        if let Some((a, b)) = duplicate(&set) {
            return Progress::Failed(Failure::SameWitness(a, b));
        }
        self.is_founding = true;
        if facts.acknowledged.is_none() {
            return Progress::Waiting;
        }
        // The last answers, which may be about an abandoned shard, must not look newer.
        self.stage = Stage::Store(Record {
            shard: ShardId(rng.next_u64()),
            term: next_term(views, rng),
            version: 0,
            is_enabled: true,
            members: vec![Member { copy: facts.copy, identity: me.clone() }],
            witness_sets: vec![set],
            former: Vec::new(),
            reserve: None,
            is_solo: false,
            lineage: None,
            unverified: None,
        });
        Progress::Waiting
    }

    fn read(
        &mut self,
        views: &Views,
        facts: &Facts<'_>,
        rng: &mut Rng,
        now: Instant,
    ) -> Result<Option<Stage>, Failure> {
        let since = self.since;
        let is_fresh = |answer: &Answer| answer.asked >= since;
        let Some(record) = views.newest(facts.copy, is_fresh) else { return Ok(None) };
        let may_be_clone = views.answers().any(|answer| answer.twin() != Twin::None);
        if may_be_clone || !self.may_win(record, views, facts, is_fresh)? {
            return Ok(None);
        }
        let answers: Vec<&Answer> = views.answers().filter(|answer| is_fresh(answer)).collect();
        let mut promises = answers.iter().map(|answer| answer.reply.promised);
        let has_rival = promises.any(|term| term > record.term && Some(term) != self.abandoned);
        let yields = has_rival && now.since(self.began) < self.yield_time;
        if yields || !self.compare(record, &answers, facts)? {
            return Ok(None);
        }
        let primary = record.primary();
        let data_term = facts.data_term.and_then(|data_term| data_term.in_shard(record.shard));
        let is_reelected =
            data_term.is_some_and(|term| term < record.term) && Rule::Reelected.applies();
        let may_depose = primary.copy == facts.copy
            || !Rule::Lapse.applies()
            || match (self.motive, facts.role) {
                (Motive::PrimaryFailed, Role::Replica { primary: failed, .. }) => {
                    primary.identity.name() == failed && !is_reelected
                }
                // A Sentinel may still be replacing the primary before this one.
                (Motive::Requested, _) if !facts.is_clustered => !is_reelected,
                (Motive::PrimarySick, _) => self.succeeds == Some(record.term),
                (motive, _) => matches!(motive, Motive::Requested | Motive::Takeover { .. }),
            };
        let is_vacant = |answer: &Answer| is_fresh(answer) && answer.reply.lease_left == Span(0);
        if may_depose || views.has_quorum(record, is_vacant) {
            self.predecessor = Some(primary.copy);
            return Ok(Some(Stage::Promise(record.shard, next_term(views, rng))));
        }
        // Any lease from before the command has ended by then.
        let is_late = |answer: &Answer| answer.asked > self.began + self.lease.max(LEASE) + REPEAT;
        match self.motive {
            Motive::Operator if views.has_quorum(record, is_late) => Err(Failure::PrimaryServing),
            Motive::Operator => Ok(None),
            Motive::Lapse => Err(Failure::PrimaryServing),
            Motive::PrimaryFailed if is_reelected => Err(Failure::PrimaryServing),
            _ => Err(Failure::Superseded),
        }
    }

    /// Compares a copy that comes from files with the others. `Ok(false)`: that takes more time.
    fn compare(
        &mut self,
        record: &Record,
        answers: &[&Answer],
        facts: &Facts<'_>,
    ) -> Result<bool, Failure> {
        let is_takeover = matches!(self.motive, Motive::Takeover { .. });
        let replaces_set = is_takeover || self.motive == Motive::Empty;
        if self.is_unconfirmed && record.is_enabled && !replaces_set && Rule::Compare.applies() {
            // Outside a cluster, a request may also be a Sentinel's.
            let is_chosen = self.motive == Motive::Operator
                || self.motive == Motive::Requested && facts.is_clustered;
            self.comparison = Comparison::of(record, answers, facts, !is_chosen);
        } else if self.is_unconfirmed && is_takeover && record.lists(facts.copy) {
            // An absent member may have more, and then saves its data when it returns.
            self.comparison = Comparison::Unverified;
        }
        match &self.comparison {
            Comparison::Behind(name) => Err(Failure::Behind(name.clone())),
            Comparison::Rewound => Err(Failure::Rewound),
            Comparison::Awaits(_) => Ok(false),
            Comparison::Verified | Comparison::Unverified => Ok(true),
        }
    }

    /// Whether the copy may succeed this record. `Ok(false)`: further answers may allow it.
    fn may_win(
        &self,
        record: &Record,
        views: &Views,
        facts: &Facts<'_>,
        counts: impl Fn(&Answer) -> bool,
    ) -> Result<bool, Failure> {
        // In a cluster, a promoted replica claims the slots of whichever node it replicates from.
        if let Role::Replica { primary, .. } = facts.role
            && facts.is_clustered
            && !record.names(primary)
        {
            return Err(Failure::ForeignPrimary);
        }
        if self.motive == (Motive::Takeover { is_forced: false })
            && !record.admits(facts.copy, self.led)
            && is_outdated(record, facts)
        {
            return Err(Failure::Outdated(record.primary().identity.address.clone()));
        }
        if self.is_eligible(record, facts) {
            // Its founder abandons a first record that is incomplete.
            return Ok(!views.is_incomplete(record));
        }
        let is_agreed = record.has_quorum(|witness| {
            views.has_stored(witness, record) && views.of(witness).is_some_and(&counts)
        });
        // The witness with an interrupted change that lists this copy may be the slowest one.
        let is_better =
            |other: &Record| other.position() > record.position() && other.lists(facts.copy);
        if is_agreed && !views.records().any(is_better) {
            Err(Failure::NotInSync)
        } else {
            Ok(false)
        }
    }

    fn is_eligible(&self, record: &Record, facts: &Facts<'_>) -> bool {
        // Any copy may complete the disabling of a shard.
        let is_exempt = !record.is_enabled
            || matches!(self.motive, Motive::Takeover { .. })
            || self.motive == Motive::Empty
                && record.has_had_one_primary()
                && facts.identity.is_some_and(|me| me.name() == record.primary().identity.name());
        let is_current = facts.final_term.is_none_or(|term| term == record.term);
        is_exempt || record.admits(facts.copy, self.led) && is_current || !Rule::Listed.applies()
    }

    fn collect_promises(
        &mut self,
        term: Term,
        views: &Views,
        facts: &Facts<'_>,
        me: &Identity,
    ) -> Result<Option<Stage>, Failure> {
        if views.answers().any(|answer| answer.reply.promised > term) {
            return Err(Failure::Superseded);
        }
        let has_promised = |answer: &Answer| answer.promise == Some(term);
        let Some(old) = views.newest(facts.copy, has_promised) else { return Ok(None) };
        // A sibling has been elected meanwhile, and two winners would both take the primary's role.
        let is_expected = [self.predecessor, Some(facts.copy)].contains(&Some(old.primary().copy))
            || self.known_terms.as_ref().is_some_and(|terms| terms.contains(&old.term));
        if !is_expected
            && matches!(
                self.motive,
                Motive::PrimaryFailed
                    | Motive::PrimarySick
                    | Motive::Lapse
                    | Motive::Vacancy
                    | Motive::Empty
            )
        {
            return Err(Failure::Superseded);
        }
        let has_no_lease = |answer: &Answer| {
            has_promised(answer) && (answer.reply.lease_left == Span(0) || !Rule::Lease.applies())
        };
        if !self.may_win(old, views, facts, has_promised)? || !views.has_quorum(old, has_no_lease) {
            return Ok(None);
        }
        // Further servers may have started during the wait for the lease.
        let answers: Vec<&Answer> = views.answers().filter(|answer| has_promised(answer)).collect();
        if self.comparison == Comparison::Unverified && !self.compare(old, &answers, facts)? {
            return Ok(Some(Stage::Read(old.shard)));
        }
        self.was_primary = old.primary().copy == facts.copy;
        self.was_in_sync_replica = old.members[1..].iter().any(|member| member.copy == facts.copy);
        let me = Member { copy: facts.copy, identity: me.clone() };
        let mut record = self.first_record(old, term, me);
        if self.comparison == Comparison::Unverified {
            record.unverified = Some(Position { term: term.number, offset: facts.end });
        }
        assert!(
            matches!(self.comparison, Comparison::Verified | Comparison::Unverified),
            "the rule Compare is violated"
        );
        record.reserve = self.keeps_reserve(old, &record, facts).then_some(old.term);
        Ok(Some(Stage::Store(record)))
    }

    /// Whether the replaced primary stays electable. It has all of this copy's data if that came
    /// from it, and `min-replicas-to-write` lets no write be acknowledged before a replica joins.
    fn keeps_reserve(&self, old: &Record, new: &Record, facts: &Facts<'_>) -> bool {
        new.members.len() <= facts.min_replicas
            && old.lists(facts.copy)
            && new.is_enabled
            && !self.was_primary
            && !matches!(self.motive, Motive::Takeover { .. } | Motive::Empty)
            && facts.data_term == Some(DataTerm::of(old))
    }

    /// The record with which `me` begins its term.
    fn first_record(&self, old: &Record, term: Term, me: Member) -> Record {
        // Replies would wait for a failed primary, which `min-replicas-to-write` may keep listed.
        let kept = match self.motive {
            Motive::Takeover { .. } | Motive::Empty => &[][..],
            _ => &old.members[1..],
        };
        let others = kept.iter().filter(|member| member.copy != me.copy).cloned();
        let replaced = old.primary().identity.name();
        let earlier = old.former.iter().filter(|name| **name != replaced).cloned();
        let is_founder = old.has_only_had_founder() && replaced == me.identity.name();
        let latest = (!is_founder).then(|| replaced.clone());
        let former = latest.into_iter().chain(earlier).take(MAX_FORMER).collect();
        let members = [me.clone()].into_iter().chain(others).collect();
        Record { term, version: 1, members, former, is_solo: false, ..old.clone() }
    }

    fn check_stored(&self, record: &Record, views: &Views) -> Progress {
        let is_stored = match record.version {
            // A server that has lost its files must find the shard at whichever witness answers.
            0 => record.all_witnesses().all(|witness| views.has_stored(witness, record)),
            _ => record.has_quorum(|witness| views.has_stored(witness, record)),
        };
        if is_stored {
            Progress::Won { record: record.clone(), resumed: self.was_primary }
        } else if views.answers().any(|answer| answer.reply.promised > record.term) {
            Progress::Failed(Failure::Superseded)
        } else {
            Progress::Waiting
        }
    }
}

/// Whether another server may have acknowledged writes after the term of this one's data.
fn is_outdated(record: &Record, facts: &Facts<'_>) -> bool {
    let data_term = facts.data_term.and_then(|data_term| data_term.in_shard(record.shard));
    data_term.is_some_and(|term| term < record.term)
        && facts.identity.is_some_and(|me| me.name() != record.primary().identity.name())
}

/// A term above all that the witnesses have reported.
fn next_term(views: &Views, rng: &mut Rng) -> Term {
    let highest = views.answers().map(|answer| answer.reply.promised.number).max().unwrap_or(0);
    Term { number: highest + 1, nonce: rng.next_u64() }
}
