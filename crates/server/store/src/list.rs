//! Large lists: a tree of packed chunks, like Redis's quicklist.
//!
//! A list within its [`ChunkLimit`] is one pack stored inline. A larger one is a [`List`], a
//! copy-on-write tree of chunks with the same limit. An oversized element gets a plain chunk.
//! [`ListRef`] reads both encodings.

mod chunk;
mod compression;
mod gap_buffer;
mod iter;
mod limit;

pub use chunk::{Content, ListChunk};
pub use gap_buffer::GapBuffer;
pub use iter::{Item, ListRef};
pub use limit::ChunkLimit;

use crate::defrag::DefragCounts;
use crate::pack::{Needle, Pack};
use crate::tree::{Change, Chunk, Tree, Walk};
use std::ops::Range;
use std::sync::Arc;

/// An end of a list.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Side {
    /// Its first element.
    Left,
    /// Its last element.
    Right,
}

/// An element to insert.
#[derive(Clone, Copy, Debug)]
pub struct NewElement<'a> {
    /// The element's bytes.
    pub bytes: &'a [u8],
    /// The same in an allocation of its own, if it is in one.
    pub shared: Option<&'a Arc<[u8]>>,
}

impl<'a> NewElement<'a> {
    /// An element that is copied.
    pub fn new(bytes: &'a [u8]) -> Self {
        NewElement { bytes, shared: None }
    }

    fn share(self) -> Arc<[u8]> {
        self.shared.map_or_else(|| Arc::from(self.bytes), Arc::clone)
    }
}

/// A large list. Cloning is O(1).
#[derive(Clone, Default)]
pub struct List {
    tree: Tree<ListChunk>,
}

impl std::fmt::Debug for List {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let mut list = f.debug_list();
        ListRef::Large(self).each(0..self.len(), Side::Left, |item| {
            list.entry(&String::from_utf8_lossy(&item.element().to_vec()));
        });
        list.finish()
    }
}

impl List {
    /// Converts a packed list.
    pub fn of(pack: Pack<'_>) -> Self {
        let mut list = List::default();
        list.push_part(ListChunk::Pack(pack.bytes().to_vec().into()));
        list
    }

    /// How many elements it has.
    #[inline]
    pub fn len(&self) -> usize {
        self.tree.len()
    }

    /// Whether it has none.
    pub fn is_empty(&self) -> bool {
        self.tree.is_empty()
    }

    /// Bytes of memory of all that it consists of, shared or not.
    pub fn footprint(&self) -> usize {
        self.tree.footprint()
    }

    /// Drops the list, calling `pause` periodically. Returns the bytes freed, excluding shared
    /// nodes.
    pub fn free(self, pause: &mut dyn FnMut()) -> usize {
        self.tree.free(pause)
    }

    /// Returns and resets the bytes copied on write.
    pub fn take_copied(&mut self) -> usize {
        self.tree.take_copied()
    }

    /// Moves one chunk for defragmentation. Returns the rank at which to continue.
    pub(crate) fn defrag(&mut self, rank: u64, counts: &mut DefragCounts) -> Option<u64> {
        self.tree.defrag(rank, counts)
    }

