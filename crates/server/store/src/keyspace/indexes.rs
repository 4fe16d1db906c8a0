//! Connects the [search indexes](crate::indexes) to the keys from which they are derived.

use super::Keyspace;
use crate::effects::Effects;
use crate::indexes::{
    Definitions, INDEXED_DB, IndexError, IndexWait, IndexingTurn, LiveIndex, LiveIndexes,
};
use crate::undo_log::Step;
use wire::reply::Reply;

/// No cursor is opened while those of all indexes hold this many bytes.
const MAX_CURSOR_BYTES: usize = 256 << 20;

impl Keyspace {
    /// Whether there are indexes, or were until now.
    #[inline]
    pub fn has_indexes(&self) -> bool {
        !self.index_definitions.is_empty() || self.snapshot.indexes().is_some()
    }

    /// Lets the indexes take the keys that a command has changed. Its client thus spends its own
    /// time slice on them, and cannot outrun the indexes.
    #[inline]
    pub fn index_new_changes(&mut self) {
        if self.snapshot.indexes().is_some_and(LiveIndexes::has_new_changes) {
            self.with_indexes(LiveIndexes::apply_new_changes);
        }
    }

    /// Builds and updates the indexes in the background. Returns whether work remains.
    pub fn maintain_indexes(&mut self, turn: IndexingTurn) -> bool {
        let mut dropped = self.take_dropped();
        let has_work =
            self.with_indexes(|indexes, keys| indexes.maintain(keys, turn, &mut dropped));
        self.snapshot.dropped().append(dropped);
        has_work == Some(true)
    }

    /// Whether a request that has waited for an index can run. It can if the index is gone or
    /// cannot be completed, and then fails.
    pub fn is_index_ready(&mut self, wait: &IndexWait) -> bool {
        let is_ready = |live: &mut LiveIndex, _: &Keyspace| {
            live.is_stopped() || live.is_current() && !(wait.is_exclusive && live.is_shared())
        };
        self.with_index(&wait.index, is_ready).unwrap_or(true)
    }

    /// The bytes of all indexes, as far as they can be estimated.
    pub fn index_bytes(&self) -> usize {
        self.snapshot.indexes().map_or(0, LiveIndexes::footprint)
    }

    /// Drops all indexes if their database is being flushed, as Redis does. Each drop is an effect
    /// of its own, because a backup or mirror repeats a flush by deleting the keys.
    pub fn drop_indexes(&mut self, db: u32, effects: &mut Effects) {
        if db != INDEXED_DB || self.index_definitions.is_empty() {
            return;
        }
        let definitions = std::mem::take(&mut self.index_definitions);
        for definition in definitions.iter() {
            effects.command(1, &[b"FT._DROPINDEXIFX", definition.name()]);
        }
        if let Some(log) = self.snapshot.recording_undo_log() {
            log.save_tables(Step::Indexes(definitions));
        }
    }

    /// Runs `action` on an index, which has this name or alias.
    pub(crate) fn with_index<T>(
        &mut self,
        name: &[u8],
        action: impl FnOnce(&mut LiveIndex, &Keyspace) -> T,
    ) -> Option<T> {
        self.with_indexes(|indexes, keyspace| Some(action(indexes.get_mut(name)?, keyspace)))?
    }

    /// Replies with the first rows of a query, and keeps the rest with its index.
    pub(crate) fn open_cursor(
        &mut self,
        name: &[u8],
        cursor: search::Cursor,
        now: u64,
        reply: &mut Reply<'_>,
    ) -> Result<(), IndexError> {
        if self.snapshot.indexes().map_or(0, LiveIndexes::cursor_bytes) >= MAX_CURSOR_BYTES {
            return Err(IndexError::TooManyCursors);
        }
        let random = self.random.number();
        self.with_index(name, |live, _| live.cursors.open(cursor, (random, now), reply))
            .ok_or_else(|| IndexError::UnknownToQuery(name.into()))?
    }

    /// Makes the indexes match their definitions, and runs `action` if there are any.
    #[inline(never)]
    fn with_indexes<T>(
        &mut self,
        action: impl FnOnce(&mut LiveIndexes, &Keyspace) -> T,
    ) -> Option<T> {
        if self.index_definitions.is_empty() || self.is_slotted() {
            self.forget_indexes(INDEXED_DB);
            return None;
        }
        let mut indexes = self.snapshot.replace_indexes(None).unwrap_or_default();
        indexes.follow(&self.index_definitions, &mut self.random, self.snapshot.dropped());
        let result = action(&mut indexes, self);
        self.snapshot.replace_indexes(Some(indexes));
        Some(result)
    }

    /// Has the indexes built again, because all keys of a database are being replaced.
    pub(super) fn forget_indexes(&mut self, db: u32) {
        if db == INDEXED_DB
            && let Some(indexes) = self.snapshot.replace_indexes(None)
        {
            self.snapshot.dropped().push_derived(indexes.footprint(), indexes);
        }
    }

    /// The definitions of the indexes and their aliases.
    pub fn index_definitions(&self) -> &Definitions {
        &self.index_definitions
    }
}
