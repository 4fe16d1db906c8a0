//! Fork-free snapshots: the records captured and not yet encoded.
//!
//! A snapshot sees every key as it was at the start. The traversal captures bucket by bucket, and a
//! write captures its bucket first. Capturing copies the raw record; a background job encodes it as
//! RDB. Large values are shared copy-on-write.

use crate::cow_accounting::CowAccounting;
use crate::indexes::LiveIndexes;
use crate::key_listing::KeyListing;
use crate::lazy_free::LazyFreeQueue;
use crate::table::EntryRef;
use crate::undo_log::UndoLog;
use crate::value::{BigString, Large, Packing, View};
use crate::watch::Watched;
use std::collections::VecDeque;

/// Approximate size of a batch of raw records, in bytes.
const BATCH_BYTES: usize = 256 * 1024;

/// The capture side of a snapshot and its queued records.
#[derive(Default)]
pub struct Snapshot {
    /// Generation number; capture marks from earlier snapshots are ignored.
    number: u32,
    running: bool,
    open: Records,
    ready: VecDeque<Records>,
    /// Emptied buffers, to be filled again: fresh memory costs more than what is written to it.
    spare: Vec<Records>,
    taken: u64,
    held: usize,
    cow: CowAccounting,
    dropped: LazyFreeQueue,
    /// Keys whose changes are counted.
    watched: Watched,
    undo_log: UndoLog,
    /// Whether changes go into `undo_log`.
    records_undo: bool,
    listing: Option<Box<KeyListing>>,
    indexes: Option<Box<LiveIndexes>>,
    /// Whether writes must be reported: for a snapshot, WATCH, the undo log, a listing or an index.
    observes_writes: bool,
}

/// A batch of raw records to encode.
#[derive(Default, Debug)]
pub struct Records {
    bytes: Vec<u8>,
    bigs: Vec<BigString>,
    larges: Vec<Large>,
    /// Bytes of the strings in `bigs`. Collections and huge strings are counted separately.
    shared: usize,
}

/// What emptying a batch released.
#[derive(Clone, Copy, Default, Debug)]
pub struct Emptied {
    /// Large collections and huge strings.
    larges: usize,
    /// Bytes freed because the batch held the last reference.
    freed: usize,
}

/// One key as it was at the start of the snapshot.
#[derive(Debug)]
pub struct Record<'a> {
    /// Database.
    pub db: u32,
    /// Key.
    pub key: &'a [u8],
    /// Expiry in Unix milliseconds.
    pub expires: Option<u64>,
    /// Access bits.
    pub access: u32,
    /// Value.
    pub value: View<'a>,
}

impl Snapshot {
    /// The number of the running or the last snapshot; 0 before the first.
    #[inline]
    pub fn number(&self) -> u32 {
        self.number
    }

    /// Whether writes must capture their bucket first.
    #[inline]
    pub fn is_running(&self) -> bool {
        self.running
    }

    /// Whether a snapshot, WATCH, the undo log, a listing or an index needs to observe writes.
    #[inline]
    pub(crate) fn observes_writes(&self) -> bool {
        self.observes_writes
    }

    /// The watched keys.
    pub(crate) fn watched(&self) -> &Watched {
        &self.watched
    }

    /// Runs `change` on the watched keys.
    pub(crate) fn watch<T>(&mut self, change: impl FnOnce(&mut Watched) -> T) -> T {
        let result = change(&mut self.watched);
        self.update_observers();
        result
    }

    /// The undo log, if changes are being recorded.
    #[inline]
    pub(crate) fn recording_undo_log(&mut self) -> Option<&mut UndoLog> {
        self.records_undo.then_some(&mut self.undo_log)
    }

    pub(crate) fn undo_log(&mut self) -> &mut UndoLog {
        &mut self.undo_log
    }

    pub(crate) fn record_undo(&mut self, is_on: bool) {
        self.records_undo = is_on;
        self.update_observers();
    }

    #[inline]
    pub(crate) fn listing(&mut self) -> Option<&mut KeyListing> {
        self.listing.as_deref_mut()
    }

    pub(crate) fn listing_bytes(&self) -> usize {
        self.listing.as_ref().map_or(0, |listing| listing.bytes())
    }

    pub(crate) fn replace_listing(
        &mut self,
        listing: Option<Box<KeyListing>>,
    ) -> Option<Box<KeyListing>> {
        let previous = std::mem::replace(&mut self.listing, listing);
        self.update_observers();
        previous
    }

    #[inline]
    pub(crate) fn indexes(&self) -> Option<&LiveIndexes> {
        self.indexes.as_deref()
    }

    #[inline]
    pub(crate) fn indexes_mut(&mut self) -> Option<&mut LiveIndexes> {
        self.indexes.as_deref_mut()
    }

