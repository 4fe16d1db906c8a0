//! The index: a store of vectors and, for HNSW, a graph over them.

use std::sync::Arc;

use crate::graph::Graph;
use crate::query::Query;
use crate::space::Space;
use crate::store::Store;
use crate::{Algorithm, Error, Neighbour, Options};

/// An index of vectors, each of which belongs to an ID.
///
/// A search takes `steps`, a remaining budget that it decreases. Its results are in ascending order
/// of distance and then of ID, and have each ID once. Their distances are always exact.
#[derive(Debug)]
pub struct Index {
    store: Store,
    graph: Option<Graph>,
}

impl Index {
    /// Creates an empty index. `seed` decides the layers of the graph's nodes.
    pub fn new(options: Options, seed: u64) -> Index {
        let space = Space::new(options);
        let graph = match options.algorithm {
            Algorithm::Flat => None,
            Algorithm::Hnsw { m, ef_construction } => {
                Some(Graph::new(&space, m, ef_construction, seed))
            }
        };
        Index { store: Store::new(space), graph }
    }

    /// Checks that a vector may be added or searched for.
    pub fn check(&self, vector: &[u8]) -> Result<(), Error> {
        self.store.space.point(vector).map(drop)
    }

    /// Adds a little-endian vector, which searches see at once. It waits in a buffer until
    /// [`Index::maintain`] inserts it into the graph.
    ///
    /// An ID may have several vectors. The index has a table as long as the largest ID.
    pub fn add(&mut self, id: u32, vector: Arc<[u8]>) -> Result<(), Error> {
        let squared_length = self.store.space.point(&vector)?.squared_length;
        self.store.add(id, vector, squared_length);
        if let Some(graph) = &mut self.graph {
            graph.grow_to(self.store.node_bound());
        }
        Ok(())
    }

    /// Removes all vectors of an ID, which may then be used again.
    pub fn remove(&mut self, id: u32) {
        self.store.remove(id);
        self.shrink_if_empty();
    }

    /// Inserts buffered vectors into the graph and reclaims removed ones, for about `steps` and at
    /// least one vector. Returns whether work remains.
    pub fn maintain(&mut self, steps: u64) -> bool {
        if let Some(graph) = &mut self.graph {
            graph.maintain(&mut self.store, steps);
        }
        self.shrink_if_empty();
        self.has_work()
    }

    /// Tables keep their largest size while any node is in use.
    fn shrink_if_empty(&mut self) {
        if self.store.len() == 0 && self.store.linked() == 0 {
            self.store = Store::new(self.store.space);
            if let Some(graph) = &mut self.graph {
                graph.clear(&self.store.space);
            }
        }
    }

    /// Returns whether [`Index::maintain`] has anything to do.
    pub fn has_work(&self) -> bool {
        self.graph.as_ref().is_some_and(|graph| graph.has_work(&self.store))
    }

    /// Returns `k` near IDs among those that are `allowed`, or all of those if they are fewer. A
    /// larger `ef` makes HNSW slower, and more likely to find the nearest.
    pub fn nearest(
        &self,
        query: &[u8],
        k: usize,
        ef: usize,
        allowed: Option<&dyn Fn(u32) -> bool>,
        steps: &mut u64,
    ) -> Result<Vec<Neighbour>, Error> {
        Query::new(&self.store, query, k, allowed, steps)?.nearest(self.graph.as_ref(), ef)
    }

    /// Returns exactly the `k` nearest of `ids`. This is quicker than [`Index::nearest`] with a
    /// filter that allows few IDs.
    pub fn nearest_among(
        &self,
        query: &[u8],
        k: usize,
        ids: &mut dyn Iterator<Item = u32>,
        steps: &mut u64,
    ) -> Result<Vec<Neighbour>, Error> {
        Query::new(&self.store, query, k, None, steps)?.nearest_among(ids)
    }

    /// Returns the IDs whose distance is at most `radius`. HNSW explores the graph as far as
    /// `radius * (1 + epsilon)`, so a larger `epsilon` makes it miss fewer.
    pub fn within(
        &self,
        query: &[u8],
        radius: f64,
        epsilon: f64,
        steps: &mut u64,
    ) -> Result<Vec<Neighbour>, Error> {
        let query = Query::new(&self.store, query, usize::MAX, None, steps)?;
        query.within(self.graph.as_ref(), radius, epsilon)
    }

    /// Returns the number of vectors, which exceeds the number of IDs if an ID has several.
    pub fn len(&self) -> usize {
        self.store.len()
    }

    /// Returns whether the index has no vector.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the bytes of memory in constant time. It excludes the added vectors, which belong to
    /// the caller, but includes removed ones that the graph still holds.
    pub fn footprint(&self) -> usize {
        self.store.footprint() + self.graph.as_ref().map_or(0, Graph::footprint)
    }
}
