//! The directive table, shared by configuration files, command-line flags and CONFIG.
//!
//! Supported directives are typed fields of [`Config`]. The others are stored as text, so that
//! CONFIG GET returns what was set.
#![forbid(unsafe_code)]

mod clients;
pub mod cluster;
mod deployment;
mod deployment_defaults;
mod derived;
mod field;
mod hint;
mod kind;
mod latency;
mod lookup;
mod lossless;
mod memory;
mod notifications;
#[macro_use]
mod directive;
mod directives;
mod parser;
mod persistence;
mod process;
mod reference;
mod replication;
mod resources;
mod rewrite;
mod scope;
mod secrets;
mod source;
mod title;
mod tls;
mod user_limits;
mod users;
mod validators;
mod warnings;

pub use self::deployment::Deployment;
pub use self::lossless::Lossless;
pub use self::process::{OomRule, Process, SystemIntegration};
pub use self::replication::{PrimaryLogin, Repl, ReplicaPolicy};
pub use clients::Clients;
pub use deployment_defaults::DeploymentDefaults;
pub use derived::{Change, ConfigSet};
pub use directive::{Access, Directive, Support};
pub use directives::GROUPS;
pub use field::{OutputLimit, OutputLimits, Policy, SizeOrPercent, SlotMetrics};
pub use kind::Kind;
pub use latency::{EntryLimits, LatencyConfig, SizeLog};
pub use lookup::{find, matching, rows};
pub use memory::Memory;
pub use notifications::KeyspaceEvents;
pub use parser::{SentinelLine, lines_of_arguments, read, read_sentinel, read_unprotected};
pub use persistence::{Aof, Rdb};
pub use reference::reference_page;
pub use resources::{CpuLists, Defrag};
pub use rewrite::{Extent, rewrite};
pub use secrets::has_secret_argument;
pub use session::{Admission, Allowed};
pub use source::Source;
pub use title::title;
pub use tls::Tls;
pub use user_limits::{UserLimit, UserLimits};

use std::collections::BTreeMap;

/// The default of `repl-backlog-size`.
pub const DEFAULT_BACKLOG_SIZE: u64 = 1 << 20;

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
    /// `hash-seed`; empty: a random one. A deployment's seed takes precedence.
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

/// The error message for a rejected directive.
pub type ConfigError = String;

/// Redis's error for an unknown directive.
const UNKNOWN: &str = "Bad directive or wrong number of arguments";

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
    fn the_defaults_of_the_table_are_those_in_force() {
        let config = Config::default();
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
}
