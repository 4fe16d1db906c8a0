//! The keyspace's hash table (extendible hashing).
//!
//! A directory of segments is indexed by the leading bits of the hash. A segment has 64 cache-line
//! buckets of seven entries and splits on its own when full, so growth never stalls. An entry's
//! position is a *prefix of its hash*, which a split only refines: a prefix cursor neither misses
//! nor repeats an entry that stays. A small table starts with one bucket and doubles up to a full
//! segment.
//!
//! A running snapshot must see the table as it was at its start. Every write goes through
//! [`Table::edit`], which captures the bucket first.

#![allow(unsafe_code)]

mod defrag;
mod edit;
mod entry;
mod extended;
mod hash;
mod intrinsics;
mod segment;
mod shrink;

pub use edit::Edit;
pub use hash::{Hash, Hasher};
pub(crate) use intrinsics::{equal_bytes, prefetch};

use crate::lazy_free::LazyFreeQueue;
use crate::snapshot::Snapshot;
use crate::value::View;
use entry::Entry;
use extended::ExtendedValues;
use segment::{Bucket, LANES, MAX_BITS, MAX_PROBE, Segment, home, tag};
use std::marker::PhantomData;
use std::num::NonZeroUsize;

/// Buckets by which prefetching is ahead in a pass over all entries.
const PREFETCH_BUCKETS: usize = 4;

/// Snapshot capture state of a segment, indexed by its first directory slot. Stored outside the
/// directory because only a running snapshot reads it.
#[derive(Clone, Copy, Default)]
struct CaptureState {
    /// The snapshot generation that `written` is valid for.
    seen: u32,
    /// Bitmap of captured buckets.
    written: u64,
}

/// A hash table of the keys of one database or slot.
///
/// The fields needed for lookups and updates share the first cache line: in cluster mode there is
/// one table per slot, and most are not cached.
#[repr(C, align(64))]
pub struct Table {
    /// Leading hash bits that index the directory.
    depth: u32,
    /// Buckets in a segment, as a power of two; below [`MAX_BITS`] only while there is one segment.
    bits: u32,
    /// The only segment of a small table; saves the directory lookup.
    only: Segment,
    directory: Vec<Segment>,
    len: usize,
    /// Bytes of all entries and their values.
    footprint: usize,
    heads: Vec<CaptureState>,
    /// Entries with an expiry; each stores its index in this list.
    volatile: Vec<Entry>,
    extended: Option<Box<ExtendedValues>>,
    /// How many segments there are.
    segments: usize,
    hasher: Hasher,
    /// The table's database when the running snapshot started.
    pub(crate) label: u32,
    /// The database it is in now.
    pub(crate) database: u32,
    /// A collection here has had more than [`HUGE_VALUE_BYTES`] bytes.
    has_huge_values: bool,
}

/// Collections of more bytes do not stay in the processor's caches.
const HUGE_VALUE_BYTES: usize = 1 << 20;

// SAFETY: a table owns its segments and entries, and nothing else refers to them.
unsafe impl Send for Table {}

/// An entry's position: the bucket address, with the lane in the six low bits. One word, so that it
/// fits in a register.
///
/// Invariant: valid from the lookup that produced it until the table is otherwise modified.
#[derive(Clone, Copy)]
struct EntryPosition(NonZeroUsize);

impl EntryPosition {
    #[inline]
    fn new(bucket: &Bucket, lane: usize) -> EntryPosition {
        let address = std::ptr::from_ref(bucket) as usize;
        debug_assert!(lane < LANES && address.is_multiple_of(64));
        EntryPosition(NonZeroUsize::new(address | lane).expect("a reference is not null"))
    }

    #[inline]
    fn lane(self) -> usize {
        self.0.get() & 63
    }

    #[inline]
    fn bucket(self) -> *mut Bucket {
        (self.0.get() & !63) as *mut Bucket
    }

    /// The entry there.
    #[inline]
    fn entry(self) -> Entry {
        // SAFETY: by the invariant the bucket is live and the lane holds an entry.
        unsafe { Entry::at((*self.bucket()).address(self.lane())) }
    }
}

