//! Collects the facts for the [access verdict](authority::access), and turns it into admission
//! checks.

use crate::blocked::hold;
use crate::clustering::ClusterState;
use crate::node::Node;
use authority::access::{Authority, Operation, Verdict, WitnessLease};
use authority::mode::{Position, Requirement};
use session::gate;

impl Node {
    /// Whether an operation may run now.
    #[inline]
    pub(crate) fn may(&self, operation: Operation) -> bool {
        self.verdict(operation) == Verdict::Allow
    }

    /// Whether an operation may run now, later or not at all.
    #[inline]
    pub(crate) fn verdict(&self, operation: Operation) -> Verdict {
        let clustering = self.clustering.as_ref();
        let topology = clustering.and_then(ClusterState::topology);
        let authority = Authority {
            role: self.role,
            write_lease_end: clustering.map(ClusterState::lease_end),
            is_failover: self.pause.is_failover(),
            witness_lease: match self.requirement() {
                Requirement::Nothing => WitnessLease::NotNeeded,
                Requirement::Lease | Requirement::Shard | Requirement::Placement => {
                    self.member.lease()
                }
                Requirement::Operator => WitnessLease::Missing,
            },
            is_settled: topology
                .is_some_and(|topology| topology.me().primary.is_none() && !topology.recovering)
                && !self.is_loading(),
            is_paused: self.pause.is_on(),
        };
        authority.verdict(operation)
    }

    /// What this server needs before it may serve data.
    #[inline]
    pub(crate) fn requirement(&self) -> Requirement {
        let clustering = self.clustering.as_ref();
        self.member.mode().requirement(Position {
            is_replica: self.role.is_replica(),
            is_clustered: clustering.is_some(),
            has_slots: clustering.is_some_and(ClusterState::holds_slots)
                || self.slot_markers.has_imports(),
        })
    }

    /// Whether this server serves data only under the witnesses' lease.
    #[inline]
    pub(crate) fn needs_witness_lease(&self) -> bool {
        self.requirement() != Requirement::Nothing
    }

    /// Whether this is a replica that has every acknowledged write, as far as it can know.
    pub(crate) fn is_in_sync_replica(&self, now: machine::Instant) -> bool {
        self.role.is_replica()
            && self.primary_link.is_up()
            && self.member.is_in_sync()
            && self.member.has_witness_majority(now)
    }

    /// Whether this server has stopped for good.
    #[inline]
    pub(crate) fn is_superseded(&self) -> bool {
        self.member.mode().supersession().is_some()
    }

    /// When the lease from the witnesses ends, if this node needs one. For the simulator.
    pub fn witness_lease_end(&self) -> Option<machine::Instant> {
        self.needs_witness_lease().then(|| self.member.lease_end())
    }

    /// Precomputes the verdict for data commands: pauses them if they have to wait, and returns
    /// the admission checks that reject them.
    pub(crate) fn update_access_gates(&mut self) -> u32 {
        let verdict = self.verdict(Operation::Serve);
        self.pause.hold(hold::LOSSLESS, verdict == Verdict::Delay && !self.is_loading());
        let data = if matches!(verdict, Verdict::Reject(_)) { gate::DATA } else { 0 };
        // To clients, a primary that is copying back lost writes is loading, not a replica.
        if !self.role.is_replica() {
            return data;
        }
        let readonly = if self.config.replica.read_only { gate::WRITE } else { 0 };
        let stale = !self.primary_link.is_up() && !self.config.replica.serve_stale_data;
        let stale = stale || self.stream.has_diverged();
        data | readonly | if stale { gate::FRESH } else { 0 }
    }
}
