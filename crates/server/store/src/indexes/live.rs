//! Keeps each index equal to what its definition derives from the keys.
//!
//! A change of a key only queues that key. The index takes the new value when the command has
//! ended. While a query reads the index on another thread, an overlay takes it instead.

use super::{Definitions, INDEXED_DB};
use crate::hash::HashRef;
use crate::keyspace::{DbSlot, Keyspace};
use crate::lazy_free::LazyFreeQueue;
use crate::random::Random;
use crate::table::EntryRef;
use crate::value::Kind;
use search::{Cursors, Definition, Document, HashFields, Index, KeyType, Overlay, Progress, View};
use std::collections::BTreeMap;
use std::sync::Arc;
use wire::slot::SLOTS;

/// What it costs to look up one key or bucket, in the steps of [`search::Budget`].
const LOOKUP_STEPS: u64 = 10;

/// The background work that one event-loop iteration allows.
#[derive(Clone, Copy)]
pub struct IndexingTurn {
    /// In steps of about 20 ns.
    pub steps: u64,
    /// The Unix time in milliseconds.
    pub now: u64,
    /// No index may be built further. Unlike a write, that is not limited by `maxmemory`.
    pub is_memory_short: bool,
}

/// The indexes of a keyspace.
#[derive(Default)]
pub(crate) struct LiveIndexes {
    /// What `indexes` has been made to match.
    definitions: Definitions,
    indexes: BTreeMap<Vec<u8>, LiveIndex>,
    /// There is no work up to this Unix time in milliseconds.
    idle_until: u64,
    /// The sum of the indexes' `new_changes` is not zero.
    has_new_changes: bool,
}

pub(crate) struct LiveIndex {
    definition: Arc<Definition>,
    /// Shared with a query that runs on another thread.
    index: Arc<Index>,
    /// The keys that have changed, each with the bytes of its old value.
    changed: BTreeMap<Box<[u8]>, usize>,
    /// Present from the first change during a long query until the index has taken all of them.
    overlay: Option<Overlay>,
    /// The keys that have gone from `changed` to the overlay, with the same bytes.
    overlaid: BTreeMap<Box<[u8]>, usize>,
    /// The sum of the bytes in both maps, which the index may hold until it has taken the changes.
    stale_bytes: usize,
    /// How many keys have been queued since the last [`LiveIndexes::apply_new_changes`].
    new_changes: usize,
    /// The position of the walk that builds the index, until it is complete.
    walk: Option<Walk>,
    /// The server is too short of memory for that walk to continue.
    is_memory_short: bool,
    /// The latest time of a query. Keys and fields that expired before it are left out.
    cutoff: u64,
    pub(crate) cursors: Cursors,
}

/// The next bucket that the building of an index visits.
#[derive(Clone, Copy, Default)]
struct Walk {
    /// Always 0 outside a cluster.
    slot: u16,
    position: u64,
}

impl Walk {
    fn fraction(self, is_slotted: bool) -> f64 {
        let tables = if is_slotted { SLOTS } else { 1 };
        (f64::from(self.slot) + self.position as f64 / u64::MAX as f64) / tables as f64
    }
}

impl LiveIndexes {
    /// Queues a key that is about to change. `entry` is `None` if the key does not exist.
    #[inline(never)]
    pub(crate) fn on_change(&mut self, key: &[u8], entry: Option<EntryRef<'_>>) {
        for live in self.indexes.values_mut() {
            if live.definition.covers(key) && !live.changed.contains_key(key) {
                let old = entry.filter(|entry| live.has_key_type(*entry));
                let bytes = old.map_or(0, EntryRef::footprint);
                live.changed.insert(key.into(), bytes);
                live.stale_bytes += bytes;
                live.new_changes += 1;
                self.has_new_changes = true;
                self.idle_until = 0;
            }
        }
    }

    /// Drops the indexes whose definition has changed, and begins to build the missing ones.
    pub(crate) fn follow(
        &mut self,
        definitions: &Definitions,
        random: &mut Random,
        dropped: &mut LazyFreeQueue,
    ) {
        if self.definitions.is_same(definitions) {
            return;
        }
        let is_outdated = |name: &Vec<u8>, live: &mut LiveIndex| {
            !definitions.resolve(name).is_some_and(|new| Arc::ptr_eq(new, &live.definition))
        };
        for (_, live) in self.indexes.extract_if(.., is_outdated) {
            dropped.push_derived(live.footprint(), live);
        }
        for definition in definitions.iter() {
            if !self.indexes.contains_key(definition.name()) {
                self.indexes.insert(definition.name().into(), LiveIndex::new(definition, random));
            }
        }
        self.definitions = definitions.clone();
        self.idle_until = 0;
    }

    /// Looks up an index by its name or an alias, for a command that may leave work to do.
    pub(crate) fn get_mut(&mut self, name: &[u8]) -> Option<&mut LiveIndex> {
        self.idle_until = 0;
        self.indexes.get_mut(self.definitions.resolve(name)?.name())
    }

