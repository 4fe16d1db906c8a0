//! The keys that must be looked at again when they, or one of their fields, expire.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

const ENTRY_BYTES: usize = 96;

/// When a key is due, and its name.
pub(crate) type DueKey = (u64, Arc<[u8]>);

/// Keys by the time at which they are due.
#[derive(Default)]
pub(super) struct DueKeys {
    by_key: BTreeMap<Arc<[u8]>, u64>,
    by_time: BTreeSet<DueKey>,
}

impl DueKeys {
    pub(super) fn set(&mut self, key: &Arc<[u8]>, due: Option<u64>) {
        if self.by_key.get(key).copied() == due {
            return;
        }
        self.remove(key);
        if let Some(due) = due {
            self.by_key.insert(Arc::clone(key), due);
            self.by_time.insert((due, Arc::clone(key)));
        }
    }

    pub(super) fn remove(&mut self, key: &[u8]) {
        if let Some((key, due)) = self.by_key.remove_entry(key) {
            self.by_time.remove(&(due, key));
        }
    }

    pub(super) fn earliest(&self) -> Option<u64> {
        self.by_time.first().map(|(due, _)| *due)
    }

    /// Returns the key that follows `last` in the order of time, or else the first.
    pub(super) fn after(&self, last: Option<&DueKey>) -> Option<&DueKey> {
        self.by_time
            .range((last.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded))
            .next()
    }

    pub(super) fn pop(&mut self) -> Option<Vec<u8>> {
        let (_, key) = self.by_time.pop_first()?;
        self.by_key.remove(&key);
        Some(key.to_vec())
    }

    pub(super) fn footprint(&self) -> usize {
        self.by_key.len() * ENTRY_BYTES
    }
}
