//! The restarted primaries that have asked a replica to replace them, outside a cluster.
//!
//! Clients still connect to such a server, so it gets its role back once it is in sync.

use lossless::Address;
use replication::Target;

/// Bounds the list if primaries keep restarting at new addresses.
const MAX_ADDRESSES: usize = 16;

/// The addresses that they may have in the shard's record, oldest first, each with the hostname or
/// address by which this node has reached that server.
#[derive(Clone, Default)]
pub(crate) struct Inviters(Vec<(Address, Target)>);

impl Inviters {
    pub(crate) fn add(&mut self, address: Address, target: &Target) {
        if !self.contains(&address) && self.0.len() < MAX_ADDRESSES {
            self.0.push((address, target.clone()));
        }
    }

    pub(crate) fn clear(&mut self) {
        self.0.clear();
    }

    pub(crate) fn contains(&self, address: &Address) -> bool {
        self.addresses().any(|known| known == address)
    }

    pub(crate) fn addresses(&self) -> impl Iterator<Item = &Address> {
        self.0.iter().map(|(address, _)| address)
    }

    /// What to put in `replicaof` for a primary. A configured hostname outlasts its address.
    pub(crate) fn preferred(&self, target: Target) -> Target {
        let known = self.0.iter().find(|(address, _)| address.target() == target);
        known.map_or(target, |(_, configured)| configured.clone())
    }
}
