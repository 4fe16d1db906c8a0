//! Changing a key.

use super::entry::Entry;
use super::segment::{REACH, Segment, home};
use super::{EntryRef, GIANT, Hash, Place, Table};
use crate::pack::Buffer;
use crate::snapshot::Snapshot;
use crate::value::{Big, Large, New};
use std::ops::Range;

/// A key being changed. Dropping it without a change changes nothing.
pub struct Edit<'t, 'k> {
    table: &'t mut Table,
    snapshot: &'t mut Snapshot,
    hash: Hash,
    key: &'k [u8],
    place: Option<Place>,
    /// Access bits of an entry that is added.
    access: u32,
    added: bool,
}

impl<'t, 'k> Edit<'t, 'k> {
    /// The key's place must be what the table has found.
    #[inline(always)]
    pub(super) fn new(
        table: &'t mut Table,
        snapshot: &'t mut Snapshot,
        (hash, key): (Hash, &'k [u8]),
        place: Option<Place>,
    ) -> Self {
        Edit { table, snapshot, hash, key, place, access: 0, added: false }
    }

    /// Ends the edit and gives what the key holds for reading.
    #[inline]
    pub fn into_entry(self) -> Option<EntryRef<'t>> {
        self.place.map(|place| EntryRef::new(place.entry()))
    }

    /// Which access bits an entry starts with if this edit adds it.
    #[inline]
    pub fn start_with_access(&mut self, access: u32) {
        self.access = access;
    }

    /// Whether this edit has added the key.
    #[inline]
    pub fn has_added(&self) -> bool {
        self.added
    }

