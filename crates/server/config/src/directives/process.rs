//! The process.

use crate::directive::{Directive, INT, ignored, supported};
use crate::field::{LINE_FORMATS, TIMESTAMP_FORMATS};
use crate::kind::Kind;
use crate::scope::Local;
use crate::validators;

/// The process.
pub(super) const ROWS: &[Directive] = &[
    ignored("always-show-logo", Kind::Bool, "no").fixed(),
    supported("aof_rewrite_cpulist", Kind::Text, "", slot!(process.system.cpus.aof_rewrite))
        .or("aof-rewrite-cpulist")
        .fixed(),
    supported("bgsave_cpulist", Kind::Text, "", slot!(process.system.cpus.bgsave))
        .or("bgsave-cpulist")
        .fixed(),
    supported("bio_cpulist", Kind::Text, "", slot!(process.system.cpus.bio))
        .or("bio-cpulist")
        .fixed(),
    supported("crash-log-enabled", Kind::Bool, "yes", slot!(process.crash_log)).shared(),
    ignored("crash-memcheck-enabled", Kind::Bool, "yes").shared(),
    supported("daemonize", Kind::Bool, "no", slot!(process.daemonize)).fixed(),
    supported("dir", Kind::Bytes, ".", slot!(process.dir)).protected(),
    ignored("disable-thp", Kind::Bool, "yes").fixed(),
    ignored("ignore-warnings", Kind::Text, "").shared(),
    ignored("locale-collate", Kind::Text, "").shared(),
    supported("log-format", Kind::Enum(&LINE_FORMATS), "legacy", slot!(process.log_format.line))
        .shared(),
    supported(
        "log-timestamp-format",
        Kind::Enum(&TIMESTAMP_FORMATS),
        "legacy",
        slot!(process.log_format.timestamp),
    )
    .shared(),
    supported("logfile", Kind::Bytes, "", slot!(process.logfile)).fixed(),
    supported(
        "loglevel",
        Kind::Enum(&["debug", "verbose", "notice", "warning", "nothing"]),
        "notice",
        slot!(process.loglevel),
    )
    .shared(),
    supported(
        "oom-score-adj",
        Kind::Enum(&["no", "yes", "relative", "absolute"]),
        "no",
        slot!(process.system.oom.mode),
    )
    .local(Local::Host),
    supported(
        "oom-score-adj-values",
        Kind::Special(validators::oom_scores),
        "0 200 800",
        slot!(process.system.oom.values),
    )
    .local(Local::Host),
    supported("pidfile", Kind::Bytes, "", slot!(process.pidfile)).fixed(),
    supported(
        "proc-title-template",
        Kind::Special(validators::title),
        "{title} {listen-addr} {server-mode}",
        slot!(process.system.title),
    )
    .shared(),
    supported("server_cpulist", Kind::Text, "", slot!(process.system.cpus.server))
        .or("server-cpulist")
        .fixed(),
    supported("set-proc-title", Kind::Bool, "yes", slot!(process.system.set_title)).fixed(),
    supported(
        "shutdown-on-sigint",
        Kind::Special(validators::on_signal),
        "default",
        slot!(process.on_sigint),
    )
    .shared(),
    supported(
        "shutdown-on-sigterm",
        Kind::Special(validators::on_signal),
        "default",
        slot!(process.on_sigterm),
    )
    .shared(),
    supported("shutdown-timeout", Kind::Int(0, INT), "10", slot!(process.shutdown_timeout))
        .shared(),
    supported(
        "supervised",
        Kind::Enum(&["no", "upstart", "systemd", "auto"]),
        "no",
        slot!(process.system.supervised),
    )
    .fixed(),
    supported("syslog-enabled", Kind::Bool, "no", slot!(process.system.syslog)).fixed(),
    supported(
        "syslog-facility",
        Kind::Enum(&[
            "user", "local0", "local1", "local2", "local3", "local4", "local5", "local6", "local7",
        ]),
        "local0",
        slot!(process.system.syslog_facility),
    )
    .fixed(),
    supported("syslog-ident", Kind::Text, "redis", slot!(process.system.syslog_ident)).fixed(),
    ignored("watchdog-period", Kind::Int(0, INT), "0").hidden().shared(),
];
