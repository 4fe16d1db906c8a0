//! Expiry of keys that clients write to a writable replica (`replica-read-only no`).
//!
//! Normally the primary expires keys, but it does not know these, so the replica removes them
//! itself.

use std::collections::BTreeSet;
use store::keyspace::{DbSlot, Keyspace};
use wire::command::{self, Command};
use wire::slot::slot;

/// The most keys that are tracked.
const MAX_KEYS: usize = 100_000;
/// Keys examined per cycle.
const KEYS_PER_CYCLE: usize = 64;

/// The locally written keys that have a TTL.
#[derive(Default)]
pub(crate) struct LocalKeys {
    keys: BTreeSet<(u32, Vec<u8>)>,
    /// The key at which the next cycle starts.
    next: (u32, Vec<u8>),
}

impl LocalKeys {
    /// Records the keys with a TTL that a client's command has written.
    #[cold]
    pub(crate) fn remember(
        &mut self,
        spec: &Command,
        db: u32,
        args: &[&[u8]],
        keyspace: &Keyspace,
    ) {
        for key in command::key_positions(spec, args) {
            let Some(key) = args.get(key.index) else { continue };
            let entry = keyspace.find(db, key);
            let volatile = entry.is_some_and(|entry| entry.expires().is_some());
            if volatile && self.keys.len() < MAX_KEYS {
                self.keys.insert((db, key.to_vec()));
            }
        }
    }

    /// Runs one expiry cycle and returns the removed keys. Stops tracking keys that have no TTL any
    /// more.
    pub(crate) fn expire(&mut self, keyspace: &mut Keyspace, now: u64) -> Vec<(u32, Vec<u8>)> {
        let from = std::mem::take(&mut self.next);
        let some: Vec<_> = self.keys.range(from..).take(KEYS_PER_CYCLE).cloned().collect();
        if some.len() == KEYS_PER_CYCLE
            && let Some(last) = some.last()
        {
            self.next = last.clone();
        }
        let mut removed = Vec::new();
        for (db, key) in some {
            let entry = keyspace.find(db, &key);
            let at = entry.and_then(|entry| entry.expires());
            if at.is_some_and(|at| at >= now) {
                continue;
            }
            let db_slot = DbSlot::new(db, if keyspace.is_slotted() { slot(&key) } else { 0 });
            let hash = keyspace.hash(&key);
            if at.is_some()
                && let Some(mut edit) = keyspace.edit_existing(db_slot, hash, &key)
            {
                edit.remove();
                removed.push((db, key.clone()));
            }
            self.keys.remove(&(db, key));
        }
        removed
    }

    /// Stops tracking after a promotion: a primary expires all keys.
    pub(crate) fn forget(&mut self) {
        self.keys.clear();
    }

    /// Returns the number of tracked keys.
    pub(crate) fn len(&self) -> usize {
        self.keys.len()
    }
}
