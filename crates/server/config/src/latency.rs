//! The directives of the command logs, latency monitoring and slot statistics.

use super::SlotMetrics;

/// Directives of the command logs, latency monitoring and slot statistics.
#[derive(Clone, Debug)]
pub struct LatencyConfig {
    /// `slowlog-log-slower-than`, in microseconds; negative: off.
    pub slowlog_threshold: i64,
    /// `slowlog-max-len`.
    pub log_len: usize,
    /// How much of a request a log entry keeps.
    pub entry: EntryLimits,
    /// The `large-request` log of COMMANDLOG.
    pub large_request: SizeLog,
    /// The `large-reply` log of COMMANDLOG.
    pub large_reply: SizeLog,
    /// `cluster-slot-stats-enabled`.
    pub slot_metrics: SlotMetrics,
    /// `latency-monitor-threshold`, in milliseconds; 0: off.
    pub monitor_threshold: u64,
    /// `latency-tracking`.
    pub tracked: bool,
    /// `latency-tracking-info-percentiles`.
    pub percentiles: String,
}

/// The directives of a log of large requests or replies.
#[derive(Clone, Copy, Debug)]
pub struct SizeLog {
    /// `commandlog-*-larger-than`, in bytes; negative: off.
    pub threshold: i64,
    /// `commandlog-large-*-max-len`.
    pub len: usize,
}

/// The size limits of a command log entry.
#[derive(Clone, Copy, Debug)]
pub struct EntryLimits {
    /// `slowlog-entry-max-argc`, which counts the note about omitted arguments too.
    pub args: usize,
    /// `slowlog-entry-max-string-len`.
    pub arg_bytes: usize,
}

impl Default for LatencyConfig {
    fn default() -> Self {
        LatencyConfig {
            slowlog_threshold: 10_000,
            log_len: 128,
            entry: EntryLimits { args: 32, arg_bytes: 128 },
            large_request: SizeLog { threshold: 1 << 20, len: 128 },
            large_reply: SizeLog { threshold: 1 << 20, len: 128 },
            slot_metrics: SlotMetrics::default(),
            monitor_threshold: 0,
            tracked: true,
            percentiles: String::from("50 99 99.9"),
        }
    }
}
