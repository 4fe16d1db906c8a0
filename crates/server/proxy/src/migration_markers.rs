//! The two cluster keys that decide whether a pool has been migrated into the cluster.
//!
//! The importer sets the *ticket* key, has all proxies pause their clients, copies the remaining
//! data, and renames the ticket to *moved*. A proxy that starts, or whose pause ends, deletes the
//! ticket and then checks for *moved*. Either the rename or the delete comes first, so all proxies
//! reach the same result, even if a process dies in between.

/// The marker key names of one pool. Both hash to the same slot.
pub struct MigrationMarkers {
    /// While this key exists, no proxy has resumed its clients.
    pub ticket: String,
    /// Exists once the cluster has all of the pool's data and serves it.
    pub moved: String,
}

impl MigrationMarkers {
    /// Returns the key names for the named pool.
    pub fn of(pool: &str) -> Self {
        MigrationMarkers {
            ticket: format!("{{holdfast}}:moving:{pool}"),
            moved: format!("{{holdfast}}:moved:{pool}"),
        }
    }
}
