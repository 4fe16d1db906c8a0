//! B+ tree nodes and the recursive edit, split and merge operations.

use super::{Change, Chunk, FAN};
use crate::defrag::DefragCounts;
use std::ops::Range;
use triomphe::{Arc, UniqueArc};

/// Siblings with at most this many children in total are merged, leaving slack so that the result
/// does not split again soon.
const JOINED: usize = FAN * 3 / 4;

/// A node.
#[derive(Clone)]
pub(super) enum Node<C: Chunk> {
    Leaf(C),
    Inner(Vec<Child<C>>),
}

/// A node, and what its parent knows of it.
#[derive(Clone)]
pub(super) struct Child<C: Chunk> {
    pub(super) node: Arc<Node<C>>,
    /// Elements below.
    pub(super) count: usize,
    /// Of the first chunk below.
    mark: C::Mark,
}

/// Memory accounting of one modification.
#[derive(Default)]
pub(super) struct MemoryDelta {
    pub(super) bytes: isize,
    pub(super) copied: usize,
}

/// New right neighbours of a node that was too full.
pub(super) type Extra<C> = [Option<Child<C>>; 2];

impl<C: Chunk> Node<C> {
    /// Bytes of the node without its children.
    pub(super) fn own_bytes(&self) -> isize {
        let held = match self {
            Node::Leaf(chunk) => chunk.footprint(),
            Node::Inner(children) => children.capacity() * size_of::<Child<C>>(),
        };
        (size_of::<usize>() + size_of::<Self>() + held) as isize
    }

    /// Bytes of the node and of everything below.
    pub(super) fn all_bytes(&self) -> isize {
        let below = match self {
            Node::Leaf(_) => 0,
            Node::Inner(children) => children.iter().map(|child| child.node.all_bytes()).sum(),
        };
        self.own_bytes() + below
    }
}

impl<C: Chunk> Child<C> {
    /// A chunk, which must not be empty.
    pub(super) fn leaf(chunk: C, ledger: &mut MemoryDelta) -> Self {
        let (count, mark) = (chunk.len(), chunk.mark());
        let node = Node::Leaf(chunk);
        ledger.bytes += node.own_bytes();
        Child { node: Arc::new(node), count, mark }
    }

    /// An inner node; `None` without children.
    fn inner(children: Vec<Child<C>>, ledger: &mut MemoryDelta) -> Option<Self> {
        let mark = children.first()?.mark.clone();
        let count = children.iter().map(|child| child.count).sum();
        let node = Node::Inner(children);
        ledger.bytes += node.own_bytes();
        Some(Child { node: Arc::new(node), count, mark })
    }

    /// Drops the subtree and returns the bytes freed.
    pub(super) fn free(self, pause: &mut dyn FnMut()) -> usize {
        let Some(node) = Arc::into_unique(self.node) else { return 0 };
        let own = node.own_bytes() as usize;
        match UniqueArc::into_inner(node) {
            Node::Leaf(_) => own,
            Node::Inner(children) => {
                let below: usize = children.into_iter().map(|child| child.free(pause)).sum();
                pause();
                own + below
            }
        }
    }

    /// The mark of the first chunk below.
    #[cfg(test)]
    pub(super) fn mark(&self) -> C::Mark {
        self.mark.clone()
    }

    /// Descends to a chunk, using `choose` at each level.
    pub(super) fn descend(&self, mut choose: impl FnMut(&[Child<C>]) -> usize) -> &C {
        let mut node = &*self.node;
        loop {
            match node {
                Node::Leaf(chunk) => return chunk,
                Node::Inner(children) => node = &*children[choose(children)].node,
            }
        }
    }
}

/// The child with the element of a rank, and the rank within it; the last one for a rank beyond.
pub(super) fn child_of_rank<C: Chunk>(children: &[Child<C>], rank: &mut usize) -> usize {
    let last = children.len() - 1;
    for (index, child) in children[..last].iter().enumerate() {
        if *rank < child.count {
            return index;
        }
        *rank -= child.count;
    }
    last
}

/// The last child whose mark is `before`, else the first one.
pub(super) fn child_of_mark<C: Chunk>(
    children: &[Child<C>],
    mut before: impl FnMut(&C::Mark) -> bool,
) -> usize {
    children.partition_point(|child| before(&child.mark)).saturating_sub(1)
}

