//! A stream's entries and its metadata about deleted ones.

use super::{Entry, Id, Node};
use crate::defrag::DefragCounts;
use crate::pack::Element;
use crate::thresholds::Thresholds;
use crate::tree::{Change, Chunk, Tree};

/// The entries of a stream in ID order.
#[derive(Clone, Default)]
pub struct Log {
    pub(super) nodes: Tree<Node>,
    node_count: usize,
    /// No entry has a greater ID, and each new one must.
    pub last_id: Id,
    /// The greatest that XDEL has removed.
    pub max_deleted: Id,
    /// How many entries there ever were.
    pub added: u64,
}

/// When a node is full.
#[derive(Clone, Copy)]
pub struct NodeLimits {
    pub(super) bytes: u64,
    pub(super) entries: u64,
}

impl NodeLimits {
    /// Hard limit, since a node is searched linearly and copied as a whole.
    const WIDEST: NodeLimits = NodeLimits { bytes: 1 << 20, entries: u64::MAX };

    /// Those of the settings, where 0 is no limit.
    pub fn of(thresholds: &Thresholds) -> Self {
        let limit = |set: u64, most: u64| if set == 0 { most } else { set.min(most) };
        NodeLimits {
            bytes: limit(thresholds.stream_bytes, Self::WIDEST.bytes),
            entries: limit(thresholds.stream_entries, Self::WIDEST.entries),
        }
    }
}

/// A trimming strategy.
#[derive(Clone, Copy)]
pub enum TrimStrategy {
    /// MAXLEN: keep this many of the newest entries.
    MaxLen(usize),
    /// MINID: keep entries from this ID on.
    MinId(Id),
}

/// Reading.
impl Log {
    /// How many entries it has.
    pub fn len(&self) -> usize {
        self.nodes.len()
    }

    /// Whether it has none.
    pub fn is_empty(&self) -> bool {
        self.nodes.is_empty()
    }

    /// In how many nodes they are.
    pub fn node_count(&self) -> usize {
        self.node_count
    }

    /// The oldest entry.
    pub fn first(&self) -> Option<Entry<'_>> {
        self.nodes.first()?.entries().next()
    }

    /// Its ID, or the least there is.
    pub fn first_id(&self) -> Id {
        self.first().map_or(Id::MIN, |entry| entry.id)
    }

    /// The newest entry.
    pub fn last(&self) -> Option<Entry<'_>> {
        self.nodes.last()?.entries().last()
    }

    /// The entry of an ID.
    pub fn get(&self, id: Id) -> Option<Entry<'_>> {
        let node = self.nodes.find(|base| *base <= id)?;
        node.entries().find(|entry| entry.id >= id).filter(|entry| entry.id == id)
    }

    /// Whether there is an entry with a greater ID.
    pub fn has_after(&self, id: Id) -> bool {
        let has = |node: &Node| node.newest > id && node.entries().any(|entry| entry.id > id);
        self.nodes.last().is_some_and(has)
    }

    /// The entries from an ID on.
    pub fn from(&self, id: Id) -> impl Iterator<Item = Entry<'_>> {
        let nodes = self.nodes.walk_where(|base| *base <= id);
        nodes.flat_map(Node::entries).skip_while(move |entry| entry.id < id)
    }

    /// The entries up to an ID, the newest first.
    pub fn back_from(&self, id: Id) -> impl Iterator<Item = Entry<'_>> {
        let mut nodes = self.nodes.walk_where(|base| *base <= id);
        nodes.next();
        std::iter::from_fn(move || nodes.back()).flat_map(move |node| {
            node.entries().take_while(|entry| entry.id <= id).collect::<Vec<_>>().into_iter().rev()
        })
    }

    /// How many entries have smaller IDs.
    pub(crate) fn rank(&self, id: Id) -> usize {
        let Some((ahead, node)) = self.nodes.descend(|base| *base <= id) else { return 0 };
        ahead + node.entries().take_while(|entry| entry.id < id).count()
    }

    /// Whether XDEL may have left a gap from this ID on.
    pub fn has_gaps_from(&self, id: Id) -> bool {
        !self.is_empty() && self.max_deleted != Id::MIN && id <= self.max_deleted
    }

    /// Returns the number of entries ever added up to an ID, where Redis can compute it.
    pub fn added_through(&self, id: Id) -> Option<u64> {
        if self.added == 0 || self.is_empty() && id <= self.last_id {
            return Some(self.added);
        }
        if id > self.last_id || id != Id::MIN && id < self.max_deleted {
            return None;
        }
        let (first, gone) = (self.first_id(), self.added.wrapping_sub(self.len() as u64));
        if id == self.last_id {
            return Some(self.added);
        }
        if id > first || self.has_gaps_from(first) {
            return None;
        }
        Some(gone.wrapping_add(u64::from(id == first)))
    }

    /// How many of the oldest entries are not to be kept.
    pub fn excess(&self, keep: TrimStrategy) -> usize {
        match keep {
            TrimStrategy::MaxLen(count) => self.len().saturating_sub(count),
            TrimStrategy::MinId(id) => self.rank(id),
        }
    }

    /// Like `excess`, in whole nodes and at most `most`.
    pub fn excess_in_nodes(&self, keep: TrimStrategy, most: usize) -> usize {
        let mut excess = 0;
        for node in self.nodes.chunks() {
            let goes = match keep {
                TrimStrategy::MaxLen(count) => self.len() - excess - node.len() >= count,
                TrimStrategy::MinId(id) => node.newest < id,
            };
            if !goes || excess + node.len() > most {
                break;
            }
            excess += node.len();
        }
        excess
    }
}

