//! The rule *late keys*: a delayed connection does not undo what has happened to a key since.
//!
//! The kernel of a source that is paused, or is not Holdfast, delivers what MIGRATE has sent
//! whenever the network returns. By then a retry or the source's successor may have migrated the
//! key, and clients may have changed or deleted it.

use super::ClusterState;
use cluster::Topology;

pub(crate) const LATE_KEY: &str =
    "ERR The migration of this slot has continued without this connection. Try again";

/// The last import of a key into a slot.
pub(super) struct LastImport {
    /// The client that sent it, unless that client was superseded itself.
    importer: Option<u64>,
    /// The highest client ID at that time.
    last_client: u64,
}

impl ClusterState {
    fn is_importing(&self, slot: u16) -> bool {
        self.moving().is_some_and(|moving| moving.from.contains_key(&slot))
    }

    fn is_superseded(&self, slot: u16, client: u64) -> bool {
        let last = self.last_imports.get(&slot);
        last.is_some_and(|last| last.importer != Some(client) && client <= last.last_client)
    }

    /// Notes that `client` has stored a key with RESTORE-ASKING.
    pub(crate) fn note_import(&mut self, slot: u16, client: u64, last_client: u64) {
        if self.is_importing(slot) {
            let importer = (!self.is_superseded(slot, client)).then_some(client);
            self.last_imports.insert(slot, LastImport { importer, last_client });
        }
    }

    /// Notes the open slots whose source has been replaced by a failover.
    pub(super) fn note_replaced_sources(&mut self, new: &Topology, last_client: u64) {
        let Some(old) = self.topology.as_ref().and_then(|topology| topology.moving.as_ref()) else {
            return;
        };
        let shard = |id| new.node(id).map(|node| node.shard);
        for (slot, &source) in new.moving.iter().flat_map(|moving| &moving.from) {
            if old
                .from
                .get(slot)
                .is_some_and(|&former| former != source && shard(former) == shard(source))
            {
                self.replaced_sources.insert(*slot, last_client);
            }
        }
    }

    /// Whether RESTORE-ASKING must be rejected. A superseded client may still add keys to an open
    /// slot, because sources cache their connections and may use several at once.
    pub(crate) fn is_late_key(&self, slot: u16, client: u64, exists: bool) -> bool {
        self.replaced_sources.get(&slot).is_some_and(|last_client| client <= *last_client)
            || self.is_superseded(slot, client) && (exists || !self.is_importing(slot))
    }
}
