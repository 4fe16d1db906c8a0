//! Connects the [search indexes](crate::indexes) to the keys from which they are derived.

use super::{DbSlot, Keyspace};
use crate::effects::Effects;
use crate::indexes::{
    Definitions, INDEXED_DB, IndexError, IndexWait, IndexingTurn, LiveIndex, LiveIndexes,
    foreign_index_command,
};
use crate::undo_log::Step;
use wire::reply::Reply;
use wire::value::Value;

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
            live.is_stopped() || live.is_current() && (live.is_free() || !wait.is_exclusive)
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

    /// Drops all indexes without any effect, because the whole dataset is being discarded.
    pub fn clear_index_definitions(&mut self) {
        (self.index_definitions, self.lacks_foreign_indexes) = Default::default();
    }

    /// Adds the index that a Redis or Valkey server has described, unless its name is taken.
    /// Returns the encoded command for that.
    ///
    /// # Errors
    /// Why Holdfast cannot have that index.
    pub fn add_foreign_index(&mut self, name: &[u8], info: &Value) -> Result<Vec<u8>, String> {
        let command = foreign_index_command(name, info)?;
        self.index_definitions.load(&command).map_err(|error| error.to_string())?;
        Ok(command)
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
        let bytes = self.snapshot.indexes().map_or(0, LiveIndexes::cursor_bytes);
        if bytes >= search::Cursors::MAX_TOTAL_BYTES {
            return Err(search::Error::TooManyCursors.into());
        }
        let random = self.random.number();
        let opened =
            self.with_index(name, |live, _| live.cursors.open(cursor, (random, now), reply));
        Ok(opened.ok_or_else(|| IndexError::UnknownToQuery(name.into()))??)
    }

    /// Makes the indexes match their definitions, and runs `action` if there are any.
    #[inline(never)]
    fn with_indexes<T>(
        &mut self,
        action: impl FnOnce(&mut LiveIndexes, &Keyspace) -> T,
    ) -> Option<T> {
        if self.index_definitions.is_empty() {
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

    /// Queues the keys of a slot whose table is about to be removed as a whole.
    pub(super) fn unindex_slot(&mut self, db_slot: DbSlot) {
        let Some(mut indexes) = self.snapshot.replace_indexes(None) else { return };
        if let Some(table) = self.table(db_slot).filter(|_| db_slot.db() == INDEXED_DB) {
            let mut position = 0;
            loop {
                position =
                    table.scan(position, |entry| indexes.on_change(entry.key(), Some(entry)));
                if position == 0 {
                    break;
                }
            }
        }
        self.snapshot.replace_indexes(Some(indexes));
    }

    /// Makes the definitions those of another shard's [`Definitions::commands`], and records the
    /// changes. An index whose definition is the same stays as it is.
    ///
    /// # Errors
    /// The error reply for a command that cannot be applied. Nothing has changed then.
    pub fn copy_index_definitions(
        &mut self,
        commands: &[Vec<u8>],
        effects: &mut Effects,
    ) -> Result<(), String> {
        let (copy, changes) =
            self.index_definitions.changed_to(commands).map_err(|error| error.to_string())?;
        self.index_definitions = copy;
        for words in changes {
            effects.command(1, &Vec::from_iter(words.iter().map(Vec::as_slice)));
        }
        Ok(())
    }

    /// The definitions of the indexes and their aliases.
    pub fn index_definitions(&self) -> &Definitions {
        &self.index_definitions
    }
}
