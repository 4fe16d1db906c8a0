//! The directive table, shared by configuration files, command-line flags and CONFIG.
//!
//! Supported directives are typed fields of [`Config`]. The others are stored as text, so that
//! CONFIG GET returns what was set.

pub mod cluster;
mod deployment;
mod deployment_defaults;
mod derived;
mod field;
mod hint;
mod kind;
mod lossless;
mod notifications;
#[macro_use]
mod directive;
mod directives;
mod parser;
mod reference;
mod resources;
mod rewrite;
mod rewrite_job;
mod scope;
mod secrets;
mod source;
mod title;
mod tls;
mod users;
mod validators;
mod warnings;

pub use self::deployment::Deployment;
pub use self::lossless::Lossless;
pub use deployment_defaults::DeploymentDefaults;
pub(crate) use derived::{Change, ConfigSet};
pub use directive::{Access, Directive, Support};
pub use directives::GROUPS;
pub use field::{OutputLimit, OutputLimits, Policy, SizeOrPercent, SlotMetrics};
pub use kind::Kind;
pub use notifications::KeyspaceEvents;
pub use parser::{SentinelLine, lines_of_arguments, read, read_sentinel, read_unprotected};
pub use reference::reference_page;
pub use resources::{CpuLists, Defrag};
pub use rewrite::{Extent, rewrite};
pub(crate) use rewrite_job::ConfigRewriter;
pub use secrets::has_secret_argument;
pub use session::{Admission, Allowed};
pub use source::Source;
pub use title::title;
pub use tls::Tls;

use machine::{Instant, LogFormat, Span};
use std::collections::BTreeMap;
use std::sync::LazyLock;
use store::rdb::Loader;
use store::thresholds::Thresholds;
use wire::glob;

/// The default of `repl-backlog-size`.
pub(crate) const DEFAULT_BACKLOG_SIZE: u64 = 1 << 20;

/// The current configuration.
#[derive(Clone, Debug)]
pub struct Config {
    /// `port`.
    pub port: u16,
    /// `bind`, as written.
    pub bind: String,
    /// TLS.
    pub tls: Tls,
    /// `databases`.
    pub databases: u32,
    /// `cluster-databases`, which replaces that in a cluster.
    pub cluster_databases: u32,
    /// `hash-seed`; empty: a random one, or that of the deployment.
    pub hash_seed: String,
    /// Which clients and requests are accepted.
    pub admission: Admission,
    /// The slow log and latency monitoring.
    pub latency: LatencyConfig,
    /// `save`, as written.
    pub save: String,
    /// The append-only file.
    pub aof: Aof,
    /// `dbfilename`.
    pub dbfilename: String,
    /// `replicaof`: host and port; empty on a primary.
    pub replicaof: String,
    /// `masteruser` and `masterauth`.
    pub primary_login: PrimaryLogin,
    /// Cluster mode.
    pub cluster: cluster::Cluster,
    /// Replication.
    pub repl: Repl,
    /// How a replica treats its clients and its primary.
    pub replica: ReplicaPolicy,
    /// Lossless mode.
    pub lossless: Lossless,
    /// The deployment that the server forms with its peers.
    pub deployment: Deployment,
    /// Which directives follow the defaults of a deployment.
    pub defaults: DeploymentDefaults,
    /// `repl-timeout`, in seconds.
    pub repl_timeout: u64,
    /// `repl-ping-replica-period`, in seconds.
    pub repl_ping_period: u64,
    /// `repl-backlog-size`, in bytes.
    pub repl_backlog_size: u64,
    /// RDB files.
    pub rdb: Rdb,
    /// The memory limit and eviction.
    pub memory: Memory,
    /// Client limits and timeouts.
    pub clients: Clients,
    /// The process.
    pub process: Process,
    /// The non-default values of directives that have no effect.
    pub inactive: BTreeMap<&'static str, Vec<u8>>,
    /// The modules of Redis 8 that `loadmodule` lines name.
    pub skipped_modules: Vec<&'static str>,
}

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

/// AOF directives.
#[derive(Clone, Debug)]
pub struct Aof {
    /// `appendonly`.
    pub on: bool,
    /// `appenddirname`.
    pub dirname: String,
    /// `appendfilename`.
    pub filename: String,
    /// `appendfsync`.
    pub fsync: String,
    /// `no-appendfsync-on-rewrite`.
    pub no_fsync_on_rewrite: bool,
    /// `aof-load-truncated`.
    pub load_truncated: bool,
    /// `aof-use-rdb-preamble`: the base file is in RDB format.
    pub preamble: bool,
    /// `aof-rewrite-incremental-fsync`.
    pub incremental_fsync: bool,
    /// `aof-timestamp-enabled`.
    pub timestamps: bool,
    /// `auto-aof-rewrite-percentage`; 0 disables automatic rewrites.
    pub growth: u64,
    /// `auto-aof-rewrite-min-size`, in bytes.
    pub min_size: u64,
}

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

