//! Indexes of vectors for nearest-neighbour and range searches: FLAT and HNSW.
//!
//! The crate has no I/O, clock or randomness. The same calls with the same seed give the same
//! results on every CPU. Work is counted in *steps* of about 20 ns, so that the caller can bound
//! it. `docs/internals/vectors.md` describes the design.
#![forbid(unsafe_code)]

mod best;
mod element;
mod graph;
mod index;
mod quantised;
mod query;
mod space;
mod store;
#[cfg(test)]
mod tests;

pub use element::Element;
pub use index::Index;

/// The definition of an index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Options {
    /// The type of each coordinate.
    pub element: Element,
    /// The number of coordinates.
    pub dimensions: usize,
    /// How distances are measured.
    pub metric: Metric,
    /// How neighbours are found.
    pub algorithm: Algorithm,
}

/// A distance, as Redis reports it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Metric {
    /// The squared Euclidean distance.
    L2,
    /// 1 minus the dot product.
    InnerProduct,
    /// 1 minus the cosine of the angle. A vector of zeros has the distance 1 from every vector.
    Cosine,
}

/// How an index finds neighbours.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Algorithm {
    /// Compares the query with every vector.
    Flat,
    /// Searches a hierarchical navigable small-world graph, which is approximate.
    Hnsw {
        /// The links of a vector in each upper layer, and half of those in the lowest layer. It is
        /// clamped to 2 to 512.
        m: usize,
        /// The candidates among which those links are chosen. It is clamped to `m` to 4,096.
        ef_construction: usize,
    },
}

/// A result of a search.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Neighbour {
    /// The ID that the vector was added with.
    pub id: u32,
    /// The smallest distance between the query and a vector of this ID.
    pub distance: f64,
}

/// Why a vector was refused or a search was abandoned.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The vector does not have the dimensions of the index.
    #[error("vector blob size ({actual}) does not match index's expected size ({expected})")]
    WrongSize {
        /// The bytes that a vector of the index has.
        expected: usize,
        /// The bytes that this vector has.
        actual: usize,
    },
    /// A coordinate is NaN or infinite, or the vector is so long that distances would overflow.
    #[error("vector contains a value that is NaN, infinite or too large")]
    NotFinite,
    /// The search used up its steps.
    #[error("the vector search has used up its steps")]
    OutOfSteps,
}

/// Takes `cost` from the remaining steps.
fn spend(steps: &mut u64, cost: u64) -> Result<(), Error> {
    let remaining = steps.checked_sub(cost);
    *steps = remaining.unwrap_or(0);
    remaining.map(drop).ok_or(Error::OutOfSteps)
}
