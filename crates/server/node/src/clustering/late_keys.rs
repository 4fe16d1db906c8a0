//! The rule *late keys*: a connection does not replace what a later attempt has imported.
//!
//! A source closes its connection when MIGRATE times out or its lease ends, but its kernel delivers
//! what was sent whenever the network returns. By then a retry or the source's successor may have
//! migrated the key, and clients may have changed it here.

use super::ClusterState;

pub(crate) const LATE_KEY: &str =
    "ERR Another connection has imported keys of this slot since this one was opened. Try again";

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

    /// Whether RESTORE-ASKING must be rejected. A superseded client may still add keys to an open
    /// slot, because sources cache their connections and may use several at once.
    pub(crate) fn is_late_key(&self, slot: u16, client: u64, exists: bool) -> bool {
        self.is_superseded(slot, client) && (exists || !self.is_importing(slot))
    }
}
