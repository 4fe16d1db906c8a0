//! What a replica knows about its primary's shard.

use lossless::Record;

/// The relation to the primary. It starts afresh at a promotion and with each new primary.
#[derive(Default)]
pub(crate) struct Upstream {
    /// The primary's [name](lossless::Identity::name).
    name: String,
    /// The primary is in no shard, although this node is.
    is_asynchronous: bool,
    /// This former primary is ending its own shard, in order to join the primary's.
    is_departing: bool,
    /// The record of the primary, if this node stays out of that shard.
    declined: Option<Record>,
    /// A full resync has been declined, and is repeated once the witnesses allow it.
    awaits_resync: bool,
}

/// Transitions.
impl Upstream {
    /// The node is assigned a primary.
    pub(crate) fn follow(&mut self, name: String, is_departing: bool) {
        *self = Upstream { name, is_departing, ..Upstream::default() };
    }

    /// The primary has sent no record to this member of a shard.
    pub(crate) fn on_missing_record(&mut self) {
        self.is_asynchronous = true;
    }

    /// The node has taken the primary's record.
    pub(super) fn on_record(&mut self) {
        self.is_asynchronous = false;
        self.declined = None;
    }

    /// Keeps the node out of its primary's shard, whose record is given if it is known.
    pub(crate) fn decline(&mut self, record: Option<Record>) {
        self.declined = record;
    }

    /// Forgets the declined record, and returns it.
    pub(crate) fn take_declined(&mut self) -> Option<Record> {
        self.declined.take()
    }

    /// The node starts to end its shard, in order to join the primary's.
    pub(crate) fn begin_departure(&mut self) {
        self.is_departing = true;
    }

    /// The node has left its shard.
    pub(crate) fn on_left(&mut self) {
        self.is_departing = false;
        self.is_asynchronous = false;
    }

    pub(crate) fn set_awaits_resync(&mut self, awaits_resync: bool) {
        self.awaits_resync = awaits_resync;
    }
}

/// State queries.
impl Upstream {
    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    pub(crate) fn is_asynchronous(&self) -> bool {
        self.is_asynchronous
    }

    pub(crate) fn is_departing(&self) -> bool {
        self.is_departing
    }

    /// Whether the primary acknowledges writes that this node may lack, so that it must not be
    /// promoted.
    pub(super) fn has_declined(&self) -> bool {
        self.declined.is_some()
    }

    pub(crate) fn awaits_resync(&self) -> bool {
        self.awaits_resync
    }
}
