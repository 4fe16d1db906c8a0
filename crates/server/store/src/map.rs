//! A copy-on-write hash map of byte strings, used for sets, hashes and sorted-set members.
//!
//! It is a trie over a keyed hash, six bits per level, with packed leaves of up to 64 elements. As
//! in extendible hashing, a leaf may span several slots of a level, so a full leaf splits in two
//! and growth never stalls. Cloning is O(1); a later write copies one small node per level.
//!
//! An element's leaf depends on a prefix of its `position`, so a prefix cursor misses no element
//! that stays, as in the keyspace's table.

mod batch;
mod build;
mod expiries;
mod growth;
mod leaf;
mod leaf_expiries;

pub(crate) use batch::BATCH;
pub(crate) use expiries::Summary;
pub use leaf::Item;

use crate::defrag::DefragCounts;
use crate::table::{Hash, Hasher};
use growth::Growth;
use leaf::{Element, LANES, Leaf, Put};
use std::sync::Arc as Shared;
use triomphe::{Arc, UniqueArc};

/// Hash bits that a level takes.
const BITS: u32 = 6;
/// Slots per level.
const FANOUT: usize = 1 << BITS;
/// Leaves with so few elements are joined with their neighbours, up to [`JOINED`].
const SPARSE: usize = 12;
/// Most elements of a leaf that was joined: it should not have to split again soon.
const JOINED: usize = LANES / 2;

/// A hash trie from byte strings to byte strings with O(1) clones.
#[derive(Clone, Debug, Default)]
pub struct Map {
    root: Node,
    len: usize,
    footprint: usize,
    copied: usize,
}

#[derive(Clone, Debug)]
enum Node {
    Leaf(Leaf),
    Inner(Arc<Inner>),
}

impl Default for Node {
    fn default() -> Self {
        Node::Leaf(Leaf::default())
    }
}

/// A trie level that maps slots to children. The slots of one child are contiguous.
#[derive(Clone, Debug)]
struct Inner {
    index: [u8; FANOUT],
    children: Vec<Node>,
    /// The [expiries] below each child.
    summaries: Box<[Summary]>,
}

/// The hasher and memory accounting of one modification.
struct EditContext {
    hasher: Hasher,
    growth: Growth,
    /// Bytes that were copied because they were shared.
    copied: usize,
    /// Bytes that the map has become larger by.
    grown: isize,
}

/// Maps uniform hashes to positions that are twice as dense at the start as at the end.
///
/// Otherwise all leaves would grow and split together, and leave each size class that they outgrow
/// with sparsely used pages. This way, a map always has leaves of every size.
#[inline]
fn position(hash: u64) -> u64 {
    let high = hash >> 32;
    hash - high * ((1 << 32) - high) / 3
}

/// Returns the slot of a position on a level.
#[inline]
fn child_slot(position: u64, level: u32) -> usize {
    // Eleven levels use all bits up; more would take 65 keys with the same 64 bits of a keyed hash.
    ((position << (BITS * level)) >> (64 - BITS)) as usize
}

impl Map {
    /// How many elements it has.
    #[inline]
    pub fn len(&self) -> usize {
        self.len
    }

    /// Whether it has none.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Bytes of memory it accounts for, shared or not.
    pub fn footprint(&self) -> usize {
        // Nothing has been counted before the first change.
        if self.footprint == 0 { self.root.footprint() } else { self.footprint }
    }

    /// Recomputes [`Map::footprint`] from scratch, for tests.
    #[doc(hidden)]
    pub fn recounted(&self) -> usize {
        self.root.recounted()
    }

    /// Drops the map, calling `pause` periodically. Returns the bytes freed, excluding shared
    /// nodes.
    pub fn free(self, pause: &mut dyn FnMut()) -> usize {
        self.root.free(pause)
    }

    /// Bytes that were copied since the last call because a clone shared them.
    pub fn take_copied(&mut self) -> usize {
        std::mem::take(&mut self.copied)
    }

    /// Moves the leaf at a position, and the levels that begin with it, to new allocations.
    /// Returns the position of the next leaf.
    pub(crate) fn defrag(&mut self, position: u64, counts: &mut DefragCounts) -> Option<u64> {
        let mut footprint = self.footprint();
        let (mut node, mut level) = (&mut self.root, 0);
        loop {
            footprint -= node.footprint();
            match node {
                Node::Leaf(leaf) => leaf.defrag(counts),
                Node::Inner(inner) => {
                    if position << (BITS * level) == 0 && counts.count(inner.is_unique()) {
                        *inner = Arc::new(Inner::clone(inner));
                    }
                }
            }
            footprint += node.footprint();
            let Node::Inner(inner) = node else { break };
            let Some(inner) = Arc::get_mut(inner) else { break };
            node = &mut inner.children[usize::from(inner.index[child_slot(position, level)])];
            level += 1;
        }
        self.footprint = footprint;
        let below = 64 - self.leaf(position).1;
        position.checked_shr(below).map(|prefix| (prefix + 1) << below).filter(|next| *next != 0)
    }

