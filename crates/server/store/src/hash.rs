//! Hashes: fields and their values, packed or in a map, with or without field expiries.

mod build;
mod expiring;
mod expiring_map;
mod packed_expiring;

pub use build::set_all;
pub use expiring::ExpiringRef;
pub(crate) use expiring::{ExpiringHash, FieldChange};
pub use expiring_map::ExpiringMap;
pub use packed_expiring::PackedExpiring;

use crate::map::{Item, Map};
use crate::pack::{self, Element, EntryOffset, Pack, PackMut, size_of_entry};
use crate::table::{Edit, Hasher};
use crate::thresholds::Thresholds;
use crate::value::{Kind, Large, NewEntryValue, Packing, View};
use std::sync::Arc;

/// A read-only view of a hash.
#[derive(Clone, Copy, Debug)]
pub enum HashRef<'a> {
    /// Fields, each followed by its value.
    Packed(Pack<'a>),
    /// A map.
    Map(&'a Map),
    /// A hash with field expiries. Fields that expired before the given time are hidden.
    Expiring(ExpiringRef<'a>, u64),
}

/// A field and its value.
pub type Pair<'a> = (Element<'a>, Value<'a>);

/// A borrowed field value.
#[derive(Clone, Copy, Debug)]
pub struct Value<'a> {
    /// The value.
    pub element: Element<'a>,
    /// The value's own allocation, if it has one.
    pub shared: Option<&'a Arc<[u8]>>,
    /// The field's expiry in Unix milliseconds.
    pub expires: Option<u64>,
}

impl Value<'_> {
    /// Whether the field expired before `now`.
    #[inline]
    pub fn is_expired(&self, now: u64) -> bool {
        self.expires.is_some_and(|at| at < now)
    }
}

impl<'a> From<Element<'a>> for Value<'a> {
    fn from(element: Element<'a>) -> Self {
        Value { element, shared: None, expires: None }
    }
}

impl<'a> From<Item<'a>> for Value<'a> {
    fn from(item: Item<'a>) -> Self {
        Value { element: Element::Bytes(item.value), shared: item.shared, expires: item.expires }
    }
}

/// A field value to store.
#[derive(Clone, Copy, Debug)]
pub struct NewValue<'a> {
    /// The bytes.
    pub bytes: &'a [u8],
    /// The same bytes as a shared allocation, if the request has one.
    pub shared: Option<&'a Arc<[u8]>>,
}

impl<'a> From<&'a [u8]> for NewValue<'a> {
    fn from(bytes: &'a [u8]) -> Self {
        NewValue { bytes, shared: None }
    }
}

impl<'a> HashRef<'a> {
    /// Returns the value as a hash, or `None` for another type. Fields that expired before `cutoff`
    /// are hidden.
    #[inline]
    pub fn of(view: View<'a>, cutoff: u64) -> Option<Self> {
        match view {
            View::Packed(Packing::Hash, bytes) => Some(HashRef::Packed(Pack::new(bytes))),
            View::Large(Large::Hash(map)) => Some(HashRef::Map(map)),
            _ => ExpiringRef::of(view).map(|hash| HashRef::Expiring(hash, cutoff)),
        }
    }

    /// The number of fields, including hidden ones, as HLEN reports it.
    #[inline]
    pub fn len(self) -> usize {
        match self {
            HashRef::Packed(pack) => pack.len() / 2,
            HashRef::Map(map) => map.len(),
            HashRef::Expiring(hash, _) => hash.len(),
        }
    }

    /// The number of fields that are not hidden.
    #[inline]
    pub fn live_len(self) -> usize {
        match self {
            HashRef::Expiring(hash, cutoff) => hash.len() - hash.count_expired(cutoff),
            _ => self.len(),
        }
    }

    /// Whether it has a compact encoding.
    pub fn is_packed(self) -> bool {
        matches!(self, HashRef::Packed(_) | HashRef::Expiring(ExpiringRef::Packed(_), _))
    }

