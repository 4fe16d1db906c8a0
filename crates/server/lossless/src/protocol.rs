//! A server's side of lossless mode: when it stands for election, leads, or follows another copy.
//!
//! The caller passes [`Facts`] to [`Protocol::advance`] and acts on the [`Event`]s. It then sends
//! each witness the request that [`Requester::next_request`] returns. Requests are derived from the
//! state, so none has to be repeated by the caller when a connection is lost.
//!
//! [`Requester::next_request`]: crate::Requester::next_request

mod identity;
mod replacement;
mod requests;
mod standing;
#[cfg(test)]
mod tests;

use crate::address::Address;
use crate::election::{Election, Failure, Motive, Progress};
use crate::facts::{Facts, Role};
use crate::health::Health;
use crate::id::{CopyId, ShardId, Term};
use crate::keeper::Renewal;
use crate::message::LEASE;
use crate::presence::{Position, Presence};
use crate::record::{Member, Record, WitnessRef};
use crate::rule::Rule;
use crate::tenure::Tenure;
use crate::views::{Answer, View, Views};
use authority::mode::Supersession;
use machine::{Instant, Rng, Span};
use replacement::Replacement;
pub use replacement::ReplacementRequest;

/// How often a replica with a working link reads the record.
const SLOW_POLL: Span = Span::secs(1);
/// How often any other server that is not the primary does.
const FAST_POLL: Span = Span::millis(50);
/// How often a replica does while it compares its offset with those of the others.
const COMPARISON_POLL: Span = Span::millis(5);
/// How often a wait for the disk or the witnesses is observed while it may turn out to be slow.
const WAIT_POLL: Span = Span::millis(20);
/// Answers older than this lead to no decision.
const MAX_AGE: Span = Span::secs(2);
/// The time that another copy gets to complete its election, which may wait for a lease.
const ELECTION_TIME: Span = Span::millis(1500);
/// The delay between the replicas that stand by themselves, in the order of the record.
const RANK_DELAY: Span = Span::millis(200);
/// How many forgotten shards are remembered.
const MAX_FORGOTTEN: usize = 8;

/// What the server has to do.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Event {
    /// The copy is the shard's primary. A replica must be promoted.
    Elected(Motive),
    /// An election has failed.
    NotElected(Motive, Failure),
    /// The witnesses have not been changed.
    WitnessesUnchanged(Failure),
    /// This primary has been replaced by that member, which is serving.
    Replaced(Member),
    /// The server must stop for good.
    Superseded(Supersession),
    /// Lossless mode has been disabled for the shard.
    Disabled {
        /// The copy was in the in-sync set until then.
        was_in_sync: bool,
    },
}

/// A witness of the record, as this server sees it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum WitnessState {
    /// It answers.
    Ok,
    /// It does not.
    Down,
    /// A different witness answers at its address.
    Replaced,
}

/// The state of one server.
#[derive(Clone, Debug)]
pub struct Protocol {
    rng: Rng,
    /// `lossless-witnesses`, for a server that knows no shard.
    configured: Vec<Address>,
    /// Where else a witness may be.
    candidates: Vec<Address>,
    /// `lossless-lease`.
    lease: Span,
    /// The newest record of the server's shard.
    record: Option<Record>,
    forgotten: Vec<ShardId>,
    views: Views,
    activity: Activity,
    /// Since when no copy has held a lease.
    vacant_since: Option<Instant>,
    /// Since when that cannot be blamed on the witnesses.
    lapsed_since: Option<Instant>,
    /// Since when this replica's primary has invited it to take over.
    invited_since: Option<Instant>,
    /// Since when a primary has had a reason for a new election.
    contested_since: Option<Instant>,
    /// No automatic election starts before this time.
    quiet_until: Instant,
    poll: Span,
    /// This replica reads the record whenever a lease that it has seen is due to end.
    watches_lease: bool,
    /// The copy and term with which this process was last the primary. Unlike a restarted process,
    /// it has everything that it sent to its replicas.
    led: Option<(CopyId, Term)>,
    /// The term of an automatic election that was outbid while it stored its record.
    interrupted: Option<Term>,
    /// Until then, a higher promise is taken for that of a rival in the last automatic election.
    rivals_until: Instant,
    /// Identifies this process to the witnesses.
    process: u64,
    presence: Option<Presence>,
    confirmation: Confirmation,
    /// When a copy that comes from files had been loaded.
    loaded_at: Option<Instant>,
    /// Such a copy has reached the witnesses, and no other in-sync copy can confirm or replace it.
    is_uncompared: bool,
    /// The copy ID that this server has given up because another copy had more, and its position.
    former_copy: Option<(CopyId, Position)>,
    health: Health,
    replacement: Replacement,
}

