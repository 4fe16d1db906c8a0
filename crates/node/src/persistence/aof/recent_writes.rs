//! Tracks the AOF batch of each key's last write, so that a read waits only for the fsync that it
//! depends on.

use store::table::Hash;

/// The number of hash buckets. A collision only causes an unnecessary wait.
const BUCKETS: usize = 4096;

/// The batch numbers of the most recent writes.
pub(super) struct RecentWrites {
    /// The last write to a key in each bucket.
    buckets: Box<[u64; BUCKETS]>,
    /// The last write that may have affected any key.
    any: u64,
    /// The last write of any kind.
    latest: u64,
}

impl Default for RecentWrites {
    fn default() -> Self {
        RecentWrites { buckets: Box::new([0; BUCKETS]), any: 0, latest: 0 }
    }
}

impl RecentWrites {
    /// Records a write to one key, or to any (`None`).
    #[inline]
    pub(super) fn note(&mut self, key: Option<Hash>, batch: u64) {
        match key {
            Some(hash) => self.buckets[hash.index(BUCKETS)] = batch,
            None => self.any = batch,
        }
        self.latest = batch;
    }

    /// The batch of the last write to a key, or to any of them.
    #[inline]
    pub(super) fn batch(&self, key: Option<Hash>) -> u64 {
        key.map_or(self.latest, |hash| self.buckets[hash.index(BUCKETS)].max(self.any))
    }
}
