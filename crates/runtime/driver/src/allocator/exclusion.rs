//! Threads whose memory does not count towards `maxmemory`: those of a cluster node's proxy.
//!
//! They have an arena of their own, which the allocator's reports leave out. Subtracting their
//! counters instead would drift with each allocation that another thread frees.

use super::Arena;
use super::prefault::read_setting;
use std::ffi::CString;
use std::sync::OnceLock;

static ARENA: OnceLock<Option<Arena>> = OnceLock::new();

/// Runs a thread's `work`, whose allocations are not part of `used_memory`.
pub fn excluded<T>(work: impl FnOnce() -> T) -> T {
    if let Some(arena) = ARENA.get_or_init(|| read_setting(c"arenas.create").map(Arena)) {
        arena.enter();
    }
    work()
}

/// Whether the calling thread is [`excluded`].
pub(crate) fn is_excluded() -> bool {
    ARENA.get().is_some_and(|arena| arena.is_some() && *arena == Arena::of_this_thread())
}

/// The bytes that these threads had allocated when jemalloc last collected its statistics.
pub(super) fn excluded_bytes() -> Option<u64> {
    let Arena(index) = (*ARENA.get()?)?;
    let stat =
        |name| read_setting::<usize>(&CString::new(format!("stats.arenas.{index}.{name}")).ok()?);
    let allocated = stat("small.allocated")? + stat("large.allocated")?;
    Some(allocated.saturating_sub(stat("tcache_bytes")?) as u64)
}
