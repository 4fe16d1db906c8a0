//! The large encoding of a hash with field expiries.

use super::{FieldChange, Pair, Value};
use crate::defrag::{Cursor, DefragCounts};
use crate::map::{Item, Map};
use crate::pack::Element;
use crate::stream::OrderedMap;
use crate::table::{Hash, Hasher};

/// A map with expiries next to it, so that giving a large hash its first expiry takes O(1). Cloning
/// is O(1) too.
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

/// Reading.
impl ExpiringMap {
    pub(crate) fn next_expiry(&self) -> Option<u64> {
        self.next
    }

    pub(super) fn get(&self, field: &[u8]) -> Option<Value<'_>> {
        let hash = self.hasher.hash(field);
        self.expiries.prefetch_element(hash);
        let item = self.fields.get(hash, field)?;
        Some(Value { expires: self.expiry(hash, field), ..item.into() })
    }

    pub(super) fn pair<'a>(&self, item: Item<'a>) -> Pair<'a> {
        let expires = self.expiry(self.hasher.hash(item.key), item.key);
        (Element::Bytes(item.key), Value { expires, ..item.into() })
    }

    pub(super) fn count_expired(&self, now: u64) -> usize {
        self.order.rank(&order_key(now, Hash(0)))
    }

    pub(super) fn expired(&self, now: u64, most: usize) -> Vec<Vec<u8>> {
        let expired = self.order.iter().take_while(|(key, ())| time_of(*key) < now).take(most);
        let field = |hash| self.expiries.by_hash(Hash(hash), &self.hasher);
        expired.filter_map(|(key, ())| Some(field(*key as u64)?.key.to_vec())).collect()
    }

    /// Prefetches for a field lookup.
    pub(crate) fn prefetch(&self, field: &[u8]) {
        let hash = self.hasher.hash(field);
        self.fields.prefetch(hash);
        self.expiries.prefetch(hash);
    }
}

/// Memory.
impl ExpiringMap {
    /// Moves one node for defragmentation. Returns where to continue.
    pub(crate) fn defrag(&mut self, from: Cursor, counts: &mut DefragCounts) -> Option<Cursor> {
        let next = match from.part {
            0 => self.fields.defrag(from.at, counts),
            1 => self.expiries.defrag(from.at, counts),
            _ => self.order.defrag(from.at, counts),
        };
        from.after(next, 3)
    }

    /// Bytes of memory it accounts for, shared or not.
    pub(crate) fn footprint(&self) -> usize {
        let maps = self.fields.footprint() + self.expiries.footprint();
        size_of::<Self>() + maps + self.order.footprint()
    }

    /// Bytes that were copied since the last call because a clone shared them.
    pub(crate) fn take_copied(&mut self) -> usize {
        self.fields.take_copied() + self.expiries.take_copied() + self.order.take_copied()
    }

    /// Drops the hash, calling `pause` periodically. Returns the bytes freed.
    pub(crate) fn free(self, pause: &mut dyn FnMut()) -> usize {
        let maps = self.fields.free(pause) + self.expiries.free(pause);
        size_of::<Self>() + maps + self.order.free(pause)
    }
}

/// Changing.
impl ExpiringMap {
    pub(super) fn new(fields: Map, hasher: Hasher) -> Box<Self> {
        let (expiries, order) = Default::default();
        Box::new(ExpiringMap { fields, expiries, order, next: None, hasher })
    }

    /// Returns whether the field is new.
    pub(super) fn apply(&mut self, field: &[u8], change: FieldChange<'_>) -> bool {
        let (hasher, hash) = (self.hasher, self.hasher.hash(field));
        match change {
            FieldChange::Put(value, expires, _) => {
                self.replace_expiry(hash, field, expires);
                return self.fields.put(hasher, (hash, field), value.bytes, value.shared);
            }
            FieldChange::Expire(expires) => self.replace_expiry(hash, field, expires),
            FieldChange::Remove => {
                self.replace_expiry(hash, field, None);
                self.fields.remove(hasher, hash, field);
            }
        }
        false
    }

    fn expiry(&self, hash: Hash, field: &[u8]) -> Option<u64> {
        let bytes = self.expiries.get(hash, field)?.value;
        bytes.try_into().ok().map(u64::from_le_bytes)
    }

    fn replace_expiry(&mut self, hash: Hash, field: &[u8], expires: Option<u64>) {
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
