//! The directives of the AOF and of RDB files.

use machine::{Instant, Span};
use store::rdb::Loader;

/// AOF directives.
#[derive(Clone, Debug)]
pub struct Aof {
    /// `appendonly`.
    pub on: bool,
    /// `appenddirname`.
    pub dirname: String,
    /// `appendfilename`.
    pub filename: String,
    /// `appendfsync`.
    pub fsync: String,
    /// `no-appendfsync-on-rewrite`.
    pub no_fsync_on_rewrite: bool,
    /// `aof-load-truncated`.
    pub load_truncated: bool,
    /// `aof-use-rdb-preamble`: the base file is in RDB format.
    pub preamble: bool,
    /// `aof-rewrite-incremental-fsync`.
    pub incremental_fsync: bool,
    /// `aof-timestamp-enabled`.
    pub timestamps: bool,
    /// `auto-aof-rewrite-percentage`; 0 disables automatic rewrites.
    pub growth: u64,
    /// `auto-aof-rewrite-min-size`, in bytes.
    pub min_size: u64,
}

impl Aof {
    /// The path of a file in the AOF's directory.
    pub fn path(&self, name: &str) -> String {
        format!("{}/{name}", self.dirname)
    }

    /// The file name of the manifest.
    pub fn manifest_name(&self) -> String {
        format!("{}.manifest", self.filename)
    }

    /// The path of the manifest.
    pub fn manifest(&self) -> String {
        self.path(&self.manifest_name())
    }
}

impl Default for Aof {
    fn default() -> Self {
        Aof {
            on: false,
            dirname: String::from("appendonlydir"),
            filename: String::from("appendonly.aof"),
            fsync: String::from("everysec"),
            no_fsync_on_rewrite: false,
            load_truncated: true,
            preamble: true,
            incremental_fsync: true,
            timestamps: false,
            growth: 100,
            min_size: 64 << 20,
        }
    }
}

/// RDB directives.
#[derive(Clone, Debug)]
pub struct Rdb {
    /// `rdbcompression`.
    pub compression: bool,
    /// `rdbchecksum`.
    pub checksum: bool,
    /// `rdb-save-incremental-fsync`.
    pub incremental_fsync: bool,
    /// `rdb-key-save-delay`, in microseconds per key; if negative, keys per microsecond.
    pub key_save_delay: i64,
    /// `key-load-delay`, likewise.
    pub key_load_delay: i64,
    /// `stop-writes-on-bgsave-error`.
    pub stop_writes_on_error: bool,
}

impl Rdb {
    /// The time until which `key-load-delay` delays a load that started at `since`.
    pub fn load_until(&self, since: Instant, loader: &Loader) -> Instant {
        since + Span::micros(Self::delay(self.key_load_delay, loader.keys_loaded()))
    }

    /// The total delay for `keys` keys, in microseconds.
    pub fn delay(delay: i64, keys: u64) -> u64 {
        match delay {
            0 => 0,
            1.. => keys.saturating_mul(delay.unsigned_abs()),
            _ => keys / delay.unsigned_abs(),
        }
    }
}

impl Default for Rdb {
    fn default() -> Self {
        Rdb {
            compression: true,
            checksum: true,
            incremental_fsync: true,
            key_save_delay: 0,
            key_load_delay: 0,
            stop_writes_on_error: true,
        }
    }
}
