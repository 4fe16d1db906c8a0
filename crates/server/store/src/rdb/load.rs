//! Inserts decoded RDB items into a keyspace.

use super::batch::{Batch, KeyRead, Read};
use super::reader::Item;
use crate::access::AccessClock;
use crate::indexes::{DEFINITION_FIELD, FOREIGN_INDEX_TYPES};
use crate::keyspace::{DbSlot, Keyspace, MARKERS_FIELD, OPEN_SLOTS_FIELD, SCRIPT_FIELD};
use crate::peer_import;
use crate::table::Hash;
use std::fmt;

/// RDB loading options.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct LoadOptions {
    /// The keyspace has one table a slot.
    pub slotted: bool,
    /// Leave out keys whose expiry lies before this, in Unix milliseconds. A replica keeps them,
    /// since only its primary decides what has expired.
    pub expired_before: Option<u64>,
    /// The access clock, which selects idle time or frequency.
    pub access: AccessClock,
}

/// Keys prefetched at once.
const PREFETCH_BATCH: usize = 32;

/// A key's database, slot and hash.
type KeyLocation = (DbSlot, Hash);

/// Puts keys into a keyspace, which should be empty.
pub struct Loader {
    options: LoadOptions,
    db: u32,
    /// Upper bound on presizing, regardless of the file's size hints.
    max_reserved_keys: u64,
    keys_loaded: u64,
    keys_expired: u64,
    keys_empty: u64,
}

/// Why an item cannot be inserted.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum LoadError {
    /// There is no such database.
    NoDatabase {
        /// Its number.
        db: u32,
        /// How many databases there are.
        databases: u32,
    },
    /// The key already exists.
    Duplicate {
        /// Database.
        db: u32,
        /// Key.
        key: Vec<u8>,
    },
    /// The definition of an index has been rejected with this error.
    Index(String),
}

impl Loader {
    /// Creates a loader.
    pub fn new(options: LoadOptions) -> Self {
        Loader {
            options,
            db: 0,
            max_reserved_keys: 0,
            keys_loaded: 0,
            keys_expired: 0,
            keys_empty: 0,
        }
    }

    /// Declares the input size in bytes, which allows presizing the tables.
    pub fn expect(&mut self, bytes: u64) {
        /// Minimum encoded size of a key.
        const LEAST: u64 = 3;
        self.max_reserved_keys = bytes / LEAST;
    }

    /// How many keys have been put into the keyspace.
    pub fn keys_loaded(&self) -> u64 {
        self.keys_loaded
    }

    /// How many keys have been left out because they had expired.
    pub fn keys_expired(&self) -> u64 {
        self.keys_expired
    }

    /// Returns the number of keys skipped as empty collections, which some servers have written.
    pub fn keys_empty(&self) -> u64 {
        self.keys_empty
    }

    /// Loads expired keys from now on, whatever [`LoadOptions::expired_before`] was.
    pub fn keep_expired(&mut self) {
        self.options.expired_before = None;
    }

    /// Loads all items of a batch, prefetching their buckets.
    ///
    /// # Errors
    /// As [`Loader::load`].
    pub fn load_all(&mut self, batch: &Batch, keyspace: &mut Keyspace) -> Result<(), LoadError> {
        let mut locations = [KeyLocation::default(); PREFETCH_BATCH];
        for items in batch.chunks(PREFETCH_BATCH) {
            for (item, location) in items.clone().zip(&mut locations) {
                if let Read::Key(key) = item
                    && key.db < keyspace.databases()
                {
                    *location = self.locate(&key, keyspace);
                    keyspace.prefetch_bucket(location.0, location.1);
                }
            }
            for (item, location) in items.zip(locations) {
                match item {
                    Read::Key(key) => self.load_key(key, location, keyspace)?,
                    Read::Item(item) => self.load(item, keyspace)?,
                }
            }
        }
        Ok(())
    }

    fn locate(&self, key: &KeyRead<'_>, keyspace: &Keyspace) -> KeyLocation {
        let slot = if self.options.slotted { wire::slot::slot(key.key) } else { 0 };
        (DbSlot::new(key.db, slot), key.hash.unwrap_or_else(|| keyspace.hash(key.key)))
    }

