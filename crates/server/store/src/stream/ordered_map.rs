//! A persistent ordered map whose values may contain nested maps.

use crate::tree::{Change, Chunk, Tree, Walk};
use std::borrow::Borrow;
use std::ops::Range;

/// The most pairs in a chunk.
const PAIRS: usize = 32;

/// Memory accounting for keys and values that own heap memory.
pub trait HeapSize: Clone {
    /// Returns the heap bytes, shared or not.
    fn footprint(&self) -> usize {
        0
    }

    /// How much of it was copied since the last call because it was shared.
    fn take_copied(&mut self) -> usize {
        0
    }

    /// Drops the value and returns the bytes freed.
    fn free(self, _pause: &mut dyn FnMut()) -> usize {
        0
    }
}

/// A copy-on-write ordered map with memory accounting. Many groups and consumers never have a
/// pending entry, so a map takes one word until its first insertion.
#[derive(Clone)]
pub struct OrderedMap<K: Clone, V: Clone>(Option<Box<Content<K, V>>>);

#[derive(Clone)]
struct Content<K: Clone, V: Clone> {
    tree: Tree<Pairs<K, V>>,
    /// Bytes that keys and values hold.
    held: usize,
}

#[derive(Clone)]
struct Pairs<K, V>(Vec<(K, V)>);

impl<K: Clone, V: Clone> Default for OrderedMap<K, V> {
    fn default() -> Self {
        OrderedMap(None)
    }
}

impl<K: HeapSize + Ord, V: HeapSize> OrderedMap<K, V> {
    fn tree(&self) -> Option<&Tree<Pairs<K, V>>> {
        self.0.as_ref().map(|content| &content.tree)
    }

    /// How many keys it has.
    pub fn len(&self) -> usize {
        self.tree().map_or(0, Tree::len)
    }

    /// Whether it has none.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The value of a key.
    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        let pairs = self.tree()?.find(|mark| mark.borrow() <= key)?;
        Some(&pairs.0[pairs.search(key).ok()?].1)
    }

    /// The least key.
    pub fn first(&self) -> Option<&K> {
        self.tree()?.first()?.0.first().map(|(key, _)| key)
    }

    /// The greatest key.
    pub fn last(&self) -> Option<&K> {
        self.tree()?.last()?.0.last().map(|(key, _)| key)
    }

    /// All pairs in order.
    pub fn iter(&self) -> impl Iterator<Item = &(K, V)> {
        self.skipping(0)
    }

    /// Iterates in order, skipping the first `count` pairs.
    pub fn skipping(&self, count: usize) -> impl Iterator<Item = &(K, V)> {
        let (chunks, within) = self.tree().map_or_else(Default::default, |tree| tree.walk(count));
        chunks.flat_map(|pairs| &pairs.0).skip(within)
    }

    /// Iterates in order from `key`.
    pub fn from(&self, key: K) -> impl Iterator<Item = &(K, V)> {
        let chunks =
            self.tree().map_or_else(Walk::default, |tree| tree.walk_where(|mark| *mark <= key));
        chunks.flat_map(|pairs| &pairs.0).skip_while(move |(other, _)| *other < key)
    }

    /// Changes the value of a key, if it has one.
    pub fn edit<Q: Ord + ?Sized, R>(
        &mut self,
        key: &Q,
        change: impl FnOnce(&K, &mut V) -> R,
    ) -> Option<R>
    where
        K: Borrow<Q>,
    {
        let (Content { tree, held }, mut copied) = (&mut **self.0.as_mut()?, 0);
        let edit = |pairs: &mut Pairs<K, V>| {
            let Ok(at) = pairs.search(key) else { return (None, Change::Kept) };
            let (key, value) = &mut pairs.0[at];
            *held -= value.footprint();
            let result = change(key, value);
            *held += value.footprint();
            copied = value.take_copied();
            (Some(result), Change::Kept)
        };
        let result = tree.edit_where(|mark| mark.borrow() <= key, edit)?;
        tree.add_copied(copied);
        result
    }

    /// Inserts a pair and returns the old value.
    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        let new = || Box::new(Content { tree: Tree::default(), held: 0 });
        let Content { tree, held } = &mut **self.0.get_or_insert_with(new);
        *held += key.footprint() + value.footprint();
        if tree.is_empty() {
            tree.push_back(Pairs(vec![(key, value)]));
            return None;
        }
        let insert = |pairs: &mut Pairs<K, V>| pairs.insert(key.clone(), value);
        let old = tree.edit_where(|mark| *mark <= key, insert)??;
        *held -= key.footprint() + old.footprint();
        Some(old)
    }

    /// Removes a key and returns its value.
    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        let Content { tree, held } = &mut **self.0.as_mut()?;
        let remove = |pairs: &mut Pairs<K, V>| {
            (pairs.search(key).ok().map(|at| pairs.0.remove(at)), Change::Kept)
        };
        let (key, value) = tree.edit_where(|mark| mark.borrow() <= key, remove)??;
        *held -= key.footprint() + value.footprint();
        Some(value)
    }

    pub(crate) fn footprint(&self) -> usize {
        self.0.as_ref().map_or(0, |content| {
            size_of::<Content<K, V>>() + content.tree.footprint() + content.held
        })
    }

    pub(crate) fn take_copied(&mut self) -> usize {
        self.0.as_mut().map_or(0, |content| content.tree.take_copied())
    }

    pub(crate) fn free(self, pause: &mut dyn FnMut()) -> usize {
        // These clones outlive the tree, so they hold the last reference to unshared memory.
        let has_heap = self.0.as_ref().is_some_and(|content| content.held > 0);
        let holders: Vec<_> = if has_heap { self.iter().cloned().collect() } else { Vec::new() };
        let own = self.0.map_or(0, |content| size_of_val(&*content) + content.tree.free(pause));
        holders
            .into_iter()
            .fold(own, |freed, (key, value)| freed + value.free(pause) + key.free(pause))
    }
}

