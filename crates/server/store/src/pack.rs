//! Packs: the compact encoding of small collections and of the chunks of large lists.
//!
//! ```text
//! count u16 LE, entry*
//! ```
//!
//! Entries use Redis's listpack format (see [`entry`](self)), so saving a pack only changes the
//! header. They are read in place, from either end. An inline pack is at most 65,535 bytes; a list
//! chunk may be longer, so positions are plain offsets.
//!
//! A hash, set or sorted set with a few elements beyond `*-max-listpack-value` is still a pack,
//! because an empty map takes more memory than they do. The highest bit of its count marks it as
//! *oversized*. OBJECT ENCODING and RDB files show it in the large encoding, as Redis would.
//!
//! Reading never panics: an invalid entry ends the sequence. [`check`] validates entries in
//! advance.

mod edit;
mod entry;
mod listpack;

pub use edit::{Buffer, PackMut};
pub use entry::{Element, Entry, Needle, size_of_entry};
pub use listpack::{LISTPACK_OVERHEAD, Listpack, check, from_listpack, write_listpack};

pub(crate) use listpack::ListpackReader;

use crate::value::PACKED_MAX;
use entry::{decode, end_of, start_of};

/// A pack without entries.
pub const EMPTY: [u8; HEADER] = [0; HEADER];

/// Bytes of the count.
const HEADER: usize = 2;

/// The mark in the count. No pack has that many entries: each takes at least two bytes.
const OVERSIZED: u16 = 1 << 15;
/// The limits of an oversized pack. Lookups are linear, and a change of size may copy it.
const OVERSIZED_ITEMS: usize = 32;
const OVERSIZED_BYTES: usize = 16 << 10;

/// Whether so many members or fields of so many bytes can be a pack.
#[inline]
pub fn can_hold(is_oversized: bool, items: usize, bytes: usize) -> bool {
    if is_oversized {
        items <= OVERSIZED_ITEMS && bytes <= OVERSIZED_BYTES
    } else {
        bytes <= PACKED_MAX
    }
}

/// A command with this many elements builds a new value at once, instead of adding them in turn.
pub(crate) const BUILD_FROM: usize = 4;

/// Whether no text occurs twice.
pub(crate) fn are_distinct<'a>(texts: impl Iterator<Item = &'a [u8]>) -> bool {
    // The length and the last byte nearly always decide, without a call to `memcmp`.
    let mut texts: Vec<_> = texts.map(|text| (text.len(), text.last().copied(), text)).collect();
    texts.sort_unstable();
    texts.windows(2).all(|pair| pair[0] != pair[1])
}

/// Where an entry begins: an offset from the pack's first byte, valid until the pack changes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct EntryOffset(usize);

/// A read-only view of a pack.
#[derive(Clone, Copy, Debug)]
pub struct Pack<'a>(&'a [u8]);

impl<'a> Pack<'a> {
    /// Reads `bytes`, count and entries. Too few of them make an empty pack.
    #[inline]
    pub fn new(bytes: &'a [u8]) -> Self {
        Pack(bytes)
    }

