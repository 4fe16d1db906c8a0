//! The two keys by which a cluster decides whether a pool has moved into it.
//!
//! Whoever moves the data sets the *ticket*, has all proxies hold their clients, brings what is
//! missing, and renames the ticket to *moved*. A proxy whose hold ends, or that starts, deletes the
//! ticket and then looks for *moved*. Only one of the two can come first, so all proxies reach the
//! same verdict, whoever dies in between.

/// The names for one pool; they are in one slot.
pub struct Marks {
    /// As long as it is there, no proxy has let its clients go on.
    pub ticket: String,
    /// The cluster has all of the pool, and serves it.
    pub moved: String,
}

impl Marks {
    /// Those of the pool of this name.
    pub fn of(pool: &str) -> Self {
        Marks {
            ticket: format!("{{holdfast}}:moving:{pool}"),
            moved: format!("{{holdfast}}:moved:{pool}"),
        }
    }
}
