//! Which hash seed the keyspace has: the deployment's, the directive's, or this server's own.

use crate::hash_seed;
use crate::node::Node;

impl Node {
    /// The seed that the keyspace should have. The directives of a deployment's servers may differ,
    /// so only that of its founder counts.
    pub(crate) fn hash_seed(&self) -> &str {
        let configured = Some(self.config.hash_seed.as_str()).filter(|seed| !seed.is_empty());
        self.shared.get().hash_seed().or(configured).unwrap_or(&self.own_hash_seed)
    }

    /// Whether a cursor of this server is valid on the others.
    pub(crate) fn has_shared_hash_seed(&self) -> bool {
        let shared = self.shared.get().hash_seed();
        shared.is_some_and(|seed| self.data.keyspace.hasher() == hash_seed::hasher(seed))
    }

    /// Gives the keyspace that seed, if nothing depends on its present one. A server with keys
    /// takes it at its next restart or full sync.
    pub(crate) fn follow_hash_seed(&mut self) {
        let hasher = hash_seed::hasher(self.hash_seed());
        if hasher != self.data.keyspace.hasher()
            && self.data.keyspace.is_empty()
            && !self.files.is_loading()
            && self.primary_link.diskless_load_state().is_none()
            && !self.is_migrating_slots()
            && self.sessions.iter().all(|session| session.transaction.watched.is_empty())
        {
            self.data.keyspace.set_hasher(hasher);
            // The last writes are known by the hashes of their keys.
            self.member.record_change();
        }
    }
}
