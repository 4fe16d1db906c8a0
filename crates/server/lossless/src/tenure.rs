//! A primary's tenure: the committed offset, and changes to the in-sync set and the witnesses.

mod probation;

use crate::address::Address;
use crate::election::Failure;
use crate::facts::{Facts, ReplicaProgress};
use crate::health::tolerance;
use crate::id::{CopyId, ProcessId, WitnessId};
use crate::message::Request;
use crate::record::{MAX_MEMBERS, Member, Record, WitnessRef};
use crate::rule::Rule;
use crate::views::{View, Views, backoff, duplicate, renewal_period};
use machine::{Instant, Span};
use probation::Probation;
use std::collections::BTreeMap;
use std::net::IpAddr;

/// A replica that takes longer than the lease to acknowledge an offset is removed, but it has at
/// least and at most this long.
const MIN_LATE: Span = Span::millis(300);
const LATE: Span = Span::secs(1);
/// The same while the primary's own network is slow. It needs its replicas to replace it then.
const LATE_ON_SLOW_NETWORK: Span = Span::secs(4);
/// A replica has further time for a large write, as if it received and stored this many bytes in a
/// millisecond.
const MIN_BYTES_PER_MS: u64 = 32 << 10;
/// A replica that acknowledges within this time may join.
const CAUGHT_UP: Span = Span::millis(250);
/// How long replies wait for the other members to connect after a failover.
const FAILOVER_GRACE: Span = Span::millis(100);
/// The longest interval between lease requests while a successor may be waiting for the lease.
const FAST_RENEWAL: Span = Span::millis(10);
/// The interval between lease requests while they also measure a doubtful network.
const MEASURING_RENEWAL: Span = Span::millis(25);
/// How long new witnesses have to answer.
const CHANGE_TIMEOUT: Span = Span::secs(4);

/// The state of the shard's primary.
#[derive(Clone, Debug)]
pub struct Tenure {
    /// `lossless-lease`.
    pub(crate) lease: Span,
    /// The primary has just had to wait for a majority of the witnesses.
    pub(crate) has_slow_network: bool,
    /// Until then, frequent lease requests measure whether that is why a replica was slow.
    measures_until: Instant,
    agreed: Record,
    proposed: Option<Record>,
    /// The offset at the promotion, once the server is a primary.
    base: Option<u64>,
    committed: Option<u64>,
    replicas: BTreeMap<CopyId, Follower>,
    /// Replies wait for this replica, which will be proposed when it has caught up.
    joining: Option<CopyId>,
    probation: Probation,
    /// Until when members that have not connected yet are waited for.
    grace_until: Instant,
    began: Instant,
    checked: Instant,
    /// The witnesses that the operator has asked for, and when.
    new_witnesses: Option<(Vec<Address>, Instant)>,
    is_disabling: bool,
    /// Since when writes have been paused.
    paused_since: Option<Instant>,
    /// Something other than a client's write has to be committed, which the reserve would lack.
    drops_reserve: bool,
}

/// A replica's progress.
#[derive(Clone, Debug)]
struct Follower {
    acknowledged: Option<u64>,
    /// The highest offset that may have been committed before it had acknowledged that offset.
    committed_without: u64,
    /// The server whose acknowledgements count. A clone of a server has the same copy ID.
    source: Option<ProcessId>,
    /// The offset that it has to acknowledge next, and since when.
    goal: (u64, Instant),
    /// It reached its last goal quickly.
    is_caught_up: bool,
    /// When its connection ended.
    lost: Option<Instant>,
    /// Since when the primary and another in-sync replica have had its goal.
    behind_since: Option<Instant>,
    /// Since when it has been connected and not outpaced.
    steady_since: Instant,
}

impl Follower {
    fn new(source: Option<ProcessId>, goal: u64, committed: Option<u64>, now: Instant) -> Self {
        Follower {
            acknowledged: None,
            committed_without: committed.unwrap_or(0),
            source,
            goal: (goal, now),
            is_caught_up: false,
            lost: None,
            behind_since: None,
            steady_since: now,
        }
    }

