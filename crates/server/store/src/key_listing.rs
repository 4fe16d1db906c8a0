//! The reply to KEYS, or to a SCAN of all keys, built in steps while other commands change the
//! keyspace.
//!
//! It has the keys of the instant at which it began. The walk follows the order of the slots and
//! hashes. A key that is about to change ahead of the walk is listed then, and skipped later.

use crate::command::{Expired, is_expired};
use crate::frozen_read::{PART_BYTES, SplicedReply};
use crate::keyspace::{DbSlot, Keyspace};
use crate::table::{EntryRef, Hash};
use machine::Splice;
use std::collections::BTreeSet;
use std::sync::Arc;
use wire::bus::SlotSet;
use wire::glob;
use wire::reply::{Protocol, Reply};
use wire::slot::SLOTS;

/// A place in the order of the walk.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
struct Position {
    slot: usize,
    hash: u64,
}

/// A KEYS command in progress.
pub struct KeyListing {
    db: u32,
    /// In cluster mode, the slots that were not listed at the start.
    unlisted: Option<SlotSet>,
    /// The walk has passed all keys before this position.
    next: Position,
    /// The matching keys that have changed ahead of the walk.
    changed: BTreeSet<(Position, Vec<u8>)>,
    changed_bytes: usize,
    found: FoundKeys,
    /// Whether the reply begins with a cursor.
    is_scan: bool,
}

/// Selects keys, and encodes them.
struct FoundKeys {
    /// `None` matches every key.
    pattern: Option<Vec<u8>>,
    /// The name of the only type to list.
    kind: Option<Vec<u8>>,
    now: u64,
    expired: Expired,
    count: usize,
    parts: Vec<Splice>,
    parts_bytes: usize,
    tail: Vec<u8>,
}

impl KeyListing {
    /// Begins to list the keys of a database that match a pattern, and have not expired at `now`.
    pub fn new(keyspace: &Keyspace, db: u32, pattern: &[u8], now: u64, expired: Expired) -> Self {
        let pattern = (pattern != b"*").then(|| pattern.to_vec());
        KeyListing {
            db,
            unlisted: keyspace.unlisted_slots(),
            next: Position::default(),
            changed: BTreeSet::new(),
            changed_bytes: 0,
            found: FoundKeys {
                pattern,
                kind: None,
                now,
                expired,
                count: 0,
                parts: vec![],
                parts_bytes: 0,
                tail: vec![],
            },
            is_scan: false,
        }
    }

    /// Makes it reply as a SCAN with this TYPE does at its end.
    pub(crate) fn for_scan(mut self, kind: Option<&[u8]>) -> Self {
        self.is_scan = true;
        self.found.kind = kind.map(<[u8]>::to_vec);
        self
    }

    /// Whether the walk has passed all keys.
    pub fn is_complete(&self) -> bool {
        self.next.slot >= if self.unlisted.is_some() { SLOTS } else { 1 }
    }

    /// The memory that it has taken.
    pub(crate) fn bytes(&self) -> usize {
        self.changed_bytes + self.found.parts_bytes + self.found.tail.capacity()
    }

    fn is_listed(&self, slot: usize) -> bool {
        self.unlisted.as_ref().is_none_or(|unlisted| !unlisted.contains(slot as u16))
    }

    /// Continues the walk for about this many keys.
    pub(crate) fn advance(&mut self, keyspace: &Keyspace, mut keys_left: usize) {
        while keys_left > 0 && !self.is_complete() {
            let Position { slot, hash } = self.next;
            let db_slot = DbSlot::new(self.db, slot as u16);
            let Some(table) = keyspace.table(db_slot).filter(|_| self.is_listed(slot)) else {
                let vacant = keyspace.vacant(db_slot).max(1) as usize;
                self.next = Position { slot: slot + vacant, hash: 0 };
                continue;
            };
            self.next = match table.segment_end(hash) {
                Some(hash) => Position { slot, hash },
                None => Position { slot: slot + 1, hash: 0 },
            };
            let passed = self.changed.extract_if(..(self.next, Vec::new()), |_| true);
            let passed = BTreeSet::from_iter(passed.map(|(_, key)| key));
            self.changed_bytes -= passed.iter().map(|key| changed_bytes(key)).sum::<usize>();
            table.each_in_segment(hash, |entry| {
                keys_left = keys_left.saturating_sub(1);
                if self.found.matches(entry.key()) && !passed.contains(entry.key()) {
                    self.found.add(entry);
                }
            });
        }
    }

    /// A key is about to be added, changed or removed.
    #[cold]
    pub(crate) fn on_change(&mut self, db: u32, hash: Hash, key: &[u8], old: Option<EntryRef<'_>>) {
        let slot = if self.unlisted.is_some() { usize::from(wire::slot::slot(key)) } else { 0 };
        let position = Position { slot, hash: hash.0 };
        let is_ahead = db == self.db && position >= self.next && self.is_listed(slot);
        if is_ahead && self.found.matches(key) && self.changed.insert((position, key.to_vec())) {
            self.changed_bytes += changed_bytes(key);
            if let Some(entry) = old {
                self.found.add(entry);
            }
        }
    }

    /// The reply of a complete listing.
    pub fn into_reply(self) -> SplicedReply {
        let mut found = self.found;
        found.end_part();
        let mut head = Vec::new();
        let mut reply = Reply::new(&mut head, Protocol::Resp2);
        if self.is_scan {
            reply.array(2);
            reply.bulk(b"0");
        }
        reply.array(found.count);
        SplicedReply { head, parts: found.parts }
    }
}

/// The memory of a changed key. The nodes of the tree may be half empty.
fn changed_bytes(key: &[u8]) -> usize {
    2 * size_of::<(Position, Vec<u8>)>() + key.len()
}

impl FoundKeys {
    #[inline]
    fn matches(&self, key: &[u8]) -> bool {
        self.pattern.as_ref().is_none_or(|pattern| glob::matches(pattern, key))
    }

    #[inline]
    fn add(&mut self, entry: EntryRef<'_>) {
        let is_other =
            |kind: &Vec<u8>| !kind.eq_ignore_ascii_case(entry.view().type_name().as_bytes());
        if is_expired(entry, self.now, self.expired) || self.kind.as_ref().is_some_and(is_other) {
            return;
        }
        Reply::new(&mut self.tail, Protocol::Resp2).bulk(entry.key());
        self.count += 1;
        if self.tail.len() >= PART_BYTES {
            self.end_part();
        }
    }

    fn end_part(&mut self) {
        if !self.tail.is_empty() {
            let (bytes, range) = (Arc::from(&self.tail[..]), 0..self.tail.len());
            self.parts.push(Splice { at: 0, bytes, range });
            self.parts_bytes += self.tail.len();
            self.tail.clear();
        }
    }
}