/// Whether the copy is known not to be an old snapshot.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Confirmation {
    /// It comes from files.
    Missing,
    /// The same, and the primary has since reported this position.
    CatchingUp(Position),
    Confirmed,
}

#[derive(Clone, Debug)]
enum Activity {
    Watching,
    Electing(Box<Election>),
    Leading(Box<Tenure>),
}

/// State and queries.
impl Protocol {
    /// Creates the state from what the state file has. `seed` must be random.
    pub fn new(record: Option<Record>, forgotten: Vec<ShardId>, seed: u64) -> Self {
        Protocol {
            rng: Rng::new(seed),
            configured: Vec::new(),
            candidates: Vec::new(),
            lease: LEASE,
            record,
            forgotten,
            views: Views::default(),
            activity: Activity::Watching,
            vacant_since: None,
            lapsed_since: None,
            invited_since: None,
            contested_since: None,
            quiet_until: Instant(0),
            poll: FAST_POLL,
            watches_lease: false,
            led: None,
            interrupted: None,
            rivals_until: Instant(0),
            process: seed,
            presence: None,
            confirmation: Confirmation::Confirmed,
            loaded_at: None,
            is_uncompared: false,
            former_copy: None,
            health: Health::default(),
            replacement: Replacement::default(),
        }
    }

    /// Sets `lossless-witnesses`.
    pub fn configure(&mut self, witnesses: Vec<Address>) {
        self.configured = witnesses;
    }

    /// Sets the addresses at which to look for a witness that does not answer at its own.
    pub fn search_at(&mut self, candidates: Vec<Address>) {
        self.candidates = candidates;
    }

    /// The witnesses of the known records that do not answer at any address.
    pub fn missing_witnesses(&self) -> impl Iterator<Item = &WitnessRef> {
        self.known_witnesses().filter(|witness| self.views.of(witness).is_none())
    }

    fn known_witnesses(&self) -> impl Iterator<Item = &WitnessRef> {
        let pending = self.tenure().into_iter().flat_map(Tenure::records);
        let read = self.views.records().filter(|_| self.tenure().is_none());
        let storing = self.election().and_then(Election::storing);
        self.record.iter().chain(pending).chain(read).chain(storing).flat_map(Record::all_witnesses)
    }

    /// Sets `lossless-lease`.
    pub fn set_lease(&mut self, duration: Span) {
        self.lease = duration;
        if let Some(tenure) = self.tenure_mut() {
            tenure.lease = duration;
        }
    }

    /// The newest record of the server's shard, if it is in one.
    pub fn record(&self) -> Option<&Record> {
        self.record.as_ref()
    }

    /// The shards that the server has left, for the state file.
    pub fn forgotten(&self) -> &[ShardId] {
        &self.forgotten
    }

    /// The tenure, while the copy is the shard's primary as far as it knows.
    pub fn tenure(&self) -> Option<&Tenure> {
        match &self.activity {
            Activity::Leading(tenure) => Some(tenure),
            _ => None,
        }
    }

