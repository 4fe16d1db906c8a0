//! A leaf: up to [`LANES`] elements in one allocation, shared until it changes.
//!
//! ```text
//! 0         64           192
//! tag u8 .. offset u16 .. elements
//! element: [key length] [value length] key value
//! length:  one or two bytes; or 0xFF and an index in `Header::long`, which then has the bytes
//! ```
//!
//! Tags and offsets belong to lanes, which are filled from the front; elements lie in the order in
//! which they came, with gaps where some have gone. The allocation of a long key ends with the
//! key's hash, which would be expensive to compute again.

use super::growth::Growth;
use super::leaf_expiries::LeafExpiries;
use crate::defrag::DefragCounts;
use crate::table::equal_bytes;
use std::sync::Arc;
use triomphe::{HeaderSliceWithLengthProtected, ThinArc};

/// Most elements of a leaf.
pub(super) const LANES: usize = 64;
/// Where the elements begin.
const DATA: usize = LANES + LANES * 2;
/// If a key and a value have more bytes than this together, each with more than half of it has an
/// allocation of its own.
const LONG_FROM: usize = 512;
/// Marker in place of the length of a key or value with an allocation of its own.
const LONG: u8 = 0xFF;
const HASH_LEN: usize = size_of::<u64>();
/// An allocation's counts and the header.
const FIXED: usize = 2 * size_of::<usize>() + size_of::<Header>();

/// A borrowed map element.
#[derive(Clone, Copy, Debug)]
pub struct Item<'a> {
    /// Key.
    pub key: &'a [u8],
    /// Value.
    pub value: &'a [u8],
    /// The value's own allocation, if it has one.
    pub shared: Option<&'a Arc<[u8]>>,
    /// The element's expiry, if it has been given one.
    pub expires: Option<u64>,
}

/// An element to insert.
#[derive(Clone, Copy)]
pub(super) struct Element<'a> {
    pub(super) hash: u64,
    pub(super) key: &'a [u8],
    pub(super) value: &'a [u8],
    /// The value as shared bytes, where it came so.
    pub(super) shared: Option<&'a Arc<[u8]>>,
}

impl Element<'_> {
    /// Whether the key and the value get allocations of their own.
    fn are_long(self) -> [bool; 2] {
        let lengths = [self.key.len(), self.value.len()];
        lengths.map(|len| len > LONG_FROM / 2 && lengths[0] + lengths[1] > LONG_FROM)
    }

    /// The bytes that it takes in a leaf.
    fn size(self) -> usize {
        let size = |len, is_long| if is_long { 2 } else { 1 + usize::from(len >= 0x80) + len };
        let [key, value] = self.are_long();
        size(self.key.len(), key) + size(self.value.len(), value)
    }
}

/// Where a key or a value is.
#[derive(Clone, Copy)]
enum Part {
    /// In the leaf, with this length.
    Inline(usize),
    /// At this index of `Header::long`.
    Long(usize),
}

#[derive(Clone, Default, Debug)]
pub(super) struct Header {
    count: u8,
    /// Where the elements end, from [`DATA`] on.
    end: u16,
    /// Bytes among them that belong to no element any more.
    dead: u16,
    /// Keys and values with allocations of their own.
    long: Vec<Option<Arc<[u8]>>>,
    expiries: LeafExpiries,
}

impl Header {
    fn live(&self) -> usize {
        usize::from(self.end - self.dead)
    }

    fn set_expiry(&mut self, lane: usize, expires: Option<u64>) {
        self.expiries.set(lane, usize::from(self.count), expires);
    }

    /// Stores a long key or value, and returns its index.
    fn add_long(&mut self, bytes: Arc<[u8]>) -> u8 {
        let index = self.long.iter().position(Option::is_none).unwrap_or(self.long.len());
        if index == self.long.len() {
            self.long.reserve_exact(if index == self.long.capacity() { 4 } else { 0 });
            self.long.push(None);
        }
        self.long[index] = Some(bytes);
        index as u8
    }
}

#[derive(Clone, Debug)]
pub(super) struct Leaf(ThinArc<Header, u8>);

/// A leaf's header and bytes, for changing.
type LeafData = HeaderSliceWithLengthProtected<Header, u8>;

/// The result of an insertion.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Put {
    /// The key is new.
    Added,
    /// The key had another value, or the same.
    Replaced,
    /// There is no lane left.
    Full,
}