    /// What the key holds now.
    #[inline]
    pub fn entry(&self) -> Option<EntryRef<'_>> {
        self.place.map(|place| EntryRef::new(place.entry()))
    }

    /// Stores a value with this expiry, in place of any old one.
    #[inline]
    pub fn put(&mut self, value: New<'_>, expires: Option<u64>) {
        match self.place {
            Some(place) => self.overwrite(place, value, expires),
            None => self.insert(value, expires),
        }
    }

    /// Stores a value and keeps the expiry.
    pub fn put_keeping_expiry(&mut self, value: New<'_>) {
        let expires = self.entry().and_then(EntryRef::expires);
        self.put(value, expires);
    }

    #[inline]
    fn overwrite(&mut self, place: Place, value: New<'_>, expires: Option<u64>) {
        self.capture(place);
        let old = place.entry();
        let before = old.footprint();
        let was_volatile = old.has_ttl().then(|| old.index());
        let new = if was_volatile.is_some() == expires.is_some() {
            let new = old.replace(value, self.snapshot.dropped());
            if expires.is_some() { new.set_expires(expires) } else { new }
        } else {
            let new = Entry::new(self.key, value, expires);
            new.set_access(old.access());
            old.free_later(self.snapshot.dropped());
            new
        };
        self.settle(place, new, before, was_volatile);
    }

    /// Puts a possibly moved entry in its place and sets the counts right.
    #[inline]
    fn settle(&mut self, place: Place, new: Entry, before: usize, was_volatile: Option<u32>) {
        // SAFETY: the place is valid, and `&mut self` excludes references into the bucket.
        unsafe { (*place.bucket()).moved(place.lane(), new) };
        let table = &mut *self.table;
        table.footprint = table.footprint - before + new.footprint();
        match (was_volatile, new.has_ttl()) {
            (None, false) => {}
            (Some(index), true) => table.volatile[index as usize] = new,
            (Some(index), false) => table.drop_volatile(index),
            (None, true) => table.add_volatile(new),
        }
    }

    fn insert(&mut self, value: New<'_>, expires: Option<u64>) {
        let entry = Entry::new(self.key, value, expires);
        entry.set_access(self.access);
        let hash = self.hash.0;
        if self.snapshot.is_attentive() {
            self.tell_watchers();
        }
        loop {
            let segment = self.table.segment(hash);
            if self.snapshot.is_running() {
                self.capture_reach(segment);
            }
            // SAFETY: the segment is in the directory, and `&mut` excludes references into it.
            if let Some((bucket, lane)) = unsafe { segment.insert(self.table.bits, hash, entry) } {
                self.place = Some(Place::new(self.table.bucket(segment, bucket), lane));
                break;
            }
            self.table.grow(hash, self.snapshot);
        }
        self.added = true;
        self.table.len += 1;
        self.table.footprint += entry.footprint();
        if entry.has_ttl() {
            self.table.add_volatile(entry);
        }
    }

    /// Lets the snapshot take every bucket that a new entry might go into.
    #[cold]
    fn capture_reach(&mut self, segment: Segment) {
        let bits = self.table.bits;
        let first = home(self.hash.0, segment.depth(), bits);
        for step in 0..REACH.min(1 << bits) {
            let index = (first + step) & ((1 << bits) - 1);
            self.table.capture(self.hash.0, index, self.snapshot);
        }
    }

    /// The entry is about to change: whoever must see it as it was, or know of it, does.
    #[inline]
    fn capture(&mut self, place: Place) {
        if self.snapshot.is_attentive() {
            self.tell_watchers();
            self.show_snapshot(place);
        }
    }

    #[inline]
    fn show_snapshot(&mut self, place: Place) {
        if self.snapshot.is_running() {
            let bucket = self.table.bucket_index(self.hash.0, place);
            self.table.capture(self.hash.0, bucket, self.snapshot);
        }
    }

    #[cold]
    fn tell_watchers(&mut self) {
        let (db, hash) = (self.table.database, self.hash);
        self.snapshot.watch(|watched| watched.touch(db, hash));
    }

    /// Tells whoever watches the key that it has changed, where Redis says so of what has not.
    pub fn touch(&mut self) {
        if self.snapshot.is_attentive() {
            self.tell_watchers();
        }
    }

    /// Removes the key; whether it was there.
    pub fn remove(&mut self) -> bool {
        let Some(place) = self.place else { return false };
        self.capture(place);
        let entry = place.entry();
        // SAFETY: the place is valid, and `&mut self` excludes references into the bucket.
        unsafe { (*place.bucket()).clear(place.lane()) };
        self.table.len -= 1;
        self.table.footprint -= entry.footprint();
        if entry.has_ttl() {
            self.table.drop_volatile(entry.index());
        }
        entry.free_later(self.snapshot.dropped());
        self.place = None;
        true
    }

    /// Removes the key, whose value has been put elsewhere.
    pub fn move_away(&mut self) -> bool {
        // A collection is shared by now: letting go of it takes a moment, and frees nothing.
        self.change_large(std::mem::take);
        self.remove()
    }

    /// Gives the key an expiry or takes it away; whether the key is there.
    pub fn set_expires(&mut self, expires: Option<u64>) -> bool {
        let Some(place) = self.place else { return false };
        self.capture(place);
        let old = place.entry();
        let before = old.footprint();
        let was_volatile = old.has_ttl().then(|| old.index());
        let new = old.set_expires(expires);
        self.settle(place, new, before, was_volatile);
        true
    }

    /// Overwrites an integer; whether the key holds one in that form.
    #[inline]
    pub fn set_int(&mut self, n: i64) -> bool {
        let Some(place) = self.place else { return false };
        self.capture(place);
        place.entry().set_int(n)
    }

    /// Puts `with` in place of some of a packed collection's bytes. Nothing happens when the key
    /// holds none.
    ///
    /// # Panics
    /// When the range lies outside, or the value gets longer than
    /// [`PACKED_MAX`](crate::value::PACKED_MAX).
    #[inline]
    pub fn splice(&mut self, range: Range<usize>, with: &[u8]) {
        let Some(place) = self.place else { return };
        self.capture(place);
        let old = place.entry();
        if old.packed().is_none() {
            return;
        }
        if range.len() == with.len() {
            old.splice(range, with);
            return;
        }
        let before = old.footprint();
        let was_volatile = old.has_ttl().then(|| old.index());
        let new = old.splice(range, with);
        self.settle(place, new, before, was_volatile);
    }

    /// A packed collection's bytes; empty when the key holds none.
    #[inline]
    pub fn packed(&self) -> &[u8] {
        self.place.and_then(|place| place.entry().packed()).unwrap_or_default()
    }

    /// Changes a large collection; `None` when the key holds none.
    #[inline]
    pub fn change_large<T>(&mut self, change: impl FnOnce(&mut Large) -> T) -> Option<T> {
        self.place?;
        self.touch();
        self.change_large_unwatched(change)
    }

    /// The same where Redis does not tell whoever watches the key.
    #[inline]
    pub fn change_large_unwatched<T>(&mut self, change: impl FnOnce(&mut Large) -> T) -> Option<T> {
        let place = self.place?;
        self.show_snapshot(place);
        // SAFETY: readers borrow the table, which this edit has borrowed for changing.
        let large = unsafe { place.entry().large_mut() }?;
        let before = large.footprint();
        let result = change(large);
        let after = large.footprint();
        self.table.footprint = self.table.footprint - before + after;
        self.table.giants |= after > GIANT;
        let copied = large.take_copied();
        self.snapshot.note_copied(copied);
        Some(result)
    }

    /// Changes a big string in place; `None` when the key holds no such value.
    pub fn change_big<T>(&mut self, change: impl FnOnce(&mut Big) -> T) -> Option<T> {
        let place = self.place?;
        self.capture(place);
        let entry = place.entry();
        let before = entry.footprint();
        // SAFETY: readers borrow the table, which this edit has borrowed for changing.
        let result = change(unsafe { entry.big_mut() }?);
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
