//! Copy-on-write accounting: memory of large collections that only a snapshot keeps alive.
//!
//! A snapshot shares a collection by cloning its root. Its exclusive share grows when a write
//! copies shared nodes or the key is deleted, and is released once the collection is encoded, which
//! may be long after the traversal. Memory also shared through COPY is counted as the snapshot's.

/// Byte counters for the running snapshot.
#[derive(Default, Debug)]
pub(crate) struct CowAccounting {
    /// Collections captured and not yet released.
    open: usize,
    /// Bytes of which the keyspace has made copies.
    copied: usize,
    /// Bytes of collections removed from the keyspace.
    orphaned: usize,
}

impl CowAccounting {
    /// Records that a collection was captured.
    pub(crate) fn open(&mut self) {
        self.open += 1;
    }

    /// Records that a write copied `bytes` of shared nodes.
    #[inline]
    pub(crate) fn note_copied(&mut self, bytes: usize) {
        if self.open > 0 {
            self.copied += bytes;
        }
    }

    /// Records that `bytes` of a deleted collection remain allocated.
    pub(crate) fn note_orphaned(&mut self, bytes: usize) {
        if self.open > 0 {
            self.orphaned += bytes;
        }
    }

    /// Records that `count` collections were released, freeing `freed` bytes.
    pub(crate) fn close(&mut self, count: usize, freed: usize) {
        self.open = self.open.saturating_sub(count);
        if self.open == 0 {
            // The keyspace may have released nodes between counting and freeing; reset the drift.
            *self = CowAccounting::default();
            return;
        }
        let copied = freed.min(self.copied);
        self.copied -= copied;
        self.orphaned = self.orphaned.saturating_sub(freed - copied);
    }

    /// Returns the bytes retained because of writes.
    pub(crate) fn copied(&self) -> usize {
        self.copied
    }

    /// Returns the bytes retained for deleted keys.
    pub(crate) fn orphaned(&self) -> usize {
        self.orphaned
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accounting_resets_when_the_last_snapshot_ends() {
        let mut loans = CowAccounting::default();
        loans.note_copied(5);
        assert_eq!(loans.copied(), 0, "nothing is shared");
        loans.open();
        loans.open();
        loans.note_copied(100);
        loans.note_orphaned(1000);
        loans.close(1, 300);
        assert_eq!((loans.copied(), loans.orphaned()), (0, 800));
        loans.note_copied(7);
        loans.close(1, 800);
        assert_eq!((loans.copied(), loans.orphaned()), (0, 0));
    }
}
