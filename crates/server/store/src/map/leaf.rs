//! A leaf: up to [`LANES`] elements in one allocation, shared until it changes.
//!
//! ```text
//! 0         64           192
//! tag u8 .. offset u16 .. elements
//! element: [key length] [value length] key value    lengths of one or two bytes
//!          0xFF index                               if that would be too long: `Header::long`
//! ```
//!
//! Tags and offsets belong to lanes, which are filled from the front; elements lie in the order in
//! which they came, with gaps where some have gone.

use crate::defrag::DefragCounts;
use crate::table::equal_bytes;
use std::sync::Arc;
use triomphe::{HeaderSliceWithLengthProtected, ThinArc};

/// Most elements of a leaf.
pub(super) const LANES: usize = 64;
/// Where the elements begin.
const DATA: usize = LANES + LANES * 2;
/// A key and a value of more bytes than this together have allocations of their own.
const LONG_FROM: usize = 512;
/// Up to this size, a well-filled leaf of a large map uses one of two capacities; see [`room`].
const COARSE: usize = 6144;
/// With fewer elements it is nearly empty.
const FEW: usize = LANES * 3 / 8;
/// Marker in place of the key length for an element stored out of line.
const LONG: u8 = 0xFF;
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
    fn is_long(self) -> bool {
        self.key.len() + self.value.len() > LONG_FROM
    }

    /// The bytes that it takes in a leaf.
    fn size(self) -> usize {
        if self.is_long() { 2 } else { size_of_element(self.key.len(), self.value.len()) }
    }
}

/// A key and its value, each in an allocation of its own.
type Long = (Arc<[u8]>, Arc<[u8]>);

#[derive(Clone, Default, Debug)]
pub(super) struct Header {
    count: u8,
    /// There are other leaves.
    of_many: bool,
    /// Where the elements end, from [`DATA`] on.
    end: u16,
    /// Bytes among them that belong to no element any more.
    dead: u16,
    /// Elements with allocations of their own.
    long: Vec<Option<Long>>,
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
        Leaf::with_room(Header::default(), 0)
    }
}

impl Leaf {
    /// Allocates a leaf for `bytes` of elements, rounded up to an allocator size class.
    fn with_room(header: Header, bytes: usize) -> Leaf {
        let room = size_class(FIXED + DATA + bytes) - FIXED;
        Leaf(ThinArc::from_header_and_iter(header, std::iter::repeat_n(0, room)))
    }

