//! Copies slots incrementally while they are being written, for atomic slot migration.
//!
//! Keys are visited in the order of slot and hash, in all databases together. A write to a key that
//! has been copied must be forwarded; any other write is part of the later copy. Unlike a snapshot,
//! this needs nothing from the write path, and can run concurrently with a save.

use crate::keyspace::{DbSlot, Keyspace};
use crate::snapshot::Records;
use std::collections::BTreeSet;
use wire::bus::SlotSet;

/// A step ends after this many buckets or empty slots.
const STEP_BUCKETS: u32 = 32;
/// Or after this many bytes.
const STEP_BYTES: usize = 16 << 10;

/// The progress of a copy.
pub struct SlotCopy {
    slots: SlotSet,
    /// The slots that are not complete, last first.
    remaining: Vec<u16>,
    /// The lowest hash in the current slot that has not been visited.
    position: u64,
    /// Keys of the current slot that were copied before their turn.
    early: BTreeSet<Vec<u8>>,
}

impl SlotCopy {
    /// Starts a copy of these slots.
    pub fn new(slots: SlotSet) -> Self {
        let mut remaining: Vec<u16> = slots.iter().collect();
        remaining.reverse();
        SlotCopy { slots, remaining, position: 0, early: BTreeSet::new() }
    }

    /// The number of slots that are not complete.
    pub fn remaining(&self) -> usize {
        self.remaining.len()
    }

    /// Whether a part of a slot has been copied, so that [`SlotCopy::gather`] is needed.
    pub fn is_within_slot(&self) -> bool {
        self.position != 0
    }

    /// Whether a key has been copied, or would have been if it had existed.
    pub fn covers(&self, keyspace: &Keyspace, key: &[u8]) -> bool {
        let slot = wire::slot::slot(key);
        match self.remaining.last() {
            Some(current) if *current == slot => {
                keyspace.hash(key).0 < self.position || self.early.contains(key)
            }
            current => self.slots.contains(slot) && current.is_none_or(|current| slot < *current),
        }
    }

    /// Copies the next keys.
    pub fn advance(&mut self, keyspace: &Keyspace) -> Records {
        let mut records = Records::default();
        for _ in 0..STEP_BUCKETS {
            let Some(slot) = self.remaining.last() else { break };
            self.position = self.copy_bucket(keyspace, *slot, &mut records);
            if self.position == 0 {
                self.remaining.pop();
                self.early.clear();
            }
            if records.footprint() >= STEP_BYTES {
                break;
            }
        }
        records
    }

    /// Copies the keys up to the end of the smallest bucket, and returns that; 0 ends the slot.
    fn copy_bucket(&self, keyspace: &Keyspace, slot: u16, records: &mut Records) -> u64 {
        let (from, tables) = (self.position, keyspace.tables_of(slot));
        let ends = tables.clone().map(|(_, table)| table.scan(from, |_| {}).wrapping_sub(1));
        let last = ends.min().unwrap_or(u64::MAX);
        for (db, table) in tables {
            table.scan(from, |entry| {
                // A larger bucket also holds other keys.
                let is_due = (from, last) == (0, u64::MAX)
                    || (from..=last).contains(&keyspace.hash(entry.key()).0);
                if is_due && !self.early.contains(entry.key()) {
                    records.push(db, entry);
                }
            });
        }
        last.wrapping_add(1)
    }

    /// Copies one key again, whose forwarded writes have been undone.
    pub fn copy_again(keyspace: &Keyspace, db: u32, key: &[u8], records: &mut Records) {
        if let Some(entry) = keyspace.find(db, key) {
            records.push(db, entry);
        }
    }

    /// Call this before a command writes several keys. If only some of them are covered, copies the
    /// others, so that the command can be forwarded.
    pub fn gather(&mut self, keyspace: &Keyspace, keys: &[&[u8]]) -> Records {
        let mut records = Records::default();
        let Some(slot) = self.remaining.last().copied() else { return records };
        if keys.iter().any(|key| self.covers(keyspace, key)) {
            for key in keys.iter().filter(|key| wire::slot::slot(key) == slot) {
                if !self.covers(keyspace, key) {
                    self.early.insert(key.to_vec());
                    for db in 0..keyspace.databases() {
                        let entry = keyspace.get(DbSlot::new(db, slot), keyspace.hash(key), key);
                        entry.map(|entry| records.push(db, entry));
                    }
                }
            }
        }
        records
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::random::Random;
    use crate::value::NewEntryValue;

    fn key(number: u64) -> Vec<u8> {
        format!("{{a}}{number}").into_bytes()
    }

    fn write(keyspace: &mut Keyspace, key: &[u8], exists: bool) {
        let (db_slot, hash) = (DbSlot::new(0, wire::slot::slot(key)), keyspace.hash(key));
        let mut edit = keyspace.edit(db_slot, hash, key);
        if exists {
            edit.put(NewEntryValue::Int(1), None);
        } else {
            edit.remove();
        }
    }

    #[test]
    fn each_key_is_copied_or_forwarded_once_while_the_table_grows_and_shrinks() {
        for (seed, grows) in [(1, true), (2, false)] {
            let (mut keyspace, mut random) = (Keyspace::new(1, true, [7; 16]), Random::new(seed));
            let mut source: BTreeSet<Vec<u8>> = (0..20_000).map(key).collect();
            for key in &source {
                write(&mut keyspace, key, true);
            }
            write(&mut keyspace, b"{b}", true);
            let mut copy = SlotCopy::new([0, wire::slot::slot(b"a"), 16_383].into_iter().collect());
            let mut target = BTreeSet::new();
            let receive = |records: Records, target: &mut BTreeSet<Vec<u8>>| {
                for record in records.iter() {
                    assert!(target.insert(record.key.to_vec()));
                }
            };
            while copy.remaining() > 0 {
                receive(copy.advance(&keyspace), &mut target);
                for _ in 0..if grows { 100 } else { 1500 } {
                    let keys =
                        [(); 2].map(|()| key(random.below(if grows { 90_000 } else { 20_000 })));
                    let keys = [&keys[0][..], &keys[1]];
                    let keys = &keys[..1 + usize::from(random.below(10) == 0)];
                    receive(copy.gather(&keyspace, keys), &mut target);
                    let is_forwarded = copy.covers(&keyspace, keys[0]);
                    for key in keys {
                        write(&mut keyspace, key, grows);
                        let sets = [Some(&mut source), is_forwarded.then_some(&mut target)];
                        for set in sets.into_iter().flatten() {
                            if grows {
                                set.insert(key.to_vec());
                            } else {
                                set.remove(*key);
                            }
                        }
                    }
                }
                keyspace.shrink(1000, true);
            }
            assert!(source == target && !source.is_empty());
            assert!(!copy.covers(&keyspace, b"{b}"));
        }
    }

    #[test]
    fn a_hidden_slot_is_not_counted_or_sampled_but_is_not_empty() {
        let mut keyspace = Keyspace::new(1, true, [7; 16]);
        write(&mut keyspace, b"a", true);
        assert_eq!(keyspace.count(0), 1);
        keyspace.hide([wire::slot::slot(b"a")].into_iter().collect());
        assert_eq!((keyspace.count(0), keyspace.len(0), keyspace.is_empty()), (0, 0, false));
        assert!(keyspace.random(0).is_none());
        keyspace.hide(SlotSet::default());
        assert_eq!((keyspace.count(0), keyspace.len(0)), (1, 1));
    }
}
