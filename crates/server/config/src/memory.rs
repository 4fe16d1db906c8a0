//! The directives that limit the memory of the data.

use super::{Defrag, Policy};
use store::thresholds::Thresholds;

/// Directives of the memory limit, eviction and encodings.
#[derive(Clone, Debug)]
pub struct Memory {
    /// `maxmemory`, in bytes; 0: no limit.
    pub limit: u64,
    /// `maxmemory-policy`.
    pub policy: Policy,
    /// `maxmemory-samples`.
    pub samples: u32,
    /// `maxmemory-eviction-tenacity`.
    pub tenacity: u32,
    /// `lfu-log-factor`.
    pub lfu_factor: u32,
    /// `lfu-decay-time`, in minutes.
    pub lfu_decay: u32,
    /// `lazyfree-lazy-eviction`: evictions are propagated as UNLINK instead of DEL.
    pub lazy_eviction: bool,
    /// `replica-ignore-maxmemory`.
    pub replica_ignores: bool,
    /// Active defragmentation.
    pub defrag: Defrag,
    /// The size limits of compact encodings.
    pub thresholds: Thresholds,
}

impl Default for Memory {
    fn default() -> Self {
        Memory {
            limit: 0,
            policy: Policy::NONE,
            samples: 5,
            tenacity: 10,
            lfu_factor: 10,
            lfu_decay: 1,
            lazy_eviction: false,
            replica_ignores: true,
            defrag: Defrag::default(),
            thresholds: Thresholds::default(),
        }
    }
}
