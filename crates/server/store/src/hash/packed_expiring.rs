//! The compact encoding of a hash with field expiries, which is stored in the key's entry.
//!
//! ```text
//! pack of (field, value, expiry) triples, earliest expiry u64 LE
//! ```
//!
//! An expiry of 0 stands for none. A change works on a copy, which then replaces the value, so that
//! the table sees the new earliest expiry.

use super::{Pair, Value};
use crate::pack::{self, Element, Entry, EntryOffset, Needle, Pack, PackMut, size_of_entry};
use crate::thresholds::Thresholds;

/// Lookups are linear, and a change copies the pack, so both are limited further than by
/// `hash-max-listpack-entries`.
const MAX_FIELDS: usize = 128;
const MAX_BYTES: usize = 16 << 10;

/// A read-only view of a small hash with field expiries.
#[derive(Clone, Copy, Debug)]
pub struct PackedExpiring<'a> {
    pack: Pack<'a>,
    /// The earliest expiry, or 0.
    next: u64,
}

impl<'a> PackedExpiring<'a> {
    /// Reads the bytes of an entry.
    #[inline]
    pub(crate) fn new(bytes: &'a [u8]) -> Self {
        let (pack, next) = bytes.split_last_chunk().unwrap_or((&[], &[0; 8]));
        PackedExpiring { pack: Pack::new(pack), next: u64::from_le_bytes(*next) }
    }

    pub(super) fn len(self) -> usize {
        self.pack.len() / 3
    }

    pub(super) fn footprint(self) -> usize {
        self.pack.bytes().len() + size_of::<u64>()
    }

    pub(crate) fn next_expiry(self) -> Option<u64> {
        Some(self.next).filter(|at| *at != 0)
    }

    pub(super) fn iter(self) -> impl Iterator<Item = Pair<'a>> {
        let mut elements = self.pack.iter();
        std::iter::from_fn(move || {
            let (field, element) = (elements.next()?, elements.next()?);
            Some((field, Value { element, shared: None, expires: expiry(elements.next()?) }))
        })
    }

    /// The offsets of a field's name, value and expiry, searching from the field at `from`.
    fn find_from(self, from: Option<EntryOffset>, field: &[u8]) -> Option<[EntryOffset; 3]> {
        let name = self.pack.find_from(from?, &Needle::new(field), 2)?;
        let value = self.pack.next(name)?;
        Some([name, value, self.pack.next(value)?])
    }

    fn find(self, field: &[u8]) -> Option<[EntryOffset; 3]> {
        self.find_from(self.pack.front(), field)
    }

    fn value(self, [_, value, at]: [EntryOffset; 3]) -> Value<'a> {
        Value { element: self.pack.get(value), shared: None, expires: expiry(self.pack.get(at)) }
    }

    pub(super) fn get(self, field: &[u8]) -> Option<Value<'a>> {
        self.find(field).map(|found| self.value(found))
    }

    pub(super) fn get_next(
        self,
        field: &[u8],
        from: &mut Option<EntryOffset>,
    ) -> Option<Value<'a>> {
        let name = self.pack.find_next(from, field, 2)?;
        let value = self.pack.next(name)?;
        Some(self.value([name, value, self.pack.next(value)?]))
    }

    /// Whether it has these fields in this order, and no others.
    pub(super) fn has_only<'f>(self, fields: impl ExactSizeIterator<Item = &'f [u8]>) -> bool {
        self.len() == fields.len() && self.iter().zip(fields).all(|((own, _), field)| own == *field)
    }

    pub(super) fn is_oversized(self) -> bool {
        self.pack.is_oversized()
    }

    /// Looks fields up in one pass, and returns their values and the offsets of their expiries.
    /// `None` unless all of them exist, in this order.
    pub(super) fn find_in_order(self, fields: &[&[u8]]) -> Option<Vec<(Value<'a>, EntryOffset)>> {
        let (mut from, mut all) = (self.pack.front(), Vec::with_capacity(fields.len()));
        for field in fields {
            let found = self.find_from(from, field)?;
            all.push((self.value(found), found[2]));
            from = self.pack.next(found[2]);
        }
        Some(all)
    }

    /// A copy for changing, with room for a short field.
    pub(super) fn to_triples(self) -> Triples {
        let mut bytes = Vec::with_capacity(self.footprint() + 64);
        bytes.extend_from_slice(self.pack.bytes());
        Triples { bytes, next: self.next }
    }
}

/// A small hash with field expiries that is being built or changed.
#[derive(Debug)]
pub(crate) struct Triples {
    bytes: Vec<u8>,
    next: u64,
}

impl Triples {
    pub(super) fn new() -> Self {
        Triples { bytes: pack::EMPTY.to_vec(), next: 0 }
    }

