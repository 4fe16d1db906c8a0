//! A bitmap of hash slots in the cluster bus format.

use crate::slot::SLOTS;
use alloc::boxed::Box;
use core::fmt;

const BYTES: usize = SLOTS / 8;

/// A set of slots.
#[derive(Clone, PartialEq, Eq)]
pub struct SlotSet(Box<[u8; BYTES]>);

impl Default for SlotSet {
    fn default() -> Self {
        SlotSet(Box::new([0; BYTES]))
    }
}

impl fmt::Debug for SlotSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} slots", self.len())
    }
}

impl SlotSet {
    /// Creates a set from a bitmap in which slot `n` is bit `n % 8` of byte `n / 8`.
    pub fn from_bytes(bytes: &[u8; BYTES]) -> Self {
        SlotSet(Box::new(*bytes))
    }

    /// Creates the set of slots for which `is_in` returns true.
    pub fn of(is_in: impl Fn(usize) -> bool) -> Self {
        let byte =
            |at: usize| (0..8).fold(0, |byte, bit| byte | u8::from(is_in(at * 8 + bit)) << bit);
        SlotSet(Box::new(core::array::from_fn(byte)))
    }

    /// Returns the bitmap.
    pub fn as_bytes(&self) -> &[u8; BYTES] {
        &self.0
    }

    /// Returns whether the set contains a slot.
    #[inline]
    pub fn contains(&self, slot: u16) -> bool {
        self.0.get(usize::from(slot / 8)).is_some_and(|byte| byte >> (slot % 8) & 1 == 1)
    }

    /// Adds a slot. Returns whether it was absent.
    pub fn insert(&mut self, slot: u16) -> bool {
        let fresh = !self.contains(slot);
        if let Some(byte) = self.0.get_mut(usize::from(slot / 8)) {
            *byte |= 1 << (slot % 8);
        }
        fresh
    }

    /// Removes a slot. Returns whether it was present.
    pub fn remove(&mut self, slot: u16) -> bool {
        let found = self.contains(slot);
        if let Some(byte) = self.0.get_mut(usize::from(slot / 8)) {
            *byte &= !(1 << (slot % 8));
        }
        found
    }

    /// Adds (if `within`) or removes the slots from `first` to `last`, inclusive.
    pub fn set_run(&mut self, first: u16, last: u16, within: bool) {
        let (first, last) = (usize::from(first), usize::from(last));
        let words = self.0.as_chunks_mut().0.iter_mut().enumerate();
        for (word, bytes) in words.take(last / 64 + 1).skip(first / 64) {
            let from_first = u64::MAX << first.saturating_sub(word * 64);
            let run = from_first & u64::MAX >> (word * 64 + 63).saturating_sub(last);
            let bits = u64::from_le_bytes(*bytes);
            *bytes = (if within { bits | run } else { bits & !run }).to_le_bytes();
        }
    }

    /// Returns the slots of this set that are not in `others`.
    pub fn without(&self, others: &SlotSet) -> SlotSet {
        let mut rest = self.clone();
        rest.0.iter_mut().zip(others.0.iter()).for_each(|(bits, others)| *bits &= !others);
        rest
    }

    /// Returns the union with `others`.
    pub fn union(&self, others: &SlotSet) -> SlotSet {
        let mut all = self.clone();
        all.0.iter_mut().zip(others.0.iter()).for_each(|(bits, others)| *bits |= others);
        all
    }

    /// Returns the number of slots.
    pub fn len(&self) -> usize {
        self.0
            .as_chunks()
            .0
            .iter()
            .map(|word| u64::from_le_bytes(*word).count_ones() as usize)
            .sum()
    }

    /// Returns the slots that are in both sets.
    pub fn intersection(&self, others: &SlotSet) -> SlotSet {
        self.without(&self.without(others))
    }

    /// Returns whether the set is empty.
    pub fn is_empty(&self) -> bool {
        *self.0 == [0; BYTES]
    }

    /// Iterates over the slots in ascending order.
    pub fn iter(&self) -> impl Iterator<Item = u16> + '_ {
        self.runs().flat_map(|(first, last)| first..=last)
    }

    /// Iterates over the contiguous ranges, as inclusive (first, last) pairs in ascending order.
    pub fn runs(&self) -> impl Iterator<Item = (u16, u16)> + '_ {
        let mut from = 0;
        core::iter::from_fn(move || {
            let first = self.next(from, true)?;
            from = self.next(first, false).unwrap_or(SLOTS);
            Some((first as u16, from as u16 - 1))
        })
    }

    /// Returns the first slot at or after `from` whose membership equals `within`.
    fn next(&self, from: usize, within: bool) -> Option<usize> {
        let mut skipped = from % 64;
        for (word, bytes) in self.0.as_chunks().0.iter().enumerate().skip(from / 64) {
            let bits = u64::from_le_bytes(*bytes);
            let left = (if within { bits } else { !bits }) >> skipped;
            if left != 0 {
                return Some(word * 64 + skipped + left.trailing_zeros() as usize);
            }
            skipped = 0;
        }
        None
    }
}

impl FromIterator<u16> for SlotSet {
    fn from_iter<I: IntoIterator<Item = u16>>(slots: I) -> Self {
        let mut set = SlotSet::default();
        for slot in slots {
            set.insert(slot);
        }
        set
    }
}
