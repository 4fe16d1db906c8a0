//! Builds sets of document IDs.

use std::borrow::Cow;

use roaring::RoaringBitmap;

use crate::{Budget, Error};

/// A set of documents, which may be one that the index holds.
pub(crate) type Set<'i> = Cow<'i, RoaringBitmap>;

/// Makes a set from IDs in any order, with or without repetitions.
pub(super) fn collect<'i>(mut ids: Vec<u32>, budget: &Budget) -> Result<Set<'i>, Error> {
    let Some(&max) = ids.iter().max() else { return Ok(Set::default()) };
    // Setting bits is faster than sorting, unless almost all bits stay zero.
    if max as usize / 256 < ids.len() {
        budget.spend(ids.len() / 4 + max as usize / 1024)?;
        let mut bits = vec![0u8; max as usize / 8 + 1];
        for id in ids {
            bits[id as usize / 8] |= 1 << (id % 8);
        }
        return Ok(Cow::Owned(RoaringBitmap::from_lsb0_bytes(0, &bits)));
    }
    budget.spend(ids.len())?;
    ids.sort_unstable();
    ids.dedup();
    Ok(Cow::Owned(RoaringBitmap::from_sorted_iter(ids).expect("the IDs are sorted")))
}

/// Returns the members in ascending order.
pub(super) fn members(set: &RoaringBitmap, budget: &Budget) -> Result<Vec<u32>, Error> {
    budget.spend(1 + set.len() as usize / 8)?;
    let mut ids = vec![0; set.len() as usize];
    _ = set.iter().next_many(&mut ids);
    Ok(ids)
}

/// Returns the steps that a union, an intersection or a difference spends on `set`.
pub(super) fn steps(set: &RoaringBitmap) -> usize {
    let dense = set.max().map_or(0, |max| max as usize / 256);
    5 + dense.min(set.len() as usize / 4)
}
