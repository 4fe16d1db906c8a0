//! The copy of a key's value that an index keeps.

use std::sync::Arc;

/// A value of this size gets its own allocation, which a vector index can share.
const SHARED_BYTES_MIN: usize = 128;
/// Stands in place of the length of a value that has its own allocation.
const SHARED: u8 = u8::MAX;

/// The type of the keys that an index covers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyType {
    /// `ON HASH`.
    Hash,
    /// `ON JSON`.
    Json,
}

/// The value of a key. A clone shares the contents.
#[derive(Clone)]
pub enum Document {
    /// The fields of a hash.
    Hash(HashFields),
    /// A JSON document.
    Json(json::Document),
}

impl Document {
    pub(crate) fn key_type(&self) -> KeyType {
        match self {
            Document::Hash(_) => KeyType::Hash,
            Document::Json(_) => KeyType::Json,
        }
    }

    pub(crate) fn footprint(&self) -> usize {
        match self {
            Document::Hash(fields) => fields.footprint(),
            Document::Json(document) => document.footprint(),
        }
    }

    /// Returns the bytes that the copy adds. A JSON document is shared with the keyspace.
    pub(crate) fn copied_bytes(&self) -> usize {
        match self {
            Document::Hash(fields) => fields.footprint(),
            Document::Json(_) => 0,
        }
    }
}

/// An immutable copy of a hash.
#[derive(Clone, Debug)]
pub struct HashFields {
    /// Names and values in turn: each is a length and its bytes, or [`SHARED`].
    packed: Arc<[u8]>,
    /// The long names and values, in order.
    shared: Option<Arc<[Arc<[u8]>]>>,
}

impl HashFields {
    /// Copies the names and values. Replies list the fields in this order.
    pub fn new<'a>(pairs: impl IntoIterator<Item = (&'a [u8], &'a [u8])>) -> HashFields {
        let mut packed = Vec::with_capacity(256);
        let mut shared = Vec::new();
        for bytes in pairs.into_iter().flat_map(|(name, value)| [name, value]) {
            if bytes.len() < SHARED_BYTES_MIN {
                packed.push(bytes.len() as u8);
                packed.extend_from_slice(bytes);
            } else {
                packed.push(SHARED);
                shared.push(Arc::from(bytes));
            }
        }
        HashFields { packed: packed.into(), shared: (!shared.is_empty()).then(|| shared.into()) }
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        let mut packed = &*self.packed;
        let mut shared = self.shared().iter();
        let mut next = move || match *packed.split_off_first()? {
            SHARED => shared.next().map(|bytes| &**bytes),
            len => packed.split_off(..usize::from(len)),
        };
        std::iter::from_fn(move || Some((next()?, next()?)))
    }

    pub(crate) fn get(&self, name: &[u8]) -> Option<&[u8]> {
        self.iter().find(|(field, _)| *field == name).map(|(_, value)| value)
    }

    /// Returns the allocation of a value that [`get`](Self::get) returned, or a copy of it.
    pub(crate) fn share(&self, value: &[u8]) -> Arc<[u8]> {
        let own = self.shared().iter().find(|bytes| std::ptr::eq(&***bytes, value));
        own.map_or_else(|| Arc::from(value), Arc::clone)
    }

    /// Returns the steps that looking for one field can take.
    pub(crate) fn lookup_steps(&self) -> usize {
        1 + self.packed.len() / 64
    }

    fn footprint(&self) -> usize {
        let shared: usize = self.shared().iter().map(|bytes| bytes.len() + 40).sum();
        self.packed.len() + 24 + shared
    }

    fn shared(&self) -> &[Arc<[u8]>] {
        self.shared.as_deref().unwrap_or_default()
    }
}
