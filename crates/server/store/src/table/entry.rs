//! A key and its value in one allocation.
//!
//! ```text
//! 0      3    4     5      6        8
//! access meta flags keylen vallen u16 [expiry u64, index u32] [keylen u32] key value
//! ```
//!
//! `access` is the LRU clock or LFU counter (24 bits), and the highest bit of `meta` says which;
//! the rest of `meta` is the type and the encoding. The expiry and its place in the table's index
//! exist only with [`TTL`], the long key length only with [`LONG_KEY`]. The value is `vallen`
//! bytes, an `i64`, or a pointer: a `Box<Big>` for a string, a `Box<Large>` for anything else.
//!
//! Invariant of this module: an [`Entry`] points to a live allocation made by [`Entry::new`], laid
//! out as its own header says. The table that holds it owns it and frees it once.

use crate::defrag::DefragCounts;
use crate::lazy_free::LazyFreeQueue;
use crate::size_class::{MAX_SMALL, size_class};
use crate::value::{BigString, Kind, Large, NewEntryValue, PACKED_MAX, Packing, View};
use std::alloc::{Layout, alloc, dealloc, handle_alloc_error, realloc};
use std::ops::Range;
use std::ptr::{self, NonNull};

const HEADER: usize = 8;
const META: usize = 3;
const FLAGS: usize = 4;
const KEYLEN: usize = 5;
const VALLEN: usize = 6;
/// Expiry (8) and index (4).
const TTL_BYTES: usize = 12;

const TTL: u8 = 1;
const LONG_KEY: u8 = 2;

const INLINE: u8 = 0;
const INT: u8 = 1;
const BIG: u8 = 2;
/// As [`INLINE`], after a change in place; only OBJECT ENCODING tells them apart.
const RAW: u8 = 3;
/// A set of integers, packed.
const INTEGERS: u8 = 4;
/// A hash with field expiries, packed. One bit tells it from [`BIG`].
const EXPIRING: u8 = 6;
/// Where the type stands in the meta byte; the encoding stands above it.
const KIND: u8 = 0x0F;
/// Mask of the access bits in the first four bytes.
const ACCESS: u32 = 0x80FF_FFFF;

/// The meta byte of a new value, and how many bytes it takes.
fn describe(value: &NewEntryValue<'_>) -> (u8, usize) {
    let (kind, encoding, len) = match value {
        NewEntryValue::Bytes(bytes) => (Kind::String, INLINE, bytes.len()),
        NewEntryValue::Raw(bytes) => (Kind::String, RAW, bytes.len()),
        NewEntryValue::Int(_) => (Kind::String, INT, 8),
        NewEntryValue::Big(_) => (Kind::String, BIG, 8),
        NewEntryValue::Packed(Packing::Integers, bytes) => (Kind::Set, INTEGERS, bytes.len()),
        NewEntryValue::Packed(Packing::ExpiringHash, bytes) => (Kind::Hash, EXPIRING, bytes.len()),
        NewEntryValue::Packed(packing, bytes) => (packing.kind(), INLINE, bytes.len()),
        NewEntryValue::Large(large) => (large.kind(), BIG, 8),
    };
    (kind as u8 | encoding << 4, len)
}

/// An owned entry, by address. Copying it copies the address only.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[repr(transparent)]
pub(super) struct Entry(NonNull<u8>);

impl Entry {
    /// Makes an entry. `expires` is in Unix milliseconds; its index is set by the table.
    pub(super) fn new(key: &[u8], value: NewEntryValue<'_>, expires: Option<u64>) -> Entry {
        // Longer keys are rejected on input; here a wrong length would corrupt memory.
        assert!(u32::try_from(key.len()).is_ok(), "a key is shorter than 4 GiB");
        let mut flags = 0;
        let mut prefix = HEADER;
        if expires.is_some() {
            flags |= TTL;
            prefix += TTL_BYTES;
        }
        if key.len() > u8::MAX as usize {
            flags |= LONG_KEY;
            prefix += 4;
        }
        let (meta, vallen) = describe(&value);
        assert!(vallen <= PACKED_MAX, "a longer value has an allocation of its own");
        let entry = Entry::allocate(layout(prefix + key.len() + vallen));
        // SAFETY: the allocation is at least `prefix + key + value` bytes, `prefix` as large as
        // the optional fields written; nothing else knows it yet.
        unsafe {
            let p = entry.0.as_ptr();
            ptr::write_bytes(p, 0, HEADER);
            *p.add(META) = meta;
            *p.add(FLAGS) = flags;
            *p.add(KEYLEN) = key.len() as u8;
            p.add(VALLEN).cast::<u16>().write_unaligned(vallen as u16);
            if let Some(at) = expires {
                p.add(HEADER).cast::<u64>().write_unaligned(at);
                p.add(HEADER + 8).cast::<u32>().write_unaligned(0);
            }
            if flags & LONG_KEY != 0 {
                p.add(prefix - 4).cast::<u32>().write_unaligned(key.len() as u32);
            }
            ptr::copy_nonoverlapping(key.as_ptr(), p.add(prefix), key.len());
            write_value(p.add(prefix + key.len()), value);
        }
        entry
    }