/// RDB directives.
#[derive(Clone, Debug)]
pub struct Rdb {
    /// `rdbcompression`.
    pub compression: bool,
    /// `rdbchecksum`.
    pub checksum: bool,
    /// `rdb-save-incremental-fsync`.
    pub incremental_fsync: bool,
    /// `rdb-key-save-delay`, in microseconds per key; if negative, keys per microsecond.
    pub key_save_delay: i64,
    /// `key-load-delay`, likewise.
    pub key_load_delay: i64,
    /// `stop-writes-on-bgsave-error`.
    pub stop_writes_on_error: bool,
}

impl Rdb {
    /// The time until which `key-load-delay` delays a load that started at `since`.
    pub(crate) fn load_until(&self, since: Instant, loader: &Loader) -> Instant {
        since + Span::micros(Self::delay(self.key_load_delay, loader.keys_loaded()))
    }

    /// The total delay for `keys` keys, in microseconds.
    pub fn delay(delay: i64, keys: u64) -> u64 {
        match delay {
            0 => 0,
            1.. => keys.saturating_mul(delay.unsigned_abs()),
            _ => keys / delay.unsigned_abs(),
        }
    }
}

/// Directives of the memory limit, eviction and encodings.
#[derive(Clone, Debug)]
pub struct Memory {
    /// `maxmemory`, in bytes; 0: no limit.
    pub limit: u64,
    /// `maxmemory-policy`.
    pub policy: Policy,
    /// `maxmemory-samples`.
    pub samples: u32,
    /// `maxmemory-eviction-tenacity`.
    pub tenacity: u32,
    /// `lfu-log-factor`.
    pub lfu_factor: u32,
    /// `lfu-decay-time`, in minutes.
    pub lfu_decay: u32,
    /// `lazyfree-lazy-eviction`: evictions are propagated as UNLINK instead of DEL.
    pub lazy_eviction: bool,
    /// `replica-ignore-maxmemory`.
    pub replica_ignores: bool,
    /// Active defragmentation.
    pub defrag: Defrag,
    /// The size limits of compact encodings.
    pub thresholds: Thresholds,
}

