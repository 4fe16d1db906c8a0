//! Collects the facts for the [access verdict](authority::access), and turns it into admission
//! checks.

use crate::blocked::hold;
use crate::clustering::ClusterState;
use crate::node::Node;
use authority::access::{Authority, Operation, Verdict, WitnessLease};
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
            witness_lease: match self.needs_witness_lease() {
                true => self.lossless.lease(),
                false => WitnessLease::NotNeeded,
            },
            is_settled: topology.is_some_and(|it| it.me().primary.is_none() && !it.recovering)
                && !self.is_loading(),
            is_paused: self.pause.is_on(),
        };
        authority.verdict(operation)
    }

    /// Whether this is a primary in lossless mode, or one that has to found a shard first.
    #[inline]
    pub(crate) fn needs_witness_lease(&self) -> bool {
        match self.lossless.is_enrolled() {
            true => !self.role.is_replica(),
            false => self.needs_shard() && !self.lossless.is_enabling() || self.withholds_data(),
        }
    }

    /// When the lease from the witnesses ends, if this node needs one. For the simulator.
    pub fn witness_lease_end(&self) -> Option<machine::Instant> {
        let end = || self.lossless.protocol().lease_until().unwrap_or_default();
        self.needs_witness_lease().then(end)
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
