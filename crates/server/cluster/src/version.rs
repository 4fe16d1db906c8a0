//! Change detection for the cluster configuration.
//!
//! Code that changes a member or a slot sends no notification. The topology, nodes.conf, the
//! announced claim, the cluster state and the lease each remember the version that they were built
//! from. At the end of an event-loop iteration, [`settle`](Cluster::settle) rebuilds the stale
//! ones.

use crate::cluster::Cluster;
use crate::config_store::Epochs;

/// Identifies the state that is saved, announced, or decides `cluster_state`. Large parts are
/// represented by change counters. The default stands for "nodes.conf is not loaded yet".
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Version {
    members: u64,
    owners: u64,
    epochs: Epochs,
    recovering: bool,
    node_timeout: u64,
    full_coverage: bool,
}

impl Cluster {
    /// The version of the present configuration.
    pub(crate) fn version(&self) -> Version {
        if self.clock.next.is_none() {
            return Version::default();
        }
        Version {
            members: self.members.version(),
            owners: self.slots.version(),
            epochs: self.config_store.epochs,
            recovering: self.is_recovering(),
            node_timeout: self.config.node_timeout,
            full_coverage: self.config.require_full_coverage,
        }
    }
}
