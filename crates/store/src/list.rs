//! Large lists: a tree of packed chunks, like Redis's quicklist.
//!
//! A list within its [`ChunkLimit`] is one pack stored inline. A larger one is a [`List`], a
//! copy-on-write tree of chunks with the same limit. An oversized element gets a plain chunk.
//! [`ListRef`] reads both encodings.

mod chunk;
mod gap_buffer;
mod iter;
mod limit;

pub use chunk::ListChunk;
pub use gap_buffer::GapBuffer;
pub use iter::{Item, Items, ListRef};
pub use limit::ChunkLimit;

use crate::pack::{Needle, Pack};
use crate::tree::{Change, Tree, Walk};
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
        let texts = self.items(0).map(|item| item.element().to_vec());
        f.debug_list()
            .entries(texts.map(|text| String::from_utf8_lossy(&text).into_owned()))
            .finish()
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

    /// Adds an element at an end.
    #[inline]
    pub fn push(&mut self, side: Side, text: NewElement<'_>, limit: ChunkLimit) {
        let pushed = match side {
            Side::Left => self.tree.edit_first(|part| ((), part.push(side, text, limit))),
            Side::Right => self.tree.edit_last(|part| ((), part.push(side, text, limit))),
        };
        if pushed.is_none() {
            self.tree.push_back(ListChunk::of(text, limit));
        }
    }

    /// Removes the element at an end, if there is one.
    #[inline]
    pub fn pop(&mut self, side: Side) {
        match side {
            Side::Left => self.tree.edit_first(|part| (part.pop(side), Change::Kept)),
            Side::Right => self.tree.edit_last(|part| (part.pop(side), Change::Kept)),
        };
    }

    /// Inserts an element before index `rank`, or appends it if out of range.
    pub fn insert(&mut self, rank: usize, text: NewElement<'_>, limit: ChunkLimit) {
        if rank >= self.len() {
            return self.push(Side::Right, text, limit);
        }
        self.tree.edit_at(rank, |part, index| ((), part.insert(index, text, limit)));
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
        self.tree.edit_at(rank, |part, index| ((), part.replace(index, text, limit)));
        true
    }

    /// Removes a range of indexes, clamped to the length.
    pub fn remove(&mut self, range: Range<usize>) {
        self.tree.remove(range);
    }

    /// The rank of the first element with this text from an end on.
    pub fn find(&self, text: &[u8], side: Side) -> Option<usize> {
        let needle = Needle::new(text);
        let matches = |item: Item<'_>| needle.matches(item.element());
        match side {
            Side::Left => self.items(0).position(matches),
            Side::Right => {
                let last = self.len().checked_sub(1)?;
                Some(last - self.items_back(last).position(matches)?)
            }
        }
    }

    /// Removes up to `most` elements equal to `text`, starting from `side` at the first match
    /// `rank`. Returns the number removed.
    pub fn remove_matches(&mut self, text: &[u8], most: usize, side: Side, rank: usize) -> usize {
        let needle = Needle::new(text);
        match side {
            Side::Left => self.remove_forward(&needle, most, rank),
            Side::Right => self.remove_backward(&needle, most, rank + 1),
        }
    }

    /// Chunk by chunk: one that changes may be joined with its neighbours, but no element moves
    /// past `rank`, before which everything has been looked at.
    fn remove_forward(&mut self, needle: &Needle<'_>, most: usize, mut rank: usize) -> usize {
        let mut removed = 0;
        while removed < most {
            let Some(found) = self.items(rank).position(|item| needle.matches(item.element()))
            else {
                break;
            };
            rank += found;
            let taken = self.tree.edit_at(rank, |part, index| {
                let len = crate::tree::Chunk::len(part);
                let taken = part.remove_matches(needle, index, most - removed, false);
                ((taken, len - index - taken), Change::Kept)
            });
            let Some((taken @ 1.., kept)) = taken else { break };
            rank += kept;
            removed += taken;
        }
        removed
    }

    /// The same from the end: nothing of interest lies at `rank` or after it.
    fn remove_backward(&mut self, needle: &Needle<'_>, most: usize, mut rank: usize) -> usize {
        let mut removed = 0;
        while let Some(last) = rank.checked_sub(1).filter(|_| removed < most) {
            let Some(found) = self.items_back(last).position(|item| needle.matches(item.element()))
            else {
                break;
            };
            let last = last - found;
            let taken = self.tree.edit_at(last, |part, index| {
                let taken = part.remove_matches(needle, index + 1, most - removed, true);
                ((taken, index), Change::Kept)
            });
            let Some((taken @ 1.., before)) = taken else { break };
            rank = last - before;
            removed += taken;
        }
        removed
    }
}
