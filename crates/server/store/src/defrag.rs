//! Active defragmentation: copies every small allocation of the dataset, a few at a time.
//!
//! The allocator fills its oldest slabs first, so one pass empties the others. That needs no hint
//! about which slabs are sparse, but the caller must bypass the thread cache, which would hand out
//! the addresses that have just been freed.

use crate::keyspace::{DbSlot, Keyspace};
use crate::size_class::MAX_SMALL;
use std::sync::Arc;
use wire::slot::SLOTS;

/// The progress of one pass over the keyspace.
#[derive(Default)]
pub struct DefragPass {
    table: DbSlot,
    position: u64,
    is_traversed: bool,
    /// The keys of the last bucket whose collections have yet to be moved.
    collections: Vec<(DbSlot, Vec<u8>, Cursor)>,
}

/// The counters of INFO.
#[derive(Clone, Copy, Default, Debug)]
pub struct DefragCounts {
    /// Allocations that were moved.
    pub hits: u64,
    /// Allocations that were too large, or shared.
    pub misses: u64,
    /// Keys that were moved.
    pub key_hits: u64,
    /// Keys that were too large.
    pub key_misses: u64,
}

/// A position in a collection, which may have changed since.
#[derive(Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Cursor {
    /// Which of the collection's structures, and a rank or hash prefix in it.
    pub(crate) part: u8,
    pub(crate) at: u64,
}

impl Cursor {
    /// Where to continue after a step in this part, which ended at `next`.
    pub(crate) fn after(self, next: Option<u64>, parts: u8) -> Option<Cursor> {
        let following = (self.part + 1 < parts).then(|| Cursor { part: self.part + 1, at: 0 });
        next.map(|at| Cursor { at, ..self }).or(following)
    }
}

impl DefragCounts {
    /// Counts an allocation, and returns `is_movable`.
    pub(crate) fn count(&mut self, is_movable: bool) -> bool {
        *(if is_movable { &mut self.hits } else { &mut self.misses }) += 1;
        is_movable
    }

    /// Moves a string that nothing else refers to.
    pub(crate) fn relocate(&mut self, bytes: &mut Arc<[u8]>) {
        if self.count(bytes.len() <= MAX_SMALL && Arc::strong_count(bytes) == 1) {
            *bytes = Arc::from(&bytes[..]);
        }
    }
}

impl DefragPass {
    /// Moves up to `units` buckets or nodes of collections. Returns whether the pass is complete.
    pub fn advance(
        &mut self,
        keyspace: &mut Keyspace,
        units: u32,
        counts: &mut DefragCounts,
    ) -> bool {
        for _ in 0..units {
            match self.collections.pop() {
                Some((table, key, cursor)) => {
                    let edit = keyspace.edit_existing(table, keyspace.hash(&key), &key);
                    let next = edit.and_then(|mut edit| {
                        edit.change_large_unwatched(|large| large.defrag(cursor, counts))?
                    });
                    self.collections.extend(next.map(|next| (table, key, next)));
                }
                None if self.is_traversed => return true,
                None => self.move_bucket(keyspace, counts),
            }
        }
        false
    }

    fn move_bucket(&mut self, keyspace: &mut Keyspace, counts: &mut DefragCounts) {
        let (at, collections) = (self.table, &mut self.collections);
        let defer = |key: &[u8]| collections.push((at, key.to_vec(), Cursor::default()));
        let table = keyspace.table_mut(at);
        self.position = table.map_or(0, |table| table.defrag(self.position, counts, defer));
        if self.position == 0 {
            let slots = if keyspace.is_slotted() { SLOTS as u32 } else { 1 };
            let last = at.slot() + keyspace.vacant(at).saturating_sub(1) as u16;
            self.table =
                crate::expire::next(DbSlot::new(at.db(), last), slots, keyspace.databases());
            self.is_traversed = self.table == DbSlot::default();
        }
    }
}
