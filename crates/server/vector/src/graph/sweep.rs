//! Reclaims the nodes that have lost their owners.
//!
//! A node does not know which nodes link to it, so removing one takes a pass over the whole graph.
//! Searches therefore pass through such nodes until there are enough to make a pass worth its cost.

use super::Graph;
use crate::store::{State, Store};

/// A sweep starts when more than one in this many nodes has no owner.
const UNOWNED_RATIO: usize = 8;

/// The graph is rebuilt when fewer than one in this many nodes has an owner.
const OWNED_RATIO: usize = 5;

#[derive(Clone, Copy, Debug)]
pub(super) struct Sweep {
    pass: Pass,
    next_node: u32,
    /// The highest node seen that will survive, in case the entry node does not.
    next_entry: Option<u32>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Pass {
    /// Dooms the nodes without an owner.
    Mark,
    /// Replaces the links to doomed nodes.
    Repair,
    /// Frees the doomed nodes, which no search can reach any more.
    Free,
    /// Moves all nodes back to the buffer, which is quicker than repairing around most of them.
    Dismantle,
}

impl Sweep {
    fn new(pass: Pass) -> Sweep {
        Sweep { pass, next_node: 0, next_entry: None }
    }

    pub(super) fn is_due(store: &Store) -> bool {
        store.unowned() * UNOWNED_RATIO > store.linked()
    }

    pub(super) fn is_dismantling(self) -> bool {
        self.pass == Pass::Dismantle
    }
}

impl Graph {
    pub(super) fn start_sweep_if_due(&mut self, store: &Store) {
        let is_mostly_unowned = (store.linked() - store.unowned()) * OWNED_RATIO < store.linked();
        if is_mostly_unowned && !self.sweep.is_some_and(Sweep::is_dismantling) {
            self.entry = None;
            self.sweep = Some(Sweep::new(Pass::Dismantle));
        } else if self.sweep.is_none() && Sweep::is_due(store) {
            self.sweep = Some(Sweep::new(Pass::Mark));
        }
    }

    /// Handles the next node of the current pass, and returns the steps that it took.
    pub(super) fn continue_sweep(&mut self, store: &mut Store) -> u64 {
        let sweep = self.sweep.as_mut().expect("the caller has checked for a sweep");
        let node = sweep.next_node;
        if node == store.node_bound() {
            self.finish_pass(store);
            return 1;
        }
        sweep.next_node += 1;
        match (sweep.pass, store.state(node)) {
            (Pass::Mark, State::Linked) if !store.has_owner(node) => {
                store.set_state(node, State::Doomed);
            }
            (Pass::Repair, State::Linked) => {
                self.offer_as_next_entry(node);
                return self.repair(store, node);
            }
            (Pass::Free, State::Doomed) | (Pass::Dismantle, State::Linked | State::Doomed) => {
                self.layers.reset(node, 0);
                store.unlink(node);
            }
            _ => return 1,
        }
        // The store hashes the vector to find its entry.
        8 + store.space.distance_steps()
    }

    fn finish_pass(&mut self, store: &Store) {
        let Some(sweep) = self.sweep else { return };
        self.sweep = match sweep.pass {
            Pass::Mark => Some(Sweep::new(Pass::Repair)),
            Pass::Repair => {
                let survivor = self.entry.filter(|&entry| store.state(entry) != State::Doomed);
                self.entry = survivor.or(sweep.next_entry);
                Some(Sweep::new(Pass::Free))
            }
            Pass::Free | Pass::Dismantle => None,
        };
    }

    pub(super) fn offer_as_next_entry(&mut self, node: u32) {
        if let Some(sweep) = self.sweep {
            self.sweep = Some(Sweep { next_entry: self.higher(sweep.next_entry, node), ..sweep });
        }
    }
}
