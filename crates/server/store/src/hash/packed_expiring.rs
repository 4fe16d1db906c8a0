//! The compact encoding of a hash with field expiries: a pack of (field, value, expiry) triples,
//! where 0 stands for no expiry.

use super::{Pair, Value};
use crate::pack::{
    self, Buffer, Element, Entry, EntryOffset, Needle, Pack, PackMut, size_of_entry,
};
use crate::thresholds::Thresholds;
use std::ops::Range;
use std::sync::Arc;

/// Lookups are linear, and a change of size copies the pack, so both are limited further than by
/// `hash-max-listpack-entries`.
const MAX_FIELDS: usize = 64;
const MAX_BYTES: usize = 16 << 10;

/// A small hash with field expiries, shared with clones until it changes.
#[derive(Clone, Debug)]
pub struct PackedExpiring {
    pub(super) bytes: Arc<[u8]>,
    /// The earliest expiry, or 0.
    next: u64,
    copied: usize,
}

impl PackedExpiring {
    pub(super) fn new() -> Self {
        PackedExpiring { bytes: Arc::from(pack::EMPTY), next: 0, copied: 0 }
    }

    /// Copies a pack of fields and values, unless it is too large.
    pub(super) fn from_pairs(pairs: Pack<'_>) -> Option<Self> {
        if pairs.len() / 2 > MAX_FIELDS || pairs.bytes().len() > MAX_BYTES {
            return None;
        }
        let mut bytes = pack::EMPTY.to_vec();
        let mut triples = PackMut::new(&mut bytes);
        triples.mark_if(pairs.is_oversized());
        for (index, element) in pairs.iter().enumerate() {
            element.with(|text| triples.push_back(text));
            if index % 2 == 1 {
                triples.push_back(b"0");
            }
        }
        Some(PackedExpiring { bytes: bytes.into(), next: 0, copied: 0 })
    }

    /// A pack of the fields and values alone.
    pub(crate) fn to_pairs(&self) -> Vec<u8> {
        let mut bytes = pack::EMPTY.to_vec();
        let mut pairs = PackMut::new(&mut bytes);
        pairs.mark_if(self.pack().is_oversized());
        for (field, value) in self.iter() {
            field.with(|field| value.element.with(|value| pairs.push_back_pair(field, value)));
        }
        bytes
    }

