//! Records changes in the [`UndoLog`], and then keeps or reverses them.
//!
//! Recording can be suspended. The caller must then keep other writers away from the keys that are
//! in the log, and from all keys if the log has a flush or a swap.

use super::{Database, DbSlot, Keyspace, SnapshotTable};
use crate::table::Edit;
use crate::undo_log::{Before, Step, UndoLog};
use std::collections::BTreeSet;
use wire::bus::SlotSet;

impl Keyspace {
    /// Starts, suspends or resumes recording.
    #[inline]
    pub fn record_undo(&mut self, is_on: bool) {
        self.snapshot.record_undo(is_on);
    }

    /// The databases and keys in these slots that [`Keyspace::undo`] restores in its next `steps`
    /// steps. Returns `None` if it restores a whole table.
    pub fn next_undone_keys(
        &mut self,
        steps: usize,
        slots: &SlotSet,
    ) -> Option<BTreeSet<(u32, Vec<u8>)>> {
        let mut keys = BTreeSet::new();
        for step in self.snapshot.undo_log().steps.iter().rev().take(steps) {
            match step {
                Step::Key { db, key, .. } if slots.contains(wire::slot::slot(key)) => {
                    keys.insert((*db, key.to_vec()));
                }
                Step::Flush(db_slot) if slots.contains(db_slot.slot()) => return None,
                Step::Swap(..) => return None,
                Step::Key { .. } | Step::Flush(_) | Step::Indexes(_) => {}
            }
        }
        Some(keys)
    }

    /// Makes the recorded changes final, and returns the old values. Dropping those can be slow if
    /// the log has outlived an event-loop iteration, because it may hold their last references.
    pub fn take_undo_log(&mut self) -> UndoLog {
        self.record_undo(false);
        let mut log = std::mem::take(self.snapshot.undo_log());
        for (index, table) in log.flushed.drain(..).enumerate() {
            self.detach(table, self.unwalked_flush(index));
        }
        log
    }

    /// Reverses up to `steps` changes, the latest first. Returns whether none is left.
    pub fn undo(&mut self, steps: usize) -> bool {
        self.record_undo(false);
        for _ in 0..steps {
            match self.snapshot.undo_log().steps.pop() {
                None => break,
                Some(Step::Key { db, hash, key, before }) => {
                    let slot = if self.is_slotted() { wire::slot::slot(&key) } else { 0 };
                    restore(self.edit(DbSlot::new(db, slot), hash, &key), before);
                }
                Some(Step::Flush(db_slot)) => self.restore_table(db_slot),
                Some(Step::Swap(a, b)) => self.swap(a, b, 0),
                Some(Step::Indexes(definitions)) => self.index_definitions = definitions,
            }
        }
        self.snapshot.undo_log().steps.is_empty()
    }

    /// Puts back the table that was flushed last.
    fn restore_table(&mut self, db_slot: DbSlot) {
        self.forget_indexes(db_slot.db());
        let flushed = &mut self.snapshot.undo_log().flushed;
        let table = Box::new(flushed.pop().expect("each flush has its table"));
        let last = flushed.len();
        if let Some(index) = self.unwalked_flush(last) {
            self.walk[index] = SnapshotTable::Live(db_slot);
        }
        let emptied = match &mut self.databases[db_slot.db() as usize] {
            Database::Single(current) => Some(std::mem::replace(current, table)),
            Database::Slotted(slots) => slots.changing(db_slot.slot()).replace(table),
        };
        self.discarded.extend(emptied.map(|table| *table));
        self.touch_all(db_slot.db(), self.is_slotted().then_some(db_slot.slot()));
    }

    /// The index in `walk` of the table that a flush has removed, if the snapshot still needs it.
    fn unwalked_flush(&self, flush: usize) -> Option<usize> {
        let is_flushed =
            |item: &SnapshotTable| matches!(item, SnapshotTable::InUndoLog(at) if *at == flush);
        self.walk.iter().position(is_flushed)
    }
}

fn restore(mut edit: Edit<'_, '_>, before: Before) {
    match before {
        Before::Missing => _ = edit.remove(),
        Before::Entry(entry) => entry.put(edit),
        Before::Expiry(expires) => _ = edit.set_expires(expires),
        Before::Bytes { at, bytes, string_len } => {
            edit.change_big(|big| {
                big.write(at, &bytes);
                big.truncate(string_len);
            });
        }
    }
}
