//! The voter's side of the write lease: to which primaries this node grants one.

use super::GrantDuration;
use super::votes::{Vote, Votes};
use crate::NodeId;
use crate::config::vote_validity;
use crate::members::{Member, MemberKey, Members};
use crate::rule::{Mark, Rule, Rules};
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use machine::{Instant, Span};
use wire::bus::{Header, own_flag};

/// A voter's answer to a PING.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum LeaseReply {
    Withheld,
    Granted,
    /// Granted to the direct successor of a primary that has conceded.
    GrantedToSuccessor,
}

impl LeaseReply {
    /// The answer in a PONG.
    pub(crate) fn of(header: &Header) -> Self {
        match header.holdfast {
            Some(own) if own.flags & own_flag::WITHHELD != 0 => LeaseReply::Withheld,
            Some(own) if own.flags & own_flag::INHERITED == 0 => LeaseReply::Granted,
            // A Redis or Valkey voter grants every lease, so waiting for more protects nothing.
            _ => LeaseReply::GrantedToSuccessor,
        }
    }

    /// The flags of a PONG with this answer.
    pub(crate) fn flags(self) -> u32 {
        match self {
            LeaseReply::Withheld => own_flag::WITHHELD,
            LeaseReply::Granted => 0,
            LeaseReply::GrantedToSuccessor => own_flag::INHERITED,
        }
    }
}

/// A PING from a primary that is not recovering.
#[derive(Clone, Copy)]
pub(crate) struct LeaseRequest {
    pub(crate) sender: MemberKey,
    /// It owns every slot that it claims.
    pub(crate) owns_claim: bool,
    /// This node's nodes.conf has the owners of the slots.
    pub(crate) is_saved: bool,
}

/// Why a promoted node may have to wait for its lease.
#[derive(Debug, Default)]
struct Wait {
    /// The primary whose replica it was, until that has conceded.
    predecessor: Option<MemberKey>,
    /// By former owner of its slots: when this node's grants to that owner expire. A concession
    /// ends the wait for that owner only.
    until: BTreeMap<MemberKey, Instant>,
}

/// What this node has promised to other primaries and to their replicas.
#[derive(Debug, Default)]
pub(crate) struct Grantor {
    /// When this process started.
    started: Instant,
    duration: GrantDuration,
    /// When the grants of the voter that this node has replaced expire.
    inherited: Option<Instant>,
    votes: Votes,
    /// By owner: when its last grant expires. Only assertions read this, because it does not have
    /// the grants of an earlier process.
    outstanding: BTreeMap<MemberKey, Instant>,
    /// By successor.
    waits: BTreeMap<MemberKey, Wait>,
    /// By primary: the owner from which it took most of its first slots.
    sources: BTreeMap<MemberKey, MemberKey>,
}

/// The decision.
impl Grantor {
    pub(crate) fn answer(
        &mut self,
        request: LeaseRequest,
        members: &Members,
        now: Instant,
        rules: &Rules,
    ) -> LeaseReply {
        let LeaseRequest { sender, owns_claim, is_saved } = request;
        let obstacles = [
            (Rule::OwnedSlots, !owns_claim),
            (Rule::SavedClaim, !is_saved),
            (Rule::ReplacedEmpty, members.successor_of_empty(sender).is_some()),
        ];
        let is_hindered = obstacles.into_iter().any(|(rule, is_hit)| is_hit && rules.applies(rule));
        if is_hindered || !self.has_no_promise_against(sender, now, rules) {
            return LeaseReply::Withheld;
        }
        if members.known(sender).is_voter() {
            self.outstanding.insert(sender, now + self.duration.stated());
        }
        if self.is_direct_successor(sender, members) {
            LeaseReply::GrantedToSuccessor
        } else {
            LeaseReply::Granted
        }
    }

    /// Whether a grant to `primary` breaks no earlier grant or vote. It may be this node.
    pub(crate) fn has_no_promise_against(
        &self,
        primary: MemberKey,
        now: Instant,
        rules: &Rules,
    ) -> bool {
        let waits = self.awaited_by(primary, now).next().is_some();
        let waits = waits && rules.applies(Rule::Predecessor);
        !(waits || self.may_be_replaced(primary, now) && rules.applies(Rule::PendingVote))
    }

    /// Whether a vote of this node may still elect a replica of `primary`.
    pub(crate) fn may_be_replaced(&self, primary: MemberKey, now: Instant) -> bool {
        let validity = vote_validity(self.duration.longest());
        self.votes.against(primary).is_some_and(|vote| now < vote.cast_at + validity)
    }

    /// When this node's grants to `member` have expired. Those of an earlier process are unknown,
    /// so they count from the start of this one.
    pub(crate) fn grants_expire(&self, member: &Member, rules: &Rules) -> Instant {
        let last_received = member.times.last_received.unwrap_or(self.started).max(self.started);
        if rules.applies(Rule::LongestGrant) {
            self.duration.expiry(last_received)
        } else {
            last_received + self.duration.stated()
        }
    }

