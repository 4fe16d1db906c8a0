//! Open slots: those that are migrating or importing, and the peer of each.

use super::Slots;
use super::unknown_peers::UnknownPeers;
use crate::NodeId;
use crate::members::{MemberKey, Members};
use crate::topology::SlotMigrations;
use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::ops::Deref;
use machine::Instant;
use wire::bus::SlotSet;

/// A map from slot to migration peer that counts its changes.
#[derive(Debug, Default)]
pub(super) struct SlotPeers {
    ends: BTreeMap<u16, MemberKey>,
    changes: u64,
}

impl Deref for SlotPeers {
    type Target = BTreeMap<u16, MemberKey>;

    fn deref(&self) -> &Self::Target {
        &self.ends
    }
}

impl SlotPeers {
    pub(super) fn insert(&mut self, slot: u16, end: MemberKey) {
        self.changes += u64::from(self.ends.insert(slot, end) != Some(end));
    }

    pub(super) fn remove(&mut self, slot: u16) -> Option<MemberKey> {
        let end = self.ends.remove(&slot);
        self.changes += u64::from(end.is_some());
        end
    }

    /// Replaces each slot's peer with the result of `now`; `None` removes the slot.
    pub(super) fn update(&mut self, mut now: impl FnMut(u16, MemberKey) -> Option<MemberKey>) {
        let changes = &mut self.changes;
        self.ends.retain(|slot, end| {
            let new = now(*slot, *end);
            *changes += u64::from(new != Some(*end));
            *end = new.unwrap_or(*end);
            new.is_some()
        });
    }

    pub(super) fn retain(&mut self, mut stays: impl FnMut(u16, MemberKey) -> bool) {
        self.update(|slot, end| stays(slot, end).then_some(end));
    }
}

/// The slot migrations of this node.
#[derive(Debug, Default)]
pub(super) struct OpenSlots {
    pub(super) migrating: SlotPeers,
    pub(super) importing: SlotPeers,
    /// Imported slots and their source, until the source stops claiming them: its successor may not
    /// know of the migration, and be elected with a newer epoch. A replica tracks its primary's.
    pub(super) imported: SlotPeers,
    /// Slots that this node has released, each with its target, until the target claims them.
    pub(super) released: SlotPeers,
    /// The peers in these maps that are not members.
    unknown: UnknownPeers,
    /// When the released slots are announced next.
    pub(super) announce_at: Instant,
}

impl OpenSlots {
    /// A counter that rises when the migrating or importing slots change.
    pub(super) fn version(&self) -> u64 {
        self.migrating.changes + self.importing.changes
    }

    pub(super) fn all_maps(&mut self) -> [&mut SlotPeers; 4] {
        [&mut self.migrating, &mut self.importing, &mut self.imported, &mut self.released]
    }

    /// Every slot that something is recorded about.
    pub(super) fn slots(&self) -> SlotSet {
        let all = [&self.migrating, &self.importing, &self.imported, &self.released];
        all.into_iter().flat_map(|ends| ends.keys().copied()).collect()
    }

    /// Drops all migrations with a removed member.
    pub(super) fn forget(&mut self, key: MemberKey) {
        self.all_maps().into_iter().for_each(|ends| ends.retain(|_, other| other != key));
    }

    /// Ends the migration of a slot that another owner has claimed.
    pub(super) fn claimed(&mut self, slot: u16) {
        self.migrating.remove(slot);
        self.imported.remove(slot);
        self.released.remove(slot);
    }

    /// Whether a slot is migrating to this member.
    pub(super) fn is_migrating_to(&self, slot: u16, to: MemberKey) -> bool {
        self.migrating.get(&slot) == Some(&to)
    }

    /// The node ID of a peer.
    pub(super) fn peer_id(&self, peer: MemberKey, members: &Members) -> NodeId {
        self.unknown.id(peer).unwrap_or_else(|| members.known(peer).id())
    }

    /// Closes all open slots.
    pub(super) fn clear(&mut self) {
        self.all_maps().into_iter().for_each(|ends| ends.retain(|_, _| false));
        self.unknown = UnknownPeers::default();
    }

    /// Records that this node has released a slot, to be announced to `target`.
    pub(super) fn release(&mut self, slot: u16, target: MemberKey) {
        self.released.insert(slot, target);
        self.announce_at = Instant(0);
    }
}

impl Slots {
    /// A counter that rises when the migrating or importing slots change.
    pub(crate) fn open_version(&self) -> u64 {
        self.open.version()
    }

