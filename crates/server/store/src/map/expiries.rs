//! The expiries of a map's elements.
//!
//! A leaf stores them by lane, and a level has a [`Summary`] of each child, so the expired elements
//! are found without an index. A level without summaries has no expiry below it.

use super::{EditContext, Item, Map, Node, child_slot, own, position};
use crate::table::{Hash, Hasher};

/// The expiries of some elements.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Summary {
    /// How many of the elements have one.
    pub(crate) count: usize,
    pub(super) earliest: u64,
    /// 0 if there is none.
    pub(crate) latest: u64,
}

impl Summary {
    pub(crate) const NONE: Summary = Summary { count: 0, earliest: u64::MAX, latest: 0 };

    pub(super) fn of(at: u64) -> Summary {
        Summary { count: 1, earliest: at, latest: at }
    }

    pub(crate) fn earliest(self) -> Option<u64> {
        (self.count > 0).then_some(self.earliest)
    }

    pub(super) fn and(self, other: Summary) -> Summary {
        Summary {
            count: self.count + other.count,
            earliest: self.earliest.min(other.earliest),
            latest: self.latest.max(other.latest),
        }
    }
}

impl Map {
    /// Sets or removes the expiry of a key, if that exists, and returns the map's summary.
    ///
    /// In a map with expiries this must follow each insertion and removal of the key, because it
    /// also updates the summaries on the key's path.
    pub(crate) fn set_expiry(
        &mut self,
        hasher: Hasher,
        (hash, key): (Hash, &[u8]),
        expires: Option<u64>,
    ) -> Summary {
        let mut work = self.work(hasher);
        set_expiry(&mut self.root, 0, (hash.0, key), expires, &mut work);
        self.note(&work);
        self.root.summary()
    }

    /// The number of elements that expired before `now`.
    pub(crate) fn count_expired(&self, now: u64) -> usize {
        self.root.count_expired(now)
    }

    /// Up to `most` elements that expired before `now`.
    pub(crate) fn expired(&self, now: u64, most: usize) -> Vec<Item<'_>> {
        let mut found = Vec::new();
        self.root.find_expired(now, most, &mut found);
        found
    }
}

impl Node {
    fn summary(&self) -> Summary {
        match self {
            Node::Leaf(leaf) => leaf.expiries().summary(),
            Node::Inner(inner) => inner.summaries.iter().copied().fold(Summary::NONE, Summary::and),
        }
    }

    fn count_expired(&self, now: u64) -> usize {
        let below = |(child, summary): (&Node, &Summary)| match summary {
            _ if summary.latest < now => summary.count,
            _ if summary.earliest < now => child.count_expired(now),
            _ => 0,
        };
        match self {
            Node::Leaf(leaf) => leaf.expiries().iter().filter(|(_, at)| *at < now).count(),
            Node::Inner(inner) => inner.children.iter().zip(&inner.summaries).map(below).sum(),
        }
    }

    fn find_expired<'m>(&'m self, now: u64, most: usize, found: &mut Vec<Item<'m>>) {
        match self {
            Node::Leaf(leaf) => {
                let lanes = leaf.expiries().iter().filter(|(_, at)| *at < now);
                found.extend(lanes.take(most - found.len()).map(|(lane, _)| leaf.item(lane)));
            }
            Node::Inner(inner) => {
                for (child, summary) in inner.children.iter().zip(&inner.summaries) {
                    if summary.earliest < now && found.len() < most {
                        child.find_expired(now, most, found);
                    }
                }
            }
        }
    }
}

fn set_expiry(
    node: &mut Node,
    level: u32,
    (hash, key): (u64, &[u8]),
    expires: Option<u64>,
    work: &mut EditContext,
) {
    match node {
        Node::Leaf(leaf) => {
            let Some(lane) = leaf.find(hash, key) else { return };
            work.grown -= leaf.footprint() as isize;
            leaf.set_expiry(lane, expires, &mut work.copied);
            work.grown += leaf.footprint() as isize;
        }
        Node::Inner(inner) => {
            let inner = own(inner, work);
            let index = usize::from(inner.index[child_slot(position(hash), level)]);
            set_expiry(&mut inner.children[index], level + 1, (hash, key), expires, work);
            if inner.summaries.len() == inner.children.len() {
                inner.summaries[index] = inner.children[index].summary();
                return;
            }
            // These are the first summaries, or a leaf has been split or joined.
            work.grown -= inner.footprint() as isize;
            inner.summaries = inner.children.iter().map(Node::summary).collect();
            work.grown += inner.footprint() as isize;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use machine::Rng;
    use std::collections::BTreeMap;

    type Model = BTreeMap<Vec<u8>, Option<u64>>;

    fn check(map: &Map, model: &Model, now: u64) {
        let mut found = Model::new();
        map.each(|item| assert!(found.insert(item.key.to_vec(), item.expires).is_none()));
        assert!(found == *model);
        let (summary, times) = (map.root.summary(), || model.values().flatten().copied());
        assert_eq!((summary.count, summary.earliest()), (times().count(), times().min()));
        assert_eq!(summary.latest, times().max().unwrap_or(0));
        let count = times().filter(|at| *at < now).count();
        assert_eq!(map.count_expired(now), count);
        for most in [20, usize::MAX] {
            let expired = map.expired(now, most);
            assert_eq!(expired.len(), count.min(most));
            assert!(expired.iter().all(|item| model[item.key].is_some_and(|at| at < now)));
        }
        assert_eq!(map.footprint(), map.recounted());
    }

    #[test]
    fn expiries_match_a_model_while_a_map_of_several_levels_grows_and_shrinks() {
        let (hasher, mut rng) = (Hasher::new([3; 16]), Rng::new(1));
        let (mut map, mut model, mut clones) = (Map::default(), Model::new(), Vec::new());
        for step in 0..90_000u64 {
            let key = rng.below(8000).to_string().into_bytes();
            let (hash, mut expires) = (hasher.hash(&key), Some(step + 1 + rng.below(9000)));
            // It starts without expiries, and is nearly empty at the end.
            expires.take_if(|_| step < 9000 || rng.below(10) == 0);
            if step > 30_000 || step % 8 == 0 {
                map.remove(hasher, hash, &key);
                model.remove(&key);
            } else if step % 3 > 0 || !model.contains_key(&key) {
                map.put(hasher, (hash, &key), &[0; 700][..[5, 9, 700][step as usize % 3]], None);
                model.insert(key.clone(), expires);
            }
            if step >= 9000 {
                model.entry(key.clone()).and_modify(|expiry| *expiry = expires);
                map.set_expiry(hasher, (hash, &key), expires);
            }
            if step % 1999 == 0 {
                check(&map, &model, step);
                clones.push((map.clone(), model.clone(), step));
            }
        }
        for (map, model, step) in &clones {
            check(map, model, step + 5000);
        }
    }
}
