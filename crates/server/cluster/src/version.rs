//! Change detection for the cluster configuration.
//!
//! Code that changes a member or a slot sends no notification. The topology, nodes.conf, the
//! announced claim, the cluster state and the lease each remember the version that they were built
//! from. At the end of an event-loop iteration, `Cluster::settle` rebuilds the stale
//! ones.

use crate::epochs::Epochs;

/// Identifies the state that is saved, announced, or decides `cluster_state`. Large parts are
/// represented by change counters. The default stands for "nodes.conf is not loaded yet".
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Version {
    pub(crate) members: u64,
    pub(crate) owners: u64,
    pub(crate) epochs: Epochs,
    pub(crate) recovering: bool,
    pub(crate) node_timeout: u64,
    pub(crate) full_coverage: bool,
}
