//! Cluster directives, and the control plane's configuration that is derived from them.

use super::kind::one;
use super::{Config, ConfigError};
use cluster::topology::ClientAddress;
use core::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// Cluster mode.
#[derive(Clone, Debug)]
pub struct Cluster {
    /// `cluster-enabled`.
    pub enabled: bool,
    /// `cluster-config-file`.
    pub config_file: String,
    /// `cluster-node-timeout`, in milliseconds.
    pub node_timeout: u64,
    /// The bus and proxy ports.
    pub ports: Ports,
    /// The announced address.
    pub announce: Announce,
    /// `cluster-require-full-coverage`.
    pub require_full_coverage: bool,
    /// `cluster-allow-reads-when-down`.
    pub allow_reads_when_down: bool,
    /// `cluster-allow-pubsubshard-when-down`.
    pub allow_shards_when_down: bool,
    /// `cluster-replica-validity-factor`.
    pub replica_validity_factor: u64,
    /// `cluster-replica-no-failover`.
    pub replica_no_failover: bool,
    /// `cluster-fast-failover`.
    pub fast_failover: bool,
    /// `cluster-busy-timeout`, in milliseconds; 0: four times `cluster-node-timeout`.
    pub busy_timeout: u64,
    /// `cluster-allow-replica-migration`.
    pub allow_replica_migration: bool,
    /// `cluster-migration-barrier`.
    pub migration_barrier: u64,
    /// Limits on what the node keeps.
    pub limits: Limits,
}

/// Limits on a cluster node's buffers and lists.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// `cluster-link-sendbuf-limit`, in bytes; 0 if it is not set.
    pub link: u64,
    /// `cluster-slot-migration-log-max-len`.
    pub migration_log: u64,
}

/// The ports of a cluster node in addition to `port`.
#[derive(Clone, Copy, Default, Debug)]
pub struct Ports {
    /// `cluster-port`; 0: `port`, or with `tls-cluster` `tls-port`, + 10000.
    pub bus: u16,
    /// `proxy-port`, which also serves a replica set; 0 disables it.
    pub proxy: u16,
    /// `proxy-read-port`; 0 disables it.
    pub proxy_read: u16,
}

/// The address and names that this node announces to peers and clients.
#[derive(Clone, Debug)]
pub struct Announce {
    /// `cluster-announce-ip`; if empty, the source address of its bus connections.
    pub ip: String,
    /// `cluster-announce-port`; 0: `port`.
    pub port: u16,
    /// `cluster-announce-bus-port`; if 0, the port that the bus listens on.
    pub bus_port: u16,
    /// `cluster-announce-hostname`; may be empty.
    pub hostname: String,
    /// `cluster-announce-human-nodename`; may be empty.
    pub human_name: String,
    /// `availability-zone`; may be empty. It is also reported outside a cluster.
    pub zone: String,
    /// `cluster-announce-client-*`.
    pub client: ClientAddress,
    /// `cluster-preferred-endpoint-type`.
    pub endpoint: String,
}

impl Default for Cluster {
    fn default() -> Self {
        Cluster {
            enabled: false,
            config_file: String::from("nodes.conf"),
            node_timeout: 15_000,
            ports: Ports::default(),
            announce: Announce::default(),
            require_full_coverage: true,
            allow_reads_when_down: false,
            allow_shards_when_down: true,
            replica_validity_factor: 10,
            replica_no_failover: false,
            fast_failover: true,
            busy_timeout: 0,
            allow_replica_migration: true,
            migration_barrier: 1,
            limits: Limits { link: 0, migration_log: 1000 },
        }
    }
}

impl Default for Announce {
    fn default() -> Self {
        Announce {
            ip: String::new(),
            port: 0,
            bus_port: 0,
            hostname: String::new(),
            human_name: String::new(),
            zone: String::new(),
            client: ClientAddress::default(),
            endpoint: String::from("ip"),
        }
    }
}

/// The bus port; `None` if it would exceed 65535.
pub fn bus_port(config: &Config) -> Option<u16> {
    match config.cluster.ports.bus {
        0 if config.tls.cluster => config.tls.port.checked_add(10_000),
        0 => config.port.checked_add(10_000),
        port => Some(port),
    }
}

/// Checks that a cluster node has the client port by which the other nodes know it.
///
/// # Errors
/// The directive to change.
pub fn check_ports(config: &Config) -> Result<(), &'static str> {
    let Ports { proxy, proxy_read, .. } = config.cluster.ports;
    if proxy_read != 0
        && (proxy == 0 || [proxy, config.port, config.tls.port].contains(&proxy_read))
    {
        return Err(
            "'proxy-read-port' requires a 'proxy-port', and must differ from the other ports",
        );
    }
    match (config.cluster.enabled, config.tls.cluster) {
        (true, true) if config.tls.port == 0 => Err("'tls-cluster yes' requires a 'tls-port'"),
        (true, false) if config.port == 0 && config.tls.port > 0 => {
            Err("a cluster node with 'port 0' requires 'tls-cluster yes'")
        }
        _ => Ok(()),
    }
}

