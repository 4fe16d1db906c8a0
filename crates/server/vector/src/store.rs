//! The vectors of an index, and the IDs that own them.
//!
//! Equal vectors share one *node*. Otherwise a few hundred copies would fill each other's links and
//! cut themselves off from the graph. A node in the graph outlives its last owner for a while, so
//! rewriting a document with the same vector causes no work.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::sync::Arc;

use smallvec::SmallVec;
use twox_hash::XxHash3_64;

use crate::space::{Point, Space};

/// About the memory of an entry in a `BTreeMap<u64, u32>` whose nodes are two thirds full.
const HASH_ENTRY_SIZE: usize = 20;
/// About the memory for a vector in the lists of its ID and of its node's owners.
const OWNER_SIZE: usize = 8;

#[derive(Debug)]
pub(crate) struct Store {
    pub(crate) space: Space,
    nodes: Vec<Node>,
    free: Vec<u32>,
    /// The nodes that are not in the graph. In a FLAT index, those are all nodes.
    buffer: Vec<u32>,
    /// If two different vectors have the same hash, only the first is here.
    by_hash: BTreeMap<u64, u32>,
    by_id: Vec<SmallVec<u32, 2>>,
    len: usize,
    /// The nodes in the graph.
    linked: usize,
    /// The nodes in the graph that have no owner.
    unowned: usize,
}

#[derive(Debug, Default)]
struct Node {
    bytes: Arc<[u8]>,
    squared_length: f64,
    owners: Owners,
    state: State,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum State {
    #[default]
    Free,
    /// At this position in the buffer.
    Buffered(u32),
    Linked,
    /// In the graph, but it gets no new owner or link, and the current sweep will free it.
    Doomed,
}

#[derive(Debug, Default)]
enum Owners {
    #[default]
    None,
    One(u32),
    Many(BTreeSet<u32>),
}

impl Store {
    pub(crate) fn new(space: Space) -> Store {
        Store {
            space,
            nodes: Vec::new(),
            free: Vec::new(),
            buffer: Vec::new(),
            by_hash: BTreeMap::new(),
            by_id: Vec::new(),
            len: 0,
            linked: 0,
            unowned: 0,
        }
    }

    /// Returns the number of vectors that were added and not removed.
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    /// Returns the bound below which all nodes are numbered.
    pub(crate) fn node_bound(&self) -> u32 {
        self.nodes.len() as u32
    }

    pub(crate) fn linked(&self) -> usize {
        self.linked
    }

    pub(crate) fn unowned(&self) -> usize {
        self.unowned
    }

    pub(crate) fn buffer(&self) -> &[u32] {
        &self.buffer
    }

    pub(crate) fn footprint(&self) -> usize {
        self.nodes.capacity() * size_of::<Node>()
            + (self.free.capacity() + self.buffer.capacity()) * size_of::<u32>()
            + self.by_hash.len() * HASH_ENTRY_SIZE
            + self.by_id.capacity() * size_of::<SmallVec<u32, 2>>()
            + self.len * OWNER_SIZE
            + self.unowned * self.space.vector_size()
    }

    pub(crate) fn state(&self, node: u32) -> State {
        self.nodes[node as usize].state
    }

    pub(crate) fn point(&self, node: u32) -> Point<'_> {
        let node = &self.nodes[node as usize];
        Point { bytes: &node.bytes, squared_length: node.squared_length }
    }

    pub(crate) fn has_owner(&self, node: u32) -> bool {
        !matches!(self.nodes[node as usize].owners, Owners::None)
    }

    /// Iterates in ascending order.
    pub(crate) fn owners(&self, node: u32) -> impl Iterator<Item = u32> {
        let (one, many) = match &self.nodes[node as usize].owners {
            Owners::None => (None, Default::default()),
            Owners::One(id) => (Some(*id), Default::default()),
            Owners::Many(ids) => (None, ids.iter()),
        };
        one.into_iter().chain(many.copied())
    }

