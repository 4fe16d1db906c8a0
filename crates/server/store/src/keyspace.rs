//! The keyspace: databases, their hash tables, and the incremental snapshot traversal.

mod indexes;
mod listing;
mod slotted;
mod undo;

use crate::evict::EvictionPool;
pub use crate::expire::{ExpireCycle, Reclaimed};
use crate::functions::Functions;
use crate::indexes::{Definitions, LiveIndexes};
use crate::lazy_free::LazyFreeQueue;
use crate::random::Random;
use crate::snapshot::Snapshot;
use crate::table::{Edit, EntryRef, Hash, Hasher, Table, prefetch};
use crate::undo_log::Step;
use crate::value::Extensions;
use crate::watch::Watched;
use slotted::Slotted;
use wire::bus::SlotSet;
use wire::slot::SLOTS;

/// A database number and, in cluster mode, a hash slot (0 otherwise).
///
/// Packed into one word so that copying a fresh value is one store and one load of equal width. Any
/// other layout stalls on the previous command's writes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct DbSlot(u64);

impl DbSlot {
    /// A database and a slot.
    #[inline]
    pub const fn new(db: u32, slot: u16) -> Self {
        DbSlot((db as u64) << 16 | slot as u64)
    }

    /// Database number.
    #[inline]
    pub const fn db(self) -> u32 {
        (self.0 >> 16) as u32
    }

    /// Hash slot.
    #[inline]
    pub const fn slot(self) -> u16 {
        self.0 as u16
    }
}

/// All data of a node.
pub struct Keyspace {
    databases: Vec<Database>,
    /// Function libraries, which belong to no database.
    pub functions: Functions,
    pub(crate) index_definitions: Definitions,
    /// The loaded snapshot had search indexes of Redis or Valkey, whose format is not read.
    pub lacks_foreign_indexes: bool,
    /// What atomic slot migration stores with the data.
    pub migration: MigrationState,
    /// The scripts of a loaded file, until the script cache takes them.
    pub loaded_scripts: Vec<Vec<u8>>,
    hasher: Hasher,
    snapshot: Snapshot,
    walk: Vec<SnapshotTable>,
    /// Position within the last item of `walk`.
    position: u64,
    expected: u64,
    /// Bytes of the tables in `walk` that were detached from the keyspace.
    detached_bytes: usize,
    /// Flushed tables waiting to be freed.
    discarded: Vec<Table>,
    /// RNG for sampling; deterministic for a given secret.
    pub(crate) random: Random,
    /// Scratch buffer for building values, reused between commands.
    pub(crate) scratch: Vec<u8>,
    /// Cursor of active expiry.
    pub(crate) cycle: DbSlot,
    /// Keys that may be the next to be evicted.
    pub(crate) pool: EvictionPool,
    /// Cursor of table shrinking.
    shrinking: (DbSlot, u64),
}

/// The part of a node's slot migrations that follows its data.
#[derive(Default)]
pub struct MigrationState {
    /// The shard's ownership markers, which snapshots store in the AUX field [`MARKERS_FIELD`].
    pub markers: String,
    /// The AUX field [`OPEN_SLOTS_FIELD`] of the last snapshot that was loaded.
    pub loaded_open_slots: Option<String>,
    /// How often a database has been emptied or replaced, which invalidates a copy in progress.
    pub flushes: u64,
    /// The hidden slots that DBSIZE, KEYS and SCAN still include, because the shard that they have
    /// been given to may not do so yet.
    pub given: SlotSet,
}

/// The name of the RDB AUX field with [`MigrationState::markers`].
pub const MARKERS_FIELD: &str = "slot-markers";
/// The AUX field in which a primary lists its key-by-key slot migrations.
pub const OPEN_SLOTS_FIELD: &str = "open-slots";
/// The AUX field of an RDB file that holds one cached script.
pub const SCRIPT_FIELD: &str = "cached-script";

/// The tables of one database.
enum Database {
    Single(Box<Table>),
    Slotted(Slotted),
}

/// A table that the snapshot has yet to traverse.
enum SnapshotTable {
    /// Still in the keyspace.
    Live(DbSlot),
    /// Detached from the keyspace by a flush.
    Owned(Box<Table>),
    /// Detached by a flush that may be undone: the undo log's table with this index.
    InUndoLog(usize),
}

