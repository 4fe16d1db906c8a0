//! The data with what belongs to changing it.

use crate::own_keys::OwnKeys;
use machine::{Now, Splice};
use store::access::{Frequency, Stamp};
use store::command::{Block, Counters, Data, Expired};
use store::effects::Effects;
use store::events::Happenings;
use store::keyspace::{Keyspace, Place};
use store::thresholds::Thresholds;
use wire::slot::slot;

/// See the module's documentation. Commands borrow its fields one by one, so they are open.
pub(crate) struct Store {
    pub(crate) keyspace: Keyspace,
    pub(crate) effects: Effects,
    pub(crate) counters: Counters,
    pub(crate) splices: Vec<Splice>,
    /// What the command at hand would wait for.
    pub(crate) block: Option<Block>,
    /// `rdb_changes_since_last_save`.
    pub(crate) changes: u64,
    /// Encoded effects of the command at hand.
    pub(crate) encoded: Vec<u8>,
    /// The reply to a command of the replication stream or the AOF, which no client gets.
    pub(crate) reply: Vec<u8>,
    /// What happened to keys, while it is told.
    pub(crate) happenings: Happenings,
    /// What clients' commands do about expired keys.
    pub(crate) expired: Expired,
    /// What a replica's clients made.
    pub(crate) own_keys: OwnKeys,
}

impl Store {
    pub(crate) fn new(keyspace: Keyspace, frequency: Frequency) -> Self {
        Store {
            keyspace,
            effects: Effects::default(),
            counters: Counters { frequency, ..Counters::default() },
            splices: Vec::new(),
            block: None,
            changes: 0,
            encoded: Vec::new(),
            reply: Vec::new(),
            happenings: Happenings::default(),
            expired: Expired::Delete,
            own_keys: OwnKeys::default(),
        }
    }

    /// A key's slot; there is one only outside of clusters.
    pub(crate) fn slot(&self, key: &[u8]) -> u16 {
        if self.keyspace.is_slotted() { slot(key) } else { 0 }
    }

    /// Where a key is.
    pub(crate) fn place(&self, db: u32, key: &[u8]) -> Place {
        Place::new(db, self.slot(key))
    }

    /// The data as a command of clients sees it.
    pub(crate) fn at<'n>(
        &'n mut self,
        place: Place,
        (now, access): (Now, Stamp),
        thresholds: &'n Thresholds,
    ) -> Data<'n> {
        Data {
            keyspace: &mut self.keyspace,
            place,
            now: now.wall.millis(),
            access,
            expired: self.expired,
            effects: &mut self.effects,
            counters: &mut self.counters,
            thresholds,
        }
    }

    /// Lets go of all keys.
    pub(crate) fn clear(&mut self) {
        (0..self.keyspace.databases()).for_each(|db| self.keyspace.clear(db));
    }
}

/// Whether a key is there and has not expired.
pub(crate) fn is_live(keyspace: &Keyspace, db: u32, key: &[u8], now: Now) -> bool {
    let entry = keyspace.find(db, key);
    entry.is_some_and(|entry| entry.expires().is_none_or(|at| at >= now.wall.millis()))
}
