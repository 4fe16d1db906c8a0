//! Streams: a [`Log`] of entries in the order of their IDs, and [`Group`]s that read it.
//!
//! Entries, groups, consumers and what is pending all stand in persistent trees. A snapshot shares
//! them, and a change meanwhile copies one path: a few KiB, however long the stream is.

mod group;
mod id;
mod log;
mod node;
mod ordered;
mod parts;
mod varint;

pub use group::{Consumer, Group, Name, Pending};
pub use id::Id;
pub use log::{Keep, Log, NodeLimits};
pub use node::{Entry, Node};
pub use ordered::Ordered;
pub(crate) use parts::Part;

use crate::value::{Large, View};

/// See the module's documentation. Unlike other collections it may be empty.
#[derive(Clone, Default)]
pub struct Stream {
    /// The entries.
    pub log: Log,
    /// The consumer groups.
    pub groups: Ordered<Name, Group>,
}

impl Stream {
    /// The stream that a value is.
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

    /// Lets go of it; how many bytes that has freed. Calls `pause` all the while.
    pub fn free(self, pause: &mut dyn FnMut()) -> usize {
        size_of::<Stream>() + self.log.nodes.free(pause) + self.groups.free(pause)
    }
}

impl std::fmt::Debug for Stream {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Stream of {} entries and {} groups", self.log.len(), self.groups.len())
    }
}