/// A read-only view of an entry.
#[derive(Clone, Copy)]
pub struct EntryRef<'a> {
    entry: Entry,
    table: PhantomData<&'a Table>,
}

impl<'a> EntryRef<'a> {
    fn new(entry: Entry) -> Self {
        EntryRef { entry, table: PhantomData }
    }
    /// The key.
    #[inline]
    pub fn key(self) -> &'a [u8] {
        self.entry.key()
    }
    /// The value.
    #[inline]
    pub fn view(self) -> View<'a> {
        self.entry.view()
    }
    /// When it expires, in Unix milliseconds.
    #[inline]
    pub fn expires(self) -> Option<u64> {
        self.entry.expires()
    }
    /// Whether the key has ceased to exist before `now`: it has expired, or all its fields have.
    #[inline]
    pub fn is_expired(self, now: u64) -> bool {
        self.expires().is_some_and(|at| at < now)
            || self.entry.may_have_field_expiries() && self.has_only_expired_fields(now)
    }
    #[inline(never)]
    fn has_only_expired_fields(self, now: u64) -> bool {
        crate::hash::ExpiringRef::of(self.view()).is_some_and(|hash| hash.is_expired(now))
    }
    /// Whether the key or one of its fields exists at the time `from`, and has expired at `to`.
    pub fn expires_between(self, from: u64, to: u64) -> bool {
        let fields =
            |at| crate::hash::ExpiringRef::of(self.view()).map(|all| all.count_expired(at));
        self.expires().is_some_and(|at| (from..to).contains(&at)) || fields(from) != fields(to)
    }
    /// The 24 bits of LRU clock or LFU counter.
    #[inline]
    pub fn access(self) -> u32 {
        self.entry.access()
    }
    /// Sets the access bits, which are no part of the data.
    #[inline]
    pub fn set_access(self, access: u32) {
        self.entry.set_access(access);
    }
    /// Whether the value is a short string that was changed in place.
    pub fn is_raw(self) -> bool {
        self.entry.is_raw()
    }
    /// Bytes of memory of the entry and its value.
    pub fn footprint(self) -> usize {
        self.entry.footprint()
    }
}

impl Table {
    /// An empty table.
    pub fn new(hasher: Hasher) -> Self {
        let only = Segment::new(0, 0);
        Table {
            depth: 0,
            bits: 0,
            only,
            directory: vec![only],
            heads: vec![CaptureState::default()],
            len: 0,
            volatile: Vec::new(),
            extended: None,
            footprint: 0,
            segments: 1,
            hasher,
            label: 0,
            database: 0,
            has_huge_values: false,
        }
    }

    /// How many entries it has.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Whether it has none.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// How many entries have an expiry.
    pub fn volatile_len(&self) -> usize {
        self.volatile.len()
    }

    /// Bytes of all entries and their values, without the buckets.
    pub fn footprint(&self) -> usize {
        self.footprint
    }

    /// Bytes that the table itself takes, without entries.
    pub fn overhead(&self) -> usize {
        let slot_size = size_of::<Segment>() + size_of::<CaptureState>();
        size_of::<Table>()
            + (self.segments << self.bits) * size_of::<Bucket>()
            + self.directory.capacity() * slot_size
            + self.volatile_overhead()
    }

    /// Returns the part of the overhead used by the expiry indexes.
    pub fn volatile_overhead(&self) -> usize {
        self.volatile.capacity() * size_of::<Entry>() + self.extended_overhead()
    }

    #[inline]
    fn segment(&self, hash: u64) -> Segment {
        if self.depth == 0 {
            return self.only;
        }
        self.directory[(hash >> (64 - self.depth)) as usize]
    }

    #[inline]
    fn bucket(&self, segment: Segment, index: usize) -> &Bucket {
        debug_assert!(index < 1 << self.bits);
        // SAFETY: segments in the directory are live and have `1 << bits` buckets; changing one
        // takes `&mut self`.
        unsafe { segment.bucket(index) }
    }

    /// Returns the index of an entry's bucket within its segment.
    fn bucket_index(&self, hash: u64, position: EntryPosition) -> usize {
        let first = std::ptr::from_ref(self.bucket(self.segment(hash), 0)) as usize;
        (position.bucket() as usize - first) / size_of::<Bucket>()
    }