/// Some of a leaf's lanes: a bit each.
#[derive(Clone, Copy, Default)]
pub(super) struct Lanes(u64);

impl Lanes {
    /// Each of them, lowest first.
    #[inline]
    pub(super) fn each(self) -> impl Iterator<Item = usize> {
        let mut left = self.0;
        std::iter::from_fn(move || {
            let lane = left.trailing_zeros() as usize;
            (left != 0).then(|| {
                left &= left - 1;
                lane
            })
        })
    }
}

impl Default for Leaf {
    fn default() -> Self {
        Leaf::with_room(Header::default(), 0, Growth::Fine)
    }
}

impl Leaf {
    /// Allocates a leaf for at least `bytes` of elements.
    fn with_room(header: Header, bytes: usize, growth: Growth) -> Leaf {
        let room = growth.allocation(FIXED + DATA + bytes) - FIXED;
        Leaf(ThinArc::from_header_and_iter(header, std::iter::repeat_n(0, room)))
    }

    /// A leaf of at most [`LANES`] elements with distinct keys.
    pub(super) fn of<'a>(elements: impl Iterator<Item = Element<'a>> + Clone) -> Leaf {
        let room = elements.clone().map(Element::size).sum();
        let mut leaf = Leaf::with_room(Header::default(), room, Growth::Fine);
        leaf.change(&mut 0, |whole| elements.for_each(|element| append(whole, element)));
        leaf
    }

    fn header(&self) -> &Header {
        &self.0.header.header
    }

    #[inline]
    pub(super) fn len(&self) -> usize {
        self.header().count as usize
    }

    pub(super) fn footprint(&self) -> usize {
        let Header { long, expiries, .. } = self.header();
        let bytes: usize = long.iter().flatten().map(|bytes| bytes.len() + 16).sum();
        FIXED + self.0.slice.len() + bytes + long.capacity() * 16 + expiries.bytes()
    }

    /// Drops the leaf and returns the bytes freed.
    pub(super) fn free(self) -> usize {
        if ThinArc::strong_count(&self.0) > 1 { 0 } else { self.footprint() }
    }

    /// Where the lane's element begins.
    #[inline]
    fn offset(&self, lane: usize) -> usize {
        start(&self.0.slice, lane)
    }

    /// The element of a lane below [`Leaf::len`].
    #[inline]
    pub(super) fn item(&self, lane: usize) -> Item<'_> {
        let (bytes, expires) = (&self.0.slice[self.offset(lane)..], self.expiries().get(lane));
        if let [key @ ..0x80, value @ ..0x80, bytes @ ..] = bytes {
            let (key, bytes) = bytes.split_at(usize::from(*key));
            return Item { key, value: &bytes[..usize::from(*value)], shared: None, expires };
        }
        Item { expires, ..self.wide_item(bytes) }
    }

    /// The element at the start of `bytes`, whatever its lengths.
    fn wide_item<'a>(&'a self, bytes: &'a [u8]) -> Item<'a> {
        let (parts, head) = parts(bytes);
        let mut rest = &bytes[head..];
        let [(key, long_key), (value, shared)] = parts.map(|part| match part {
            Part::Inline(len) => (rest.split_off(..len).unwrap_or_default(), None),
            Part::Long(index) => {
                let long = self.header().long[index].as_ref();
                (long.map_or(&[][..], |bytes| &bytes[..]), long)
            }
        });
        let key = if long_key.is_some() { &key[..key.len() - HASH_LEN] } else { key };
        Item { key, value, shared, expires: None }
    }

    /// The hash of a lane's key. `of` computes that of a short key.
    #[inline]
    fn hash(&self, lane: usize, of: impl Fn(&[u8]) -> u64) -> u64 {
        if let [LONG, index, ..] = self.0.slice[self.offset(lane)..]
            && let Some(key) = &self.header().long[usize::from(index)]
            && let Some(hash) = key.last_chunk()
        {
            return u64::from_le_bytes(*hash);
        }
        of(self.item(lane).key)
    }

    #[inline]
    pub(super) fn expiries(&self) -> &LeafExpiries {
        &self.header().expiries
    }

    pub(super) fn set_expiry(&mut self, lane: usize, expires: Option<u64>, copied: &mut usize) {
        self.change(copied, |whole| whole.header_mut().set_expiry(lane, expires));
    }

    /// Where the tags and offsets are: two lines of memory and a half.
    pub(super) fn address(&self) -> [*const u8; 3] {
        let first = self.0.slice.as_ptr();
        [first, first.wrapping_add(64), first.wrapping_add(128)]
    }

    /// Where the lane's element is.
    pub(super) fn start(&self, lane: usize) -> *const u8 {
        self.0.slice.as_ptr().wrapping_add(self.offset(lane))
    }

    /// Bytes that the lane's element takes.
    fn size(&self, lane: usize) -> usize {
        size_at(&self.0.slice[self.offset(lane)..])
    }

    /// The lanes whose tags are those of the hash.
    #[inline]
    pub(super) fn matches(&self, hash: u64) -> Lanes {
        let tags = self.0.slice.first_chunk().expect("every leaf has room for its tags");
        let mut found = equal_bytes(tags, tag(hash));
        let count = self.len();
        if count < LANES {
            found &= (1 << count) - 1;
        }
        Lanes(found)
    }

    #[inline]
    pub(super) fn find(&self, hash: u64, key: &[u8]) -> Option<usize> {
        self.matches(hash).each().find(|lane| self.item(*lane).key == key)
    }

    /// The lane of the element whose key has this hash.
    pub(super) fn find_hash(&self, hash: u64, of: impl Fn(&[u8]) -> u64) -> Option<usize> {
        self.matches(hash).each().find(|lane| self.hash(*lane, &of) == hash)
    }

    /// Like `find_hash` when a match is known to exist: the last candidate needs no check.
    #[inline]
    pub(super) fn find_known_hash(
        &self,
        lanes: Lanes,
        hash: u64,
        of: impl Fn(&[u8]) -> u64,
    ) -> Option<usize> {
        lanes.each().find(|lane| lanes.0 >> lane == 1 || self.hash(*lane, &of) == hash)
    }

    /// Stores an element in place of any with the same key, whose expiry it may or may not keep.
    /// `copied` grows by what had to be copied because it was shared.
    pub(super) fn put(&mut self, element: Element<'_>, growth: Growth, copied: &mut usize) -> Put {
        let found = self.find(element.hash, element.key);
        if let Some(lane) = found {
            let old = self.item(lane);
            if old.value.len() == element.value.len() && old.shared.is_none() {
                let at = old.value.as_ptr().addr() - self.0.slice.as_ptr().addr();
                let range = at..at + element.value.len();
                self.change(copied, |whole| {
                    whole.slice_mut()[range].copy_from_slice(element.value)
                });
                return Put::Replaced;
            }
            self.change(copied, |whole| detach(whole, lane));
        } else if self.len() == LANES {
            return Put::Full;
        }
        let (header, size) = (self.header(), element.size());
        if DATA + usize::from(header.end) + size > self.0.slice.len() {
            let live = header.live() + size;
            self.resize(live + (live / 16).max(64), growth, copied);
        }
        self.change(copied, |whole| append(whole, element));
        if found.is_some() { Put::Replaced } else { Put::Added }
    }

    /// Moves the elements, without gaps, to an allocation with room for so many bytes.
    fn resize(&mut self, room: usize, growth: Growth, copied: &mut usize) {
        let header = self.change(copied, |whole| std::mem::take(whole.header_mut()));
        let (live, count, has_gaps) = (header.live(), usize::from(header.count), header.dead > 0);
        let mut new = Leaf::with_room(Header { end: live as u16, dead: 0, ..header }, room, growth);
        new.change(copied, |whole| {
            let (old, bytes) = (&self.0.slice, whole.slice_mut());
            if !has_gaps {
                return bytes[..DATA + live].copy_from_slice(&old[..DATA + live]);
            }
            let mut end = 0;
            for lane in 0..count {
                let element = &old[start(old, lane)..];
                let size = size_at(element);
                bytes[DATA + end..][..size].copy_from_slice(&element[..size]);
                set_lane(bytes, lane, old[lane], end as u16);
                end += size;
            }
        });
        *self = new;
    }

    /// Appends elements of another leaf to one just made, which must have room.
    fn take_over(&mut self, other: &Leaf, lanes: impl Iterator<Item = usize> + Clone) {
        self.change(&mut 0, |whole| {
            let first = usize::from(whole.header().count);
            whole.header_mut().count += lanes.clone().count() as u8;
            for (from, lane) in lanes.zip(first..) {
                let element = &other.0.slice[other.offset(from)..][..other.size(from)];
                let offset = whole.header().end;
                let mut at = DATA + usize::from(offset);
                whole.slice_mut()[at..][..element.len()].copy_from_slice(element);
                set_lane(whole.slice_mut(), lane, other.0.slice[from], offset);
                for part in parts(element).0 {
                    if let Part::Long(index) = part
                        && let Some(bytes) = other.header().long[index].clone()
                    {
                        let index = whole.header_mut().add_long(bytes);
                        whole.slice_mut()[at + 1] = index;
                    }
                    at += if matches!(part, Part::Inline(..0x80)) { 1 } else { 2 };
                }
                whole.header_mut().end += element.len() as u16;
                whole.header_mut().set_expiry(lane, other.expiries().get(from));
            }
        });
    }

    /// Splits the leaf by the predicate `second`, which gets the hash of each key.
    pub(super) fn split(
        &self,
        growth: Growth,
        of: impl Fn(&[u8]) -> u64,
        second: impl Fn(u64) -> bool,
    ) -> [Leaf; 2] {
        let mut wanted = 0u64;
        let mut sizes = [0; 2];
        for lane in 0..self.len() {
            let to = second(self.hash(lane, &of));
            wanted |= u64::from(to) << lane;
            sizes[usize::from(to)] += self.size(lane);
        }
        [false, true].map(|to| {
            let lanes = (0..self.len()).filter(|lane| (wanted >> lane & 1 == 1) == to);
            let mut half = Leaf::with_room(Header::default(), sizes[usize::from(to)], growth);
            half.take_over(self, lanes);
            half
        })
    }

    /// One leaf of the elements of two.
    pub(super) fn joined(&self, other: &Leaf, growth: Growth) -> Leaf {
        let room = self.header().live() + other.header().live();
        let mut new = Leaf::with_room(Header::default(), room, growth);
        for leaf in [self, other] {
            new.take_over(leaf, 0..leaf.len());
        }
        new
    }

    pub(super) fn remove(&mut self, lane: usize, growth: Growth, copied: &mut usize) {
        self.change(copied, |whole| detach(whole, lane));
        let live = self.header().live();
        if growth.is_sparse(FIXED + DATA + live, self.0.slice.len()) {
            self.resize(live, growth, copied);
        }
    }

    /// Moves the leaf and its long elements to new allocations, unless it is shared.
    pub(super) fn defrag(&mut self, counts: &mut DefragCounts) {
        if counts.count(ThinArc::strong_count(&self.0) == 1) {
            self.0 = ThinArc::from_header_and_slice(self.header().clone(), &self.0.slice);
            self.change(&mut 0, |whole| {
                whole.header_mut().long.iter_mut().flatten().for_each(|long| counts.relocate(long));
            });
        }
    }

    /// Changes what it holds, in a copy of its own if it is shared.
    fn change<T>(&mut self, copied: &mut usize, change: impl FnOnce(&mut LeafData) -> T) -> T {
        if ThinArc::strong_count(&self.0) > 1 {
            *copied += FIXED + self.0.slice.len() + self.expiries().bytes();
            self.0 = ThinArc::from_header_and_slice(self.header().clone(), &self.0.slice);
        }
        self.0.with_arc_mut(|arc| {
            change(triomphe::Arc::get_mut(arc).expect("a leaf just copied is not shared"))
        })
    }
}