    /// The leaf at a position, and the number of leading bits that its elements share.
    #[inline]
    fn leaf(&self, position: u64) -> (&Leaf, u32) {
        let (mut node, mut level) = (&self.root, 0);
        let mut depth = 0;
        loop {
            match node {
                Node::Leaf(leaf) => return (leaf, depth),
                Node::Inner(inner) => {
                    let child = inner.index[child_slot(position, level)];
                    node = &inner.children[usize::from(child)];
                    if matches!(node, Node::Leaf(_)) {
                        depth = level * BITS + BITS - inner.span(child).trailing_zeros();
                    }
                    level += 1;
                }
            }
        }
    }

    /// The element of a key.
    #[inline]
    pub fn get(&self, hash: Hash, key: &[u8]) -> Option<Item<'_>> {
        let leaf = self.leaf_of(hash.0);
        leaf.find(hash.0, key).map(|lane| leaf.item(lane))
    }

    /// The leaf of a hash.
    #[inline]
    fn leaf_of(&self, hash: u64) -> &Leaf {
        let (mut node, mut level, position) = (&self.root, 0, position(hash));
        loop {
            match node {
                Node::Leaf(leaf) => return leaf,
                Node::Inner(inner) => {
                    node = &inner.children[usize::from(inner.index[child_slot(position, level)])];
                    level += 1;
                }
            }
        }
    }

    /// Prefetches for a lookup of a hash.
    #[inline]
    pub fn prefetch(&self, hash: Hash) {
        self.leaf_of(hash.0).prefetch_tags();
    }

    /// The element whose key has this hash.
    pub fn by_hash(&self, hash: Hash, hasher: &Hasher) -> Option<Item<'_>> {
        let leaf = self.leaf_of(hash.0);
        let lane = leaf.find_hash(hash.0, |key| hasher.hash(key).0)?;
        Some(leaf.item(lane))
    }

    /// Like `by_hash`, but the key must exist; otherwise another element may be returned.
    #[inline]
    pub fn by_known_hash(&self, hash: Hash, hasher: &Hasher) -> Option<Item<'_>> {
        let leaf = self.leaf_of(hash.0);
        let lanes = leaf.matches(hash.0);
        let lane = leaf.find_known_hash(lanes, hash.0, |key| hasher.hash(key).0)?;
        Some(leaf.item(lane))
    }

    /// Inserts or replaces a value and returns whether the key is new. `shared` is the same value
    /// as a shared allocation, if available. `hash` must come from `hasher`.
    pub fn put(
        &mut self,
        hasher: Hasher,
        (hash, key): (Hash, &[u8]),
        value: &[u8],
        shared: Option<&Shared<[u8]>>,
    ) -> bool {
        let mut work = self.work(hasher);
        let element = Element { hash: hash.0, key, value, shared };
        let put = loop {
            match put(&mut self.root, 0, element, &mut work) {
                Put::Full => deepen(&mut self.root, &mut work),
                put => break put,
            }
        };
        self.note(&work);
        self.len += usize::from(put == Put::Added);
        put == Put::Added
    }

    /// Removes a key and returns whether it existed.
    pub fn remove(&mut self, hasher: Hasher, hash: Hash, key: &[u8]) -> bool {
        self.take(hasher, hash, |leaf| leaf.find(hash.0, key))
    }

    /// Removes the existing element with this hash, passing its key to `show` first.
    pub(crate) fn take_known_hash(
        &mut self,
        hasher: Hasher,
        hash: Hash,
        show: impl FnOnce(&[u8]),
    ) -> bool {
        self.take(hasher, hash, |leaf| {
            let of = |key: &[u8]| hasher.hash(key).0;
            let lane = leaf.find_known_hash(leaf.matches(hash.0), hash.0, of)?;
            show(leaf.item(lane).key);
            Some(lane)
        })
    }

    /// Removes the element of a hash that is found in its leaf; whether there was one.
    fn take(
        &mut self,
        hasher: Hasher,
        hash: Hash,
        find: impl FnOnce(&Leaf) -> Option<usize>,
    ) -> bool {
        let mut work = self.work(hasher);
        let removed = remove(&mut self.root, 0, position(hash.0), find, &mut work);
        if removed {
            collapse(&mut self.root, &mut work);
            self.len -= 1;
        }
        self.note(&work);
        removed
    }

    fn work(&mut self, hasher: Hasher) -> EditContext {
        self.footprint = self.footprint();
        EditContext { hasher, growth: Growth::of(self.len), copied: 0, grown: 0 }
    }

    fn note(&mut self, work: &EditContext) {
        self.copied += work.copied;
        self.footprint = self.footprint.saturating_add_signed(work.grown);
    }

    /// The elements that share the longest prefix with `position`; returns the
    /// position of the next ones, 0 at the end.
    pub fn scan<'m>(&'m self, position: u64, mut each: impl FnMut(Item<'m>)) -> u64 {
        let (leaf, depth) = self.leaf(position);
        (0..leaf.len()).for_each(|lane| each(leaf.item(lane)));
        let below = 64 - depth;
        // The shift drops the carry of the last leaf, which leaves the end mark.
        if below == 64 { 0 } else { ((position >> below) + 1) << below }
    }

    /// All elements, in the order of their leaves.
    pub fn each<'m>(&'m self, mut each: impl FnMut(Item<'m>)) {
        let mut position = 0;
        loop {
            position = self.scan(position, &mut each);
            if position == 0 {
                return;
            }
        }
    }

    /// Returns a uniformly random element. May call `random` several times.
    pub fn random(&self, mut random: impl FnMut() -> u64) -> Option<Item<'_>> {
        /// Rejected samples before falling back to a scan.
        const MAX_SAMPLE_ATTEMPTS: u32 = 1000;
        if self.len == 0 {
            return None;
        }
        // Shallow leaves cover more of the hash space and are hit more often, so reject them
        // proportionally. No leaf is deeper: at the densest positions, it would have split with 40
        // elements on average.
        let deepest = (self.len * 3 / 2 / 40 + 1).ilog2() + 1;
        for _ in 0..MAX_SAMPLE_ATTEMPTS {
            let number = random();
            let (leaf, depth) = self.leaf(number);
            // The leaf depends on the leading bits only.
            let (lane, rest) = (number as usize % LANES, number / LANES as u64);
            let passed = (1u64 << deepest.saturating_sub(depth).min(24)) - 1;
            if lane < leaf.len() && rest & passed == 0 {
                return Some(leaf.item(lane));
            }
        }
        let mut position = random();
        loop {
            let mut found = None;
            position = self.scan(position, |item| found = Some(item));
            if found.is_some() {
                return found;
            }
        }
    }
}

