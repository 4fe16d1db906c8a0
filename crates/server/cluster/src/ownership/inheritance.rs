//! Which slots a promoted replica takes over.
//!
//! A successor claims only the slots that it knows of, and the others would stay unserved. Redis's
//! UPDATE corrects a replica only if it knows one of the slots and the primary's config epoch has
//! risen, and the target of a resharding raises it once for all of its new slots. So Holdfast nodes
//! send one in any case, and accept one with an unchanged epoch, which can only add slots.

use super::Slots;
use crate::members::{Member, MemberKey, Members};
use core::cmp::Ordering;
use wire::bus::{Header, SlotSet, flag};

/// The replica.
impl Slots {
    /// Takes over from `old` the slots that it still claimed, those just imported, and those
    /// released to a target that may not know yet.
    pub(crate) fn inherit(&mut self, old: MemberKey, members: &mut Members) {
        let is_kept = |slot: &u16| {
            let is_owned = self.claimant(*slot).is_some() || self.open.migrating.contains_key(slot);
            self.atomic.is_inherited(*slot).unwrap_or(is_owned)
        };
        let (owned, imported) = (self.of(old), self.open.imported.keys().copied());
        let inherited: SlotSet = owned.iter().filter(is_kept).chain(imported).collect();
        let me = members.my_key();
        self.set_all(&inherited.union(&self.given_without_claim(members)), Some(me), members);
        // Only the open slots that agree with the new ownership stay.
        self.close_lost(members);
        let mine = self.of(me);
        self.open.importing.retain(|slot, _| !mine.contains(slot));
    }

    /// A peer says that this replica's primary has these slots in the config epoch that is known.
    /// Returns how many of them are new.
    pub(crate) fn add_missed(&mut self, slots: &SlotSet, members: &mut Members) -> usize {
        let Some((key, primary)) = members.my_primary() else { return 0 };
        // The sender may be the one that is behind: a node that took a slot from the primary has a
        // higher epoch.
        let is_older = |owner| members.known(owner).config_epoch() < primary.config_epoch();
        let foreign = self.foreign(key, slots);
        let missed: SlotSet =
            foreign.iter().filter(|slot| self.owner(*slot).is_none_or(is_older)).collect();
        self.set_all(&missed, Some(key), members);
        missed.len()
    }
}

/// Its peers.
impl Slots {
    /// The unavailable primary of a replica whose header lacks some of that primary's claim. With
    /// an old config epoch, the replica would get no vote even for the right slots.
    pub(crate) fn missed_primary(
        &self,
        replica: MemberKey,
        header: &Header,
        members: &Members,
    ) -> Option<MemberKey> {
        let (key, primary) = unavailable_primary(replica, members)?;
        let slots = self.claimed(key);
        let is_behind = match primary.config_epoch().cmp(&header.config_epoch) {
            Ordering::Greater => !slots.is_empty(),
            Ordering::Equal => {
                header.holdfast.is_some() && !slots.without(&header.slots).is_empty()
            }
            Ordering::Less => false,
        };
        is_behind.then_some(key)
    }

    /// The same before a vote. Also returns the slots that the primary was giving away: if their
    /// target has not claimed them and the candidate does not know them, no node ever would.
    pub(crate) fn bequest(
        &self,
        candidate: MemberKey,
        header: &Header,
        members: &Members,
    ) -> Option<(MemberKey, SlotSet)> {
        let (key, primary) = unavailable_primary(candidate, members)?;
        // Otherwise this node may have missed the target's claim, even if the target has failed.
        let is_known = |(other, member): (MemberKey, &Member)| {
            other == key
                || !member.is_primary()
                || member.times.last_received > primary.times.last_received
        };
        let claimed = self.claimed(key);
        // A candidate with the whole replication stream knows better than this node.
        let given = if header.offset < primary.data.offset && members.others().all(is_known) {
            self.of(key).without(&claimed).without(&header.slots)
        } else {
            SlotSet::default()
        };
        let is_behind = !given.is_empty() || !claimed.without(&header.slots).is_empty();
        (is_behind && header.holdfast.is_some() && primary.config_epoch() >= header.config_epoch)
            .then_some((key, given))
    }
}

/// The primary of a replica, if this node cannot reach it.
fn unavailable_primary(replica: MemberKey, members: &Members) -> Option<(MemberKey, &Member)> {
    let key = members.key(members.known(replica).primary()?)?;
    let primary = members.known(key);
    (primary.is(flag::PFAIL) || primary.is_down()).then_some((key, primary))
}
