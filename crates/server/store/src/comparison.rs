//! Digests of a range of keys, with which the copies of a shard compare their data.
//!
//! Keys are ordered by database, slot and hash, so a range has the same keys on every server with
//! the same hash seed. Capturing a range is a copy of its records, and the digests are computed on
//! another thread.

mod value_digest;

use crate::functions::Functions;
use crate::indexes::Definitions;
use crate::keyspace::{DbSlot, Keyspace};
use crate::snapshot::Records;
use crate::table::EntryRef;
use std::ops::Range;
use value_digest::{chain, of_bytes, of_record};
use wire::slot::SLOTS;
use wire::words::quote;

/// A place in the order of all keys: the database, the slot and the hash, from the highest bits on.
pub type Position = u128;

/// The position after the last key.
pub const END: Position = Position::MAX;

/// A new range ends after this many keys, or bytes of memory.
const RANGE_KEYS: usize = 4096;
const RANGE_BYTES: usize = 4 << 20;
/// A copy with more keys in a range differs in any case, so the rest is not captured.
const MAX_KEYS: usize = 2 * RANGE_KEYS;
/// A name shows this many bytes of a key.
const NAME_BYTES: usize = 64;

/// The keys of a range at one instant. The first range also has the function libraries and the
/// definitions of the indexes.
pub struct CapturedRange {
    records: Records,
    libraries: Functions,
    indexes: Definitions,
    seed: u64,
}

/// What a copy has in a range.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct RangeDigest {
    /// The digest of everything.
    pub total: u64,
    /// The number of keys, libraries, indexes and aliases.
    pub count: u64,
    /// On request, the digest and the printable name of each.
    pub entries: Vec<(u64, String)>,
}

impl CapturedRange {
    /// Captures the keys from a position on, until there are enough for one step. Returns where the
    /// range ends.
    pub fn starting_at(keyspace: &Keyspace, from: Position) -> (Self, Position) {
        let (mut keys, mut bytes) = (0, 0);
        Self::capture(keyspace, from..END, |entry| {
            let has_room = keys < RANGE_KEYS && bytes < RANGE_BYTES;
            keys += 1;
            bytes += entry.footprint();
            has_room
        })
    }

    /// Captures the range that another copy has chosen.
    pub fn of(keyspace: &Keyspace, range: Range<Position>) -> Self {
        let mut keys = 0;
        let accepts = |_: EntryRef<'_>| {
            keys += 1;
            keys <= MAX_KEYS
        };
        Self::capture(keyspace, range, accepts).0
    }

    /// Also returns the position of the first key that `accepts` has declined, or the range's end.
    fn capture(
        keyspace: &Keyspace,
        range: Range<Position>,
        mut accepts: impl FnMut(EntryRef<'_>) -> bool,
    ) -> (Self, Position) {
        let keyless = || (keyspace.functions.clone(), keyspace.index_definitions.clone());
        let (libraries, indexes) = if range.start == 0 { keyless() } else { Default::default() };
        let seed = keyspace.hasher().fingerprint();
        let mut captured = CapturedRange { records: Records::default(), libraries, indexes, seed };
        let (mut next, mut entries) = (range.start, Vec::new());
        while next < range.end {
            let db = split(next).0.db();
            next = list_segment(keyspace, next, &mut entries);
            for (position, entry) in entries.drain(..).take_while(|(at, _)| *at < range.end) {
                if !accepts(entry) {
                    return (captured, position);
                }
                captured.records.push(db, entry);
            }
        }
        (captured, range.end)
    }

    /// The fingerprint of the hash seed by which the keys were chosen.
    pub fn seed(&self) -> u64 {
        self.seed
    }

    /// Computes the digests. Keys and fields that expired before `cutoff` count as missing, because
    /// a copy may or may not have loaded them. Calls `pause` periodically.
    pub fn digest(mut self, cutoff: u64, lists_keys: bool, pause: &mut dyn FnMut()) -> RangeDigest {
        let mut result = RangeDigest::default();
        let mut add = |digest: u64, name: &dyn Fn() -> String| {
            result.total = result.total.wrapping_add(digest);
            result.count += 1;
            result.entries.extend(lists_keys.then(|| (digest, name())));
        };
        for (name, text) in self.libraries.iter() {
            add(chain(u64::MAX, of_bytes(text)), &|| printable("library ", name));
        }
        for (name, command) in self.indexes.commands() {
            add(chain(u64::MAX, of_bytes(&command)), &|| printable("index ", name));
        }
        for record in self.records.iter() {
            let prefix =
                || if record.db == 0 { String::new() } else { format!("db{} ", record.db) };
            if let Some(digest) = of_record(&record, cutoff, pause) {
                add(digest, &|| printable(&prefix(), record.key));
            }
        }
        self.records.empty(pause);
        result
    }
}

