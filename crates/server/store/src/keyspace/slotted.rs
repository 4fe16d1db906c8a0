//! The tables of a database in cluster mode, and the number of keys in each slot.

use crate::fenwick::Fenwick;
use crate::table::Table;
use wire::bus::SlotSet;
use wire::slot::SLOTS;

/// One table per slot; an empty slot costs one pointer.
pub(super) struct Slotted {
    pub(super) tables: Vec<Option<Box<Table>>>,
    pub(super) counts: SlotCounts,
}

/// Key counts per slot, updated lazily.
///
/// An edit only sets its slot's stale bit, which costs one store. Readers recount the stale slots
/// first.
pub(super) struct SlotCounts {
    pub(super) tree: Fenwick,
    /// Counts of keys with a TTL, created on first use.
    volatile: Option<Fenwick>,
    pub(super) stale: Box<[u64; SLOTS / 64]>,
    /// Slots that had a table when they were last counted.
    used: Box<[u64; SLOTS / 64]>,
    /// Slots that count as empty: see [`super::Keyspace::hide`].
    pub(super) hidden: SlotSet,
}

impl SlotCounts {
    /// The first slot from this one on that may have a table, or [`SLOTS`]. Reading the tables
    /// themselves would drive 128 KiB of other data out of the caches.
    pub(super) fn next_used(&self, from: usize) -> usize {
        let mut mask = u64::MAX << (from % 64);
        for word in from / 64..SLOTS / 64 {
            let bits = (self.stale[word] | self.used[word]) & core::mem::replace(&mut mask, !0);
            if bits != 0 {
                return word * 64 + bits.trailing_zeros() as usize;
            }
        }
        SLOTS
    }
}

impl Slotted {
    pub(super) fn new() -> Self {
        let mut tables = Vec::new();
        tables.resize_with(SLOTS, || None);
        let stale = Box::new([0; SLOTS / 64]);
        let (tree, hidden) = (Fenwick::new(SLOTS), SlotSet::default());
        let counts = SlotCounts { tree, volatile: None, used: stale.clone(), stale, hidden };
        Slotted { tables, counts }
    }

    #[inline(always)]
    pub(super) fn changing(&mut self, slot: u16) -> &mut Option<Box<Table>> {
        self.counts.stale[usize::from(slot) / 64] |= 1 << (slot % 64);
        &mut self.tables[usize::from(slot)]
    }

    /// The slots that have a table, in ascending order.
    pub(super) fn existing(&self) -> impl Iterator<Item = (u16, &Table)> {
        let words =
            (0..SLOTS / 64).filter(|at| self.counts.stale[*at] | self.counts.used[*at] != 0);
        let slots = words.flat_map(|word| word * 64..(word + 1) * 64);
        slots.filter_map(|slot| Some((slot as u16, self.tables[slot].as_deref()?)))
    }

    pub(super) fn visible(&self, slot: usize) -> Option<&Table> {
        self.tables[slot].as_deref().filter(|_| !self.counts.hidden.contains(slot as u16))
    }

    /// Whether the first slot of some word of `stale` that was edited holds a key.
    pub(super) fn has_edited_keys(&self) -> bool {
        let mut words = self.counts.stale.iter().enumerate().filter(|(_, stale)| **stale != 0);
        words.any(|(word, stale)| {
            let table = &self.tables[word * 64 + stale.trailing_zeros() as usize];
            table.as_ref().is_some_and(|table| !table.is_empty())
        })
    }

    pub(super) fn counts(&mut self) -> &Fenwick {
        for (word, stale) in self.counts.stale.iter_mut().enumerate() {
            while *stale != 0 {
                let slot = word * 64 + stale.trailing_zeros() as usize;
                *stale &= *stale - 1;
                let table = self.tables[slot].as_ref();
                let used = &mut self.counts.used[word];
                *used = *used & !(1 << (slot % 64)) | u64::from(table.is_some()) << (slot % 64);
                let table = table.filter(|_| !self.counts.hidden.contains(slot as u16));
                self.counts.tree.set(slot, table.map_or(0, |table| table.len() as u64));
                if let Some(tree) = &mut self.counts.volatile {
                    tree.set(slot, table.map_or(0, |table| table.volatile_len() as u64));
                }
            }
        }
        &self.counts.tree
    }

    pub(super) fn volatile_counts(&mut self) -> &Fenwick {
        if self.counts.volatile.is_none() {
            self.counts.stale.fill(u64::MAX);
            self.counts.volatile = Some(Fenwick::new(SLOTS));
        }
        self.counts();
        self.counts.volatile.get_or_insert_with(|| Fenwick::new(SLOTS))
    }
}