    /// A counter that also rises when the released slots change.
    pub(crate) fn migration_version(&self) -> u64 {
        self.open.version() + self.open.released.changes
    }

    /// Whether any slot is being imported by SETSLOT, or has just been.
    pub(crate) fn has_imported_keys(&self) -> bool {
        !self.open.importing.is_empty() || !self.open.imported.is_empty()
    }

    /// Opens a slot that is open in nodes.conf or on the primary. Its peer is provisional until
    /// [`Slots::resolve_open_slots`] finds it.
    pub(crate) fn reopen(&mut self, slot: u16, peer: NodeId, is_migrating: bool) {
        let peer = self.open.unknown.key(peer);
        let side = if is_migrating { &mut self.open.migrating } else { &mut self.open.importing };
        side.insert(slot, peer);
    }

    pub(crate) fn close_all(&mut self) {
        self.open.clear();
    }

    /// The open slots as the data plane sees them; `None` if there are none.
    pub(crate) fn migrations(&self, members: &Members) -> Option<Box<SlotMigrations>> {
        let name = |(slot, key): (&u16, &MemberKey)| (*slot, self.open.peer_id(*key, members));
        let moving = SlotMigrations {
            to: self.open.migrating.iter().map(name).collect(),
            from: self.open.importing.iter().map(name).collect(),
        };
        (!moving.to.is_empty() || !moving.from.is_empty()).then(|| Box::new(moving))
    }

    /// The slots that their targets have yet to claim, unless ADDSLOTS has taken them back.
    pub(crate) fn released(&self, members: &Members) -> Vec<(u16, NodeId)> {
        let pending = self.open.released.iter().filter(|(slot, _)| !self.is_mine(**slot, members));
        pending.map(|(slot, target)| (*slot, self.open.peer_id(*target, members))).collect()
    }

    /// Replaces the provisional peers that have become known.
    pub(crate) fn resolve_open_slots(&mut self, members: &Members) {
        let OpenSlots { migrating, importing, imported, unknown, .. } = &mut self.open;
        for ends in [migrating, importing, imported].into_iter().filter(|_| !unknown.is_empty()) {
            ends.update(|_, peer| unknown.resolve(peer, members).or(Some(peer)));
        }
    }

    /// Redirects open slots to the successors of peers that have been replaced.
    pub(crate) fn retarget_open_slots(&mut self, members: &Members) {
        self.resolve_open_slots(members);
        for ends in self.open.all_maps() {
            // If this node is now both ends, the migration is over.
            ends.update(|_, end| match current_successor(end, members) {
                Some(heir) => Some(heir).filter(|heir| *heir != members.my_key()),
                None => Some(end),
            });
        }
    }
}

fn current_successor(old: MemberKey, members: &Members) -> Option<MemberKey> {
    let member = members.get(old)?;
    if let Some(primary) = member.primary() {
        return members.key(primary).filter(|heir| members.known(*heir).is_primary());
    }
    let is_over = member.is_down() || members.successor_of_empty(old).is_some();
    members.iter().map(|(key, _)| key).find(|key| is_over && members.succeeds(*key, old))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_version_increases_when_a_migration_starts_ends_or_changes() {
        let mut open = OpenSlots::default();
        let mut raised = |change: &dyn Fn(&mut OpenSlots)| {
            let before = open.version();
            change(&mut open);
            open.version() > before
        };
        let turn = |open: &mut OpenSlots| open.migrating.update(|_, _| Some(MemberKey(3)));
        for (change, expected) in [
            (
                &(|open: &mut OpenSlots| open.migrating.insert(5, MemberKey(2)))
                    as &dyn Fn(&mut OpenSlots),
                true,
            ),
            (&|open| open.migrating.insert(5, MemberKey(2)), false),
            (&|open| open.importing.insert(6, MemberKey(2)), true),
            (&turn, true),
            (&turn, false),
            (&|open| open.forget(MemberKey(7)), false),
            (&|open| open.forget(MemberKey(2)), true),
            (&|open| open.imported.insert(7, MemberKey(2)), false),
            (&|open| open.claimed(6), false),
            (&|open| open.claimed(5), true),
            (&|open| open.importing.insert(6, MemberKey(2)), true),
            (&OpenSlots::clear, true),
            (&OpenSlots::clear, false),
        ] {
            assert_eq!(raised(change), expected);
        }
    }
}