    fn allocate(layout: Layout) -> Entry {
        // SAFETY: the layout is never empty, it has at least a header.
        let p = unsafe { alloc(layout) };
        Entry(NonNull::new(p).unwrap_or_else(|| handle_alloc_error(layout)))
    }

    /// The address, for the table's buckets.
    pub(super) fn address(self) -> *mut u8 {
        self.0.as_ptr()
    }

    /// An entry by the address of a live one.
    ///
    /// # Safety
    /// `address` came from [`Entry::address`] and has not been freed.
    pub(super) unsafe fn at(address: *mut u8) -> Entry {
        // SAFETY: as the caller promises; addresses of entries are not null.
        Entry(unsafe { NonNull::new_unchecked(address) })
    }

    #[inline]
    fn byte(self, at: usize) -> u8 {
        // SAFETY: `at` lies in the header of a live entry.
        unsafe { *self.0.as_ptr().add(at) }
    }

    /// Where the key starts, and its length.
    #[inline]
    fn key_span(self) -> (usize, usize) {
        let flags = self.byte(FLAGS);
        if flags == 0 {
            return (HEADER, self.byte(KEYLEN) as usize);
        }
        let start = HEADER + if flags & TTL != 0 { TTL_BYTES } else { 0 };
        if flags & LONG_KEY == 0 {
            return (start, self.byte(KEYLEN) as usize);
        }
        // SAFETY: LONG_KEY says that four bytes of length stand here.
        let len = unsafe { self.0.as_ptr().add(start).cast::<u32>().read_unaligned() };
        (start + 4, len as usize)
    }

    #[inline]
    pub(super) fn key<'a>(self) -> &'a [u8] {
        let (start, len) = self.key_span();
        // SAFETY: the key's bytes were written by `new` and are never changed.
        unsafe { std::slice::from_raw_parts(self.0.as_ptr().add(start), len) }
    }

    #[inline]
    fn value_len(self) -> usize {
        // SAFETY: within the header.
        unsafe { self.0.as_ptr().add(VALLEN).cast::<u16>().read_unaligned() as usize }
    }

    #[inline]
    fn value_at(self) -> *mut u8 {
        let (start, len) = self.key_span();
        // SAFETY: the value follows the key in the same allocation.
        unsafe { self.0.as_ptr().add(start + len) }
    }

    /// Type and encoding.
    #[inline]
    fn meta(self) -> u8 {
        self.byte(META) & 0x7F
    }

    fn encoding(self) -> u8 {
        self.meta() >> 4
    }

    #[inline]
    fn is_string(self) -> bool {
        self.byte(META) & KIND == Kind::String as u8
    }

    /// Whether the value is a hash in an encoding that may have field expiries.
    #[inline]
    pub(super) fn may_have_field_expiries(self) -> bool {
        self.meta() | (EXPIRING ^ BIG) << 4 == Kind::Hash as u8 | EXPIRING << 4
    }

    /// The bytes of a value that lies within the entry.
    #[inline]
    fn inline<'a>(self) -> &'a [u8] {
        // SAFETY: a value is `vallen` initialised bytes, whatever they mean.
        unsafe { std::slice::from_raw_parts(self.value_at(), self.value_len()) }
    }

    #[inline]
    pub(super) fn view<'a>(self) -> View<'a> {
        if !self.is_string() {
            return self.view_collection();
        }
        let p = self.value_at();
        match self.encoding() {
            INLINE | RAW => View::Bytes(self.inline()),
            // SAFETY: an integer is eight initialised bytes.
            INT => View::Int(unsafe { p.cast::<i64>().read_unaligned() }),
            // SAFETY: a big string is the pointer of a leaked box that this entry owns.
            _ => View::Big(unsafe { &*p.cast::<*const BigString>().read_unaligned() }),
        }
    }

