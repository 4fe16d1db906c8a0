//! A hierarchical navigable small-world graph (Malkov and Yashunin) over the nodes of a store.
//!
//! Every node is in layer 0, and one in `m` of the nodes of a layer is also in the next. A search
//! descends from the entry node to layer 0, and in each layer follows links towards the query.

mod layers;
mod linking;
mod prefetch;
mod rows;
mod sweep;
mod walk;

use self::layers::Layers;
use self::rows::Rows;
use self::sweep::Sweep;
use self::walk::{Accepts, Walk};
pub(crate) use self::walk::{Beam, Candidate, Probe};
use crate::quantised;
use crate::space::Space;
use crate::store::Store;

#[derive(Debug)]
pub(crate) struct Graph {
    layers: Layers,
    /// The [quantised] vector of each node.
    codes: Rows<u8>,
    /// A node in the highest layer. `None` while the graph is empty or is being dismantled.
    entry: Option<u32>,
    ef_construction: usize,
    random_state: u64,
    sweep: Option<Sweep>,
    /// The steps of insertions minus those of the sweep, while both have work.
    insertion_lead: i64,
}

impl Graph {
    pub(crate) fn new(space: &Space, m: usize, ef_construction: usize, seed: u64) -> Graph {
        let m = m.clamp(2, 512);
        Graph {
            layers: Layers::new(m),
            codes: Rows::new(quantised::code_size(space)),
            entry: None,
            ef_construction: ef_construction.clamp(m, 4096),
            random_state: seed,
            sweep: None,
            insertion_lead: 0,
        }
    }

    pub(crate) fn clear(&mut self, space: &Space) {
        *self = Graph::new(space, self.layers.m(), self.ef_construction, self.random_state);
    }

    /// Makes room for the nodes below `node_bound`.
    pub(crate) fn grow_to(&mut self, node_bound: u32) {
        self.layers.grow_to(node_bound);
        self.codes.grow_to(node_bound);
    }

    pub(crate) fn footprint(&self) -> usize {
        self.layers.footprint() + self.codes.footprint()
    }

    pub(crate) fn is_searchable(&self) -> bool {
        self.entry.is_some()
    }

    /// Returns the sorted candidates, or `None` after `max_steps`, and the steps that were taken.
    pub(crate) fn search(
        &self,
        store: &Store,
        probe: Probe<'_>,
        beam: Beam,
        max_steps: u64,
        accepts: Accepts<'_>,
    ) -> (Option<Vec<Candidate>>, u64) {
        let mut walk = Walk::new(self, store, probe);
        let candidates = walk.descend(0).and_then(|start| {
            let (candidates, is_complete) = walk.explore(0, &[start], beam, max_steps, accepts);
            is_complete.then_some(candidates)
        });
        (candidates, walk.steps)
    }

    pub(crate) fn has_work(&self, store: &Store) -> bool {
        !store.buffer().is_empty() || self.sweep.is_some() || Sweep::is_due(store)
    }

    /// Insertions and the sweep each get half of the steps, so that neither can starve the other.
    pub(crate) fn maintain(&mut self, store: &mut Store, steps: u64) {
        let mut spent = 0;
        while spent < steps.max(1) {
            self.start_sweep_if_due(store);
            let is_dismantling = self.sweep.is_some_and(Sweep::is_dismantling);
            let waiting = store.buffer().last().copied().filter(|_| !is_dismantling);
            let has_both = waiting.is_some() && self.sweep.is_some();
            let (cost, lead) = match (waiting, self.sweep) {
                (Some(node), sweep) if sweep.is_none() || self.insertion_lead <= 0 => {
                    (self.insert(store, node), 1)
                }
                (_, Some(_)) => (self.continue_sweep(store), -1),
                _ => return,
            };
            self.insertion_lead =
                if has_both { self.insertion_lead + lead * cost as i64 } else { 0 };
            spent += cost;
        }
    }

    fn probe<'p>(&'p self, store: &'p Store, node: u32) -> Probe<'p> {
        Probe { point: store.point(node), code: self.codes.get(node), is_exact: false }
    }
}
