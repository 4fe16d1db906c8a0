//! The slot table, and how slot claims from other nodes change it.

use crate::NodeId;
use crate::announce::Deferred;
use crate::cluster::Cluster;
use crate::members::{FailoverState, Member, MemberKey, Members};
use crate::message::MigrationReport;
use crate::open_slots::OpenSlots;
use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::vec;
use alloc::vec::Vec;
use machine::{Level, Now, Out};
use wire::bus::{SlotSet, flag};
use wire::slot::SLOTS;

const NO_OWNER: MemberKey = MemberKey(0);

/// The owner of each slot.
#[derive(Debug)]
pub(crate) struct Slots {
    owners: Box<[MemberKey]>,
    /// The slots of each owner, for comparison with every packet's claim.
    sets: BTreeMap<MemberKey, SlotSet>,
    /// Slots that their owner no longer claims. Any claim can take them.
    unclaimed: SlotSet,
    /// On a replica: the unclaimed slots of its primary for which no GIVE has arrived. That marker
    /// is not committed, so the slots still belong to the shard.
    pub(crate) withdrawn: SlotSet,
    /// On a replica: slots that the table assigns to its primary, although the replication stream
    /// says that another shard has them. Old packets can make them look claimed.
    pub(crate) passed_on: SlotSet,
    pub(crate) open: OpenSlots,
    /// The shard's atomic slot migrations.
    pub(crate) atomic: MigrationReport,
    /// On a primary without slots: the node that it is about to replicate from.
    pub(crate) next_primary: Option<MemberKey>,
    /// The number of ownership changes.
    changes: u64,
}

impl Slots {
    pub(crate) fn new() -> Self {
        Slots {
            owners: vec![NO_OWNER; SLOTS].into(),
            sets: BTreeMap::new(),
            unclaimed: SlotSet::default(),
            withdrawn: SlotSet::default(),
            passed_on: SlotSet::default(),
            open: OpenSlots::default(),
            atomic: MigrationReport::default(),
            next_primary: None,
            changes: 0,
        }
    }

    /// Rises with every change of an owner; [`OpenSlots`] has a version of its own.
    pub(crate) fn version(&self) -> u64 {
        self.changes
    }

    /// Moves all slots of `old` to `new`, and marks them as unclaimed.
    pub(crate) fn transfer_all(&mut self, old: MemberKey, new: MemberKey, members: &mut Members) {
        let slots = self.of(old);
        self.set_all(&slots, Some(new), members);
        self.unclaim(&slots);
    }

    pub(crate) fn owner(&self, slot: u16) -> Option<MemberKey> {
        self.owners.get(usize::from(slot)).copied().filter(|key| *key != NO_OWNER)
    }

    pub(crate) fn set(&mut self, slot: u16, owner: Option<MemberKey>, members: &mut Members) {
        self.set_run((slot, slot), owner, members);
    }

    /// Gives all of these slots to one owner.
    pub(crate) fn set_all(
        &mut self,
        slots: &SlotSet,
        owner: Option<MemberKey>,
        members: &mut Members,
    ) {
        for run in self.runs_by_claimant(slots) {
            self.set_run(run, owner, members);
        }
    }

    /// The slots of the run must have one owner.
    fn set_run(
        &mut self,
        (first, last): (u16, u16),
        owner: Option<MemberKey>,
        members: &mut Members,
    ) {
        let Some(run) = self.owners.get_mut(usize::from(first)..=usize::from(last)) else { return };
        let (old, count) = (run[0], run.len());
        run.fill(owner.unwrap_or(NO_OWNER));
        self.unclaimed.set_run(first, last, false);
        self.withdrawn.set_run(first, last, false);
        self.passed_on.set_run(first, last, false);
        if old == owner.unwrap_or(NO_OWNER) {
            return;
        }
        self.changes += 1;
        if let Some(set) = self.sets.get_mut(&old) {
            set.set_run(first, last, false);
        }
        if let Some(old) = members.get_mut(old) {
            old.set_slots(old.slots() - count);
        }
        if let Some(new) = owner {
            self.sets.entry(new).or_default().set_run(first, last, true);
            let first = members.get(new).is_some_and(|new| new.is_primary() && new.slots() == 0);
            let wanted = first && members.iter().any(|(_, member)| member.is_replica());
            if let Some(new) = members.get_mut(new) {
                new.set_slots(new.slots() + count);
                // Where others have replicas, so should the new owner.
                new.set(flag::MIGRATE_TO, new.is(flag::MIGRATE_TO) || wanted);
            }
        }
    }