    /// Bytes of memory it accounts for.
    pub fn footprint(self) -> usize {
        match self {
            HashRef::Packed(pack) => pack.bytes().len(),
            HashRef::Map(map) => map.footprint(),
            HashRef::Expiring(hash, _) => hash.footprint(),
        }
    }

    /// Whether the hash is empty. A stored hash never is.
    pub fn is_empty(self) -> bool {
        self.len() == 0
    }

    /// The value of a field.
    #[inline]
    pub fn get(self, hasher: Hasher, field: &[u8]) -> Option<Value<'a>> {
        match self {
            HashRef::Packed(pack) => {
                let at = pack.next(pack.find(field, 1)?)?;
                Some(pack.get(at).into())
            }
            HashRef::Map(map) => map.get(hasher.hash(field), field).map(Value::from),
            HashRef::Expiring(hash, cutoff) => {
                hash.get(field).filter(|value| !value.is_expired(cutoff))
            }
        }
    }

    /// Like [`HashRef::get`], for one of several lookups. `from` is `None` for the first, and
    /// after each change of the hash.
    #[inline]
    pub(crate) fn get_next(
        self,
        hasher: Hasher,
        field: &[u8],
        from: &mut Option<EntryOffset>,
    ) -> Option<Value<'a>> {
        match self {
            HashRef::Packed(pack) => {
                Some(pack.get(pack.next(pack.find_next(from, field, 1)?)?).into())
            }
            HashRef::Expiring(ExpiringRef::Packed(packed), cutoff) => {
                packed.get_next(field, from).filter(|value| !value.is_expired(cutoff))
            }
            _ => self.get(hasher, field),
        }
    }

    /// All fields with their values.
    pub fn each(self, mut each: impl FnMut(Element<'a>, Value<'a>)) {
        match self {
            HashRef::Packed(pack) => {
                let mut elements = pack.iter();
                while let (Some(field), Some(element)) = (elements.next(), elements.next()) {
                    each(field, element.into());
                }
            }
            HashRef::Map(map) => map.each(|item| each(Element::Bytes(item.key), item.into())),
            HashRef::Expiring(hash, cutoff) => hash.each(|field, value| {
                if !value.is_expired(cutoff) {
                    each(field, value);
                }
            }),
        }
    }

    /// Visits the fields at a position, as [`Map::scan`] does. A packed hash has one position.
    /// Returns the next position and the number of fields passed, including hidden ones.
    pub fn scan(self, position: u64, mut each: impl FnMut(Element<'a>, Value<'a>)) -> (u64, usize) {
        let cutoff = if let HashRef::Expiring(_, cutoff) = self { cutoff } else { 0 };
        let mut passed = 0;
        let mut visit = |field, value: Value<'a>| {
            passed += 1;
            if !value.is_expired(cutoff) {
                each(field, value);
            }
        };
        let next = match self {
            HashRef::Packed(_) => {
                self.each(visit);
                0
            }
            HashRef::Map(map) => {
                map.scan(position, |item| visit(Element::Bytes(item.key), item.into()))
            }
            HashRef::Expiring(hash, _) => hash.scan(position, visit),
        };
        (next, passed)
    }

    /// Draws a field uniformly; `None` if that one is hidden.
    pub fn random(self, random: &mut dyn FnMut() -> u64) -> Option<Pair<'a>> {
        match self {
            HashRef::Packed(pack) => {
                let index = (u128::from(random()) * (pack.len() as u128 / 2)) >> 64;
                let at = pack.nth(index as i64 * 2)?;
                Some((pack.get(at), pack.get(pack.next(at)?).into()))
            }
            HashRef::Map(map) => {
                map.random(random).map(|item| (Element::Bytes(item.key), item.into()))
            }
            HashRef::Expiring(hash, cutoff) => {
                hash.random(random).filter(|(_, value)| !value.is_expired(cutoff))
            }
        }
    }
}

/// Whether the key holds a hash, or nothing.
pub fn is_hash_or_none(edit: &Edit<'_, '_>) -> bool {
    edit.entry().is_none_or(|entry| entry.view().kind() == Kind::Hash)
}

