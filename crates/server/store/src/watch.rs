//! WATCH: a modification counter for each watched key.
//!
//! A client remembers the counter at WATCH and compares it later, so writers need not know which
//! clients watch a key.

use crate::keyspace::{DbSlot, Keyspace};
use crate::table::{EntryRef, Hash};
use std::collections::BTreeMap;
use wire::slot::slot;

/// Watched keys by database and hash. Collisions of the keyed 64-bit hash are negligible, and would
/// only make a write to either key count for both.
#[derive(Default)]
pub(crate) struct Watched {
    keys: BTreeMap<(u32, u64), Count>,
}

struct Count {
    key: Box<[u8]>,
    watchers: u64,
    touched: u64,
}

impl Watched {
    /// Whether no key is watched.
    pub(crate) fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    /// Adds a watcher and returns the key's modification count.
    pub(crate) fn add(&mut self, db: u32, hash: Hash, key: &[u8]) -> u64 {
        let new = || Count { key: key.into(), watchers: 0, touched: 0 };
        let count = self.keys.entry((db, hash.0)).or_insert_with(new);
        count.watchers += 1;
        count.touched
    }

    /// Removes a watcher.
    pub(crate) fn remove(&mut self, db: u32, hash: Hash) {
        if let Some(count) = self.keys.get_mut(&(db, hash.0)) {
            count.watchers -= 1;
            if count.watchers == 0 {
                self.keys.remove(&(db, hash.0));
            }
        }
    }

    /// A key was changed, added or removed.
    pub(crate) fn touch(&mut self, db: u32, hash: Hash) {
        if let Some(count) = self.keys.get_mut(&(db, hash.0)) {
            count.touched += 1;
        }
    }

    /// How often a watched key was touched.
    pub(crate) fn touched(&self, db: u32, hash: Hash) -> u64 {
        self.keys.get(&(db, hash.0)).map_or(0, |count| count.touched)
    }

    /// The keys watched in a database.
    pub(crate) fn keys(&self, db: u32) -> impl Iterator<Item = (Hash, &[u8])> {
        let range = self.keys.range((db, 0)..=(db, u64::MAX));
        range.map(|((_, hash), count)| (Hash(*hash), &*count.key))
    }
}

impl Keyspace {
    /// Watches a key and returns its modification count. Pair each call with [`Keyspace::unwatch`].
    pub fn watch(&mut self, db: u32, key: &[u8]) -> u64 {
        let hash = self.hash(key);
        self.snapshot().watch(|watched| watched.add(db, hash, key))
    }

    /// Undoes one [`Keyspace::watch`].
    pub fn unwatch(&mut self, db: u32, key: &[u8]) {
        let hash = self.hash(key);
        self.snapshot().watch(|watched| watched.remove(db, hash));
    }

    /// How often a watched key was touched by now.
    pub fn touched(&self, db: u32, key: &[u8]) -> u64 {
        self.watched().touched(db, self.hash(key))
    }

    /// Looks up a key, expired or not, computing its slot.
    pub fn find(&self, db: u32, key: &[u8]) -> Option<EntryRef<'_>> {
        self.find_hashed(db, self.hash(key), key)
    }

    fn find_hashed(&self, db: u32, hash: Hash, key: &[u8]) -> Option<EntryRef<'_>> {
        let slot = if self.is_slotted() { slot(key) } else { 0 };
        self.get(DbSlot::new(db, slot), hash, key)
    }

    /// A database, or one slot of it, is about to be emptied.
    pub(crate) fn touch_all(&mut self, db: u32, only: Option<u16>) {
        let hit = self.watched_where(db, |keyspace, hash, key| {
            only.is_none_or(|only| slot(key) == only)
                && keyspace.find_hashed(db, hash, key).is_some()
        });
        self.touch_these(db, hit);
    }

    /// Touches watched keys before SWAPDB, except those absent or expired in both databases.
    pub(crate) fn touch_swapped(&mut self, a: u32, b: u32, now: u64) {
        for (from, to) in [(a, b), (b, a)] {
            let hit = self.watched_where(from, |keyspace, hash, key| {
                [from, to].into_iter().any(|db| {
                    let entry = keyspace.find_hashed(db, hash, key);
                    entry.is_some_and(|entry| !entry.is_expired(now))
                })
            });
            self.touch_these(from, hit);
        }
    }

    fn watched_where(&self, db: u32, is: impl Fn(&Self, Hash, &[u8]) -> bool) -> Vec<Hash> {
        let keys = self.watched().keys(db);
        keys.filter(|(hash, key)| is(self, *hash, key)).map(|(hash, _)| hash).collect()
    }

    fn touch_these(&mut self, db: u32, hashes: Vec<Hash>) {
        for hash in hashes {
            self.snapshot().watch(|watched| watched.touch(db, hash));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::value::NewEntryValue;

    fn put(keyspace: &mut Keyspace, db: u32, key: &[u8], expires: Option<u64>) {
        let hash = keyspace.hash(key);
        keyspace.edit(DbSlot::new(db, 0), hash, key).put(NewEntryValue::Bytes(b"v"), expires);
    }

    #[test]
    fn touches_of_watched_keys_are_counted() {
        let mut keyspace = Keyspace::new(2, false, [7; 16]);
        put(&mut keyspace, 0, b"k", None);
        assert_eq!(keyspace.watch(0, b"k"), 0);
        assert_eq!(keyspace.watch(1, b"k"), 0);
        put(&mut keyspace, 0, b"k", None);
        put(&mut keyspace, 0, b"other", None);
        assert_eq!([keyspace.touched(0, b"k"), keyspace.touched(1, b"k")], [1, 0]);
        let hash = keyspace.hash(b"k");
        keyspace.edit(DbSlot::new(0, 0), hash, b"k").set_expires(Some(5));
        keyspace.edit(DbSlot::new(0, 0), hash, b"k").remove();
        // Nothing is there any more.
        keyspace.edit(DbSlot::new(0, 0), hash, b"k").remove();
        assert_eq!(keyspace.touched(0, b"k"), 3);
        keyspace.unwatch(0, b"k");
        put(&mut keyspace, 0, b"k", None);
        assert_eq!(keyspace.watch(0, b"k"), 0);
    }

    #[test]
    fn whole_databases_touch_what_they_hold() {
        let mut keyspace = Keyspace::new(2, false, [7; 16]);
        put(&mut keyspace, 0, b"here", None);
        put(&mut keyspace, 0, b"old", Some(10));
        put(&mut keyspace, 1, b"there", None);
        for key in [&b"here"[..], b"old", b"there", b"nowhere"] {
            keyspace.watch(0, key);
        }
        let counts = |keyspace: &Keyspace| {
            [&b"here"[..], b"old", b"there", b"nowhere"].map(|key| keyspace.touched(0, key))
        };
        keyspace.swap(0, 1, 20);
        assert_eq!(counts(&keyspace), [1, 0, 1, 0]);
        keyspace.swap(0, 1, 20);
        assert_eq!(counts(&keyspace), [2, 0, 2, 0]);
        // The tables know where they are now.
        put(&mut keyspace, 0, b"here", None);
        assert_eq!(counts(&keyspace), [3, 0, 2, 0]);
        keyspace.clear(0);
        assert_eq!(counts(&keyspace), [4, 1, 2, 0]);
        put(&mut keyspace, 0, b"nowhere", None);
        assert_eq!(counts(&keyspace), [4, 1, 2, 1]);
    }
}