impl Keyspace {
    /// Creates `databases` empty databases; with `slotted`, one table per slot.
    pub fn new(databases: u32, slotted: bool, secret: [u8; 16]) -> Self {
        Self::empty(databases, slotted, Hasher::new(secret), Random::from_secret(secret))
    }

    fn empty(databases: u32, slotted: bool, hasher: Hasher, random: Random) -> Self {
        let databases = (0..databases).map(|db| Database::new(slotted, hasher, db)).collect();
        Keyspace {
            databases,
            functions: Functions::default(),
            index_definitions: Definitions::default(),
            lacks_foreign_indexes: false,
            migration: MigrationState::default(),
            loaded_scripts: Vec::new(),
            hasher,
            snapshot: Snapshot::default(),
            walk: Vec::new(),
            position: 0,
            expected: 0,
            detached_bytes: 0,
            discarded: Vec::new(),
            random,
            scratch: Vec::new(),
            cycle: DbSlot::default(),
            pool: EvictionPool::default(),
            shrinking: Default::default(),
        }
    }

    /// The hash of a key.
    #[inline]
    pub fn hash(&self, key: &[u8]) -> Hash {
        self.hasher.hash(key)
    }

    /// Returns the hasher for keys and collection elements.
    pub fn hasher(&self) -> Hasher {
        self.hasher
    }

    /// Replaces the hasher, unless there are keys. No key may be watched.
    pub fn set_hasher(&mut self, hasher: Hasher) {
        if self.is_empty() {
            self.hasher = hasher;
            (0..self.databases()).for_each(|db| self.clear(db));
        }
    }

    /// How many databases there are.
    pub fn databases(&self) -> u32 {
        self.databases.len() as u32
    }

    /// Returns the table of a database and slot, if it exists.
    #[inline]
    pub fn table(&self, db_slot: DbSlot) -> Option<&Table> {
        match &self.databases[db_slot.db() as usize] {
            Database::Single(table) => Some(table),
            Database::Slotted(slots) => slots.tables[db_slot.slot() as usize].as_deref(),
        }
    }

    /// Like [`Keyspace::table`], but a hidden slot has none.
    pub fn visible_table(&self, db_slot: DbSlot) -> Option<&Table> {
        self.table(db_slot).filter(|_| !self.is_hidden(db_slot.slot()))
    }

    /// Whether KEYS and SCAN return the keys of a slot.
    pub(crate) fn is_listed(&self, slot: u16) -> bool {
        !self.is_hidden(slot) || self.migration.given.contains(slot)
    }

    /// DBSIZE.
    pub fn count_listed(&mut self, db: u32) -> u64 {
        let given = self.migration.given.iter().filter(|slot| self.is_hidden(*slot));
        let given: usize =
            given.filter_map(|slot| Some(self.table(DbSlot::new(db, slot))?.len())).sum();
        self.count(db) + given as u64
    }

    /// The tables of a slot, each with its database.
    pub fn tables_of(&self, slot: u16) -> impl Iterator<Item = (u32, &Table)> + Clone {
        (0..self.databases()).filter_map(move |db| Some((db, self.table(DbSlot::new(db, slot))?)))
    }

    /// Whether a slot is hidden.
    pub fn is_hidden(&self, slot: u16) -> bool {
        matches!(&self.databases[0], Database::Slotted(slots) if slots.counts.hidden.contains(slot))
    }

    /// Whether any of these slots is hidden.
    pub fn hides_any(&self, slots: &SlotSet) -> bool {
        let Database::Slotted(tables) = &self.databases[0] else { return false };
        !tables.counts.hidden.intersection(slots).is_empty()
    }

    /// Hides exactly these slots. Their keys are saved and can be looked up by name, but are not
    /// counted, listed, expired or evicted.
    pub fn hide(&mut self, hidden: SlotSet) {
        for database in &mut self.databases {
            let Database::Slotted(slots) = database else { return };
            let before = std::mem::replace(&mut slots.counts.hidden, hidden.clone());
            for slot in before.union(&slots.counts.hidden).iter() {
                slots.changing(slot);
            }
        }
    }

