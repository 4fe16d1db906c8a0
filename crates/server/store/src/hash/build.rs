//! Writes all fields of a hash at once. One by one, each would search and copy the pack.

use super::packed_expiring::Triples;
use super::{ExpiringHash, ExpiringMap, ExpiringRef, FieldChange, NewValue, store};
use crate::map::{Item, Map};
use crate::pack::{self, PackMut, size_of_entry};
use crate::table::{Edit, Hasher};
use crate::thresholds::Thresholds;
use crate::value::{Large, NewEntryValue, Packing};

/// Sets distinct fields in a missing key. With an expiry, it also replaces a small hash with
/// expiries that has just these fields, in this order. Otherwise returns false and does nothing.
#[inline]
pub fn set_all<'a>(
    edit: &mut Edit<'_, '_>,
    limits: (Hasher, &Thresholds),
    pairs: impl ExactSizeIterator<Item = (&'a [u8], NewValue<'a>)> + Clone,
    expires: Option<u64>,
) -> bool {
    pairs.len() >= pack::BUILD_FROM && set_many(edit, limits, pairs, expires)
}

/// Not inlined, so that a command with a single field does not pay for its stack frame.
#[inline(never)]
fn set_many<'a>(
    edit: &mut Edit<'_, '_>,
    (hasher, thresholds): (Hasher, &Thresholds),
    pairs: impl ExactSizeIterator<Item = (&'a [u8], NewValue<'a>)> + Clone,
    expires: Option<u64>,
) -> bool {
    let fields = || pairs.clone().map(|(field, _)| field);
    let was_long = match edit.entry().map(|entry| ExpiringRef::of(entry.view())) {
        None if pack::are_distinct(fields()) => false,
        Some(Some(ExpiringRef::Packed(old))) if expires.is_some() && old.has_only(fields()) => {
            old.is_oversized()
        }
        _ => return false,
    };
    let texts = || pairs.clone().flat_map(|(field, value)| [field, value.bytes]);
    let is_long = was_long || texts().any(|text| text.len() as u64 > thresholds.hash_value);
    let size = pack::EMPTY.len() + texts().map(size_of_entry).sum::<usize>();
    let is_small =
        pairs.len() as u64 <= thresholds.hash_entries && pack::can_hold(is_long, pairs.len(), size);
    if is_small && expires.is_none() {
        let mut bytes = Vec::with_capacity(size);
        PackMut::new(&mut bytes).mark_if(is_long).push_back_all(&texts().collect::<Vec<_>>());
        edit.put(NewEntryValue::Packed(Packing::Hash, &bytes), None);
        return true;
    }
    let plain = pairs.clone().map(|(field, value)| (field, value.bytes));
    let packed =
        expires.filter(|_| is_small).and_then(|at| Triples::of(plain, at, (size, is_long)));
    if let Some(triples) = packed {
        store(edit, ExpiringHash::Packed(triples));
        return true;
    }
    let item = |(key, NewValue { bytes, shared }): (&'a [u8], NewValue<'a>)| {
        (hasher.hash(key), Item { key, value: bytes, shared, expires })
    };
    let Some(map) = Map::build(pairs.clone().map(item)) else { return false };
    if expires.is_none() {
        edit.put(NewEntryValue::Large(Large::Hash(map)), None);
        return true;
    }
    let mut map = ExpiringMap::new(map, hasher);
    for field in fields() {
        map.apply(field, FieldChange::Expire(expires));
    }
    store(edit, ExpiringHash::Map(map));
    true
}
