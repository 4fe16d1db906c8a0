//! Deletes the keys of slots: Valkey's CLUSTER FLUSHSLOT and Redis's TRIMSLOTS.

use super::apply::ApplyError;
use crate::clustering::slot_number;
use crate::node::Node;
use authority::discard::Proof;
use store::effects::Effects;
use store::events::Event;
use store::keyspace::DbSlot;
use store::table::Table;
use wire::bus::SlotSet;
use wire::number;

/// The most keys in one propagated UNLINK.
const KEYS_PER_COMMAND: usize = 512;

impl Node {
    /// Deletes the keys of these slots in all databases, for a command that runs in `selected`.
    pub(crate) fn delete_slots(&mut self, slots: &SlotSet, selected: u32, proof: &Proof) {
        if !self.data.keyspace.is_slotted() {
            return self.delete_slots_outside_cluster(slots);
        }
        let mut current = selected;
        let mut select = |db: u32, effects: &mut Effects| {
            if std::mem::replace(&mut current, db) != db {
                effects.command(0, &[b"SELECT", db.to_string().as_bytes()]);
            }
        };
        for db in 0..self.data.keyspace.databases() {
            for db_slot in slots.iter().map(|slot| DbSlot::new(db, slot)) {
                if self.data.keyspace.table(db_slot).is_some_and(|table| !table.is_empty()) {
                    select(db, &mut self.data.effects);
                }
                self.delete_table(db_slot, proof);
            }
        }
        select(selected, &mut self.data.effects);
    }

    /// That is propagated as UNLINK, which every replica has.
    pub(super) fn delete_table(&mut self, db_slot: DbSlot, proof: &Proof) {
        let (keyspace, effects) = (&self.data.keyspace, &mut self.data.effects);
        let Some(table) = keyspace.table(db_slot) else { return };
        if effects.is_recording() || effects.records_any(Event::DEL.class) {
            for keys in keys_of(table, |_| true).chunks(KEYS_PER_COMMAND) {
                for key in keys {
                    effects.notify(Event::DEL, db_slot.db(), key);
                }
                let mut args = vec![&b"UNLINK"[..]];
                args.extend(keys.iter().map(Vec::as_slice));
                effects.command(keys.len() as u64, &args);
            }
        } else {
            effects.verbatim(table.len() as u64);
        }
        self.data.clear_table(db_slot, proof);
    }

    /// For a server that replicates from a cluster node, or loads the AOF of one.
    fn delete_slots_outside_cluster(&mut self, slots: &SlotSet) {
        let keyspace = &mut self.data.keyspace;
        for db_slot in (0..keyspace.databases()).map(|db| DbSlot::new(db, 0)) {
            let Some(table) = keyspace.table(db_slot) else { continue };
            for key in keys_of(table, |key| slots.contains(wire::slot::slot(key))) {
                keyspace.edit(db_slot, keyspace.hash(&key), &key).remove();
                self.data.effects.notify(Event::DEL, db_slot.db(), &key);
                self.data.changes += 1;
            }
        }
    }

    /// Applies CLUSTER FLUSHSLOT or TRIMSLOTS from the replication stream or the AOF.
    pub(super) fn apply_slot_deletion(&mut self, args: &[&[u8]]) -> Result<(), ApplyError> {
        let slots = match args {
            [_, _, slot, ..] if is_flushslot(args) => {
                slot_number(slot).map(|slot| [slot].into_iter().collect())
            }
            [_, word, count, ends @ ..] if word.eq_ignore_ascii_case(b"ranges") => {
                parse_ranges(count, ends)
            }
            _ => None,
        };
        self.delete_slots(&slots.ok_or(ApplyError::Unsupported)?, 0, &Proof::by_command());
        self.commit(0, args, &[]);
        Ok(())
    }
}

/// Whether the subcommand of a CLUSTER request is FLUSHSLOT.
pub(super) fn is_flushslot(args: &[&[u8]]) -> bool {
    args.get(1).is_some_and(|word| word.eq_ignore_ascii_case(b"flushslot"))
}

/// Parses the number of ranges, and the first and last slot of each.
fn parse_ranges(count: &[u8], ends: &[&[u8]]) -> Option<SlotSet> {
    let ends: Vec<u16> = ends.iter().map(|end| slot_number(end)).collect::<Option<_>>()?;
    let is_complete = number::parse_usize(count)?.checked_mul(2) == Some(ends.len());
    is_complete
        .then(|| ends.as_chunks::<2>().0.iter().flat_map(|range| range[0]..=range[1]).collect())
}

fn keys_of(table: &Table, is_wanted: impl Fn(&[u8]) -> bool) -> Vec<Vec<u8>> {
    let (mut keys, mut position) = (Vec::new(), 0);
    loop {
        position = table.scan(position, |entry| {
            keys.extend(is_wanted(entry.key()).then(|| entry.key().to_vec()));
        });
        if position == 0 {
            return keys;
        }
    }
}
