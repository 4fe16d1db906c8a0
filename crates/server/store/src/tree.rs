//! A counted, persistent B+ tree of small chunks of elements.
//!
//! Elements are addressed by rank or, if chunks are ordered, by their marks; both take time
//! proportional to the height. Cloning copies one pointer. A write copies the shared nodes on its
//! path and modifies unshared ones in place.
//!
//! Overfull nodes split, and small siblings merge after a removal. Only a node with `FAN`
//! children splits, so a tree of height `h` has had more than `(FAN / 4)^h` insertions, which
//! bounds recursion by `MAX_HEIGHT`.

mod node;
#[cfg(test)]
mod tests;
mod walk;

pub use walk::Walk;

use crate::defrag::DefragCounts;
use node::{Child, MemoryDelta, Node};
use std::cell::Cell;
use std::ops::Range;
use triomphe::Arc;

/// Children of an inner node; it has two more while it is split. Fewer in tests, so that small
/// trees have many levels.
const FAN: usize = if cfg!(test) { 8 } else { 62 };

/// More levels than any tree has.
const MAX_HEIGHT: usize = 16;

/// A short run of elements; the unit of copy-on-write.
pub trait Chunk: Clone {
    /// The chunk's sort key, derived from its first element.
    type Mark: Clone;

    /// How many elements it has.
    fn len(&self) -> usize;

    /// Whether it has none.
    fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The mark of its first element. Not asked of an empty chunk.
    fn mark(&self) -> Self::Mark;

    /// Bytes of memory that it holds, besides the chunk itself.
    fn footprint(&self) -> usize;

    /// Removes elements; the range lies inside, and is neither empty nor everything.
    fn remove(&mut self, range: Range<usize>);

    /// Whether both chunks fit in one with capacity to spare; see [`Chunk::absorb`].
    fn can_absorb(&self, right: &Self) -> bool;

    /// Appends the elements of its right neighbour.
    fn absorb(&mut self, right: &Self);
}

/// The result of editing a chunk.
pub enum Change<C> {
    /// The chunk did not split. It may be empty.
    Kept,
    /// It was too full: this is its new right neighbour.
    Split(C),
    /// The chunk split; these are its two new right neighbours, in order.
    Split2(C, C),
}

/// A copy-on-write sequence of chunks, indexed by rank or mark.
#[derive(Clone)]
pub struct Tree<C: Chunk> {
    root: Option<Child<C>>,
    /// Bytes of all nodes.
    bytes: usize,
    /// Bytes copied because they were shared.
    copied: usize,
}

impl<C: Chunk> Default for Tree<C> {
    fn default() -> Self {
        Tree { root: None, bytes: 0, copied: 0 }
    }
}

impl<C: Chunk> FromIterator<C> for Tree<C> {
    fn from_iter<I: IntoIterator<Item = C>>(chunks: I) -> Self {
        let mut tree = Tree::default();
        for chunk in chunks {
            tree.push_back(chunk);
        }
        tree
    }
}

impl<C: Chunk> Tree<C> {
    /// How many elements it has.
    #[inline]
    pub fn len(&self) -> usize {
        self.root.as_ref().map_or(0, |root| root.count)
    }

    /// Whether it has none.
    pub fn is_empty(&self) -> bool {
        self.root.is_none()
    }

    /// Bytes of memory of all its nodes, shared or not.
    pub fn footprint(&self) -> usize {
        self.bytes
    }

    /// Returns and resets the bytes copied on write.
    pub fn take_copied(&mut self) -> usize {
        std::mem::take(&mut self.copied)
    }

    /// Counts bytes that elements have copied on write.
    pub fn add_copied(&mut self, bytes: usize) {
        self.copied += bytes;
    }

    /// Drops the tree, calling `pause` periodically. Returns the bytes freed, excluding shared
    /// nodes.
    pub fn free(self, pause: &mut dyn FnMut()) -> usize {
        self.root.map_or(0, |root| root.free(pause))
    }

    /// Whether it consists of a single chunk, or none.
    pub fn is_one_chunk(&self) -> bool {
        self.root.as_ref().is_none_or(|root| matches!(*root.node, Node::Leaf(_)))
    }

    /// The first chunk.
    pub fn first(&self) -> Option<&C> {
        self.root.as_ref().map(|root| root.descend(|_| 0))
    }

    /// The last chunk.
    pub fn last(&self) -> Option<&C> {
        self.root.as_ref().map(|root| root.descend(|children| children.len() - 1))
    }

    /// Returns the chunk that holds `rank` and the index within it.
    pub fn find_rank(&self, rank: usize) -> Option<(&C, usize)> {
        let root = self.root.as_ref().filter(|root| rank < root.count)?;
        let mut left = rank;
        let chunk = root.descend(|children| node::child_of_rank(children, &mut left));
        Some((chunk, left))
    }

    /// The last chunk whose mark is `before` what is searched, else the first one; and how many
    /// elements come ahead of it. Marks for which `before` holds must precede the others.
    pub fn descend(&self, mut before: impl FnMut(&C::Mark) -> bool) -> Option<(usize, &C)> {
        let mut ahead = 0;
        let chunk = self.root.as_ref()?.descend(|children| {
            let index = node::child_of_mark(children, &mut before);
            ahead += children[..index].iter().map(|child| child.count).sum::<usize>();
            index
        });
        Some((ahead, chunk))
    }

    /// Like [`Tree::descend`], without computing the rank.
    pub fn find(&self, mut before: impl FnMut(&C::Mark) -> bool) -> Option<&C> {
        Some(self.root.as_ref()?.descend(|children| node::child_of_mark(children, &mut before)))
    }