/// Takes a lane's element out, and leaves a gap. The last lane takes its place.
fn detach(whole: &mut LeafData, lane: usize) {
    let element = &whole.slice()[start(whole.slice(), lane)..];
    let (size, (parts, _)) = (size_at(element), parts(element));
    let header = whole.header_mut();
    for part in parts {
        if let Part::Long(index) = part {
            header.long[index] = None;
        }
    }
    header.dead += size as u16;
    header.count -= 1;
    let last = usize::from(header.count);
    if header.expiries.bytes() > 0 {
        header.set_expiry(lane, header.expiries.get(last));
        header.set_expiry(last, None);
    }
    let bytes = whole.slice_mut();
    bytes[lane] = bytes[last];
    bytes.copy_within(LANES + last * 2..LANES + last * 2 + 2, LANES + lane * 2);
}

/// Adds an element, which has room, in the next lane.
fn append(whole: &mut LeafData, element: Element<'_>) {
    let (header, [is_key_long, is_value_long]) = (whole.header_mut(), element.are_long());
    let value = || element.shared.map_or_else(|| Arc::from(element.value), Arc::clone);
    let key = || Arc::from([element.key, &element.hash.to_le_bytes()].concat());
    let parts = [
        (element.key, is_key_long.then(|| header.add_long(key()))),
        (element.value, is_value_long.then(|| header.add_long(value()))),
    ];
    let (lane, offset) = (usize::from(header.count), header.end);
    let (bytes, mut at) = (whole.slice_mut(), DATA + usize::from(offset));
    set_lane(bytes, lane, tag(element.hash), offset);
    for (part, index) in parts {
        at = put_length(bytes, at, part.len(), index);
    }
    for (part, index) in parts {
        if index.is_none() {
            bytes[at..at + part.len()].copy_from_slice(part);
            at += part.len();
        }
    }
    let header = whole.header_mut();
    (header.count, header.end) = (header.count + 1, (at - DATA) as u16);
}

