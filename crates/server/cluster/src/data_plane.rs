//! What the data plane has reported, and what it has been sent.

use crate::NodeId;
use crate::members::NodeAddress;
use crate::message::ExternalElection;
use crate::message::Lineage;
use crate::topology::SlotRun;
use crate::version::Version;
use alloc::sync::Arc;
use machine::{Instant, Now};

/// The replication state reported by the data plane.
#[derive(Debug, Default)]
pub(crate) struct ReplicationState {
    pub(crate) offset: u64,
    /// Milliseconds since the last traffic from the primary, as of `age_reported_at`.
    pub(crate) age: Option<u64>,
    pub(crate) age_reported_at: Instant,
    /// When the data plane last reported anything.
    pub(crate) last_report: Instant,
    /// Whether the replication link is up.
    pub(crate) linked: bool,
    /// When it was first reported as down.
    pub(crate) unlinked_since: Option<Instant>,
    /// Whether this replica is still loading and cannot serve.
    pub(crate) loading: bool,
    pub(crate) external_election: ExternalElection,
    /// Whether this eligible replica is sick or short of memory.
    pub(crate) is_last_choice: bool,
    /// When the lease of an externally elected primary ends.
    pub(crate) external_lease_end: Instant,
}

impl ReplicationState {
    pub(crate) fn record_link(&mut self, now: Now, linked: bool) {
        self.linked = linked;
        self.unlinked_since = (!linked).then(|| self.unlinked_since.unwrap_or(now.mono));
    }

    pub(crate) fn record_report(&mut self, now: Now, offset: u64, age: Option<u64>) {
        self.offset = offset;
        self.age = age;
        self.age_reported_at = now.mono;
        self.last_report = now.mono;
    }
}

/// Which topology was sent to the data plane, and which one it has applied.
#[derive(Debug, Default)]
pub(crate) struct ClusterView {
    pub(crate) generation: u64,
    pub(crate) applied: u64,
    /// The configuration version of the last topology.
    pub(crate) as_of: Version,
    /// The version of its open slots.
    pub(crate) moves: u64,
    /// Forces a new topology even if those versions are unchanged.
    pub(crate) dirty: bool,
    /// The counters, times and offsets in the last topology are old.
    pub(crate) is_refresh_due: bool,
    /// The cached owner table, with the versions of slots and members that it was built from.
    pub(crate) owners: Option<OwnerTable>,
    /// The first generation that shows this node as a replica, until that role is announced.
    pub(crate) demoted_in: Option<u64>,
    /// The primary that the data plane was last told to replicate from.
    pub(crate) followed: Option<Followed>,
    /// This node was a primary, and has yet to tell the data plane how its data is related to that
    /// of its own primary.
    pub(crate) lineage: Option<Lineage>,
}

impl ClusterView {
    /// The generation last sent to the data plane.
    pub(crate) fn sent(&self) -> u64 {
        self.generation
    }
}

/// A primary to replicate from.
#[derive(Debug)]
pub(crate) struct Followed {
    pub(crate) id: NodeId,
    pub(crate) address: NodeAddress,
    /// Its shard ID when replication began. It announces another one if it joins another shard.
    pub(crate) shard: Option<NodeId>,
}

/// The slot owners of a topology.
#[derive(Clone, Debug)]
pub(crate) struct OwnerTable {
    /// The versions of the slots and of the members from which it was built.
    pub(crate) versions: [u64; 2],
    pub(crate) owners: Arc<[u16]>,
    pub(crate) runs: Arc<[SlotRun]>,
}
