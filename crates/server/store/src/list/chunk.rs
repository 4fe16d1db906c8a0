//! A chunk of a large list: a packed sequence, or one long element alone.

use super::compression::CompressedChunk;
use super::gap_buffer::GapBuffer;
use super::limit::ChunkLimit;
use super::{NewElement, Side};
use crate::pack::{EMPTY, Element, Entry, Needle, Pack, PackMut};
use crate::tree::{Change, Chunk};
use std::ops::Range;
use std::sync::Arc;

/// Adjacent chunks with at most this many bytes in total are merged.
const JOINED: usize = 2048;

/// A chunk.
#[derive(Clone, Debug)]
pub enum ListChunk {
    /// Packed elements; see [`crate::pack`].
    Pack(GapBuffer),
    /// An element of its own allocation.
    Plain(Arc<[u8]>),
    /// Either of them, compressed. It must be decompressed before it is edited.
    Compressed(CompressedChunk),
}

/// The elements of a chunk.
#[derive(Clone, Copy)]
pub enum Content<'a> {
    /// Packed elements.
    Pack(Pack<'a>),
    /// An element of its own allocation.
    Plain(&'a Arc<[u8]>),
}

impl ListChunk {
    /// Passes `read` the elements.
    #[inline]
    pub fn read<R>(&self, read: impl FnOnce(Content<'_>) -> R) -> R {
        let mut copy = None;
        let mut chunk = self;
        if let ListChunk::Compressed(compressed) = self {
            chunk = copy.insert(compressed.decompress());
        }
        read(match chunk {
            ListChunk::Pack(bytes) => Content::Pack(Pack::new(bytes)),
            ListChunk::Plain(text) => Content::Plain(text),
            ListChunk::Compressed(_) => unreachable!("it has been decompressed"),
        })
    }

    /// Decompresses the chunk in place.
    #[inline]
    pub(super) fn decompressed(&mut self) -> &mut Self {
        if let ListChunk::Compressed(compressed) = self {
            *self = compressed.decompress();
        }
        self
    }

    /// A chunk of one element.
    pub(super) fn of(text: NewElement<'_>, limit: ChunkLimit) -> Self {
        if limit.is_plain(text.bytes) {
            return ListChunk::Plain(text.share());
        }
        let entry = Entry::of(text.bytes);
        let mut bytes = Vec::with_capacity(EMPTY.len() + entry.bytes().len());
        PackMut::new(&mut bytes).push_entry(&entry, false);
        ListChunk::Pack(bytes.into())
    }

    /// Adds an element at one end, splitting off a new chunk if it does not fit. The chunk may keep
    /// `spare` bytes for more.
    #[inline]
    pub(super) fn push(
        &mut self,
        side: Side,
        text: NewElement<'_>,
        (limit, spare): (ChunkLimit, usize),
    ) -> Change<Self> {
        if let ListChunk::Pack(bytes) = self.decompressed()
            && !limit.is_plain(text.bytes)
        {
            let entry = Entry::of(text.bytes);
            if limit.has_room(Pack::new(bytes), entry.bytes().len()) {
                bytes.reserve(entry.bytes().len(), side == Side::Left, spare);
                PackMut::new(bytes).push_entry(&entry, side == Side::Left);
                return Change::Kept;
            }
        }
        if let ListChunk::Pack(bytes) = self {
            bytes.shrink_to_fit();
        }
        let new = ListChunk::of(text, limit);
        Change::Split(match side {
            Side::Left => std::mem::replace(self, new),
            Side::Right => new,
        })
    }

    /// Adds an element before the one at an index, or at the end.
    pub(super) fn insert(
        &mut self,
        index: usize,
        text: NewElement<'_>,
        limit: ChunkLimit,
    ) -> Change<Self> {
        let bytes = match self {
            ListChunk::Pack(bytes) if !limit.is_plain(text.bytes) => bytes,
            _ => return self.insert_apart(index, text, limit),
        };
        let mut pack = PackMut::new(bytes);
        match i64::try_from(index).ok().and_then(|index| pack.pack().nth(index)) {
            _ if index == 0 => pack.push_front(text.bytes),
            Some(at) => pack.insert(at, text.bytes),
            None => pack.push_back(text.bytes),
        }
        self.halve(limit)
    }

    /// The same where the element cannot go into this chunk.
    fn insert_apart(
        &mut self,
        index: usize,
        text: NewElement<'_>,
        limit: ChunkLimit,
    ) -> Change<Self> {
        let new = ListChunk::of(text, limit);
        if index == 0 {
            return Change::Split(std::mem::replace(self, new));
        }
        match self.split_off(index) {
            Some(right) => Change::Split2(new, right),
            None => Change::Split(new),
        }
    }

    /// Puts another element in place of the one at an index.
    pub(super) fn replace(
        &mut self,
        index: usize,
        text: NewElement<'_>,
        limit: ChunkLimit,
    ) -> Change<Self> {
        let bytes = match self {
            ListChunk::Pack(bytes) if !limit.is_plain(text.bytes) => bytes,
            ListChunk::Pack(bytes) if Pack::new(bytes).len() > 1 => {
                remove(bytes, index..index + 1);
                return self.insert_apart(index, text, limit);
            }
            _ => {
                *self = ListChunk::of(text, limit);
                return Change::Kept;
            }
        };
        let mut pack = PackMut::new(bytes);
        if let Some(at) = pack.pack().nth(index as i64) {
            pack.replace(at, text.bytes);
        }
        self.halve(limit)
    }

    /// Removes up to `most` matching elements from index `from` on, or before it if `backwards`.
    /// Returns the number removed.
    pub(super) fn remove_matches(
        &mut self,
        needle: &Needle<'_>,
        from: usize,
        most: usize,
        backwards: bool,
    ) -> usize {
        match self {
            ListChunk::Pack(bytes) => {
                let removed = PackMut::new(bytes).remove_matches(needle, from, most, backwards);
                bytes.shrink(0);
                removed
            }
            // It is the only one, so that it lies on the side that is asked for.
            ListChunk::Plain(text) if needle.matches(Element::Bytes(text)) => {
                *self = ListChunk::Pack(EMPTY.to_vec().into());
                1
            }
            _ => 0,
        }
    }

    /// Removes the element at an end. The chunk may keep `spare` bytes for more.
    pub(super) fn pop(&mut self, side: Side, spare: usize) {
        match self.decompressed() {
            ListChunk::Pack(bytes) => {
                let mut pack = PackMut::new(bytes);
                let at = match side {
                    Side::Left => pack.pack().front(),
                    Side::Right => pack.pack().back(),
                };
                if let Some(at) = at {
                    pack.remove(at, 1);
                }
                bytes.shrink(spare);
            }
            _ => *self = ListChunk::Pack(EMPTY.to_vec().into()),
        }
    }

    /// Takes off the right half of a chunk beyond the limit.
    fn halve(&mut self, limit: ChunkLimit) -> Change<Self> {
        let ListChunk::Pack(bytes) = &*self else { return Change::Kept };
        let pack = Pack::new(bytes);
        if limit.holds(pack) || pack.len() < 2 {
            return Change::Kept;
        }
        let (mut at, mut index, mut before) = (pack.front(), 0, 0);
        while let Some(here) = at
            && before + pack.size_at(here) / 2 < pack.entries().len() / 2
        {
            before += pack.size_at(here);
            index += 1;
            at = pack.next(here);
        }
        let index = index.clamp(1, pack.len() - 1);
        self.split_off(index).map_or(Change::Kept, Change::Split)
    }

    /// Takes off the elements from an index on, if there are any.
    fn split_off(&mut self, index: usize) -> Option<Self> {
        let ListChunk::Pack(bytes) = self else { return None };
        if index >= Pack::new(bytes).len() {
            return None;
        }
        let right = PackMut::new(bytes).split_off(index);
        bytes.shrink(0);
        Some(ListChunk::Pack(right.into()))
    }
}

/// Removes a range of elements.
fn remove(bytes: &mut GapBuffer, range: Range<usize>) {
    let mut pack = PackMut::new(bytes);
    if let Some(at) = pack.pack().nth(range.start as i64) {
        pack.remove(at, range.len());
    }
    bytes.shrink(0);
}

impl Chunk for ListChunk {
    type Mark = ();

    fn len(&self) -> usize {
        match self {
            ListChunk::Pack(bytes) => Pack::new(bytes).len(),
            ListChunk::Plain(_) => 1,
            ListChunk::Compressed(compressed) => compressed.count as usize,
        }
    }

    fn mark(&self) -> Self::Mark {}

    fn footprint(&self) -> usize {
        match self {
            ListChunk::Pack(bytes) => bytes.capacity(),
            ListChunk::Plain(text) => text.len() + 2 * size_of::<usize>(),
            ListChunk::Compressed(compressed) => compressed.bytes.len(),
        }
    }

    fn remove(&mut self, range: Range<usize>) {
        if let ListChunk::Pack(bytes) = self.decompressed() {
            remove(bytes, range);
        }
    }

    fn can_absorb(&self, right: &Self) -> bool {
        match (self, right) {
            (ListChunk::Pack(left), ListChunk::Pack(right)) => left.len() + right.len() <= JOINED,
            _ => false,
        }
    }

    fn absorb(&mut self, right: &Self) {
        if let (ListChunk::Pack(left), ListChunk::Pack(right)) = (self, right) {
            PackMut::new(left).append(Pack::new(right));
        }
    }
}