    /// Splits a set into runs of slots that a claim treats alike: with one owner, all claimed or
    /// all unclaimed. A slot that is being migrated is a run of its own.
    fn runs_by_claimant(&self, slots: &SlotSet) -> Vec<(u16, u16)> {
        let open = self.open.slots().union(&self.atomic.given_slots());
        let plain = slots.without(&open);
        let claimed = plain.without(&self.unclaimed);
        let unclaimed = plain.without(&claimed);
        let mut runs: Vec<_> = slots.without(&plain).iter().map(|slot| (slot, slot)).collect();
        for (mut first, last) in claimed.runs().chain(unclaimed.runs()) {
            for owned in self.owners[usize::from(first)..=usize::from(last)].chunk_by(MemberKey::eq)
            {
                let end = first + owned.len() as u16;
                runs.push((first, end - 1));
                first = end;
            }
        }
        runs
    }

    /// Takes all slots from a member.
    pub(crate) fn clear(&mut self, key: MemberKey, members: &mut Members) {
        if let Some(owned) = self.sets.remove(&key) {
            self.set_all(&owned, None, members);
        }
    }

    pub(crate) fn of(&self, key: MemberKey) -> SlotSet {
        self.sets.get(&key).cloned().unwrap_or_default()
    }

    /// The slots that a member owns and still claims.
    pub(crate) fn claimed(&self, key: MemberKey) -> SlotSet {
        self.of(key).without(&self.unclaimed)
    }

    /// The runs of slots of a member: first and last of each.
    pub(crate) fn runs_of(&self, key: MemberKey) -> impl Iterator<Item = (u16, u16)> {
        self.sets.get(&key).into_iter().flat_map(SlotSet::runs)
    }

    /// The subset of `slots` that a member does not own.
    pub(crate) fn foreign(&self, key: MemberKey, slots: &SlotSet) -> SlotSet {
        self.sets.get(&key).map_or_else(|| slots.clone(), |owned| slots.without(owned))
    }

    /// Whether a member owns exactly the `claimed` slots.
    pub(crate) fn owns_exactly(&self, key: MemberKey, claimed: &SlotSet) -> bool {
        self.sets.get(&key).map_or(claimed.is_empty(), |set| set == claimed)
    }

    /// Marks all slots of a member as claimed.
    pub(crate) fn claimed_by(&mut self, key: MemberKey) {
        if !self.unclaimed.is_empty()
            && let Some(set) = self.sets.get(&key)
        {
            self.unclaimed = self.unclaimed.without(set);
        }
    }

    /// Marks all slots of a member as unclaimed.
    pub(crate) fn unclaim_all(&mut self, key: MemberKey) {
        self.unclaim(&self.of(key));
    }

    pub(crate) fn unclaim(&mut self, slots: &SlotSet) {
        self.unclaimed = self.unclaimed.union(slots);
    }

    /// The owner of a slot that still claims it.
    pub(crate) fn claimant(&self, slot: u16) -> Option<MemberKey> {
        if self.unclaimed.contains(slot) { None } else { self.owner(slot) }
    }

    pub(crate) fn all_owned_by(&self, mut fits: impl FnMut(MemberKey) -> bool) -> bool {
        let sizes = self.sets.iter().map(|(owner, set)| (*owner, set.len()));
        sizes.filter(|(owner, _)| fits(*owner)).map(|(_, size)| size).sum::<usize>() == SLOTS
    }
}