    /// Like [`Keyspace::table`], for changes that add and remove no key.
    pub(crate) fn table_mut(&mut self, db_slot: DbSlot) -> Option<&mut Table> {
        self.databases[db_slot.db() as usize].table_mut(db_slot.slot())
    }

    /// The entry of a key, expired or not.
    #[inline]
    pub fn get(&self, db_slot: DbSlot, hash: Hash, key: &[u8]) -> Option<EntryRef<'_>> {
        self.table(db_slot)?.get(hash, key)
    }

    /// Looks up a key for modification. See [`Table::edit`].
    #[inline(always)]
    pub fn edit<'t, 'k>(&'t mut self, db_slot: DbSlot, hash: Hash, key: &'k [u8]) -> Edit<'t, 'k> {
        let table = match &mut self.databases[db_slot.db() as usize] {
            Database::Single(table) => table,
            Database::Slotted(slots) => slots
                .changing(db_slot.slot())
                .get_or_insert_with(|| Database::new_table(self.hasher, db_slot.db())),
        };
        table.edit(hash, key, &mut self.snapshot)
    }

    /// Like [`Keyspace::edit`], but does not create a missing slot table.
    #[inline(always)]
    pub fn edit_existing<'t, 'k>(
        &'t mut self,
        db_slot: DbSlot,
        hash: Hash,
        key: &'k [u8],
    ) -> Option<Edit<'t, 'k>> {
        let table = match &mut self.databases[db_slot.db() as usize] {
            Database::Single(table) => table,
            Database::Slotted(slots) => slots.changing(db_slot.slot()).as_mut()?,
        };
        Some(table.edit(hash, key, &mut self.snapshot))
    }

    /// In cluster mode, prefetches the pointer to a slot's table.
    #[inline]
    pub fn prefetch_slot(&self, db_slot: DbSlot) {
        if let Database::Slotted(slots) = &self.databases[db_slot.db() as usize] {
            prefetch(&slots.tables[usize::from(db_slot.slot())]);
        }
    }

    /// Prefetches a slot's table header, which locates its buckets.
    #[inline]
    pub fn prefetch_table(&self, db_slot: DbSlot) {
        if let Some(table) = self.table(db_slot) {
            table.prefetch();
        }
    }

    /// Prefetches a key's bucket.
    #[inline]
    pub fn prefetch_bucket(&self, db_slot: DbSlot, hash: Hash) {
        if let Some(table) = self.table(db_slot) {
            table.prefetch_bucket(hash);
        }
    }

    /// Prefetches a key's entry, assuming a value of `len` bytes.
    #[inline]
    pub fn prefetch_entry(&self, db_slot: DbSlot, hash: Hash, len: usize) {
        if let Some(table) = self.table(db_slot) {
            table.prefetch_entry(hash, len);
        }
    }

    /// Prefetches for a member lookup in a large collection.
    #[inline]
    pub fn prefetch_member(&self, db_slot: DbSlot, hash: Hash, key: &[u8], member: &[u8]) {
        if let Some(table) = self.table(db_slot) {
            table.prefetch_member(hash, key, member);
        }
    }

    /// Iterates over the existing tables of a database.
    pub fn tables(&self, db: u32) -> impl Iterator<Item = (DbSlot, &Table)> {
        let whole = match &self.databases[db as usize] {
            Database::Single(table) => Some((DbSlot::new(db, 0), &**table)),
            Database::Slotted(_) => None,
        };
        let slots = match &self.databases[db as usize] {
            Database::Single(_) => None,
            Database::Slotted(slots) => Some(slots),
        };
        let slots = slots.into_iter().flat_map(Slotted::existing);
        whole.into_iter().chain(slots.map(move |(slot, table)| (DbSlot::new(db, slot), table)))
    }

    /// The same without hidden slots.
    pub fn visible_tables(&self, db: u32) -> impl Iterator<Item = (DbSlot, &Table)> {
        self.tables(db).filter(|(db_slot, _)| !self.is_hidden(db_slot.slot()))
    }

    /// Number of keys in a database.
    pub fn len(&self, db: u32) -> usize {
        self.visible_tables(db).map(|(_, table)| table.len()).sum()
    }

    /// Like [`Keyspace::len`], but recounts only the slots edited since the last call.
    pub fn count(&mut self, db: u32) -> u64 {
        match &mut self.databases[db as usize] {
            Database::Single(table) => table.len() as u64,
            Database::Slotted(slots) => slots.counts().total(),
        }
    }

    /// Returns a random key of a database, as uniformly as [`Table::random`] allows.
    pub fn random(&mut self, db: u32) -> Option<(DbSlot, EntryRef<'_>)> {
        let random = &mut self.random;
        let (slot, table) = match &mut self.databases[db as usize] {
            Database::Single(table) => (0, &**table),
            Database::Slotted(slots) => {
                let point = random.below(slots.counts().total());
                let slot = slots.counts().find(point).min(SLOTS - 1);
                (slot as u16, slots.visible(slot)?)
            }
        };
        table.random(|| random.number()).map(|entry| (DbSlot::new(db, slot), entry))
    }

    /// As [`Keyspace::count`], of keys with an expiry.
    pub(crate) fn count_volatile(&mut self, db: u32) -> u64 {
        match &mut self.databases[db as usize] {
            Database::Single(table) => table.volatile_len() as u64,
            Database::Slotted(slots) => slots.volatile_counts().total(),
        }
    }

    /// Picks a random table of a database, weighted by its keys or keys with a TTL.
    pub(crate) fn random_table(&mut self, db: u32, volatile: bool) -> Option<(DbSlot, &Table)> {
        let random = &mut self.random;
        match &mut self.databases[db as usize] {
            Database::Single(table) => Some((DbSlot::new(db, 0), table)),
            Database::Slotted(slots) => {
                let counts = if volatile { slots.volatile_counts() } else { slots.counts() };
                let slot = counts.find(random.below(counts.total())).min(SLOTS - 1);
                Some((DbSlot::new(db, slot as u16), slots.visible(slot)?))
            }
        }
    }

    /// How many slots in a row, from this one on, can be skipped because they have no table.
    pub(crate) fn vacant(&self, from: DbSlot) -> u32 {
        self.databases[from.db() as usize].vacant(from.slot())
    }

    /// Whether there is one table per slot (cluster mode).
    pub fn is_slotted(&self) -> bool {
        matches!(self.databases.first(), Some(Database::Slotted(_)))
    }

    /// Whether no database holds a key, hidden or not.
    pub fn is_empty(&self) -> bool {
        let empty = |db| match &self.databases[db as usize] {
            Database::Slotted(Slotted { counts, .. })
                if counts.stale.iter().all(|slots| *slots == 0) && counts.hidden.is_empty() =>
            {
                counts.tree.total() == 0
            }
            // The slots that were edited last are found without a scan of all.
            Database::Slotted(slots) if slots.has_edited_keys() => false,
            _ => self.tables(db).all(|(_, table)| table.is_empty()),
        };
        (0..self.databases()).all(empty)
    }

    /// Number of keys with an expiry in a database.
    pub fn volatile_len(&self, db: u32) -> usize {
        self.visible_tables(db).map(|(_, table)| table.volatile_len()).sum()
    }

    /// Number of hashes with field expiries in a database.
    pub fn expiring_hashes(&self, db: u32) -> usize {
        self.visible_tables(db).map(|(_, table)| table.expiring_hashes()).sum()
    }

    /// The extensions that a snapshot started now has to store.
    pub fn extensions(&self) -> Extensions {
        let tables = (0..self.databases()).flat_map(|db| self.tables(db));
        tables.fold(Extensions::default(), |all, (_, table)| all.and(table.extensions()))
    }

    /// Swaps two databases. `now` decides which watched keys have expired.
    pub fn swap(&mut self, a: u32, b: u32, now: u64) {
        self.complete_listing();
        self.forget_indexes(a.min(b));
        self.touch_swapped(a, b, now);
        if let Some(log) = self.snapshot.recording_undo_log() {
            log.save_tables(Step::Swap(a, b));
        }
        self.databases.swap(a as usize, b as usize);
        for db in [a, b] {
            if let Database::Single(table) = &mut self.databases[db as usize] {
                table.database = db;
            }
        }
        for item in &mut self.walk {
            if let SnapshotTable::Live(db_slot) = item {
                if db_slot.db() == a {
                    *db_slot = DbSlot::new(b, db_slot.slot());
                } else if db_slot.db() == b {
                    *db_slot = DbSlot::new(a, db_slot.slot());
                }
            }
        }
    }

    /// Empties a database. The tables go to the snapshot if it still needs them, else to
    /// [`Keyspace::take_discarded`].
    pub fn clear(&mut self, db: u32) {
        self.complete_listing();
        self.forget_indexes(db);
        self.touch_all(db, None);
        self.migration.flushes += 1;
        let slotted = matches!(self.databases[db as usize], Database::Slotted(_));
        let new = Database::new(slotted, self.hasher, db);
        match std::mem::replace(&mut self.databases[db as usize], new) {
            Database::Single(table) => self.discard(DbSlot::new(db, 0), table),
            Database::Slotted(slots) => {
                self.hide(slots.counts.hidden);
                for (slot, table) in slots.tables.into_iter().enumerate() {
                    if let Some(table) = table {
                        self.discard(DbSlot::new(db, slot as u16), table);
                    }
                }
            }
        }
    }

    /// Presizes an empty database for `keys` keys, which is slow for large counts. Does nothing in
    /// cluster mode, where tables are small.
    pub fn reserve(&mut self, db: u32, keys: usize) {
        if let Database::Single(table) = &mut self.databases[db as usize] {
            table.reserve(keys);
        }
    }

    /// Creates an empty keyspace with the same layout, to load replacement data into.
    pub fn sibling(&mut self) -> Self {
        let random = Random::new(self.random.number());
        let sibling = Self::empty(self.databases(), self.is_slotted(), self.hasher, random);
        let index_definitions = self.index_definitions.clone();
        Keyspace { functions: self.functions.clone(), index_definitions, ..sibling }
    }

    /// Creates one empty database with the same hasher, which the collections in it depend on.
    pub(crate) fn scratch_database(&mut self) -> Self {
        Self::empty(1, false, self.hasher, Random::new(self.random.number()))
    }

    /// Replaces the data with a sibling's, in which no slot is hidden. The old data is discarded as
    /// by [`Keyspace::clear`].
    pub fn adopt(&mut self, sibling: Keyspace) {
        assert!(self.hasher == sibling.hasher, "the hasher has changed during a load");
        (self.functions, self.loaded_scripts) = (sibling.functions, sibling.loaded_scripts);
        self.index_definitions = sibling.index_definitions;
        self.migration.markers = sibling.migration.markers;
        self.migration.loaded_open_slots = sibling.migration.loaded_open_slots;
        self.lacks_foreign_indexes = sibling.lacks_foreign_indexes;
        for (db, database) in sibling.databases.into_iter().enumerate() {
            self.clear(db as u32);
            self.databases[db] = database;
            self.touch_all(db as u32, None);
        }
    }

    /// Empties a slot.
    pub fn clear_slot(&mut self, db_slot: DbSlot) {
        self.complete_listing();
        self.unindex_slot(db_slot);
        self.touch_all(db_slot.db(), Some(db_slot.slot()));
        if let Database::Slotted(slots) = &mut self.databases[db_slot.db() as usize]
            && let Some(table) = slots.changing(db_slot.slot()).take()
        {
            self.discard(db_slot, table);
        }
    }

    fn discard(&mut self, db_slot: DbSlot, table: Box<Table>) {
        let waiting =
            |item: &SnapshotTable| matches!(item, SnapshotTable::Live(p) if *p == db_slot);
        let unwalked = self.walk.iter().position(waiting);
        let Some(log) = self.snapshot.recording_undo_log() else {
            return self.detach(*table, unwalked);
        };
        if let Some(index) = unwalked {
            self.walk[index] = SnapshotTable::InUndoLog(log.flushed.len());
        }
        log.flushed.push(*table);
        log.save_tables(Step::Flush(db_slot));
    }

    /// Gives up a table. `unwalked` is its index in `walk`, if the snapshot still needs it.
    fn detach(&mut self, table: Table, unwalked: Option<usize>) {
        match unwalked {
            Some(index) => {
                self.detached_bytes += table.footprint();
                self.walk[index] = SnapshotTable::Owned(Box::new(table));
            }
            None => self.discarded.push(table),
        }
    }

    /// Shrinks sparse tables for at most `units` steps and returns the bytes freed. The next call
    /// resumes there. Without `hurry` a step checks fewer slots, since each check evicts other data
    /// from the CPU caches.
    pub fn shrink(&mut self, units: u32, hurry: bool) -> usize {
        /// Slots without a table that one step skips.
        const SKIPS: u32 = 64;
        let look = if hurry { 1 } else { 8 };
        let mut steps = units.saturating_mul(SKIPS);
        let slots = if self.is_slotted() { SLOTS as u32 } else { 1 };
        let mut tables = u64::from(self.databases()) * u64::from(slots);
        let mut bytes = 0;
        while steps > 0 && tables > 0 {
            let (db_slot, position) = self.shrinking;
            let vacant = self.vacant(db_slot).min(steps).min(tables as u32);
            if vacant > 0 {
                steps -= vacant;
                tables -= u64::from(vacant);
                let last = DbSlot::new(db_slot.db(), db_slot.slot() + vacant as u16 - 1);
                self.shrinking = (crate::expire::next(last, slots, self.databases()), 0);
                continue;
            }
            let table = self.databases[db_slot.db() as usize].table_mut(db_slot.slot());
            let empty = table.as_ref().is_some_and(|table| table.is_empty());
            if empty && slots > 1 && !self.snapshot.is_running() {
                bytes += self.drop_slot_table(db_slot);
                steps = steps.saturating_sub(SKIPS / 8);
            } else if let Some(table) = table.filter(|table| table.is_sparse()) {
                steps = steps.saturating_sub(SKIPS);
                let before = table.overhead();
                let (next, _) = table.shrink(position, &mut self.snapshot);
                bytes += before.saturating_sub(table.overhead());
                self.shrinking.1 = next;
                if next != 0 {
                    continue;
                }
            }
            steps = steps.saturating_sub(look);
            tables -= 1;
            self.shrinking = (crate::expire::next(db_slot, slots, self.databases()), 0);
        }
        bytes
    }

    /// Drops a slot's table and returns the bytes freed.
    fn drop_slot_table(&mut self, db_slot: DbSlot) -> usize {
        match &mut self.databases[db_slot.db() as usize] {
            Database::Single(_) => 0,
            Database::Slotted(slots) => {
                slots.changing(db_slot.slot()).take().map_or(0, |table| table.overhead())
            }
        }
    }

    /// Tables to be dropped, on another thread if they are large.
    pub fn take_discarded(&mut self) -> Vec<Table> {
        std::mem::take(&mut self.discarded)
    }

    /// Frees all data, calling `pause` periodically.
    pub fn free(mut self, pause: &mut dyn FnMut()) {
        (0..self.databases()).for_each(|db| self.clear(db));
        for table in self.take_discarded() {
            table.free(pause);
        }
    }

    /// Takes the removed large collections, to be freed on another thread.
    pub fn take_dropped(&mut self) -> LazyFreeQueue {
        std::mem::take(self.snapshot.dropped())
    }

    /// Returns the bytes of removed values that wait to be freed, or to leave an index.
    pub fn dropped_bytes(&self) -> usize {
        self.snapshot.dropped_bytes() + self.snapshot.indexes().map_or(0, LiveIndexes::stale_bytes)
    }

    /// Returns the snapshot state and its captured records.
    pub fn snapshot(&mut self) -> &mut Snapshot {
        &mut self.snapshot
    }

    pub(crate) fn watched(&self) -> &Watched {
        self.snapshot.watched()
    }

    /// Starts a point-in-time snapshot.
    ///
    /// # Panics
    /// If a snapshot is already running.
    pub fn start_snapshot(&mut self) {
        assert!(!self.snapshot.is_running(), "one snapshot at a time");
        self.snapshot.start();
        self.walk.clear();
        self.position = 0;
        self.expected = 0;
        for (db, database) in self.databases.iter_mut().enumerate() {
            let db = db as u32;
            let mut add = |slot, table: &mut Table| {
                table.label = db;
                if !table.is_empty() {
                    self.expected += table.len() as u64;
                    self.walk.push(SnapshotTable::Live(DbSlot::new(db, slot)));
                }
            };
            match database {
                Database::Single(table) => add(0, table),
                Database::Slotted(slots) => {
                    for (slot, table) in slots.tables.iter_mut().enumerate() {
                        if let Some(table) = table {
                            add(slot as u16, table);
                        }
                    }
                }
            }
        }
        // The walk goes from the back, so that databases come in order.
        self.walk.reverse();
    }

    /// Advances the snapshot by at most `units` buckets. At the end the snapshot stops; its last
    /// batches wait in [`Keyspace::snapshot`].
    ///
    /// # Errors
    /// [`IncompleteSnapshot`] if the number of captured entries differs from the count at the
    /// start.
    pub fn walk_snapshot(&mut self, mut units: u32) -> Result<(), IncompleteSnapshot> {
        while units > 0 && self.snapshot.is_running() {
            let Some(item) = self.walk.last_mut() else {
                self.snapshot.stop(true);
                let (expected, taken) = (self.expected, self.snapshot.taken());
                return if expected == taken {
                    Ok(())
                } else {
                    Err(IncompleteSnapshot { expected, taken })
                };
            };
            let table = match item {
                SnapshotTable::Owned(table) => Some(&mut **table),
                SnapshotTable::Live(at) => self.databases[at.db() as usize].table_mut(at.slot()),
                // The walk waits until the flush is kept or undone.
                SnapshotTable::InUndoLog(_) => return Ok(()),
            };
            if let Some(table) = table {
                (self.position, units) = table.walk(self.position, units, &mut self.snapshot);
                if self.position != 0 {
                    continue;
                }
            }
            if let Some(SnapshotTable::Owned(table)) = self.walk.pop() {
                self.detached_bytes -= table.footprint();
                self.discarded.push(*table);
            }
        }
        Ok(())
    }

    /// Aborts the snapshot without changing the data.
    pub fn abort_snapshot(&mut self) {
        self.snapshot.stop(false);
        self.detached_bytes = 0;
        for item in self.walk.drain(..) {
            if let SnapshotTable::Owned(table) = item {
                self.discarded.push(*table);
            }
        }
    }

    /// Returns the bytes kept alive only by the snapshot: queued records, old versions of large
    /// collections, and flushed tables.
    pub fn held_for_snapshot(&self) -> usize {
        let snapshot = &self.snapshot;
        snapshot.held() + snapshot.copied() + snapshot.orphaned() + self.detached_bytes
    }

    /// Returns the bytes of the snapshot's spare buffers.
    pub fn spare_for_snapshot(&self) -> usize {
        self.snapshot.spare()
    }

    /// Returns the captured and total entries of the running snapshot.
    pub fn snapshot_progress(&self) -> (u64, u64) {
        (self.snapshot.taken(), self.expected)
    }
}