    #[inline]
    pub(crate) fn has_new_changes(&self) -> bool {
        self.has_new_changes
    }

    /// Applies as many changes as have been queued since the last call.
    pub(crate) fn apply_new_changes(&mut self, keyspace: &Keyspace) {
        self.has_new_changes = false;
        for live in self.indexes.values_mut() {
            for _ in 0..std::mem::take(&mut live.new_changes) {
                live.apply_change(keyspace);
            }
        }
    }

    /// Does about `steps` of the remaining work. Returns whether there is more.
    pub(crate) fn maintain(
        &mut self,
        keyspace: &Keyspace,
        IndexingTurn { mut steps, now, is_memory_short }: IndexingTurn,
        dropped: &mut LazyFreeQueue,
    ) -> bool {
        if now <= self.idle_until {
            return false;
        }
        self.idle_until = u64::MAX;
        self.has_new_changes = false;
        let mut has_work = false;
        for live in self.indexes.values_mut() {
            (live.new_changes, live.is_memory_short) = (0, is_memory_short);
            let is_current = live.catch_up(keyspace, 0, &mut steps);
            live.drain_overlay(keyspace, &mut steps);
            has_work |= live.can_advance() || live.can_drain();
            for cursor in live.cursors.take_expired(now) {
                dropped.push_derived(cursor.footprint(), cursor);
            }
            let next_expiry = live.cursors.next_expiry().unwrap_or(u64::MAX);
            let is_settled = is_current && live.overlay.is_none() && !live.index.has_work();
            self.idle_until = self.idle_until.min(if is_settled { next_expiry } else { 0 });
        }
        // Queries do not wait for the graphs of vectors, so these come last.
        for live in self.indexes.values_mut() {
            if let Some(index) = Arc::get_mut(&mut live.index).filter(|index| index.has_work()) {
                has_work |= steps == 0 || index.maintain(std::mem::take(&mut steps));
            }
        }
        has_work
    }

    pub(crate) fn footprint(&self) -> usize {
        self.indexes.values().map(LiveIndex::footprint).sum()
    }

    pub(crate) fn cursor_bytes(&self) -> usize {
        self.indexes.values().map(|live| live.cursors.footprint()).sum()
    }

    /// The bytes of old values that the indexes are about to release.
    pub(crate) fn stale_bytes(&self) -> usize {
        self.indexes.values().map(|live| live.stale_bytes).sum()
    }
}

impl LiveIndex {
    fn new(definition: &Arc<Definition>, random: &mut Random) -> Self {
        let seed = u128::from(random.number()) << 64 | u128::from(random.number());
        LiveIndex {
            definition: Arc::clone(definition),
            index: Arc::new(Index::new(Definition::clone(definition), seed.to_le_bytes())),
            changed: BTreeMap::new(),
            overlay: None,
            overlaid: BTreeMap::new(),
            stale_bytes: 0,
            new_changes: 0,
            walk: Some(Walk::default()),
            is_memory_short: false,
            cutoff: 0,
            cursors: Cursors::default(),
        }
    }

    pub(crate) fn index(&self) -> &Arc<Index> {
        &self.index
    }

