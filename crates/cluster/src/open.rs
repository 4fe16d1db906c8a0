//! Slots on their way: which of ours are open, and with whom.

use crate::handoff::Handoffs;
use crate::members::{Key, Members};
use crate::topology::Moving;
use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use core::ops::Deref;
use wire::bus::SlotSet;

/// Slots and the other end of each. It counts its changes.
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

    /// Asks for each slot what its end is now; none: it is on its way no more.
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

/// Slots that we give away or take over, and with whom.
#[derive(Debug, Default)]
pub(crate) struct Open {
    pub(crate) to: Ends,
    pub(crate) from: Ends,
    /// Slots that were given to us and from whom, until that one claims them no more: a successor
    /// of its may not have heard, and be elected with a newer epoch. A replica keeps those that
    /// were given to its primary.
    pub(crate) taken: Ends,
    /// Slots that this node has given away and to whom, until that node claims them.
    pub(crate) released: Ends,
    /// SETSLOT commands that wait for a lease or for the source.
    pub(crate) handoffs: Handoffs,
}

impl Open {
    /// Rises with every change of what the node is told and nodes.conf holds.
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

    /// A member is no more.
    pub(crate) fn forget(&mut self, key: Key) {
        self.all_ends().into_iter().for_each(|ends| ends.retain(|_, other| other != key));
    }

    /// Another owner has claimed a slot: nothing is left of its move.
    pub(crate) fn claimed(&mut self, slot: u16) {
        self.to.remove(slot);
        self.taken.remove(slot);
        self.released.remove(slot);
    }

    /// Whether a slot is on its way to this member.
    pub(crate) fn gives(&self, slot: u16, to: Key) -> bool {
        self.to.get(&slot) == Some(&to)
    }

    /// Whether there are slots that come, or came a moment ago.
    pub(crate) fn has_come(&self) -> bool {
        !self.from.is_empty() || !self.taken.is_empty()
    }

    pub(crate) fn is_empty(&self) -> bool {
        [&self.to, &self.from, &self.taken, &self.released].iter().all(|ends| ends.is_empty())
    }

    /// Closes all.
    pub(crate) fn clear(&mut self) {
        self.all_ends().into_iter().for_each(|ends| ends.retain(|_, _| false));
    }

    /// What the node has to know.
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
