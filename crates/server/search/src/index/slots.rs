//! The hash slots of an index's documents.
//!
//! During a slot migration, a shard also has the documents of slots that another shard serves. They
//! stay indexed, so that the slots can change their owner at once, and queries leave them out.

use std::collections::BTreeMap;

use roaring::RoaringBitmap;
use wire::bus::SlotSet;
use wire::slot::{SLOTS, slot};

use crate::column::Column;
use crate::{Budget, Error};

/// An entry of `counts`, with its share of a node of the B-tree.
const COUNT_BYTES: usize = 12;

#[derive(Default)]
pub(crate) struct DocumentSlots {
    by_id: Column<u16>,
    /// The number of documents in each slot that has any.
    counts: BTreeMap<u16, u32>,
}

impl DocumentSlots {
    pub(super) fn insert(&mut self, id: u32, key: &[u8]) {
        let slot = slot(key);
        *self.by_id.slot(id) = slot;
        *self.counts.entry(slot).or_default() += 1;
    }

    pub(super) fn remove(&mut self, id: u32) {
        let slot = *self.by_id.slot(id);
        let count = self.counts.get_mut(&slot).expect("the document has been inserted");
        *count -= 1;
        if *count == 0 {
            self.counts.remove(&slot);
        }
    }

    pub(super) fn footprint(&self) -> usize {
        self.by_id.footprint() + self.counts.len() * COUNT_BYTES
    }

    /// Returns whether a document is in one of `slots`.
    pub(crate) fn is_in(&self, id: u32, slots: &SlotSet) -> bool {
        self.by_id.get(id).is_some_and(|&slot| slots.contains(slot))
    }

    /// Returns the number of documents that are in none of `slots`.
    pub(crate) fn count_outside(&self, slots: &SlotSet) -> usize {
        let (mut count, mut gap_start) = (0, 0);
        for (first, last) in slots.runs().chain([(SLOTS as u16, SLOTS as u16)]) {
            count +=
                self.counts.range(gap_start..first).map(|(_, &len)| len as usize).sum::<usize>();
            gap_start = last + 1;
        }
        count
    }

    /// Returns the members of `ids` that are in `slots`, or `None` if all documents are.
    pub(crate) fn select(
        &self,
        ids: &RoaringBitmap,
        slots: &SlotSet,
        budget: &Budget,
    ) -> Result<Option<RoaringBitmap>, Error> {
        if self.count_outside(slots) == 0 {
            return Ok(None);
        }
        budget.spend(ids.len() as usize)?;
        let selected = ids.iter().filter(|&id| self.is_in(id, slots));
        Ok(Some(RoaringBitmap::from_sorted_iter(selected).expect("a set is in ascending order")))
    }
}
