//! Streams: a [`Log`] of entries in ID order, and the consumer [`Group`]s that read it.
//!
//! Entries, groups, consumers and PELs are persistent trees. A snapshot shares them, and a write
//! copies one path: a few KiB regardless of the stream's length.

mod group;
mod id;
mod idempotency;
mod log;
mod node;
mod ordered_map;
mod parts;
mod varint;

pub use group::{Consumer, Group, Name, OptionalU64, Pending};
pub use id::Id;
pub use idempotency::{Idempotency, IdempotencyLimits, Producer};
pub use log::{Log, NodeLimits, TrimStrategy};
pub use node::{Entry, Node};
pub use ordered_map::OrderedMap;
pub(crate) use parts::Part;

use crate::value::{Extension, Large, Tracking, View};
use ordered_map::HeapSize;

/// A stream value. Unlike other collections it may be empty.
#[derive(Clone, Default)]
pub struct Stream {
    /// The entries.
    pub log: Log,
    groups: OrderedMap<Name, Group>,
    /// The released entries of all groups.
    released: usize,
    /// Absent until the stream uses one of Redis 8's additions.
    idempotency: Option<Box<Idempotency>>,
}

impl Stream {
    /// Returns the value as a stream, or `None` for another type.
    #[inline]
    pub fn of(view: View<'_>) -> Option<&Stream> {
        if let View::Large(Large::Stream(stream)) = view { Some(stream) } else { None }
    }

    /// The consumer groups.
    pub fn groups(&self) -> &OrderedMap<Name, Group> {
        &self.groups
    }

    /// Adds a group, and returns whether its name is new.
    pub fn insert_group(&mut self, name: Name, group: Group) -> bool {
        self.released += group.released();
        let old = self.groups.insert(name, group);
        self.released -= old.as_ref().map_or(0, Group::released);
        old.is_none()
    }

    /// Removes a group, if it exists.
    pub fn remove_group(&mut self, name: &[u8]) {
        self.released -= self.groups.remove(name).map_or(0, |group| group.released());
    }

    /// Changes a group, if it exists.
    #[inline]
    pub fn edit_group<R>(
        &mut self,
        name: &[u8],
        change: impl FnOnce(&mut Group, &Log) -> R,
    ) -> Option<R> {
        self.groups.edit(name, |_, group| {
            self.released -= group.released();
            let result = change(group, &self.log);
            self.released += group.released();
            result
        })
    }

    /// Whether a group has yet to read or acknowledge this ID.
    pub fn is_referenced(&self, id: Id) -> bool {
        self.groups
            .iter()
            .any(|(_, group)| group.last_id < id || group.pending().get(&id).is_some())
    }

    /// Whether XNACK has released an entry that is still unclaimed.
    pub fn has_released(&self) -> bool {
        self.released > 0
    }

    /// Its idempotent IDs, if it has ever used one of Redis 8's additions.
    pub fn idempotency(&self) -> Option<&Idempotency> {
        self.idempotency.as_deref()
    }

    /// Its idempotent IDs, which start with the limits `default`.
    pub fn idempotency_mut(&mut self, default: IdempotencyLimits) -> &mut Idempotency {
        self.idempotency.get_or_insert_with(|| Box::new(Idempotency::new(default)))
    }

    /// Forgets up to `most` expired idempotent IDs, and returns their number.
    pub(crate) fn expire_idempotent_ids(&mut self, now: u64, most: usize) -> usize {
        self.idempotency.as_mut().map_or(0, |idempotency| idempotency.expire(now, most))
    }

    /// What the table records about the stream, if RDB version 10 cannot store it.
    #[inline]
    pub(crate) fn tracking(&self) -> Option<Tracking> {
        let idempotency = self.idempotency()?;
        let is_extended = self.has_released() || idempotency.is_custom || !idempotency.is_empty();
        let extension = Extension::StreamState;
        is_extended.then(|| Tracking { extension, due: idempotency.next_expiry() })
    }

    /// Bytes of memory it accounts for, shared or not.
    pub fn footprint(&self) -> usize {
        let idempotency = self.idempotency().map_or(0, HeapSize::footprint);
        size_of::<Stream>() + self.log.nodes.footprint() + self.groups.footprint() + idempotency
    }

    /// Bytes that were copied since the last call because a clone shared them.
    pub fn take_copied(&mut self) -> usize {
        let idempotency = self.idempotency.as_deref_mut().map_or(0, HeapSize::take_copied);
        self.log.nodes.take_copied() + self.groups.take_copied() + idempotency
    }

    /// Drops the stream, calling `pause` periodically. Returns the bytes freed.
    pub fn free(self, pause: &mut dyn FnMut()) -> usize {
        let idempotency = self.idempotency.map_or(0, |idempotency| idempotency.free(pause));
        size_of::<Stream>() + self.log.nodes.free(pause) + self.groups.free(pause) + idempotency
    }
}

impl std::fmt::Debug for Stream {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Stream of {} entries and {} groups", self.log.len(), self.groups.len())
    }
}
