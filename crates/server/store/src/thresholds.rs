//! Size limits of the compact encodings, with Redis's names and defaults. Only lists convert back
//! to the compact encoding after shrinking.

use crate::rdb::Vendor;
use crate::stream::IdempotencyLimits;

/// Encoding limits. Entry limits count elements, fields or members; value limits are in bytes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Thresholds {
    /// `list-max-listpack-size`: elements per node, or -1 to -5 for 4, 8, 16, 32 and 64 KiB.
    pub list_size: i64,
    /// Which list nodes are not ordinary listpacks.
    pub list_nodes: ListNodes,
    /// `set-max-intset-entries`.
    pub intset_entries: u64,
    /// `set-max-listpack-entries`.
    pub set_entries: u64,
    /// `set-max-listpack-value`.
    pub set_value: u64,
    /// `hash-max-listpack-entries`.
    pub hash_entries: u64,
    /// `hash-max-listpack-value`.
    pub hash_value: u64,
    /// `zset-max-listpack-entries`.
    pub zset_entries: u64,
    /// `zset-max-listpack-value`.
    pub zset_value: u64,
    /// `stream-node-max-bytes`.
    pub stream_bytes: u64,
    /// `stream-node-max-entries`.
    pub stream_entries: u64,
    /// `stream-idmp-duration` and `stream-idmp-maxsize`.
    pub stream_idmp: IdempotencyLimits,
    /// `hll-sparse-max-bytes`.
    pub hll_sparse_bytes: u64,
    /// `proto-max-bulk-len`: the length to which a command may grow a string.
    pub string_bytes: u64,
    /// How values are serialized.
    pub rdb: RdbSettings,
}

/// Settings of plain and compressed list nodes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ListNodes {
    /// Elements of at least this length get a plain node; 0: only those too long for any node.
    pub plain_bytes: u64,
    /// `list-compress-depth`.
    pub compress_depth: u32,
}

/// Settings of RDB files and payloads.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct RdbSettings {
    /// `rdb-format`.
    pub vendor: Vendor,
    /// `rdb-version-check`.
    pub version_check: VersionCheck,
    /// DEBUG SET-SKIP-CHECKSUM-VALIDATION: accept payloads with a wrong checksum.
    pub skip_checksums: bool,
}

/// What happens to an RDB version that is newer than this release.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum VersionCheck {
    /// It is read until an unknown type occurs.
    #[default]
    Relaxed,
    /// It is rejected.
    Strict,
}

impl RdbSettings {
    pub(crate) fn accepts(&self, version: u32) -> bool {
        let is_relaxed = self.version_check == VersionCheck::Relaxed;
        version > 0 && (is_relaxed || !crate::rdb::is_future_version(version))
    }
}

impl Default for Thresholds {
    fn default() -> Self {
        Thresholds {
            list_size: -2,
            list_nodes: ListNodes::default(),
            intset_entries: 512,
            set_entries: 128,
            set_value: 64,
            hash_entries: 512,
            hash_value: 64,
            zset_entries: 128,
            zset_value: 64,
            stream_bytes: 4096,
            stream_entries: 100,
            stream_idmp: IdempotencyLimits { duration: 100, max_size: 100 },
            hll_sparse_bytes: 3000,
            string_bytes: 512 << 20,
            rdb: RdbSettings::default(),
        }
    }
}
