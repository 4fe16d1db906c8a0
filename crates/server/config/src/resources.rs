//! The settings of active defragmentation and CPU affinity.

/// `activedefrag` and its related directives.
#[derive(Clone, Debug)]
pub struct Defrag {
    /// `activedefrag`.
    pub on: bool,
    /// `active-defrag-ignore-bytes`.
    pub ignore_bytes: u64,
    /// `active-defrag-threshold-lower`, in percent of the allocated memory.
    pub threshold_lower: u64,
    /// `active-defrag-threshold-upper`.
    pub threshold_upper: u64,
    /// `active-defrag-cycle-min`, in percent of the event loop's time.
    pub cycle_min: u64,
    /// `active-defrag-cycle-max`.
    pub cycle_max: u64,
}

impl Default for Defrag {
    fn default() -> Self {
        Defrag {
            on: false,
            ignore_bytes: 100 << 20,
            threshold_lower: 10,
            threshold_upper: 100,
            cycle_min: 1,
            cycle_max: 25,
        }
    }
}

/// The `*-cpulist` directives. An empty list leaves the affinity as the process inherited it.
#[derive(Clone, Debug, Default)]
pub struct CpuLists {
    /// `server-cpulist`.
    pub server: String,
    /// `bio-cpulist`.
    pub bio: String,
    /// `bgsave-cpulist`.
    pub bgsave: String,
    /// `aof-rewrite-cpulist`.
    pub aof_rewrite: String,
}
