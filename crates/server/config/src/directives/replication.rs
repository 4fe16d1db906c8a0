//! Replication.

use crate::directive::{Directive, INT, MEMORY, not_applicable, supported};
use crate::kind::Kind;
use crate::scope::Local;
use crate::{lossless, validators};
use ::lossless::LEASE_RANGE_MS;

/// Replication.
pub(super) const ROWS: &[Directive] = &[
    supported("lossless", Kind::Bool, "no", lossless::MODE).local(Local::Role),
    supported("lossless-auto-takeover", Kind::Bool, "no", slot!(lossless.auto_takeover)).shared(),
    supported(
        "lossless-lease",
        Kind::Int(*LEASE_RANGE_MS.start() as i64, *LEASE_RANGE_MS.end() as i64),
        "1000",
        slot!(lossless.lease),
    )
    .shared(),
    supported("lossless-witness-password", Kind::Bytes, "", slot!(lossless.login.password))
        .local(Local::Credentials),
    supported("lossless-witness-user", Kind::Bytes, "", slot!(lossless.login.user))
        .local(Local::Credentials),
    supported(
        "lossless-witnesses",
        Kind::Special(lossless::witnesses),
        "",
        slot!(lossless.witnesses),
    )
    .local(Local::Role),
    supported("masterauth", Kind::Bytes, "", slot!(primary_login.password))
        .local(Local::Credentials),
    supported("masteruser", Kind::Bytes, "", slot!(primary_login.user)).local(Local::Credentials),
    supported("min-replicas-max-lag", Kind::Int(0, INT), "10", slot!(repl.max_lag))
        .or("min-slaves-max-lag")
        .shared(),
    supported("min-replicas-to-write", Kind::Int(0, INT), "0", slot!(repl.min_replicas))
        .or("min-slaves-to-write")
        .shared(),
    supported(
        "propagation-error-behavior",
        Kind::Enum(&["ignore", "panic", "panic-on-replicas"]),
        "ignore",
        slot!(repl.on_error),
    )
    .shared(),
    supported("repl-backlog-size", Kind::Memory(1, MEMORY), "1048576", slot!(repl_backlog_size))
        .shared(),
    supported("repl-backlog-ttl", Kind::Int(0, i64::MAX), "3600", slot!(repl.backlog_ttl)).shared(),
    supported("repl-disable-tcp-nodelay", Kind::Bool, "no", slot!(repl.disable_nodelay)).shared(),
    supported(
        "repl-diskless-load",
        Kind::Enum(&["disabled", "on-empty-db", "swapdb", "flushdb", "flush-before-load"]),
        "disabled",
        slot!(repl.diskless_load),
    )
    .shared(),
    supported("repl-diskless-sync", Kind::Bool, "yes", slot!(repl.diskless_sync)).shared(),
    supported("repl-diskless-sync-delay", Kind::Int(0, INT), "5", slot!(repl.diskless_delay))
        .shared(),
    supported(
        "repl-diskless-sync-max-replicas",
        Kind::Int(0, INT),
        "0",
        slot!(repl.diskless_max_replicas),
    )
    .shared(),
    supported("repl-ping-replica-period", Kind::Int(1, INT), "10", slot!(repl_ping_period))
        .or("repl-ping-slave-period")
        .shared(),
    supported("repl-timeout", Kind::Int(1, INT), "60", slot!(repl_timeout)).shared(),
    supported(
        "replica-accept-empty-primary",
        Kind::Bool,
        "no",
        slot!(replica.accept_empty_primary),
    )
    .shared(),
    supported("replica-announce-ip", Kind::Text, "", slot!(repl.announce_ip))
        .or("slave-announce-ip")
        .local(Local::Address),
    supported("replica-announce-port", Kind::Int(0, 65535), "0", slot!(repl.announce_port))
        .or("slave-announce-port")
        .local(Local::Address),
    supported("replica-announced", Kind::Bool, "yes", slot!(repl.announced)).local(Local::Role),
    not_applicable(
        "replica-ignore-disk-write-errors",
        Kind::Bool,
        "no",
        "a replica keeps replicating when it cannot save",
    )
    .shared(),
    supported("replica-ignore-maxmemory", Kind::Bool, "yes", slot!(memory.replica_ignores))
        .or("slave-ignore-maxmemory")
        .shared(),
    not_applicable(
        "replica-lazy-flush",
        Kind::Bool,
        "no",
        "the old dataset is always freed in the background",
    )
    .or("slave-lazy-flush")
    .shared(),
    supported("replica-priority", Kind::Int(0, INT), "100", slot!(repl.priority))
        .or("slave-priority")
        .local(Local::Role),
    supported("replica-read-only", Kind::Bool, "yes", slot!(replica.read_only))
        .or("slave-read-only")
        .shared(),
    supported("replica-serve-stale-data", Kind::Bool, "yes", slot!(replica.serve_stale_data))
        .or("slave-serve-stale-data")
        .shared(),
    supported("replicaof", Kind::Special(validators::replicaof), "", slot!(replicaof))
        .or("slaveof")
        .fixed(),
];