impl<K: Ord, V> Pairs<K, V> {
    fn search<Q: Ord + ?Sized>(&self, key: &Q) -> Result<usize, usize>
    where
        K: Borrow<Q>,
    {
        self.0.binary_search_by(|(other, _)| other.borrow().cmp(key))
    }

    fn insert(&mut self, key: K, value: V) -> (Option<V>, Change<Self>) {
        let at = match self.search(&key) {
            Ok(at) => return (Some(std::mem::replace(&mut self.0[at].1, value)), Change::Kept),
            Err(at) => at,
        };
        if self.0.len() < PAIRS {
            if self.0.len() == self.0.capacity() {
                self.0.reserve_exact(self.0.len().clamp(1, PAIRS / 4).min(PAIRS - self.0.len()));
            }
            self.0.insert(at, (key, value));
            return (None, Change::Kept);
        }
        // IDs mostly come in order, and then leave full chunks behind.
        let left = if at == PAIRS { PAIRS } else { PAIRS / 2 };
        let mut right = self.0.split_off(left);
        let (half, at) = at.checked_sub(left).map_or((&mut self.0, at), |at| (&mut right, at));
        half.reserve_exact(1);
        half.insert(at, (key, value));
        self.0.shrink_to_fit();
        (None, Change::Split(Pairs(right)))
    }
}

impl<K: Clone, V: Clone> Chunk for Pairs<K, V> {
    type Mark = K;

    fn len(&self) -> usize {
        self.0.len()
    }

    fn mark(&self) -> K {
        self.0[0].0.clone()
    }

    fn footprint(&self) -> usize {
        self.0.capacity() * size_of::<(K, V)>()
    }

    fn remove(&mut self, range: Range<usize>) {
        self.0.drain(range);
    }

    fn can_absorb(&self, right: &Self) -> bool {
        self.0.len() + right.0.len() <= PAIRS * 3 / 4
    }

    fn absorb(&mut self, right: &Self) {
        self.0.extend_from_slice(&right.0);
    }
}
