//! Lazy freeing: large collections are slow to drop, so a background thread frees them.

use crate::value::Large;
use std::any::Any;

/// Collections waiting to be freed.
#[derive(Default, Debug)]
pub struct LazyFreeQueue {
    /// Collections removed from the keyspace. A snapshot may still share them.
    orphans: Vec<Large>,
    /// Size of `orphans` in bytes.
    bytes: usize,
    /// Clones from an aborted snapshot. Most of their memory is still shared with live keys.
    clones: Vec<Large>,
    /// Indexes and cursors, which no snapshot shares, and their size in bytes.
    derived: Vec<Box<dyn Any + Send>>,
    derived_bytes: usize,
}

impl LazyFreeQueue {
    /// Queues a collection removed from the keyspace.
    pub(crate) fn push(&mut self, large: Large) {
        self.bytes += large.footprint();
        self.orphans.push(large);
    }

    /// Queues the clones of an aborted snapshot.
    pub(crate) fn push_shared(&mut self, clones: impl IntoIterator<Item = Large>) {
        self.clones.extend(clones);
    }

    /// Queues something that was derived from the keys.
    pub(crate) fn push_derived(&mut self, bytes: usize, derived: impl Any + Send) {
        self.derived_bytes += bytes;
        self.derived.push(Box::new(derived));
    }

    /// Takes over the contents of another queue.
    pub(crate) fn append(&mut self, other: LazyFreeQueue) {
        self.orphans.extend(other.orphans);
        self.bytes += other.bytes;
        self.clones.extend(other.clones);
        self.derived.extend(other.derived);
        self.derived_bytes += other.derived_bytes;
    }

    /// Whether the queue is empty.
    pub fn is_empty(&self) -> bool {
        self.orphans.is_empty() && self.clones.is_empty() && self.derived.is_empty()
    }

    /// Returns the bytes of the queued collections and indexes that were removed from the keyspace.
    pub fn bytes(&self) -> usize {
        self.bytes + self.derived_bytes
    }

    /// Frees everything, calling `pause` periodically. Returns how many of [`LazyFreeQueue::bytes`]
    /// stay allocated because they are shared.
    pub fn free(self, pause: &mut dyn FnMut()) -> usize {
        // An index may share the documents among the orphans.
        drop(self.derived);
        for clone in self.clones {
            clone.free(pause);
        }
        let freed: usize = self.orphans.into_iter().map(|orphan| orphan.free(pause)).sum();
        self.bytes.saturating_sub(freed)
    }
}
