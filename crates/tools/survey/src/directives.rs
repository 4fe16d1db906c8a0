//! The directives that a reading includes.

/// Directives whose values must not be kept.
pub(crate) const SECRETS: [&str; 3] = ["requirepass", "masterauth", "lossless-witness-password"];
/// Directives that change what clients see when a replica with another value is promoted.
pub const PER_SHARD: [&str; 12] = [
    "appendfsync",
    "appendonly",
    "databases",
    "maxclients",
    "maxmemory",
    "maxmemory-policy",
    "min-replicas-max-lag",
    "min-replicas-to-write",
    "notify-keyspace-events",
    "proto-max-bulk-len",
    "repl-backlog-size",
    "timeout",
];
/// Directives on which all nodes of a cluster should agree.
pub const PER_CLUSTER: [&str; 4] = [
    "cluster-allow-reads-when-down",
    "cluster-databases",
    "cluster-node-timeout",
    "cluster-require-full-coverage",
];
/// Keeps a cluster from promoting a replica.
pub(crate) const NO_FAILOVER: &str = "cluster-replica-no-failover";

/// The names for CONFIG GET.
pub(crate) fn all() -> Vec<&'static str> {
    let others = [NO_FAILOVER, "lossless", "lossless-witnesses", "masteruser"];
    let checklist = [
        "deployment-paused",
        "deployment-replicas",
        "lossless-auto-takeover",
        "maxmemory-clients",
        "metrics-port",
        "no-appendfsync-on-rewrite",
        "port",
        "proxy-port",
        "tls-cluster",
        "tls-port",
        "tls-replication",
    ];
    [&SECRETS[..], &PER_SHARD, &PER_CLUSTER, &others, &checklist].concat()
}