/// The expiry of a field, whether or not it has passed.
#[inline]
pub fn expiry_of(edit: &Edit<'_, '_>, field: &[u8]) -> Option<u64> {
    ExpiringRef::of(edit.entry()?.view())?.get(field)?.expires
}

/// Sets a field without an expiry and returns whether it is new. Creates a missing key; leaves a
/// key of another type unchanged.
pub fn set(
    edit: &mut Edit<'_, '_>,
    (hasher, thresholds): (Hasher, &Thresholds),
    field: &[u8],
    value: NewValue<'_>,
) -> bool {
    let view = edit.entry().map(|entry| entry.view());
    let is_long = field.len().max(value.bytes.len()) as u64 > thresholds.hash_value;
    let pair = size_of_entry(field) + size_of_entry(value.bytes);
    match view {
        None if thresholds.hash_entries > 0
            && pack::can_hold(is_long, 1, pack::EMPTY.len() + pair) =>
        {
            let mut bytes = Vec::with_capacity(field.len() + value.bytes.len() + 16);
            PackMut::new(&mut bytes).mark_if(is_long).push_back_pair(field, value.bytes);
            edit.put(NewEntryValue::Packed(Packing::Hash, &bytes), None);
            true
        }
        None => {
            edit.put(NewEntryValue::Large(Large::Hash(Map::default())), None);
            set_in_map(edit, hasher, field, value)
        }
        Some(View::Packed(Packing::Hash, bytes)) => {
            let pack = Pack::new(bytes);
            let found = pack.find(field, 1);
            let fields = pack.len() / 2 + usize::from(found.is_none());
            let full = found.is_none() && fields as u64 > thresholds.hash_entries;
            if full || !pack::can_hold(is_long || pack.is_oversized(), fields, bytes.len() + pair) {
                let map = unpacked(pack, hasher);
                edit.put_keeping_expiry(NewEntryValue::Large(Large::Hash(map)));
                return set_in_map(edit, hasher, field, value);
            }
            PackMut::new(edit).mark_if(is_long);
            set_in_pack(edit, found, field, value.bytes)
        }
        Some(view) if ExpiringRef::of(view).is_some() => {
            change_expiring(edit, hasher, field, FieldChange::Put(value, None, thresholds))
        }
        Some(_) => set_in_map(edit, hasher, field, value),
    }
}

/// Like [`set`], with an expiry.
#[inline]
pub fn set_with_expiry(
    edit: &mut Edit<'_, '_>,
    limits: (Hasher, &Thresholds),
    field: &[u8],
    value: NewValue<'_>,
    expires: Option<u64>,
) -> bool {
    match expires {
        None => set(edit, limits, field, value),
        Some(_) => {
            change_expiring(edit, limits.0, field, FieldChange::Put(value, expires, limits.1))
        }
    }
}

/// Sets or removes the expiry of a field that exists.
pub fn set_expiry(edit: &mut Edit<'_, '_>, hasher: Hasher, field: &[u8], expires: Option<u64>) {
    change_expiring(edit, hasher, field, FieldChange::Expire(expires));
}

