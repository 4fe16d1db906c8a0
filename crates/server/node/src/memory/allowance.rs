//! Room for new writes on a server whose data was there before its default `maxmemory`.
//!
//! Data that an upgrade finds close to the limit looks like a cache that has filled up to it. Only
//! the former may grow, so the restart record keeps what the server had when the limit was new.

use authority::capacity::MemoryUse;

/// A full cache exceeds its limit by less than this fraction. A raised limit leaves as much room
/// for new writes.
const SLACK_DIVISOR: u64 = 16;

pub(crate) fn with_slack(bytes: u64) -> u64 {
    bytes.saturating_add(bytes / SLACK_DIVISOR)
}

pub(crate) fn is_far_above(used: u64, limit: u64) -> bool {
    used > with_slack(limit)
}

/// The memory that a server may use whatever its default limit is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Allowance {
    /// The default limit for which the allowance was granted.
    pub(crate) limit: u64,
    /// The data at that time, and room for new writes.
    pub(crate) bytes: u64,
}

impl Allowance {
    /// Grants an allowance if the default limit is new to this server. Returns its bytes.
    pub(crate) fn update(saved: &mut Option<Allowance>, memory: MemoryUse) -> u64 {
        // The memory of a host differs slightly from one boot to the next.
        saved.take_if(|old| {
            is_far_above(old.limit, memory.limit) || is_far_above(memory.limit, old.limit)
        });
        saved.get_or_insert(Allowance { limit: memory.limit, bytes: with_slack(memory.used) }).bytes
    }
}