    /// Whether a primary took its slots directly from one that has conceded to it.
    fn is_direct_successor(&self, new: MemberKey, members: &Members) -> bool {
        self.sources.get(&new).is_some_and(|old| {
            members.get(*old).is_some_and(|old| old.status.has_conceded)
                && members.announced_primary(*old) == members.get(new).map(Member::id)
        })
    }

    /// The former owners that `new` is waiting for, and until when.
    fn awaited_by(
        &self,
        new: MemberKey,
        now: Instant,
    ) -> impl Iterator<Item = (MemberKey, Instant)> {
        let all = self.waits.get(&new).into_iter().flat_map(|wait| &wait.until);
        all.map(|(old, until)| (*old, *until)).filter(move |(_, until)| now < *until)
    }
}

/// Following failovers.
impl Grantor {
    /// A replica of `old` has become a primary.
    pub(crate) fn on_promotion(&mut self, new: MemberKey, old: Option<MemberKey>) {
        self.waits.entry(new).or_default().predecessor = old;
    }

    pub(crate) fn forget_promotion(&mut self, new: MemberKey) {
        self.waits.remove(&new);
    }

    /// Whether `new` was promoted, and a node that it has replaced has not conceded.
    pub(crate) fn is_contested(&self, new: MemberKey) -> bool {
        self.waits
            .get(&new)
            .is_some_and(|wait| wait.predecessor.is_some() || !wait.until.is_empty())
    }

    /// The former owners whose concession would let this node grant a lease now.
    pub(crate) fn awaited(&self, now: Instant) -> impl Iterator<Item = MemberKey> {
        self.waits.keys().flat_map(move |new| self.awaited_by(*new, now)).map(|(old, _)| old)
    }

    /// Whether `new` gets a slot of `owner` by a failover. What a promoted replica claims from
    /// another shard after its first claim, it has imported.
    pub(crate) fn is_takeover(
        &self,
        new: MemberKey,
        owner: Option<MemberKey>,
        is_first_claim: bool,
        members: &Members,
        now: Instant,
    ) -> bool {
        let Some(wait) = self.waits.get(&new).filter(|_| self.is_contested(new)) else {
            return false;
        };
        let is_of_its_shard = |owner| {
            wait.predecessor == Some(owner)
                || wait.until.get(&owner).is_some_and(|until| now < *until)
                || members.predecessor(new) == Some(owner)
                || members.share_shard(new, owner)
        };
        is_first_claim || owner.is_some_and(is_of_its_shard)
    }

    /// `new` was elected and takes a slot of `old`. It has to wait for the lease of that last
    /// owner: its former primary, or a sibling that was elected just before it.
    pub(crate) fn on_takeover(
        &mut self,
        new: MemberKey,
        old: MemberKey,
        members: &Members,
        now: Instant,
        rules: &Rules,
    ) {
        let Some(owner) = members.get(old) else { return };
        self.votes.inherit(old, new, members, rules);
        rules.assert(Rule::RivalVote, || {
            let candidate = self.votes.against(old).map(|vote| vote.candidate);
            let rival = candidate.filter(|key| *key != new).and_then(|key| members.get(key));
            let may_win = rival.is_some_and(|rival| rival.primary() == Some(owner.id()));
            !(may_win && self.may_be_replaced(old, now)) || self.may_be_replaced(new, now)
        });
        // The owner's own predecessors may still serve the slot, too.
        let mut owners: Vec<_> = self.awaited_by(old, now).collect();
        if !owners.is_empty() {
            rules.mark(Mark::InheritedWait);
        }
        let may_serve = !owner.has_exited() && !members.is_stepping_down(old);
        let granted = self.outstanding.get(&old).copied().filter(|end| may_serve && now < *end);
        if may_serve {
            let own = self.grants_expire(owner, rules);
            let inherited = self.inherited.filter(|_| rules.applies(Rule::InheritedGrant));
            let until = inherited.map_or(own, |end| end.max(own));
            rules.assert(Rule::InheritedGrant, || self.inherited <= Some(until));
            rules.assert(Rule::LongestGrant, || granted <= Some(own));
            owners.push((old, until));
        }
        for (owner, until) in owners.into_iter().filter(|(_, until)| now < *until) {
            let wait = self.waits.entry(new).or_default().until.entry(owner).or_insert(until);
            *wait = until.max(*wait);
        }
        rules.assert(Rule::Predecessor, || {
            granted <= self.waits.get(&new).and_then(|wait| wait.until.get(&old)).copied()
        });
    }

    /// This node has replaced `voter`, which may have granted leases for as long as it was running.
    pub(crate) fn inherit_grants(&mut self, voter: &Member) {
        let last_alive = voter.times.last_received.max(voter.exited_at);
        self.inherited =
            self.inherited.max(last_alive.map(|alive| alive + voter.status.grant_duration));
    }

    /// `new` has won an external election. The external lease of its predecessor has ended,
    /// so this node's grants to it no longer matter.
    pub(crate) fn on_fenced(&mut self, new: MemberKey) {
        self.waits.entry(new).and_modify(|wait| wait.until.clear());
    }

