//! RDB and AOF directives.

use crate::directive::{Directive, INT, MEMORY, ignored, supported};
use crate::kind::Kind;
use crate::validators;

/// Persistence.
pub(super) const ROWS: &[Directive] = &[
    ignored("aof-disable-auto-gc", Kind::Bool, "no").shared(),
    supported("aof-load-truncated", Kind::Bool, "yes", slot!(aof.load_truncated)).shared(),
    supported("aof-rewrite-incremental-fsync", Kind::Bool, "yes", slot!(aof.incremental_fsync))
        .shared(),
    supported("aof-timestamp-enabled", Kind::Bool, "no", slot!(aof.timestamps)).shared(),
    supported("aof-use-rdb-preamble", Kind::Bool, "yes", slot!(aof.preamble)).shared(),
    supported(
        "appenddirname",
        Kind::Special(validators::appenddirname),
        "appendonlydir",
        slot!(aof.dirname),
    )
    .fixed(),
    supported(
        "appendfilename",
        Kind::Special(validators::appendfilename),
        "appendonly.aof",
        slot!(aof.filename),
    )
    .fixed(),
    supported(
        "appendfsync",
        Kind::Enum(&["everysec", "always", "no"]),
        "everysec",
        slot!(aof.fsync),
    )
    .shared(),
    supported("appendonly", Kind::Bool, "no", slot!(aof.on)).shared(),
    supported(
        "auto-aof-rewrite-min-size",
        Kind::Memory(0, MEMORY),
        "67108864",
        slot!(aof.min_size),
    )
    .shared(),
    supported("auto-aof-rewrite-percentage", Kind::Int(0, INT), "100", slot!(aof.growth)).shared(),
    supported("dbfilename", Kind::Special(validators::dbfilename), "dump.rdb", slot!(dbfilename))
        .protected(),
    supported("key-load-delay", Kind::Int(i32::MIN as i64, INT), "0", slot!(rdb.key_load_delay))
        .hidden()
        .shared(),
    supported("no-appendfsync-on-rewrite", Kind::Bool, "no", slot!(aof.no_fsync_on_rewrite))
        .shared(),
    supported("rdb-del-sync-files", Kind::Bool, "no", slot!(repl.delete_files)).shared(),
    supported(
        "rdb-format",
        Kind::Enum(&["redis", "valkey"]),
        "redis",
        slot!(memory.thresholds.rdb.vendor),
    )
    .shared(),
    supported(
        "rdb-key-save-delay",
        Kind::Int(i32::MIN as i64, INT),
        "0",
        slot!(rdb.key_save_delay),
    )
    .hidden()
    .shared(),
    supported("rdb-save-incremental-fsync", Kind::Bool, "yes", slot!(rdb.incremental_fsync))
        .shared(),
    supported(
        "rdb-version-check",
        Kind::Enum(&["strict", "relaxed"]),
        "relaxed",
        slot!(memory.thresholds.rdb.version_check),
    )
    .shared(),
    supported("rdbchecksum", Kind::Bool, "yes", slot!(rdb.checksum)).fixed(),
    supported("rdbcompression", Kind::Bool, "yes", slot!(rdb.compression)).shared(),
    ignored("sanitize-dump-payload", Kind::Enum(&["no", "yes", "clients"]), "no").shared(),
    supported("save", Kind::Special(validators::save), "3600 1 300 100 60 10000", slot!(save))
        .shared(),
    supported("stop-writes-on-bgsave-error", Kind::Bool, "yes", slot!(rdb.stop_writes_on_error))
        .shared(),
];