    /// Whether it is demonstrably slower than two other copies.
    fn is_outpaced(&self, lease: Span, now: Instant) -> bool {
        self.behind_since.is_some_and(|since| now > since + self.transfer_time() + tolerance(lease))
    }

    fn is_late(&self, lease: Span, now: Instant) -> bool {
        let deadline = self.goal.1 + self.transfer_time() + time_to_acknowledge(lease);
        self.acknowledged < Some(self.goal.0) && now > deadline
    }

    /// The time that the bytes up to its goal may take.
    fn transfer_time(&self) -> Span {
        let missing = self.acknowledged.map_or(0, |offset| self.goal.0.saturating_sub(offset));
        Span::millis(missing / MIN_BYTES_PER_MS)
    }
}

fn time_to_acknowledge(lease: Span) -> Span {
    lease.clamp(MIN_LATE, LATE)
}

impl Tenure {
    /// `resumed`: the copy was the primary before, and its replicas are about to reconnect.
    pub(crate) fn new(record: Record, resumed: bool, lease: Span, now: Instant) -> Self {
        Tenure {
            lease,
            has_slow_network: false,
            measures_until: Instant(0),
            agreed: record,
            proposed: None,
            base: None,
            committed: None,
            replicas: BTreeMap::new(),
            joining: None,
            probation: Probation::default(),
            grace_until: now + if resumed { LATE } else { FAILOVER_GRACE },
            began: now,
            checked: now,
            new_witnesses: None,
            is_disabling: false,
            paused_since: None,
            drops_reserve: false,
        }
    }

    /// The record that the witnesses have agreed on.
    pub fn record(&self) -> &Record {
        &self.agreed
    }

    /// Whether the record names this node, and still will after the pending change.
    pub fn names(&self, name: &str) -> bool {
        self.records().all(|record| record.names(name))
    }

    /// The offset that every required copy has acknowledged.
    pub fn committed(&self) -> Option<u64> {
        self.committed
    }

    /// The highest offset that this primary may have committed before a replica had it. Once the
    /// replica has reached that offset, it has at every instant had all committed writes.
    pub fn committed_without(&self, copy: CopyId, process: ProcessId) -> Option<u64> {
        let follower = self.replicas.get(&copy)?;
        if follower.source == Some(process) {
            Some(follower.committed_without)
        } else {
            self.committed
        }
    }

    /// The replicas that are in the set, whether or not a pending change succeeds.
    pub fn replicas_in_sync(&self) -> usize {
        let stays = |copy| self.proposed.as_ref().is_none_or(|next| next.lists(copy));
        self.agreed.members[1..].iter().filter(|member| stays(member.copy)).count()
    }

    /// Whether a write may be acknowledged once it is committed.
    pub fn may_write(&self, min_replicas: usize) -> bool {
        self.replicas_in_sync() >= min_replicas && !self.has_reserve()
    }

    /// Whether the previous primary, which receives nothing, can still be elected.
    pub fn has_reserve(&self) -> bool {
        self.agreed.reserve.is_some() && Rule::Reserve.applies()
    }

    /// Starts to remove the previous primary from the record.
    pub fn drop_reserve(&mut self) {
        self.drops_reserve = true;
    }

    /// The replicas in the set that are connected and not late, or are expected after a failover.
    pub fn responsive_replicas(&self, now: Instant) -> usize {
        let is_responsive =
            |follower: &Follower| follower.lost.is_none() && !follower.is_late(self.lease, now);
        let is_expected = now.since(self.began) < LATE;
        let replicas =
            self.agreed.members[1..].iter().map(|member| self.replicas.get(&member.copy));
        replicas.filter(|replica| replica.map_or(is_expected, is_responsive)).count()
    }