/// Claims.
impl Cluster {
    /// Applies a primary's claim to slots. If it takes the last slot of this shard, this node
    /// becomes its replica. Returns whether the sender gained any slot.
    pub(crate) fn claim(
        &mut self,
        now: Now,
        sender: MemberKey,
        epoch: u64,
        claimed: &SlotSet,
        out: &mut Out,
    ) -> bool {
        if sender == self.members.my_key() {
            out.log(Level::Warning, format_args!("Discarding UPDATE message about myself."));
            return false;
        }
        let my_primary = match self.members.my_primary() {
            Some((key, _)) => key,
            None => self.members.my_key(),
        };
        let owned = self.slots.of(sender);
        if sender == my_primary {
            self.note_withdrawn(sender, claimed);
        }
        self.slots.claimed_by(sender);
        self.slots.unclaim(&owned.without(claimed));
        let awaits_primary = self.awaits_primary(sender, claimed);
        let (won, outbid) = self.contest(now, sender, epoch, &claimed.without(&owned));
        let mut losers: BTreeMap<Option<MemberKey>, usize> = BTreeMap::new();
        let (mut taken_from_us, mut elected) = (false, false);
        for &(first, last) in &won {
            let owner = self.slots.owner(first);
            *losers.entry(owner).or_default() += usize::from(last - first) + 1;
            taken_from_us |= owner == Some(my_primary)
                && !self.slots.open.is_migrating_to(first, sender)
                && self.slots.atomic.given_in(first).is_none();
            if self.is_takeover(sender, owner, owned.is_empty()) {
                elected = true;
                self.withhold_from(now, sender, owner);
            }
            if let Some(old) = owner.filter(|old| self.members.share_shard(sender, *old)) {
                self.members.note_replaced(old, epoch);
            }
            self.slots.set_run((first, last), Some(sender), &mut self.members);
            // Any migration of this slot is over.
            self.slots.open.claimed(first);
        }
        if let Some((most, _)) = losers.iter().max_by_key(|(_, count)| **count) {
            if let Some(member) = self.members.get_mut(sender).filter(|_| owned.is_empty()) {
                member.failover.took_from = *most;
            }
            if elected {
                self.config_store.claimed = self.next_save();
            } else {
                self.slot_moved(now);
            }
        }
        if outbid {
            self.bump_config_epoch(out);
        }
        if taken_from_us {
            self.yield_to(now, sender);
        }
        // A shard that has given its last slot away stays while it imports another.
        let imports = awaits_primary
            || !taken_from_us && !self.slots.open.importing.is_empty()
            || self.slots.atomic.import.is_some() && !self.members.share_shard(sender, my_primary);
        let moved = losers.get(&Some(my_primary)).copied().filter(|_| !imports).unwrap_or(0);
        self.follow_slots(now, sender, my_primary, (moved, claimed.len()), out);
        if imports && taken_from_us && self.config.migration_barrier.is_some() {
            // The markers of a primary that has been replaced end soon, and its keys are stale.
            self.slots.next_primary = Some(sender);
        }
        !won.is_empty()
    }

    /// Whether `sender` gets a slot of `owner` by a failover. What a promoted replica claims from
    /// another shard after its first claim, it has imported.
    fn is_takeover(
        &self,
        sender: MemberKey,
        owner: Option<MemberKey>,
        is_first_claim: bool,
    ) -> bool {
        let Some(Member { failover: trust, .. }) = self.members.get(sender) else { return false };
        let of_its_shard = |owner| {
            [trust.successor_of, trust.replaces].contains(&Some(owner))
                || self.members.share_shard(sender, owner)
        };
        trust.successor_of.is_some() && (is_first_claim || owner.is_some_and(of_its_shard))
    }

    /// Which runs of these slots, none of them its own yet, a claim wins; and whether this
    /// node needs a higher epoch to keep slots that the sender has given to it.
    fn contest(
        &mut self,
        now: Now,
        sender: MemberKey,
        epoch: u64,
        slots: &SlotSet,
    ) -> (Vec<(u16, u16)>, bool) {
        let leased = self.grants.has_lease(now.mono);
        // A sender that has missed a failover or a migration does not know where its other slots
        // have gone either. It gets none that is between two owners.
        let newer = |owner| self.members.get(owner).is_some_and(|m| m.config_epoch() > epoch);
        let runs = self.slots.runs_by_claimant(slots);
        let outdated = runs.iter().any(|(slot, _)| self.slots.claimant(*slot).is_some_and(newer));
        let (mut won, mut outbid) = (Vec::new(), false);
        for (slot, last) in runs {
            if outdated && self.slots.claimant(slot).is_none() || self.keeps_importing(slot, sender)
            {
                continue;
            }
            // Without a lease this node cannot know the slot's current owner.
            if leased && self.has_given(slot, sender) {
                outbid |= self.members.me().config_epoch() <= epoch;
            } else if self.may_take(sender, epoch, slot) {
                won.push((slot, last));
            }
        }
        (won, outbid)
    }

