//! The compact encoding of a hash with field expiries, which is stored in the key's entry.
//!
//! ```text
//! pack of (field, value, expiry) triples, base u64 LE, earliest expiry u64 LE
//! ```
//!
//! An expiry is stored as its distance from the base, which is the first one that was set, so that
//! it takes few bytes. A change works on a copy, which then replaces the value, so that the table
//! sees the new earliest expiry.

use super::{Pair, Value};
use crate::pack::{self, Element, Entry, EntryOffset, Needle, Pack, PackMut, size_of_entry};
use crate::thresholds::Thresholds;

/// Lookups are linear, and a change copies the pack, so both are limited further than by
/// `hash-max-listpack-entries`.
const MAX_FIELDS: usize = 128;
const MAX_BYTES: usize = 16 << 10;

/// The bytes behind the pack.
const TRAILER: usize = 2 * size_of::<u64>();

/// The time to which the expiries of a pack are relative.
#[derive(Clone, Copy, Debug)]
struct Base(u64);

impl Base {
    /// 0 stands for no expiry, and 1 for the base itself.
    fn encode(self, expires: Option<u64>) -> i64 {
        let distance = expires.map(|at| at.wrapping_sub(self.0) as i64);
        distance.map_or(0, |distance| distance + i64::from(distance >= 0))
    }

    #[inline]
    fn decode(self, element: Element<'_>) -> Option<u64> {
        let Element::Int(stored) = element else { return None };
        (stored != 0).then(|| self.0.wrapping_add_signed(stored - i64::from(stored > 0)))
    }

    fn entry(self, expires: Option<u64>) -> Entry {
        Entry::of(itoa::Buffer::new().format(self.encode(expires)).as_bytes())
    }
}

/// A read-only view of a small hash with field expiries.
#[derive(Clone, Copy, Debug)]
pub struct PackedExpiring<'a> {
    pack: Pack<'a>,
    base: Base,
    /// The earliest expiry, or 0.
    next: u64,
}

impl<'a> PackedExpiring<'a> {
    /// Reads the bytes of an entry.
    #[inline]
    pub(crate) fn new(bytes: &'a [u8]) -> Self {
        let (bytes, next) = bytes.split_last_chunk().unwrap_or((&[], &[0; 8]));
        let (pack, base) = bytes.split_last_chunk().unwrap_or((&[], &[0; 8]));
        let [base, next] = [*base, *next].map(u64::from_le_bytes);
        PackedExpiring { pack: Pack::new(pack), base: Base(base), next }
    }

    pub(super) fn len(self) -> usize {
        self.pack.len() / 3
    }

    pub(super) fn footprint(self) -> usize {
        self.pack.bytes().len() + TRAILER
    }

    pub(crate) fn next_expiry(self) -> Option<u64> {
        Some(self.next).filter(|at| *at != 0)
    }

    pub(super) fn iter(self) -> impl Iterator<Item = Pair<'a>> {
        let mut elements = self.pack.iter();
        std::iter::from_fn(move || {
            let (field, element) = (elements.next()?, elements.next()?);
            let expires = self.base.decode(elements.next()?);
            Some((field, Value { element, shared: None, expires }))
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
        let expires = self.base.decode(self.pack.get(at));
        Value { element: self.pack.get(value), shared: None, expires }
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
        Triples { bytes, base: self.base, next: self.next }
    }
}

/// A small hash with field expiries that is being built or changed.
#[derive(Debug)]
pub(crate) struct Triples {
    bytes: Vec<u8>,
    base: Base,
    next: u64,
}

impl Triples {
    pub(super) fn new() -> Self {
        Triples { bytes: pack::EMPTY.to_vec(), base: Base(0), next: 0 }
    }

    /// Packs distinct fields that all have this expiry, unless they are too large. The fields and
    /// values alone would take `size` bytes.
    pub(super) fn of<'a>(
        pairs: impl ExactSizeIterator<Item = (&'a [u8], &'a [u8])>,
        expires: u64,
        (size, is_long): (usize, bool),
    ) -> Option<Self> {
        let entry = Base(expires).entry(Some(expires));
        let size = size + pairs.len() * entry.bytes().len();
        if pairs.len() > MAX_FIELDS || size > MAX_BYTES {
            return None;
        }
        let mut bytes = Vec::with_capacity(size + TRAILER);
        let mut triples = PackMut::new(&mut bytes);
        triples.mark_if(is_long);
        for (field, value) in pairs {
            triples.push_back_pair(field, value);
            triples.push_entry(&entry, false);
        }
        Some(Triples { bytes, base: Base(expires), next: expires })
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
        Some(Triples { bytes, base: Base(0), next: 0 })
    }

    pub(super) fn view(&self) -> PackedExpiring<'_> {
        PackedExpiring { pack: Pack::new(&self.bytes), base: self.base, next: self.next }
    }

    /// The bytes for an entry.
    pub(super) fn into_bytes(mut self) -> Vec<u8> {
        self.bytes.extend_from_slice([self.base.0, self.next].map(u64::to_le_bytes).as_flattened());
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
            let at = digits.format(self.base_for(expires).encode(expires)).as_bytes();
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
        if offsets.len() == self.view().len() {
            self.base = Base(expires);
        }
        let entry = self.base_for(Some(expires)).entry(Some(expires));
        let mut pack = PackMut::new(&mut self.bytes);
        offsets.iter().rev().for_each(|at| pack.replace_entry(*at, &entry));
        self.next = self.earliest().unwrap_or(0);
    }

    /// The base for an expiry that is about to be stored.
    fn base_for(&mut self, expires: Option<u64>) -> Base {
        if self.next == 0 {
            self.base = Base(expires.unwrap_or(0));
        }
        self.base
    }

    fn replace_expiry(&mut self, at: EntryOffset, expires: Option<u64>) {
        let old = self.base.decode(self.view().pack.get(at));
        if old != expires {
            let entry = self.base_for(expires).entry(expires);
            PackMut::new(&mut self.bytes).replace_entry(at, &entry);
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
        let next = if old == Some(self.next) {
            self.earliest()
        } else {
            self.view().next_expiry().into_iter().chain(new).min()
        };
        self.next = next.unwrap_or(0);
    }
}