    /// The members that have not acknowledged `offset`.
    pub fn lagging(&self, offset: u64) -> impl Iterator<Item = &Member> {
        self.agreed.members[1..]
            .iter()
            .filter(move |member| self.acknowledged(member.copy) < Some(offset))
    }

    /// Whether the witnesses are being changed.
    pub fn is_changing_witnesses(&self) -> bool {
        self.new_witnesses.is_some() || self.records().any(|record| record.witness_sets.len() > 1)
    }

    /// Starts to change the witnesses.
    pub fn change_witnesses(&mut self, witnesses: Vec<Address>, now: Instant) {
        self.new_witnesses = Some((witnesses, now));
    }

    /// Starts to disable lossless mode for the shard.
    pub fn disable(&mut self) {
        self.is_disabling = true;
    }

    pub(crate) fn is_disabling(&self) -> bool {
        self.is_disabling
    }

    pub(crate) fn records(&self) -> impl Iterator<Item = &Record> {
        [&self.agreed].into_iter().chain(&self.proposed)
    }

    fn acknowledged(&self, copy: CopyId) -> Option<u64> {
        self.replicas.get(&copy)?.acknowledged
    }
}

/// Commits.
impl Tenure {
    /// Takes the acknowledgements of all copies, and advances the committed offset.
    pub(crate) fn commit(&mut self, facts: &Facts<'_>, now: Instant) {
        self.base.get_or_insert(facts.end);
        self.paused_since = facts.is_paused.then(|| self.paused_since.unwrap_or(now));
        self.track_replicas(facts, now);
        let members = match &self.proposed {
            Some(next) if !Rule::Strike.applies() => [&next.members[..], &[]],
            next => [&self.agreed.members[..], next.as_ref().map_or(&[], |next| &next.members)],
        };
        let required = members.into_iter().flatten().map(|member| member.copy);
        let required = required.chain(self.joining.filter(|_| Rule::Join.applies()));
        let offsets =
            required.filter(|copy| *copy != facts.copy).map(|copy| self.acknowledged(copy));
        let replicated = if Rule::Reply.applies() { offsets.min() } else { offsets.max() };
        let reached =
            replicated.map_or(facts.acknowledged, |offset| offset.min(facts.acknowledged));
        self.committed = self.committed.max(reached);
        for follower in self.replicas.values_mut() {
            if let Some(missed) = self.committed.filter(|_| follower.acknowledged < self.committed)
            {
                follower.committed_without = missed;
            }
        }
    }

    fn track_replicas(&mut self, facts: &Facts<'_>, now: Instant) {
        // No replica is late because of a stall of the primary.
        let gap = now.since(std::mem::replace(&mut self.checked, now));
        let has_stalled = gap.0 > time_to_acknowledge(self.lease).0 / 2;
        for replica in facts.replicas {
            let goal = (facts.end, now);
            let new = || Follower::new(replica.process, facts.end, self.committed, now);
            let follower = self.replicas.entry(replica.copy).or_insert_with(new);
            if follower.source != replica.process {
                follower.source = replica.process;
                follower.committed_without = self.committed.max(follower.acknowledged).unwrap_or(0);
            }
            follower.acknowledged = follower.acknowledged.max(replica.acknowledged);
            if follower.lost.take().is_some() || has_stalled {
                follower.goal.1 = now;
            }
            if follower.acknowledged >= Some(follower.goal.0) {
                follower.is_caught_up = now.since(follower.goal.1) <= CAUGHT_UP;
                follower.goal = goal;
                follower.behind_since = None;
            } else if now.since(follower.goal.1) > CAUGHT_UP {
                follower.is_caught_up = false;
            }
        }
        let (agreed, proposed) = (&self.agreed, &self.proposed);
        self.replicas.retain(|copy, follower| {
            if find(facts, *copy).is_none() {
                follower.lost.get_or_insert(now);
            }
            follower.lost.is_none()
                || agreed.lists(*copy)
                || proposed.iter().any(|record| record.lists(*copy))
        });
        self.compare_replicas(facts, gap, now);
        // The witnesses do not know a joining replica, so it can be dropped without them.
        let Some(copy) = self.joining else { return };
        match self.replicas.get(&copy) {
            None => self.joining = None,
            Some(follower)
                if follower.is_late(self.lease, now) || self.is_dispensable(copy, facts, now) =>
            {
                self.joining = None;
                self.probation.on_removed(copy, now);
            }
            Some(_) => {}
        }
    }