    /// Loads one item. The header clears the function libraries and the indexes, so those of the
    /// file replace the existing ones.
    ///
    /// # Errors
    /// If the database does not exist or the key already does.
    pub fn load(&mut self, item: &Item, keyspace: &mut Keyspace) -> Result<(), LoadError> {
        match item {
            Item::Key(item) => {
                let key = KeyRead::from(item);
                let location = self.locate(&key, keyspace);
                self.load_key(key, location, keyspace)
            }
            Item::SelectDb(db) => {
                check_database(*db, keyspace)?;
                self.db = *db;
                Ok(())
            }
            Item::ResizeDb { keys, .. } => {
                keyspace.reserve(self.db, (*keys).min(self.max_reserved_keys) as usize);
                Ok(())
            }
            Item::Header { .. } => {
                keyspace.functions.clear();
                keyspace.clear_index_definitions();
                keyspace.migration.markers.clear();
                keyspace.migration.loaded_open_slots = None;
                keyspace.loaded_scripts.clear();
                Ok(())
            }
            Item::Aux { key, value } if key == SCRIPT_FIELD.as_bytes() => {
                keyspace.loaded_scripts.push(value.clone());
                Ok(())
            }
            Item::Aux { key, value } if key == DEFINITION_FIELD.as_bytes() => {
                let loaded = keyspace.index_definitions.load(value);
                loaded.map_err(|error| LoadError::Index(error.to_string()))
            }
            Item::Aux { key, value } if key == OPEN_SLOTS_FIELD.as_bytes() => {
                keyspace.migration.loaded_open_slots = Some(String::from_utf8_lossy(value).into());
                Ok(())
            }
            Item::Aux { .. } | Item::SlotImport { .. } if self.options.slotted => {
                if let Some(text) = markers_of(item) {
                    let markers = &mut keyspace.migration.markers;
                    markers.extend([if markers.is_empty() { "" } else { ";" }, &text]);
                }
                Ok(())
            }
            Item::ModuleAux { module } => {
                keyspace.lacks_foreign_indexes |= FOREIGN_INDEX_TYPES.contains(&module.as_str());
                Ok(())
            }
            Item::Function(text) => {
                keyspace.functions.put(text);
                Ok(())
            }
            _ => Ok(()),
        }
    }

    fn load_key(
        &mut self,
        item: KeyRead<'_>,
        (db_slot, hash): KeyLocation,
        keyspace: &mut Keyspace,
    ) -> Result<(), LoadError> {
        let KeyRead { db, key, expires, idle, freq, value, .. } = item;
        check_database(db, keyspace)?;
        if expires.zip(self.options.expired_before).is_some_and(|(at, now)| at < now) {
            self.keys_expired += 1;
            return Ok(());
        }
        let Some(value) = value.into_new() else {
            self.keys_empty += 1;
            return Ok(());
        };
        let mut edit = keyspace.edit(db_slot, hash, key);
        if edit.entry().is_some() {
            return Err(LoadError::Duplicate { db, key: key.to_vec() });
        }
        edit.start_with_access(self.options.access.restored_bits(idle, freq));
        edit.put(value, expires);
        self.keys_loaded += 1;
        Ok(())
    }
}

fn check_database(db: u32, keyspace: &Keyspace) -> Result<(), LoadError> {
    let databases = keyspace.databases();
    if db < databases { Ok(()) } else { Err(LoadError::NoDatabase { db, databases }) }
}

impl fmt::Display for LoadError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            LoadError::NoDatabase { db, databases } => {
                write!(f, "the data uses database {db}, but only {databases} are configured")
            }
            LoadError::Duplicate { db, key } => {
                write!(f, "duplicate key \"{}\" in database {db}", key.escape_ascii())
            }
            LoadError::Index(error) => write!(f, "invalid definition of a search index: {error}"),
        }
    }
}

impl std::error::Error for LoadError {}

/// The slot markers that an item stands for.
fn markers_of(item: &Item) -> Option<String> {
    let text = |bytes| String::from_utf8_lossy(bytes);
    match item {
        Item::Aux { key, value } if key == MARKERS_FIELD.as_bytes() => Some(text(value).into()),
        Item::Aux { key, value } if key == peer_import::REDIS_TASK_FIELD => {
            peer_import::redis_marker(&text(value))
        }
        Item::SlotImport { name, ends } => Some(peer_import::valkey_marker(&text(name), ends)),
        _ => None,
    }
}
