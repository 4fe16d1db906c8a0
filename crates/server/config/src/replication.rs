//! The directives of replication.

/// The directives that apply only on a replica.
#[derive(Clone, Copy, Debug)]
pub struct ReplicaPolicy {
    /// `replica-read-only`.
    pub read_only: bool,
    /// `replica-serve-stale-data`.
    pub serve_stale_data: bool,
    /// `replica-accept-empty-primary`, which only Holdfast has.
    pub accept_empty_primary: bool,
}

/// The credentials that a replica sends to its primary.
#[derive(Clone, Debug, Default)]
pub struct PrimaryLogin {
    /// `masteruser`; may be empty.
    pub user: Vec<u8>,
    /// `masterauth`; may be empty.
    pub password: Vec<u8>,
}

/// Replication directives.
#[derive(Clone, Debug)]
pub struct Repl {
    /// `replica-announce-ip`; if empty, the source address of the replication link.
    pub announce_ip: String,
    /// `replica-announce-port`; if 0, `port`.
    pub announce_port: u16,
    /// `bind-source-addr`: the source address of outgoing connections; if empty, any.
    pub source: String,
    /// `replica-announced`: whether Sentinels list this replica.
    pub announced: bool,
    /// `replica-priority`: Sentinels promote the lowest, and never 0.
    pub priority: u64,
    /// `min-replicas-to-write`; 0 disables the check.
    pub min_replicas: u64,
    /// `min-replicas-max-lag`, in seconds; 0 disables the check.
    pub max_lag: u64,
    /// `repl-backlog-ttl`, in seconds; 0 keeps the backlog indefinitely.
    pub backlog_ttl: u64,
    /// `repl-diskless-sync`.
    pub diskless_sync: bool,
    /// `repl-diskless-sync-delay`, in seconds.
    pub diskless_delay: u64,
    /// `repl-diskless-sync-max-replicas`; 0 means no limit.
    pub diskless_max_replicas: u64,
    /// `repl-diskless-load`.
    pub diskless_load: String,
    /// `rdb-del-sync-files`.
    pub delete_files: bool,
    /// `repl-disable-tcp-nodelay`.
    pub disable_nodelay: bool,
    /// `propagation-error-behavior`.
    pub on_error: String,
}

impl Default for Repl {
    fn default() -> Self {
        Repl {
            announce_ip: String::new(),
            source: String::new(),
            announce_port: 0,
            announced: true,
            priority: 100,
            min_replicas: 0,
            max_lag: 10,
            backlog_ttl: 3600,
            diskless_sync: true,
            diskless_delay: 5,
            diskless_max_replicas: 0,
            diskless_load: String::from("disabled"),
            delete_files: false,
            disable_nodelay: false,
            on_error: String::from("ignore"),
        }
    }
}
