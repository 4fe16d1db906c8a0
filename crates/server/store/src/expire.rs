//! Active expiry: finds and deletes expired keys and hash fields that no client accesses.

use crate::hash::ExpiringRef;
use crate::keyspace::{DbSlot, Keyspace};
use crate::table::Table;
use crate::value::Large;
use wire::slot::SLOTS;

/// Keys looked at in one unit of work.
const SAMPLE: u64 = 20;
/// Hash fields or idempotent IDs removed in one unit of work.
const PARTS: usize = 20;
/// Tables without anything to expire that count as one unit of work.
const SKIPS: u32 = 64;

/// What [`Keyspace::expire_cycle`] did.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ExpireCycle {
    /// Keys removed.
    pub expired: u64,
    /// Keys looked at.
    pub sampled: u64,
    /// Whether the work budget ran out while over 10% of the last sample had expired.
    pub more: bool,
}

/// What active expiry has removed from a key.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Reclaimed {
    /// The key itself.
    Key,
    /// These fields of a hash.
    Fields {
        /// Their names.
        fields: Vec<Vec<u8>>,
        /// They were the last ones, so the key is gone.
        was_emptied: bool,
    },
}

/// Keys looked at for `avg_ttl`.
const TTL_SAMPLE: usize = 64;

impl Keyspace {
    /// `avg_ttl`: the mean time to live in milliseconds, of evenly spaced keys that have one.
    pub fn average_ttl(&self, db: u32, now: u64) -> u64 {
        let step = self.volatile_len(db).div_ceil(TTL_SAMPLE).max(1);
        let (mut index, mut sum, mut count) = (0, 0, 0);
        for (_, table) in self.visible_tables(db) {
            while index < table.volatile_len() {
                let entry = table.random_volatile(number_of(index as u64, table));
                if let Some(ttl) = entry.and_then(|entry| entry.expires()?.checked_sub(now)) {
                    (sum, count) = (sum + u128::from(ttl), count + 1);
                }
                index += step;
            }
            index -= table.volatile_len();
        }
        sum.checked_div(count).unwrap_or(0) as u64
    }

    /// Samples keys with a TTL, table by table, and deletes expired keys and fields. Calls `gone`
    /// for each, for statistics and propagation. Stays on a table while over 10% of a sample had
    /// expired. Stops after `units` samples or one pass over all tables; the next call resumes
    /// there.
    ///
    /// Primary only: a replica waits for the primary's DEL.
    pub fn expire_cycle(
        &mut self,
        now: u64,
        mut units: u32,
        mut gone: impl FnMut(DbSlot, &[u8], Reclaimed),
    ) -> ExpireCycle {
        let slots = if self.is_slotted() { SLOTS as u32 } else { 1 };
        let (mut tables, mut skips) = (u64::from(self.databases()) * u64::from(slots), 0);
        let mut cycle = ExpireCycle::default();
        let mut key = Vec::new();
        while units > 0 && tables > 0 {
            let db_slot = self.cycle;
            let vacant = self.vacant(db_slot).min(SKIPS - skips % SKIPS).min(tables as u32);
            if vacant > 0 {
                skips += vacant;
                units -= u32::from(skips % SKIPS == 0);
                tables -= u64::from(vacant);
                cycle.more = false;
                let last = DbSlot::new(db_slot.db(), db_slot.slot() + vacant as u16 - 1);
                self.cycle = next(last, slots, self.databases());
                continue;
            }
            let len = self.visible_table(db_slot).map_or(0, |table| table.volatile_len() as u64);
            let sample = len.min(SAMPLE);
            let mut due = 0;
            for turn in (0..sample).rev() {
                let random = self.random.number();
                let Some(table) = self.table(db_slot) else { break };
                let number = if len <= SAMPLE { number_of(turn, table) } else { random };
                if sampled_due(table, number, now, &mut key) {
                    let hash = self.hash(&key);
                    self.edit(db_slot, hash, &key).remove();
                    gone(db_slot, &key, Reclaimed::Key);
                    due += 1;
                }
            }
            cycle.expired += due;
            cycle.sampled += sample;
            let parts = self.expire_parts(db_slot, now, &mut gone);
            cycle.more = due * 10 > sample || parts >= PARTS;
            if sample > 0 || parts > 0 {
                units -= 1;
            } else {
                skips += 1;
                units -= u32::from(skips % SKIPS == 0);
            }
            if !cycle.more {
                tables -= 1;
                self.cycle = next(db_slot, slots, self.databases());
            }
        }
        cycle
    }

    /// Removes up to [`PARTS`] expired parts of a table's values, and returns their number.
    fn expire_parts(
        &mut self,
        db_slot: DbSlot,
        now: u64,
        gone: &mut impl FnMut(DbSlot, &[u8], Reclaimed),
    ) -> usize {
        let (hasher, mut removed) = (self.hasher(), 0);
        while removed < PARTS
            && let Some(entry) = self.visible_table(db_slot).and_then(|table| table.first_due(now))
        {
            let (key, most) = (entry.key().to_vec(), PARTS - removed);
            let hash = ExpiringRef::of(entry.view());
            let fields = hash.map_or(Vec::new(), |hash| hash.expired(now, most));
            let mut edit = self.edit(db_slot, hasher.hash(&key), &key);
            if fields.is_empty() {
                // Replicas expire idempotent IDs by themselves.
                removed += edit
                    .change_large_unwatched(|large| match large {
                        Large::Stream(stream) => stream.expire_idempotent_ids(now, most),
                        _ => 0,
                    })
                    .unwrap_or(0)
                    .max(1);
                continue;
            }
            for field in &fields {
                crate::hash::remove(&mut edit, hasher, field);
            }
            removed += fields.len();
            gone(db_slot, &key, Reclaimed::Fields { fields, was_emptied: edit.entry().is_none() });
        }
        removed
    }
}

/// Returns the smallest random number that selects `index`. A sample of all keys visits them last
/// to first, because a removal moves the last key into the gap.
fn number_of(index: u64, table: &Table) -> u64 {
    (u128::from(index) << 64).div_ceil(table.volatile_len() as u128) as u64
}

/// Samples a key. If it has expired, copies it to `key` and returns true.
fn sampled_due(table: &Table, number: u64, now: u64, key: &mut Vec<u8>) -> bool {
    let Some(entry) = table.random_volatile(number) else { return false };
    let due = entry.expires().is_some_and(|at| at < now);
    if due {
        key.clear();
        key.extend_from_slice(entry.key());
    }
    due
}

/// Returns the next table, wrapping around after the last database.
pub(crate) fn next(db_slot: DbSlot, slots: u32, databases: u32) -> DbSlot {
    let slot = u32::from(db_slot.slot()) + 1;
    if slot < slots {
        return DbSlot::new(db_slot.db(), slot as u16);
    }
    DbSlot::new((db_slot.db() + 1) % databases, 0)
}
