//! Streams: a [`Log`] of entries in ID order, and the consumer [`Group`]s that read it.
//!
//! Entries, groups, consumers and PELs are persistent trees. A snapshot shares them, and a write
//! copies one path: a few KiB regardless of the stream's length.

mod group;
mod id;
mod log;
mod node;
mod ordered_map;
mod parts;
mod varint;

pub use group::{Consumer, Group, Name, Pending};
pub use id::Id;
pub use log::{Log, NodeLimits, TrimStrategy};
pub use node::{Entry, Node};
pub use ordered_map::OrderedMap;
pub(crate) use parts::Part;

use crate::value::{Large, View};

/// A stream value. Unlike other collections it may be empty.
#[derive(Clone, Default)]
pub struct Stream {
    /// The entries.
    pub log: Log,
    /// The consumer groups.
    pub groups: OrderedMap<Name, Group>,
}

impl Stream {
    /// Returns the value as a stream, or `None` for another type.
    #[inline]
    pub fn of(view: View<'_>) -> Option<&Stream> {
        if let View::Large(Large::Stream(stream)) = view { Some(stream) } else { None }
    }

    /// Bytes of memory it accounts for, shared or not.
    pub fn footprint(&self) -> usize {
        size_of::<Stream>() + self.log.nodes.footprint() + self.groups.footprint()
    }

    /// Bytes that were copied since the last call because a clone shared them.
    pub fn take_copied(&mut self) -> usize {
        self.log.nodes.take_copied() + self.groups.take_copied()
    }

    /// Drops the stream, calling `pause` periodically. Returns the bytes freed.
    pub fn free(self, pause: &mut dyn FnMut()) -> usize {
        size_of::<Stream>() + self.log.nodes.free(pause) + self.groups.free(pause)
    }
}

impl std::fmt::Debug for Stream {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Stream of {} entries and {} groups", self.log.len(), self.groups.len())
    }
}