    /// A primary without slots loses none to the replica that has replaced it, and follows it all
    /// the same, as do its other replicas: that replica has the keys that the shard has imported.
    pub(crate) fn follow_successor(&mut self, now: Now, out: &mut Out) {
        let primary = self.members.my_primary().map_or(self.members.my_key(), |(key, _)| key);
        if let Some(id) = self.members.successor_of_empty(primary).map(Member::id) {
            self.follow(now, id, out);
        }
    }

    /// A primary that missed its successor's election may lose its last slots to other shards. It
    /// follows the newer primary of its shard, unless it has keys that exist nowhere else.
    pub(crate) fn follow_newer_primary(&mut self, now: Now, sender: MemberKey, out: &mut Out) {
        let (me, Some(other)) = (self.members.me(), self.members.get(sender)) else { return };
        if me.is_primary()
            && me.slots() == 0
            && !self.slots.open.has_imports()
            && other.is_primary()
            && other.failover.stepping_down.is_none()
            && other.config_epoch() > me.config_epoch()
            && self.members.share_shard(sender, self.members.my_key())
        {
            self.follow(now, other.id(), out);
        }
    }

    /// Follows the node that got this primary's last slot, once no migration depends on its role.
    /// Peers free a replica's slots for any claim, so the released ones must be claimed first.
    pub(crate) fn follow_next_primary(&mut self, now: Now, out: &mut Out) {
        let Some(next) = self.slots.next_primary else { return };
        let (me, open) = (self.members.me(), &self.slots.open);
        let will_claim = |target: &MemberKey| {
            self.members.get(*target).is_some_and(|it| it.failover.supports_handoff)
        };
        if !me.is_primary() || me.slots() > 0 || !open.importing.is_empty() {
            self.slots.next_primary = None;
        } else if self.slots.atomic.import.is_none() && !open.released.values().any(will_claim) {
            self.slots.next_primary = None;
            let id = self.members.get(next).map(|it| it.primary().unwrap_or(it.id()));
            if let Some(id) = id.filter(|id| *id != me.id() && self.members.key(*id).is_some()) {
                self.follow(now, id, out);
            }
        }
    }

    /// Logs the change as Redis does, and becomes a replica of `id`.
    pub(crate) fn follow(&mut self, now: Now, id: NodeId, out: &mut Out) {
        let text = "Configuration change detected. Reconfiguring myself as a replica of";
        out.log(Level::Warning, format_args!("{text} {id}"));
        self.become_replica_of(now, id, out);
    }

    /// Becomes a replica of `sender` if its claim took the last slots of this shard. Of the `total`
    /// slots claimed, `moved` were this shard's.
    pub(crate) fn follow_slots(
        &mut self,
        now: Now,
        sender: MemberKey,
        my_primary: MemberKey,
        (moved, total): (usize, usize),
        out: &mut Out,
    ) {
        let stripped = self.members.get(my_primary).is_some_and(|owner| owner.slots() == 0);
        let id = self.members.successor_of_empty(my_primary).or(self.members.get(sender));
        if let Some(id) = id.map(Member::id)
            && moved > 0
            && stripped
            && (self.config.migration_barrier.is_some()
                || total == moved
                || self.members.share_shard(sender, my_primary))
        {
            self.follow(now, id, out);
        } else {
            self.leave_sub_replica(now, out);
        }
    }