    /// The count and the entries.
    pub fn bytes(self) -> &'a [u8] {
        self.0
    }

    /// The entries without the count.
    pub fn entries(self) -> &'a [u8] {
        self.0.get(HEADER..).unwrap_or_default()
    }

    /// How many entries there are.
    #[inline]
    pub fn len(self) -> usize {
        usize::from(self.header() & !OVERSIZED)
    }

    /// Whether Redis would have converted it to the large encoding.
    #[inline]
    pub fn is_oversized(self) -> bool {
        self.header() & OVERSIZED != 0
    }

    #[inline]
    fn header(self) -> u16 {
        self.0.first_chunk().map_or(0, |count| u16::from_le_bytes(*count))
    }

    /// Whether there is none.
    pub fn is_empty(self) -> bool {
        self.len() == 0
    }

    /// The first entry.
    #[inline]
    pub fn front(self) -> Option<EntryOffset> {
        self.at(HEADER)
    }

    /// The last entry.
    #[inline]
    pub fn back(self) -> Option<EntryOffset> {
        self.prev(EntryOffset(self.0.len()))
    }

    /// The entry after one.
    #[inline]
    pub fn next(self, at: EntryOffset) -> Option<EntryOffset> {
        self.at(end_of(self.0, at.0)?)
    }

    /// The entry before one.
    #[inline]
    pub fn prev(self, at: EntryOffset) -> Option<EntryOffset> {
        start_of(self.0, HEADER, at.0).map(EntryOffset)
    }

    /// What an entry holds; an empty string where there is none.
    #[inline]
    pub fn get(self, at: EntryOffset) -> Element<'a> {
        decode(self.0, at.0).map_or(Element::Bytes(&[]), |(element, _)| element)
    }

    /// How many bytes an entry takes.
    pub fn size_at(self, at: EntryOffset) -> usize {
        end_of(self.0, at.0).map_or(0, |end| end - at.0)
    }

    /// The entry at an index, counted from the end if negative; sought from the nearer end.
    pub fn nth(self, index: i64) -> Option<EntryOffset> {
        let len = self.len() as i64;
        let index = if index < 0 { index + len } else { index };
        if !(0..len).contains(&index) {
            return None;
        }
        if index < len / 2 {
            (0..index).try_fold(self.front()?, |at, _| self.next(at))
        } else {
            (index + 1..len).try_fold(self.back()?, |at, _| self.prev(at))
        }
    }

    /// All elements in order, from either end.
    #[inline]
    pub fn iter(self) -> Iter<'a> {
        Iter { bytes: self.0, from: HEADER, to: self.0.len() }
    }

    /// The elements from an entry on, or backwards from the last one down to it.
    pub fn iter_from(self, at: EntryOffset) -> Iter<'a> {
        Iter { bytes: self.0, from: at.0, to: self.0.len() }
    }

    /// The elements up to an entry and with it, or backwards from it down to the first one.
    pub fn iter_through(self, at: EntryOffset) -> Iter<'a> {
        Iter { bytes: self.0, from: HEADER, to: end_of(self.0, at.0).unwrap_or(at.0) }
    }

    /// Finds `needle`, skipping `skip` entries between comparisons.
    #[inline]
    pub fn find(self, needle: &[u8], skip: usize) -> Option<EntryOffset> {
        self.find_from(self.front()?, &Needle::new(needle), skip)
    }

    /// As [`Pack::find`], beginning with the entry at `at`.
    pub fn find_from(
        self,
        at: EntryOffset,
        needle: &Needle<'_>,
        skip: usize,
    ) -> Option<EntryOffset> {
        entry::find(self.0, at.0, needle, skip).map(EntryOffset)
    }

    /// As [`Pack::find`], beginning at `from` and wrapping around. Moves `from` behind the result
    /// and its `skip` entries, so that lookups in the order of the pack take one pass.
    #[inline]
    pub(crate) fn find_next(
        self,
        from: &mut Option<EntryOffset>,
        needle: &[u8],
        skip: usize,
    ) -> Option<EntryOffset> {
        let needle = Needle::new(needle);
        let later = from.and_then(|at| self.find_from(at, &needle, skip));
        let earlier = Pack(from.and_then(|at| self.0.get(..at.0)).unwrap_or(self.0));
        let found = later.or_else(|| earlier.find_from(earlier.front()?, &needle, skip))?;
        *from = (0..=skip).try_fold(found, |at, _| self.next(at));
        Some(found)
    }

    #[inline]
    fn at(self, offset: usize) -> Option<EntryOffset> {
        (offset < self.0.len()).then_some(EntryOffset(offset))
    }
}

/// Elements of a run of entries without a count.
pub fn iter_entries(entries: &[u8]) -> Iter<'_> {
    Iter { bytes: entries, from: 0, to: entries.len() }
}

/// A double-ended iterator over a pack's elements.
#[derive(Clone, Debug)]
pub struct Iter<'a> {
    bytes: &'a [u8],
    from: usize,
    to: usize,
}

impl<'a> Iterator for Iter<'a> {
    type Item = Element<'a>;

    #[inline(always)]
    fn next(&mut self) -> Option<Element<'a>> {
        if self.from >= self.to {
            return None;
        }
        let (element, end) = decode(self.bytes, self.from)?;
        self.from = end;
        Some(element)
    }
}

impl DoubleEndedIterator for Iter<'_> {
    #[inline]
    fn next_back(&mut self) -> Option<Self::Item> {
        self.to = start_of(self.bytes, self.from, self.to)?;
        decode(self.bytes, self.to).map(|(element, _)| element)
    }
}

#[cfg(test)]
mod tests;
