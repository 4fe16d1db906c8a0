//! A set of hash slots, stored as ranges.

use serde::{Deserialize, Deserializer, Serialize, de};
use std::fmt;
use wire::slot::SLOTS;

/// A set of hash slots. In JSON it is a list of `[first, last]`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize)]
#[serde(transparent)]
pub struct Slots {
    /// Inclusive ranges, sorted and never adjacent.
    runs: Vec<(u16, u16)>,
}

impl<'de> Deserialize<'de> for Slots {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let runs = Vec::deserialize(deserializer)?;
        Slots::from_runs(runs).ok_or_else(|| de::Error::custom("invalid ranges of slots"))
    }
}

impl Slots {
    /// The slots of ascending ranges. Returns `None` if these touch, or are invalid.
    pub fn from_runs(runs: Vec<(u16, u16)>) -> Option<Self> {
        let is_valid = |&(first, last): &(u16, u16)| first <= last && usize::from(last) < SLOTS;
        let are_apart = || runs.windows(2).all(|pair| pair[0].1 + 1 < pair[1].0);
        (runs.iter().all(is_valid) && are_apart()).then_some(Slots { runs })
    }

    /// All 16384 slots.
    pub fn all() -> Self {
        Slots { runs: vec![(0, SLOTS as u16 - 1)] }
    }

    /// Whether a slot is in it.
    pub fn contains(&self, slot: u16) -> bool {
        let after = self.runs.partition_point(|(first, _)| *first <= slot);
        after > 0 && self.runs[after - 1].1 >= slot
    }

    /// The number of slots.
    pub fn len(&self) -> usize {
        self.runs.iter().map(|(first, last)| usize::from(last - first) + 1).sum()
    }

    /// Whether the set is empty.
    pub fn is_empty(&self) -> bool {
        self.runs.is_empty()
    }

    /// The inclusive ranges.
    pub fn runs(&self) -> &[(u16, u16)] {
        &self.runs
    }

    /// Iterates over the slots in ascending order.
    pub fn iter(&self) -> impl Iterator<Item = u16> + '_ {
        self.runs.iter().flat_map(|(first, last)| *first..=*last)
    }

    /// The set union.
    pub fn union(&self, other: &Slots) -> Slots {
        Slots::merged([&self.runs[..], &other.runs].concat())
    }

    /// The union of any number of sets.
    pub fn union_of<'s>(sets: impl IntoIterator<Item = &'s Slots>) -> Slots {
        Slots::merged(sets.into_iter().flat_map(|set| &set.runs).copied().collect())
    }

    /// Whether each of the 16384 slots is in exactly one of the sets.
    pub fn is_partition<'s>(sets: impl IntoIterator<Item = &'s Slots>) -> bool {
        let sets = Vec::from_iter(sets);
        sets.iter().map(|set| set.len()).sum::<usize>() == SLOTS
            && Slots::union_of(sets) == Slots::all()
    }

    /// The set difference.
    pub fn without(&self, other: &Slots) -> Slots {
        self.complement().union(other).complement()
    }

    fn complement(&self) -> Slots {
        let starts = [0].into_iter().chain(self.runs.iter().map(|(_, last)| last + 1));
        let ends = self.runs.iter().map(|(first, _)| *first).chain([SLOTS as u16]);
        let gaps = starts.zip(ends).filter(|(start, end)| start < end);
        Slots { runs: gaps.map(|(start, end)| (start, end - 1)).collect() }
    }

    /// The slots of ranges in any order, which may touch or overlap.
    fn merged(mut ranges: Vec<(u16, u16)>) -> Slots {
        ranges.sort_unstable();
        let mut runs: Vec<(u16, u16)> = Vec::new();
        for (first, last) in ranges {
            match runs.last_mut() {
                Some((_, end)) if first <= *end + 1 => *end = last.max(*end),
                _ => runs.push((first, last)),
            }
        }
        Slots { runs }
    }

    /// Formats the set as `0-5460,7000`.
    pub fn plain(&self) -> String {
        let run = |(first, last): &(u16, u16)| {
            if first == last { first.to_string() } else { format!("{first}-{last}") }
        };
        self.runs.iter().map(run).collect::<Vec<_>>().join(",")
    }
}

impl FromIterator<u16> for Slots {
    fn from_iter<I: IntoIterator<Item = u16>>(slots: I) -> Self {
        // Most sets are a few long ranges in ascending order, which leaves little to sort.
        let mut ranges: Vec<(u16, u16)> = Vec::new();
        for slot in slots {
            match ranges.last_mut() {
                Some((_, last)) if *last + 1 == slot => *last = slot,
                _ => ranges.push((slot, slot)),
            }
        }
        Slots::merged(ranges)
    }
}

/// Formats the set like redis-cli: `[0-5460],[7000]`.
impl fmt::Display for Slots {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (i, (first, last)) in self.runs.iter().enumerate() {
            let comma = if i > 0 { "," } else { "" };
            if first == last {
                write!(out, "{comma}[{first}]")?;
            } else {
                write!(out, "{comma}[{first}-{last}]")?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn runs_are_joined_and_searched() {
        let slots: Slots = [7, 1, 3, 2, 7, 16383].into_iter().collect();
        assert_eq!(slots.to_string(), "[1-3],[7],[16383]");
        assert_eq!(slots.plain(), "1-3,7,16383");
        assert_eq!(slots.len(), 5);
        let inside: Vec<u16> = (0..SLOTS as u16).filter(|slot| slots.contains(*slot)).collect();
        assert_eq!(inside, slots.iter().collect::<Vec<_>>());
        assert_eq!(Slots::all().without(&slots).len(), SLOTS - 5);
        assert!(Slots::default().is_empty() && !Slots::all().is_empty());
    }

    #[test]
    fn a_partition_has_no_gap_and_no_overlap() {
        let is_partition =
            |ranges: [std::ops::Range<u16>; 2]| Slots::is_partition(&ranges.map(Slots::from_iter));
        assert!(is_partition([100..16384, 0..100]));
        assert!(!is_partition([0..100, 101..16384]));
        assert!(!is_partition([0..101, 100..16384]));
        assert!(!is_partition([0..101, 100..16383]));
    }

    #[test]
    fn union_and_difference_agree_with_the_slots_of_each_set() {
        // Every subset of the first three and the last three slots.
        let edges = [0, 1, 2, 16381, 16382, 16383];
        let set = |bits: u32| -> Slots {
            edges
                .into_iter()
                .zip(0..)
                .filter(|(_, bit)| bits >> bit & 1 == 1)
                .map(|it| it.0)
                .collect()
        };
        for a in 0..64 {
            for b in 0..64 {
                assert_eq!(set(a).union(&set(b)), set(a | b));
                assert_eq!(set(a).without(&set(b)), set(a & !b));
            }
        }
        assert_eq!(Slots::all().without(&set(0b10_0010)).plain(), "0,2-16382");
    }
}
