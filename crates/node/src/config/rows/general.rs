//! Databases, statistics and commands.

use super::super::kind::Kind;
use super::super::row::{Access, INT, Row, ignored, obeyed};
use super::super::special;

/// Databases, statistics and commands.
pub(super) const ROWS: &[Row] = &[
    ignored("active-expire-effort", Kind::Int(1, 10), "1", Access::Mutable),
    ignored("activerehashing", Kind::Bool, "yes", Access::Mutable),
    obeyed(
        "busy-reply-threshold",
        Kind::Int(0, i64::MAX),
        "5000",
        Access::Mutable,
        slot!(clients.busy_after),
    )
    .or("lua-time-limit"),
    obeyed("databases", Kind::Int(1, INT), "16", Access::Fixed, slot!(databases)),
    ignored("dynamic-hz", Kind::Bool, "yes", Access::Mutable),
    obeyed(
        "enable-debug-command",
        Kind::Enum(&["no", "yes", "local"]),
        "no",
        Access::Fixed,
        slot!(admission.debug_command),
    ),
    ignored("enable-module-command", Kind::Enum(&["no", "yes", "local"]), "no", Access::Fixed),
    obeyed(
        "enable-protected-configs",
        Kind::Enum(&["no", "yes", "local"]),
        "no",
        Access::Fixed,
        slot!(admission.protected_configs),
    ),
    ignored("hz", Kind::Within(1, 500), "10", Access::Mutable),
    obeyed(
        "latency-monitor-threshold",
        Kind::Int(0, i64::MAX),
        "0",
        Access::Mutable,
        slot!(slow.watch_from),
    ),
    obeyed("latency-tracking", Kind::Bool, "yes", Access::Mutable, slot!(slow.tracked)),
    obeyed(
        "latency-tracking-info-percentiles",
        Kind::Special(special::percentiles),
        "50 99 99.9",
        Access::Mutable,
        slot!(slow.percentiles),
    ),
    obeyed(
        "notify-keyspace-events",
        Kind::Special(special::events),
        "",
        Access::Mutable,
        slot!(clients.notices),
    ),
    obeyed(
        "slowlog-log-slower-than",
        Kind::Int(-1, i64::MAX),
        "10000",
        Access::Mutable,
        slot!(slow.log_from),
    ),
    obeyed("slowlog-max-len", Kind::Int(0, i64::MAX), "128", Access::Mutable, slot!(slow.log_len)),
    obeyed(
        "tracking-table-max-keys",
        Kind::Int(0, i64::MAX),
        "1000000",
        Access::Mutable,
        slot!(clients.tracked_keys),
    ),
];