    #[inline]
    fn view_collection<'a>(self) -> View<'a> {
        const LIST: u8 = Kind::List as u8;
        const SET: u8 = Kind::Set as u8;
        const ZSET: u8 = Kind::Zset as u8;
        let packing = match (self.encoding(), self.byte(META) & KIND) {
            (BIG, _) => {
                let p = self.value_at().cast::<*const Large>();
                // SAFETY: a large collection is the pointer of a leaked box that this entry owns.
                return View::Large(unsafe { &*p.read_unaligned() });
            }
            (INTEGERS, _) => Packing::Integers,
            (EXPIRING, _) => Packing::ExpiringHash,
            (_, LIST) => Packing::List,
            (_, SET) => Packing::Set,
            (_, ZSET) => Packing::Zset,
            _ => Packing::Hash,
        };
        View::Packed(packing, self.inline())
    }

    /// Whether a short string was changed in place.
    pub(super) fn is_raw(self) -> bool {
        self.is_string() && self.encoding() == RAW
    }

    /// A packed collection's bytes.
    #[inline]
    pub(super) fn packed<'a>(self) -> Option<&'a [u8]> {
        (!self.is_string() && self.encoding() != BIG).then(|| self.inline())
    }

    /// Marks a short string as changed in place. Returns false for any other value.
    #[inline]
    pub(super) fn mark_raw(self) -> bool {
        let short = self.is_string() && matches!(self.encoding(), INLINE | RAW);
        if short {
            // SAFETY: within the header; both encodings have the same layout.
            unsafe { *self.0.as_ptr().add(META) |= RAW << 4 };
        }
        short
    }

    /// Replaces a byte range of a packed collection or a raw string. May reallocate, freeing the
    /// old entry.
    ///
    /// # Panics
    /// If the value is neither, the range is out of bounds, or the result exceeds [`PACKED_MAX`].
    pub(super) fn splice(self, range: Range<usize>, with: &[u8]) -> Entry {
        let old = self.packed().or_else(|| self.is_raw().then(|| self.inline()));
        let old = old.expect("only inline bytes can be spliced");
        assert!(range.start <= range.end && range.end <= old.len(), "within the value");
        let (old_len, tail) = (old.len(), old.len() - range.end);
        let len = old_len - range.len() + with.len();
        assert!(len <= PACKED_MAX, "a longer value has an allocation of its own");
        let (start, keylen) = self.key_span();
        let value = start + keylen;
        if range.len() == with.len() {
            // SAFETY: the range lies within the value, and `with` comes from elsewhere.
            unsafe {
                let at = self.0.as_ptr().add(value + range.start);
                ptr::copy_nonoverlapping(with.as_ptr(), at, with.len());
            }
            return self;
        }
        let (before, after) = (layout(value + old_len), layout(value + len));
        let mut p = self.0.as_ptr();
        // SAFETY: both sizes are those of the value before and after, so that each move stays
        // within the larger of the two allocations while it is the one at hand: it grows before
        // the tail moves up, and shrinks after it has moved down. `with` comes from elsewhere.
        unsafe {
            if after.size() > before.size() {
                p = realloc(p, before, after.size());
            }
            let Some(mut grown) = NonNull::new(p) else { handle_alloc_error(after) };
            let at = grown.as_ptr().add(value + range.start);
            ptr::copy(at.add(range.len()), at.add(with.len()), tail);
            ptr::copy_nonoverlapping(with.as_ptr(), at, with.len());
            grown.as_ptr().add(VALLEN).cast::<u16>().write_unaligned(len as u16);
            if after.size() < before.size() {
                p = realloc(grown.as_ptr(), before, after.size());
                grown = NonNull::new(p).unwrap_or_else(|| handle_alloc_error(after));
            }
            Entry(grown)
        }
    }

    /// The large collection for changing.
    ///
    /// # Safety
    /// No other reference to it may be alive.
    pub(super) unsafe fn large_mut<'a>(self) -> Option<&'a mut Large> {
        if self.is_string() || self.encoding() != BIG {
            return None;
        }
        // SAFETY: as in `view_collection`; the caller promises that the reference is the only one.
        Some(unsafe { &mut *self.value_at().cast::<*mut Large>().read_unaligned() })
    }

