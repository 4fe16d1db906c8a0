//! A key's value and metadata, held outside its table.

use super::{BigString, Large, NewEntryValue, Packing, View};
use crate::table::{Edit, EntryRef};

/// A copy of an entry without its key. A long string or a large collection is shared.
pub(crate) struct EntryCopy {
    value: Value,
    expires: Option<u64>,
    access: u32,
}

enum Value {
    Int(i64),
    Bytes(Vec<u8>),
    Raw(Vec<u8>),
    Big(BigString),
    Packed(Packing, Vec<u8>),
    Large(Large),
}

impl EntryCopy {
    pub(crate) fn of(entry: EntryRef<'_>) -> Self {
        let value = match entry.view() {
            View::Int(n) => Value::Int(n),
            View::Bytes(bytes) if entry.is_raw() => Value::Raw(bytes.to_vec()),
            View::Bytes(bytes) => Value::Bytes(bytes.to_vec()),
            View::Big(big) => Value::Big(big.clone()),
            View::Packed(packing, bytes) => Value::Packed(packing, bytes.to_vec()),
            View::Large(large) => Value::Large(large.clone()),
        };
        EntryCopy { value, expires: entry.expires(), access: entry.access() }
    }

    /// The copied value.
    pub(crate) fn view(&self) -> View<'_> {
        match &self.value {
            Value::Int(n) => View::Int(*n),
            Value::Bytes(bytes) | Value::Raw(bytes) => View::Bytes(bytes),
            Value::Big(big) => View::Big(big),
            Value::Packed(packing, bytes) => View::Packed(*packing, bytes),
            Value::Large(large) => View::Large(large),
        }
    }

    /// Replaces the LRU or LFU bits.
    pub(crate) fn with_access(self, access: u32) -> Self {
        EntryCopy { access, ..self }
    }

    /// Stores the copy under the key of `edit`.
    pub(crate) fn put(self, mut edit: Edit<'_, '_>) {
        match self.value {
            Value::Int(n) => edit.put(NewEntryValue::Int(n), self.expires),
            Value::Bytes(bytes) => edit.put(NewEntryValue::Bytes(&bytes), self.expires),
            Value::Raw(bytes) => edit.put(NewEntryValue::Raw(&bytes), self.expires),
            Value::Big(big) => edit.put(NewEntryValue::Big(big), self.expires),
            Value::Packed(packing, bytes) => {
                edit.put(NewEntryValue::Packed(packing, &bytes), self.expires);
            }
            Value::Large(large) => edit.put(NewEntryValue::Large(large), self.expires),
        }
        if let Some(entry) = edit.entry() {
            entry.set_access(self.access);
        }
    }
}