/// Directives that apply to all clients.
#[derive(Clone, Debug)]
pub struct Clients {
    /// The number of clients that the file descriptor limit allows without I/O threads.
    pub possible: u64,
    /// `timeout`, in seconds; 0: never.
    pub timeout: u64,
    /// `busy-reply-threshold`, in milliseconds; if 0, other clients wait until the script ends.
    pub busy_after: u64,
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

impl Default for Config {
    fn default() -> Self {
        Config {
            port: 6379,
            bind: String::from("* -::*"),
            tls: Tls::default(),
            databases: 16,
            cluster_databases: 1,
            hash_seed: String::new(),
            admission: Admission::default(),
            latency: LatencyConfig::default(),
            save: String::from("3600 1 300 100 60 10000"),
            aof: Aof::default(),
            dbfilename: String::from("dump.rdb"),
            replicaof: String::new(),
            primary_login: PrimaryLogin::default(),
            cluster: cluster::Cluster::default(),
            repl: Repl::default(),
            replica: ReplicaPolicy {
                read_only: true,
                serve_stale_data: true,
                accept_empty_primary: false,
            },
            lossless: Lossless::default(),
            deployment: Deployment::default(),
            defaults: DeploymentDefaults::default(),
            repl_timeout: 60,
            repl_ping_period: 10,
            repl_backlog_size: DEFAULT_BACKLOG_SIZE,
            rdb: Rdb::default(),
            memory: Memory::default(),
            clients: Clients::default(),
            process: Process::default(),
            inactive: BTreeMap::new(),
            skipped_modules: Vec::new(),
        }
    }
}

impl Default for Aof {
    fn default() -> Self {
        Aof {
            on: false,
            dirname: String::from("appendonlydir"),
            filename: String::from("appendonly.aof"),
            fsync: String::from("everysec"),
            no_fsync_on_rewrite: false,
            load_truncated: true,
            preamble: true,
            incremental_fsync: true,
            timestamps: false,
            growth: 100,
            min_size: 64 << 20,
        }
    }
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

impl Default for Rdb {
    fn default() -> Self {
        Rdb {
            compression: true,
            checksum: true,
            incremental_fsync: true,
            key_save_delay: 0,
            key_load_delay: 0,
            stop_writes_on_error: true,
        }
    }
}

impl Default for Memory {
    fn default() -> Self {
        Memory {
            limit: 0,
            policy: Policy::NONE,
            samples: 5,
            tenacity: 10,
            lfu_factor: 10,
            lfu_decay: 1,
            lazy_eviction: false,
            replica_ignores: true,
            defrag: Defrag::default(),
            thresholds: Thresholds::default(),
        }
    }
}

impl Default for Clients {
    fn default() -> Self {
        Clients {
            possible: u64::MAX,
            timeout: 0,
            busy_after: 5000,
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

/// The error message for a rejected directive.
pub type ConfigError = String;

/// Redis's error for an unknown directive.
const UNKNOWN: &str = "Bad directive or wrong number of arguments";

/// Every directive.
pub fn rows() -> impl Iterator<Item = &'static Directive> {
    GROUPS.iter().flat_map(|(_, rows)| rows.iter())
}

/// All directive names and aliases, each with its directive.
fn names() -> impl Iterator<Item = (&'static str, &'static Directive)> {
    let named = |directive: &'static Directive| {
        [Some(directive.name), directive.alias].map(|name| Some((name?, directive)))
    };
    rows().flat_map(named).flatten()
}

/// Valkey's names for Redis directives.
const SYNONYMS: [(&str, &str); 4] = [
    ("commandlog-execution-slower-than", "slowlog-log-slower-than"),
    ("commandlog-slow-execution-max-len", "slowlog-max-len"),
    ("primaryauth", "masterauth"),
    ("primaryuser", "masteruser"),
];

/// Looks up a directive by name or alias, ignoring case.
pub fn find(name: &str) -> Option<&'static Directive> {
    find_spelled(name.as_bytes()).map(|(_, directive)| directive)
}

/// Like [`find`], and also returns the name in lower case.
fn find_spelled(name: &[u8]) -> Option<(&'static str, &'static Directive)> {
    static BY_NAME: LazyLock<Vec<(&str, &Directive)>> = LazyLock::new(|| {
        let row = |name| rows().find(|directive| directive.name == name);
        let synonyms = SYNONYMS.iter().filter_map(|(name, of)| Some((*name, row(*of)?)));
        let mut all: Vec<_> = names().chain(synonyms).collect();
        all.sort_by_key(|(name, _)| (name.len(), *name));
        all
    });
    let lower = || name.iter().map(u8::to_ascii_lowercase);
    let order = |known: &str| known.len().cmp(&name.len()).then_with(|| known.bytes().cmp(lower()));
    BY_NAME.binary_search_by(|(known, _)| order(known)).ok().map(|index| BY_NAME[index])
}

/// The names that match a pattern, each with its directive.
pub fn matching(pattern: &[u8]) -> Vec<(&'static str, &'static Directive)> {
    if glob::is_literal(pattern) {
        return find_spelled(pattern).into_iter().collect();
    }
    let synonyms = SYNONYMS.iter().filter_map(|(name, _)| find_spelled(name.as_bytes()));
    let listed = names().filter(|(_, directive)| !directive.hidden).chain(synonyms);
    listed.filter(|(name, _)| glob::matches_ignoring_case(pattern, name.as_bytes())).collect()
}

impl Config {
    /// Sets a directive by name, as in a file or on the command line.
    ///
    /// # Errors
    /// The directive is unknown, or its value is invalid.
    pub fn apply(&mut self, name: &str, words: &[&str]) -> Result<(), ConfigError> {
        let words: Vec<&[u8]> = words.iter().map(|word| word.as_bytes()).collect();
        match find(name) {
            Some(directive) => self.set(directive, &words),
            None => Err(String::from(UNKNOWN)),
        }
    }

    /// Sets a directive from its arguments.
    ///
    /// # Errors
    /// The value is invalid, or asks for a feature that is not implemented.
    pub fn set(
        &mut self,
        directive: &'static Directive,
        words: &[&[u8]],
    ) -> Result<(), ConfigError> {
        let value = directive.kind.normalize(&self.value(directive), words)?;
        if let Some(why) = directive.rejection(&value) {
            return Err(String::from(why));
        }
        self.put(directive, value);
        self.apply_deployment_defaults();
        Ok(())
    }

