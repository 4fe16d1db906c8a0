//! What a node knows about its primary, or about the one that it has replaced.

use super::Inviters;
use lossless::{Address, Record, ShardId};
use machine::{Instant, Peer, Span};

/// A linked replica that has not joined the in-sync set after this long is probably chained.
const JOIN_TIMEOUT: Span = Span::secs(3);

/// The relation to the primary. It starts afresh at a promotion, and mostly with each new primary.
#[derive(Default)]
pub(crate) struct Upstream {
    /// The primary's [name](lossless::Identity::name).
    name: String,
    /// The name of the record's primary, if this node is known to be its direct replica.
    followed: Option<String>,
    /// The IP address and port to which the link last connected.
    peer: Option<Address>,
    inviters: Inviters,
    /// The primary is in no shard, although this node is.
    is_asynchronous: bool,
    departure: Departure,
    rejoin: Rejoin,
    pending: Pending,
    replicaof: Replicaof,
}

/// How a former primary leaves its own shard for the primary's.
#[derive(Clone, Copy, Default)]
pub(crate) struct Departure {
    /// It is disabling its shard.
    pub(crate) has_begun: bool,
    /// The shard to disable if it is elected there again. A second REPLICAOF interrupts the
    /// disabling, so this outlasts it.
    pub(crate) abandoned: Option<ShardId>,
}

/// Whether the primary's record brings this node back into a shard that it has left.
#[derive(Default)]
enum Rejoin {
    /// Only with `lossless yes`, because it may have left by LOSSLESS FORGET.
    #[default]
    Barred,
    /// The same, and the primary has this record.
    Declined(Record),
    Allowed,
    /// Allowed. It was out of sync when the mode was disabled, and has not replicated since.
    Behind,
}

/// A step that the node takes as soon as it can.
#[derive(Default, PartialEq)]
enum Pending {
    #[default]
    None,
    /// A replica repeats the full resync that it has declined, once the witnesses allow it.
    Resync,
    /// A primary that was elected for an inviter returns the role, once that is in sync.
    RoleReturn,
}

/// How far the configured `replicaof` can be trusted.
#[derive(Clone, Copy, Default)]
enum Replicaof {
    #[default]
    Current,
    /// The node started without a record, so it may predate the node's own promotion.
    Unconfirmed,
    /// The same, and the node has been linked since then without joining the in-sync set.
    Excluded(Instant),
}

/// Transitions.
impl Upstream {
    /// The node has started without a record.
    pub(super) fn doubt_replicaof(&mut self) {
        self.replicaof = Replicaof::Unconfirmed;
    }

    /// The node is assigned a primary. `is_startup`: by its configuration or nodes.conf.
    pub(crate) fn follow(&mut self, name: String, departure: Departure, is_startup: bool) {
        let old = std::mem::take(self);
        let abandoned = departure.abandoned.or(old.departure.abandoned);
        (self.name, self.inviters) = (name, old.inviters);
        self.departure = Departure { abandoned, ..departure };
        self.rejoin = match old.rejoin {
            Rejoin::Behind => Rejoin::Behind,
            _ if is_startup => Rejoin::Barred,
            _ => Rejoin::Allowed,
        };
    }

    /// The replication link has connected.
    pub(crate) fn on_connected(&mut self, peer: &Peer) {
        if let Peer::Tcp { remote, .. } = peer {
            self.peer = Address::new(&remote.ip().to_canonical().to_string(), remote.port());
        }
    }

    /// The link is up.
    pub(crate) fn on_synced(&mut self) {
        self.take_declined();
        if let Rejoin::Behind = self.rejoin {
            self.rejoin = Rejoin::Allowed;
        }
    }

    /// The primary has sent no record to this member of a shard.
    pub(crate) fn on_missing_record(&mut self) {
        self.is_asynchronous = true;
    }

    /// The node has taken the primary's record.
    pub(super) fn on_record(&mut self) {
        self.is_asynchronous = false;
        self.take_declined();
    }

