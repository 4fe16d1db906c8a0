//! Directives of Valkey 9.1 that Redis 7.2 lacks.

use super::super::cluster::zone;
use super::super::directive::{
    Access, Directive, INT, ignored, not_applicable, rejected, supported,
};
use super::super::kind::Kind;
use super::super::validators::slot_metrics;

const ANNOUNCE: &str = "clients and nodes use the same address: use 'cluster-announce-ip' and \
    'cluster-announce-port'";
const RDMA: &str = "RDMA is not implemented";

/// Valkey's directives.
pub(super) const ROWS: &[Directive] = &[
    ignored("active-defrag-cycle-us", Kind::Int(0, 100_000), "500", Access::Mutable),
    supported(
        "availability-zone",
        Kind::Special(zone),
        "",
        Access::Mutable,
        slot!(cluster.announce.zone),
    ),
    rejected(
        "client-default-resp",
        Kind::Int(2, 3),
        "2",
        Access::Fixed,
        "connections start with RESP2; send HELLO 3 for RESP3",
    )
    .hidden(),
    rejected("cluster-announce-client-ipv4", Kind::Text, "", Access::Mutable, ANNOUNCE),
    rejected("cluster-announce-client-ipv6", Kind::Text, "", Access::Mutable, ANNOUNCE),
    rejected("cluster-announce-client-port", Kind::Int(0, 65535), "0", Access::Mutable, ANNOUNCE),
    ignored("cluster-announce-client-tls-port", Kind::Int(0, 65535), "0", Access::Mutable),
    ignored("cluster-blacklist-ttl", Kind::Int(0, i64::MAX), "60", Access::Mutable),
    ignored(
        "cluster-config-save-behavior",
        Kind::Enum(&["sync", "best-effort"]),
        "sync",
        Access::Mutable,
    ),
    rejected(
        "cluster-databases",
        Kind::Int(1, INT),
        "1",
        Access::Fixed,
        "cluster mode has only one database",
    ),
    ignored("cluster-manual-failover-timeout", Kind::Int(1, INT), "5000", Access::Mutable),
    ignored("cluster-message-gossip-perc", Kind::Int(1, 100), "10", Access::Mutable).hidden(),
    ignored("cluster-ping-interval", Kind::Int(0, i64::MAX), "0", Access::Mutable).hidden(),
    supported(
        "cluster-slot-migration-log-max-len",
        Kind::Int(0, i64::MAX),
        "1000",
        Access::Mutable,
        slot!(cluster.limits.migration_log),
    ),
    supported(
        "cluster-slot-stats-enabled",
        Kind::Special(slot_metrics),
        "no",
        Access::Mutable,
        slot!(latency.slot_metrics),
    ),
    supported(
        "commandlog-large-reply-max-len",
        Kind::Int(0, i64::MAX),
        "128",
        Access::Mutable,
        slot!(latency.large_reply.len),
    ),
    supported(
        "commandlog-large-request-max-len",
        Kind::Int(0, i64::MAX),
        "128",
        Access::Mutable,
        slot!(latency.large_request.len),
    ),
    supported(
        "commandlog-reply-larger-than",
        Kind::Int(-1, i64::MAX),
        "1048576",
        Access::Mutable,
        slot!(latency.large_reply.threshold),
    ),
    supported(
        "commandlog-request-larger-than",
        Kind::Int(-1, i64::MAX),
        "1048576",
        Access::Mutable,
        slot!(latency.large_request.threshold),
    ),
    ignored("debug-context", Kind::Text, "", Access::Mutable).hidden(),
    not_applicable(
        "dual-channel-replication-enabled",
        Kind::Bool,
        "no",
        Access::Mutable,
        "all replicas share one replication buffer, also during a full sync",
    ),
    ignored("enable-debug-assert", Kind::Bool, "no", Access::Fixed).hidden(),
    ignored("extended-redis-compatibility", Kind::Bool, "no", Access::Mutable),
    ignored("hash-seed", Kind::Text, "", Access::Fixed),
    ignored("hide-user-data-from-log", Kind::Bool, "yes", Access::Mutable),
    supported("import-mode", Kind::Bool, "no", Access::Mutable, slot!(clients.import_mode)),
    ignored("io-threads-always-active", Kind::Bool, "no", Access::Mutable).hidden(),
    ignored(
        "loading-process-events-interval-bytes",
        Kind::Int(1024, INT),
        "2097152",
        Access::Mutable,
    )
    .hidden(),
    ignored("lua-enable-insecure-api", Kind::Bool, "no", Access::Mutable)
        .or("lua-enable-deprecated-api")
        .hidden(),
    ignored("max-new-connections-per-cycle", Kind::Int(1, 1000), "10", Access::Mutable),
    ignored("max-new-tls-connections-per-cycle", Kind::Int(1, 1000), "1", Access::Mutable),
    ignored("min-io-threads-avoid-copy-reply", Kind::Int(0, INT), "7", Access::Mutable).hidden(),
    ignored("min-string-size-avoid-copy-reply", Kind::Int(0, INT), "16384", Access::Mutable)
        .hidden(),
    ignored(
        "min-string-size-avoid-copy-reply-threaded",
        Kind::Int(0, INT),
        "65536",
        Access::Mutable,
    )
    .hidden(),
    ignored("mptcp", Kind::Bool, "no", Access::Fixed),
    ignored("prefetch-batch-max-size", Kind::Int(0, 128), "16", Access::Mutable),
    ignored("rdb-version-check", Kind::Enum(&["strict", "relaxed"]), "strict", Access::Mutable),
    rejected("rdma-bind", Kind::Words, "", Access::Mutable, RDMA),
    ignored("rdma-completion-vector", Kind::Int(-1, 1024), "-1", Access::Fixed),
    rejected("rdma-port", Kind::Int(0, 65535), "0", Access::Mutable, RDMA),
    ignored("rdma-rx-size", Kind::Memory(64 << 10, 16 << 20), "1048576", Access::Fixed),
    ignored("repl-mptcp", Kind::Bool, "no", Access::Fixed),
    ignored("req-res-logfile", Kind::Text, "", Access::Fixed).hidden(),
    ignored("slot-migration-max-failover-repl-bytes", Kind::Text, "0", Access::Mutable),
    rejected(
        "unixsocketgroup",
        Kind::Text,
        "",
        Access::Fixed,
        "the socket has the group of the process; set its mode with 'unixsocketperm'",
    ),
    ignored("use-exit-on-panic", Kind::Bool, "no", Access::Mutable).hidden(),
];