    /// The chunks in order.
    pub fn parts(&self) -> Walk<'_, ListChunk> {
        self.tree.chunks()
    }

    /// Iterates over the chunks, starting with the one that holds index `rank`.
    pub fn parts_from(&self, rank: usize) -> Walk<'_, ListChunk> {
        self.tree.walk(rank).0
    }

    /// Adds a chunk at the end, as one was saved. Its entries must have been checked.
    pub fn push_part(&mut self, part: ListChunk) {
        self.tree.push_back(part);
    }

    /// Returns the list's pack if it is small enough to convert back.
    pub fn packs_again(&self, limit: ChunkLimit) -> Option<&[u8]> {
        if !self.tree.is_one_chunk() {
            return None;
        }
        match self.tree.first() {
            Some(ListChunk::Pack(bytes)) if limit.packs_again(Pack::new(bytes)) => Some(bytes),
            _ => None,
        }
    }

    /// The bytes that a chunk at an end may hold in reserve. A long list can afford rare resizing.
    #[inline]
    fn spare(&self) -> usize {
        self.footprint() / 128
    }

    /// Adds an element at an end.
    #[inline]
    pub fn push(&mut self, side: Side, text: NewElement<'_>, limit: ChunkLimit) {
        let spare = self.spare();
        let push = |part: &mut ListChunk| {
            let change = part.push(side, text, (limit, spare));
            (!matches!(change, Change::Kept), change)
        };
        let has_split = match side {
            Side::Left => self.tree.edit_first(push),
            Side::Right => self.tree.edit_last(push),
        };
        match has_split {
            None => self.tree.push_back(ListChunk::of(text, limit)),
            Some(true) => self.compress_behind(side, limit.depth),
            Some(false) => {}
        }
    }

    /// Removes the element at an end, if there is one.
    #[inline]
    pub fn pop(&mut self, side: Side) {
        let spare = self.spare();
        match side {
            Side::Left => self.tree.edit_first(|part| (part.pop(side, spare), Change::Kept)),
            Side::Right => self.tree.edit_last(|part| (part.pop(side, spare), Change::Kept)),
        };
    }

    /// Inserts an element before index `rank`, or appends it if out of range.
    pub fn insert(&mut self, rank: usize, text: NewElement<'_>, limit: ChunkLimit) {
        if rank >= self.len() {
            return self.push(Side::Right, text, limit);
        }
        self.edit_at(rank, limit.depth, |part, index| ((), part.insert(index, text, limit)));
    }

    /// Replaces the element at index `rank`. Returns whether it exists.
    pub fn set(&mut self, rank: usize, text: NewElement<'_>, limit: ChunkLimit) -> bool {
        match self.tree.find_rank(rank) {
            None => return false,
            // The new element is short enough to join a neighbouring chunk.
            Some((ListChunk::Plain(_), _)) if !limit.is_plain(text.bytes) => {
                self.tree.remove(rank..rank + 1);
                self.insert(rank, text, limit);
                return true;
            }
            Some(_) => {}
        }
        self.edit_at(rank, limit.depth, |part, index| ((), part.replace(index, text, limit)));
        true
    }

    /// Removes a range of indexes, clamped to the length.
    pub fn remove(&mut self, range: Range<usize>) {
        self.tree.remove(range);
    }

    /// The rank of the first element with this text from an end on.
    pub fn find(&self, text: &[u8], side: Side) -> Option<usize> {
        let needle = Needle::new(text);
        ListRef::Large(self).find(0..self.len(), side, |item| needle.matches(item.element()))
    }

    /// Removes up to `most` elements equal to `text`, starting from `side` at the first match
    /// `rank`. Returns the number removed.
    pub fn remove_matches(
        &mut self,
        (text, most): (&[u8], usize),
        (side, rank): (Side, usize),
        limit: ChunkLimit,
    ) -> usize {
        let (needle, backwards) = (Needle::new(text), side == Side::Right);
        // A chunk that changes may be joined with a neighbour, but the unseen ranks stay adjacent.
        let mut unseen = if backwards { 0..rank + 1 } else { rank..self.len() };
        let mut removed = 0;
        while removed < most {
            let matches = |item: Item<'_>| needle.matches(item.element());
            let Some(rank) = ListRef::Large(self).find(unseen, side, matches) else { break };
            let edited = self.edit_at(rank, limit.depth, |part, index| {
                let from = index + usize::from(backwards);
                let taken = part.remove_matches(&needle, from, most - removed, backwards);
                ((taken, rank - index..rank - index + part.len()), Change::Kept)
            });
            let Some((taken @ 1.., seen)) = edited else { break };
            unseen = if backwards { 0..seen.start } else { seen.end..self.len() };
            removed += taken;
        }
        removed
    }
}