    /// The same, to request a change.
    pub fn tenure_mut(&mut self) -> Option<&mut Tenure> {
        match &mut self.activity {
            Activity::Leading(tenure) => Some(tenure),
            _ => None,
        }
    }

    fn election(&self) -> Option<&Election> {
        match &self.activity {
            Activity::Electing(election) => Some(election),
            _ => None,
        }
    }

    /// The motive of the election in progress.
    pub fn electing(&self) -> Option<Motive> {
        self.election().map(|election| election.motive)
    }

    /// Whether the election in progress is about to found a shard, or is doing so.
    pub fn is_founding(&self) -> bool {
        self.election().is_some_and(|election| election.is_founding)
    }

    /// Until when no other copy can be serving. Replies may be sent only before then.
    pub fn lease_until(&self) -> Option<Instant> {
        self.views.granted(self.tenure()?.record(), |grant| grant.until)
    }

    /// The last renewal of the lease, for the [`LeaseKeeper`](crate::LeaseKeeper).
    pub fn renewal(&self) -> Option<Renewal> {
        let record = self.tenure()?.record();
        let at = self.views.granted(record, |grant| grant.asked)?;
        let witnesses = record.all_witnesses().map(|witness| witness.address.clone()).collect();
        Some(Renewal {
            shard: record.shard,
            term: record.term,
            witnesses,
            duration: self.lease,
            at,
        })
    }

    /// Whether a replica may acknowledge its primary.
    pub fn may_acknowledge(&self) -> bool {
        let is_promoted =
            self.tenure().is_some() || self.election().and_then(Election::storing).is_some();
        (!is_promoted || !Rule::Follow.applies()) && !self.may_be_clone()
    }

    /// Whether the copy is in the in-sync set, as far as this server knows.
    pub fn is_listed(&self, copy: CopyId) -> bool {
        let newest = || self.views.newest(copy, |answer| !answer.is_outdated);
        let read = self.tenure().is_none().then(newest).flatten();
        // An answer that was on its way may be older than the record from the replication stream.
        let is_current = |read: &&Record| {
            self.record.as_ref().is_some_and(|own| {
                own.position() <= read.position()
                    || self.views.records().any(|held| held.position() == own.position())
            })
        };
        read.filter(is_current)
            .or(self.record.as_ref())
            .is_some_and(|record| record.admits(copy, self.led_with(copy)))
    }

    fn led_with(&self, copy: CopyId) -> Option<Term> {
        self.led.filter(|(own, _)| *own == copy).map(|(_, term)| term)
    }

    /// Whether a majority of the witnesses reports that no copy holds a lease.
    pub fn is_vacant(&self) -> bool {
        self.vacant_since.is_some()
    }

    /// Whether a majority reports that some copy does.
    pub fn is_served(&self, now: Instant) -> bool {
        self.has_witness_majority(now) && !self.is_vacant() && self.electing().is_none()
    }

    /// Whether the shard's only primary so far is not serving, and no other copy is taking over.
    pub fn is_deserted(&self, now: Instant) -> bool {
        let record = self.record.as_ref().filter(|record| record.has_had_one_primary());
        let Some(record) = record else { return false };
        let wait = if record.members.len() > 1 { Span(2 * ELECTION_TIME.0) } else { Span(0) };
        now >= self.quiet_until && self.vacant_since.is_some_and(|since| now.since(since) >= wait)
    }

    /// Whether a replica whose copy may be listed may accept a full resync. Its link has been down
    /// since `since`. In a cluster, `primary` is its primary's node ID.
    pub fn may_discard(&self, copy: CopyId, primary: Option<&str>, since: Instant) -> bool {
        let is_out = |record: &Record| {
            !record.lists(copy) || primary.is_some_and(|primary| !record.names(primary))
        };
        let is_confirmed =
            self.views.newest(copy, |answer| answer.asked >= since).is_some_and(is_out);
        matches!(self.activity, Activity::Watching)
            && (self.record.is_none() || is_confirmed || !Rule::Snapshot.applies())
    }

