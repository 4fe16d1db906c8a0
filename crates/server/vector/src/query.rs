//! One search. The graph proposes candidates, and exact distances decide among them and the buffer.

use crate::best::Best;
use crate::graph::{Beam, Candidate, Graph, Probe};
use crate::space::Point;
use crate::store::Store;
use crate::{Error, Neighbour, quantised, spend};

/// A scan of this many nodes is about as quick as a search of the graph, and is exact.
const MAX_SCANNED: usize = 128;

/// The candidates beyond `k` that a search keeps, because estimates swap close neighbours.
const SPARE_CANDIDATES: usize = 4;

/// The candidates outside its radius that a range search explores.
const RANGE_EF: usize = 32;

/// The steps to sort a result.
const RESULT_STEPS: u64 = 2;

pub(crate) struct Query<'q> {
    store: &'q Store,
    point: Point<'q>,
    k: usize,
    radius: f64,
    allowed: Option<&'q dyn Fn(u32) -> bool>,
    steps: &'q mut u64,
    best: Best,
}

/// What the exact distances have shown about a list of candidates.
#[derive(PartialEq, Eq)]
enum Ranking {
    Complete,
    /// The candidates belong to fewer than `k` IDs.
    TooFew,
    /// The errors of the estimates are as large as the differences between the candidates.
    TooCoarse,
}

impl<'q> Query<'q> {
    pub(crate) fn new(
        store: &'q Store,
        vector: &'q [u8],
        k: usize,
        allowed: Option<&'q dyn Fn(u32) -> bool>,
        steps: &'q mut u64,
    ) -> Result<Self, Error> {
        let point = store.space.point(vector)?;
        Ok(Query { store, point, k, radius: f64::INFINITY, allowed, steps, best: Best::new(k) })
    }

    pub(crate) fn nearest(
        mut self,
        graph: Option<&Graph>,
        ef: usize,
    ) -> Result<Vec<Neighbour>, Error> {
        if self.k == 0 {
            return Ok(Vec::new());
        }
        let ef = ef.max(self.k.saturating_add(SPARE_CANDIDATES));
        let searched = match self.worth_searching(graph) {
            Some(graph) => self.search_graph(graph, ef)?,
            None => false,
        };
        self.finish(searched)
    }

    pub(crate) fn nearest_among(
        mut self,
        ids: &mut dyn Iterator<Item = u32>,
    ) -> Result<Vec<Neighbour>, Error> {
        for id in ids {
            spend(self.steps, 1)?;
            for &node in self.store.nodes_of(id) {
                let distance = self.distance(node)?;
                self.best.offer(Neighbour { id, distance });
            }
        }
        Ok(self.best.finish())
    }

    pub(crate) fn within(
        mut self,
        graph: Option<&Graph>,
        radius: f64,
        epsilon: f64,
    ) -> Result<Vec<Neighbour>, Error> {
        self.radius = radius;
        let Some(graph) = self.worth_searching(graph) else { return self.finish(false) };
        let code = self.encode()?;
        let probe = Probe { point: self.point, code: &code, is_exact: false };
        let beam = Beam { ef: RANGE_EF, radius: radius + radius.abs() * epsilon.max(0.0) };
        let Some(candidates) = self.candidates(graph, probe, beam)? else {
            return self.finish(false);
        };
        for candidate in candidates {
            self.offer(candidate.node())?;
        }
        self.finish(true)
    }