    pub(crate) fn nodes_of(&self, id: u32) -> &[u32] {
        self.by_id.get(id as usize).map_or(&[], |nodes| nodes)
    }

    pub(crate) fn add(&mut self, id: u32, bytes: Arc<[u8]>, squared_length: f64) {
        let hash = XxHash3_64::oneshot(&bytes);
        let equal = self.by_hash.get(&hash).filter(|&&node| self.point(node).bytes == &bytes[..]);
        let number = equal.copied().unwrap_or_else(|| self.allocate(hash));
        let node = &mut self.nodes[number as usize];
        if node.state == State::Linked && matches!(node.owners, Owners::None) {
            self.unowned -= 1;
        }
        // The newest copy is the one most likely to stay shared with a document.
        node.bytes = bytes;
        node.squared_length = squared_length;
        node.owners.insert(id);
        if self.by_id.len() <= id as usize {
            self.by_id.resize_with(id as usize + 1, SmallVec::new);
        }
        self.by_id[id as usize].push(number);
        self.len += 1;
    }

    fn allocate(&mut self, hash: u64) -> u32 {
        let node = self.free.pop().unwrap_or_else(|| {
            self.nodes.push(Node::default());
            self.node_bound() - 1
        });
        self.by_hash.entry(hash).or_insert(node);
        self.set_state(node, State::Buffered(self.buffer.len() as u32));
        node
    }

    pub(crate) fn remove(&mut self, id: u32) {
        let Some(nodes) = self.by_id.get_mut(id as usize).map(mem::take) else { return };
        self.len -= nodes.len();
        for node in nodes {
            if !self.nodes[node as usize].owners.remove(id) || self.has_owner(node) {
                continue;
            }
            if self.state(node) == State::Linked {
                self.unowned += 1;
            } else {
                self.set_state(node, State::Free);
            }
        }
    }

    /// Moves a node from the graph back to the buffer, or frees it if it has no owner.
    pub(crate) fn unlink(&mut self, node: u32) {
        let buffered = State::Buffered(self.buffer.len() as u32);
        self.set_state(node, if self.has_owner(node) { buffered } else { State::Free });
    }

    pub(crate) fn set_state(&mut self, node: u32, state: State) {
        let is_unowned = usize::from(!self.has_owner(node));
        match mem::replace(&mut self.nodes[node as usize].state, state) {
            State::Free => {}
            State::Buffered(position) => {
                self.buffer.swap_remove(position as usize);
                if let Some(&moved) = self.buffer.get(position as usize) {
                    self.nodes[moved as usize].state = State::Buffered(position);
                }
            }
            State::Linked | State::Doomed => {
                self.linked -= 1;
                self.unowned -= is_unowned;
            }
        }
        if matches!(state, State::Doomed | State::Free) {
            let hash = XxHash3_64::oneshot(self.point(node).bytes);
            if self.by_hash.get(&hash) == Some(&node) {
                self.by_hash.remove(&hash);
            }
        }
        match state {
            State::Free => {
                self.nodes[node as usize] = Node::default();
                self.free.push(node);
            }
            State::Buffered(_) => self.buffer.push(node),
            State::Linked | State::Doomed => {
                self.linked += 1;
                self.unowned += is_unowned;
            }
        }
    }
}

impl Owners {
    fn insert(&mut self, id: u32) {
        match self {
            Owners::None => *self = Owners::One(id),
            Owners::One(other) => *self = Owners::Many([*other, id].into()),
            Owners::Many(ids) => drop(ids.insert(id)),
        }
    }

    /// Returns whether the ID was an owner. It may have added the same vector twice.
    fn remove(&mut self, id: u32) -> bool {
        let (was_owner, is_empty) = match self {
            Owners::None => (false, true),
            Owners::One(only) => (*only == id, *only == id),
            Owners::Many(ids) => (ids.remove(&id), ids.is_empty()),
        };
        if is_empty {
            *self = Owners::None;
        }
        was_owner
    }
}
