//! Modification of a single key, including snapshot capture, WATCH and the undo log.

use super::entry::Entry;
use super::segment::{MAX_PROBE, Segment, home};
use super::{EntryPosition, EntryRef, HUGE_VALUE_BYTES, Hash, Table};
use crate::indexes::INDEXED_DB;
use crate::pack::Buffer;
use crate::snapshot::Snapshot;
use crate::undo_log::Before;
use crate::value::{BigString, Large, NewEntryValue, Tracking, View};
use std::ops::Range;

/// A handle for modifying one key. Dropping it unused has no effect.
pub struct Edit<'t, 'k> {
    table: &'t mut Table,
    snapshot: &'t mut Snapshot,
    hash: Hash,
    key: &'k [u8],
    position: Option<EntryPosition>,
    /// Access bits of an entry that is added.
    access: u32,
    added: bool,
}

impl<'t, 'k> Edit<'t, 'k> {
    /// `place` must be the result of looking up the key in `table`.
    #[inline(always)]
    pub(super) fn new(
        table: &'t mut Table,
        snapshot: &'t mut Snapshot,
        hash: Hash,
        key: &'k [u8],
        place: Option<EntryPosition>,
    ) -> Self {
        Edit { table, snapshot, hash, key, position: place, access: 0, added: false }
    }

