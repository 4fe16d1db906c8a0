//! How much spare room the leaves of a map get.

use crate::size_class::size_class;

/// The number of elements from which a map grows coarsely.
const COARSE_FROM: usize = 1 << 15;

/// The steps in which leaves grow. Each step copies the leaf, which in a huge map is not in the CPU
/// cache.
#[derive(Clone, Copy)]
pub(super) enum Growth {
    Fine,
    Coarse,
}

impl Growth {
    /// That of a map with `len` elements.
    pub(super) fn of(len: usize) -> Self {
        if len < COARSE_FROM { Growth::Fine } else { Growth::Coarse }
    }

    /// The size of an allocation of at least `bytes`.
    pub(super) fn allocation(self, bytes: usize) -> usize {
        match self {
            Growth::Fine => size_class(bytes),
            Growth::Coarse => bytes.next_multiple_of(bytes.next_power_of_two() / 8),
        }
    }

    /// Whether a leaf of `size` bytes should shrink to the `needed` ones.
    #[inline]
    pub(super) fn is_sparse(self, needed: usize, size: usize) -> bool {
        match self {
            Growth::Fine => needed * 3 / 2 < size,
            Growth::Coarse => needed * 2 < size,
        }
    }
}
