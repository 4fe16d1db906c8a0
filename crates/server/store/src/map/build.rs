//! Builds a map from all its elements at once, so that no leaf has to grow or split.

use super::leaf::{Element, LANES, Leaf};
use super::{FANOUT, Inner, Item, Map, Node, child_slot, position};
use crate::table::Hash;
use std::ops::Range;
use triomphe::Arc;

impl Map {
    /// Returns a map of the items with these hashes, without expiries; `None` if two positions are
    /// equal.
    pub(crate) fn build<'a>(items: impl Iterator<Item = (Hash, Item<'a>)>) -> Option<Map> {
        let element =
            |(Hash(hash), Item { key, value, shared, .. })| Element { hash, key, value, shared };
        let elements: Vec<Element<'a>> = items.map(element).collect();
        let mut order: Vec<(u64, usize)> =
            elements.iter().map(|element| position(element.hash)).zip(0..).collect();
        order.sort_unstable_by_key(|(position, _)| *position);
        if order.windows(2).any(|pair| pair[0].0 == pair[1].0) {
            return None;
        }
        let root = match elements.len() {
            ..=LANES => Node::Leaf(Leaf::of(elements.iter().copied())),
            _ => node(&elements, &order, 0),
        };
        Some(Map { footprint: root.recounted(), root, len: elements.len(), copied: 0 })
    }
}

/// `order` has the positions and indexes of the node's elements, in ascending order.
fn node(elements: &[Element<'_>], order: &[(u64, usize)], level: u32) -> Node {
    if order.len() <= LANES {
        return Node::Leaf(Leaf::of(order.iter().map(|(_, index)| elements[*index])));
    }
    let mut inner = Inner::of(Vec::new());
    fill(&mut inner, 0..FANOUT, (elements, order), level);
    Node::Inner(Arc::new(inner))
}

/// Halves a range of slots until its elements fit a leaf, as the splits of insertions would.
fn fill(
    inner: &mut Inner,
    slots: Range<usize>,
    (elements, order): (&[Element<'_>], &[(u64, usize)]),
    level: u32,
) {
    if order.len() <= LANES || slots.len() == 1 {
        inner.index[slots].fill(inner.children.len() as u8);
        return inner.children.push(node(elements, order, level + 1));
    }
    let middle = slots.start.midpoint(slots.end);
    let (low, high) =
        order.split_at(order.partition_point(|entry| child_slot(entry.0, level) < middle));
    fill(inner, slots.start..middle, (elements, low), level);
    fill(inner, middle..slots.end, (elements, high), level);
}
