//! Selects the first results in an order, and orders documents by key.
//!
//! Document IDs depend on the order in which keys were written or loaded. Ties are therefore broken
//! by key, so that a replica returns the same pages as its primary.

use std::cmp::Ordering;

use roaring::RoaringBitmap;

use crate::value::Value;
use crate::{Budget, Error, Index, words};

/// Keeps the first `limit` of the items that it is offered.
pub(crate) struct Top<T, F> {
    /// After a pruning, the last item that is still wanted is at `limit - 1`.
    items: Vec<T>,
    limit: usize,
    is_pruned: bool,
    compare: F,
}

impl<T, F: Fn(&T, &T) -> Ordering> Top<T, F> {
    pub(crate) fn new(limit: usize, compare: F) -> Self {
        Top { items: Vec::new(), limit, is_pruned: false, compare }
    }

    /// Returns the item that a new one must precede to be kept.
    #[inline]
    pub(crate) fn threshold(&self) -> Option<&T> {
        self.is_pruned.then(|| &self.items[self.limit - 1])
    }

    /// Offers an item. `dropped` sees each item that is not kept.
    #[inline]
    pub(crate) fn offer(
        &mut self,
        item: T,
        budget: &Budget,
        dropped: impl Fn(&T),
    ) -> Result<(), Error> {
        if self.limit == 0
            || self.threshold().is_some_and(|last| (self.compare)(&item, last).is_ge())
        {
            dropped(&item);
            return Ok(());
        }
        budget.spend(4)?;
        self.items.push(item);
        if self.items.len() / 2 >= self.limit.max(8) {
            self.items.select_nth_unstable_by(self.limit - 1, &self.compare);
            for item in self.items.drain(self.limit..) {
                dropped(&item);
            }
            self.is_pruned = true;
        }
        Ok(())
    }

    pub(crate) fn into_sorted(mut self, budget: &Budget) -> Result<Vec<T>, Error> {
        budget.spend(self.items.len() * (self.items.len() + 1).ilog2() as usize)?;
        self.items.sort_unstable_by(&self.compare);
        self.items.truncate(self.limit);
        Ok(self.items)
    }
}

/// Orders two values of a sort key. A missing value is last in both directions.
pub(crate) fn compare_values<T: Ord>(
    left: &Option<T>,
    right: &Option<T>,
    is_ascending: bool,
) -> Ordering {
    match (left, right) {
        (Some(left), Some(right)) if is_ascending => left.cmp(right),
        (Some(left), Some(right)) => right.cmp(left),
        _ => left.is_none().cmp(&right.is_none()),
    }
}

/// Converts a string to lower case, as Redis does with a SORTABLE attribute without UNF.
pub(crate) fn lowercase(value: Value) -> Value {
    match &value {
        Value::Text(text) => Value::text(&words::lowercase(text)),
        _ => value,
    }
}

impl Index {
    #[inline]
    pub(crate) fn compare_keys(&self, left: u32, right: u32) -> Ordering {
        let by_start = self.rank(left).key_start.cmp(&self.rank(right).key_start);
        by_start.then_with(|| self.entry(left).key.cmp(&self.entry(right).key))
    }

    /// Returns the first `limit` members of `set` in the order of their keys.
    pub(crate) fn first_by_key(
        &self,
        set: &RoaringBitmap,
        limit: usize,
        budget: &Budget,
    ) -> Result<Vec<u32>, Error> {
        let len = set.len() as usize;
        let limit = limit.min(len);
        // Walking the keys in order is faster if many of them are members. The members can all be
        // near the end, so the walk gives up once it has cost as much as sorting would.
        let walk_max = len / 2 + limit * 8;
        if limit > 0 && limit.saturating_mul(self.len()) / len <= walk_max {
            let mut found = Vec::new();
            for &id in self.ids.values().take(walk_max) {
                budget.spend(1)?;
                if set.contains(id) {
                    found.push(id);
                    if found.len() == limit {
                        return Ok(found);
                    }
                }
            }
        }
        budget.spend(len)?;
        let mut top = Top::new(limit, |&left: &u32, &right: &u32| self.compare_keys(left, right));
        for id in set {
            top.offer(id, budget, |_| {})?;
        }
        top.into_sorted(budget)
    }
}