    /// Notes which replicas lack an offset that two in-sync copies have. `gap` is the time since
    /// the last comparison, in which the primary may have left acknowledgements unread.
    fn compare_replicas(&mut self, facts: &Facts<'_>, gap: Span, now: Instant) {
        let replicas = self.agreed.members[1..].iter();
        let fastest = replicas.filter_map(|member| self.acknowledged(member.copy)).max();
        let pace = fastest.min(facts.acknowledged);
        let half_tolerance = Span(tolerance(self.lease).0 / 2);
        let has_stalled = gap > half_tolerance;
        for (copy, follower) in &mut self.replicas {
            let goal = Some(follower.goal.0);
            let is_slow =
                follower.acknowledged < goal && now.since(follower.goal.1) > half_tolerance;
            if is_slow && self.agreed.lists(*copy) {
                self.measures_until = now + LATE;
            }
            let is_behind = follower.acknowledged < goal && pace >= goal;
            let since = follower.behind_since.filter(|_| !has_stalled);
            follower.behind_since = is_behind.then(|| since.unwrap_or(now));
            if follower.lost.is_some()
                || !follower.is_caught_up
                || follower.is_outpaced(self.lease, now)
            {
                follower.steady_since = now;
            }
        }
    }

    /// Whether replies wait for an outpaced replica, although the shard would keep a second copy
    /// that can replace the primary, and `min-replicas-to-write`, without it.
    fn is_dispensable(&self, copy: CopyId, facts: &Facts<'_>, now: Instant) -> bool {
        let is_outpaced = |copy| {
            self.replicas.get(&copy).is_some_and(|follower| follower.is_outpaced(self.lease, now))
        };
        if !facts.has_held_replies || !is_outpaced(copy) {
            return false;
        }
        let others = self.agreed.members[1..].iter().filter_map(|member| find(facts, member.copy));
        let mut others = others.filter(|other| !is_outpaced(other.copy) && !other.needs_snapshot);
        others.clone().count() >= facts.min_replicas && others.any(|other| other.priority != 0)
    }
}

fn find<'f>(facts: &Facts<'f>, copy: CopyId) -> Option<&'f ReplicaProgress> {
    facts.replicas.iter().find(|replica| replica.copy == copy)
}

/// Changes of the record.
impl Tenure {
    /// Completes the pending change if the witnesses have stored it. Returns whether they have.
    pub(crate) fn complete_change(&mut self, views: &Views) -> bool {
        let is_stored = |next: &mut Record| {
            let has_stored = |witness: &WitnessRef| views.has_stored(witness, next);
            self.agreed.has_quorum(has_stored) && next.has_quorum(has_stored)
        };
        let stored = self.proposed.take_if(is_stored);
        stored.map(|record| self.agreed = record).is_some()
    }

    /// Whether the pending change lacks only witnesses that it drops. They may be gone for good,
    /// and an election does not need them.
    pub(crate) fn awaits_old_witnesses(&self, views: &Views) -> bool {
        self.proposed
            .as_ref()
            .is_some_and(|next| next.has_quorum(|witness| views.has_stored(witness, next)))
    }

