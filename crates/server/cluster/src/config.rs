//! The cluster's configuration directives.

use crate::members::NodeAddress;
use alloc::string::String;
use core::net::{IpAddr, Ipv4Addr};
use machine::{Address, Span};
use wire::bus::Header;

/// The period of the cluster cron.
pub(crate) const CRON: Span = Span::millis(100);

/// The directives of redis.conf that concern the cluster.
#[derive(Clone, Debug)]
pub struct Config {
    /// Address that the bus listens on.
    pub bind: IpAddr,
    /// How links are opened, and the TLS port.
    pub transport: Transport,
    /// The plaintext client port.
    pub port: u16,
    /// Bus port.
    pub bus_port: u16,
    /// The address and names announced to peers.
    pub announce: Announce,
    /// `cluster-node-timeout` in milliseconds.
    pub node_timeout: u64,
    /// `cluster-config-file`.
    pub config_file: String,
    /// `cluster-require-full-coverage`.
    pub require_full_coverage: bool,
    /// `cluster-replica-validity-factor`; zero: data is never too old.
    pub replica_validity_factor: u64,
    /// `cluster-replica-no-failover`.
    pub replica_no_failover: bool,
    /// `cluster-fast-failover`: a primary whose process is gone is replaced without waiting for
    /// node-timeout.
    pub fast_failover: bool,
    /// `cluster-busy-timeout` in milliseconds: if the data plane stalls for this long, the node
    /// stops sending bus packets. Zero: four times `node_timeout`.
    pub busy_timeout: u64,
    /// `repl-ping-replica-period` in seconds.
    pub replica_ping_period: u64,
    /// `cluster-migration-barrier`: the minimum number of working replicas that a primary keeps
    /// when one migrates to an orphaned primary. `None` if `cluster-allow-replica-migration` is
    /// off.
    pub migration_barrier: Option<u64>,
    /// `cluster-link-sendbuf-limit`, in bytes; 0 if it is not set.
    pub link_limit: u64,
    /// The node has the `deployment-*` directives, so its peers have to authenticate.
    pub is_declared: bool,
}

/// The source address of links, and the directives that concern TLS.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Transport {
    /// `bind-source-addr`: the source address of outbound links. `None` lets the OS choose.
    pub source: Option<IpAddr>,
    /// `tls-cluster`: the bus uses TLS.
    pub tls: bool,
    /// `tls-replication`: a replica connects to its primary's TLS port.
    pub tls_replication: bool,
    /// `tls-port`; zero if there is none.
    pub tls_port: u16,
    /// `cluster-announce-tls-port`; zero means `tls_port`.
    pub announce_tls_port: u16,
}

/// `cluster-announce-*`.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Announce {
    /// IP address. If unset, peers use the source address of this node's links.
    pub ip: Option<String>,
    /// Client port; zero means the listening port.
    pub port: u16,
    /// Bus port; zero means the listening port.
    pub bus_port: u16,
    /// Host name; may be empty.
    pub hostname: String,
    /// Human-readable node name; may be empty.
    pub human_name: String,
    /// Availability zone; may be empty.
    pub zone: String,
    /// The address for clients.
    pub client: crate::topology::ClientAddress,
}

impl Default for Config {
    fn default() -> Self {
        Config {
            bind: Ipv4Addr::UNSPECIFIED.into(),
            transport: Transport::default(),
            port: 6379,
            bus_port: 16379,
            announce: Announce::default(),
            node_timeout: 15_000,
            config_file: "nodes.conf".into(),
            require_full_coverage: true,
            replica_validity_factor: 10,
            replica_no_failover: false,
            fast_failover: true,
            busy_timeout: 0,
            replica_ping_period: 10,
            migration_barrier: Some(1),
            link_limit: 0,
            is_declared: false,
        }
    }
}

impl Config {
    /// How many bytes may be queued on a link before it is closed. The default holds a Pub/Sub
    /// message of the largest size.
    pub(crate) fn send_buffer_limit(&self) -> u64 {
        if self.link_limit == 0 { 1 << 30 } else { self.link_limit }
    }

    /// The address announced to peers. Its IP may be empty.
    pub(crate) fn announced_address(&self) -> NodeAddress {
        let or = |announced: u16, own: u16| if announced == 0 { own } else { announced };
        let mut address = NodeAddress {
            ip: self.announce.ip.clone().unwrap_or_default(),
            port: or(self.announce.port, self.port),
            bus_port: or(self.announce.bus_port, self.bus_port),
            ..NodeAddress::default()
        };
        let Transport { tls, tls_port, announce_tls_port, .. } = self.transport;
        address.set_ports(tls, (address.port, or(announce_tls_port, tls_port)));
        address
    }

    /// `node_timeout` as a span.
    pub(crate) fn timeout(&self) -> Span {
        Span::millis(self.node_timeout)
    }

    /// The duration that a grant or vote states. Redis and Valkey state none, and are assumed to
    /// have this node's timeout.
    pub(crate) fn stated_duration(&self, header: &Header) -> Span {
        header.holdfast.map_or(self.timeout(), |own| Span::millis(own.lease_ms.into()))
    }

    /// How long the data plane may stall.
    pub fn busy_timeout(&self) -> Span {
        match self.busy_timeout {
            0 => Span::millis(self.node_timeout * 4),
            limit => Span::millis(limit),
        }
    }

    /// For how long an election is valid after votes were asked for.
    pub(crate) fn auth_timeout(&self) -> Span {
        vote_validity(self.timeout())
    }
}

/// For how long the vote of a node with this timeout counts.
pub(crate) fn vote_validity(node_timeout: Span) -> Span {
    Span(node_timeout.0 * 2).max(Span::secs(2))
}

/// The arguments of [`Cluster::new`](crate::Cluster::new).
#[derive(Clone, Debug)]
pub struct Setup {
    /// The directives.
    pub config: Config,
    /// The RNG seed. Must differ on every start.
    pub seed: u64,
    /// The data plane's mailbox address.
    pub node: Address,
}

impl Config {
    /// Which peers the bus accepts. It lets them choose while the client port does.
    pub(crate) fn tls_mode(&self) -> machine::TlsMode {
        match self.transport.tls {
            _ if self.port > 0 && self.port == self.transport.tls_port => {
                machine::TlsMode::Optional
            }
            true => machine::TlsMode::Required,
            false => machine::TlsMode::Off,
        }
    }
}
