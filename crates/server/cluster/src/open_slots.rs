//! Open slots: those that are migrating or importing, and the peer of each.

use crate::members::{MemberKey, Members};
use crate::slot_handoff::Handoffs;
use crate::topology::SlotMigrations;
use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use core::ops::Deref;
use wire::bus::SlotSet;

/// A map from slot to migration peer that counts its changes.
#[derive(Debug, Default)]
pub(crate) struct SlotPeers {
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
    pub(crate) fn insert(&mut self, slot: u16, end: MemberKey) {
        self.changes += u64::from(self.ends.insert(slot, end) != Some(end));
    }

    pub(crate) fn remove(&mut self, slot: u16) -> Option<MemberKey> {
        let end = self.ends.remove(&slot);
        self.changes += u64::from(end.is_some());
        end
    }

    /// Replaces each slot's peer with the result of `now`; `None` removes the slot.
    pub(crate) fn update(&mut self, mut now: impl FnMut(u16, MemberKey) -> Option<MemberKey>) {
        let changes = &mut self.changes;
        self.ends.retain(|slot, end| {
            let new = now(*slot, *end);
            *changes += u64::from(new != Some(*end));
            *end = new.unwrap_or(*end);
            new.is_some()
        });
    }

    pub(crate) fn retain(&mut self, mut stays: impl FnMut(u16, MemberKey) -> bool) {
        self.update(|slot, end| stays(slot, end).then_some(end));
    }
}

/// The slot migrations of this node.
#[derive(Debug, Default)]
pub(crate) struct OpenSlots {
    pub(crate) migrating: SlotPeers,
    pub(crate) importing: SlotPeers,
    /// Imported slots and their source, until the source stops claiming them: its successor may not
    /// know of the migration, and be elected with a newer epoch. A replica tracks its primary's.
    pub(crate) imported: SlotPeers,
    /// Slots that this node has released, each with its target, until the target claims them.
    pub(crate) released: SlotPeers,
    /// SETSLOT commands that wait for a lease or for the source.
    pub(crate) handoffs: Handoffs,
}

impl OpenSlots {
    /// A counter that rises when the migrating or importing slots change.
    pub(crate) fn version(&self) -> u64 {
        self.migrating.changes + self.importing.changes
    }

    pub(crate) fn all_maps(&mut self) -> [&mut SlotPeers; 4] {
        [&mut self.migrating, &mut self.importing, &mut self.imported, &mut self.released]
    }

    /// Every slot that something is recorded about.
    pub(crate) fn slots(&self) -> SlotSet {
        let all = [&self.migrating, &self.importing, &self.imported, &self.released];
        all.into_iter().flat_map(|ends| ends.keys().copied()).collect()
    }

    /// Drops all migrations with a removed member.
    pub(crate) fn forget(&mut self, key: MemberKey) {
        self.all_maps().into_iter().for_each(|ends| ends.retain(|_, other| other != key));
    }

    /// Ends the migration of a slot that another owner has claimed.
    pub(crate) fn claimed(&mut self, slot: u16) {
        self.migrating.remove(slot);
        self.imported.remove(slot);
        self.released.remove(slot);
    }

    /// Whether a slot is migrating to this member.
    pub(crate) fn is_migrating_to(&self, slot: u16, to: MemberKey) -> bool {
        self.migrating.get(&slot) == Some(&to)
    }

    /// Whether any slot is being imported, or has just been.
    pub(crate) fn has_imports(&self) -> bool {
        !self.importing.is_empty() || !self.imported.is_empty()
    }

    pub(crate) fn is_empty(&self) -> bool {
        [&self.migrating, &self.importing, &self.imported, &self.released]
            .iter()
            .all(|ends| ends.is_empty())
    }

    /// Closes all open slots.
    pub(crate) fn clear(&mut self) {
        self.all_maps().into_iter().for_each(|ends| ends.retain(|_, _| false));
    }

    /// The open slots as the data plane sees them; `None` if there are none.
    pub(crate) fn view(&self, members: &Members) -> Option<Box<SlotMigrations>> {
        let name = |(slot, key): (&u16, &MemberKey)| Some((*slot, members.get(*key)?.id()));
        let moving = SlotMigrations {
            to: self.migrating.iter().filter_map(name).collect(),
            from: self.importing.iter().filter_map(name).collect(),
        };
        (!moving.to.is_empty() || !moving.from.is_empty()).then(|| Box::new(moving))
    }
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