    #[inline]
    fn find(&self, hash: Hash, key: &[u8]) -> Option<EntryPosition> {
        let hash = hash.0;
        let segment = self.segment(hash);
        let first = home(hash, segment.depth(), self.bits);
        let mask = (1 << self.bits) - 1;
        for step in 0..MAX_PROBE {
            let index = (first + step) & mask;
            let bucket = self.bucket(segment, index);
            for lane in bucket.matches(tag(hash)) {
                if let Some(entry) = bucket.entry(lane)
                    && entry.key() == key
                {
                    return Some(EntryPosition::new(bucket, lane));
                }
            }
            if !bucket.overflowed() {
                return None;
            }
        }
        None
    }

    /// The entry of a key, expired or not.
    #[inline]
    pub fn get(&self, hash: Hash, key: &[u8]) -> Option<EntryRef<'_>> {
        self.find(hash, key).map(|position| EntryRef::new(position.entry()))
    }

    /// Prefetches the table header.
    #[inline]
    pub fn prefetch(&self) {
        prefetch(self);
    }

    /// Prefetches the bucket of a hash.
    #[inline]
    pub fn prefetch_bucket(&self, hash: Hash) {
        let segment = self.segment(hash.0);
        prefetch(self.bucket(segment, home(hash.0, segment.depth(), self.bits)));
    }

    /// Prefetches the likely entry of a hash, assuming a value of `len` bytes. Call it some time
    /// after [`Table::prefetch_bucket`].
    #[inline]
    pub fn prefetch_entry(&self, hash: Hash, len: usize) {
        /// Beyond this the hardware prefetcher takes over.
        const MOST: usize = 512;
        let segment = self.segment(hash.0);
        let bucket = self.bucket(segment, home(hash.0, segment.depth(), self.bits));
        if let Some(lane) = bucket.matches(tag(hash.0)).next() {
            let hint = bucket.address(lane);
            // The header, the key and where the allocation starts within a line.
            for line in (0..96 + len.min(MOST)).step_by(64) {
                prefetch(hint.wrapping_add(line));
            }
        }
    }

    /// Looks up a key for modification. All writes use this, so that the snapshot can capture the
    /// old value first.
    #[inline(always)]
    pub fn edit<'t, 'k>(
        &'t mut self,
        hash: Hash,
        key: &'k [u8],
        snapshot: &'t mut Snapshot,
    ) -> Edit<'t, 'k> {
        let position = self.find(hash, key);
        Edit::new(self, snapshot, hash, key, position)
    }

    /// Prefetches for a member or field lookup if the collection is too large to be cached.
    #[inline]
    pub fn prefetch_member(&self, hash: Hash, key: &[u8], member: &[u8]) {
        if self.has_huge_values
            && let Some(View::Large(large)) = self.get(hash, key).map(EntryRef::view)
            && large.footprint() > HUGE_VALUE_BYTES
        {
            large.prefetch(self.hasher, member);
        }
    }

    /// Entries whose hash lies in the bucket at `position`, a hash prefix; returns the position
    /// of the next bucket, 0 at the end.
    pub fn scan<'t>(&'t self, position: u64, mut each: impl FnMut(EntryRef<'t>)) -> u64 {
        let segment = self.segment(position);
        let (depth, bits) = (segment.depth(), self.bits);
        let first = home(position, depth, bits);
        for step in 0..MAX_PROBE.min(1 << bits) {
            let bucket = self.bucket(segment, (first + step) & ((1 << bits) - 1));
            for entry in bucket.occupied().filter_map(|lane| bucket.entry(lane)) {
                if home(self.hasher.hash(entry.key()).0, depth, bits) == first {
                    each(EntryRef::new(entry));
                }
            }
            if !bucket.overflowed() {
                break;
            }
        }
        self.next_position(position, segment)
    }

    /// The position of the bucket after the one at `position`, which is in `segment`.
    fn next_position(&self, position: u64, segment: Segment) -> u64 {
        let below = 64 - (segment.depth() + self.bits);
        // The shift drops the carry of the last bucket, which leaves the end mark.
        if below == 64 { 0 } else { ((position >> below) + 1) << below }
    }

    /// Visits all entries. Unlike [`Table::scan`], it need not hash their keys.
    pub fn each<'t>(&'t self, mut visit: impl FnMut(EntryRef<'t>)) {
        let mut slot = 0;
        while let Some(&segment) = self.directory.get(slot) {
            slot += 1 << (self.depth - segment.depth());
            self.visit_segment(segment, &mut visit);
        }
    }

    /// Visits the entries whose hashes are between `from` and [`Table::segment_end`].
    pub(crate) fn each_in_segment<'t>(&'t self, from: u64, mut visit: impl FnMut(EntryRef<'t>)) {
        let Some(segment) = (!self.is_empty()).then(|| self.segment(from)) else { return };
        // Otherwise two segments have merged since the caller got `from`.
        let is_whole = from << segment.depth() == 0;
        self.visit_segment(segment, |entry| {
            if is_whole || self.hasher.hash(entry.key()).0 >= from {
                visit(entry);
            }
        });
    }

    /// The first hash after the segment of this one, unless that is the last segment.
    pub(crate) fn segment_end(&self, hash: u64) -> Option<u64> {
        let depth = if self.is_empty() { 0 } else { self.segment(hash).depth() };
        (hash | u64::MAX >> depth).checked_add(1)
    }

    #[inline]
    fn visit_segment<'t>(&'t self, segment: Segment, mut visit: impl FnMut(EntryRef<'t>)) {
        let buckets = (0..1 << self.bits).map(|index| self.bucket(segment, index));
        let mut ahead = buckets.clone();
        let fetch =
            |bucket: &Bucket| bucket.occupied().for_each(|lane| prefetch(bucket.address(lane)));
        ahead.by_ref().take(PREFETCH_BUCKETS).for_each(fetch);
        for bucket in buckets {
            if let Some(later) = ahead.next() {
                fetch(later);
            }
            let entries = bucket.occupied().filter_map(|lane| bucket.entry(lane));
            entries.map(EntryRef::new).for_each(&mut visit);
        }
    }

    /// Returns a random entry. May call `random` several times.
    pub fn random(&self, mut random: impl FnMut() -> u64) -> Option<EntryRef<'_>> {
        if self.len == 0 {
            return None;
        }
        // At ordinary loads half of the tries hit; a nearly empty table is searched onwards.
        for _ in 0..64 {
            let r = random();
            let bucket = self.bucket(self.segment(r), (r & ((1 << self.bits) - 1)) as usize);
            let lane = ((r >> 8) % LANES as u64) as usize;
            if let Some(entry) = bucket.entry(lane) {
                return Some(EntryRef::new(entry));
            }
        }
        let mut position = random();
        loop {
            let mut found = None;
            position = self.scan(position, |entry| found = Some(entry));
            if found.is_some() {
                return found;
            }
        }
    }

    /// Visits up to `most` adjacent entries from a random position; they are independent because
    /// position depends only on the hash. Probes only a few buckets, so it may find none.
    pub fn sample(&self, random: u64, most: usize, mut each: impl FnMut(EntryRef<'_>)) {
        /// Lanes probed per requested entry; a table is rarely under a quarter full.
        const STEPS: usize = 8;
        /// Entries prefetched at once.
        const AHEAD: usize = 16;
        let (segment, slot_size) = (self.segment(random), LANES << self.bits);
        // The low half of the number, since the segment comes of its leading bits.
        let first = ((random & 0xFFFF_FFFF) as usize * slot_size) >> 32;
        let mut steps = (0..slot_size.min(most * STEPS)).map(|step| (first + step) % slot_size);
        let mut left = most;
        while left > 0 {
            let mut found = [None; AHEAD];
            let mut count = 0;
            for at in steps.by_ref() {
                if let Some(entry) = self.bucket(segment, at / LANES).entry(at % LANES) {
                    prefetch(entry.address());
                    found[count] = Some(entry);
                    count += 1;
                }
                if count == AHEAD.min(left) {
                    break;
                }
            }
            found.into_iter().flatten().for_each(|entry| each(EntryRef::new(entry)));
            left -= count;
            if count == 0 || steps.len() == 0 {
                return;
            }
        }
    }

    /// An entry with an expiry, by a random number.
    pub fn random_volatile(&self, random: u64) -> Option<EntryRef<'_>> {
        let index = ((random as u128 * self.volatile.len() as u128) >> 64) as usize;
        self.volatile.get(index).map(|entry| EntryRef::new(*entry))
    }

    /// Captures up to `units` buckets from `position`. Returns the next position (0 at the end) and
    /// the remaining units.
    pub(crate) fn walk(
        &mut self,
        position: u64,
        mut units: u32,
        snapshot: &mut Snapshot,
    ) -> (u64, u32) {
        let segment = self.segment(position);
        let depth = segment.depth();
        // Buckets are taken in physical order; a whole segment has the same prefix.
        for index in home(position, depth, self.bits)..1 << self.bits {
            if units == 0 {
                let below = 64 - depth - self.bits;
                let prefix = if depth == 0 { 0 } else { position >> (64 - depth) << (64 - depth) };
                return (prefix | (index as u64) << below, 0);
            }
            // The first bucket of a segment also fetches those that no earlier one has.
            let ahead = if index == 0 { 0 } else { index + PREFETCH_BUCKETS };
            for ahead in ahead..(index + PREFETCH_BUCKETS + 1).min(1 << self.bits) {
                let bucket = self.bucket(segment, ahead);
                for entry in bucket.occupied().map(|lane| bucket.address(lane)) {
                    prefetch(entry);
                    prefetch(entry.wrapping_add(64));
                }
            }
            self.capture(position, index, snapshot);
            units -= 1;
        }
        if depth == 0 {
            return (0, units);
        }
        (((position >> (64 - depth)) + 1) << (64 - depth), units)
    }

    /// Captures a bucket unless it is already captured.
    fn capture(&mut self, hash: u64, index: usize, snapshot: &mut Snapshot) {
        let segment = self.segment(hash);
        let head = self.head_index(hash, segment);
        let head = &mut self.heads[head];
        if head.seen != snapshot.number() {
            *head = CaptureState { seen: snapshot.number(), written: 0 };
        }
        if head.written & 1 << index != 0 {
            return;
        }
        head.written |= 1 << index;
        let bucket = self.bucket(segment, index);
        for entry in bucket.occupied().filter_map(|lane| bucket.entry(lane)) {
            snapshot.take(self.label, EntryRef::new(entry));
        }
    }

    fn capture_segment(&mut self, hash: u64, snapshot: &mut Snapshot) {
        for index in 0..1 << self.bits {
            self.capture(hash, index, snapshot);
        }
    }

    /// Returns the first directory slot of the segment of `hash`.
    fn head_index(&self, hash: u64, segment: Segment) -> usize {
        let depth = segment.depth();
        if depth == 0 {
            return 0;
        }
        ((hash >> (64 - depth)) << (self.depth - depth)) as usize
    }

    /// Makes room where `hash` belongs.
    #[cold]
    fn grow(&mut self, hash: u64, snapshot: &mut Snapshot) {
        if snapshot.is_running() {
            self.capture_segment(hash, snapshot);
        }
        self.enlarge(hash);
    }

    /// Presizes an empty table for `entries` entries.
    pub fn reserve(&mut self, entries: usize) {
        /// A segment with more is about to split.
        const MOST: usize = 330;
        if !self.is_empty() || entries <= MOST {
            return;
        }
        while self.bits < MAX_BITS {
            self.double_segment();
        }
        while entries >> self.depth > MOST {
            let depth = self.depth;
            (0..1u64 << depth).for_each(|prefix| drop(self.split(prefix.rotate_right(depth))));
        }
    }

    fn enlarge(&mut self, hash: u64) {
        let homeless = if self.bits < MAX_BITS { self.double_segment() } else { self.split(hash) };
        // Entries that overflowed their probe range; further splits spread them out.
        for (hash, entry) in homeless {
            // SAFETY: the segment is in the directory, and `&mut self` excludes references.
            while unsafe { self.segment(hash).insert(self.bits, hash, entry) }.is_none() {
                self.enlarge(hash);
            }
        }
    }

    /// Doubles the only segment of a small table. Returns entries that did not fit (rare).
    fn double_segment(&mut self) -> Vec<(u64, Entry)> {
        let old = self.directory[0];
        let bits = self.bits + 1;
        let homeless = self.redistribute(old, [Segment::new(0, bits); 2], bits);
        // Every old bucket was captured, so the new ones count as captured.
        self.heads[0].written = u64::MAX;
        homeless
    }

    /// Splits the segment of `hash` on the next prefix bit. Returns entries that did not fit
    /// (rare).
    fn split(&mut self, hash: u64) -> Vec<(u64, Entry)> {
        let old = self.segment(hash);
        let depth = old.depth();
        if depth == self.depth {
            self.double_directory();
        }
        let first = self.head_index(hash, old);
        let seen = self.heads[first].seen;
        let halves = [Segment::new(depth + 1, MAX_BITS), Segment::new(depth + 1, MAX_BITS)];
        self.segments += 1;
        let span = 1 << (self.depth - depth - 1);
        for (i, half) in halves.into_iter().enumerate() {
            let from = first + i * span;
            self.directory[from..from + span].fill(half);
            self.heads[from] = CaptureState { seen, written: u64::MAX };
        }
        self.redistribute(old, halves, MAX_BITS)
    }

    /// Moves the entries of a segment into two (or one, named twice), by the bit that follows its
    /// prefix, and frees it.
    fn redistribute(&mut self, old: Segment, to: [Segment; 2], bits: u32) -> Vec<(u64, Entry)> {
        const AHEAD: usize = 8;
        let mut homeless = Vec::new();
        let depth = old.depth();
        // SAFETY: `old` is live with `self.bits` buckets and is freed once; the others are fresh,
        // have `bits`, and nothing refers into them.
        unsafe {
            // Rehashing reads every entry, so prefetch a few ahead.
            let mut ahead = old.entries(self.bits).skip(AHEAD);
            for entry in old.entries(self.bits) {
                if let Some(entry) = ahead.next() {
                    prefetch(entry.address());
                }
                let hash = self.hasher.hash(entry.key()).0;
                let half = to[(hash >> (63 - depth) & 1) as usize];
                if half.insert(bits, hash, entry).is_none() {
                    homeless.push((hash, entry));
                }
            }
            old.free(self.bits);
        }
        if to[0] == to[1] {
            self.directory[0] = to[0];
            self.only = to[0];
            self.bits = bits;
        }
        homeless
    }

    fn double_directory(&mut self) {
        self.directory = self.directory.iter().flat_map(|s| [*s, *s]).collect();
        self.heads = self.heads.iter().flat_map(|h| [*h, CaptureState::default()]).collect();
        self.depth += 1;
    }

    fn add_volatile(&mut self, entry: Entry) {
        entry.set_index(self.volatile.len() as u32);
        self.volatile.push(entry);
    }

    fn drop_volatile(&mut self, index: u32) {
        self.volatile.swap_remove(index as usize);
        if let Some(moved) = self.volatile.get(index as usize) {
            moved.set_index(index);
        }
    }
}

impl Table {
    /// Frees the table, calling `pause` periodically. Returns the bytes still shared with a
    /// snapshot.
    pub fn free(mut self, pause: &mut dyn FnMut()) -> usize {
        let mut dropped = LazyFreeQueue::default();
        self.clear(|entry| entry.free_later(&mut dropped), pause);
        dropped.free(pause)
    }

    /// Frees all entries and segments. The table is unusable afterwards.
    fn clear(&mut self, mut free: impl FnMut(Entry), pause: &mut dyn FnMut()) {
        let directory = std::mem::take(&mut self.directory);
        let mut hash_prefix = 0;
        while hash_prefix < directory.len() {
            let segment = directory[hash_prefix];
            hash_prefix += 1 << (self.depth - segment.depth());
            // SAFETY: each segment is visited once, and the table is gone afterwards.
            unsafe {
                segment.entries(self.bits).for_each(&mut free);
                segment.free(self.bits);
            }
            pause();
        }
    }
}

impl Drop for Table {
    fn drop(&mut self) {
        self.clear(Entry::free, &mut || {});
    }
}
