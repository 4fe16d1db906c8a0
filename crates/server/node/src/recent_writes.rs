//! Tracks the batch of each key's last write, so that a read waits only for the fsync or the commit
//! that it depends on.

use store::command::Request;
use store::keyspace::Keyspace;
use store::table::Hash;
use wire::command::{self, Command};

/// The number of hash buckets. A collision only causes an unnecessary wait.
const BUCKETS: usize = 4096;

/// The batch numbers of the most recent writes.
pub(crate) struct RecentWrites {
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
    pub(crate) fn note(&mut self, key: Option<Hash>, batch: u64) {
        match key {
            Some(hash) => self.buckets[hash.index(BUCKETS)] = batch,
            None => self.any = batch,
        }
        self.latest = batch;
    }

    /// The batch of the last write to a key, or to any of them.
    #[inline]
    pub(crate) fn batch(&self, key: Option<Hash>) -> u64 {
        key.map_or(self.latest, |hash| self.buckets[hash.index(BUCKETS)].max(self.any))
    }

    /// The batch of the last write that a request may have read.
    #[inline]
    pub(crate) fn batch_read(
        &self,
        spec: &Command,
        request: &Request<'_>,
        keyspace: &Keyspace,
    ) -> u64 {
        if spec.one_key {
            return self.batch(Some(request.hash));
        }
        // The BY and GET patterns of SORT name further keys.
        if matches!(spec.id, command::CommandId::Sort | command::CommandId::SortRo) {
            return self.latest;
        }
        let keys = command::key_positions(spec, request.args);
        let keys = keys.into_iter().filter_map(|key| request.args.get(key.index));
        let batches = keys.map(|key| self.batch(Some(keyspace.hash(key))));
        // A command without key arguments may have seen any key.
        batches.max().unwrap_or(self.latest)
    }
}