/// A snapshot that does not match the data at its start. This is a bug; the snapshot must be
/// discarded.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct IncompleteSnapshot {
    /// Entries at the start.
    pub expected: u64,
    /// Entries captured.
    pub taken: u64,
}

impl Database {
    fn new(slotted: bool, hasher: Hasher, db: u32) -> Self {
        if slotted {
            Database::Slotted(Slotted::new())
        } else {
            Database::Single(Database::new_table(hasher, db))
        }
    }

    #[cold]
    fn new_table(hasher: Hasher, db: u32) -> Box<Table> {
        let mut table = Box::new(Table::new(hasher));
        table.database = db;
        table
    }

    fn table_mut(&mut self, slot: u16) -> Option<&mut Table> {
        match self {
            Database::Single(table) => Some(table),
            Database::Slotted(slots) => slots.tables[usize::from(slot)].as_deref_mut(),
        }
    }

    /// How many slots in a row, from this one on, can be skipped because they have no table.
    fn vacant(&self, from: u16) -> u32 {
        match self {
            Database::Single(_) => 0,
            Database::Slotted(slots) => {
                let first = slots.counts.next_used(usize::from(from));
                let rest =
                    slots.tables[first..].iter().take(64).take_while(|table| table.is_none());
                (first - usize::from(from) + rest.count()) as u32
            }
        }
    }
}