    /// Proposes the next change, if one is due and none is pending.
    ///
    /// # Errors
    /// Why the witnesses that the operator has asked for cannot be used.
    pub(crate) fn propose(
        &mut self,
        views: &Views,
        facts: &Facts<'_>,
        now: Instant,
    ) -> Result<(), Failure> {
        if self.proposed.is_some() {
            return Ok(());
        }
        let mut next =
            Record { version: self.agreed.version + 1, reserve: None, ..self.agreed.clone() };
        next.is_enabled = !self.is_disabling;
        if next.is_enabled {
            self.update_members(&mut next.members, facts, now);
        }
        let needs_writes = self.drops_reserve || self.replicas_in_sync() >= facts.min_replicas;
        let drops_reserve = self.agreed.reserve.is_some() && needs_writes;
        if next.is_enabled && next.members == self.agreed.members && !drops_reserve {
            let Some(sets) = self.next_witness_sets(views, facts, now)? else { return Ok(()) };
            next.witness_sets = sets;
        }
        next.is_solo = self.agreed.has_only_had_founder() && next.members.len() == 1;
        self.proposed = Some(next);
        Ok(())
    }

    fn update_members(&mut self, members: &mut Vec<Member>, facts: &Facts<'_>, now: Instant) {
        for member in members.iter_mut() {
            let own = facts.identity.filter(|_| member.copy == facts.copy);
            let identity = own.or(find(facts, member.copy).map(|replica| &replica.identity));
            member.identity = identity.unwrap_or(&member.identity).clone();
        }
        members.retain(|member| {
            !find(facts, member.copy).is_some_and(|replica| replica.needs_snapshot)
        });
        members.extend(self.advance_join(facts, now));
        while members.len() > facts.min_replicas + 1
            && let Some(index) =
                members[1..].iter().position(|member| self.has_failed(member, facts, now))
        {
            let copy = members.remove(index + 1).copy;
            if find(facts, copy).is_some() {
                self.probation.on_removed(copy, now);
            }
        }
        // Replicas stand in this order when the lease lapses.
        let priority = |member: &Member| find(facts, member.copy).map(|replica| replica.priority);
        if members[1..].iter().all(|member| priority(member).is_some()) {
            members[1..].sort_by_key(|member| (priority(member) == Some(0), priority(member)));
        }
    }

    /// Whether a member is slow or disconnected. While no reply waits, it has time to reconnect.
    fn has_failed(&self, member: &Member, facts: &Facts<'_>, now: Instant) -> bool {
        let is_over = |since: Instant| now >= since && facts.has_held_replies || now > since + LATE;
        match self.replicas.get(&member.copy) {
            None => is_over(self.grace_until),
            Some(Follower { lost: Some(since), .. }) => is_over(*since),
            Some(follower) if self.has_slow_network => {
                follower.is_late(self.lease, now)
                    && now.since(follower.goal.1) > LATE_ON_SLOW_NETWORK
            }
            Some(follower) => {
                follower.is_late(self.lease, now) || self.is_dispensable(member.copy, facts, now)
            }
        }
    }

    /// Lets one replica at a time join. Returns it when it can be proposed.
    fn advance_join(&mut self, facts: &Facts<'_>, now: Instant) -> Option<Member> {
        if self.joining.is_none() && self.agreed.members.len() < MAX_MEMBERS {
            // A second copy is worth any delay.
            let is_needed = self.replicas_in_sync() < facts.min_replicas.max(1);
            let may_join = |(copy, follower): &(&CopyId, &Follower)| {
                let is_proven = self.probation.is_over(**copy, follower.steady_since, now);
                let is_ready = follower.is_caught_up && follower.lost.is_none();
                is_ready && (is_proven || is_needed) && !self.agreed.lists(**copy)
            };
            self.joining = self.replicas.iter().find(may_join).map(|(copy, _)| *copy);
        }
        let replica = find(facts, self.joining?).filter(|replica| !replica.needs_snapshot)?;
        let needed = self.committed.max(self.base).max(Some(facts.join_offset));
        if self.acknowledged(replica.copy) < needed && Rule::Join.applies() {
            return None;
        }
        self.joining = None;
        Some(Member { copy: replica.copy, identity: replica.identity.clone() })
    }

