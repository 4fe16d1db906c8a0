//! Hashes in which at least one field has an expiry.
//!
//! They have encodings of their own, so that other hashes pay nothing for the feature. Expiries are
//! Unix milliseconds. An expired field stays until it is removed; [`super::HashRef`] hides it.

use super::expiring_map::ExpiringMap;
use super::packed_expiring::{PackedExpiring, Triples};
use super::{NewValue, Pair, Value};
use crate::map::{Item, Map};
use crate::pack::{Element, Pack};
use crate::rdb::Loaded;
use crate::table::Hasher;
use crate::thresholds::Thresholds;
use crate::value::{Large, Packing, View};

/// A read-only view of a hash with field expiries.
#[derive(Clone, Copy, Debug)]
pub enum ExpiringRef<'a> {
    /// A few fields.
    Packed(PackedExpiring<'a>),
    /// Any number of fields.
    Map(&'a ExpiringMap),
}

impl<'a> ExpiringRef<'a> {
    /// Returns the value, if it is such a hash.
    #[inline]
    pub fn of(view: View<'a>) -> Option<Self> {
        match view {
            View::Packed(Packing::ExpiringHash, bytes) => Some(Self::packed(bytes)),
            View::Large(Large::ExpiringHash(map)) => Some(Self::Map(map)),
            _ => None,
        }
    }

    /// Reads the bytes of a [`Packing::ExpiringHash`].
    #[inline]
    pub(crate) fn packed(bytes: &'a [u8]) -> Self {
        Self::Packed(PackedExpiring::new(bytes))
    }

    /// The number of fields, including expired ones.
    pub(crate) fn len(self) -> usize {
        match self {
            Self::Packed(packed) => packed.len(),
            Self::Map(map) => map.fields.len(),
        }
    }

    /// Bytes of memory it accounts for, shared or not.
    pub(crate) fn footprint(self) -> usize {
        match self {
            Self::Packed(packed) => packed.footprint(),
            Self::Map(map) => map.footprint(),
        }
    }

    /// The earliest expiry; `None` if no field has one.
    #[inline]
    pub fn next_expiry(self) -> Option<u64> {
        match self {
            Self::Packed(packed) => packed.next_expiry(),
            Self::Map(map) => map.next_expiry(),
        }
    }

    /// Looks up a field, expired or not.
    pub fn get(self, field: &[u8]) -> Option<Value<'a>> {
        match self {
            Self::Packed(packed) => packed.get(field),
            Self::Map(map) => map.get(field),
        }
    }

    /// Visits the fields at a position, as [`Map::scan`] does. A packed hash has one position.
    pub fn scan(self, position: u64, mut each: impl FnMut(Element<'a>, Value<'a>)) -> u64 {
        let mut visit = |(field, value)| each(field, value);
        match self {
            Self::Packed(packed) => {
                packed.iter().for_each(visit);
                0
            }
            Self::Map(map) => map.fields.scan(position, |item| visit(pair(item))),
        }
    }

    /// Visits all fields, expired or not.
    pub fn each(self, mut each: impl FnMut(Element<'a>, Value<'a>)) {
        let mut position = self.scan(0, &mut each);
        while position != 0 {
            position = self.scan(position, &mut each);
        }
    }

    /// A uniformly random field, expired or not.
    pub(super) fn random(self, random: &mut dyn FnMut() -> u64) -> Option<Pair<'a>> {
        match self {
            Self::Packed(packed) => {
                packed.iter().nth(((u128::from(random()) * packed.len() as u128) >> 64) as usize)
            }
            Self::Map(map) => map.fields.random(random).map(pair),
        }
    }

    /// Whether all fields expired before `now`.
    pub(crate) fn is_expired(self, now: u64) -> bool {
        match self {
            Self::Packed(packed) => self.count_expired(now) == packed.len(),
            Self::Map(map) => map.is_expired(now),
        }
    }

    /// The number of fields that expired before `now`.
    pub fn count_expired(self, now: u64) -> usize {
        match self {
            _ if self.next_expiry().is_none_or(|at| at >= now) => 0,
            Self::Packed(packed) => {
                packed.iter().filter(|(_, value)| value.is_expired(now)).count()
            }
            Self::Map(map) => map.fields.count_expired(now),
        }
    }

    /// The names of up to `most` fields that expired before `now`.
    pub fn expired(self, now: u64, most: usize) -> Vec<Vec<u8>> {
        match self {
            Self::Packed(packed) => {
                let expired = packed.iter().filter(|(_, value)| value.is_expired(now));
                expired.take(most).map(|(field, _)| field.to_vec()).collect()
            }
            Self::Map(map) => {
                map.fields.expired(now, most).iter().map(|item| item.key.to_vec()).collect()
            }
        }
    }
}

