//! Collection encodings: packed inline, or large on the heap.

use super::{Extension, Kind, Tracking};
use crate::defrag::{Cursor, DefragCounts};
use crate::hash::ExpiringMap;
use crate::list::List;
use crate::map::Map;
use crate::module::ModuleValue;
use crate::stream::Stream;
use crate::table::Hasher;
use crate::zset::Zset;

/// How a small collection is packed into bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Packing {
    /// A list's elements.
    List,
    /// A set's members.
    Set,
    /// A set's members, all of them integers, in order.
    Integers,
    /// A sorted set's members, each followed by its score, in order.
    Zset,
    /// A hash's fields, each followed by its value.
    Hash,
    /// A hash's fields with their values and expiries.
    ExpiringHash,
}

impl Packing {
    /// All of them, by their numbers.
    const ALL: [Packing; 6] = [
        Packing::List,
        Packing::Set,
        Packing::Integers,
        Packing::Zset,
        Packing::Hash,
        Packing::ExpiringHash,
    ];

    /// Returns the packing with this discriminant.
    pub(crate) fn numbered(number: u8) -> Option<Packing> {
        Packing::ALL.get(usize::from(number)).copied()
    }

    /// The type of the value.
    pub const fn kind(self) -> Kind {
        match self {
            Packing::List => Kind::List,
            Packing::Set | Packing::Integers => Kind::Set,
            Packing::Zset => Kind::Zset,
            Packing::Hash | Packing::ExpiringHash => Kind::Hash,
        }
    }
}

/// A heap-allocated collection.
///
/// Cloning is O(1); clones share nodes copy-on-write.
#[derive(Clone, Debug)]
pub enum Large {
    /// A list.
    List(List),
    /// A set: members without values.
    Set(Map),
    /// A sorted set.
    Zset(Box<Zset>),
    /// A hash.
    Hash(Map),
    /// A hash with field expiries.
    ExpiringHash(Box<ExpiringMap>),
    /// A stream, however short.
    Stream(Box<Stream>),
    /// A value of a module type, however small.
    Module(Box<dyn ModuleValue>),
}

impl Default for Large {
    fn default() -> Self {
        Large::Set(Map::default())
    }
}

impl Large {
    /// Its type.
    pub const fn kind(&self) -> Kind {
        match self {
            Large::List(_) => Kind::List,
            Large::Set(_) => Kind::Set,
            Large::Zset(_) => Kind::Zset,
            Large::Hash(_) | Large::ExpiringHash(_) => Kind::Hash,
            Large::Stream(_) => Kind::Stream,
            Large::Module(_) => Kind::Module,
        }
    }

    /// Bytes of memory it accounts for, shared or not.
    pub fn footprint(&self) -> usize {
        match self {
            Large::List(list) => list.footprint(),
            Large::Set(map) | Large::Hash(map) => map.footprint(),
            Large::ExpiringHash(hash) => hash.footprint(),
            Large::Zset(zset) => zset.footprint(),
            Large::Stream(stream) => stream.footprint(),
            Large::Module(value) => value.footprint(),
        }
    }

    /// Returns the value for changing, if it has this module type.
    pub(crate) fn module_mut<T: ModuleValue>(&mut self) -> Option<&mut T> {
        if let Large::Module(value) = self { value.downcast_mut() } else { None }
    }

    /// What the table records about the collection, if it has an extension.
    #[inline]
    pub(crate) fn tracking(&self) -> Option<Tracking> {
        match self {
            Large::ExpiringHash(hash) => {
                Some(Tracking { extension: Extension::FieldExpiry, due: hash.next_expiry() })
            }
            Large::Stream(stream) => stream.tracking(),
            _ => None,
        }
    }

    /// Drops the collection, calling `pause` periodically. Returns the bytes freed, excluding
    /// shared nodes.
    pub fn free(self, pause: &mut dyn FnMut()) -> usize {
        match self {
            Large::List(list) => list.free(pause),
            Large::Set(map) | Large::Hash(map) => map.free(pause),
            Large::ExpiringHash(hash) => size_of_val(&*hash) + hash.fields.free(pause),
            Large::Zset(zset) => zset.free(pause),
            Large::Stream(stream) => stream.free(pause),
            Large::Module(value) => value.free(pause),
        }
    }

    /// Moves one node for defragmentation. Returns where to continue.
    pub(crate) fn defrag(&mut self, from: Cursor, counts: &mut DefragCounts) -> Option<Cursor> {
        if from == Cursor::default() {
            // The clone has boxes of its own, and shares the nodes only until the original is gone.
            *self = self.clone();
        }
        match self {
            Large::List(list) => from.after(list.defrag(from.at, counts), 1),
            Large::Set(map) | Large::Hash(map) => from.after(map.defrag(from.at, counts), 1),
            Large::ExpiringHash(hash) => from.after(hash.fields.defrag(from.at, counts), 1),
            Large::Zset(zset) => zset.defrag(from, counts),
            Large::Stream(stream) => from.after(stream.log.defrag(from.at, counts), 1),
            Large::Module(_) => None,
        }
    }

    /// Prefetches for a member or field lookup.
    pub(crate) fn prefetch(&self, hasher: Hasher, member: &[u8]) {
        match self {
            Large::Set(map) | Large::Hash(map) => map.prefetch(hasher.hash(member)),
            Large::ExpiringHash(hash) => hash.fields.prefetch(hasher.hash(member)),
            Large::Zset(zset) => zset.prefetch(member),
            Large::List(_) | Large::Stream(_) | Large::Module(_) => {}
        }
    }

    /// Bytes that were copied since the last call because a clone shared them.
    pub fn take_copied(&mut self) -> usize {
        match self {
            Large::List(list) => list.take_copied(),
            Large::Set(map) | Large::Hash(map) => map.take_copied(),
            Large::ExpiringHash(hash) => hash.fields.take_copied(),
            Large::Zset(zset) => zset.take_copied(),
            Large::Stream(stream) => stream.take_copied(),
            Large::Module(value) => value.take_copied(),
        }
    }
}