    /// The state of a witness of the record.
    pub fn witness_state(&self, witness: &WitnessRef, now: Instant) -> WitnessState {
        let is_fresh = |answer: &Answer| now.since(answer.asked) <= MAX_AGE;
        match self.views.of(witness).is_some_and(is_fresh) {
            true => WitnessState::Ok,
            false if self.views.at(&witness.address).is_some_and(is_fresh) => {
                WitnessState::Replaced
            }
            false => WitnessState::Down,
        }
    }

    /// Whether a majority of the record's witnesses answers.
    pub fn has_witness_majority(&self, now: Instant) -> bool {
        let is_ok = |witness: &WitnessRef| self.witness_state(witness, now) == WitnessState::Ok;
        self.record.as_ref().is_some_and(|record| record.has_quorum(is_ok))
    }

    /// The shard's witnesses, if a majority of them answers and knows of no later record. Witnesses
    /// that have been replaced are never such a majority, because most of them know of that.
    pub fn current_witnesses(&self, copy: CopyId, now: Instant) -> &[WitnessRef] {
        let newest = self.views.newest(copy, |answer| now.since(answer.asked) <= MAX_AGE);
        newest.filter(|record| record.is_enabled).map_or(&[], Record::witnesses)
    }

    /// Whether a witness has a later record with other witnesses, of which no majority answers.
    pub fn has_outdated_witnesses(&self, copy: CopyId, now: Instant) -> bool {
        let Some(own) = &self.record else { return false };
        let mut later = self.views.records().filter(|read| read.position() > own.position());
        later.any(|read| read.witness_sets != own.witness_sets)
            && self.current_witnesses(copy, now).is_empty()
    }
}

/// Commands of the server.
impl Protocol {
    /// Starts an election, replacing any other. A server without a shard finds or founds one.
    pub fn stand(&mut self, motive: Motive, now: Instant) {
        let abandoned = self.election().and_then(Election::term);
        self.step_down();
        let mut election = match &self.record {
            Some(record) => Election::new(record.shard, motive, now),
            None => {
                self.forget_answers();
                Election::without_shard(
                    self.configured.clone(),
                    self.forgotten.clone(),
                    motive,
                    now,
                )
            }
        };
        election.abandoned = abandoned;
        self.activity = Activity::Electing(Box::new(election));
    }

    /// Makes the election in progress wait for any earlier candidate. That candidate may
    /// still be waiting for the old primary's lease, and would lose to a higher term.
    pub fn yield_to_rivals(&mut self) {
        if let Activity::Electing(election) = &mut self.activity {
            election.yield_time = ELECTION_TIME;
        }
    }

    /// Ends the tenure or election. To be called when the server becomes a replica, and when its
    /// copy ID changes.
    pub fn step_down(&mut self) {
        if let Some(first) =
            self.election().and_then(Election::storing).filter(|record| record.version == 0)
        {
            self.remember_forgotten(first.shard);
        }
        (self.activity, self.contested_since) = (Activity::Watching, None);
        (self.vacant_since, self.lapsed_since) = (None, None);
        self.views.0.values_mut().for_each(View::give_up_grant);
    }

    /// Takes a record from the primary that this replica is in sync with. Returns whether that
    /// moves the server from another shard, so that its copy needs a new ID.
    pub fn learn(&mut self, record: Record) -> bool {
        let has_moved = self.record.as_ref().is_some_and(|own| own.shard != record.shard);
        if has_moved {
            self.forget();
        }
        if self.record.is_none() {
            self.step_down();
            self.forget_answers();
            self.forgotten.retain(|shard| *shard != record.shard);
        }
        for answer in self.views.0.values_mut().filter_map(|view| view.answer.as_mut()) {
            let held = answer.reply.record.as_ref().map(Record::position);
            answer.is_outdated |= held < Some(record.position());
        }
        self.adopt(&record);
        has_moved
    }