    /// Keeps the node out of its primary's shard, whose record is given if it is known.
    pub(crate) fn decline(&mut self, record: Option<Record>) {
        self.rejoin = record.map_or(Rejoin::Barred, Rejoin::Declined);
    }

    /// Forgets the declined record, and returns it.
    pub(crate) fn take_declined(&mut self) -> Option<Record> {
        let Rejoin::Declined(record) = &self.rejoin else { return None };
        let record = record.clone();
        self.rejoin = Rejoin::Barred;
        Some(record)
    }

    /// The shard is disabled. That news may be from the backlog, and older than the primary's
    /// current record, so the node may rejoin.
    pub(crate) fn on_disabled(&mut self, lacks_writes: bool) {
        self.rejoin = if lacks_writes { Rejoin::Behind } else { Rejoin::Allowed };
    }

    /// The node starts to disable its shard, in order to join the primary's.
    pub(crate) fn begin_departure(&mut self) {
        self.departure.has_begun = true;
    }

    /// The node has left its shard.
    pub(crate) fn on_left(&mut self) {
        (self.departure.has_begun, self.is_asynchronous) = (false, false);
    }

    /// A full resync was declined until the witnesses allow it.
    pub(crate) fn defer_resync(&mut self) {
        self.pending = Pending::Resync;
    }

    /// This node was elected for one of these primaries, and will return the role.
    pub(crate) fn owe_role(&mut self, inviters: Inviters) {
        (self.inviters, self.pending) = (inviters, Pending::RoleReturn);
    }

    /// The resync or the return of the role has been started.
    pub(crate) fn end_pending(&mut self) {
        self.pending = Pending::None;
    }

    /// Records the name of the record's primary, if this node is its direct replica.
    pub(crate) fn set_followed(&mut self, name: Option<String>) {
        self.followed = name;
    }

    /// Returns whether an unconfirmed `replicaof` has kept the node out of the in-sync set for too
    /// long. `is_excluded`: the link is up, and the record names the node as the previous primary.
    pub(crate) fn check_replicaof(
        &mut self,
        is_in_sync: bool,
        is_excluded: bool,
        now: Instant,
    ) -> bool {
        self.replicaof = match self.replicaof {
            Replicaof::Current => Replicaof::Current,
            _ if is_in_sync => Replicaof::Current,
            _ if !is_excluded => Replicaof::Unconfirmed,
            Replicaof::Unconfirmed => Replicaof::Excluded(now),
            excluded => excluded,
        };
        matches!(self.replicaof, Replicaof::Excluded(since) if now.since(since) >= JOIN_TIMEOUT)
    }

    pub(crate) fn inviters_mut(&mut self) -> &mut Inviters {
        &mut self.inviters
    }
}

/// State queries.
impl Upstream {
    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    pub(crate) fn followed(&self) -> Option<&str> {
        self.followed.as_deref()
    }

    pub(crate) fn peer(&self) -> Option<&Address> {
        self.peer.as_ref()
    }

    pub(crate) fn inviters(&self) -> &Inviters {
        &self.inviters
    }

    pub(crate) fn is_asynchronous(&self) -> bool {
        self.is_asynchronous
    }

    pub(crate) fn departure(&self) -> Departure {
        self.departure
    }

    pub(super) fn may_rejoin(&self) -> bool {
        matches!(self.rejoin, Rejoin::Allowed | Rejoin::Behind)
    }

    /// Whether LOSSLESS FORGET keeps this node out of its primary's shard.
    pub(super) fn has_declined(&self) -> bool {
        matches!(self.rejoin, Rejoin::Declined(_))
    }

    /// Whether this node may lack acknowledged writes of a shard that it has left.
    pub(super) fn may_lack_writes(&self) -> bool {
        matches!(self.rejoin, Rejoin::Declined(_) | Rejoin::Behind)
    }

    pub(crate) fn awaits_resync(&self) -> bool {
        self.pending == Pending::Resync
    }

    pub(crate) fn owes_role(&self) -> bool {
        self.pending == Pending::RoleReturn
    }
}