    /// Whether a claim wins over the owner's. An elected node wins over its predecessor, also for
    /// slots passed on to a node that has not claimed them yet. On equal epochs, a migration target
    /// wins over this node.
    fn may_take(&self, sender: MemberKey, epoch: u64, slot: u16) -> bool {
        let Some(owner) = self.slots.owner(slot) else { return true };
        let Some(member) = self.members.get(owner) else { return true };
        if let Some(given) =
            self.slots.atomic.given_in(slot).filter(|_| owner == self.members.my_key())
        {
            return epoch > given || epoch == given && self.members.succeeds(sender, owner);
        }
        if self.slots.claimant(slot).is_none() {
            // The successor may have given all slots away since, and left the shard.
            return !self.members.succeeds(owner, sender)
                && !self.members.is_from_before_failover(sender, epoch);
        }
        let given = owner == self.members.my_key() && self.slots.open.is_migrating_to(slot, sender);
        let favoured = given || self.members.succeeds(sender, owner);
        member.config_epoch() < epoch || member.config_epoch() == epoch && favoured
    }

    /// If this node's primary is itself a replica, replicates from that node's primary.
    pub(crate) fn leave_sub_replica(&mut self, now: Now, out: &mut Out) {
        let grand = self.members.my_primary().and_then(|(_, primary)| primary.primary());
        if let Some(id) = grand
            && id != self.members.me().id()
            && self.members.key(id).is_some()
        {
            let text = "I'm a sub-replica! Reconfiguring myself as a replica of grandmaster";
            out.log(Level::Warning, format_args!("{text} {id}"));
            self.become_replica_of(now, id, out);
        }
    }

    /// Becomes a replica of `id`. This node must own no slots.
    pub(crate) fn become_replica_of(&mut self, now: Now, id: NodeId, out: &mut Out) {
        let concedes =
            self.members.me().is_primary() && self.config_store.epochs.acknowledged.is_some();
        self.members.me_mut().become_replica(Some(id));
        self.announcer.conceded_to = None;
        if concedes {
            self.after_apply_and_save(Deferred::Conceded(id));
        }
        self.members.me_mut().failover = FailoverState::default();
        self.adopt_shard_id();
        self.slots.open.clear();
        self.election.reset();
        self.revoke_lease(out);
        // The data plane must stop serving the slots before it starts replicating.
        self.publish_topology(now, out);
        self.send_replication_target(out);
        // Resume paused writers only now, so that they are redirected to the new owner.
        self.end_manual(now, out);
    }

    /// Tells the data plane which primary to replicate from.
    pub(crate) fn send_replication_target(&mut self, out: &mut Out) {
        let Some((id, address)) = self.replication_target() else { return };
        if address.ip.is_empty() {
            return;
        }
        let (ip, port) = (address.ip.clone(), address.port);
        let is_new_shard = !self.continues_shard(id);
        if is_new_shard {
            (self.data.offset, self.data.age) = (0, None);
        }
        let message = crate::message::ToNode::ReplicateFrom { id, ip, port, is_new_shard };
        self.cluster_view.followed_shard = self.members.by_id(id).and_then(|it| it.label().shard);
        self.cluster_view.followed = Some((id, address));
        self.data.linked = false;
        self.send_to_data_plane(message, out);
    }

    /// Whether primary `id` has the data of the one that this node has replicated from so far.
    /// Redis 7.0 announces no shard ID, and a former primary's may have changed since.
    fn continues_shard(&self, id: NodeId) -> bool {
        let Some((old, _)) = self.cluster_view.followed else {
            // A node that starts as a replica has the files of its shard.
            return !self.announcer.announced.primary;
        };
        let shard = self.members.by_id(id).and_then(|it| it.label().shard);
        match (self.cluster_view.followed_shard, shard) {
            _ if old == id => true,
            (Some(before), Some(now)) => before == now,
            _ => {
                let keys = self.members.key(id).zip(self.members.key(old));
                keys.is_some_and(|(new, old)| self.members.succeeds(new, old))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use machine::Instant;

    #[test]
    fn the_version_increases_when_a_slot_changes_owner() {
        let me = Member::new(NodeId([b'a'; 40]), flag::PRIMARY, Instant(0));
        let mut members = Members::new(me);
        let (mut slots, me) = (Slots::new(), members.my_key());
        for (owner, rises) in [(Some(me), true), (Some(me), false), (None, true), (None, false)] {
            let before = (slots.version(), members.version());
            slots.set(5, owner, &mut members);
            assert_eq!(slots.version() > before.0, rises);
            assert_eq!(members.version() > before.1, rises);
        }
    }
}
