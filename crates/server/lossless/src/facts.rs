//! What a server tells the [`Protocol`](crate::Protocol) about itself.

use crate::address::Address;
use crate::data_term::DataTerm;
use crate::health::Disk;
use crate::id::{CopyId, ProcessId, ShardId, Term};
use crate::presence::Position;

/// The current state of the server.
#[derive(Clone, Copy, Debug)]
pub struct Facts<'f> {
    /// `None` until the server knows its address.
    pub identity: Option<&'f Identity>,
    /// Its copy ID.
    pub copy: CopyId,
    /// If the ID may be another server's: the last term whose writes this copy is known to have.
    pub final_term: Option<Term>,
    /// The term of the clean shutdown that has written the copy's files.
    pub shutdown_term: Option<Term>,
    /// The term to which its data belongs, if that is known.
    pub data_term: Option<DataTerm>,
    /// It is a cluster node.
    pub is_clustered: bool,
    /// It has joined a deployment, whose manager chooses the witnesses.
    pub is_managed: bool,
    /// Its replication role.
    pub role: Role<'f>,
    /// The offset that its copy acknowledges; `None` while the copy must not be elected.
    pub acknowledged: Option<u64>,
    /// The end of its replication stream.
    pub end: u64,
    /// The offset after its last write. PINGs move only the end.
    pub last_write: u64,
    /// Its configuration lets it replace a primary.
    pub is_electable: bool,
    /// Its connected replicas that have a copy ID.
    pub replicas: &'f [ReplicaProgress],
    /// A replica needs this offset to join the in-sync set, because it may not have stored the
    /// open slots of its snapshot.
    pub join_offset: u64,
    /// `min-replicas-to-write`.
    pub min_replicas: usize,
    /// Replies are waiting for a commit.
    pub has_held_replies: bool,
    /// It is a member that would serve data, and is in no shard.
    pub needs_shard: bool,
    /// Its data is settled, so it may found a shard if the witnesses know none.
    pub may_found: bool,
    /// Writes are paused, perhaps for a failover that will wait for the end of the lease.
    pub is_paused: bool,
    /// A long script is running, whose writes the replicas have yet to apply.
    pub runs_script: bool,
    /// The state of its disk.
    pub disk: Disk,
}

#[cfg(test)]
impl<'f> Facts<'f> {
    /// An idle server of a replica set that has reached this offset.
    pub(crate) fn idle(identity: &'f Identity, copy: CopyId, role: Role<'f>, offset: u64) -> Self {
        Facts {
            identity: Some(identity),
            copy,
            final_term: None,
            shutdown_term: None,
            data_term: None,
            is_clustered: false,
            is_managed: false,
            role,
            acknowledged: Some(offset),
            end: offset,
            last_write: offset,
            is_electable: true,
            replicas: &[],
            join_offset: 0,
            min_replicas: 0,
            has_held_replies: false,
            needs_shard: false,
            may_found: false,
            is_paused: false,
            runs_script: false,
            disk: Disk::default(),
        }
    }
}

impl Facts<'_> {
    /// How much of this shard's history the copy has.
    pub(crate) fn position(&self, shard: ShardId) -> Position {
        let term = self.data_term.and_then(|data_term| data_term.in_shard(shard));
        term.map_or_else(Position::default, |term| Position { term: term.number, offset: self.end })
    }

    /// Whether this replica must not win over one that could accept writes.
    pub(crate) fn leaves_role_to_others(&self) -> bool {
        self.disk.is_blocking() && matches!(self.role, Role::Replica { .. })
    }
}

/// A server's replication role.
#[derive(Clone, Copy, Debug)]
pub enum Role<'f> {
    /// It replicates from no server.
    Primary,
    /// It replicates, or tries to.
    Replica {
        /// The [name](Identity::name) of its primary.
        primary: &'f str,
        /// The replication link is up.
        is_linked: bool,
        /// The primary has lost its copy, and the configuration lets this replica replace it.
        is_invited: bool,
        /// It replaces its primary when the lease lapses, ahead of a cluster.
        watches_lease: bool,
    },
}

/// How the other members of its shard know a server.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Identity {
    /// The address at which replicas can connect to it.
    pub address: Address,
    /// Its node ID, in a cluster or a replica set.
    pub node_id: Option<String>,
}

impl Identity {
    /// Returns `None` if the node ID is not alphanumeric, or too long.
    pub fn new(address: Address, node_id: Option<&str>) -> Option<Self> {
        let is_valid = |id: &str| {
            (1..=40).contains(&id.len()) && id.bytes().all(|byte| byte.is_ascii_alphanumeric())
        };
        node_id.is_none_or(is_valid).then(|| Identity { address, node_id: node_id.map(Into::into) })
    }

    /// The name by which a server without a state file finds its shard.
    pub fn name(&self) -> String {
        self.node_id.clone().unwrap_or_else(|| self.address.to_string())
    }
}

/// A replica as its primary sees it.
#[derive(Clone, Debug)]
pub struct ReplicaProgress {
    /// Its copy ID.
    pub copy: CopyId,
    /// The process at the other end of this connection.
    // UPGRADE(0.4): its replicas do not report it.
    pub process: Option<ProcessId>,
    /// Its address and node ID.
    pub identity: Identity,
    /// The offset that its copy has acknowledged on this connection.
    pub acknowledged: Option<u64>,
    /// It has asked for a full resync.
    pub needs_snapshot: bool,
    /// `replica-priority`: the lowest is preferred, and 0 never takes over.
    pub priority: u32,
}