    pub(crate) fn replace_indexes(
        &mut self,
        indexes: Option<Box<LiveIndexes>>,
    ) -> Option<Box<LiveIndexes>> {
        let previous = std::mem::replace(&mut self.indexes, indexes);
        self.update_observers();
        previous
    }

    fn update_observers(&mut self) {
        self.observes_writes = self.running
            || self.records_undo
            || !self.watched.is_empty()
            || self.listing.is_some()
            || self.indexes.is_some();
    }

    /// Returns the number of captured entries.
    pub fn taken(&self) -> u64 {
        self.taken
    }

    /// Returns the bytes of captured records still queued.
    pub fn held(&self) -> usize {
        self.held
    }

    /// Bytes of emptied buffers that are kept to be filled again.
    pub fn spare(&self) -> usize {
        self.spare.iter().map(|records| records.bytes.capacity()).sum()
    }

    /// Returns the bytes of large collections retained because of later writes.
    pub fn copied(&self) -> usize {
        self.cow.copied()
    }

    /// Returns the bytes of large collections retained for deleted keys.
    pub fn orphaned(&self) -> usize {
        self.cow.orphaned()
    }

    /// Records that a write copied `bytes` of shared nodes.
    #[inline]
    pub(crate) fn note_copied(&mut self, bytes: usize) {
        self.cow.note_copied(bytes);
    }

    /// Records bytes that lazy freeing could not release; see [`LazyFreeQueue::free`].
    pub fn note_orphaned(&mut self, bytes: usize) {
        self.cow.note_orphaned(bytes);
    }

    /// Returns the lazy-free queue.
    pub(crate) fn dropped(&mut self) -> &mut LazyFreeQueue {
        &mut self.dropped
    }

    /// Returns the bytes of removed collections waiting to be freed.
    pub(crate) fn dropped_bytes(&self) -> usize {
        self.dropped.bytes()
    }

    pub(crate) fn start(&mut self) {
        // Skip 0, the generation of a new table.
        self.number = self.number.checked_add(1).unwrap_or(1);
        self.running = true;
        self.observes_writes = true;
        self.taken = 0;
    }

    /// Stops the snapshot. Queued records are discarded unless `keep` is set.
    pub(crate) fn stop(&mut self, keep: bool) {
        self.running = false;
        self.update_observers();
        self.spare.clear();
        if !keep {
            let open = std::mem::take(&mut self.open);
            for portion in std::mem::take(&mut self.ready).into_iter().chain([open]) {
                self.discard(portion);
            }
            self.held = 0;
            self.cow = CowAccounting::default();
        }
    }

    /// Discards a batch. Its collections are freed lazily, since it may hold the last reference.
    pub fn discard(&mut self, portion: Records) {
        self.dropped.push_shared(portion.larges);
    }

    pub(crate) fn take(&mut self, db: u32, entry: EntryRef<'_>) {
        self.taken += 1;
        if self.open.bytes.capacity() == 0 {
            self.open = self.spare.pop().unwrap_or_else(Records::with_room);
        }
        match entry.view() {
            View::Large(_) => self.cow.open(),
            View::Big(big) if big.is_huge() => self.cow.open(),
            _ => {}
        }
        self.held += self.open.push(db, entry);
        if self.open.footprint() >= BATCH_BYTES {
            self.ready.push_back(std::mem::take(&mut self.open));
        }
    }

    /// Takes back an encoded batch for reuse and accounts for what it released.
    pub fn recycle(&mut self, portion: Records, emptied: Emptied) {
        const KEEP: usize = 12;
        if emptied.larges > 0 {
            self.cow.close(emptied.larges, emptied.freed);
        }
        if self.running && self.spare.len() < KEEP {
            self.spare.push(portion);
        }
    }

    /// Returns the next full batch or, once stopped, the remainder.
    pub fn next_batch(&mut self) -> Option<Records> {
        let portion = self.ready.pop_front().or_else(|| {
            (!self.running && !self.open.is_empty()).then(|| std::mem::take(&mut self.open))
        })?;
        self.held = self.held.saturating_sub(portion.footprint());
        Some(portion)
    }
}

/// Value type tags of raw records.
mod form {
    pub(super) const BYTES: u8 = 0;
    pub(super) const INT: u8 = 1;
    pub(super) const BIG: u8 = 2;
    pub(super) const LARGE: u8 = 3;
    /// The packing's number is added.
    pub(super) const PACKED: u8 = 4;
}

const HEADER: usize = 1 + 4 + 8 + 4 + 4 + 4;

impl Records {
    fn with_room() -> Self {
        /// The record that fills a batch is nearly always shorter than this.
        const SLACK: usize = 8 * 1024;
        Records { bytes: Vec::with_capacity(BATCH_BYTES + SLACK), ..Records::default() }
    }