    /// Stores a normalised value that the operator has stated.
    fn put(&mut self, directive: &'static Directive, value: Vec<u8>) {
        self.mark_stated(directive);
        self.store(directive, value);
    }

    fn store(&mut self, directive: &'static Directive, value: Vec<u8>) {
        match directive.support {
            Support::Supported(slot) => (slot.set)(self, &value),
            _ if value == directive.default.as_bytes() => {
                self.inactive.remove(directive.name);
            }
            _ => {
                self.inactive.insert(directive.name, value);
            }
        }
    }

    /// The current value, as CONFIG GET returns it.
    pub fn value(&self, directive: &Directive) -> Vec<u8> {
        match directive.support {
            Support::Supported(slot) => (slot.get)(self),
            Support::Ignored | Support::NotApplicable(_) | Support::Rejected(_) => self
                .inactive
                .get(directive.name)
                .map_or_else(|| directive.default.into(), Vec::clone),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_has_one_row_a_name_and_its_defaults_are_those_in_force() {
        let config = Config::default();
        let mut seen = std::collections::BTreeSet::new();
        for directive in rows() {
            assert_eq!(config.value(directive), directive.default.as_bytes(), "{}", directive.name);
            let mut other = config.clone();
            // A default of several words comes as one, as from CONFIG SET.
            let wrong = directive.name == "tls-protocols" && directive.default.is_empty();
            assert!(
                wrong || other.set(directive, &[directive.default.as_bytes()]).is_ok(),
                "{}",
                directive.name
            );
            assert_eq!(other.value(directive), directive.default.as_bytes(), "{}", directive.name);
        }
        assert!(names().all(|(name, _)| seen.insert(name)));
        assert!(GROUPS.iter().all(|(_, rows)| rows.is_sorted_by_key(|directive| directive.name)));
    }

    #[test]
    fn directives_read_back_what_they_were_set_to() {
        let mut config = Config::default();
        for (name, value) in [
            ("port", "7000"),
            ("SAVE", "60 1 5 2"),
            ("slowlog-log-slower-than", "-1"),
            ("dbfilename", "x.rdb"),
            ("slave-priority", "5"),
            ("slave-lazy-flush", "yes"),
            ("io-threads", "4"),
            ("socket-mark-id", "4"),
            ("maxmemory-clients", "5%"),
            ("maxmemory-policy", "volatile-lfu"),
            ("maxmemory-policy", "allkeys-random"),
            ("maxmemory-policy", "volatile-ttl"),
            ("maxmemory-policy", "noeviction"),
            ("maxmemory-policy", "allkeys-lru"),
            ("unixsocketperm", "700"),
            ("shutdown-on-sigterm", "nosave now"),
        ] {
            config.apply(name, &[value]).unwrap();
            assert_eq!(config.value(find(name).unwrap()), value.as_bytes());
        }
        let warnings = config.warnings(&Config::default());
        assert!(matches!(&warnings[..], [only] if only.contains("'socket-mark-id'")));
        config.apply("save", &[""]).unwrap();
        assert_eq!(config.save, "");
    }

    #[test]
    fn invalid_values_are_rejected_with_the_errors_of_redis() {
        let mut config = Config::default();
        for (name, value, why) in [
            ("save", "60", "Invalid save parameters"),
            ("port", "65536", "argument must be between 0 and 65535 inclusive"),
            ("maxmemory", "10x", "argument must be a memory value"),
            ("maxmemory-clients", "101%", "percentage argument must be less or equal to 100"),
            (
                "notify-keyspace-events",
                "KQ",
                "Invalid event class character. Use 'Ag$lshzxeKEtmdnocaSTIV'.",
            ),
            (
                "appendfsync",
                "sometimes",
                "argument(s) must be one of the following: everysec, always, no",
            ),
            ("rdma-port", "1", "RDMA is not implemented"),
            ("no-such", "1", "Bad directive or wrong number of arguments"),
        ] {
            assert_eq!(config.apply(name, &[value]).unwrap_err(), why, "{name}");
        }
    }

    #[test]
    fn names_are_found_by_patterns_under_the_name_that_matches() {
        let names = |pattern: &str| -> Vec<&str> {
            matching(pattern.as_bytes()).into_iter().map(|(name, _)| name).collect()
        };
        assert_eq!(names("slave-p*"), ["slave-priority"]);
        assert_eq!(names("REPL*-priority"), ["replica-priority"]);
        assert!(names("rdb-key-save-d*").is_empty());
        assert_eq!(names("rdb-key-save-delay"), ["rdb-key-save-delay"]);
    }
}
