//! Chooses links, for a new node and for one whose neighbours are doomed. Each function returns or
//! adds up its steps. No function creates a link to a doomed node.

use super::Graph;
use super::walk::{Beam, Candidate, Walk};
use crate::quantised;
use crate::store::{State, Store};

const MAX_LAYER: usize = 16;

impl Graph {
    /// Moves a node from the buffer into the graph.
    pub(super) fn insert(&mut self, store: &mut Store, node: u32) -> u64 {
        let code = quantised::encode(&store.space, store.point(node));
        self.codes.get_mut(node).copy_from_slice(&code);
        let top = self.random_top_layer();
        self.layers.reset(node, top);
        store.set_state(node, State::Linked);
        let steps = quantised::encode_steps(&store.space) + self.connect(store, node);
        self.entry = self.higher(self.entry, node);
        self.offer_as_next_entry(node);
        steps
    }

    /// Returns whichever node reaches the higher layer, or `current` if they are equal.
    pub(super) fn higher(&self, current: Option<u32>, node: u32) -> Option<u32> {
        current.filter(|&current| self.layers.top(current) >= self.layers.top(node)).or(Some(node))
    }

    /// Draws from SplitMix64.
    fn random_top_layer(&mut self) -> usize {
        self.random_state = self.random_state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut random = self.random_state;
        random = (random ^ random >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        random = (random ^ random >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        random ^= random >> 31;
        let layer = (u64::MAX / random.max(1)).ilog(self.layers.m() as u64);
        (layer as usize).min(MAX_LAYER)
    }

    /// Searches for the neighbours of a node in each of its layers, and links it with them.
    fn connect(&mut self, store: &Store, node: u32) -> u64 {
        let Some(entry) = self.entry else { return 0 };
        let top = self.layers.top(node).min(self.layers.top(entry));
        let accepts = |other, _: &mut u64| {
            other != node && (self.sweep.is_none() || store.state(other) != State::Doomed)
        };
        let mut walk = Walk::new(self, store, self.probe(store, node));
        let mut starts = Vec::from_iter(walk.descend(top));
        let mut found = Vec::new();
        for layer in (0..=top).rev() {
            let beam = Beam::nearest(self.ef_construction);
            let (candidates, _) = walk.explore(layer, &starts, beam, u64::MAX, &accepts);
            if !candidates.is_empty() {
                starts.clone_from(&candidates);
            }
            found.push((layer, candidates));
        }
        let mut steps = walk.steps;
        for (layer, candidates) in found {
            let mut links = Vec::new();
            self.add_diverse(store, &candidates, &mut links, self.layers.m(), &mut steps);
            self.link_both_ways(store, node, layer, &links, 0, &mut steps);
        }
        steps
    }

    /// Replaces the links of a node that lead to doomed nodes.
    pub(super) fn repair(&mut self, store: &Store, node: u32) -> u64 {
        let is_doomed = |link: &u32| store.state(*link) == State::Doomed;
        let (mut steps, mut is_cut_off) = (0, false);
        for layer in 0..=self.layers.top(node) {
            let old = self.layers.links(node, layer);
            steps += 1 + old.len() as u64 / 2;
            if !old.iter().any(is_doomed) {
                continue;
            }
            let (lost, mut links): (Vec<u32>, Vec<u32>) = old.iter().copied().partition(is_doomed);
            let mut around: Vec<u32> =
                lost.iter().flat_map(|&lost| self.layers.links(lost, layer)).copied().collect();
            steps += around.len() as u64;
            around.sort_unstable();
            around.dedup();
            around.retain(|other| *other != node && !is_doomed(other) && !links.contains(other));
            let candidates = self.sort_by_distance(store, node, &around, &mut steps);
            let kept = links.len();
            self.add_diverse(store, &candidates, &mut links, old.len(), &mut steps);
            self.link_both_ways(store, node, layer, &links, kept, &mut steps);
            is_cut_off |= kept <= lost.len();
        }
        // If much of its surroundings is gone, the node's best neighbours may be many links away.
        if is_cut_off { steps + self.connect(store, node) } else { steps }
    }

    /// Adds sorted candidates to `links`, up to `max_links`. It skips a candidate that is nearer to
    /// a linked node than to the node itself, so that the links point in different directions.
    fn add_diverse(
        &self,
        store: &Store,
        candidates: &[Candidate],
        links: &mut Vec<u32>,
        max_links: usize,
        steps: &mut u64,
    ) {
        for candidate in candidates {
            if links.len() >= max_links {
                break;
            }
            let mut walk = Walk::new(self, store, self.probe(store, candidate.node()));
            if links.iter().all(|&link| walk.measure(link).distance() >= candidate.distance()) {
                links.push(candidate.node());
            }
            *steps += walk.steps;
        }
    }

    /// Sets the links of a node, and adds a link back from each after the first `kept`.
    fn link_both_ways(
        &mut self,
        store: &Store,
        node: u32,
        layer: usize,
        links: &[u32],
        kept: usize,
        steps: &mut u64,
    ) {
        self.layers.set_links(node, layer, links);
        for &neighbour in &links[kept..] {
            self.add_link(store, neighbour, layer, node, steps);
        }
    }

    /// If the list of `node` is full, the links are chosen again from the old ones and the new one.
    fn add_link(&mut self, store: &Store, node: u32, layer: usize, new: u32, steps: &mut u64) {
        let old = self.layers.links(node, layer);
        *steps += 4;
        if old.contains(&new) {
            return;
        }
        let mut links = [old, &[new]].concat();
        let max_links = self.layers.max_links(layer);
        if links.len() > max_links {
            let candidates = self.sort_by_distance(store, node, &links, steps);
            links.clear();
            self.add_diverse(store, &candidates, &mut links, max_links, steps);
        }
        self.layers.set_links(node, layer, &links);
    }

    fn sort_by_distance(
        &self,
        store: &Store,
        node: u32,
        others: &[u32],
        steps: &mut u64,
    ) -> Vec<Candidate> {
        let mut walk = Walk::new(self, store, self.probe(store, node));
        let mut candidates: Vec<_> = others.iter().map(|&other| walk.measure(other)).collect();
        candidates.sort_unstable();
        *steps += walk.steps;
        candidates
    }
}