/// Returns the node for writing, copying it first if shared. Subtracts its size from the
/// accounting; [`settle`] adds it back.
fn own<'n, C: Chunk>(node: &'n mut Arc<Node<C>>, ledger: &mut MemoryDelta) -> &'n mut Node<C> {
    let bytes = node.own_bytes();
    ledger.bytes -= bytes;
    if !node.is_unique() {
        ledger.copied += bytes as usize;
    }
    Arc::make_mut(node)
}

fn settle<C: Chunk>(node: &Node<C>, ledger: &mut MemoryDelta) {
    ledger.bytes += node.own_bytes();
}

/// Edits the chunk selected by `choose` and returns any new siblings of `child`. The parent removes
/// an empty child.
pub(super) fn edit<C: Chunk, R>(
    child: &mut Child<C>,
    ledger: &mut MemoryDelta,
    choose: &mut impl FnMut(&[Child<C>]) -> usize,
    change: impl FnOnce(&mut C) -> (R, Change<C>),
) -> (R, Extra<C>) {
    let node = own(&mut child.node, ledger);
    let children = match node {
        Node::Leaf(chunk) => {
            let (result, change) = change(chunk);
            child.count = chunk.len();
            if !chunk.is_empty() {
                child.mark = chunk.mark();
            }
            settle(node, ledger);
            return (result, new_leaves(change, ledger));
        }
        Node::Inner(children) => children,
    };
    let index = choose(children);
    let before = children[index].count;
    let (result, extra) = edit(&mut children[index], ledger, choose, change);
    child.count = child.count - before + children[index].count;
    // What a split made smaller would only be joined with what was split off.
    let whole = extra.iter().all(Option::is_none);
    let shrunk = whole && children[index].count < before;
    for (at, new) in (index + 1..).zip(extra.into_iter().flatten()) {
        child.count += new.count;
        insert(children, at, new);
    }
    if children[index].count == 0 {
        ledger.bytes -= children[index].node.own_bytes();
        children.remove(index);
    } else if shrunk {
        join_around(children, index, ledger);
    }
    let right = overflow(children, index, ledger);
    finish(child, &right, ledger);
    (result, [right, None])
}

/// Moves the nodes that begin at `rank`, unless they are shared. Returns the number of elements
/// from `rank` to the end of its chunk, or of the shared node.
pub(super) fn defrag<C: Chunk>(
    child: &mut Child<C>,
    mut rank: usize,
    counts: &mut DefragCounts,
    ledger: &mut MemoryDelta,
) -> usize {
    if rank == 0 && counts.count(child.node.is_unique()) {
        ledger.bytes -= child.node.own_bytes();
        child.node = Arc::new(Node::clone(&child.node));
        settle(&child.node, ledger);
    }
    match Arc::get_mut(&mut child.node) {
        Some(Node::Inner(children)) => {
            let index = child_of_rank(children, &mut rank);
            defrag(&mut children[index], rank, counts, ledger)
        }
        _ => child.count - rank,
    }
}

fn new_leaves<C: Chunk>(change: Change<C>, ledger: &mut MemoryDelta) -> Extra<C> {
    let mut leaf = |chunk: C| (!chunk.is_empty()).then(|| Child::leaf(chunk, ledger));
    match change {
        Change::Kept => [None, None],
        Change::Split(right) => [leaf(right), None],
        Change::Split2(middle, right) => [leaf(middle), leaf(right)],
    }
}

/// Adds a leaf at one end; the new right neighbour at the level of `child`.
pub(super) fn push<C: Chunk>(
    child: &mut Child<C>,
    new: Child<C>,
    back: bool,
    ledger: &mut MemoryDelta,
) -> Option<Child<C>> {
    if let Node::Leaf(_) = &*child.node {
        return Some(if back { new } else { std::mem::replace(child, new) });
    }
    let Node::Inner(children) = own(&mut child.node, ledger) else { return None };
    child.count += new.count;
    let index = if back { children.len() - 1 } else { 0 };
    if let Some(extra) = push(&mut children[index], new, back, ledger) {
        insert(children, index + 1, extra);
    }
    let right = overflow(children, index, ledger);
    finish(child, &right, ledger);
    right
}

/// Adds a child; the list has never room for more than a node may need.
fn insert<C: Chunk>(children: &mut Vec<Child<C>>, index: usize, new: Child<C>) {
    let room = children.capacity();
    if room == children.len() {
        children.reserve_exact(room.clamp(2, (FAN + 2).saturating_sub(room).max(2)));
    }
    children.insert(index, new);
}