    /// The next step of a witness change. A witness that has moved or lost its file is changed too.
    fn next_witness_sets(
        &mut self,
        views: &Views,
        facts: &Facts<'_>,
        now: Instant,
    ) -> Result<Option<Vec<Vec<WitnessRef>>>, Failure> {
        let current = self.agreed.witnesses().to_vec();
        if self.agreed.witness_sets.len() > 1 {
            return Ok(Some(vec![current]));
        }
        let new = match &self.new_witnesses {
            Some((addresses, since)) => {
                let (new, is_late) =
                    (views.identify(addresses, *since), now.since(*since) > CHANGE_TIMEOUT);
                if new.is_none() && !is_late {
                    return Ok(None);
                }
                self.new_witnesses = None;
                let new = new.ok_or(Failure::NoWitnesses)?;
                duplicate(&new).map_or(Ok(new), |(a, b)| Err(Failure::SameWitness(a, b)))?
            }
            None => current.iter().map(|old| renewed(old, &current, views, facts)).collect(),
        };
        let is_change = new != current && duplicate(&new).is_none();
        let has_same_ids =
            new.iter().map(|witness| witness.id).eq(current.iter().map(|witness| witness.id));
        let is_joint = Rule::Sets.applies() && !has_same_ids;
        Ok(is_change.then(|| if is_joint { vec![current, new] } else { vec![new] }))
    }
}

/// A witness with the address at which it answers now, or else the new one at its address.
fn renewed(old: &WitnessRef, set: &[WitnessRef], views: &Views, facts: &Facts<'_>) -> WitnessRef {
    let there = views.at(&old.address).map(|answer| answer.reply.witness);
    let is_new = |id: &WitnessId| !facts.is_managed && set.iter().all(|witness| witness.id != *id);
    // A name outlasts the address that it has now.
    let is_name = old.address.host().parse::<IpAddr>().is_err();
    match views.find(old.id).next() {
        Some(_) if there == Some(old.id) || is_name => old.clone(),
        Some((address, _)) => WitnessRef { address: address.clone(), ..old.clone() },
        None => WitnessRef { id: there.filter(is_new).unwrap_or(old.id), ..old.clone() },
    }
}

/// Requests.
impl Tenure {
    /// The witnesses to be in contact with.
    pub(crate) fn witnesses(&self) -> impl Iterator<Item = &Address> {
        let named = self.records().flat_map(Record::all_witnesses).map(|witness| &witness.address);
        named.chain(self.new_witnesses.iter().flat_map(|(addresses, _)| addresses))
    }

    /// The interval between lease requests. A rejected one makes the primary give up its lease.
    pub(crate) fn renewal_period(&self, now: Instant) -> Span {
        match self.paused_since {
            Some(since) => backoff(since, FAST_RENEWAL, now),
            None if self.has_slow_network || now < self.measures_until => MEASURING_RENEWAL,
            None => renewal_period(self.lease),
        }
    }

    /// The request that is due for an idle witness.
    pub(crate) fn request(&self, address: &Address, view: &View, now: Instant) -> Option<Request> {
        let (latest, lease) = (self.proposed.as_ref().unwrap_or(&self.agreed), self.lease);
        let is_due = view.is_due(self.renewal_period(now), now);
        let reply = view.answer.as_ref().map(|answer| &answer.reply);
        let is_named = |witness: &WitnessRef| {
            reply.map_or(witness.address == *address, |reply| reply.witness == witness.id)
        };
        let is_outbid = reply.is_some_and(|reply| reply.promised > latest.term);
        if is_outbid || !self.records().flat_map(Record::all_witnesses).any(is_named) {
            (is_due || reply.is_none()).then_some(Request::Get(latest.shard))
        } else if reply.is_some() && view.position() < Some(latest.position()) {
            (is_due || !view.has_rejected_store).then(|| Request::Store(latest.clone(), lease))
        } else {
            (is_due || reply.is_none()).then_some(Request::Lease(latest.shard, latest.term, lease))
        }
    }
}