    fn worth_searching<'g>(&self, graph: Option<&'g Graph>) -> Option<&'g Graph> {
        let owned = self.store.linked() - self.store.unowned();
        graph.filter(|graph| graph.is_searchable() && owned > MAX_SCANNED)
    }

    /// Offers the near nodes of the graph. Returns false if only a scan can find `k` IDs.
    fn search_graph(&mut self, graph: &Graph, mut ef: usize) -> Result<bool, Error> {
        let code = self.encode()?;
        let mut probe = Probe { point: self.point, code: &code, is_exact: false };
        while ef < self.store.linked() / 2 {
            let candidates = self.candidates(graph, probe, Beam::nearest(ef))?;
            let Some(candidates) = candidates.filter(|found| found.len() == ef) else { break };
            match self.rank(&candidates)? {
                Ranking::TooFew => ef *= 4,
                Ranking::TooCoarse if !probe.is_exact => probe.is_exact = true,
                _ => return Ok(true),
            }
        }
        Ok(false)
    }

    fn encode(&mut self) -> Result<Vec<u8>, Error> {
        spend(self.steps, quantised::encode_steps(&self.store.space))?;
        Ok(quantised::encode(&self.store.space, self.point))
    }

    /// Returns `None` if the search has taken as long as a scan would, as it does with a filter
    /// that rejects everything near the query.
    fn candidates(
        &mut self,
        graph: &Graph,
        probe: Probe<'_>,
        beam: Beam,
    ) -> Result<Option<Vec<Candidate>>, Error> {
        let (store, allowed) = (self.store, self.allowed);
        let accepts = |node, spent: &mut u64| match allowed {
            None => store.unowned() == 0 || store.has_owner(node),
            Some(allowed) => store.owners(node).inspect(|_| *spent += 1).any(allowed),
        };
        let scan_steps = store.linked() as u64 * store.space.distance_steps();
        let (candidates, spent) =
            graph.search(store, probe, beam, scan_steps.min(*self.steps), &accepts);
        spend(self.steps, spent)?;
        Ok(candidates)
    }

    /// Offers the sorted candidates, until the rest are too far for an error to explain.
    fn rank(&mut self, candidates: &[Candidate]) -> Result<Ranking, Error> {
        let (mut largest_error, mut kth_distance) = (0.0, None);
        for (position, candidate) in candidates.iter().enumerate() {
            if position == self.k {
                kth_distance = self.best.cut();
            }
            if kth_distance.is_some_and(|kth| candidate.distance() - 3.0 * largest_error > kth) {
                return Ok(Ranking::Complete);
            }
            if let Some(distance) = self.offer(candidate.node())? {
                largest_error = (distance - candidate.distance()).abs().max(largest_error);
            }
        }
        let spread = candidates[candidates.len() - 1].distance() - candidates[0].distance();
        Ok(match self.best.cut() {
            None => Ranking::TooFew,
            Some(_) if 2.0 * largest_error > spread => Ranking::TooCoarse,
            Some(_) => Ranking::Complete,
        })
    }

    /// Offers the buffer, and also the nodes of the graph unless it was searched.
    fn finish(mut self, searched_graph: bool) -> Result<Vec<Neighbour>, Error> {
        if searched_graph || self.store.linked() == 0 {
            for &node in self.store.buffer() {
                self.offer(node)?;
            }
        } else {
            for node in 0..self.store.node_bound() {
                self.offer(node)?;
            }
        }
        Ok(self.best.finish())
    }

    /// Offers the allowed owners of a node. Returns its distance if it has any.
    fn offer(&mut self, node: u32) -> Result<Option<f64>, Error> {
        spend(self.steps, 1)?;
        let (mut known, mut offered) = (None, 0);
        for id in self.store.owners(node) {
            if self.allowed.is_some_and(|allowed| !allowed(id)) {
                spend(self.steps, 1)?;
                continue;
            }
            let distance = match known {
                Some(distance) => distance,
                None => *known.insert(self.distance(node)?),
            };
            // Owners are in ascending order, so those after the first `k` lose the tie.
            if offered == self.k || !(..=self.radius).contains(&distance) {
                break;
            }
            spend(self.steps, RESULT_STEPS)?;
            self.best.offer(Neighbour { id, distance });
            offered += 1;
        }
        Ok(known)
    }

    fn distance(&mut self, node: u32) -> Result<f64, Error> {
        spend(self.steps, self.store.space.distance_steps())?;
        Ok(self.store.space.distance(self.point, self.store.point(node)))
    }
}