    /// A primary without slots has taken its first ones, most of them from `source`.
    pub(crate) fn on_first_claim(&mut self, new: MemberKey, source: Option<MemberKey>) {
        match source {
            Some(source) => self.sources.insert(new, source),
            None => self.sources.remove(&new),
        };
    }

    /// A former primary has exited or given up its lease: its successors no longer wait for it.
    pub(crate) fn on_conceded(&mut self, old: MemberKey) {
        for wait in self.waits.values_mut() {
            wait.predecessor.take_if(|predecessor| *predecessor == old);
            wait.until.remove(&old);
        }
        self.outstanding.remove(&old);
    }

    /// A member is listed as a replica of `primary`.
    pub(crate) fn on_replica_role(
        &mut self,
        key: MemberKey,
        primary: NodeId,
        members: &Members,
        rules: &Rules,
    ) {
        self.votes.on_replica_role(key, primary, members, rules);
        self.sources.remove(&key);
    }

    /// Forgets everything about a member.
    pub(crate) fn forget(&mut self, key: MemberKey) {
        self.votes.forget(key);
        self.outstanding.remove(&key);
        self.waits.remove(&key);
        self.sources.remove(&key);
    }
}

/// Startup, durations and votes.
impl Grantor {
    /// `saved` is the longest duration that an earlier process has stated.
    pub(crate) fn new(started: Instant, timeout: Span, saved: Option<Span>, now: Instant) -> Self {
        Grantor { started, duration: GrantDuration::new(timeout, saved, now), ..Grantor::default() }
    }

    pub(crate) fn duration(&self) -> &GrantDuration {
        &self.duration
    }

    pub(crate) fn duration_mut(&mut self) -> &mut GrantDuration {
        &mut self.duration
    }

    /// This node votes for a replica of `primary`.
    pub(crate) fn on_vote(
        &mut self,
        candidate: MemberKey,
        primary: MemberKey,
        epoch: u64,
        now: Instant,
    ) {
        self.votes.record(primary, Vote { cast_at: now, candidate }, epoch);
    }

    pub(crate) fn votes(&self) -> &Votes {
        &self.votes
    }

    pub(crate) fn votes_mut(&mut self) -> &mut Votes {
        &mut self.votes
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use wire::bus::flag;

    const TIMEOUT: Span = Span::secs(1);

    /// A voter, and three primaries that it last heard from at these milliseconds.
    fn voter(heard: [u64; 3]) -> (Grantor, Members, [MemberKey; 3]) {
        let primary = |name| Member::new(NodeId([name; 40]), flag::PRIMARY, Instant(0));
        let mut members = Members::new(primary(b'v'));
        let keys = [0, 1, 2].map(|index| {
            let mut member = primary(b'a' + index as u8);
            member.times.last_received = Some(at(heard[index]));
            members.add(member)
        });
        (Grantor::new(Instant(0), TIMEOUT, None, Instant(0)), members, keys)
    }

    fn at(millis: u64) -> Instant {
        Instant(0) + Span::millis(millis)
    }

    fn grants(grantor: &Grantor, key: MemberKey, millis: u64) -> bool {
        grantor.has_no_promise_against(key, at(millis), &Rules::default())
    }

    #[test]
    fn a_concession_ends_the_wait_for_that_owner_only() {
        let (mut grantor, members, [silent, conceding, new]) = voter([100, 200, 300]);
        grantor.on_promotion(new, Some(silent));
        for old in [silent, conceding] {
            grantor.on_takeover(new, old, &members, at(300), &Rules::default());
        }
        grantor.on_conceded(conceding);
        assert_eq!([1099, 1100].map(|now| grants(&grantor, new, now)), [false, true]);
    }

    #[test]
    fn a_successor_waits_for_a_predecessor_that_is_waiting_itself() {
        let (mut grantor, members, [first, second, third]) = voter([100, 200, 300]);
        for (new, old) in [(second, first), (third, second)] {
            grantor.on_promotion(new, Some(old));
            grantor.on_takeover(new, old, &members, at(300), &Rules::default());
        }
        assert_eq!([1199, 1200].map(|now| grants(&grantor, third, now)), [false, true]);
        grantor.on_conceded(second);
        assert_eq!([1099, 1100].map(|now| grants(&grantor, third, now)), [false, true]);
    }

    /// The voter has learnt of a failover and of an import from one claim.
    #[test]
    fn a_later_import_from_the_same_source_is_no_takeover() {
        let (mut grantor, members, [old, source, new]) = voter([100, 200, 300]);
        grantor.on_promotion(new, Some(old));
        for owner in [old, source] {
            grantor.on_takeover(new, owner, &members, at(300), &Rules::default());
        }
        assert!(grantor.is_takeover(new, Some(old), false, &members, at(1200)));
        assert!(!grantor.is_takeover(new, Some(source), false, &members, at(1200)));
    }
}
