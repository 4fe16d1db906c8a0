//! The process.

use super::super::directive::{Access, Directive, INT, ignored, supported};
use super::super::field::{LINE_FORMATS, TIMESTAMP_FORMATS};
use super::super::kind::Kind;
use super::super::validators;

/// The process.
pub(super) const ROWS: &[Directive] = &[
    ignored("always-show-logo", Kind::Bool, "no", Access::Fixed),
    supported(
        "aof_rewrite_cpulist",
        Kind::Text,
        "",
        Access::Fixed,
        slot!(process.system.cpus.aof_rewrite),
    )
    .or("aof-rewrite-cpulist"),
    supported("bgsave_cpulist", Kind::Text, "", Access::Fixed, slot!(process.system.cpus.bgsave))
        .or("bgsave-cpulist"),
    supported("bio_cpulist", Kind::Text, "", Access::Fixed, slot!(process.system.cpus.bio))
        .or("bio-cpulist"),
    supported("crash-log-enabled", Kind::Bool, "yes", Access::Mutable, slot!(process.crash_log)),
    ignored("crash-memcheck-enabled", Kind::Bool, "yes", Access::Mutable),
    supported("daemonize", Kind::Bool, "no", Access::Fixed, slot!(process.daemonize)),
    supported("dir", Kind::Bytes, ".", Access::Protected, slot!(process.dir)),
    ignored("disable-thp", Kind::Bool, "yes", Access::Fixed),
    ignored("ignore-warnings", Kind::Text, "", Access::Mutable),
    ignored("locale-collate", Kind::Text, "", Access::Mutable),
    supported(
        "log-format",
        Kind::Enum(&LINE_FORMATS),
        "legacy",
        Access::Mutable,
        slot!(process.log_format.line),
    ),
    supported(
        "log-timestamp-format",
        Kind::Enum(&TIMESTAMP_FORMATS),
        "legacy",
        Access::Mutable,
        slot!(process.log_format.timestamp),
    ),
    supported("logfile", Kind::Bytes, "", Access::Fixed, slot!(process.logfile)),
    supported(
        "loglevel",
        Kind::Enum(&["debug", "verbose", "notice", "warning", "nothing"]),
        "notice",
        Access::Mutable,
        slot!(process.loglevel),
    ),
    supported(
        "oom-score-adj",
        Kind::Enum(&["no", "yes", "relative", "absolute"]),
        "no",
        Access::Mutable,
        slot!(process.system.oom.mode),
    ),
    supported(
        "oom-score-adj-values",
        Kind::Special(validators::oom_scores),
        "0 200 800",
        Access::Mutable,
        slot!(process.system.oom.values),
    ),
    supported("pidfile", Kind::Bytes, "", Access::Fixed, slot!(process.pidfile)),
    supported(
        "proc-title-template",
        Kind::Special(validators::title),
        "{title} {listen-addr} {server-mode}",
        Access::Mutable,
        slot!(process.system.title),
    ),
    supported("server_cpulist", Kind::Text, "", Access::Fixed, slot!(process.system.cpus.server))
        .or("server-cpulist"),
    supported("set-proc-title", Kind::Bool, "yes", Access::Fixed, slot!(process.system.set_title)),
    supported(
        "shutdown-on-sigint",
        Kind::Special(validators::on_signal),
        "default",
        Access::Mutable,
        slot!(process.on_sigint),
    ),
    supported(
        "shutdown-on-sigterm",
        Kind::Special(validators::on_signal),
        "default",
        Access::Mutable,
        slot!(process.on_sigterm),
    ),
    supported(
        "shutdown-timeout",
        Kind::Int(0, INT),
        "10",
        Access::Mutable,
        slot!(process.shutdown_timeout),
    ),
    supported(
        "supervised",
        Kind::Enum(&["no", "upstart", "systemd", "auto"]),
        "no",
        Access::Fixed,
        slot!(process.system.supervised),
    ),
    supported("syslog-enabled", Kind::Bool, "no", Access::Fixed, slot!(process.system.syslog)),
    supported(
        "syslog-facility",
        Kind::Enum(&[
            "user", "local0", "local1", "local2", "local3", "local4", "local5", "local6", "local7",
        ]),
        "local0",
        Access::Fixed,
        slot!(process.system.syslog_facility),
    ),
    supported(
        "syslog-ident",
        Kind::Text,
        "redis",
        Access::Fixed,
        slot!(process.system.syslog_ident),
    ),
    ignored("watchdog-period", Kind::Int(0, INT), "0", Access::Mutable).hidden(),
];
