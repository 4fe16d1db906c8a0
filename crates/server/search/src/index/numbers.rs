//! The index of a NUMERIC attribute.

use std::collections::BTreeSet;

use roaring::RoaringBitmap;

use super::attribute::set_member;
use crate::column::Column;

const ENTRY_BYTES: usize = 28;

/// Documents in the order of their numbers, and the number of each document.
#[derive(Default)]
pub(crate) struct NumberIndex {
    sorted: BTreeSet<(u64, u32)>,
    /// The sort key of each document's first number. No number has the key 0, which means none.
    first: Column<u64>,
    /// The documents with more than one number.
    multiple: RoaringBitmap,
}

/// A closed range of numbers.
#[derive(Clone, Copy, Debug)]
pub(crate) struct NumberRange {
    min: u64,
    max: u64,
}

impl NumberIndex {
    /// Replaces the numbers of a document, and returns how many entries changed.
    pub(super) fn update(&mut self, id: u32, old: &[f64], new: &[f64]) -> usize {
        for &number in old {
            self.sorted.remove(&(sort_key(number), id));
        }
        self.sorted.extend(new.iter().map(|&number| (sort_key(number), id)));
        if !old.is_empty() || !new.is_empty() {
            *self.first.slot(id) = new.first().map_or(0, |&number| sort_key(number));
        }
        set_member(&mut self.multiple, id, new.len() > 1);
        old.len() + new.len()
    }

    /// Returns a document for each number in `range`.
    pub(crate) fn scan(&self, range: NumberRange) -> impl Iterator<Item = u32> {
        let entries = (range.min <= range.max)
            .then(|| self.sorted.range((range.min, 0)..=(range.max, u32::MAX)));
        entries.into_iter().flatten().map(|&(_, id)| id)
    }

    /// Returns a key that sorts as the document's first number does.
    #[inline]
    pub(crate) fn first_key(&self, id: u32) -> Option<u64> {
        self.first.get(id).copied().filter(|&key| key != 0)
    }

    /// Returns whether the first number of a document is in `range`.
    #[inline]
    pub(crate) fn first_is_in(&self, id: u32, range: NumberRange) -> bool {
        self.first_key(id).is_some_and(|key| (range.min..=range.max).contains(&key))
    }

    /// Returns whether no document has more than one number.
    pub(crate) fn is_single_valued(&self) -> bool {
        self.multiple.is_empty()
    }

    pub(super) fn footprint(&self) -> usize {
        self.sorted.len() * ENTRY_BYTES + self.first.footprint()
    }
}

impl NumberRange {
    /// Each bound is a number and whether that number is excluded.
    pub(crate) fn new(min: (f64, bool), max: (f64, bool)) -> NumberRange {
        NumberRange {
            min: sort_key(min.0) + u64::from(min.1),
            max: sort_key(max.0) - u64::from(max.1),
        }
    }
}

/// Maps numbers other than NaN to integers in the same order. Both zeros have the same key.
pub(super) fn sort_key(number: f64) -> u64 {
    let bits = (number + 0.0).to_bits();
    if bits >> 63 == 0 { bits | 1 << 63 } else { !bits }
}