    /// Leaves the shard without asking the witnesses.
    pub fn forget(&mut self) {
        self.step_down();
        if let Some(record) = self.record.take() {
            self.remember_forgotten(record.shard);
        }
        self.forget_answers();
    }

    /// Closes the connections to the witnesses, and forgets what they have reported.
    pub fn disconnect(&mut self) {
        self.step_down();
        self.views = Views::default();
    }

    fn remember_forgotten(&mut self, shard: ShardId) {
        self.forgotten.insert(0, shard);
        self.forgotten.truncate(MAX_FORGOTTEN);
    }

    fn forget_answers(&mut self) {
        for view in self.views.0.values_mut() {
            view.pending = std::mem::take(view).pending;
        }
    }

    fn adopt(&mut self, record: &Record) {
        if self.record.as_ref().is_none_or(|own| own.position() < record.position()) {
            self.record = Some(record.clone());
        }
    }
}

/// Decisions.
impl Protocol {
    /// Advances the committed offset only, which is cheaper than [`Protocol::advance`].
    pub fn commit(&mut self, facts: &Facts<'_>, now: Instant) {
        if let (Activity::Leading(tenure), Role::Primary) = (&mut self.activity, facts.role) {
            tenure.commit(facts, now);
        }
    }

    /// Takes the next step. To be called again after an event, after a witness has replied, and
    /// by [`Protocol::poll_period`].
    pub fn advance(&mut self, facts: &Facts<'_>, now: Instant) -> Option<Event> {
        if let Some(cause) = self.supersession() {
            self.step_down();
            return Some(Event::Superseded(cause));
        }
        self.commit(facts, now);
        let witnesses = self.record.as_ref().map(|record| self.views.waits(record, now));
        let witnesses = witnesses.unwrap_or_default();
        self.health.observe(facts.disk, &witnesses, facts.runs_script, self.lease, now);
        self.read_relayed_request(now);
        let is_linked = matches!(facts.role, Role::Replica { is_linked: true, .. });
        self.watches_lease = matches!(facts.role, Role::Replica { watches_lease: true, .. });
        let is_invited = matches!(facts.role, Role::Replica { is_invited: true, .. });
        self.invited_since = is_invited.then(|| self.invited_since.unwrap_or(now));
        let event = match self.activity {
            Activity::Watching => self.watch(facts, now),
            Activity::Leading(_) => self.lead(facts, now),
            Activity::Electing(_) => None,
        };
        let event = event.or_else(|| self.elect(facts, now));
        let may_stand = self.is_vacant() || self.replacement.is_requested(now);
        let is_quiet = is_linked && !(self.watches_lease && may_stand) && !self.seeks_primary(now);
        self.poll = if self.compares_siblings(facts, now) {
            COMPARISON_POLL
        } else if is_quiet {
            SLOW_POLL
        } else {
            FAST_POLL
        };
        self.update_presence(facts, now);
        self.update_contacts(now);
        self.health.expect_observation(now + self.poll_period(facts.has_held_replies, now));
        event
    }

    /// The longest time that may pass between calls of [`Protocol::advance`].
    pub fn poll_period(&self, has_held_replies: bool, now: Instant) -> Span {
        let period = match &self.activity {
            Activity::Electing(election) => election.poll_period(now),
            Activity::Leading(tenure) => {
                let period = Span::millis(if has_held_replies { 10 } else { 100 });
                period.min(tenure.renewal_period(now))
            }
            Activity::Watching => {
                let ends = self.views.0.values().filter_map(|view| self.watched_end(view));
                let waits = ends.filter(|end| *end > now).map(|end| end.since(now));
                waits.fold(self.poll.min(Span::millis(100)), Span::min)
            }
        };
        if self.health.is_waiting() { period.min(WAIT_POLL) } else { period }
    }

