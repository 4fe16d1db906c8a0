//! Hashes in which at least one field has an expiry.
//!
//! They have encodings of their own, so that other hashes pay nothing for the feature. Expiries are
//! Unix milliseconds. An expired field stays until it is removed; [`super::HashRef`] hides it.

use super::packed_expiring::PackedExpiring;
use super::{NewValue, Value};
use crate::defrag::{Cursor, DefragCounts};
use crate::map::{Item, Map};
use crate::pack::{Element, Pack};
use crate::stream::OrderedMap;
use crate::table::{Hash, Hasher};
use crate::thresholds::Thresholds;

/// A hash with field expiries. Cloning is O(1).
#[derive(Clone, Debug)]
pub enum ExpiringHash {
    /// A few short fields.
    Packed(PackedExpiring),
    /// Any number of fields.
    Map(Box<ExpiringMap>),
}

/// A map with expiries next to it, so that giving a large hash its first expiry takes O(1).
#[derive(Clone)]
pub struct ExpiringMap {
    pub(super) fields: Map,
    /// The expiry of each field that has one, in eight bytes.
    expiries: Map,
    /// The [`order_key`] of each of them.
    order: OrderedMap<u128, ()>,
    /// The first expiry in `order`.
    next: Option<u64>,
    hasher: Hasher,
}

impl ExpiringHash {
    /// Moves one node for defragmentation. Returns where to continue.
    pub(crate) fn defrag(&mut self, from: Cursor, counts: &mut DefragCounts) -> Option<Cursor> {
        let next = match (self, from.part) {
            (ExpiringHash::Packed(packed), _) => {
                counts.relocate(&mut packed.bytes);
                return None;
            }
            (ExpiringHash::Map(map), 0) => map.fields.defrag(from.at, counts),
            (ExpiringHash::Map(map), 1) => map.expiries.defrag(from.at, counts),
            (ExpiringHash::Map(map), _) => map.order.defrag(from.at, counts),
        };
        from.after(next, 3)
    }

    /// An empty hash in the compact encoding.
    pub fn new() -> Self {
        ExpiringHash::Packed(PackedExpiring::new())
    }

    /// Copies a packed hash without expiries.
    pub(super) fn from_pack(pack: Pack<'_>, hasher: Hasher) -> Self {
        match PackedExpiring::from_pairs(pack) {
            Some(packed) => ExpiringHash::Packed(packed),
            None => ExpiringHash::from_map(super::unpacked(pack, hasher), hasher),
        }
    }

    pub(super) fn from_map(fields: Map, hasher: Hasher) -> Self {
        let (expiries, order) = Default::default();
        ExpiringHash::Map(Box::new(ExpiringMap { fields, expiries, order, next: None, hasher }))
    }

    /// The number of fields, including expired ones.
    pub fn len(&self) -> usize {
        match self {
            ExpiringHash::Packed(packed) => packed.len(),
            ExpiringHash::Map(map) => map.fields.len(),
        }
    }

    /// Whether it has no field.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The earliest expiry; `None` if no field has one.
    #[inline]
    pub fn next_expiry(&self) -> Option<u64> {
        match self {
            ExpiringHash::Packed(packed) => packed.next_expiry(),
            ExpiringHash::Map(map) => map.next,
        }
    }

