//! Hashes: fields and their values, packed or in a map.

use crate::map::Map;
use crate::pack::{Element, EntryOffset, Pack, PackMut, size_of_entry};
use crate::table::{Edit, Hasher};
use crate::thresholds::Thresholds;
use crate::value::{Kind, Large, NewEntryValue, PACKED_MAX, Packing, View};
use std::sync::Arc;

/// A read-only view of a hash.
#[derive(Clone, Copy, Debug)]
pub enum HashRef<'a> {
    /// Fields, each followed by its value.
    Packed(Pack<'a>),
    /// A map.
    Map(&'a Map),
}

/// A borrowed field value.
#[derive(Clone, Copy, Debug)]
pub struct Value<'a> {
    /// The value.
    pub element: Element<'a>,
    /// The value's own allocation, if it has one.
    pub shared: Option<&'a Arc<[u8]>>,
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
    /// Returns the value as a hash, or `None` for another type.
    #[inline]
    pub fn of(view: View<'a>) -> Option<Self> {
        match view {
            View::Packed(Packing::Hash, bytes) => Some(HashRef::Packed(Pack::new(bytes))),
            View::Large(Large::Hash(map)) => Some(HashRef::Map(map)),
            _ => None,
        }
    }

    /// How many fields it has.
    #[inline]
    pub fn len(self) -> usize {
        match self {
            HashRef::Packed(pack) => pack.len() / 2,
            HashRef::Map(map) => map.len(),
        }
    }

    /// Bytes of memory it accounts for.
    pub fn footprint(self) -> usize {
        match self {
            HashRef::Packed(pack) => pack.bytes().len(),
            HashRef::Map(map) => map.footprint(),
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
                Some(Value { element: pack.get(at), shared: None })
            }
            HashRef::Map(map) => {
                let item = map.get(hasher.hash(field), field)?;
                Some(Value { element: Element::Bytes(item.value), shared: item.shared })
            }
        }
    }

    /// All fields with their values.
    pub fn each(self, mut each: impl FnMut(Element<'a>, Value<'a>)) {
        match self {
            HashRef::Packed(pack) => {
                let mut elements = pack.iter();
                while let (Some(field), Some(element)) = (elements.next(), elements.next()) {
                    each(field, Value { element, shared: None });
                }
            }
            HashRef::Map(map) => map.each(|item| {
                let value = Value { element: Element::Bytes(item.value), shared: item.shared };
                each(Element::Bytes(item.key), value);
            }),
        }
    }
}

/// Whether the key holds a hash, or nothing.
pub fn is_hash_or_none(edit: &Edit<'_, '_>) -> bool {
    edit.entry().is_none_or(|entry| entry.view().kind() == Kind::Hash)
}

/// Sets a field and returns whether it is new. Creates a missing key; leaves a key of another type
/// unchanged.
pub fn set(
    edit: &mut Edit<'_, '_>,
    (hasher, thresholds): (Hasher, &Thresholds),
    field: &[u8],
    value: NewValue<'_>,
) -> bool {
    let view = edit.entry().map(|entry| entry.view());
    let small = |bytes: &[u8]| bytes.len() as u64 <= thresholds.hash_value;
    let pair = size_of_entry(field) + size_of_entry(value.bytes);
    let small = small(field) && small(value.bytes) && pair < PACKED_MAX;
    match view {
        None if small && thresholds.hash_entries > 0 => {
            let mut bytes = Vec::with_capacity(field.len() + value.bytes.len() + 16);
            PackMut::new(&mut bytes).push_back_pair(field, value.bytes);
            edit.put(NewEntryValue::Packed(Packing::Hash, &bytes), None);
            true
        }
        None => {
            edit.put(NewEntryValue::Large(Large::Hash(Map::default())), None);
            set_in_map(edit, hasher, field, value)
        }
        Some(View::Packed(Packing::Hash, bytes)) => {
            let pack = Pack::new(bytes);
            let found = if small { pack.find(field, 1) } else { None };
            let full = found.is_none() && pack.len() as u64 / 2 >= thresholds.hash_entries;
            if !small || full || bytes.len() + pair > PACKED_MAX {
                let map = unpacked(pack, hasher);
                edit.put_keeping_expiry(NewEntryValue::Large(Large::Hash(map)));
                return set_in_map(edit, hasher, field, value);
            }
            set_in_pack(edit, found, field, value.bytes)
        }
        Some(_) => set_in_map(edit, hasher, field, value),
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

/// Removes a field and returns whether it existed. Deletes the key with its last field.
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
        _ => return false,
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
