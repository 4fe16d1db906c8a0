//! A list whose clones share memory: a B-tree in which a change copies only the chunks above it.

use std::slice;

use triomphe::Arc;

use super::Release;

/// The most items in a leaf, and the most children of a branch.
const WIDTH: usize = 64;

/// What a [`Sequence`] holds.
pub(crate) trait Item: Clone {
    /// The memory of one item, with its share of the tree.
    const FOOTPRINT: usize = size_of::<Self>() + 1;

    /// The key for [`Sequence::seek`], in a sequence that its owner keeps sorted.
    fn rank(&self) -> u64 {
        0
    }

    /// Drops the item, and counts the memory that it alone referred to.
    fn free(self, _release: &mut Release<'_>) {}
}

#[derive(Clone, Debug)]
pub(crate) struct Sequence<T> {
    len: usize,
    last_rank: u64,
    chunk: Arc<Chunk<T>>,
}

/// All leaves are at the same depth. Only the root can be empty.
#[derive(Clone, Debug)]
enum Chunk<T> {
    Leaf(Vec<T>),
    Branch(Vec<Sequence<T>>),
}

impl<T: Item> Sequence<T> {
    pub(crate) fn new(items: Vec<T>) -> Self {
        let mut level = Self::group(items, Chunk::Leaf);
        while level.len() > 1 {
            level = Self::group(level, Chunk::Branch);
        }
        level.pop().unwrap_or_else(|| Self::from_chunk(Chunk::Leaf(Vec::new())))
    }

    fn group<P>(parts: Vec<P>, chunk: fn(Vec<P>) -> Chunk<T>) -> Vec<Self> {
        let groups = parts.len().div_ceil(WIDTH);
        let mut parts = parts.into_iter();
        (0..groups).map(|_| Self::from_chunk(chunk(parts.by_ref().take(WIDTH).collect()))).collect()
    }

    fn from_chunk(chunk: Chunk<T>) -> Self {
        let (len, last_rank) = chunk.summary();
        Sequence { len, last_rank, chunk: Arc::new(chunk) }
    }

    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn last_rank(&self) -> u64 {
        self.last_rank
    }

    pub(crate) fn footprint(&self) -> usize {
        self.len * T::FOOTPRINT
    }

    pub(crate) fn get(&self, position: usize) -> &T {
        &self.run(position)[0]
    }

    pub(crate) fn iter_from(&self, position: usize) -> Iter<'_, T> {
        Iter { sequence: self, next_run: position, run: [].iter() }
    }

    /// Returns the items from `position` to the end of its leaf.
    fn run(&self, position: usize) -> &[T] {
        match &*self.chunk {
            Chunk::Leaf(items) => &items[position..],
            Chunk::Branch(children) => {
                let (child, position) = locate(children, position);
                children[child].run(position)
            }
        }
    }

    /// Returns the position of the first item that has at least this rank.
    pub(crate) fn seek(&self, rank: u64) -> usize {
        match &*self.chunk {
            Chunk::Leaf(items) => items.partition_point(|item| item.rank() < rank),
            Chunk::Branch(children) => {
                let before = children.partition_point(|child| child.last_rank < rank);
                let skipped: usize = children[..before].iter().map(|child| child.len).sum();
                skipped + children.get(before).map_or(0, |child| child.seek(rank))
            }
        }
    }

    /// The caller must not change the item's rank.
    pub(crate) fn get_mut(&mut self, position: usize, copied: &mut usize) -> &mut T {
        match self.unshare(copied) {
            Chunk::Leaf(items) => &mut items[position],
            Chunk::Branch(children) => {
                let (child, position) = locate(children, position);
                children[child].get_mut(position, copied)
            }
        }
    }

    pub(crate) fn insert(&mut self, position: usize, item: T, copied: &mut usize) {
        if let Some(sibling) = self.insert_and_split(position, item, copied) {
            *self = Self::from_chunk(Chunk::Branch(vec![self.clone(), sibling]));
        }
    }

    /// Returns the new right sibling if the chunk was full.
    fn insert_and_split(&mut self, position: usize, item: T, copied: &mut usize) -> Option<Self> {
        // Appending leaves full chunks behind, because nothing more will be added to them.
        let kept = if position == self.len { WIDTH } else { WIDTH / 2 };
        let sibling = match self.unshare(copied) {
            Chunk::Leaf(items) => insert_part(items, position, item, kept).map(Chunk::Leaf),
            Chunk::Branch(children) => {
                let (child, position) = locate(children, position);
                children[child]
                    .insert_and_split(position, item, copied)
                    .and_then(|sibling| insert_part(children, child + 1, sibling, kept))
                    .map(Chunk::Branch)
            }
        };
        (self.len, self.last_rank) = self.chunk.summary();
        sibling.map(Self::from_chunk)
    }

    pub(crate) fn remove(&mut self, position: usize, copied: &mut usize) -> T {
        let item = self.remove_and_merge(position, copied);
        while let Chunk::Branch(children) = &*self.chunk
            && let [only] = &children[..]
        {
            *self = only.clone();
        }
        item
    }

