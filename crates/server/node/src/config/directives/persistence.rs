//! RDB and AOF directives.

use super::super::directive::{Access, Directive, INT, MEMORY, ignored, supported};
use super::super::kind::Kind;
use super::super::validators;

/// Persistence.
pub(super) const ROWS: &[Directive] = &[
    ignored("aof-disable-auto-gc", Kind::Bool, "no", Access::Mutable),
    supported("aof-load-truncated", Kind::Bool, "yes", Access::Mutable, slot!(aof.load_truncated)),
    supported(
        "aof-rewrite-incremental-fsync",
        Kind::Bool,
        "yes",
        Access::Mutable,
        slot!(aof.incremental_fsync),
    ),
    supported("aof-timestamp-enabled", Kind::Bool, "no", Access::Mutable, slot!(aof.timestamps)),
    supported("aof-use-rdb-preamble", Kind::Bool, "yes", Access::Mutable, slot!(aof.preamble)),
    supported(
        "appenddirname",
        Kind::Special(validators::appenddirname),
        "appendonlydir",
        Access::Fixed,
        slot!(aof.dirname),
    ),
    supported(
        "appendfilename",
        Kind::Special(validators::appendfilename),
        "appendonly.aof",
        Access::Fixed,
        slot!(aof.filename),
    ),
    supported(
        "appendfsync",
        Kind::Enum(&["everysec", "always", "no"]),
        "everysec",
        Access::Mutable,
        slot!(aof.fsync),
    ),
    supported("appendonly", Kind::Bool, "no", Access::Mutable, slot!(aof.on)),
    supported(
        "auto-aof-rewrite-min-size",
        Kind::Memory(0, MEMORY),
        "67108864",
        Access::Mutable,
        slot!(aof.min_size),
    ),
    supported(
        "auto-aof-rewrite-percentage",
        Kind::Int(0, INT),
        "100",
        Access::Mutable,
        slot!(aof.growth),
    ),
    supported(
        "dbfilename",
        Kind::Special(validators::dbfilename),
        "dump.rdb",
        Access::Protected,
        slot!(dbfilename),
    ),
    supported(
        "key-load-delay",
        Kind::Int(i32::MIN as i64, INT),
        "0",
        Access::Mutable,
        slot!(rdb.key_load_delay),
    )
    .hidden(),
    supported(
        "no-appendfsync-on-rewrite",
        Kind::Bool,
        "no",
        Access::Mutable,
        slot!(aof.no_fsync_on_rewrite),
    ),
    supported("rdb-del-sync-files", Kind::Bool, "no", Access::Mutable, slot!(repl.delete_files)),
    supported(
        "rdb-format",
        Kind::Enum(&["redis", "valkey"]),
        "redis",
        Access::Mutable,
        slot!(memory.thresholds.rdb.vendor),
    ),
    supported(
        "rdb-key-save-delay",
        Kind::Int(i32::MIN as i64, INT),
        "0",
        Access::Mutable,
        slot!(rdb.key_save_delay),
    )
    .hidden(),
    supported(
        "rdb-save-incremental-fsync",
        Kind::Bool,
        "yes",
        Access::Mutable,
        slot!(rdb.incremental_fsync),
    ),
    supported("rdbchecksum", Kind::Bool, "yes", Access::Fixed, slot!(rdb.checksum)),
    supported("rdbcompression", Kind::Bool, "yes", Access::Mutable, slot!(rdb.compression)),
    ignored("sanitize-dump-payload", Kind::Enum(&["no", "yes", "clients"]), "no", Access::Mutable),
    supported(
        "save",
        Kind::Special(validators::save),
        "3600 1 300 100 60 10000",
        Access::Mutable,
        slot!(save),
    ),
    supported(
        "stop-writes-on-bgsave-error",
        Kind::Bool,
        "yes",
        Access::Mutable,
        slot!(rdb.stop_writes_on_error),
    ),
];
