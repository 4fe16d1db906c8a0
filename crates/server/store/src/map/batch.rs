//! Batched map lookups with prefetching.

use super::Map;
use super::leaf::{Lanes, Leaf};
use crate::table::{Hasher, prefetch};

/// Maximum lookups per batch.
pub(crate) const BATCH: usize = 16;

impl Map {
    /// Prefetches for lookups of at most [`BATCH`] hashes.
    pub(crate) fn prefetch_all(&self, hashes: &[u64]) {
        self.candidates(hashes);
    }

    /// Returns the leaf and candidate lanes of each hash, issuing all prefetches before any read.
    fn candidates(&self, hashes: &[u64]) -> [Option<(&Leaf, Lanes)>; BATCH] {
        let mut found = [None; BATCH];
        for (found, hash) in found.iter_mut().zip(hashes) {
            let leaf = self.leaf_of(*hash);
            leaf.prefetch_tags();
            *found = Some((leaf, Lanes::default()));
        }
        for ((leaf, lanes), hash) in found.iter_mut().flatten().zip(hashes) {
            *lanes = leaf.matches(*hash);
            lanes.each().for_each(|lane| prefetch(leaf.start(lane)));
        }
        found
    }

    /// Returns the keys for at most [`BATCH`] hashes, which must all be present.
    ///
    /// Batching matters because lookups in a large map are dominated by cache misses.
    pub(crate) fn keys_of<'m>(&'m self, hashes: &[u64], hasher: &Hasher) -> [&'m [u8]; BATCH] {
        let mut keys = [&[][..]; BATCH];
        let found = self.candidates(hashes).into_iter().flatten();
        for ((key, (leaf, lanes)), hash) in keys.iter_mut().zip(found).zip(hashes) {
            let lane = leaf.find_known_hash(lanes, *hash, |key| hasher.hash(key).0);
            *key = lane.map_or(&[], |lane| leaf.item(lane).key);
        }
        keys
    }
}

impl Leaf {
    /// Prefetches the tags and offsets.
    pub(super) fn prefetch_tags(&self) {
        self.address().into_iter().for_each(prefetch);
    }
}
