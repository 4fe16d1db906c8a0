//! Whether the configuration is another than before.
//!
//! Whoever changes a member or a slot tells nobody. The node's picture, the file, what we say, our
//! state and our lease each keep the version that they were made from. At the end of a turn
//! [`settle`](Cluster::settle) makes anew what is behind.

use crate::cluster::Cluster;
use crate::store::Epochs;

/// What nodes.conf holds, others are told, or decides our state. Of what is large it has the number
/// of changes. The default is what there is before the file is read: nothing.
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
            epochs: self.store.epochs,
            recovering: self.is_recovering(),
            node_timeout: self.config.node_timeout,
            full_coverage: self.config.require_full_coverage,
        }
    }
}