    fn remove_and_merge(&mut self, position: usize, copied: &mut usize) -> T {
        let item = match self.unshare(copied) {
            Chunk::Leaf(items) => remove_part(items, position),
            Chunk::Branch(children) => {
                let (child, position) = locate(children, position);
                let item = children[child].remove_and_merge(position, copied);
                if children[child].len == 0 {
                    remove_part(children, child);
                } else if child > 0 && children[child - 1].can_absorb(&children[child]) {
                    let right = remove_part(children, child);
                    children[child - 1].absorb(right, copied);
                }
                item
            }
        };
        (self.len, self.last_rank) = self.chunk.summary();
        item
    }

    /// Leaves room in the merged chunk, so that the next insertion does not split it again.
    fn can_absorb(&self, right: &Self) -> bool {
        self.chunk.width() + right.chunk.width() <= WIDTH * 3 / 4
    }

    fn absorb(&mut self, mut right: Self, copied: &mut usize) {
        match (self.unshare(copied), right.unshare(copied)) {
            (Chunk::Leaf(items), Chunk::Leaf(more)) => items.append(more),
            (Chunk::Branch(children), Chunk::Branch(more)) => children.append(more),
            _ => unreachable!("all leaves are at the same depth"),
        }
        (self.len, self.last_rank) = self.chunk.summary();
    }

    fn unshare(&mut self, copied: &mut usize) -> &mut Chunk<T> {
        if !self.chunk.is_unique() {
            *copied += match &*self.chunk {
                Chunk::Leaf(items) => size_of_val(&items[..]),
                Chunk::Branch(children) => size_of_val(&children[..]),
            };
        }
        Arc::make_mut(&mut self.chunk)
    }

    pub(crate) fn free(self, release: &mut Release<'_>) {
        match super::into_unshared(self.chunk) {
            Some(Chunk::Leaf(items)) => {
                for item in items {
                    release.count(T::FOOTPRINT);
                    item.free(release);
                }
            }
            Some(Chunk::Branch(children)) => {
                for child in children {
                    child.free(release);
                }
            }
            None => {}
        }
    }
}

impl<T: Item> Chunk<T> {
    fn width(&self) -> usize {
        match self {
            Chunk::Leaf(items) => items.len(),
            Chunk::Branch(children) => children.len(),
        }
    }

    /// Returns the number of items and the rank of the last one.
    fn summary(&self) -> (usize, u64) {
        match self {
            Chunk::Leaf(items) => (items.len(), items.last().map_or(0, T::rank)),
            Chunk::Branch(children) => (
                children.iter().map(|child| child.len).sum(),
                children.last().map_or(0, |child| child.last_rank),
            ),
        }
    }
}

/// Returns the child that holds `position`, and the position within it. The end is in the last.
fn locate<T>(children: &[Sequence<T>], mut position: usize) -> (usize, usize) {
    let mut child = 0;
    while position >= children[child].len && child + 1 < children.len() {
        position -= children[child].len;
        child += 1;
    }
    (child, position)
}

/// Returns the parts after the first `kept` if there are now too many. The capacity stays close to
/// the length, because the footprint counts only the length.
fn insert_part<P>(parts: &mut Vec<P>, position: usize, part: P, kept: usize) -> Option<Vec<P>> {
    parts.reserve_exact(1);
    parts.insert(position, part);
    (parts.len() > WIDTH).then(|| {
        let rest = parts.split_off(kept);
        parts.shrink_to_fit();
        rest
    })
}

fn remove_part<P>(parts: &mut Vec<P>, position: usize) -> P {
    let part = parts.remove(position);
    if parts.capacity() - parts.len() > WIDTH / 8 {
        parts.shrink_to_fit();
    }
    part
}

#[derive(Clone, Debug)]
pub(crate) struct Iter<'s, T> {
    sequence: &'s Sequence<T>,
    next_run: usize,
    run: slice::Iter<'s, T>,
}

impl<'s, T: Item> Iterator for Iter<'s, T> {
    type Item = &'s T;

    #[inline]
    fn next(&mut self) -> Option<&'s T> {
        if self.run.len() == 0 && self.next_run < self.sequence.len {
            self.run = self.sequence.run(self.next_run).iter();
            self.next_run += self.run.len();
        }
        self.run.next()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    impl Item for u64 {
        fn rank(&self) -> u64 {
            *self
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(12))]

        #[test]
        fn behaves_like_a_sorted_vector_and_leaves_clones_alone(
            len in 0..6000u64,
            runs in prop::collection::vec((any::<bool>(), 0..6000u64, 1..3000usize), 1..6),
        ) {
            let mut model: Vec<u64> = (0..len).collect();
            let mut sequence = Sequence::new(model.clone());
            let snapshot = sequence.clone();
            for (inserts, rank, count) in runs {
                for _ in 0..count {
                    let position = model.partition_point(|&item| item < rank);
                    prop_assert_eq!(sequence.seek(rank), position);
                    if inserts {
                        model.insert(position, rank);
                        sequence.insert(position, rank, &mut 0);
                    } else if let Some(last) = model.len().checked_sub(1) {
                        let position = position.min(last);
                        prop_assert_eq!(sequence.remove(position, &mut 0), model.remove(position));
                    }
                }
                prop_assert!(sequence.iter_from(0).eq(&model));
            }
            prop_assert!(snapshot.iter_from(0).copied().eq(0..len));
        }
    }
}