    /// A leaf of at most [`LANES`] elements with distinct keys.
    pub(super) fn of<'a>(
        elements: impl Iterator<Item = Element<'a>> + Clone,
        of_many: bool,
    ) -> Leaf {
        let room = elements.clone().map(Element::size).sum();
        let mut leaf = Leaf::with_room(Header { of_many, ..Header::default() }, room);
        leaf.change(&mut 0, |whole| {
            for (lane, element) in elements.enumerate() {
                append(whole, lane, element, element.is_long());
                whole.header_mut().count += 1;
            }
        });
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
        let long = self.header().long.iter().flatten();
        let long: usize = long.map(|(key, value)| key.len() + value.len() + 32).sum();
        FIXED + self.0.slice.len() + long + self.header().long.capacity() * 32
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
        let bytes = &self.0.slice[self.offset(lane)..];
        if bytes[0] == LONG {
            let long = self.header().long.get(usize::from(bytes[1])).and_then(Option::as_ref);
            return match long {
                Some((key, value)) => Item { key, value, shared: Some(value) },
                None => Item { key: &[], value: &[], shared: None },
            };
        }
        let (key, bytes) = split_length(bytes);
        let (value, bytes) = split_length(bytes);
        let (key, bytes) = bytes.split_at(key);
        Item { key, value: &bytes[..value], shared: None }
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
        if self.0.slice[self.offset(lane)] == LONG {
            return 2;
        }
        let item = self.item(lane);
        size_of_element(item.key.len(), item.value.len())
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
        self.matches(hash).each().find(|lane| of(self.item(*lane).key) == hash)
    }

    /// Like `find_hash` when a match is known to exist: a single candidate needs no check.
    #[inline]
    pub(super) fn find_known_hash(
        &self,
        lanes: Lanes,
        hash: u64,
        of: impl Fn(&[u8]) -> u64,
    ) -> Option<usize> {
        if lanes.0.is_power_of_two() {
            return lanes.each().next();
        }
        lanes.each().find(|lane| of(self.item(*lane).key) == hash)
    }

    /// Stores an element in place of any with the same key. `copied` grows by what had to be copied
    /// because it was shared.
    pub(super) fn put(&mut self, element: Element<'_>, copied: &mut usize) -> Put {
        let found = self.find(element.hash, element.key);
        let lane = match found {
            Some(lane) => lane,
            None if self.len() == LANES => return Put::Full,
            None => self.len(),
        };
        let item = found.map(|lane| self.item(lane));
        let long = element.is_long();
        if let Some(item) = item
            && item.value.len() == element.value.len()
            && !long
        {
            let at = item.value.as_ptr().addr() - self.0.slice.as_ptr().addr();
            self.change(copied, |whole| {
                whole.slice_mut()[at..at + element.value.len()].copy_from_slice(element.value);
            });
            return Put::Replaced;
        }
        if let Some(lane) = found {
            self.abandon(lane, copied);
        }
        self.make_room(element.size(), found, copied);
        self.change(copied, |whole| {
            append(whole, lane, element, long);
            whole.header_mut().count += u8::from(found.is_none());
        });
        if found.is_some() { Put::Replaced } else { Put::Added }
    }

    /// Marks the bytes of a lane's element as dead.
    fn abandon(&mut self, lane: usize, copied: &mut usize) {
        let size = self.size(lane);
        self.change(copied, |whole| abandon(whole, lane, size));
    }

    /// Ensures capacity for `size` more bytes. May compact the elements, skipping lane `without`.
    fn make_room(&mut self, size: usize, without: Option<usize>, copied: &mut usize) {
        let header = self.header();
        if DATA + usize::from(header.end) + size <= self.0.slice.len() {
            return;
        }
        if ThinArc::strong_count(&self.0) > 1 {
            *copied += self.0.slice.len();
        }
        let live = usize::from(header.end - header.dead) + size;
        let count = self.len() + usize::from(without.is_none());
        let room = if header.of_many { room(live, count) } else { live };
        *self = self.rebuilt((0..self.len()).filter(|lane| Some(*lane) != without), room);
        if let Some(lane) = without {
            // Compaction closed the lane's gap; reopen it.
            self.change(copied, |whole| {
                let count = usize::from(whole.header().count);
                let bytes = whole.slice_mut();
                bytes.copy_within(lane..count, lane + 1);
                bytes.copy_within(LANES + lane * 2..LANES + count * 2, LANES + lane * 2 + 2);
                whole.header_mut().count += 1;
            });
        }
    }

    /// A leaf of some of its lanes, with room for elements of so many bytes.
    fn rebuilt(&self, lanes: impl Iterator<Item = usize>, room: usize) -> Leaf {
        let header = Header { of_many: self.header().of_many, ..Header::default() };
        let mut new = Leaf::with_room(header, room);
        new.take_over(self, lanes);
        new
    }

    /// Appends elements of another leaf. There must be room.
    fn take_over(&mut self, other: &Leaf, lanes: impl Iterator<Item = usize>) {
        // Only called on leaves just made: nothing is copied.
        self.change(&mut 0, |whole| {
            for from in lanes {
                let lane = usize::from(whole.header().count);
                let (at, size) = (other.offset(from), other.size(from));
                if other.0.slice[at] == LONG {
                    let item = other.item(from);
                    let hash = u64::from(other.0.slice[from]);
                    let element =
                        Element { hash, key: item.key, value: item.value, shared: item.shared };
                    append(whole, lane, element, true);
                } else {
                    let offset = whole.header().end;
                    let (end, bytes) = (DATA + usize::from(offset), whole.slice_mut());
                    bytes[end..end + size].copy_from_slice(&other.0.slice[at..at + size]);
                    set_lane(bytes, lane, other.0.slice[from], offset);
                    whole.header_mut().end += size as u16;
                }
                whole.header_mut().count += 1;
            }
        });
    }

    /// Splits the leaf by the predicate `second`.
    pub(super) fn split(&self, second: impl Fn(&[u8]) -> bool) -> [Leaf; 2] {
        let mut wanted = 0u64;
        let mut sizes = [0; 2];
        for lane in 0..self.len() {
            let to = second(self.item(lane).key);
            wanted |= u64::from(to) << lane;
            sizes[usize::from(to)] += self.size(lane);
        }
        [false, true].map(|to| {
            let lanes = (0..self.len()).filter(|lane| (wanted >> lane & 1 == 1) == to);
            let room = room(sizes[usize::from(to)], lanes.clone().count());
            let mut half = Leaf::with_room(Header { of_many: true, ..Header::default() }, room);
            half.take_over(self, lanes);
            half
        })
    }

    /// One leaf of the elements of two.
    pub(super) fn joined(&self, other: &Leaf) -> Leaf {
        let live = |leaf: &Leaf| usize::from(leaf.header().end - leaf.header().dead);
        let mut new = self.rebuilt(0..self.len(), live(self) + live(other));
        new.take_over(other, 0..other.len());
        new
    }

    pub(super) fn remove(&mut self, lane: usize, copied: &mut usize) {
        let size = self.size(lane);
        self.change(copied, |whole| {
            abandon(whole, lane, size);
            whole.header_mut().count -= 1;
            let last = usize::from(whole.header().count);
            let bytes = whole.slice_mut();
            bytes[lane] = bytes[last];
            bytes.copy_within(LANES + last * 2..LANES + last * 2 + 2, LANES + lane * 2);
        });
        let header = self.header();
        let live = usize::from(header.end - header.dead);
        // Shrink when under half full, or under a third if the leaf was over-allocated.
        let idle = if header.of_many { 3 } else { 2 };
        if (DATA + live) * idle + FIXED < self.0.slice.len() {
            *self = self.rebuilt(0..self.len(), live);
        }
    }

    /// Moves the leaf and its long elements to new allocations, unless it is shared.
    pub(super) fn defrag(&mut self, counts: &mut DefragCounts) {
        if counts.count(ThinArc::strong_count(&self.0) == 1) {
            self.0 = ThinArc::from_header_and_slice(self.header().clone(), &self.0.slice);
            self.change(&mut 0, |whole| {
                for (key, value) in whole.header_mut().long.iter_mut().flatten() {
                    [key, value].into_iter().for_each(|bytes| counts.relocate(bytes));
                }
            });
        }
    }

    /// Changes what it holds, in a copy of its own if it is shared.
    fn change<T>(&mut self, copied: &mut usize, change: impl FnOnce(&mut LeafData) -> T) -> T {
        if ThinArc::strong_count(&self.0) > 1 {
            *copied += FIXED + self.0.slice.len();
            self.0 = ThinArc::from_header_and_slice(self.header().clone(), &self.0.slice);
        }
        self.0.with_arc_mut(|arc| {
            change(triomphe::Arc::get_mut(arc).expect("a leaf just copied is not shared"))
        })
    }
}

