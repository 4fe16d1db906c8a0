//! RDB and AOF directives.

use super::super::kind::Kind;
use super::super::row::{Access, INT, MEMORY, Row, ignored, obeyed};
use super::super::special;

/// Persistence.
pub(super) const ROWS: &[Row] = &[
    ignored("aof-disable-auto-gc", Kind::Bool, "no", Access::Mutable),
    obeyed("aof-load-truncated", Kind::Bool, "yes", Access::Mutable, slot!(aof.load_truncated)),
    obeyed("aof-rewrite-incremental-fsync", Kind::Bool, "yes", Access::Mutable, slot!(aof.gradual)),
    obeyed("aof-timestamp-enabled", Kind::Bool, "no", Access::Mutable, slot!(aof.timestamps)),
    obeyed("aof-use-rdb-preamble", Kind::Bool, "yes", Access::Mutable, slot!(aof.preamble)),
    obeyed(
        "appenddirname",
        Kind::Special(special::appenddirname),
        "appendonlydir",
        Access::Fixed,
        slot!(aof.folder),
    ),
    obeyed(
        "appendfilename",
        Kind::Special(special::appendfilename),
        "appendonly.aof",
        Access::Fixed,
        slot!(aof.filename),
    ),
    obeyed(
        "appendfsync",
        Kind::Enum(&["everysec", "always", "no"]),
        "everysec",
        Access::Mutable,
        slot!(aof.fsync),
    ),
    obeyed("appendonly", Kind::Bool, "no", Access::Mutable, slot!(aof.on)),
    obeyed(
        "auto-aof-rewrite-min-size",
        Kind::Memory(0, MEMORY),
        "67108864",
        Access::Mutable,
        slot!(aof.least_size),
    ),
    obeyed(
        "auto-aof-rewrite-percentage",
        Kind::Int(0, INT),
        "100",
        Access::Mutable,
        slot!(aof.growth),
    ),
    obeyed(
        "dbfilename",
        Kind::Special(special::dbfilename),
        "dump.rdb",
        Access::Protected,
        slot!(dbfilename),
    ),
    obeyed(
        "key-load-delay",
        Kind::Int(i32::MIN as i64, INT),
        "0",
        Access::Mutable,
        slot!(rdb.key_load_delay),
    )
    .hidden(),
    obeyed(
        "no-appendfsync-on-rewrite",
        Kind::Bool,
        "no",
        Access::Mutable,
        slot!(aof.rests_on_rewrite),
    ),
    obeyed("rdb-del-sync-files", Kind::Bool, "no", Access::Mutable, slot!(repl.delete_files)),
    obeyed(
        "rdb-key-save-delay",
        Kind::Int(i32::MIN as i64, INT),
        "0",
        Access::Mutable,
        slot!(rdb.key_save_delay),
    )
    .hidden(),
    obeyed("rdb-save-incremental-fsync", Kind::Bool, "yes", Access::Mutable, slot!(rdb.gradual)),
    obeyed("rdbchecksum", Kind::Bool, "yes", Access::Fixed, slot!(rdb.checksum)),
    obeyed("rdbcompression", Kind::Bool, "yes", Access::Mutable, slot!(rdb.compression)),
    ignored("sanitize-dump-payload", Kind::Enum(&["no", "yes", "clients"]), "no", Access::Mutable),
    obeyed(
        "save",
        Kind::Special(special::save),
        "3600 1 300 100 60 10000",
        Access::Mutable,
        slot!(save),
    ),
    obeyed(
        "stop-writes-on-bgsave-error",
        Kind::Bool,
        "yes",
        Access::Mutable,
        slot!(rdb.stop_writes_on_error),
    ),
];