/// Trimming that depends on each entry.
impl Log {
    /// The entries to trim if only those may go for which `may_go` holds, up to ID `last`. Like
    /// Redis, it takes whole nodes into account for `most`, and ends with the first node of which a
    /// part is to be kept.
    pub fn excess_where(
        &self,
        keep: TrimStrategy,
        most: usize,
        last: Id,
        may_go: impl Fn(Id) -> bool,
    ) -> Vec<Id> {
        let mut ids = Vec::new();
        for node in self.nodes.chunks().take_while(|node| node.mark() <= last) {
            let is_whole = match keep {
                TrimStrategy::MaxLen(count) => self.len() - ids.len() - node.len() >= count,
                TrimStrategy::MinId(id) => node.newest < id,
            };
            if ids.len() + node.len() > most {
                break;
            }
            for entry in node.entries() {
                match keep {
                    TrimStrategy::MaxLen(count) if self.len() - ids.len() <= count => return ids,
                    TrimStrategy::MinId(id) if entry.id >= id => return ids,
                    _ => ids.extend(may_go(entry.id).then_some(entry.id)),
                }
            }
            if !is_whole {
                break;
            }
        }
        ids
    }
}

/// Changing.
impl Log {
    /// Adds an entry after [`Log::last_id`]; `words` are fields and values in turn.
    pub fn push(&mut self, id: Id, words: &[&[u8]], limits: NodeLimits) {
        (self.last_id, self.added) = (id, self.added.wrapping_add(1));
        let bytes = words.iter().map(|word| word.len()).sum();
        // Most streams stay short: they get little more than they need.
        let spare = self.nodes.footprint() / 32;
        match self.nodes.last() {
            Some(node) if !node.is_full(bytes, limits) => {
                self.nodes.edit_last(|node| (node.push(id, words, spare), Change::Kept));
                return;
            }
            Some(node) if node.spare() > 0 => {
                self.nodes.edit_last(|node| (node.seal(), Change::Kept));
            }
            _ => {}
        }
        let mut node = Node::new(id, words.iter().step_by(2).map(|field| Element::of(field)));
        node.push(id, words, 0);
        self.push_node(node);
    }

    /// Adds a node whose entries come after all others.
    pub(crate) fn push_node(&mut self, mut node: Node) {
        node.seal();
        self.nodes.push_back(node);
        self.node_count += 1;
    }

    /// Moves one node for defragmentation. Returns the rank at which to continue.
    pub(crate) fn defrag(&mut self, rank: u64, counts: &mut DefragCounts) -> Option<u64> {
        self.nodes.defrag(rank, counts)
    }

    /// Removes an entry; whether it was there.
    pub fn delete(&mut self, id: Id) -> bool {
        let existed = self.trim_one(id);
        if existed {
            self.max_deleted = self.max_deleted.max(id);
        }
        existed
    }

    /// Like [`Log::delete`], but as trimming does, without changing [`Log::max_deleted`].
    pub fn trim_one(&mut self, id: Id) -> bool {
        let Some((ahead, node)) = self.nodes.descend(|base| *base <= id) else { return false };
        let Some(at) = node.entries().position(|entry| entry.id == id) else { return false };
        self.node_count -= usize::from(node.len() == 1);
        self.nodes.remove(ahead + at..ahead + at + 1);
        true
    }

    /// Removes the `count` oldest entries.
    pub fn trim(&mut self, count: usize) {
        let whole = |left: &mut usize, node: &Node| left.checked_sub(node.len()).map(|n| *left = n);
        self.node_count -= self.nodes.chunks().scan(count, whole).count();
        self.nodes.remove(0..count);
    }
}