fn printable(prefix: &str, name: &[u8]) -> String {
    let mut text = Vec::from(prefix);
    quote(&name[..name.len().min(NAME_BYTES)], &mut text);
    text.extend_from_slice(if name.len() > NAME_BYTES { b"..." } else { b"" });
    String::from_utf8_lossy(&text).into_owned()
}

fn join(db: u32, slot: usize, hash: u64) -> Position {
    Position::from(db) << 80 | (slot as Position) << 64 | Position::from(hash)
}

fn split(position: Position) -> (DbSlot, u64) {
    (DbSlot::new((position >> 80) as u32, (position >> 64) as u16), position as u64)
}

/// Lists the keys from a position to the end of its segment, in order. Returns the next position.
fn list_segment<'k>(
    keyspace: &'k Keyspace,
    from: Position,
    entries: &mut Vec<(Position, EntryRef<'k>)>,
) -> Position {
    let (db_slot, hash) = split(from);
    let (db, slot) = (db_slot.db(), usize::from(db_slot.slot()));
    if from >= join(keyspace.databases(), 0, 0) {
        return END;
    } else if slot >= if keyspace.is_slotted() { SLOTS } else { 1 } {
        return join(db + 1, 0, 0);
    }
    let Some(table) = keyspace.table(db_slot) else {
        return join(db, slot + keyspace.vacant(db_slot).max(1) as usize, 0);
    };
    table.each_in_segment(hash, |entry| {
        entries.push((join(db, slot, keyspace.hash(entry.key()).0), entry));
    });
    entries.sort_unstable_by_key(|(position, _)| *position);
    table.segment_end(hash).map_or(join(db, slot + 1, 0), |hash| join(db, slot, hash))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::value::NewEntryValue;

    const KEYS: u64 = 10_000;

    fn put(keyspace: &mut Keyspace, number: u64, value: i64) {
        let key = format!("key:{number}").into_bytes();
        let slot = if keyspace.is_slotted() { wire::slot::slot(&key) } else { 0 };
        let (db_slot, hash) = (DbSlot::new(number as u32 % 2 * 2, slot), keyspace.hash(&key));
        keyspace.edit(db_slot, hash, &key).put(NewEntryValue::Int(value), None);
    }

    /// Returns the number of keys, and the names of those that differ.
    fn compare(primary: &Keyspace, replica: &Keyspace) -> (u64, Vec<String>) {
        let (mut from, mut count, mut names) = (0, 0, Vec::new());
        while from != END {
            let (captured, to) = CapturedRange::starting_at(primary, from);
            let own = captured.digest(0, true, &mut || {});
            let other = CapturedRange::of(replica, from..to).digest(0, true, &mut || {});
            assert!(own.count <= RANGE_KEYS as u64);
            assert_eq!(own.total == other.total, own.entries == other.entries);
            let known = std::collections::BTreeSet::from_iter(own.entries);
            let differing = other.entries.into_iter().filter(|entry| !known.contains(entry));
            names.extend(differing.map(|(_, name)| name));
            count += own.count;
            from = to;
        }
        (count, names)
    }

    #[test]
    fn ranges_cover_each_key_once_whatever_the_size_of_the_tables() {
        for is_slotted in [false, true] {
            let [mut primary, mut replica] =
                [(); 2].map(|()| Keyspace::new(4, is_slotted, [3; 16]));
            replica.reserve(0, 200_000);
            for number in 0..KEYS {
                put(&mut primary, number, 1);
                put(&mut replica, KEYS - 1 - number, 1);
            }
            assert_eq!(compare(&primary, &replica), (KEYS, vec![]));
            put(&mut replica, 4, 2);
            put(&mut replica, KEYS + 1, 1);
            assert_eq!(compare(&primary, &replica).1, [r#""key:4""#, r#"db2 "key:10001""#]);
        }
    }
}
