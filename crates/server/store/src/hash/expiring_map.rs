//! The large encoding of a hash with field expiries.

use super::{FieldChange, Value};
use crate::map::{Map, Summary};
use crate::table::Hasher;

/// A map whose elements may have expiries. Giving a large hash its first one takes O(log n).
#[derive(Clone)]
pub struct ExpiringMap {
    pub(crate) fields: Map,
    summary: Summary,
    hasher: Hasher,
}

impl ExpiringMap {
    /// Takes a map without expiries.
    pub(super) fn new(fields: Map, hasher: Hasher) -> Box<Self> {
        Box::new(ExpiringMap { fields, summary: Summary::NONE, hasher })
    }

    pub(crate) fn next_expiry(&self) -> Option<u64> {
        self.summary.earliest()
    }

    /// Whether all fields expired before `now`.
    pub(super) fn is_expired(&self, now: u64) -> bool {
        self.summary.count == self.fields.len() && self.summary.latest < now
    }

    pub(super) fn get(&self, field: &[u8]) -> Option<Value<'_>> {
        self.fields.get(self.hasher.hash(field), field).map(Value::from)
    }

    /// Bytes of memory it accounts for, shared or not.
    pub(crate) fn footprint(&self) -> usize {
        size_of::<Self>() + self.fields.footprint()
    }

    /// Returns whether the field is new.
    pub(super) fn apply(&mut self, field: &[u8], change: FieldChange<'_>) -> bool {
        let (hasher, hash) = (self.hasher, self.hasher.hash(field));
        let (is_new, expires) = match change {
            FieldChange::Put(value, expires, _) => {
                (self.fields.put(hasher, (hash, field), value.bytes, value.shared), expires)
            }
            FieldChange::Expire(expires) => (false, expires),
            FieldChange::Remove => {
                self.fields.remove(hasher, hash, field);
                (false, None)
            }
        };
        self.summary = self.fields.set_expiry(hasher, (hash, field), expires);
        is_new
    }
}

impl std::fmt::Debug for ExpiringMap {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} fields, {} with an expiry", self.fields.len(), self.summary.count)
    }
}