/// Splits an overfull child list. After an insertion at either end the rest stays full, so
/// sequential inserts leave no gaps.
fn overflow<C: Chunk>(
    children: &mut Vec<Child<C>>,
    index: usize,
    ledger: &mut MemoryDelta,
) -> Option<Child<C>> {
    let over = children.len().checked_sub(FAN).filter(|over| *over > 0)?;
    let at = match index {
        0 => over,
        index if index + 1 + over == children.len() => FAN,
        _ => children.len() / 2,
    };
    let right = children.split_off(at);
    Child::inner(right, ledger)
}

/// Updates a child's count and mark after `right` was split off.
fn finish<C: Chunk>(child: &mut Child<C>, right: &Option<Child<C>>, ledger: &mut MemoryDelta) {
    child.count -= right.as_ref().map_or(0, |right| right.count);
    if let Node::Inner(children) = &*child.node
        && let Some(first) = children.first()
    {
        child.mark = first.mark.clone();
    }
    settle(&child.node, ledger);
}

/// Adds a new root above the old root and its new siblings.
pub(super) fn grow<C: Chunk>(
    root: Child<C>,
    extra: Extra<C>,
    ledger: &mut MemoryDelta,
) -> Child<C> {
    if extra.iter().all(Option::is_none) {
        return root;
    }
    let mut children = Vec::with_capacity(4);
    if root.count == 0 {
        ledger.bytes -= root.node.own_bytes();
    } else {
        children.push(root.clone());
    }
    children.extend(extra.into_iter().flatten());
    Child::inner(children, ledger).unwrap_or(root)
}

/// Joins a child that has become smaller with its neighbours, where that leaves no full node.
fn join_around<C: Chunk>(children: &mut Vec<Child<C>>, index: usize, ledger: &mut MemoryDelta) {
    if !join(children, index, ledger) && index > 0 {
        join(children, index - 1, ledger);
    }
}

/// Joins a child with its right neighbour if both together are small enough.
fn join<C: Chunk>(children: &mut Vec<Child<C>>, index: usize, ledger: &mut MemoryDelta) -> bool {
    let Some([left, right]) = children.get_mut(index..index + 2) else { return false };
    let fits = match (&*left.node, &*right.node) {
        (Node::Leaf(left), Node::Leaf(right)) => left.can_absorb(right),
        (Node::Inner(left), Node::Inner(right)) => left.len() + right.len() <= JOINED,
        _ => false,
    };
    if !fits {
        return false;
    }
    match (own(&mut left.node, ledger), &*right.node) {
        (Node::Leaf(left), Node::Leaf(right)) => left.absorb(right),
        (Node::Inner(left), Node::Inner(right)) => left.extend(right.iter().cloned()),
        _ => {}
    }
    left.count += right.count;
    settle(&left.node, ledger);
    ledger.bytes -= right.node.own_bytes();
    children.remove(index + 1);
    true
}

/// Removes a range of elements, which lies inside and is neither empty nor everything.
pub(super) fn remove<C: Chunk>(
    child: &mut Child<C>,
    range: Range<usize>,
    ledger: &mut MemoryDelta,
) {
    child.count -= range.len();
    let node = own(&mut child.node, ledger);
    match node {
        Node::Leaf(chunk) => {
            chunk.remove(range);
            child.mark = chunk.mark();
            settle(node, ledger);
        }
        Node::Inner(children) => {
            let seam = remove_below(children, range, ledger);
            for index in [seam + 1, seam, seam.saturating_sub(1)] {
                join(children, index, ledger);
            }
            finish(child, &None, ledger);
        }
    }
}

/// Removes a range of elements from children; the first one that was touched.
fn remove_below<C: Chunk>(
    children: &mut Vec<Child<C>>,
    range: Range<usize>,
    ledger: &mut MemoryDelta,
) -> usize {
    let (mut at, mut seam) = (0, None);
    for (index, child) in children.iter_mut().enumerate() {
        let (start, count) = (at, child.count);
        at += count;
        let part = range.start.max(start)..range.end.min(at);
        if part.is_empty() {
            continue;
        }
        seam.get_or_insert(index);
        if part.len() == count {
            ledger.bytes -= child.node.all_bytes();
            child.count = 0;
        } else {
            remove(child, part.start - start..part.end - start, ledger);
        }
    }
    children.retain(|child| child.count > 0);
    seam.unwrap_or(0)
}