/// Returns the element capacity in bytes for a leaf of a large map: enough for 7/8 of the lanes, or
/// for all.
///
/// Hashes are uniform, so all leaves grow together. If each went through every allocator size
/// class, the outgrown classes would leave sparsely used pages behind, about 50% overhead.
fn room(live: usize, count: usize) -> usize {
    if count < FEW {
        return live;
    }
    let all = live * LANES / count;
    match all * 7 / 8 {
        _ if all > COARSE => live,
        most if live <= most => most,
        _ => all,
    }
}

/// Marks the `size` bytes of a lane's element as dead.
fn abandon(whole: &mut LeafData, lane: usize, size: usize) {
    let at = start(whole.slice(), lane);
    let (first, index) = (whole.slice()[at], whole.slice()[at + 1]);
    let header = whole.header_mut();
    if first == LONG
        && let Some(long) = header.long.get_mut(usize::from(index))
    {
        *long = None;
    }
    header.dead += size as u16;
}

/// Appends an element, which has room, as that of a lane.
fn append(whole: &mut LeafData, lane: usize, element: Element<'_>, long: bool) {
    let offset = whole.header().end;
    set_lane(whole.slice_mut(), lane, tag(element.hash), offset);
    let start = DATA + usize::from(offset);
    let mut at = start;
    if long {
        let value = element.shared.map_or_else(|| Arc::from(element.value), Arc::clone);
        let pair = Some((Arc::from(element.key), value));
        let header = whole.header_mut();
        let index = header.long.iter().position(Option::is_none).unwrap_or_else(|| {
            header.long.push(None);
            header.long.len() - 1
        });
        header.long[index] = pair;
        let bytes = whole.slice_mut();
        bytes[at] = LONG;
        bytes[at + 1] = index as u8;
        at += 2;
    } else {
        let bytes = whole.slice_mut();
        at = put_length(bytes, at, element.key.len());
        at = put_length(bytes, at, element.value.len());
        for part in [element.key, element.value] {
            bytes[at..at + part.len()].copy_from_slice(part);
            at += part.len();
        }
    }
    whole.header_mut().end += (at - start) as u16;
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

/// Lengths below 128 take one byte, others two.
fn size_of_element(key: usize, value: usize) -> usize {
    2 + usize::from(key >= 0x80) + usize::from(value >= 0x80) + key + value
}

fn put_length(bytes: &mut [u8], at: usize, len: usize) -> usize {
    if len < 0x80 {
        bytes[at] = len as u8;
        return at + 1;
    }
    bytes[at] = 0x80 | (len >> 8) as u8;
    bytes[at + 1] = len as u8;
    at + 2
}

#[inline]
fn split_length(bytes: &[u8]) -> (usize, &[u8]) {
    if bytes[0] < 0x80 {
        return (usize::from(bytes[0]), &bytes[1..]);
    }
    (usize::from(bytes[0] & 0x7F) << 8 | usize::from(bytes[1]), &bytes[2..])
}

/// The allocator's next size: there are four to each doubling.
fn size_class(bytes: usize) -> usize {
    let step = (bytes.next_power_of_two() / 8).max(8);
    bytes.next_multiple_of(step)
}
