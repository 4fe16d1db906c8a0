//! Open slots: those that are migrating or importing, and the peer of each.

use crate::handoff::Handoffs;
use crate::members::{Key, Members};
use crate::topology::Moving;
use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use core::ops::Deref;
use wire::bus::SlotSet;

/// A map from slot to migration peer that counts its changes.
#[derive(Debug, Default)]
pub(crate) struct Ends {
    ends: BTreeMap<u16, Key>,
    changes: u64,
}

impl Deref for Ends {
    type Target = BTreeMap<u16, Key>;

    fn deref(&self) -> &Self::Target {
        &self.ends
    }
}

impl Ends {
    pub(crate) fn insert(&mut self, slot: u16, end: Key) {
        self.changes += u64::from(self.ends.insert(slot, end) != Some(end));
    }

    pub(crate) fn remove(&mut self, slot: u16) -> Option<Key> {
        let end = self.ends.remove(&slot);
        self.changes += u64::from(end.is_some());
        end
    }

    /// Replaces each slot's peer with the result of `now`; `None` removes the slot.
    pub(crate) fn update(&mut self, mut now: impl FnMut(u16, Key) -> Option<Key>) {
        let changes = &mut self.changes;
        self.ends.retain(|slot, end| {
            let new = now(*slot, *end);
            *changes += u64::from(new != Some(*end));
            *end = new.unwrap_or(*end);
            new.is_some()
        });
    }

    pub(crate) fn retain(&mut self, mut stays: impl FnMut(u16, Key) -> bool) {
        self.update(|slot, end| stays(slot, end).then_some(end));
    }
}

/// The slot migrations of this node.
#[derive(Debug, Default)]
pub(crate) struct Open {
    pub(crate) to: Ends,
    pub(crate) from: Ends,
    /// Imported slots and their source, until the source stops claiming them: its successor may not
    /// know of the migration, and be elected with a newer epoch. A replica tracks its primary's.
    pub(crate) taken: Ends,
    /// Slots that this node has given away and to whom, until that node claims them.
    pub(crate) released: Ends,
    /// SETSLOT commands that wait for a lease or for the source.
    pub(crate) handoffs: Handoffs,
}

impl Open {
    /// A counter that rises when the migrating or importing slots change.
    pub(crate) fn version(&self) -> u64 {
        self.to.changes + self.from.changes
    }

    pub(crate) fn all_ends(&mut self) -> [&mut Ends; 4] {
        [&mut self.to, &mut self.from, &mut self.taken, &mut self.released]
    }

    /// Every slot that something is recorded about.
    pub(crate) fn slots(&self) -> SlotSet {
        let all = [&self.to, &self.from, &self.taken, &self.released];
        all.into_iter().flat_map(|ends| ends.keys().copied()).collect()
    }

    /// Drops all migrations with a removed member.
    pub(crate) fn forget(&mut self, key: Key) {
        self.all_ends().into_iter().for_each(|ends| ends.retain(|_, other| other != key));
    }

    /// Ends the migration of a slot that another owner has claimed.
    pub(crate) fn claimed(&mut self, slot: u16) {
        self.to.remove(slot);
        self.taken.remove(slot);
        self.released.remove(slot);
    }

    /// Whether a slot is migrating to this member.
    pub(crate) fn gives(&self, slot: u16, to: Key) -> bool {
        self.to.get(&slot) == Some(&to)
    }

    /// Whether any slot is being imported, or has just been.
    pub(crate) fn has_come(&self) -> bool {
        !self.from.is_empty() || !self.taken.is_empty()
    }

    pub(crate) fn is_empty(&self) -> bool {
        [&self.to, &self.from, &self.taken, &self.released].iter().all(|ends| ends.is_empty())
    }

    /// Closes all open slots.
    pub(crate) fn clear(&mut self) {
        self.all_ends().into_iter().for_each(|ends| ends.retain(|_, _| false));
    }

    /// The open slots as the data plane sees them; `None` if there are none.
    pub(crate) fn picture(&self, members: &Members) -> Option<Box<Moving>> {
        let name = |(slot, key): (&u16, &Key)| Some((*slot, members.get(*key)?.id()));
        let moving = Moving {
            to: self.to.iter().filter_map(name).collect(),
            from: self.from.iter().filter_map(name).collect(),
        };
        (!moving.to.is_empty() || !moving.from.is_empty()).then(|| Box::new(moving))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_version_rises_when_a_slot_opens_closes_or_turns() {
        let mut open = Open::default();
        let mut raised = |change: &dyn Fn(&mut Open)| {
            let before = open.version();
            change(&mut open);
            open.version() > before
        };
        let turn = |open: &mut Open| open.to.update(|_, _| Some(Key(3)));
        for (change, expected) in [
            (&(|open: &mut Open| open.to.insert(5, Key(2))) as &dyn Fn(&mut Open), true),
            (&|open| open.to.insert(5, Key(2)), false),
            (&|open| open.from.insert(6, Key(2)), true),
            (&turn, true),
            (&turn, false),
            (&|open| open.forget(Key(7)), false),
            (&|open| open.forget(Key(2)), true),
            (&|open| open.taken.insert(7, Key(2)), false),
            (&|open| open.claimed(6), false),
            (&|open| open.claimed(5), true),
            (&|open| open.from.insert(6, Key(2)), true),
            (&Open::clear, true),
            (&Open::clear, false),
        ] {
            assert_eq!(raised(change), expected);
        }
    }
}
