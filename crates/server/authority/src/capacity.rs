//! Whether a replica has the memory to replace its primary.
//!
//! A replica ignores its `maxmemory`. Once it is promoted, it evicts keys to meet that limit, and
//! all other copies follow. Servers, Sentinels and the manager therefore prefer another successor.

/// A primary's memory, in bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct MemoryUse {
    /// What counts against `maxmemory`.
    pub used: u64,
    /// `maxmemory`; 0 is no limit.
    pub limit: u64,
}

impl MemoryUse {
    /// Whether a replica with this `maxmemory` would evict keys that the primary keeps. A full
    /// cache may be slightly above its own limit, so an equal limit is always enough.
    pub fn is_too_much_for(self, replica_limit: u64) -> bool {
        capacity(replica_limit) < capacity(self.limit).min(self.used)
    }

    /// Whether the primary is above its limit, and a replica with this `maxmemory` has more room.
    pub fn fits_better_in(self, replica_limit: u64) -> bool {
        capacity(self.limit) < capacity(replica_limit).min(self.used)
    }
}

fn capacity(limit: u64) -> u64 {
    if limit == 0 { u64::MAX } else { limit }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_lower_limit_that_the_data_exceeds_is_too_low() {
        let limits = [0, 50, 100, 110, 200];
        let too_low = |limit| limits.map(|low| MemoryUse { used: 110, limit }.is_too_much_for(low));
        assert_eq!(too_low(0), [false, true, true, false, false]);
        assert_eq!(too_low(100), [false, true, false, false, false]);
    }

    #[test]
    fn only_a_primary_above_its_limit_needs_a_larger_successor() {
        let limits = [0, 50, 100, 200];
        let better =
            |limit| limits.map(|other| MemoryUse { used: 110, limit }.fits_better_in(other));
        assert_eq!(better(100), [true, false, false, true]);
        assert_eq!(better(110), [false; 4]);
        assert_eq!(better(0), [false; 4]);
    }
}
