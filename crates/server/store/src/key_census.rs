//! Adds up the memory of all keys by their prefix, a few keys at a time.

use crate::keyspace::{DbSlot, Keyspace};
use crate::table::EntryRef;
use std::collections::BTreeMap;
use wire::slot::SLOTS;

/// A key of this size is counted under its own name.
const LARGE_KEY_BYTES: usize = 1 << 20;
/// Further prefixes, and longer ones, count as [`OTHER_KEYS`].
const MAX_PREFIXES: usize = 1024;
const MAX_PREFIX_LEN: usize = 64;
const OTHER_KEYS: &[u8] = b"*";

/// Bytes by pattern: `prefix:*`, the name of a large key, or `*` for all other keys.
pub type PrefixSizes = BTreeMap<Vec<u8>, u64>;

/// One pass over the keyspace. Keys that change meanwhile count as they are when it reaches them.
#[derive(Default)]
pub struct KeyCensus {
    db: u32,
    slot: usize,
    hash: u64,
    sizes: PrefixSizes,
    pattern: Vec<u8>,
}

impl KeyCensus {
    /// Counts about this many keys. Returns the result at the end of the pass.
    pub fn advance(&mut self, keyspace: &Keyspace, mut keys_left: usize) -> Option<PrefixSizes> {
        let slots = if keyspace.is_slotted() { SLOTS } else { 1 };
        while self.db < keyspace.databases() {
            if keys_left == 0 {
                return None;
            }
            let db_slot = DbSlot::new(self.db, self.slot as u16);
            let segment_end = keyspace.table(db_slot).and_then(|table| {
                table.each_in_segment(self.hash, |entry| {
                    keys_left = keys_left.saturating_sub(1);
                    self.add(entry);
                });
                table.segment_end(self.hash)
            });
            self.hash = segment_end.unwrap_or(0);
            if segment_end.is_none() {
                self.slot += keyspace.vacant(db_slot).max(1) as usize;
            }
            if self.slot >= slots {
                self.db += 1;
                self.slot = 0;
            }
        }
        Some(std::mem::take(self).sizes)
    }

    fn add(&mut self, entry: EntryRef<'_>) {
        let (key, bytes) = (entry.key(), entry.footprint());
        let head = &key[..key.len().min(MAX_PREFIX_LEN)];
        self.pattern.clear();
        if bytes >= LARGE_KEY_BYTES {
            self.pattern.extend_from_slice(head);
        } else if let Some(end) = head.iter().position(|byte| *byte == b':') {
            self.pattern.extend_from_slice(&head[..=end]);
            self.pattern.push(b'*');
        }
        if let Some(size) = self.sizes.get_mut(&self.pattern) {
            *size += bytes as u64;
            return;
        }
        let has_room = !self.pattern.is_empty() && self.sizes.len() < MAX_PREFIXES;
        let pattern = if has_room { &self.pattern } else { OTHER_KEYS };
        *self.sizes.entry(pattern.to_vec()).or_default() += bytes as u64;
    }
}