/// The addresses in `bind`, each with whether it is required. A leading `-` makes one optional.
pub fn bound(bind: &str) -> impl Iterator<Item = (&str, bool)> {
    bind.split_whitespace().map(|word| match word.strip_prefix('-') {
        Some(word) => (word, false),
        None => (word, true),
    })
}

/// Parses an address of `bind`; `None` for a host name.
pub fn address(word: &str) -> Option<IpAddr> {
    match word {
        "*" => Some(Ipv4Addr::UNSPECIFIED.into()),
        "::*" => Some(Ipv6Addr::UNSPECIFIED.into()),
        word => word.parse().ok(),
    }
}

/// Derives the control plane's configuration.
pub fn control(config: &Config) -> cluster::Config {
    let Config { cluster, .. } = config;
    let bind = bound(&config.bind).find_map(|(word, _)| address(word));
    let Announce { ip, port, bus_port: announced, hostname, human_name, zone, client, .. } =
        cluster.announce.clone();
    cluster::Config {
        bind: bind.unwrap_or(Ipv4Addr::UNSPECIFIED.into()),
        transport: cluster::Transport {
            source: config.repl.source.parse().ok(),
            tls: config.tls.cluster,
            tls_replication: config.tls.replication,
            tls_port: config.tls.port,
            announce_tls_port: config.tls.announce_port,
        },
        port: config.port,
        // Startup fails without a valid bus port, and CONFIG SET does not move the bus.
        bus_port: bus_port(config).unwrap_or(u16::MAX),
        announce: cluster::Announce {
            ip: Some(ip).filter(|ip| !ip.is_empty()),
            port,
            bus_port: announced,
            hostname,
            human_name,
            zone,
            client,
        },
        // With a timeout of 0 no node would be reachable; more than a month makes no difference.
        node_timeout: cluster.node_timeout.clamp(1, i32::MAX as u64),
        config_file: cluster.config_file.clone(),
        require_full_coverage: cluster.require_full_coverage,
        replica_validity_factor: cluster.replica_validity_factor,
        replica_no_failover: cluster.replica_no_failover,
        fast_failover: cluster.fast_failover,
        busy_timeout: cluster.busy_timeout,
        replica_ping_period: config.repl_ping_period,
        // In a deployment, only the manager assigns replicas.
        migration_barrier: (cluster.allow_replica_migration && !config.is_declared())
            .then_some(cluster.migration_barrier),
        link_limit: cluster.limits.link,
        is_declared: config.is_declared(),
    }
}

/// Validates `cluster-announce-ip`, which every node writes to nodes.conf without quoting.
pub(crate) fn announced_ip(_: &str, words: &[&str]) -> Result<String, ConfigError> {
    let address = one(words)?;
    if address.bytes().all(|byte| byte.is_ascii_graphic() && !b",=@\"'\\".contains(&byte)) {
        Ok(address.into())
    } else {
        Err(String::from("cluster-announce-ip contains an invalid character"))
    }
}

/// Validates `cluster-announce-client-ipv4` or `-ipv6`.
pub(crate) fn client_ip<const VERSION: u8>(_: &str, words: &[&str]) -> Result<String, ConfigError> {
    let text = one(words)?;
    let is_valid = text.parse::<IpAddr>().is_ok_and(|ip| ip.is_ipv4() == (VERSION == 4));
    if is_valid || text.is_empty() {
        Ok(text.into())
    } else {
        Err(format!("Invalid IPv{VERSION} address"))
    }
}

/// Validates a host name as Redis does.
pub(crate) fn hostname(_: &str, words: &[&str]) -> Result<String, ConfigError> {
    let name = one(words)?;
    if name.len() >= 256 {
        return Err(String::from("Hostnames must be less than 256 characters"));
    }
    if name.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'.')) {
        Ok(name.into())
    } else {
        Err(String::from("Hostnames may only contain alphanumeric characters, hyphens or dots"))
    }
}

/// Validates `cluster-announce-human-nodename`.
pub(crate) fn human_name(_: &str, words: &[&str]) -> Result<String, ConfigError> {
    let name = one(words)?;
    if wire::bus::is_human_name(name) {
        Ok(name.into())
    } else {
        Err(String::from("Announced human node name contained invalid character"))
    }
}

/// Validates `availability-zone`, which is sent in every heartbeat.
pub(crate) fn zone(_: &str, words: &[&str]) -> Result<String, ConfigError> {
    let zone = one(words)?;
    if zone.len() < 256 && !zone.contains('\0') {
        Ok(zone.into())
    } else {
        Err(String::from("the zone must be text of less than 256 bytes"))
    }
}