    /// The big string for changing.
    ///
    /// # Safety
    /// No other reference to it may be alive.
    pub(super) unsafe fn big_mut<'a>(self) -> Option<&'a mut BigString> {
        if !self.is_string() || self.encoding() != BIG {
            return None;
        }
        // SAFETY: as in `view`; the caller promises that the reference is the only one.
        Some(unsafe { &mut *self.value_at().cast::<*mut BigString>().read_unaligned() })
    }

    /// Overwrites an integer in place; whether there was one.
    pub(super) fn set_int(self, n: i64) -> bool {
        if self.meta() != Kind::String as u8 | INT << 4 {
            return false;
        }
        // SAFETY: an integer is eight bytes, and the table hands out no reference to them.
        unsafe { self.value_at().cast::<i64>().write_unaligned(n) };
        true
    }

    /// Replaces the value. May reallocate, freeing the old entry.
    pub(super) fn replace(self, value: NewEntryValue<'_>, dropped: &mut LazyFreeQueue) -> Entry {
        if let NewEntryValue::Bytes(bytes) | NewEntryValue::Raw(bytes) = &value
            && describe(&value).0 == self.meta()
        {
            let (start, keylen) = self.key_span();
            let without = start + keylen;
            if layout(without + bytes.len()) == self.layout() {
                // SAFETY: the allocation has room for it, as the equal layouts show; `bytes`
                // comes from a request or a scratch buffer and cannot overlap.
                unsafe {
                    let p = self.0.as_ptr();
                    p.add(VALLEN).cast::<u16>().write_unaligned(bytes.len() as u16);
                    ptr::copy_nonoverlapping(bytes.as_ptr(), p.add(without), bytes.len());
                }
                return self;
            }
        }
        if let NewEntryValue::Int(n) = value
            && self.set_int(n)
        {
            return self;
        }
        let new = Entry::new(self.key(), value, self.expires());
        new.inherit(self);
        self.free_later(dropped);
        new
    }

    /// Sets or clears the expiry. May reallocate.
    pub(super) fn set_expires(self, expires: Option<u64>) -> Entry {
        if let (Some(at), true) = (expires, self.has_ttl()) {
            // SAFETY: TTL says that the field exists.
            unsafe { self.0.as_ptr().add(HEADER).cast::<u64>().write_unaligned(at) };
            return self;
        }
        if expires.is_none() && !self.has_ttl() {
            return self;
        }
        // A boxed value moves as the eight bytes of its pointer; an inline value is copied.
        let value = match self.view() {
            View::Bytes(bytes) => NewEntryValue::Bytes(bytes),
            View::Int(n) => NewEntryValue::Int(n),
            View::Packed(packing, bytes) => NewEntryValue::Packed(packing, bytes),
            View::Big(_) | View::Large(_) => NewEntryValue::Int(self.value_bits()),
        };
        let new = Entry::new(self.key(), value, expires);
        new.inherit(self);
        // SAFETY: copying the meta byte makes `new` the owner of what is outside, if anything is;
        // `self` is freed as bytes only.
        unsafe {
            *new.0.as_ptr().add(META) = self.byte(META);
            dealloc(self.0.as_ptr(), self.layout());
        }
        new
    }

    /// Moves the entry, the box of its value and a short string in that to new allocations.
    ///
    /// # Safety
    /// No reference to any of them may be alive, and the old address must not be used again.
    pub(super) unsafe fn relocate(self, counts: &mut DefragCounts) -> Entry {
        // SAFETY: with this encoding the value is the pointer of a leaked box of that type.
        unsafe {
            match (self.encoding(), self.is_string()) {
                (BIG, true) => move_box::<BigString>(self.value_at().cast()),
                (BIG, false) => move_box::<Large>(self.value_at().cast()),
                _ => {}
            }
            if let Some(BigString::Shared(bytes)) = self.big_mut() {
                counts.relocate(bytes);
            }
        }
        let layout = self.layout();
        if !counts.count(layout.size() <= MAX_SMALL) {
            counts.key_misses += 1;
            return self;
        }
        counts.key_hits += 1;
        let new = Entry::allocate(layout);
        // SAFETY: both have this layout. `new` becomes the owner of a boxed value.
        unsafe {
            ptr::copy_nonoverlapping(self.0.as_ptr(), new.0.as_ptr(), layout.size());
            dealloc(self.0.as_ptr(), layout);
        }
        new
    }

