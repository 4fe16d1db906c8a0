//! Slot ownership: the table of owners, and what migrations add to it.
//!
//! The table changes by the [claims](Slots::apply_claim) of other primaries, by a promotion and by
//! commands. It tells this node where to redirect clients and which claims to acknowledge. Whether
//! an owner may write is up to its [lease](crate::lease).

mod atomic;
mod claims;
mod handoff;
mod inheritance;
mod next_primary;
mod open_slots;
mod setslot;

pub(crate) use claims::Claim;
pub(crate) use handoff::{Handoffs, MAY_BE_REPLACED, Readiness, Release, Verdict, Waiting};
pub(crate) use next_primary::grand_primary;
pub(crate) use setslot::{Assignment, SetSlot, SetSlotAction};

use crate::NodeId;
use crate::members::{MemberKey, Members};
use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::vec;
use alloc::vec::Vec;
use atomic::AtomicMigrations;
use open_slots::OpenSlots;
use wire::bus::{SlotSet, flag};
use wire::slot::SLOTS;

const NO_OWNER: MemberKey = MemberKey(0);

/// The owner of each slot.
#[derive(Debug)]
pub(crate) struct Slots {
    owners: Box<[MemberKey]>,
    /// The slots of each owner, for comparison with every packet's claim.
    sets: BTreeMap<MemberKey, SlotSet>,
    /// The number of ownership changes.
    changes: u64,
    /// Slots that their owner no longer claims. Any claim can take them.
    unclaimed: SlotSet,
    /// Migrations by CLUSTER SETSLOT.
    open: OpenSlots,
    /// Migrations by CLUSTER MIGRATESLOTS.
    atomic: AtomicMigrations,
    /// On a primary without slots: the node that it is about to replicate from.
    next_primary: Option<MemberKey>,
    /// The node to which a SETSLOT gave this node's last slot.
    emptied_into: Option<MemberKey>,
}

impl Slots {
    pub(crate) fn new() -> Self {
        Slots {
            owners: vec![NO_OWNER; SLOTS].into(),
            sets: BTreeMap::new(),
            changes: 0,
            unclaimed: SlotSet::default(),
            open: OpenSlots::default(),
            atomic: AtomicMigrations::default(),
            next_primary: None,
            emptied_into: None,
        }
    }

    /// Rises with every change of an owner; [`OpenSlots`] has a version of its own.
    pub(crate) fn version(&self) -> u64 {
        self.changes
    }

    /// Moves all slots of `old` to `new`, and marks them as unclaimed.
    fn transfer_all(&mut self, old: MemberKey, new: MemberKey, members: &mut Members) {
        let slots = self.of(old);
        self.set_all(&slots, Some(new), members);
        self.unclaim(&slots);
    }

    pub(crate) fn owner(&self, slot: u16) -> Option<MemberKey> {
        self.owners.get(usize::from(slot)).copied().filter(|key| *key != NO_OWNER)
    }

    fn owner_id(&self, slot: u16, members: &Members) -> Option<NodeId> {
        Some(members.get(self.owner(slot)?)?.id())
    }

    fn set(&mut self, slot: u16, owner: Option<MemberKey>, members: &mut Members) {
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
        self.atomic.on_assigned(first, last);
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

    /// CLUSTER ADDSLOTS and DELSLOTS. Returns whether it takes back a released slot, which the
    /// replicas would otherwise still redirect to its target.
    pub(crate) fn assign_by_hand(
        &mut self,
        slot: u16,
        owner: Option<MemberKey>,
        members: &mut Members,
    ) -> bool {
        self.open.importing.remove(slot);
        self.open.imported.remove(slot);
        self.set(slot, owner, members);
        owner.is_some() && self.open.released.contains_key(&slot)
    }

    /// Takes its slots from a member that is being removed, and ends the migrations with it.
    pub(crate) fn forget(&mut self, key: MemberKey, members: &mut Members) {
        self.clear(key, members);
        if let Some(member) = members.get(key) {
            self.open.forget(member.id());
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

    /// Whether `owner` owns every slot that it claims. Exempt are slots that this node, `me`, has
    /// not yet `announced`, and slots that it is importing, whose owner it does not track.
    pub(crate) fn owns_all(
        &self,
        owner: MemberKey,
        claimed: &SlotSet,
        me: MemberKey,
        announced: impl FnOnce() -> SlotSet,
    ) -> bool {
        self.owns_exactly(owner, claimed) || {
            let unannounced = self.of(me).without(&announced());
            let foreign = self.foreign(owner, claimed).without(&unannounced);
            foreign.iter().all(|slot| self.open.importing.contains_key(&slot))
        }
    }

    /// Marks all slots of a member as claimed.
    fn claimed_by(&mut self, key: MemberKey) {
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

    fn unclaim(&mut self, slots: &SlotSet) {
        self.unclaimed = self.unclaimed.union(slots);
    }

    /// The owner of a slot that still claims it.
    pub(crate) fn claimant(&self, slot: u16) -> Option<MemberKey> {
        if self.unclaimed.contains(slot) { None } else { self.owner(slot) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::members::Member;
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
