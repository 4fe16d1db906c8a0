//! The `deployment-*` directives.

use super::kind::one;
use super::{Config, ConfigError, find};
use ::deployment::{Declaration, Shape, check_name, parse_peers};
use machine::Span;

/// The least number of connections that a server of a deployment accepts beyond `maxclients`.
const RESERVED_CONNECTIONS: u64 = 64;
/// A witness may have connections from each server's data plane, control plane and manager.
const RESERVED_PER_SERVER: u64 = 3;
/// The directives that the state file keeps in addition to `deployment-name`.
const REMEMBERED: [&str; 7] = [
    "deployment-peers",
    "deployment-shards",
    "deployment-replicas",
    "deployment-replace-after",
    "deployment-witness-only",
    "deployment-host",
    "proxy-port",
];

/// What the server's deployment should be.
#[derive(Clone, Debug)]
pub struct Deployment {
    /// `deployment-name`; empty on a server that is in none.
    pub name: String,
    /// `deployment-peers`, separated by spaces.
    pub peers: String,
    /// `deployment-host`.
    pub host: String,
    /// `deployment-shards`.
    pub shards: u64,
    /// `deployment-replicas`.
    pub replicas: u64,
    /// `deployment-replace-after`, in seconds.
    pub replace_after: u64,
    /// `deployment-witness-only`.
    pub is_witness_only: bool,
    /// `deployment-paused`.
    pub is_paused: bool,
    /// `deployment-stale-reads`.
    pub stale_reads: bool,
    /// `deployment-compare-interval`, in seconds.
    pub compare_interval: u64,
    /// The directives come from CONFIG SET, so the next process may find them in no configuration.
    /// The state file then keeps them.
    pub is_remembered: bool,
}

impl Default for Deployment {
    fn default() -> Self {
        Deployment {
            name: String::new(),
            peers: String::new(),
            host: String::new(),
            shards: 1,
            replicas: 2,
            replace_after: 60,
            is_witness_only: false,
            is_paused: false,
            stale_reads: false,
            compare_interval: 3600,
            is_remembered: false,
        }
    }
}

impl Config {
    /// Whether the server has the `deployment-*` directives.
    pub fn is_declared(&self) -> bool {
        !self.deployment.name.is_empty()
    }

    /// Whether these declare a replica set.
    pub fn is_replica_set(&self) -> bool {
        self.is_declared() && !self.cluster.enabled
    }

    /// The file descriptors for the connections that are reserved for the other servers.
    pub fn reserved_files(&self) -> u64 {
        if !self.is_declared() {
            return 0;
        }
        RESERVED_CONNECTIONS.max(RESERVED_PER_SERVER * self.shape().data_nodes() as u64)
    }

    /// The highest `maxclients` for which `files` descriptors are enough. The reserved connections
    /// come first, but get at most half, so that a server with a very low limit still has clients.
    pub fn max_clients_within(&self, files: u64) -> u64 {
        files - self.reserved_files().min(files / 2)
    }

    /// Checks that the directives fit together.
    ///
    /// # Errors
    /// The directive to change.
    pub fn check_deployment(&self) -> Result<(), &'static str> {
        let Deployment { name, peers, shards, .. } = &self.deployment;
        if name.is_empty() != peers.is_empty() {
            Err("'deployment-name' and 'deployment-peers' must be set together")
        } else if name.is_empty() {
            Ok(())
        } else if self.lossless.is_declined {
            Err("a deployment is always lossless: remove 'lossless no'")
        } else if *shards > 1 && !self.cluster.enabled {
            Err("more than one shard in 'deployment-shards' requires 'cluster-enabled yes'")
        } else if self.replication_port() == 0 {
            Err("a deployment requires a 'port', or a 'tls-port' with 'tls-replication yes'")
        } else if parse_peers(peers, self.replication_port()).is_err() {
            // The directive was checked before the port was known.
            Err("'deployment-peers' lists a server twice: once with this server's port, and once \
                 without a port")
        } else {
            Ok(())
        }
    }

    /// The lines for the state file: see [`Deployment::is_remembered`].
    pub fn remembered_directives(&self) -> Vec<String> {
        let line = |name: &&str| {
            let directive = find(name).filter(|_| self.deployment.is_remembered)?;
            let value = String::from_utf8(self.value(directive)).ok()?;
            (value != directive.default).then(|| format!("{name} {value}"))
        };
        REMEMBERED.iter().filter_map(line).collect()
    }

    /// Applies such a line, unless the configuration states another value than the default.
    ///
    /// # Errors
    /// The line is invalid.
    pub fn apply_remembered(&mut self, line: &str) -> Result<(), ConfigError> {
        let (name, value) = line.split_once(' ').unwrap_or((line, ""));
        let directive = find(name).filter(|_| REMEMBERED.contains(&name));
        let directive = directive.ok_or("unknown directive")?;
        if self.value(directive) != directive.default.as_bytes() {
            return Ok(());
        }
        self.set(directive, &[value.as_bytes()])
    }

    /// The declared topology.
    pub fn shape(&self) -> Shape {
        let (shards, replicas) =
            (self.deployment.shards as usize, self.deployment.replicas as usize);
        Shape { is_cluster: self.cluster.enabled, shards, replicas }
    }

    /// What this server declares to its peers.
    pub fn declaration(&self) -> Declaration {
        let Deployment { name, peers, replace_after, .. } = &self.deployment;
        Declaration {
            name: name.clone(),
            peers: parse_peers(peers, self.replication_port()).unwrap_or_default(),
            shape: self.shape(),
            replace_after: Span::secs(*replace_after),
        }
    }
}

/// Validates `deployment-name`.
pub(crate) fn name(_: &str, words: &[&str]) -> Result<String, ConfigError> {
    let name = one(words)?;
    check_name(name)?;
    Ok(name.into())
}

/// Validates `deployment-host`.
pub(crate) fn host(_: &str, words: &[&str]) -> Result<String, ConfigError> {
    let host = one(words)?;
    if host.len() < 256 && host.bytes().all(|byte| byte.is_ascii_graphic()) {
        Ok(host.into())
    } else {
        Err("the host must be at most 255 ASCII characters, without spaces".into())
    }
}

/// Validates `deployment-peers`.
pub(crate) fn peers(_: &str, words: &[&str]) -> Result<String, ConfigError> {
    let text = words.iter().flat_map(|word| word.split_whitespace()).collect::<Vec<_>>().join(" ");
    // The default port is not known yet, and does not matter here.
    parse_peers(&text, u16::MAX)?;
    Ok(text.to_ascii_lowercase())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reserved_connections_grow_with_the_cluster_and_leave_files_for_clients() {
        let mut config = Config::default();
        assert_eq!(config.max_clients_within(1000), 1000);
        config.deployment.name = "shop".into();
        assert_eq!([1000, 100, 1].map(|files| config.max_clients_within(files)), [936, 50, 1]);
        (config.cluster.enabled, config.deployment.shards) = (true, 40);
        assert_eq!(config.max_clients_within(1000), 640);
    }
}
