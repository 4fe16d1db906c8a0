//! Tracks the parts of the replication stream that hold pub/sub messages, which the AOF omits.

use std::collections::VecDeque;
use std::ops::Range;

/// Disjoint offset ranges, in ascending order.
#[derive(Default)]
pub(crate) struct PubsubRanges(VecDeque<Range<u64>>);

impl PubsubRanges {
    /// Appends a range, merging it with the last one if they are adjacent.
    pub(crate) fn add(&mut self, range: Range<u64>) {
        match self.0.back_mut().filter(|last| last.end == range.start) {
            Some(last) => last.end = range.end,
            None if range.is_empty() => {}
            None => self.0.push_back(range),
        }
    }

    /// Returns the first range that ends after `position`.
    pub(crate) fn after(&self, position: u64) -> Option<&Range<u64>> {
        self.0.get(self.0.partition_point(|aside| aside.end <= position))
    }

    /// Drops the ranges that end at or before `position`.
    pub(crate) fn trim(&mut self, position: u64) {
        while self.0.pop_front_if(|first| first.end <= position).is_some() {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn adjacent_ranges_are_merged() {
        let mut asides = PubsubRanges::default();
        for range in [5..9, 9..12, 20..20, 30..31] {
            asides.add(range);
        }
        assert_eq!((asides.after(0), asides.after(11)), (Some(&(5..12)), Some(&(5..12))));
        assert_eq!((asides.after(12), asides.after(31)), (Some(&(30..31)), None));
        asides.trim(12);
        assert_eq!(asides.after(0), Some(&(30..31)));
    }
}