    pub(crate) fn push(&mut self, db: u32, entry: EntryRef<'_>) -> usize {
        let before = self.footprint();
        let key = entry.key();
        let integer;
        let (form, value): (u8, &[u8]) = match entry.view() {
            View::Bytes(bytes) => (form::BYTES, bytes),
            View::Int(n) => {
                integer = n.to_le_bytes();
                (form::INT, &integer)
            }
            View::Big(big) => {
                self.bigs.push(big.clone());
                self.shared += if big.is_huge() { 0 } else { big.footprint() };
                (form::BIG, &[])
            }
            View::Packed(packing, bytes) => (form::PACKED + packing as u8, bytes),
            View::Large(large) => {
                self.larges.push(large.clone());
                (form::LARGE, &[])
            }
        };
        self.bytes.reserve(HEADER + key.len() + value.len());
        self.bytes.push(form);
        self.bytes.extend_from_slice(&db.to_le_bytes());
        self.bytes.extend_from_slice(&entry.expires().unwrap_or(u64::MAX).to_le_bytes());
        self.bytes.extend_from_slice(&entry.access().to_le_bytes());
        self.bytes.extend_from_slice(&(key.len() as u32).to_le_bytes());
        self.bytes.extend_from_slice(&(value.len() as u32).to_le_bytes());
        self.bytes.extend_from_slice(key);
        self.bytes.extend_from_slice(value);
        self.footprint() - before
    }

    /// Whether it has no record.
    pub fn is_empty(&self) -> bool {
        self.bytes.is_empty()
    }

    /// Bytes it keeps alive.
    pub fn footprint(&self) -> usize {
        self.bytes.len() + self.shared
    }

    /// Drops all records and keeps the capacity. Freeing an unshared collection is slow, so call
    /// this on the encoding thread. Calls `pause` periodically.
    pub fn empty(&mut self, pause: &mut dyn FnMut()) -> Emptied {
        self.bytes.clear();
        self.shared = 0;
        let huge = self.bigs.drain(..).filter(BigString::is_huge).map(|big| big.unshared_len());
        let freed = huge.chain(self.larges.drain(..).map(|large| large.free(pause)));
        freed.fold(Emptied::default(), |all, freed| Emptied {
            larges: all.larges + 1,
            freed: all.freed + freed,
        })
    }

    /// Iterates over the records in capture order.
    pub fn iter(&self) -> Iter<'_> {
        self.iter_from(RecordPosition::default())
    }

    /// Iterates over the records from a position.
    pub fn iter_from(&self, place: RecordPosition) -> Iter<'_> {
        Iter { records: self, position: place }
    }
}

/// A position between two records of a batch.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct RecordPosition {
    byte: usize,
    /// Big strings and large collections that come before it.
    bigs: usize,
    larges: usize,
}

/// Iterator over the records of a batch.
#[derive(Clone, Debug)]
pub struct Iter<'a> {
    records: &'a Records,
    position: RecordPosition,
}

impl Iter<'_> {
    /// Returns the current position.
    pub fn record_position(&self) -> RecordPosition {
        self.position
    }
}

impl<'a> Iterator for Iter<'a> {
    type Item = Record<'a>;

    fn next(&mut self) -> Option<Record<'a>> {
        let bytes = self.records.bytes.as_slice();
        let (form, tail) = bytes.get(self.position.byte..)?.split_first()?;
        let (db, tail) = tail.split_first_chunk()?;
        let (expires, tail) = tail.split_first_chunk()?;
        let (access, tail) = tail.split_first_chunk()?;
        let (keylen, tail) = tail.split_first_chunk()?;
        let (vallen, tail) = tail.split_first_chunk()?;
        let (key, tail) = tail.split_at_checked(u32::from_le_bytes(*keylen) as usize)?;
        let (value, tail) = tail.split_at_checked(u32::from_le_bytes(*vallen) as usize)?;
        self.position.byte = bytes.len() - tail.len();
        let expires = u64::from_le_bytes(*expires);
        Some(Record {
            db: u32::from_le_bytes(*db),
            key,
            expires: (expires != u64::MAX).then_some(expires),
            access: u32::from_le_bytes(*access),
            value: match *form {
                form::BYTES => View::Bytes(value),
                form::INT => View::Int(i64::from_le_bytes(value.try_into().ok()?)),
                form::BIG => {
                    self.position.bigs += 1;
                    View::Big(self.records.bigs.get(self.position.bigs - 1)?)
                }
                form::LARGE => {
                    self.position.larges += 1;
                    View::Large(self.records.larges.get(self.position.larges - 1)?)
                }
                packed => View::Packed(Packing::numbered(packed - form::PACKED)?, value),
            },
        })
    }
}