    /// Ends the edit and returns the entry.
    #[inline]
    pub fn into_entry(self) -> Option<EntryRef<'t>> {
        self.position.map(|position| EntryRef::new(position.entry()))
    }

    /// Sets the access bits for an entry that this edit adds.
    #[inline]
    pub fn start_with_access(&mut self, access: u32) {
        self.access = access;
    }

    /// Whether this edit has added the key.
    #[inline]
    pub fn has_added(&self) -> bool {
        self.added
    }

    /// Returns the current entry.
    #[inline]
    pub fn entry(&self) -> Option<EntryRef<'_>> {
        self.position.map(|position| EntryRef::new(position.entry()))
    }

    /// Stores a value with this expiry, in place of any old one.
    #[inline]
    pub fn put(&mut self, value: NewEntryValue<'_>, expires: Option<u64>) {
        match self.position {
            Some(position) => self.overwrite(position, value, expires),
            None => self.insert(value, expires),
        }
    }

    /// Stores a value and keeps the expiry.
    pub fn put_keeping_expiry(&mut self, value: NewEntryValue<'_>) {
        let expires = self.entry().and_then(EntryRef::expires);
        self.put(value, expires);
    }

    #[inline]
    fn overwrite(
        &mut self,
        position: EntryPosition,
        value: NewEntryValue<'_>,
        expires: Option<u64>,
    ) {
        self.capture(position);
        let old = position.entry();
        let before = old.footprint();
        let was_volatile = old.has_ttl().then(|| old.index());
        let tracked = self.forget(old);
        let new = if was_volatile.is_some() == expires.is_some() {
            let new = old.replace(value, self.snapshot.dropped());
            if expires.is_some() { new.set_expires(expires) } else { new }
        } else {
            let new = Entry::new(self.key, value, expires);
            new.set_access(old.access());
            old.free_later(self.snapshot.dropped());
            new
        };
        self.table.track(self.hash, tracked, new.view().tracking());
        self.settle(position, new, before, was_volatile);
    }

    /// Accounts for a value that is about to be dropped, and returns what the table tracks of it.
    #[inline]
    fn forget(&mut self, entry: Entry) -> Option<Tracking> {
        match entry.view() {
            View::Big(big) if big.is_huge() => {
                self.snapshot.note_orphaned(big.len());
                None
            }
            view => view.tracking(),
        }
    }

    /// Stores a possibly reallocated entry in its bucket and updates the accounting.
    #[inline]
    fn settle(
        &mut self,
        position: EntryPosition,
        new: Entry,
        before: usize,
        was_volatile: Option<u32>,
    ) {
        // SAFETY: the place is valid, and `&mut self` excludes references into the bucket.
        unsafe { (*position.bucket()).moved(position.lane(), new) };
        let table = &mut *self.table;
        table.footprint = table.footprint - before + new.footprint();
        match (was_volatile, new.has_ttl()) {
            (None, false) => {}
            (Some(index), true) => table.volatile[index as usize] = new,
            (Some(index), false) => table.drop_volatile(index),
            (None, true) => table.add_volatile(new),
        }
    }

    fn insert(&mut self, value: NewEntryValue<'_>, expires: Option<u64>) {
        let entry = Entry::new(self.key, value, expires);
        entry.set_access(self.access);
        let hash = self.hash.0;
        if self.snapshot.observes_writes() {
            self.touch_watched_key();
            self.report_to_listing();
            self.report_to_indexes();
            self.save_for_undo();
        }
        loop {
            let segment = self.table.segment(hash);
            if self.snapshot.is_running() {
                self.capture_reach(segment);
            }
            // SAFETY: the segment is in the directory, and `&mut` excludes references into it.
            if let Some((bucket, lane)) = unsafe { segment.insert(self.table.bits, hash, entry) } {
                self.position = Some(EntryPosition::new(self.table.bucket(segment, bucket), lane));
                break;
            }
            self.table.grow(hash, self.snapshot);
        }
        self.added = true;
        self.table.len += 1;
        self.table.footprint += entry.footprint();
        self.table.track(self.hash, None, entry.view().tracking());
        if entry.has_ttl() {
            self.table.add_volatile(entry);
        }
    }

    /// Captures every bucket that a new entry might go into.
    #[cold]
    fn capture_reach(&mut self, segment: Segment) {
        let bits = self.table.bits;
        let first = home(self.hash.0, segment.depth(), bits);
        for step in 0..MAX_PROBE.min(1 << bits) {
            let index = (first + step) & ((1 << bits) - 1);
            self.table.capture(self.hash.0, index, self.snapshot);
        }
    }

    /// Notifies WATCH, a listing, the indexes, the snapshot and the undo log before a change.
    #[inline]
    fn capture(&mut self, position: EntryPosition) {
        if self.snapshot.observes_writes() {
            self.touch_watched_key();
            self.report_to_listing();
            self.report_to_indexes();
            self.capture_bucket(position);
            self.save_for_undo();
        }
    }

    /// The same for a change of which the undo log needs only what `before` returns.
    #[inline]
    fn capture_part(&mut self, position: EntryPosition, before: impl FnOnce() -> Before) {
        if self.snapshot.observes_writes() {
            self.touch_watched_key();
            self.report_to_listing();
            self.report_to_indexes();
            self.capture_bucket(position);
            if let Some(log) = self.snapshot.recording_undo_log() {
                let name = (self.table.database, self.hash, self.key);
                log.save_part(name, EntryRef::new(position.entry()), before);
            }
        }
    }

    #[inline]
    fn capture_bucket(&mut self, position: EntryPosition) {
        if self.snapshot.is_running() {
            let bucket = self.table.bucket_index(self.hash.0, position);
            self.table.capture(self.hash.0, bucket, self.snapshot);
        }
    }

    #[inline]
    fn save_for_undo(&mut self) {
        if let Some(log) = self.snapshot.recording_undo_log() {
            let entry = self.position.map(|position| EntryRef::new(position.entry()));
            log.save_key(self.table.database, self.hash, self.key, entry);
        }
    }

    #[inline]
    fn report_to_listing(&mut self) {
        if let Some(listing) = self.snapshot.listing() {
            let entry = self.position.map(|position| EntryRef::new(position.entry()));
            listing.on_change(self.table.database, self.hash, self.key, entry);
        }
    }

    #[inline]
    fn report_to_indexes(&mut self) {
        if let Some(indexes) = self.snapshot.indexes_mut()
            && self.table.database == INDEXED_DB
        {
            let entry = self.position.map(|position| EntryRef::new(position.entry()));
            indexes.on_change(self.key, entry);
        }
    }

    #[cold]
    fn touch_watched_key(&mut self) {
        let (db, hash) = (self.table.database, self.hash);
        self.snapshot.watch(|watched| watched.touch(db, hash));
    }

    /// Marks the key as modified for WATCH, for no-ops that Redis treats as writes.
    pub fn touch(&mut self) {
        if self.snapshot.observes_writes() {
            self.touch_watched_key();
        }
    }

    /// Removes the key and returns whether it existed.
    pub fn remove(&mut self) -> bool {
        let Some(position) = self.position else { return false };
        self.capture(position);
        let entry = position.entry();
        // SAFETY: the place is valid, and `&mut self` excludes references into the bucket.
        unsafe { (*position.bucket()).clear(position.lane()) };
        self.table.len -= 1;
        self.table.footprint -= entry.footprint();
        let tracked = self.forget(entry);
        self.table.track(self.hash, tracked, None);
        if entry.has_ttl() {
            self.table.drop_volatile(entry.index());
        }
        entry.free_later(self.snapshot.dropped());
        self.position = None;
        true
    }

    /// Removes a key whose value was cloned to another key.
    pub fn move_away(&mut self) -> bool {
        // The collection is shared, so dropping this reference is cheap and frees nothing.
        self.change_large(std::mem::take);
        self.remove()
    }

    /// Sets or clears the expiry. Returns whether the key exists.
    pub fn set_expires(&mut self, expires: Option<u64>) -> bool {
        let Some(position) = self.position else { return false };
        let old = position.entry();
        self.capture_part(position, || Before::Expiry(EntryRef::new(old).expires()));
        let before = old.footprint();
        let was_volatile = old.has_ttl().then(|| old.index());
        let new = old.set_expires(expires);
        self.settle(position, new, before, was_volatile);
        true
    }

    /// Overwrites an integer-encoded value. Returns false for any other value.
    #[inline]
    pub fn set_int(&mut self, n: i64) -> bool {
        let Some(position) = self.position else { return false };
        self.capture(position);
        position.entry().set_int(n)
    }

    /// Replaces a byte range of a packed collection. Does nothing for other values.
    ///
    /// # Panics
    /// If the range is out of bounds or the result exceeds
    /// [`PACKED_MAX`](crate::value::PACKED_MAX).
    #[inline]
    pub fn splice(&mut self, range: Range<usize>, with: &[u8]) {
        let Some(position) = self.position else { return };
        self.capture(position);
        if position.entry().packed().is_some() {
            self.splice_inline(position, range, with);
        }
    }

    /// Like [`Edit::splice`], for a short string. Does nothing for other values.
    #[inline]
    pub fn splice_string(&mut self, range: Range<usize>, with: &[u8]) {
        let Some(position) = self.position else { return };
        self.capture(position);
        if position.entry().mark_raw() {
            self.splice_inline(position, range, with);
        }
    }

    #[inline]
    fn splice_inline(&mut self, position: EntryPosition, range: Range<usize>, with: &[u8]) {
        let old = position.entry();
        if range.len() == with.len() {
            old.splice(range, with);
            return;
        }
        let before = old.footprint();
        let was_volatile = old.has_ttl().then(|| old.index());
        let new = old.splice(range, with);
        self.settle(position, new, before, was_volatile);
    }

    /// A packed collection's bytes; empty when the key holds none.
    #[inline]
    pub fn packed(&self) -> &[u8] {
        self.position.and_then(|position| position.entry().packed()).unwrap_or_default()
    }

    /// Changes a large collection; `None` when the key holds none.
    #[inline]
    pub fn change_large<T>(&mut self, change: impl FnOnce(&mut Large) -> T) -> Option<T> {
        self.position?;
        self.touch();
        self.change_large_unwatched(change)
    }

    /// Like `change_large`, but does not trigger WATCH.
    #[inline]
    pub fn change_large_unwatched<T>(&mut self, change: impl FnOnce(&mut Large) -> T) -> Option<T> {
        let position = self.position?;
        if self.snapshot.observes_writes() {
            self.report_to_indexes();
            self.capture_bucket(position);
            self.save_for_undo();
        }
        // SAFETY: readers borrow the table, which this edit has borrowed for changing.
        let large = unsafe { position.entry().large_mut() }?;
        let (before, tracked) = (large.footprint(), large.tracking());
        let result = change(large);
        self.table.track(self.hash, tracked, large.tracking());
        let after = large.footprint();
        self.table.footprint = self.table.footprint - before + after;
        self.table.has_huge_values |= after > HUGE_VALUE_BYTES;
        let copied = large.take_copied();
        self.snapshot.note_copied(copied);
        Some(result)
    }

    /// Changes a big string in place; `None` when the key holds no such value.
    pub fn change_big<T>(&mut self, change: impl FnOnce(&mut BigString) -> T) -> Option<T> {
        let position = self.position?;
        self.capture(position);
        self.change_captured_big(position, change)
    }

    /// Writes into a big string as [`BigString::write`] does. Does nothing for other values.
    #[inline]
    pub fn write_big(&mut self, at: usize, bytes: &[u8]) {
        let Some(position) = self.position else { return };
        let entry = position.entry();
        let View::Big(big) = entry.view() else { return };
        self.capture_part(position, || {
            let (start, end) = (at.min(big.len()), (at + bytes.len()).min(big.len()));
            Before::Bytes { at: start, bytes: big.copy_range(start..end), string_len: big.len() }
        });
        self.change_captured_big(position, |big| big.write(at, bytes));
    }

    fn change_captured_big<T>(
        &mut self,
        position: EntryPosition,
        change: impl FnOnce(&mut BigString) -> T,
    ) -> Option<T> {
        let entry = position.entry();
        let before = entry.footprint();
        // SAFETY: readers borrow the table, which this edit has borrowed for changing.
        let big = unsafe { entry.big_mut() }?;
        let result = change(big);
        let copied = big.take_copied();
        if big.is_huge() {
            self.snapshot.note_copied(copied);
        }
        self.table.footprint = self.table.footprint - before + entry.footprint();
        Some(result)
    }
}

impl Buffer for Edit<'_, '_> {
    #[inline]
    fn bytes(&self) -> &[u8] {
        self.packed()
    }

    #[inline]
    fn splice(&mut self, range: Range<usize>, with: &[u8]) {
        Edit::splice(self, range, with);
    }
}