    fn pack(&self) -> Pack<'_> {
        Pack::new(&self.bytes)
    }

    pub(super) fn len(&self) -> usize {
        self.pack().len() / 3
    }

    pub(super) fn next_expiry(&self) -> Option<u64> {
        Some(self.next).filter(|at| *at != 0)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = Pair<'_>> {
        let mut elements = self.pack().iter();
        std::iter::from_fn(move || {
            let (field, element) = (elements.next()?, elements.next()?);
            Some((field, Value { element, shared: None, expires: expiry(elements.next()?) }))
        })
    }

    /// The offsets of a field's name, value and expiry.
    fn find(&self, field: &[u8]) -> Option<[EntryOffset; 3]> {
        let pack = self.pack();
        let name = pack.find(field, 2)?;
        let value = pack.next(name)?;
        Some([name, value, pack.next(value)?])
    }

    pub(super) fn get(&self, field: &[u8]) -> Option<Value<'_>> {
        let ([_, value, at], pack) = (self.find(field)?, self.pack());
        Some(Value { element: pack.get(value), shared: None, expires: expiry(pack.get(at)) })
    }

    /// Stores a field and returns whether it is new; `None` if it does not fit.
    pub(super) fn put(
        &mut self,
        thresholds: &Thresholds,
        field: &[u8],
        value: &[u8],
        expires: Option<u64>,
    ) -> Option<bool> {
        let found = self.find(field);
        let is_full = self.len() as u64 >= thresholds.hash_entries.min(MAX_FIELDS as u64);
        let is_long = field.len().max(value.len()) as u64 > thresholds.hash_value;
        let bytes = self.bytes.len() + size_of_entry(field) + size_of_entry(value);
        if bytes > MAX_BYTES || is_full && found.is_none() {
            return None;
        }
        PackMut::new(self).mark_if(is_long);
        if let Some([_, old, at]) = found {
            // The later entry first, so that the offset of the earlier one stays valid.
            self.replace_expiry(at, expires);
            PackMut::new(self).replace(old, value);
        } else {
            let mut digits = itoa::Buffer::new();
            let at = digits.format(expires.unwrap_or(0)).as_bytes();
            PackMut::new(self).push_back_all(&[field, value, at]);
            self.update_next(None, expires);
        }
        Some(found.is_none())
    }

    pub(super) fn set_expiry(&mut self, field: &[u8], expires: Option<u64>) {
        if let Some([_, _, at]) = self.find(field) {
            self.replace_expiry(at, expires);
        }
    }

    /// Looks fields up in one pass, and returns their values and the offsets of their expiries.
    /// `None` unless all of them exist, in this order.
    pub(super) fn find_in_order(&self, fields: &[&[u8]]) -> Option<Vec<(Value<'_>, EntryOffset)>> {
        let (pack, mut found) = (self.pack(), Vec::with_capacity(fields.len()));
        let mut from = pack.front();
        for field in fields {
            let value = pack.next(pack.find_from(from?, &Needle::new(field), 2)?)?;
            let at = pack.next(value)?;
            let expires = expiry(pack.get(at));
            found.push((Value { element: pack.get(value), shared: None, expires }, at));
            from = pack.next(at);
        }
        Some(found)
    }

    /// Sets the expiries at ascending offsets, with one copy of the pack.
    pub(super) fn set_expiries(&mut self, offsets: &[EntryOffset], expires: u64) {
        let (mut bytes, mut digits) = (self.bytes.to_vec(), itoa::Buffer::new());
        let entry = Entry::of(digits.format(expires).as_bytes());
        let mut pack = PackMut::new(&mut bytes);
        offsets.iter().rev().for_each(|at| pack.replace_entry(*at, &entry));
        self.splice(0..self.bytes.len(), &bytes);
        self.next = match offsets.len() == self.len() {
            true => expires,
            false => self.iter().filter_map(|(_, value)| value.expires).min().unwrap_or(0),
        };
    }

    fn replace_expiry(&mut self, at: EntryOffset, expires: Option<u64>) {
        let old = expiry(self.pack().get(at));
        if old != expires {
            let mut digits = itoa::Buffer::new();
            PackMut::new(self).replace(at, digits.format(expires.unwrap_or(0)).as_bytes());
            self.update_next(old, expires);
        }
    }

    pub(super) fn remove(&mut self, field: &[u8]) {
        let Some([name, _, at]) = self.find(field) else { return };
        let old = expiry(self.pack().get(at));
        PackMut::new(self).remove(name, 3);
        self.update_next(old, None);
    }

    /// Updates the earliest expiry after one field's has changed.
    fn update_next(&mut self, old: Option<u64>, new: Option<u64>) {
        let next = match old == Some(self.next) {
            true => self.iter().filter_map(|(_, value)| value.expires).min(),
            false => self.next_expiry().into_iter().chain(new).min(),
        };
        self.next = next.unwrap_or(0);
    }

    pub(super) fn footprint(&self) -> usize {
        2 * size_of::<usize>() + self.bytes.len()
    }

    pub(super) fn take_copied(&mut self) -> usize {
        std::mem::take(&mut self.copied)
    }

    pub(super) fn free(self) -> usize {
        if Arc::strong_count(&self.bytes) == 1 { self.footprint() } else { 0 }
    }
}

fn expiry(element: Element<'_>) -> Option<u64> {
    if let Element::Int(at @ 1..) = element { Some(at as u64) } else { None }
}

impl Buffer for PackedExpiring {
    fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    fn splice(&mut self, range: Range<usize>, with: &[u8]) {
        match Arc::get_mut(&mut self.bytes) {
            Some(bytes) if range.len() == with.len() => return bytes[range].copy_from_slice(with),
            Some(_) => {}
            None => self.copied += self.footprint(),
        }
        self.bytes = [&self.bytes[..range.start], with, &self.bytes[range.end..]].concat().into();
    }
}