    /// When to ask a witness whether the lease that it has reported has been renewed.
    fn watched_end(&self, view: &View) -> Option<Instant> {
        view.lease_end().filter(|_| self.watches_lease)
    }

    fn elect(&mut self, facts: &Facts<'_>, now: Instant) -> Option<Event> {
        let led = self.led_with(facts.copy);
        let Activity::Electing(election) = &mut self.activity else { return None };
        let motive = election.motive;
        let is_automatic =
            matches!(motive, Motive::Lapse | Motive::PrimaryFailed | Motive::PrimarySick);
        election.led = led;
        election.succeeds = self.replacement.requested_term();
        election.lease = self.lease;
        election.is_unconfirmed = self.confirmation != Confirmation::Confirmed;
        match election.advance(&self.views, facts, &mut self.rng, now) {
            Progress::Waiting => None,
            Progress::Found(record) => {
                self.forget_answers();
                self.record = Some(record);
                if motive == Motive::Vacancy {
                    self.step_down();
                }
                None
            }
            Progress::Won { record, .. } if !record.is_enabled => {
                let was_in_sync = election.was_in_sync_replica;
                Some(self.end_shard(was_in_sync))
            }
            Progress::Won { record, resumed } => {
                assert!(record.term < Term::LAST, "the rule Retire is violated");
                self.confirmation = Confirmation::Confirmed;
                self.led = Some((facts.copy, record.term));
                self.rivals_until = if is_automatic { now + ELECTION_TIME } else { now };
                self.record = Some(record.clone());
                self.activity =
                    Activity::Leading(Box::new(Tenure::new(record, resumed, self.lease, now)));
                Some(Event::Elected(motive))
            }
            Progress::Failed(failure) => {
                self.interrupted =
                    election.storing().filter(|_| is_automatic).map(|record| record.term);
                self.step_down();
                if let (Failure::Behind(_), Some(record)) = (&failure, &self.record) {
                    self.former_copy = Some((facts.copy, facts.position(record.shard)));
                }
                // Random, so that two candidates do not outbid each other forever.
                let pause = if failure == Failure::Superseded { ELECTION_TIME } else { RANK_DELAY };
                self.quiet_until = now + pause + Span(self.rng.below(pause.0));
                Some(Event::NotElected(motive, failure))
            }
        }
    }

    fn end_shard(&mut self, was_in_sync: bool) -> Event {
        self.forget();
        Event::Disabled { was_in_sync }
    }

    fn lead(&mut self, facts: &Facts<'_>, now: Instant) -> Option<Event> {
        let Activity::Leading(tenure) = &mut self.activity else { return None };
        tenure.has_slow_network = self.health.doubts_network(now);
        if tenure.complete_change(&self.views) {
            if !tenure.record().is_enabled {
                return Some(self.end_shard(true));
            }
            self.record = Some(tenure.record().clone());
            tenure.commit(facts, now);
        }
        let term = tenure.record().term;
        let is_primary = matches!(facts.role, Role::Primary);
        let is_outbid = self.views.answers().any(|answer| answer.reply.promised > term);
        let is_contested = is_outbid
            || !is_primary && !tenure.is_disabling()
            || tenure.awaits_old_witnesses(&self.views);
        self.contested_since = is_contested.then(|| self.contested_since.unwrap_or(now));
        // A rival gives up when it sees this term's record, and its promise would block the shard.
        let has_rival = |since| is_outbid && is_primary && since < self.rivals_until;
        let timeout = |since| if has_rival(since) { RANK_DELAY } else { ELECTION_TIME };
        if self.views.records().any(|record| record.term > term)
            || self.contested_since.is_some_and(|since| now.since(since) >= timeout(since))
        {
            self.step_down();
            return None;
        }
        let may_change = is_primary || tenure.is_disabling();
        let failure = may_change.then(|| tenure.propose(&self.views, facts, now).err());
        failure.flatten().map(Event::WitnessesUnchanged)
    }
}