impl Node {
    fn footprint(&self) -> usize {
        match self {
            Node::Leaf(leaf) => leaf.footprint(),
            Node::Inner(inner) => inner.footprint(),
        }
    }

    fn recounted(&self) -> usize {
        match self {
            Node::Leaf(leaf) => leaf.footprint(),
            Node::Inner(inner) => {
                inner.footprint() + inner.children.iter().map(Node::recounted).sum::<usize>()
            }
        }
    }

    fn free(self, pause: &mut dyn FnMut()) -> usize {
        match self {
            Node::Leaf(leaf) => leaf.free(),
            Node::Inner(inner) => Arc::into_unique(inner).map_or(0, |inner| {
                let own = inner.footprint();
                let children = UniqueArc::into_inner(inner).children.into_iter();
                let below: usize = children.map(|child| child.free(pause)).sum();
                pause();
                own + below
            }),
        }
    }
}

impl Inner {
    /// A level whose slots all belong to the first child.
    fn of(children: Vec<Node>) -> Inner {
        Inner { index: [0; FANOUT], children, summaries: Box::default() }
    }

    /// Bytes of the level itself.
    fn footprint(&self) -> usize {
        let lists = self.children.capacity() * size_of::<Node>() + size_of_val(&*self.summaries);
        size_of::<Inner>() + size_of::<usize>() + lists
    }

    /// Returns the number of slots of a child, a power of two.
    fn span(&self, child: u8) -> usize {
        self.index.iter().filter(|other| **other == child).count()
    }

    fn start(&self, child: u8) -> usize {
        self.index.iter().position(|other| *other == child).unwrap_or(0)
    }