/// Sets the expiry of those fields that `decide` accepts, in one pass. Returns false and does
/// nothing unless the hash is a pack with expiries that has all the fields in this order.
pub fn set_expiries_in_order(
    edit: &mut Edit<'_, '_>,
    (fields, expires): (&[&[u8]], u64),
    mut decide: impl FnMut(usize, Value<'_>) -> bool,
) -> bool {
    let hash = edit.entry().and_then(|entry| ExpiringRef::of(entry.view()));
    let Some(ExpiringRef::Packed(packed)) = hash else { return false };
    let Some(found) = packed.find_in_order(fields) else { return false };
    let accepted = found.into_iter().enumerate().filter(|(index, (old, _))| decide(*index, *old));
    let offsets: Vec<EntryOffset> = accepted.map(|(_, (_, at))| at).collect();
    if !offsets.is_empty() {
        let mut triples = packed.to_triples();
        triples.set_expiries(&offsets, expires);
        store(edit, ExpiringHash::Packed(triples));
    }
    true
}

/// Changes a hash or a missing key in the encoding with expiries, and returns whether the field is
/// new. Without any expiry left, the hash returns to a plain encoding.
fn change_expiring(
    edit: &mut Edit<'_, '_>,
    hasher: Hasher,
    field: &[u8],
    change: FieldChange<'_>,
) -> bool {
    let mut hash = match edit.entry().map(|entry| entry.view()) {
        None => ExpiringHash::default(),
        Some(View::Packed(Packing::Hash, bytes)) => {
            ExpiringHash::from_pack(Pack::new(bytes), hasher)
        }
        Some(View::Packed(Packing::ExpiringHash, bytes)) => {
            ExpiringHash::Packed(PackedExpiring::new(bytes).to_triples())
        }
        Some(_) => {
            return edit.change_large(|large| change_map(large, hasher, field, change))
                == Some(true);
        }
    };
    let is_new = hash.apply(hasher, field, change);
    store(edit, hash);
    is_new
}

fn change_map(large: &mut Large, hasher: Hasher, field: &[u8], change: FieldChange<'_>) -> bool {
    if let Large::Hash(map) = large {
        *large = Large::ExpiringHash(ExpiringMap::new(std::mem::take(map), hasher));
    }
    let Large::ExpiringHash(map) = large else { return false };
    let is_new = map.apply(field, change);
    if map.next_expiry().is_none() {
        *large = Large::Hash(std::mem::take(&mut map.fields));
    }
    is_new
}

fn store(edit: &mut Edit<'_, '_>, hash: ExpiringHash) {
    if let Some(value) = hash.finish().as_new() {
        edit.put_keeping_expiry(value);
    }
}

fn set_in_pack(
    edit: &mut Edit<'_, '_>,
    found: Option<EntryOffset>,
    field: &[u8],
    value: &[u8],
) -> bool {
    let Some(at) = found else {
        PackMut::new(edit).push_back_pair(field, value);
        return true;
    };
    let Some(at) = Pack::new(edit.packed()).next(at) else { return false };
    PackMut::new(edit).replace(at, value);
    false
}

fn set_in_map(edit: &mut Edit<'_, '_>, hasher: Hasher, field: &[u8], value: NewValue<'_>) -> bool {
    let new = edit.change_large(|large| match large {
        Large::Hash(map) => map.put(hasher, (hasher.hash(field), field), value.bytes, value.shared),
        _ => false,
    });
    new.unwrap_or(false)
}

/// Removes a field, expired or not, and returns whether it existed. Deletes the key with its last
/// field.
pub fn remove(edit: &mut Edit<'_, '_>, hasher: Hasher, field: &[u8]) -> bool {
    let left = match edit.entry().map(|entry| entry.view()) {
        Some(View::Packed(Packing::Hash, bytes)) => {
            let pack = Pack::new(bytes);
            let Some(at) = pack.find(field, 1) else { return false };
            let left = pack.len() / 2 - 1;
            if left > 0 {
                PackMut::new(edit).remove(at, 2);
            }
            left
        }
        Some(View::Large(Large::Hash(map))) => {
            // Avoid copy-on-write for a missing field.
            if map.get(hasher.hash(field), field).is_none() {
                return false;
            }
            let left = edit.change_large(|large| match large {
                Large::Hash(map) => {
                    map.remove(hasher, hasher.hash(field), field);
                    map.len()
                }
                _ => 1,
            });
            left.unwrap_or(1)
        }
        Some(view) => {
            let hash = ExpiringRef::of(view).filter(|hash| hash.get(field).is_some());
            let Some(hash) = hash else { return false };
            let left = hash.len() - 1;
            if left > 0 {
                change_expiring(edit, hasher, field, FieldChange::Remove);
            }
            left
        }
        None => return false,
    };
    if left == 0 {
        edit.remove();
    }
    true
}

/// Converts a packed hash to a map.
pub fn unpacked(pack: Pack<'_>, hasher: Hasher) -> Map {
    let mut map = Map::default();
    HashRef::Packed(pack).each(|field, value| {
        field.with(|field| {
            value.element.with(|value| {
                map.put(hasher, (hasher.hash(field), field), value, None);
            });
        });
    });
    map
}
