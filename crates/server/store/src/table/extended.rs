//! The index of a table's values that have state beyond RDB version 10, which may also expire
//! piece by piece: hashes with field expiries, and streams with Redis 8's additions.

use super::segment::{MAX_PROBE, home, tag};
use super::{EntryRef, Hash, Table};
use crate::value::{Extension, Extensions, Tracking};
use std::collections::BTreeSet;

#[derive(Default)]
pub(super) struct ExtendedValues {
    hashes: usize,
    streams: usize,
    /// When a part of a value expires next, and the hash of its key.
    due: BTreeSet<(u64, u64)>,
}

impl ExtendedValues {
    fn count(&mut self, extension: Extension) -> &mut usize {
        match extension {
            Extension::FieldExpiry => &mut self.hashes,
            Extension::StreamState => &mut self.streams,
        }
    }
}

impl Table {
    /// Updates the index after the value of the key with this hash has changed.
    #[inline]
    pub(super) fn track(&mut self, hash: Hash, before: Option<Tracking>, after: Option<Tracking>) {
        if before != after {
            self.retrack(hash, before, after);
        }
    }

    #[cold]
    fn retrack(&mut self, hash: Hash, before: Option<Tracking>, after: Option<Tracking>) {
        let index = self.extended.get_or_insert_default();
        if let Some(Tracking { extension, due }) = before {
            *index.count(extension) -= 1;
            if let Some(at) = due {
                index.due.remove(&(at, hash.0));
            }
        }
        if let Some(Tracking { extension, due }) = after {
            *index.count(extension) += 1;
            index.due.extend(due.map(|at| (at, hash.0)));
        }
        if index.hashes + index.streams == 0 {
            self.extended = None;
        }
    }

    /// The number of hashes with field expiries.
    pub fn expiring_hashes(&self) -> usize {
        self.extended.as_ref().map_or(0, |index| index.hashes)
    }

    /// The extensions that its values use.
    pub(crate) fn extensions(&self) -> Extensions {
        let stream_state = self.extended.as_ref().is_some_and(|index| index.streams > 0);
        Extensions { field_expiry: self.expiring_hashes() > 0, stream_state }
    }

    /// Approximate bytes of the index.
    pub(super) fn extended_overhead(&self) -> usize {
        // The nodes of a B-tree are about two thirds full.
        self.extended.as_ref().map_or(0, |index| index.due.len() * size_of::<(u64, u64)>() * 3 / 2)
    }

    /// The entry whose value has the part that expired first, if that was before `now`.
    pub(crate) fn first_due(&self, now: u64) -> Option<EntryRef<'_>> {
        let (_, hash) = *self.extended.as_ref()?.due.first().filter(|(at, _)| *at < now)?;
        let segment = self.segment(hash);
        let first = home(hash, segment.depth(), self.bits);
        let buckets = (0..MAX_PROBE).map(|step| (first + step) & ((1 << self.bits) - 1));
        let mut entries = buckets.map(|index| self.bucket(segment, index)).flat_map(|bucket| {
            bucket.matches(tag(hash)).filter_map(|lane| bucket.entry(lane)).map(EntryRef::new)
        });
        entries.find(|entry| self.hasher.hash(entry.key()).0 == hash)
    }
}