    pub(crate) fn view(&self) -> View<'_> {
        View { index: &self.index, overlay: self.overlay.as_ref() }
    }

    /// Whether no query is running on another thread, and the index has taken the changes that were
    /// made during the last one.
    pub(crate) fn is_free(&self) -> bool {
        !self.is_shared() && self.overlay.is_none()
    }

    fn is_shared(&self) -> bool {
        Arc::strong_count(&self.index) > 1
    }

    /// Whether the index has exactly the keys that were live at the time of the last query.
    pub(crate) fn is_current(&self) -> bool {
        self.changed.is_empty() && self.walk.is_none() && !self.has_expired_keys()
    }

    /// Whether the index is incomplete, and stays so until the server has more memory.
    pub(crate) fn is_stopped(&self) -> bool {
        self.walk.is_some() && self.is_memory_short
    }

    fn can_advance(&self) -> bool {
        let can_walk = self.walk.is_some() && !self.is_memory_short;
        !self.changed.is_empty() || self.has_expired_keys() || can_walk
    }

    fn can_drain(&self) -> bool {
        self.overlay.is_some() && !self.is_shared()
    }

    /// Moves keys from the overlay to the index, until `steps` are used up.
    fn drain_overlay(&mut self, keyspace: &Keyspace, steps: &mut u64) {
        while *steps > 0 && self.can_drain() {
            let Some(key) = self.overlaid.keys().next().cloned() else {
                self.overlay = None;
                return;
            };
            *steps = steps.saturating_sub(self.refresh(&key, keyspace) + LOOKUP_STEPS);
        }
    }

    pub(crate) fn progress(&self, keyspace: &Keyspace) -> Progress {
        Progress {
            is_indexing: !self.is_current(),
            fraction_indexed: self.walk.map_or(1.0, |walk| walk.fraction(keyspace.is_slotted())),
            cursors: self.cursors.len(),
        }
    }

    fn footprint(&self) -> usize {
        self.index.footprint()
            + self.overlay.as_ref().map_or(0, Overlay::footprint)
            + self.cursors.footprint()
    }

    fn has_expired_keys(&self) -> bool {
        let due = match &self.overlay {
            Some(overlay) => overlay.next_due(&self.index),
            None => self.index.next_due(),
        };
        due.is_some_and(|due| due < self.cutoff)
    }

    fn pop_due(&mut self) -> Option<Vec<u8>> {
        match Arc::get_mut(&mut self.index) {
            Some(index) if self.overlay.is_none() => index.pop_due(),
            _ => self.overlay.get_or_insert_with(|| Overlay::new(&self.index)).pop_due(&self.index),
        }
    }

    /// Works until the index is current at the time `now`, or `steps` are used up. Returns whether
    /// it is current.
    pub(crate) fn catch_up(&mut self, keyspace: &Keyspace, now: u64, steps: &mut u64) -> bool {
        self.cutoff = self.cutoff.max(now);
        while *steps > 0 && self.can_advance() {
            let spent = if !self.changed.is_empty() {
                self.apply_change(keyspace)
            } else if self.has_expired_keys() {
                self.pop_due().map_or(0, |key| self.refresh(&key, keyspace))
            } else {
                self.continue_walk(keyspace)
            };
            *steps = steps.saturating_sub(spent + LOOKUP_STEPS);
        }
        self.is_current()
    }

    /// Takes one changed key. Returns the steps spent.
    fn apply_change(&mut self, keyspace: &Keyspace) -> u64 {
        let Some((key, bytes)) = self.changed.pop_first() else { return 0 };
        if self.is_shared() && !self.overlaid.contains_key(&key) {
            self.overlaid.insert(key.clone(), bytes);
        } else {
            self.stale_bytes -= bytes;
        }
        self.refresh(&key, keyspace)
    }

    /// Indexes the keys of one bucket. Returns the steps spent.
    fn continue_walk(&mut self, keyspace: &Keyspace) -> u64 {
        let Some(Walk { slot, position }) = self.walk else { return 0 };
        let (db_slot, mut spent) = (DbSlot::new(INDEXED_DB, slot), 0);
        let table = keyspace.table(db_slot).filter(|table| !table.is_empty());
        let position = table.map_or(0, |table| {
            table.scan(position, |entry| {
                if self.definition.covers(entry.key()) {
                    spent += self.set(entry.key(), Some(entry));
                }
            })
        });
        self.walk = if position != 0 {
            Some(Walk { slot, position })
        } else {
            let slot = slot + keyspace.vacant(db_slot).max(1) as u16;
            (keyspace.is_slotted() && usize::from(slot) < SLOTS).then_some(Walk { slot, position })
        };
        spent
    }

    fn refresh(&mut self, key: &[u8], keyspace: &Keyspace) -> u64 {
        self.set(key, keyspace.find(INDEXED_DB, key))
    }

    fn set(&mut self, key: &[u8], entry: Option<EntryRef<'_>>) -> u64 {
        let entry = entry.filter(|entry| self.has_key_type(*entry));
        let document = entry.and_then(|entry| document_of(entry, self.cutoff));
        let Some(index) = Arc::get_mut(&mut self.index) else {
            self.overlaid.entry(key.into()).or_default();
            let overlay = self.overlay.get_or_insert_with(|| Overlay::new(&self.index));
            return overlay.set(&self.index, key, document);
        };
        let mut spent = 0;
        if let Some((overlay, bytes)) = self.overlay.as_mut().zip(self.overlaid.remove(key)) {
            self.stale_bytes -= bytes;
            spent = overlay.release(index, key);
        }
        spent
            + match document {
                Some((document, due)) => index.put(key, document, due),
                None => index.remove(key),
            }
    }

    fn has_key_type(&self, entry: EntryRef<'_>) -> bool {
        match self.definition.key_type() {
            KeyType::Hash => entry.view().kind() == Kind::Hash,
            KeyType::Json => entry.view().module::<json::Document>().is_some(),
        }
    }
}

/// What a key has at the time `cutoff`, and when the key or one of these fields expires.
fn document_of(entry: EntryRef<'_>, cutoff: u64) -> Option<(Document, Option<u64>)> {
    if entry.is_expired(cutoff) {
        return None;
    }
    let mut due = entry.expires();
    if let Some(document) = entry.view().module::<json::Document>() {
        return Some((Document::Json(document.clone()), due));
    }
    let mut pairs = Vec::new();
    HashRef::of(entry.view(), cutoff)?.each(|field, value| {
        due = due.into_iter().chain(value.expires).min();
        pairs.push((field.to_bytes(), value.element.to_bytes()));
    });
    let fields = HashFields::new(pairs.iter().map(|(field, value)| (&**field, &**value)));
    Some((Document::Hash(fields), due))
}
