//! Directives of Valkey 9.1 that Redis 7.2 lacks.

use crate::cluster::{client_ip, zone};
use crate::directive::{Directive, INT, ignored, not_applicable, rejected, supported};
use crate::kind::Kind;
use crate::scope::Local;
use crate::validators::slot_metrics;

const RDMA: &str = "RDMA is not implemented";

/// Valkey's directives.
pub(super) const ROWS: &[Directive] = &[
    ignored("active-defrag-cycle-us", Kind::Int(0, 100_000), "500").shared(),
    supported("availability-zone", Kind::Special(zone), "", slot!(cluster.announce.zone))
        .local(Local::Host),
    rejected(
        "client-default-resp",
        Kind::Int(2, 3),
        "2",
        "connections start with RESP2; send HELLO 3 for RESP3",
    )
    .hidden()
    .fixed(),
    supported(
        "cluster-announce-client-ipv4",
        Kind::Special(client_ip::<4>),
        "",
        slot!(cluster.announce.client.ipv4),
    )
    .local(Local::Address),
    supported(
        "cluster-announce-client-ipv6",
        Kind::Special(client_ip::<6>),
        "",
        slot!(cluster.announce.client.ipv6),
    )
    .local(Local::Address),
    supported(
        "cluster-announce-client-port",
        Kind::Int(0, 65535),
        "0",
        slot!(cluster.announce.client.tcp_port),
    )
    .local(Local::Address),
    supported(
        "cluster-announce-client-tls-port",
        Kind::Int(0, 65535),
        "0",
        slot!(cluster.announce.client.tls_port),
    )
    .local(Local::Address),
    ignored("cluster-blacklist-ttl", Kind::Int(0, i64::MAX), "60").shared(),
    ignored("cluster-config-save-behavior", Kind::Enum(&["sync", "best-effort"]), "sync").shared(),
    ignored("cluster-manual-failover-timeout", Kind::Int(1, INT), "5000").shared(),
    ignored("cluster-message-gossip-perc", Kind::Int(1, 100), "10").hidden().shared(),
    ignored("cluster-ping-interval", Kind::Int(0, i64::MAX), "0").hidden().shared(),
    supported(
        "cluster-slot-migration-log-max-len",
        Kind::Int(0, i64::MAX),
        "1000",
        slot!(cluster.limits.migration_log),
    )
    .shared(),
    supported(
        "cluster-slot-stats-enabled",
        Kind::Special(slot_metrics),
        "no",
        slot!(latency.slot_metrics),
    )
    .shared(),
    supported(
        "commandlog-large-reply-max-len",
        Kind::Int(0, i64::MAX),
        "128",
        slot!(latency.large_reply.len),
    )
    .shared(),
    supported(
        "commandlog-large-request-max-len",
        Kind::Int(0, i64::MAX),
        "128",
        slot!(latency.large_request.len),
    )
    .shared(),
    supported(
        "commandlog-reply-larger-than",
        Kind::Int(-1, i64::MAX),
        "1048576",
        slot!(latency.large_reply.threshold),
    )
    .shared(),
    supported(
        "commandlog-request-larger-than",
        Kind::Int(-1, i64::MAX),
        "1048576",
        slot!(latency.large_request.threshold),
    )
    .shared(),
    ignored("debug-context", Kind::Text, "").hidden().shared(),
    not_applicable(
        "dual-channel-replication-enabled",
        Kind::Bool,
        "no",
        "all replicas share one replication buffer, also during a full sync",
    )
    .shared(),
    ignored("enable-debug-assert", Kind::Bool, "no").hidden().fixed(),
    ignored("extended-redis-compatibility", Kind::Bool, "no").shared(),
    supported("hash-seed", Kind::Text, "", slot!(hash_seed)).fixed(),
    ignored("hide-user-data-from-log", Kind::Bool, "yes").shared(),
    supported("import-mode", Kind::Bool, "no", slot!(clients.import_mode)).local(Local::Role),
    ignored("io-threads-always-active", Kind::Bool, "no").hidden().shared(),
    ignored("loading-process-events-interval-bytes", Kind::Int(1024, INT), "2097152")
        .hidden()
        .shared(),
    ignored("lua-enable-insecure-api", Kind::Bool, "no")
        .or("lua-enable-deprecated-api")
        .hidden()
        .shared(),
    ignored("max-new-connections-per-cycle", Kind::Int(1, 1000), "10").shared(),
    ignored("max-new-tls-connections-per-cycle", Kind::Int(1, 1000), "1").shared(),
    ignored("min-io-threads-avoid-copy-reply", Kind::Int(0, INT), "7").hidden().shared(),
    ignored("min-string-size-avoid-copy-reply", Kind::Int(0, INT), "16384").hidden().shared(),
    ignored("min-string-size-avoid-copy-reply-threaded", Kind::Int(0, INT), "65536")
        .hidden()
        .shared(),
    ignored("mptcp", Kind::Bool, "no").fixed(),
    ignored("prefetch-batch-max-size", Kind::Int(0, 128), "16").shared(),
    rejected("rdma-bind", Kind::Words, "", RDMA).shared(),
    ignored("rdma-completion-vector", Kind::Int(-1, 1024), "-1").fixed(),
    rejected("rdma-port", Kind::Int(0, 65535), "0", RDMA).shared(),
    ignored("rdma-rx-size", Kind::Memory(64 << 10, 16 << 20), "1048576").fixed(),
    ignored("repl-mptcp", Kind::Bool, "no").fixed(),
    ignored("req-res-logfile", Kind::Text, "").hidden().fixed(),
    ignored("slot-migration-max-failover-repl-bytes", Kind::Text, "0").shared(),
    rejected(
        "unixsocketgroup",
        Kind::Text,
        "",
        "the socket has the group of the process; set its mode with 'unixsocketperm'",
    )
    .fixed(),
    ignored("use-exit-on-panic", Kind::Bool, "no").hidden().shared(),
];