    /// Looks up a field, expired or not.
    pub fn get(&self, field: &[u8]) -> Option<Value<'_>> {
        match self {
            ExpiringHash::Packed(packed) => packed.get(field),
            ExpiringHash::Map(map) => {
                let hash = map.hasher.hash(field);
                map.expiries.prefetch_element(hash);
                let item = map.fields.get(hash, field)?;
                Some(Value { expires: map.expiry(hash, field), ..item.into() })
            }
        }
    }

    /// Visits the fields at a position, as [`Map::scan`] does. A packed hash has one position.
    pub fn scan<'a>(&'a self, position: u64, mut each: impl FnMut(Element<'a>, Value<'a>)) -> u64 {
        match self {
            ExpiringHash::Packed(packed) => {
                packed.iter().for_each(|(field, value)| each(field, value));
                0
            }
            ExpiringHash::Map(map) => {
                map.fields.scan(position, |item| each(Element::Bytes(item.key), map.value(item)))
            }
        }
    }

    /// Visits all fields, expired or not.
    pub fn each<'a>(&'a self, mut each: impl FnMut(Element<'a>, Value<'a>)) {
        let mut position = self.scan(0, &mut each);
        while position != 0 {
            position = self.scan(position, &mut each);
        }
    }

    /// A uniformly random field, expired or not.
    pub(super) fn random(&self, random: &mut dyn FnMut() -> u64) -> Option<super::Pair<'_>> {
        match self {
            ExpiringHash::Packed(packed) => {
                packed.iter().nth(((u128::from(random()) * packed.len() as u128) >> 64) as usize)
            }
            ExpiringHash::Map(map) => {
                map.fields.random(random).map(|item| (Element::Bytes(item.key), map.value(item)))
            }
        }
    }

    /// The number of fields that expired before `now`.
    pub fn count_expired(&self, now: u64) -> usize {
        match self {
            _ if self.next_expiry().is_none_or(|at| at >= now) => 0,
            ExpiringHash::Packed(packed) => {
                packed.iter().filter(|(_, value)| value.is_expired(now)).count()
            }
            ExpiringHash::Map(map) => map.order.rank(&order_key(now, Hash(0))),
        }
    }

    /// The names of up to `most` fields that expired before `now`.
    pub fn expired(&self, now: u64, most: usize) -> Vec<Vec<u8>> {
        match self {
            ExpiringHash::Packed(packed) => {
                let expired = packed.iter().filter(|(_, value)| value.is_expired(now));
                expired.take(most).map(|(field, _)| field.to_vec()).collect()
            }
            ExpiringHash::Map(map) => {
                let expired =
                    map.order.iter().take_while(|(key, ())| time_of(*key) < now).take(most);
                let field = |hash| map.expiries.by_hash(Hash(hash), &map.hasher);
                expired.filter_map(|(key, ())| Some(field(*key as u64)?.key.to_vec())).collect()
            }
        }
    }

    /// Stores a field with this expiry, and returns whether the field is new.
    pub fn put(
        &mut self,
        (hasher, thresholds): (Hasher, &Thresholds),
        field: &[u8],
        value: NewValue<'_>,
        expires: Option<u64>,
    ) -> bool {
        match self {
            ExpiringHash::Packed(packed) => {
                if let Some(new) = packed.put(thresholds, field, value.bytes, expires) {
                    return new;
                }
                let mut map = ExpiringHash::from_map(Map::default(), hasher);
                for (field, old) in packed.iter() {
                    let bytes = old.element.to_vec();
                    let limits = (hasher, thresholds);
                    field.with(|field| map.put(limits, field, bytes[..].into(), old.expires));
                }
                *self = map;
                self.put((hasher, thresholds), field, value, expires)
            }
            ExpiringHash::Map(map) => {
                let hash = hasher.hash(field);
                map.set_expiry(hash, field, expires);
                map.fields.put(hasher, (hash, field), value.bytes, value.shared)
            }
        }
    }

    /// Sets or removes the expiry of a field that exists.
    pub(super) fn set_expiry(&mut self, field: &[u8], expires: Option<u64>) {
        match self {
            ExpiringHash::Packed(packed) => packed.set_expiry(field, expires),
            ExpiringHash::Map(map) => map.set_expiry(map.hasher.hash(field), field, expires),
        }
    }

    pub(super) fn remove(&mut self, field: &[u8]) {
        match self {
            ExpiringHash::Packed(packed) => packed.remove(field),
            ExpiringHash::Map(map) => {
                let hash = map.hasher.hash(field);
                map.set_expiry(hash, field, None);
                map.fields.remove(map.hasher, hash, field);
            }
        }
    }

    /// Bytes of memory it accounts for, shared or not.
    pub fn footprint(&self) -> usize {
        match self {
            ExpiringHash::Packed(packed) => packed.footprint(),
            ExpiringHash::Map(map) => {
                let parts = map.fields.footprint() + map.expiries.footprint();
                size_of::<ExpiringMap>() + parts + map.order.footprint()
            }
        }
    }

    /// Bytes that were copied since the last call because a clone shared them.
    pub(crate) fn take_copied(&mut self) -> usize {
        match self {
            ExpiringHash::Packed(packed) => packed.take_copied(),
            ExpiringHash::Map(map) => {
                map.fields.take_copied() + map.expiries.take_copied() + map.order.take_copied()
            }
        }
    }

    /// Drops the hash, calling `pause` periodically. Returns the bytes freed.
    pub(crate) fn free(self, pause: &mut dyn FnMut()) -> usize {
        match self {
            ExpiringHash::Packed(packed) => packed.free(),
            ExpiringHash::Map(map) => {
                let maps = map.fields.free(pause) + map.expiries.free(pause);
                size_of::<ExpiringMap>() + maps + map.order.free(pause)
            }
        }
    }

    /// Prefetches for a field lookup.
    pub(crate) fn prefetch(&self, field: &[u8]) {
        if let ExpiringHash::Map(map) = self {
            let hash = map.hasher.hash(field);
            map.fields.prefetch(hash);
            map.expiries.prefetch(hash);
        }
    }
}

impl Default for ExpiringHash {
    fn default() -> Self {
        ExpiringHash::new()
    }
}

impl ExpiringMap {
    fn expiry(&self, hash: Hash, field: &[u8]) -> Option<u64> {
        let bytes = self.expiries.get(hash, field)?.value;
        bytes.try_into().ok().map(u64::from_le_bytes)
    }

    fn value<'a>(&self, item: Item<'a>) -> Value<'a> {
        Value { expires: self.expiry(self.hasher.hash(item.key), item.key), ..item.into() }
    }

    fn set_expiry(&mut self, hash: Hash, field: &[u8], expires: Option<u64>) {
        let old = self.expiry(hash, field);
        if old == expires {
            return;
        }
        // The old position is loaded while the new one is stored.
        let old_key = old.map(|at| order_key(at, hash)).inspect(|key| self.order.prefetch(key));
        if let Some(at) = expires {
            self.order.insert(order_key(at, hash), ());
            self.expiries.put(self.hasher, (hash, field), &at.to_le_bytes(), None);
        } else {
            self.expiries.remove(self.hasher, hash, field);
        }
        if let Some(key) = old_key {
            self.order.remove(&key);
        }
        self.next = match old == self.next {
            true => self.order.first().copied().map(time_of),
            false => self.next.into_iter().chain(expires).min(),
        };
    }
}

/// An expiry followed by the field's hash. One integer compares faster than a pair.
fn order_key(at: u64, hash: Hash) -> u128 {
    u128::from(at) << 64 | u128::from(hash.0)
}

fn time_of(order_key: u128) -> u64 {
    (order_key >> 64) as u64
}

impl std::fmt::Debug for ExpiringMap {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} fields, {} with an expiry", self.fields.len(), self.expiries.len())
    }
}
