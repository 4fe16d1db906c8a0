//! The directives of the process, and of its integration with the operating system.

use super::{CpuLists, Source};
use machine::LogFormat;

/// Directives of the process, its files and its log.
#[derive(Clone, Debug)]
pub struct Process {
    /// The configuration file.
    pub source: Source,
    /// `tcp-backlog`.
    pub tcp_backlog: u32,
    /// `dir`.
    pub dir: Vec<u8>,
    /// `shutdown-on-sigint`.
    pub on_sigint: String,
    /// `shutdown-on-sigterm`.
    pub on_sigterm: String,
    /// `shutdown-timeout`, in seconds; 0: replicas are not waited for.
    pub shutdown_timeout: u64,
    /// `proxy-drain-timeout`, in seconds.
    pub drain_timeout: u64,
    /// `proxy-maintenance-address`.
    pub maintenance_address: String,
    /// `daemonize`.
    pub daemonize: bool,
    /// `pidfile`.
    pub pidfile: Vec<u8>,
    /// `crash-log-enabled`.
    pub crash_log: bool,
    /// `unixsocket`; empty: none.
    pub unixsocket: String,
    /// `unixsocketperm`, in octal; 0: as the umask says.
    pub unixsocketperm: String,
    /// `loglevel`.
    pub loglevel: String,
    /// `log-format` and `log-timestamp-format`.
    pub log_format: LogFormat,
    /// Integration with the operating system.
    pub system: SystemIntegration,
    /// `logfile`; empty: standard output.
    pub logfile: Vec<u8>,
}

impl Default for Process {
    fn default() -> Self {
        Process {
            source: Source::default(),
            tcp_backlog: 511,
            dir: b".".to_vec(),
            on_sigint: String::from("default"),
            on_sigterm: String::from("default"),
            shutdown_timeout: 10,
            drain_timeout: 6,
            maintenance_address: String::new(),
            daemonize: false,
            pidfile: Vec::new(),
            crash_log: true,
            unixsocket: String::new(),
            unixsocketperm: String::from("0"),
            loglevel: String::from("notice"),
            log_format: LogFormat::default(),
            system: SystemIntegration::default(),
            logfile: Vec::new(),
        }
    }
}

/// Directives of the process title, supervision, metrics, the OOM score and syslog.
#[derive(Clone, Debug)]
pub struct SystemIntegration {
    /// Whether the process is a Sentinel.
    pub sentinel: bool,
    /// `set-proc-title`.
    pub set_title: bool,
    /// `proc-title-template`.
    pub title: String,
    /// `supervised`: the service manager to notify when the server is ready.
    pub supervised: String,
    /// `metrics-port`; 0: none.
    pub metrics_port: u16,
    /// `oom-score-adj` and its values.
    pub oom: OomRule,
    /// The CPUs that threads may run on.
    pub cpus: CpuLists,
    /// `syslog-enabled`.
    pub syslog: bool,
    /// `syslog-ident`.
    pub syslog_ident: String,
    /// `syslog-facility`.
    pub syslog_facility: String,
}

impl Default for SystemIntegration {
    fn default() -> Self {
        SystemIntegration {
            sentinel: false,
            set_title: true,
            title: String::from("{title} {listen-addr} {server-mode}"),
            supervised: String::from("no"),
            metrics_port: 0,
            oom: OomRule::default(),
            cpus: CpuLists::default(),
            syslog: false,
            syslog_ident: String::from("redis"),
            syslog_facility: String::from("local0"),
        }
    }
}

/// The adjustment of the process's score for Linux's OOM killer.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct OomRule {
    /// `oom-score-adj`.
    pub mode: String,
    /// `oom-score-adj-values`: for a primary, a replica and a child process (unused).
    pub values: String,
}

impl OomRule {
    /// The value for a role.
    pub fn of(&self, replica: bool) -> i64 {
        let value = self.values.split(' ').nth(usize::from(replica));
        value.and_then(|value| value.parse().ok()).unwrap_or(0)
    }
}

impl Default for OomRule {
    fn default() -> Self {
        OomRule { mode: String::from("no"), values: String::from("0 200 800") }
    }
}