/// Where the lane's element begins.
#[inline]
fn start(bytes: &[u8], lane: usize) -> usize {
    let at = LANES + lane * 2;
    DATA + usize::from(u16::from_le_bytes([bytes[at], bytes[at + 1]]))
}

fn set_lane(bytes: &mut [u8], lane: usize, tag: u8, offset: u16) {
    bytes[lane] = tag;
    bytes[LANES + lane * 2..LANES + lane * 2 + 2].copy_from_slice(&offset.to_le_bytes());
}

/// The hash's low bits; its leading ones are the same for all elements of a leaf.
#[inline]
fn tag(hash: u64) -> u8 {
    hash as u8
}

/// Writes the length of a key or value, or its index if it is long. Returns where that ends.
#[inline]
fn put_length(bytes: &mut [u8], at: usize, len: usize, index: Option<u8>) -> usize {
    let wide = match index {
        None if len < 0x80 => {
            bytes[at] = len as u8;
            return at + 1;
        }
        None => [0x80 | (len >> 8) as u8, len as u8],
        Some(index) => [LONG, index],
    };
    bytes[at..at + 2].copy_from_slice(&wide);
    at + 2
}

/// Reads the lengths at the start of an element, and returns where they end.
#[inline]
fn parts(element: &[u8]) -> ([Part; 2], usize) {
    let read = |at: usize| match element[at] {
        len @ ..0x80 => (Part::Inline(usize::from(len)), at + 1),
        LONG => (Part::Long(usize::from(element[at + 1])), at + 2),
        high => {
            (Part::Inline(usize::from(high & 0x7F) << 8 | usize::from(element[at + 1])), at + 2)
        }
    };
    let (key, at) = read(0);
    let (value, at) = read(at);
    ([key, value], at)
}

/// The size of the element at the start of `bytes`.
#[inline]
fn size_at(bytes: &[u8]) -> usize {
    let ([key, value], head) = parts(bytes);
    let inline = |part| if let Part::Inline(len) = part { len } else { 0 };
    head + inline(key) + inline(value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_keys_with_one_tag_are_told_apart_without_hashing() {
        let keys = [1, 2, 3].map(|byte| (u64::from(byte) << 8, [byte; 600]));
        let elements =
            keys.iter().map(|(hash, key)| Element { hash: *hash, key, value: b"v", shared: None });
        let (leaf, of) = (Leaf::of(elements), |_: &[u8]| unreachable!("a key is hashed again"));
        for (lane, (hash, key)) in keys.iter().enumerate() {
            assert_eq!(leaf.find_known_hash(leaf.matches(*hash), *hash, of), Some(lane));
            assert_eq!((leaf.find_hash(*hash, of), leaf.item(lane).key), (Some(lane), &key[..]));
        }
        assert_eq!(leaf.find_hash(4 << 8, of), None);
        let [odd, even] = leaf.split(Growth::Fine, of, |hash| hash == 2 << 8);
        assert_eq!((odd.len(), even.find_hash(2 << 8, of)), (2, Some(0)));
    }
}
