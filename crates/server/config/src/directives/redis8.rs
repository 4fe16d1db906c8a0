//! Directives of Redis 8.10 that Redis 7.2 and Valkey lack.

use crate::directive::{Directive, INT, MEMORY, ignored, not_applicable, rejected, supported};
use crate::kind::Kind;
use crate::scope::Local;

const ARRAYS: &str = "arrays are not implemented";
const BACKUP: &str = "use 'holdfast backup' instead of BACKUP";
const MIGRATION: &str = "Holdfast has CLUSTER MIGRATESLOTS, which needs no tuning";
const SYNC: &str = "a full sync uses one connection, and the primary buffers the writes";

/// Redis 8's directives.
pub(super) const ROWS: &[Directive] = &[
    ignored("aof-load-corrupt-tail-max-size", Kind::Int(0, i64::MAX), "0").shared(),
    not_applicable("array-slice-size", Kind::Int(256, 65536), "4096", ARRAYS).shared(),
    not_applicable("array-sparse-kmax", Kind::Int(0, 256), "10", ARRAYS).shared(),
    not_applicable("array-sparse-kmin", Kind::Int(0, 256), "5", ARRAYS).shared(),
    not_applicable("backup-sealed-ttl", Kind::Int(0, i64::MAX), "0", BACKUP).hidden().shared(),
    not_applicable("backupdirname", Kind::Text, "backupdir", BACKUP).hidden().fixed(),
    ignored("cluster-compatibility-sample-ratio", Kind::Int(0, 100), "0").shared(),
    not_applicable(
        "cluster-slot-migration-handoff-max-lag-bytes",
        Kind::Memory(0, MEMORY),
        "1048576",
        MIGRATION,
    )
    .shared(),
    not_applicable("cluster-slot-migration-max-archived-tasks", Kind::Int(1, INT), "32", MIGRATION)
        .hidden()
        .shared(),
    not_applicable(
        "cluster-slot-migration-sync-buffer-drain-timeout",
        Kind::Int(0, i64::MAX),
        "60000",
        MIGRATION,
    )
    .hidden()
    .shared(),
    not_applicable(
        "cluster-slot-migration-write-pause-timeout",
        Kind::Int(0, i64::MAX),
        "10000",
        MIGRATION,
    )
    .shared(),
    ignored("key-memory-histograms", Kind::Bool, "no").shared(),
    ignored("lazyexpire-nested-arbitrary-keys", Kind::Bool, "yes").hidden().shared(),
    ignored("lookahead", Kind::Int(1, INT), "16").shared(),
    rejected("preload-file", Kind::Text, "", "put the files into 'dir' instead").hidden().fixed(),
    not_applicable("repl-rdb-channel", Kind::Bool, "yes", SYNC).hidden().shared(),
    not_applicable("replica-full-sync-buffer-limit", Kind::Memory(0, MEMORY), "0", SYNC).shared(),
    supported("slowlog-entry-max-argc", Kind::Int(2, INT), "32", slot!(latency.entry.args))
        .shared(),
    supported(
        "slowlog-entry-max-string-len",
        Kind::Memory(1, MEMORY),
        "128",
        slot!(latency.entry.arg_bytes),
    )
    .shared(),
    supported(
        "tls-expected-peer-name",
        Kind::Special(crate::tls::peer_names),
        "",
        slot!(tls.files.peer_names),
    )
    .hidden()
    .local(Local::Address),
    not_applicable(
        "vset-force-single-threaded-execution",
        Kind::Bool,
        "no",
        "vector sets are not implemented",
    )
    .shared(),
];
