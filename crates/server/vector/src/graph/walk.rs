//! Follows the links of the graph towards a vector.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use super::Graph;
use super::prefetch::prefetch;
use crate::quantised;
use crate::space::Point;
use crate::store::Store;

/// The vector that a walk looks for.
#[derive(Clone, Copy)]
pub(crate) struct Probe<'p> {
    pub(crate) point: Point<'p>,
    pub(crate) code: &'p [u8],
    /// Whether to compute every distance from the vectors themselves.
    pub(crate) is_exact: bool,
}

/// Which nodes a walk keeps: all within `radius`, and the `ef` nearest outside it.
#[derive(Clone, Copy)]
pub(crate) struct Beam {
    pub(crate) ef: usize,
    pub(crate) radius: f64,
}

impl Beam {
    pub(crate) fn nearest(ef: usize) -> Beam {
        Beam { ef, radius: f64::NEG_INFINITY }
    }
}

/// Decides whether a node may be a result, and adds its own steps to the second argument. A walk
/// passes through the other nodes.
pub(crate) type Accepts<'f> = &'f dyn Fn(u32, &mut u64) -> bool;

/// A node and its distance, in one integer that is ordered by the distance.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Candidate(i64);

impl Candidate {
    fn new(distance: f64, node: u32) -> Candidate {
        let ordered = flip_negative((distance as f32).to_bits().cast_signed());
        Candidate(i64::from(ordered) << 32 | i64::from(node))
    }

    pub(crate) fn node(self) -> u32 {
        self.0 as u32
    }

    pub(crate) fn distance(self) -> f64 {
        f32::from_bits(flip_negative((self.0 >> 32) as i32).cast_unsigned()).into()
    }
}

/// The bits of negative floats are in descending order. This function is its own inverse.
fn flip_negative(bits: i32) -> i32 {
    if bits < 0 { bits ^ i32::MAX } else { bits }
}

pub(super) struct Walk<'w> {
    graph: &'w Graph,
    store: &'w Store,
    probe: Probe<'w>,
    /// The steps taken so far.
    pub(super) steps: u64,
}

impl<'w> Walk<'w> {
    pub(super) fn new(graph: &'w Graph, store: &'w Store, probe: Probe<'w>) -> Self {
        Walk { graph, store, probe, steps: 0 }
    }

    pub(super) fn measure(&mut self, node: u32) -> Candidate {
        let space = &self.store.space;
        if !self.probe.is_exact {
            self.steps += quantised::estimate_steps(space);
            let estimate = quantised::estimate(space, self.probe.code, self.graph.codes.get(node));
            if let Some(distance) = estimate {
                return Candidate::new(distance, node);
            }
        }
        self.steps += space.distance_steps();
        Candidate::new(space.distance(self.probe.point, self.store.point(node)), node)
    }

    /// Goes greedily from the entry node down to `layer`. Returns where to start in that layer.
    pub(super) fn descend(&mut self, layer: usize) -> Option<Candidate> {
        let layers = &self.graph.layers;
        let mut nearest = self.measure(self.graph.entry?);
        for upper in (layer + 1..=layers.top(nearest.node())).rev() {
            loop {
                let links = layers.links(nearest.node(), upper);
                self.prefetch(links);
                match links.iter().map(|&link| self.measure(link)).min() {
                    Some(next) if next < nearest => nearest = next,
                    _ => break,
                }
            }
        }
        Some(nearest)
    }

    /// Searches one layer, always continuing from the nearest node that has not been expanded.
    /// Returns the sorted results, and false if it stopped early because of `max_steps`.
    pub(super) fn explore(
        &mut self,
        layer: usize,
        starts: &[Candidate],
        beam: Beam,
        max_steps: u64,
        accepts: Accepts<'_>,
    ) -> (Vec<Candidate>, bool) {
        let mut visited = Visited::new(self.store.node_bound());
        self.steps += visited.0.len() as u64 / 128;
        let mut found = Found::new(beam);
        for &start in starts {
            visited.insert(start.node());
            found.admit(start, accepts(start.node(), &mut self.steps));
        }
        let mut unvisited = Vec::with_capacity(self.graph.layers.max_links(layer));
        while self.steps <= max_steps
            && let Some(next) = found.next_to_expand()
        {
            let links = self.graph.layers.links(next, layer);
            self.steps += 4 + links.len() as u64 / 8;
            unvisited.clear();
            unvisited.extend(links.iter().filter(|&&link| visited.insert(link)));
            self.prefetch(&unvisited);
            for &node in &unvisited {
                let candidate = self.measure(node);
                if found.is_promising(candidate) {
                    if layer == 0 {
                        prefetch(self.store.space.simd, self.graph.layers.lowest_row(node));
                    }
                    found.admit(candidate, accepts(node, &mut self.steps));
                }
            }
        }
        (found.into_sorted(), self.steps <= max_steps)
    }

    /// Starts to load the codes, so that the CPU waits for all of them at once.
    fn prefetch(&self, nodes: &[u32]) {
        for &node in nodes {
            prefetch(self.store.space.simd, self.graph.codes.get(node));
        }
    }
}

/// The nodes that a walk has kept.
struct Found {
    beam: Beam,
    unexpanded: BinaryHeap<Reverse<Candidate>>,
    inside: Vec<Candidate>,
    outside: BinaryHeap<Candidate>,
}

impl Found {
    fn new(beam: Beam) -> Found {
        let unexpanded = BinaryHeap::with_capacity(4 * beam.ef);
        let outside = BinaryHeap::with_capacity(beam.ef + 1);
        Found { beam, unexpanded, inside: Vec::new(), outside }
    }

    fn is_promising(&self, candidate: Candidate) -> bool {
        self.outside.len() < self.beam.ef || self.outside.peek() >= Some(&candidate)
    }

    fn admit(&mut self, candidate: Candidate, is_result: bool) {
        self.unexpanded.push(Reverse(candidate));
        if is_result && candidate.distance() < self.beam.radius {
            self.inside.push(candidate);
        } else if is_result {
            self.outside.push(candidate);
            if self.outside.len() > self.beam.ef {
                self.outside.pop();
            }
        }
    }

    fn next_to_expand(&mut self) -> Option<u32> {
        let Reverse(nearest) = self.unexpanded.pop()?;
        self.is_promising(nearest).then(|| nearest.node())
    }

    fn into_sorted(mut self) -> Vec<Candidate> {
        self.inside.extend(self.outside);
        self.inside.sort_unstable();
        self.inside
    }
}

/// A bit for each node.
struct Visited(Vec<u64>);

impl Visited {
    fn new(node_bound: u32) -> Visited {
        Visited(vec![0; (node_bound as usize).div_ceil(64)])
    }

    /// Returns whether the node is new.
    fn insert(&mut self, node: u32) -> bool {
        let (word, bit) = (&mut self.0[node as usize / 64], 1 << (node % 64));
        let is_new = *word & bit == 0;
        *word |= bit;
        is_new
    }
}
