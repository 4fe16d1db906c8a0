//! Databases, statistics and commands.

use crate::directive::{Directive, INT, ignored, supported};
use crate::kind::Kind;
use crate::validators;

/// Databases, statistics and commands.
pub(super) const ROWS: &[Directive] = &[
    ignored("active-expire-effort", Kind::Int(1, 10), "1").shared(),
    ignored("activerehashing", Kind::Bool, "yes").shared(),
    supported("busy-reply-threshold", Kind::Int(0, i64::MAX), "5000", slot!(clients.busy_after))
        .or("lua-time-limit")
        .shared(),
    supported("cluster-databases", Kind::Int(1, 1024), "1", slot!(cluster_databases)).fixed(),
    supported("databases", Kind::Int(1, INT), "16", slot!(databases)).fixed(),
    ignored("dynamic-hz", Kind::Bool, "yes").shared(),
    supported(
        "enable-debug-command",
        Kind::Enum(&["no", "yes", "local"]),
        "no",
        slot!(admission.debug_command),
    )
    .fixed(),
    ignored("enable-module-command", Kind::Enum(&["no", "yes", "local"]), "no").fixed(),
    supported(
        "enable-protected-configs",
        Kind::Enum(&["no", "yes", "local"]),
        "no",
        slot!(admission.protected_configs),
    )
    .fixed(),
    ignored("hz", Kind::Within(1, 500), "10").shared(),
    supported(
        "latency-monitor-threshold",
        Kind::Int(0, i64::MAX),
        "0",
        slot!(latency.monitor_threshold),
    )
    .shared(),
    supported("latency-tracking", Kind::Bool, "yes", slot!(latency.tracked)).shared(),
    supported(
        "latency-tracking-info-percentiles",
        Kind::Special(validators::percentiles),
        "50 99 99.9",
        slot!(latency.percentiles),
    )
    .shared(),
    supported(
        "notify-keyspace-events",
        Kind::Special(validators::events),
        "",
        slot!(clients.keyspace_events),
    )
    .shared(),
    supported("script-time-limit", Kind::Int(0, INT), "0", slot!(clients.script_limit)).shared(),
    supported(
        "slowlog-log-slower-than",
        Kind::Int(-1, i64::MAX),
        "10000",
        slot!(latency.slowlog_threshold),
    )
    .shared(),
    supported("slowlog-max-len", Kind::Int(0, i64::MAX), "128", slot!(latency.log_len)).shared(),
    supported(
        "tracking-table-max-keys",
        Kind::Int(0, i64::MAX),
        "1000000",
        slot!(clients.tracked_keys),
    )
    .shared(),
    supported(
        "user-limits",
        Kind::Special(crate::user_limits::normalise),
        "",
        slot!(clients.user_limits),
    )
    .shared(),
];