    /// Makes room in a full leaf: splits it, or gives it a level of its own.
    fn split(&mut self, child: u8, level: u32, work: &mut EditContext) {
        let (start, span) = (self.start(child), self.span(child));
        if span == 1 {
            return deepen(&mut self.children[usize::from(child)], work);
        }
        let Node::Leaf(leaf) = &self.children[usize::from(child)] else { return };
        let half = span / 2;
        let is_in_second = |hash| child_slot(position(hash), level) & half != 0;
        let [first, second] = leaf.split(work.growth, |key| work.hasher.hash(key).0, is_in_second);
        let before = leaf.footprint() + self.footprint();
        self.index[start + half..start + span].fill(self.children.len() as u8);
        self.children.push(Node::Leaf(second));
        self.children[usize::from(child)] = Node::Leaf(first);
        let last = self.children.last().map_or(0, Node::footprint);
        let after = self.children[usize::from(child)].footprint() + last + self.footprint();
        work.grown += after as isize - before as isize;
    }

    /// Merges a sparse leaf with its sibling if that is a small leaf of the same span.
    fn join(&mut self, child: u8, work: &mut EditContext) {
        let (start, span) = (self.start(child), self.span(child));
        if span == FANOUT {
            return;
        }
        let neighbour = self.index[start ^ span];
        let pair = (&self.children[usize::from(child)], &self.children[usize::from(neighbour)]);
        let (Node::Leaf(one), Node::Leaf(other)) = pair else { return };
        if self.span(neighbour) != span || one.len() + other.len() > JOINED {
            return;
        }
        let before = one.footprint() + other.footprint() + self.footprint();
        self.children[usize::from(child)] = Node::Leaf(one.joined(other, work.growth));
        let left = start & !span;
        self.index[left..left + span * 2].fill(child);
        self.children.swap_remove(usize::from(neighbour));
        let moved = self.children.len() as u8;
        self.index.iter_mut().filter(|i| **i == moved).for_each(|i| *i = neighbour);
        let child = self.index[left];
        let after = self.children[usize::from(child)].footprint() + self.footprint();
        work.grown += after as isize - before as isize;
    }
}

/// Returns the level for writing, copying it first if shared.
fn own<'n>(inner: &'n mut Arc<Inner>, work: &mut EditContext) -> &'n mut Inner {
    if !inner.is_unique() {
        work.copied += inner.footprint();
        // The copy has no room to spare.
        work.grown -= inner.footprint() as isize;
        let copy = Arc::make_mut(inner);
        work.grown += copy.footprint() as isize;
        return copy;
    }
    Arc::make_mut(inner)
}

/// Puts a leaf into a level of its own, where it can split.
fn deepen(node: &mut Node, work: &mut EditContext) {
    let leaf = std::mem::take(node);
    let inner = Arc::new(Inner::of(vec![leaf]));
    work.grown += inner.footprint() as isize;
    *node = Node::Inner(inner);
}

/// Replaces a level with a single leaf by that leaf.
fn collapse(node: &mut Node, work: &mut EditContext) {
    if let Node::Inner(inner) = node
        && let [Node::Leaf(leaf)] = inner.children.as_slice()
    {
        work.grown -= inner.footprint() as isize;
        *node = Node::Leaf(leaf.clone());
    }
}

fn put(node: &mut Node, level: u32, element: Element<'_>, work: &mut EditContext) -> Put {
    match node {
        Node::Leaf(leaf) => {
            let before = leaf.footprint();
            let put = leaf.put(element, work.growth, &mut work.copied);
            work.grown += leaf.footprint() as isize - before as isize;
            put
        }
        Node::Inner(inner) => {
            let inner = own(inner, work);
            loop {
                let child = inner.index[child_slot(position(element.hash), level)];
                match put(&mut inner.children[usize::from(child)], level + 1, element, work) {
                    Put::Full => inner.split(child, level, work),
                    put => return put,
                }
            }
        }
    }
}

fn remove(
    node: &mut Node,
    level: u32,
    position: u64,
    find: impl FnOnce(&Leaf) -> Option<usize>,
    work: &mut EditContext,
) -> bool {
    match node {
        Node::Leaf(leaf) => {
            let Some(lane) = find(leaf) else { return false };
            let before = leaf.footprint();
            leaf.remove(lane, work.growth, &mut work.copied);
            work.grown += leaf.footprint() as isize - before as isize;
            true
        }
        Node::Inner(inner) => {
            let index = inner.index[child_slot(position, level)];
            let inner = own(inner, work);
            let child = &mut inner.children[usize::from(index)];
            if !remove(child, level + 1, position, find, work) {
                return false;
            }
            collapse(child, work);
            // Finding a sibling to merge with is slow, so try only occasionally.
            if let Node::Leaf(leaf) = child
                && leaf.len() < SPARSE
                && leaf.len().is_multiple_of(4)
            {
                inner.join(index, work);
            }
            true
        }
    }
}
