//! Databases, statistics and commands.

use super::super::directive::{Access, Directive, INT, ignored, supported};
use super::super::kind::Kind;
use super::super::validators;

/// Databases, statistics and commands.
pub(super) const ROWS: &[Directive] = &[
    ignored("active-expire-effort", Kind::Int(1, 10), "1", Access::Mutable),
    ignored("activerehashing", Kind::Bool, "yes", Access::Mutable),
    supported(
        "busy-reply-threshold",
        Kind::Int(0, i64::MAX),
        "5000",
        Access::Mutable,
        slot!(clients.busy_after),
    )
    .or("lua-time-limit"),
    supported("databases", Kind::Int(1, INT), "16", Access::Fixed, slot!(databases)),
    ignored("dynamic-hz", Kind::Bool, "yes", Access::Mutable),
    supported(
        "enable-debug-command",
        Kind::Enum(&["no", "yes", "local"]),
        "no",
        Access::Fixed,
        slot!(admission.debug_command),
    ),
    ignored("enable-module-command", Kind::Enum(&["no", "yes", "local"]), "no", Access::Fixed),
    supported(
        "enable-protected-configs",
        Kind::Enum(&["no", "yes", "local"]),
        "no",
        Access::Fixed,
        slot!(admission.protected_configs),
    ),
    ignored("hz", Kind::Within(1, 500), "10", Access::Mutable),
    supported(
        "latency-monitor-threshold",
        Kind::Int(0, i64::MAX),
        "0",
        Access::Mutable,
        slot!(latency.monitor_threshold),
    ),
    supported("latency-tracking", Kind::Bool, "yes", Access::Mutable, slot!(latency.tracked)),
    supported(
        "latency-tracking-info-percentiles",
        Kind::Special(validators::percentiles),
        "50 99 99.9",
        Access::Mutable,
        slot!(latency.percentiles),
    ),
    supported(
        "notify-keyspace-events",
        Kind::Special(validators::events),
        "",
        Access::Mutable,
        slot!(clients.keyspace_events),
    ),
    supported(
        "slowlog-log-slower-than",
        Kind::Int(-1, i64::MAX),
        "10000",
        Access::Mutable,
        slot!(latency.slowlog_threshold),
    ),
    supported(
        "slowlog-max-len",
        Kind::Int(0, i64::MAX),
        "128",
        Access::Mutable,
        slot!(latency.log_len),
    ),
    supported(
        "tracking-table-max-keys",
        Kind::Int(0, i64::MAX),
        "1000000",
        Access::Mutable,
        slot!(clients.tracked_keys),
    ),
];