    fn value_bits(self) -> i64 {
        // SAFETY: called for values of eight bytes.
        unsafe { self.value_at().cast::<i64>().read_unaligned() }
    }

    fn inherit(self, old: Entry) {
        self.set_access(old.access());
        if self.has_ttl() && old.has_ttl() {
            self.set_index(old.index());
        }
    }

    #[inline]
    pub(super) fn has_ttl(self) -> bool {
        self.byte(FLAGS) & TTL != 0
    }

    #[inline]
    pub(super) fn expires(self) -> Option<u64> {
        // SAFETY: TTL says that the field exists.
        self.has_ttl()
            .then(|| unsafe { self.0.as_ptr().add(HEADER).cast::<u64>().read_unaligned() })
    }

    /// Where the table's expiry index holds it. Only with a TTL.
    pub(super) fn index(self) -> u32 {
        debug_assert!(self.has_ttl());
        // SAFETY: TTL says that the field exists.
        unsafe { self.0.as_ptr().add(HEADER + 8).cast::<u32>().read_unaligned() }
    }

    pub(super) fn set_index(self, index: u32) {
        debug_assert!(self.has_ttl());
        // SAFETY: TTL says that the field exists.
        unsafe { self.0.as_ptr().add(HEADER + 8).cast::<u32>().write_unaligned(index) };
    }

    /// Returns the access bits; see [`AccessClock`](crate::access::AccessClock).
    /// The top bit selects LRU or LFU.
    #[inline]
    pub(super) fn access(self) -> u32 {
        self.first_word() & ACCESS
    }

    /// Sets the access bits; writes nothing when they are the same, to keep the line clean.
    #[inline]
    pub(super) fn set_access(self, access: u32) {
        let word = self.first_word();
        if word & ACCESS != access {
            let word = word & !ACCESS | access & ACCESS;
            // SAFETY: the first four bytes of the header; no reference to them is handed out.
            unsafe { self.0.as_ptr().cast::<[u8; 4]>().write(word.to_le_bytes()) };
        }
    }

    #[inline]
    fn first_word(self) -> u32 {
        // SAFETY: the first four bytes of the header of a live entry.
        u32::from_le_bytes(unsafe { self.0.as_ptr().cast::<[u8; 4]>().read() })
    }

    /// Returns the memory usage in bytes, including a boxed value.
    pub(super) fn footprint(self) -> usize {
        let big = match self.view() {
            View::Big(big) => big.footprint() + size_of::<BigString>(),
            View::Large(large) => large.footprint() + size_of::<Large>(),
            _ => 0,
        };
        self.layout().size() + big
    }

    fn layout(self) -> Layout {
        let (start, len) = self.key_span();
        layout(start + len + self.value_len())
    }

    /// Like [`Entry::free`], but queues a large collection for lazy freeing.
    pub(super) fn free_later(self, dropped: &mut LazyFreeQueue) {
        /// Collections up to this size are freed within microseconds.
        const SOON: usize = 64 * 1024;
        // SAFETY: the caller owns the entry and forgets it, and with it the collection.
        if let Some(large) = unsafe { self.large_mut() }
            && large.footprint() > SOON
        {
            dropped.push(std::mem::take(large));
        }
        self.free();
    }

    /// Frees the entry and its value.
    pub(super) fn free(self) {
        let size = self.layout();
        // SAFETY: the caller owns the entry and forgets it; what is outside is a leaked box.
        unsafe {
            match (self.encoding(), self.is_string()) {
                (BIG, true) => {
                    drop(Box::from_raw(self.value_at().cast::<*mut BigString>().read_unaligned()));
                }
                (BIG, false) => {
                    drop(Box::from_raw(self.value_at().cast::<*mut Large>().read_unaligned()));
                }
                _ => {}
            }
            dealloc(self.0.as_ptr(), size);
        }
    }
}

/// Sizes are rounded as the allocator would, so that a value may use the rest without moving.
#[inline]
fn layout(size: usize) -> Layout {
    Layout::from_size_align(size_class(size), 8).expect("an entry is far below isize::MAX")
}

/// # Safety
/// `at` holds the pointer of a leaked box, to which nothing else refers.
unsafe fn move_box<T>(at: *mut *mut T) {
    // SAFETY: as the caller promises.
    unsafe {
        let old = Box::from_raw(at.read_unaligned());
        at.write_unaligned(Box::into_raw(Box::new(*old)));
    }
}

