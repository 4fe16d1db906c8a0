//! Partial sorting with the quicksort of Bentley and McIlroy, "Engineering a Sort Function" (1993).
//!
//! The algorithm decides which of several equally distant members COUNT keeps. Redis uses this one,
//! and a replica must store the same members as its primary.

use smallvec::SmallVec;
use std::ops::Range;

/// Moves the `count` items with the smallest keys to the front, in order.
pub fn partial_sort<T>(items: &mut [T], count: usize, key: impl Fn(&T) -> f64) {
    let mut pending = SmallVec::<Range<usize>, 16>::from_iter(std::iter::once(0..items.len()));
    while let Some(range) = pending.pop() {
        let part = &mut items[range.clone()];
        if part.len() < 7 {
            part.sort_by(|a, b| key(a).total_cmp(&key(b)));
            continue;
        }
        part.swap(0, pivot(part, &key));
        let (less, greater) = partition(part, &key);
        let sides = [range.start..range.start + less, range.end - greater..range.end];
        pending.extend(sides.into_iter().filter(|side| side.len() > 1 && side.start < count));
    }
}

/// Returns the index of the middle item, of the median of three, or of the median of three medians.
fn pivot<T>(items: &[T], key: &impl Fn(&T) -> f64) -> usize {
    let median = |a: usize, b: usize, c: usize| {
        let [x, y, z] = [a, b, c].map(|index| key(&items[index]));
        match (x < y, x < z) {
            (true, _) if y < z => b,
            (false, _) if y > z => b,
            (true, true) | (false, false) => c,
            _ => a,
        }
    };
    let (middle, last, gap) = (items.len() / 2, items.len() - 1, items.len() / 8);
    let around = |index| median(index - gap, index, index + gap);
    match items.len() {
        ..=7 => middle,
        8..=40 => median(0, middle, last),
        _ => median(around(gap), around(middle), around(last - gap)),
    }
}

/// Partitions around the first item. Returns how many items are less, which end up at the front,
/// and how many are greater, which end up at the back.
fn partition<T>(items: &mut [T], key: &impl Fn(&T) -> f64) -> (usize, usize) {
    let (pivot, len) = (key(&items[0]), items.len());
    // Items equal to the pivot collect at both ends, outside `unequal`.
    let (mut unequal, mut unseen) = (1..len, 1..len);
    loop {
        while !unseen.is_empty() && key(&items[unseen.start]) <= pivot {
            if key(&items[unseen.start]) == pivot {
                items.swap(unequal.start, unseen.start);
                unequal.start += 1;
            }
            unseen.start += 1;
        }
        while !unseen.is_empty() && key(&items[unseen.end - 1]) >= pivot {
            unseen.end -= 1;
            if key(&items[unseen.end]) == pivot {
                unequal.end -= 1;
                items.swap(unequal.end, unseen.end);
            }
        }
        if unseen.is_empty() {
            break;
        }
        items.swap(unseen.start, unseen.end - 1);
        unseen = unseen.start + 1..unseen.end - 1;
    }
    let (front, back) = items.split_at_mut(unseen.start);
    let (less, greater) = (front.len() - unequal.start, unequal.end - front.len());
    swap_ends(front, less.min(unequal.start));
    swap_ends(back, greater.min(len - unequal.end));
    (less, greater)
}

/// Exchanges the first `count` items with the last `count`.
fn swap_ends<T>(items: &mut [T], count: usize) {
    let (front, back) = items.split_at_mut(items.len() - count);
    front[..count].swap_with_slice(back);
}
