//! A set of slots as the bus writes it: a bit for each.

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
    /// From its bits: slot `n` is bit `n % 8` of byte `n / 8`.
    pub fn from_bytes(bytes: &[u8; BYTES]) -> Self {
        SlotSet(Box::new(*bytes))
    }

    /// Those of which `is_in` says so.
    pub fn of(is_in: impl Fn(usize) -> bool) -> Self {
        let byte =
            |at: usize| (0..8).fold(0, |byte, bit| byte | u8::from(is_in(at * 8 + bit)) << bit);
        SlotSet(Box::new(core::array::from_fn(byte)))
    }

    /// Its bits.
    pub fn as_bytes(&self) -> &[u8; BYTES] {
        &self.0
    }

    /// Whether a slot is in it.
    #[inline]
    pub fn contains(&self, slot: u16) -> bool {
        self.0.get(usize::from(slot / 8)).is_some_and(|byte| byte >> (slot % 8) & 1 == 1)
    }

    /// Puts a slot in; whether it was not there.
    pub fn insert(&mut self, slot: u16) -> bool {
        let fresh = !self.contains(slot);
        if let Some(byte) = self.0.get_mut(usize::from(slot / 8)) {
            *byte |= 1 << (slot % 8);
        }
        fresh
    }

    /// Takes a slot out; whether it was there.
    pub fn remove(&mut self, slot: u16) -> bool {
        let found = self.contains(slot);
        if let Some(byte) = self.0.get_mut(usize::from(slot / 8)) {
            *byte &= !(1 << (slot % 8));
        }
        found
    }

    /// Puts the slots from `first` to `last` in, or takes them out.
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

    /// Those that are in it and not in `others`.
    pub fn without(&self, others: &SlotSet) -> SlotSet {
        let mut rest = self.clone();
        rest.0.iter_mut().zip(others.0.iter()).for_each(|(bits, others)| *bits &= !others);
        rest
    }

    /// Those that are in it or in `others`.
    pub fn union(&self, others: &SlotSet) -> SlotSet {
        let mut all = self.clone();
        all.0.iter_mut().zip(others.0.iter()).for_each(|(bits, others)| *bits |= others);
        all
    }

    /// How many are in it.
    pub fn len(&self) -> usize {
        self.0
            .as_chunks()
            .0
            .iter()
            .map(|word| u64::from_le_bytes(*word).count_ones() as usize)
            .sum()
    }

    /// Whether none is.
    pub fn is_empty(&self) -> bool {
        *self.0 == [0; BYTES]
    }

    /// The slots in it, rising.
    pub fn iter(&self) -> impl Iterator<Item = u16> + '_ {
        self.runs().flat_map(|(first, last)| first..=last)
    }

    /// The runs of slots in it, rising: first and last of each.
    pub fn runs(&self) -> impl Iterator<Item = (u16, u16)> + '_ {
        let mut from = 0;
        core::iter::from_fn(move || {
            let first = self.next(from, true)?;
            from = self.next(first, false).unwrap_or(SLOTS);
            Some((first as u16, from as u16 - 1))
        })
    }

    /// The first slot at or after `from` that is in it, or that is not.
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
