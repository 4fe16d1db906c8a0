//! The limits and timeouts of clients.

use super::{KeyspaceEvents, OutputLimits, SizeOrPercent, UserLimits};

/// Directives that apply to all clients.
#[derive(Clone, Debug)]
pub struct Clients {
    /// The number of clients that the file descriptor limit allows without I/O threads.
    pub possible: u64,
    /// `timeout`, in seconds; 0: never.
    pub timeout: u64,
    /// `busy-reply-threshold`, in milliseconds; if 0, other clients wait until the script ends.
    pub busy_after: u64,
    /// `script-time-limit`, in milliseconds; 0: no limit.
    pub script_limit: u64,
    /// `user-limits`.
    pub user_limits: UserLimits,
    /// `client-output-buffer-limit`.
    pub output: OutputLimits,
    /// `maxmemory-clients`.
    pub max_memory: SizeOrPercent,
    /// `tcp-keepalive`, in seconds; 0: off.
    pub keepalive: u64,
    /// `io-threads`.
    pub io_threads: usize,
    /// Its highest earlier value in this process.
    pub earlier_io_threads: usize,
    /// `tracking-table-max-keys`; 0 means no limit.
    pub tracked_keys: usize,
    /// `notify-keyspace-events`.
    pub keyspace_events: KeyspaceEvents,
    /// `import-mode`.
    pub import_mode: bool,
    /// `standby`.
    pub standby: bool,
}

impl Default for Clients {
    fn default() -> Self {
        Clients {
            possible: u64::MAX,
            timeout: 0,
            busy_after: 5000,
            script_limit: 0,
            user_limits: UserLimits::default(),
            output: OutputLimits::DEFAULT,
            max_memory: SizeOrPercent::Bytes(0),
            keepalive: 300,
            io_threads: 1,
            earlier_io_threads: 1,
            tracked_keys: 1_000_000,
            keyspace_events: KeyspaceEvents::default(),
            import_mode: false,
            standby: false,
        }
    }
}
