//! The keyspace and the state that commands need to modify it.

use crate::overwrites::Overwrites;
use crate::replica_local_keys::LocalKeys;
use authority::discard::Proof;
use machine::{Now, Splice};
use store::access::{AccessClock, LfuPolicy};
use store::command::{Block, Context, Counters, Data, Expired};
use store::effects::Effects;
use store::events::KeyEvents;
use store::keyspace::{DbSlot, Keyspace};
use store::thresholds::Thresholds;
use wire::reply::Reply;
use wire::slot::slot;

/// The percentage of time that active expiry gets under load, while it finds many expired keys.
pub(crate) const EXPIRY_SHARE: u8 = 25;

/// The keyspace with its effects and scratch buffers. Commands borrow the fields separately.
pub(crate) struct Store {
    pub(crate) keyspace: Keyspace,
    pub(crate) effects: Effects,
    pub(crate) counters: Counters,
    pub(crate) splices: Vec<Splice>,
    /// What the current command would block on.
    pub(crate) block: Option<Block>,
    /// `rdb_changes_since_last_save`.
    pub(crate) changes: u64,
    /// Encoded effects of the current command.
    pub(crate) encoded: Vec<u8>,
    /// The reply to a command of the replication stream or the AOF, which no client gets.
    pub(crate) reply: Vec<u8>,
    /// Buffer for key events while they are dispatched.
    pub(crate) key_events: KeyEvents,
    /// The former types of the current command's keys, if notifications need them.
    pub(crate) overwrites: Overwrites,
    /// How client commands treat expired keys.
    pub(crate) expired: Expired,
    /// Keys with a TTL that clients wrote to this writable replica.
    pub(crate) local_keys: LocalKeys,
}

impl Store {
    pub(crate) fn new(keyspace: Keyspace, frequency: LfuPolicy) -> Self {
        Store {
            keyspace,
            effects: Effects::default(),
            counters: Counters { frequency, ..Counters::default() },
            splices: Vec::new(),
            block: None,
            changes: 0,
            encoded: Vec::new(),
            reply: Vec::new(),
            key_events: KeyEvents::default(),
            overwrites: Overwrites::default(),
            expired: Expired::Delete,
            local_keys: LocalKeys::default(),
        }
    }

    /// Returns the key's hash slot, or 0 outside cluster mode.
    pub(crate) fn slot(&self, key: &[u8]) -> u16 {
        if self.keyspace.is_slotted() { slot(key) } else { 0 }
    }

    /// Returns the database and slot of a key.
    pub(crate) fn db_slot(&self, db: u32, key: &[u8]) -> DbSlot {
        DbSlot::new(db, self.slot(key))
    }

    /// Returns the view of the data that a client command runs on.
    pub(crate) fn at<'n>(
        &'n mut self,
        place: DbSlot,
        now: Now,
        access: AccessClock,
        thresholds: &'n Thresholds,
    ) -> Data<'n> {
        Data {
            keyspace: &mut self.keyspace,
            db_slot: place,
            now: now.wall.millis(),
            access,
            expired: self.expired,
            effects: &mut self.effects,
            counters: &mut self.counters,
            thresholds,
        }
    }

    /// Returns what the handler of a client's command needs.
    #[inline(always)]
    pub(crate) fn context<'n>(
        &'n mut self,
        place: DbSlot,
        now: Now,
        access: AccessClock,
        thresholds: &'n Thresholds,
        reply: Reply<'n>,
    ) -> Context<'n> {
        let data = Data {
            keyspace: &mut self.keyspace,
            db_slot: place,
            now: now.wall.millis(),
            access,
            expired: self.expired,
            effects: &mut self.effects,
            counters: &mut self.counters,
            thresholds,
        };
        Context { data, reply, splices: &mut self.splices, block: &mut self.block }
    }

    /// Whether there are keys, functions or search indexes.
    pub(crate) fn has_data(&self) -> bool {
        !self.keyspace.is_empty()
            || !self.keyspace.functions.is_empty()
            || !self.keyspace.index_definitions().is_empty()
    }
}

/// Discarding keys. `cargo xtask tidy` keeps the node's other files from doing that directly.
impl Store {
    /// Removes all keys from all databases, their indexes, and the slot markers that describe them.
    pub(crate) fn clear(&mut self, proof: &Proof) {
        self.keyspace.clear_index_definitions();
        self.keyspace.migration.markers.clear();
        (0..self.keyspace.databases()).for_each(|db| self.clear_database(db, proof));
    }

    pub(crate) fn clear_database(&mut self, db: u32, _: &Proof) {
        self.keyspace.clear(db);
    }

    /// FLUSHDB, which also drops the search indexes of that database.
    pub(crate) fn flush_database(&mut self, db: u32, proof: &Proof) {
        self.keyspace.drop_indexes(db, &mut self.effects);
        self.clear_database(db, proof);
    }

    pub(crate) fn clear_table(&mut self, db_slot: DbSlot, _: &Proof) {
        self.keyspace.clear_slot(db_slot);
    }

    /// Replaces all keys and functions with those of a [sibling](Keyspace::sibling).
    pub(crate) fn replace(&mut self, sibling: Keyspace, _: &Proof) {
        self.keyspace.adopt(sibling);
    }
}

/// Whether a key is there and has not expired.
pub(crate) fn is_live(keyspace: &Keyspace, db: u32, key: &[u8], now: Now) -> bool {
    let entry = keyspace.find(db, key);
    entry.is_some_and(|entry| !entry.is_expired(now.wall.millis()))
}