    /// Packs distinct fields that all have this expiry, unless they are too large. The fields and
    /// values alone would take `size` bytes.
    pub(super) fn of<'a>(
        pairs: impl ExactSizeIterator<Item = (&'a [u8], &'a [u8])>,
        expires: u64,
        (size, is_long): (usize, bool),
    ) -> Option<Self> {
        let entry = Entry::of(itoa::Buffer::new().format(expires).as_bytes());
        let size = size + pairs.len() * entry.bytes().len();
        if pairs.len() > MAX_FIELDS || size > MAX_BYTES {
            return None;
        }
        let mut bytes = Vec::with_capacity(size + size_of::<u64>());
        let mut triples = PackMut::new(&mut bytes);
        triples.mark_if(is_long);
        for (field, value) in pairs {
            triples.push_back_pair(field, value);
            triples.push_entry(&entry, false);
        }
        Some(Triples { bytes, next: expires })
    }

    /// Copies a pack of fields and values, unless it is too large.
    pub(super) fn from_pairs(pairs: Pack<'_>) -> Option<Self> {
        if pairs.len() / 2 > MAX_FIELDS || pairs.bytes().len() > MAX_BYTES {
            return None;
        }
        let mut bytes = Vec::with_capacity(2 * pairs.bytes().len());
        let mut triples = PackMut::new(&mut bytes);
        triples.mark_if(pairs.is_oversized());
        for (index, element) in pairs.iter().enumerate() {
            element.with(|text| triples.push_back(text));
            if index % 2 == 1 {
                triples.push_back(b"0");
            }
        }
        Some(Triples { bytes, next: 0 })
    }

    pub(super) fn view(&self) -> PackedExpiring<'_> {
        PackedExpiring { pack: Pack::new(&self.bytes), next: self.next }
    }

    /// The bytes for an entry.
    pub(super) fn into_bytes(mut self) -> Vec<u8> {
        self.bytes.extend_from_slice(&self.next.to_le_bytes());
        self.bytes
    }

    /// A pack of the fields and values alone.
    pub(super) fn to_pairs(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(self.bytes.len());
        let mut pairs = PackMut::new(&mut bytes);
        pairs.mark_if(self.view().pack.is_oversized());
        for (field, value) in self.view().iter() {
            field.with(|field| value.element.with(|value| pairs.push_back_pair(field, value)));
        }
        bytes
    }

    /// Stores a field and returns whether it is new; `None` if it does not fit.
    pub(super) fn put(
        &mut self,
        thresholds: &Thresholds,
        field: &[u8],
        value: &[u8],
        expires: Option<u64>,
    ) -> Option<bool> {
        let (view, found) = (self.view(), self.view().find(field));
        let is_full = view.len() as u64 >= thresholds.hash_entries.min(MAX_FIELDS as u64);
        let is_long = field.len().max(value.len()) as u64 > thresholds.hash_value;
        let fields = view.len() + usize::from(found.is_none());
        let bytes = self.bytes.len() + size_of_entry(field) + size_of_entry(value);
        let fits = pack::can_hold(is_long || view.pack.is_oversized(), fields, bytes);
        if !fits || bytes > MAX_BYTES || is_full && found.is_none() {
            return None;
        }
        PackMut::new(&mut self.bytes).mark_if(is_long);
        if let Some([_, old, at]) = found {
            // The later entry first, so that the offset of the earlier one stays valid.
            self.replace_expiry(at, expires);
            PackMut::new(&mut self.bytes).replace(old, value);
        } else {
            let mut digits = itoa::Buffer::new();
            let at = digits.format(expires.unwrap_or(0)).as_bytes();
            PackMut::new(&mut self.bytes).push_back_all(&[field, value, at]);
            self.update_next(None, expires);
        }
        Some(found.is_none())
    }

    pub(super) fn set_expiry(&mut self, field: &[u8], expires: Option<u64>) {
        if let Some([_, _, at]) = self.view().find(field) {
            self.replace_expiry(at, expires);
        }
    }

    /// Sets the expiries at ascending offsets.
    pub(super) fn set_expiries(&mut self, offsets: &[EntryOffset], expires: u64) {
        let entry = Entry::of(itoa::Buffer::new().format(expires).as_bytes());
        let mut pack = PackMut::new(&mut self.bytes);
        offsets.iter().rev().for_each(|at| pack.replace_entry(*at, &entry));
        self.next = self.earliest().unwrap_or(0);
    }

    fn replace_expiry(&mut self, at: EntryOffset, expires: Option<u64>) {
        let old = expiry(self.view().pack.get(at));
        if old != expires {
            let mut digits = itoa::Buffer::new();
            let text = digits.format(expires.unwrap_or(0)).as_bytes();
            PackMut::new(&mut self.bytes).replace(at, text);
            self.update_next(old, expires);
        }
    }

    pub(super) fn remove(&mut self, field: &[u8]) {
        let Some(found) = self.view().find(field) else { return };
        let old = self.view().value(found).expires;
        PackMut::new(&mut self.bytes).remove(found[0], 3);
        self.update_next(old, None);
    }

    fn earliest(&self) -> Option<u64> {
        self.view().iter().filter_map(|(_, value)| value.expires).min()
    }

    /// Updates the earliest expiry after one field's has changed.
    fn update_next(&mut self, old: Option<u64>, new: Option<u64>) {
        let next = match old == Some(self.next) {
            true => self.earliest(),
            false => self.view().next_expiry().into_iter().chain(new).min(),
        };
        self.next = next.unwrap_or(0);
    }
}

fn expiry(element: Element<'_>) -> Option<u64> {
    if let Element::Int(at @ 1..) = element { Some(at as u64) } else { None }
}