fn pair(item: Item<'_>) -> Pair<'_> {
    (Element::Bytes(item.key), item.into())
}

/// A change to one field.
#[derive(Clone, Copy)]
pub(crate) enum FieldChange<'a> {
    /// Stores a value with an expiry.
    Put(NewValue<'a>, Option<u64>, &'a Thresholds),
    /// Sets or removes the expiry of a field that exists.
    Expire(Option<u64>),
    Remove,
}

/// A hash with field expiries that is not stored in an entry yet.
#[derive(Debug)]
pub(crate) enum ExpiringHash {
    Packed(Triples),
    Map(Box<ExpiringMap>),
}

impl ExpiringHash {
    /// Copies a packed hash without expiries.
    pub(super) fn from_pack(pack: Pack<'_>, hasher: Hasher) -> Self {
        match Triples::from_pairs(pack) {
            Some(triples) => Self::Packed(triples),
            None => Self::Map(ExpiringMap::new(super::unpacked(pack, hasher), hasher)),
        }
    }

    pub(crate) fn view(&self) -> ExpiringRef<'_> {
        match self {
            Self::Packed(triples) => ExpiringRef::Packed(triples.view()),
            Self::Map(map) => ExpiringRef::Map(map),
        }
    }

    /// Returns whether the field is new.
    pub(crate) fn apply(&mut self, hasher: Hasher, field: &[u8], change: FieldChange<'_>) -> bool {
        match (&mut *self, change) {
            (Self::Map(map), _) => return map.apply(field, change),
            (Self::Packed(triples), FieldChange::Expire(at)) => triples.set_expiry(field, at),
            (Self::Packed(triples), FieldChange::Remove) => triples.remove(field),
            (Self::Packed(triples), FieldChange::Put(value, expires, thresholds)) => {
                if let Some(is_new) = triples.put(thresholds, field, value.bytes, expires) {
                    return is_new;
                }
                let mut map = ExpiringMap::new(Map::default(), hasher);
                for (field, old) in triples.view().iter() {
                    let bytes = old.element.to_vec();
                    let put = FieldChange::Put(bytes[..].into(), old.expires, thresholds);
                    field.with(|field| map.apply(field, put));
                }
                *self = Self::Map(map);
                return self.apply(hasher, field, change);
            }
        }
        false
    }

    /// The value to store. Without any expiry it has a plain encoding, so that it can be saved as
    /// RDB version 10.
    pub(crate) fn finish(self) -> Loaded {
        match (self.view().next_expiry(), self) {
            (Some(_), Self::Packed(packed)) => {
                Loaded::Packed(Packing::ExpiringHash, packed.into_bytes())
            }
            (None, Self::Packed(packed)) => Loaded::Packed(Packing::Hash, packed.to_pairs()),
            (Some(_), Self::Map(map)) => Loaded::Large(Large::ExpiringHash(map)),
            (None, Self::Map(map)) => Loaded::Large(Large::Hash(map.fields)),
        }
    }
}

impl Default for ExpiringHash {
    fn default() -> Self {
        Self::Packed(Triples::new())
    }
}