/// # Safety
/// `at` has room for the value.
unsafe fn write_value(at: *mut u8, value: NewEntryValue<'_>) {
    // SAFETY: as the caller promises.
    unsafe {
        match value {
            NewEntryValue::Bytes(bytes)
            | NewEntryValue::Raw(bytes)
            | NewEntryValue::Packed(_, bytes) => {
                ptr::copy_nonoverlapping(bytes.as_ptr(), at, bytes.len());
            }
            NewEntryValue::Int(n) => at.cast::<i64>().write_unaligned(n),
            NewEntryValue::Big(big) => {
                at.cast::<*mut BigString>().write_unaligned(Box::into_raw(Box::new(big)))
            }
            NewEntryValue::Large(large) => {
                at.cast::<*mut Large>().write_unaligned(Box::into_raw(Box::new(large)));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::map::Map;
    use std::sync::Arc;

    #[test]
    fn every_layout_gives_back_what_was_put_in() {
        for keylen in [0, 1, 255, 256, 70_000] {
            let key = vec![b'k'; keylen];
            for expires in [None, Some(1 << 40)] {
                for value in [
                    NewEntryValue::Int(-5),
                    NewEntryValue::Bytes(b""),
                    NewEntryValue::Bytes(&[7; 4096]),
                    NewEntryValue::Raw(b"raw"),
                    NewEntryValue::Big(BigString::Shared(Arc::from(vec![9; 5000]))),
                    NewEntryValue::Packed(Packing::Hash, b"packed"),
                    NewEntryValue::Packed(Packing::Integers, &[2, 1, 0]),
                    NewEntryValue::Large(Large::Hash(Map::default())),
                ] {
                    let want = format!("{value:?}");
                    let entry = Entry::new(&key, value, expires);
                    entry.set_access(0x80AB_CDEF);
                    let entry = entry.set_expires(Some(77));
                    entry.set_index(12);
                    let entry = entry.set_expires(None).set_expires(expires);
                    assert_eq!(entry.key(), key);
                    assert_eq!(entry.expires(), expires);
                    assert_eq!(entry.access(), 0x80AB_CDEF);
                    let got = match entry.view() {
                        View::Int(n) => format!("{:?}", NewEntryValue::Int(n)),
                        View::Bytes(b) if entry.is_raw() => format!("{:?}", NewEntryValue::Raw(b)),
                        View::Bytes(b) => format!("{:?}", NewEntryValue::Bytes(b)),
                        View::Big(b) => format!("{:?}", NewEntryValue::Big(b.clone())),
                        View::Packed(p, b) => format!("{:?}", NewEntryValue::Packed(p, b)),
                        View::Large(l) => format!("{:?}", NewEntryValue::Large(l.clone())),
                    };
                    assert_eq!(got, want);
                    entry.free();
                }
            }
        }
    }

    #[test]
    fn packed_bytes_change_like_a_vector() {
        let mut model: Vec<u8> = (0..40).collect();
        let mut entry = Entry::new(b"key", NewEntryValue::Packed(Packing::List, &model), Some(7));
        let edits: [(Range<usize>, usize); 7] = [
            (40..40, 3),
            (0..0, 300),
            (5..9, 4),
            (1..200, 0),
            (0..2, 5000),
            (10..11, 2),
            (0..5141, 0),
        ];
        for (range, len) in edits {
            let with = vec![0xAB; len];
            model.splice(range.clone(), with.iter().copied());
            entry = entry.splice(range, &with);
            assert_eq!(entry.packed(), Some(&model[..]));
            assert_eq!((entry.key(), entry.expires()), (&b"key"[..], Some(7)));
        }
        assert!(model.len() < 10);
        entry.free();
    }

    #[test]
    fn a_value_of_nearly_the_same_length_stays_in_place() {
        let entry = Entry::new(b"key", NewEntryValue::Bytes(b"12345"), None);
        let again = entry.replace(NewEntryValue::Bytes(b"1234"), &mut LazyFreeQueue::default());
        assert_eq!(entry, again);
        let moved = again.replace(NewEntryValue::Bytes(&[1; 99]), &mut LazyFreeQueue::default());
        assert!(matches!(moved.view(), View::Bytes(b) if b == [1; 99]));
        moved.free();
    }
}