    /// Changes the first chunk; `None` when there is none.
    pub fn edit_first<R>(&mut self, change: impl FnOnce(&mut C) -> (R, Change<C>)) -> Option<R> {
        self.edit(|_| 0, change)
    }

    /// Changes the last chunk; `None` when there is none.
    pub fn edit_last<R>(&mut self, change: impl FnOnce(&mut C) -> (R, Change<C>)) -> Option<R> {
        self.edit(|children| children.len() - 1, change)
    }

    /// Edits the chunk that holds `rank`; `change` gets the index within it. `len()` selects the
    /// last chunk, and larger ranks return `None`.
    pub fn edit_at<R>(
        &mut self,
        rank: usize,
        change: impl FnOnce(&mut C, usize) -> (R, Change<C>),
    ) -> Option<R> {
        if rank > self.len() {
            return None;
        }
        let cursor = Cell::new(rank);
        let choose = |children: &[Child<C>]| {
            let mut left = cursor.get();
            let index = node::child_of_rank(children, &mut left);
            cursor.set(left);
            index
        };
        self.edit(choose, |chunk| change(chunk, cursor.get()))
    }

    /// Changes the chunk that [`Tree::descend`] finds.
    pub fn edit_where<R>(
        &mut self,
        mut before: impl FnMut(&C::Mark) -> bool,
        change: impl FnOnce(&mut C) -> (R, Change<C>),
    ) -> Option<R> {
        self.edit(|children| node::child_of_mark(children, &mut before), change)
    }

    /// Adds a chunk at the end, unless it is empty. Chunks added so leave no gaps between them.
    pub fn push_back(&mut self, chunk: C) {
        if !chunk.is_empty() {
            self.push(chunk, true);
        }
    }

    /// Adds a chunk at the beginning, unless it is empty.
    pub fn push_front(&mut self, chunk: C) {
        if !chunk.is_empty() {
            self.push(chunk, false);
        }
    }

    /// Removes a range of ranks, clamped to the length.
    pub fn remove(&mut self, range: Range<usize>) {
        let range = range.start..range.end.min(self.len());
        let Some(mut root) = self.root.take_if(|_| !range.is_empty()) else { return };
        if range.len() == root.count {
            self.bytes = 0;
            return;
        }
        let mut ledger = MemoryDelta::default();
        node::remove(&mut root, range, &mut ledger);
        self.put_root(root, ledger);
    }

    /// Moves the chunk that holds `rank`, and the inner nodes that begin with it, to new
    /// allocations. Returns the rank of the next chunk.
    pub(crate) fn defrag(&mut self, rank: u64, counts: &mut DefragCounts) -> Option<u64> {
        let root = self.root.as_mut().filter(|root| rank < root.count as u64)?;
        let mut ledger = MemoryDelta::default();
        let next = rank + node::defrag(root, rank as usize, counts, &mut ledger) as u64;
        self.bytes = self.bytes.saturating_add_signed(ledger.bytes);
        (next < self.len() as u64).then_some(next)
    }

    /// Returns a cursor at the chunk that holds `rank` (or at the end) and the index within it.
    pub fn walk(&self, rank: usize) -> (Walk<'_, C>, usize) {
        Walk::new(self.root.as_ref(), rank)
    }

    /// A walk that begins at the chunk that [`Tree::descend`] finds.
    pub fn walk_where(&self, mut before: impl FnMut(&C::Mark) -> bool) -> Walk<'_, C> {
        Walk::down(self.root.as_ref(), |children| node::child_of_mark(children, &mut before))
    }

    /// The chunks in order.
    pub fn chunks(&self) -> Walk<'_, C> {
        self.walk(0).0
    }

    fn edit<R>(
        &mut self,
        mut choose: impl FnMut(&[Child<C>]) -> usize,
        change: impl FnOnce(&mut C) -> (R, Change<C>),
    ) -> Option<R> {
        let mut root = self.root.take()?;
        let mut ledger = MemoryDelta::default();
        let (result, extra) = node::edit(&mut root, &mut ledger, &mut choose, change);
        let root = node::grow(root, extra, &mut ledger);
        self.put_root(root, ledger);
        Some(result)
    }

    fn push(&mut self, chunk: C, back: bool) {
        let mut ledger = MemoryDelta::default();
        let new = Child::leaf(chunk, &mut ledger);
        let root = match self.root.take() {
            None => new,
            Some(mut root) => {
                let extra = node::push(&mut root, new, back, &mut ledger);
                node::grow(root, [extra, None], &mut ledger)
            }
        };
        self.put_root(root, ledger);
    }

    /// Installs the root after an edit, collapsing single-child levels.
    fn put_root(&mut self, mut root: Child<C>, mut ledger: MemoryDelta) {
        while let Node::Inner(children) = &*root.node
            && let [only] = &children[..]
        {
            ledger.bytes -= root.node.own_bytes();
            root = only.clone();
        }
        if root.count == 0 {
            ledger.bytes -= root.node.own_bytes();
        } else {
            self.root = Some(root);
        }
        self.bytes = self.bytes.saturating_add_signed(ledger.bytes);
        self.copied += ledger.copied;
    }

    /// Whether two trees are one and the same, shared.
    pub fn is_same(&self, other: &Self) -> bool {
        match (&self.root, &other.root) {
            (Some(one), Some(other)) => Arc::ptr_eq(&one.node, &other.node),
            (None, None) => true,
            _ => false,
        }
    }
}
