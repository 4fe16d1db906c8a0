//! Batches of decoded RDB items. Small keys and values share one buffer per batch.

use super::reader::{Item, KeyItem, Loaded};
use crate::table::Hash;
use crate::value::{NewEntryValue, Packing, View};

/// The items decoded from one part of an RDB file, in order.
#[derive(Default)]
pub struct Batch {
    entries: Vec<Entry>,
    /// The small keys and their values.
    pub(super) bytes: Vec<u8>,
}

enum Entry {
    Item(Box<Item>),
    Small(Small),
}

/// A key whose parts lie in the batch's bytes.
pub(super) struct Small {
    pub(super) db: u32,
    pub(super) hash: Hash,
    pub(super) meta: Meta,
    /// Where it begins and ends.
    pub(super) key: (usize, usize),
    pub(super) value: SmallValue,
}

/// Expiry and access metadata that precede a key.
#[derive(Clone, Copy, Default)]
pub(super) struct Meta {
    pub(super) expires: Option<u64>,
    pub(super) idle: Option<u64>,
    pub(super) freq: Option<u8>,
}

/// An integer, or a byte range in the batch's buffer.
pub(super) enum SmallValue {
    Int(i64),
    Bytes(usize, usize),
    Packed(Packing, usize, usize),
}

/// An item of a batch.
pub enum Read<'a> {
    /// A key.
    Key(KeyRead<'a>),
    /// Anything else.
    Item(&'a Item),
}

/// A key of a batch.
pub struct KeyRead<'a> {
    /// Database.
    pub db: u32,
    /// Key.
    pub key: &'a [u8],
    /// Expiry in Unix milliseconds.
    pub expires: Option<u64>,
    pub(super) idle: Option<u64>,
    pub(super) freq: Option<u8>,
    /// The key's hash, if already computed.
    pub(super) hash: Option<Hash>,
    pub(super) value: ValueRead<'a>,
}

/// A value that can be stored.
pub(super) enum ValueRead<'a> {
    Small(NewEntryValue<'a>),
    Loaded(&'a Loaded),
}

impl KeyRead<'_> {
    /// Its value; `None` for an empty collection.
    pub fn view(&self) -> Option<View<'_>> {
        Some(match &self.value {
            ValueRead::Loaded(value) => return value.view(),
            ValueRead::Small(NewEntryValue::Int(n)) => View::Int(*n),
            ValueRead::Small(NewEntryValue::Bytes(bytes) | NewEntryValue::Raw(bytes)) => {
                View::Bytes(bytes)
            }
            ValueRead::Small(NewEntryValue::Big(big)) => View::Big(big),
            ValueRead::Small(NewEntryValue::Packed(packing, bytes)) => {
                View::Packed(*packing, bytes)
            }
            ValueRead::Small(NewEntryValue::Large(large)) => View::Large(large),
        })
    }
}

impl<'a> ValueRead<'a> {
    /// Converts the value for storing; `None` for an empty collection.
    pub(super) fn into_new(self) -> Option<NewEntryValue<'a>> {
        match self {
            ValueRead::Small(new) => Some(new),
            ValueRead::Loaded(value) => value.as_new(),
        }
    }
}

impl Batch {
    /// Creates a batch sized for `bytes` of input.
    pub fn with_room(bytes: usize) -> Self {
        /// Approximate size of a small key.
        const SMALL: usize = 64;
        Batch { entries: Vec::with_capacity(bytes / SMALL), bytes: Vec::with_capacity(bytes) }
    }

    /// Its items in order.
    pub fn iter(&self) -> impl Iterator<Item = Read<'_>> {
        self.entries.iter().map(|entry| self.read(entry))
    }

    /// Iterates over the items in groups of `len`.
    pub(super) fn chunks(
        &self,
        len: usize,
    ) -> impl Iterator<Item = impl Iterator<Item = Read<'_>> + Clone> {
        self.entries.chunks(len).map(|entries| entries.iter().map(|entry| self.read(entry)))
    }

    pub(super) fn push(&mut self, item: Item) {
        self.entries.push(Entry::Item(Box::new(item)));
    }

    pub(super) fn push_small(&mut self, key: Small) {
        self.entries.push(Entry::Small(key));
    }

    fn read<'a>(&'a self, entry: &'a Entry) -> Read<'a> {
        match entry {
            Entry::Item(item) => match &**item {
                Item::Key(key) => Read::Key(KeyRead::from(key)),
                item => Read::Item(item),
            },
            Entry::Small(Small { db, hash, meta, key: (from, to), value }) => Read::Key(KeyRead {
                db: *db,
                key: &self.bytes[*from..*to],
                expires: meta.expires,
                idle: meta.idle,
                freq: meta.freq,
                hash: Some(*hash),
                value: ValueRead::Small(match *value {
                    SmallValue::Int(n) => NewEntryValue::Int(n),
                    SmallValue::Bytes(from, to) => NewEntryValue::Bytes(&self.bytes[from..to]),
                    SmallValue::Packed(packing, from, to) => {
                        NewEntryValue::Packed(packing, &self.bytes[from..to])
                    }
                }),
            }),
        }
    }
}

impl<'a> From<&'a KeyItem> for KeyRead<'a> {
    fn from(item: &'a KeyItem) -> Self {
        let KeyItem { db, key, expires, idle, freq, .. } = item;
        let (db, expires, idle, freq) = (*db, *expires, *idle, *freq);
        KeyRead { db, key, expires, idle, freq, hash: None, value: ValueRead::Loaded(&item.value) }
    }
}
