//! Cluster mode.

use crate::cluster::{announced_ip, hostname, human_name};
use crate::directive::{Directive, INT, supported};
use crate::kind::Kind;
use crate::scope::Local;

/// Cluster mode.
pub(super) const ROWS: &[Directive] = &[
    supported(
        "cluster-allow-pubsubshard-when-down",
        Kind::Bool,
        "yes",
        slot!(cluster.allow_shards_when_down),
    )
    .shared(),
    supported(
        "cluster-allow-reads-when-down",
        Kind::Bool,
        "no",
        slot!(cluster.allow_reads_when_down),
    )
    .shared(),
    supported(
        "cluster-allow-replica-migration",
        Kind::Bool,
        "yes",
        slot!(cluster.allow_replica_migration),
    )
    .shared(),
    supported(
        "cluster-announce-bus-port",
        Kind::Int(0, 65535),
        "0",
        slot!(cluster.announce.bus_port),
    )
    .local(Local::Address),
    supported(
        "cluster-announce-hostname",
        Kind::Special(hostname),
        "",
        slot!(cluster.announce.hostname),
    )
    .local(Local::Address),
    supported(
        "cluster-announce-human-nodename",
        Kind::Special(human_name),
        "",
        slot!(cluster.announce.human_name),
    )
    .local(Local::Address),
    supported("cluster-announce-ip", Kind::Special(announced_ip), "", slot!(cluster.announce.ip))
        .local(Local::Address),
    supported("cluster-announce-port", Kind::Int(0, 65535), "0", slot!(cluster.announce.port))
        .local(Local::Address),
    supported("cluster-announce-tls-port", Kind::Int(0, 65535), "0", slot!(tls.announce_port))
        .local(Local::Address),
    supported("cluster-busy-timeout", Kind::Int(0, INT), "0", slot!(cluster.busy_timeout)).shared(),
    supported("cluster-config-file", Kind::Text, "nodes.conf", slot!(cluster.config_file)).fixed(),
    supported("cluster-enabled", Kind::Bool, "no", slot!(cluster.enabled)).fixed(),
    supported("cluster-fast-failover", Kind::Bool, "yes", slot!(cluster.fast_failover)).shared(),
    supported(
        "cluster-link-sendbuf-limit",
        Kind::Memory(0, u64::MAX),
        "0",
        slot!(cluster.limits.link),
    )
    .shared(),
    supported(
        "cluster-migration-barrier",
        Kind::Int(0, INT),
        "1",
        slot!(cluster.migration_barrier),
    )
    .shared(),
    supported("cluster-node-timeout", Kind::Int(0, i64::MAX), "15000", slot!(cluster.node_timeout))
        .shared(),
    supported("cluster-port", Kind::Int(0, 65535), "0", slot!(cluster.ports.bus)).fixed(),
    supported(
        "cluster-preferred-endpoint-type",
        Kind::Enum(&["ip", "hostname", "unknown-endpoint"]),
        "ip",
        slot!(cluster.announce.endpoint),
    )
    .shared(),
    supported("cluster-replica-no-failover", Kind::Bool, "no", slot!(cluster.replica_no_failover))
        .or("cluster-slave-no-failover")
        .local(Local::Role),
    supported(
        "cluster-replica-validity-factor",
        Kind::Int(0, INT),
        "10",
        slot!(cluster.replica_validity_factor),
    )
    .or("cluster-slave-validity-factor")
    .shared(),
    supported(
        "cluster-require-full-coverage",
        Kind::Bool,
        "yes",
        slot!(cluster.require_full_coverage),
    )
    .shared(),
    supported("proxy-port", Kind::Int(0, 65535), "0", slot!(cluster.ports.proxy))
        .or("cluster-proxy-port")
        .local(Local::Address),
];
