//! jemalloc as the global allocator of every program that uses this driver.
//!
//! Size classes are eight bytes apart up to 256 bytes, and then 16 to each doubling where Redis has
//! four: a key shares one allocation with its value, so rounding is most of its overhead. This
//! build aligns to eight bytes by default, so larger alignments are requested explicitly.
//!
//! The event-loop thread's data uses transparent huge pages: nothing forks, so they cause no
//! copying, and with millions of keys they halve address translation time. Other threads avoid
//! them, because zeroing one can take the CPU from the event loop for milliseconds. Each thread
//! therefore has its own arena, even on a single CPU, which also serves large allocations.
//!
//! Invariant: the size and flags passed to jemalloc when freeing or growing are those of the layout
//! used to allocate.

mod counters;
mod exclusion;
mod ffi;
mod prefault;

pub use exclusion::excluded;
pub use prefault::{counted, start_prefaulting};

pub(crate) use exclusion::is_excluded;
pub(crate) use prefault::purge as purge_soon;

use crate::options::Allocator;
use ffi::{mallctl, mallocx, rallocx, sdallocx};
use std::alloc::{GlobalAlloc, Layout};
use std::ffi::c_uint;
use std::ptr::null_mut;

/// jemalloc's default alignment.
const NATURAL_ALIGN: usize = 8;

struct Jemalloc;

#[global_allocator]
static GLOBAL: Jemalloc = Jemalloc;

/// Read by jemalloc before the first allocation. `cache_oblivious` would add a page to each
/// allocation of 16 KiB or more, which `used_memory` does not show.
#[unsafe(export_name = "_rjem_malloc_conf")]
static CONFIGURATION: Text =
    Text(c"background_thread:false,narenas:16,oversize_threshold:0,cache_oblivious:false".as_ptr());

/// A C string constant. jemalloc reads a `const char *`.
#[repr(transparent)]
struct Text(*const std::ffi::c_char);

// SAFETY: it points to a constant.
unsafe impl Sync for Text {}

fn flags(layout: Layout) -> i32 {
    if layout.align() <= NATURAL_ALIGN { 0 } else { ffi::align(layout.align()) }
}

// SAFETY: jemalloc's functions meet the trait's contract: sizes are not zero (the trait's own
// promise), alignment is asked for where it is not natural.
unsafe impl GlobalAlloc for Jemalloc {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        // SAFETY: the size is not zero.
        unsafe { mallocx(layout.size(), flags(layout)).cast() }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: the size is not zero.
        unsafe { mallocx(layout.size(), flags(layout) | ffi::ZERO).cast() }
    }

    unsafe fn dealloc(&self, at: *mut u8, layout: Layout) {
        // SAFETY: `at` came from here with this layout.
        unsafe { sdallocx(at.cast(), layout.size(), flags(layout)) };
    }

    unsafe fn realloc(&self, at: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        // SAFETY: `at` came from here with this layout; the new size is not zero.
        unsafe { rallocx(at.cast(), size, flags(layout)).cast() }
    }
}

/// The allocator interface for drivers.
pub const ALLOCATOR: Allocator = Allocator {
    report,
    allocated: prefault::allocated,
    purge: prefault::purge_for_good,
    set_thread_cache,
};

/// Keeps glibc's `malloc`, which only libraries in C use, to one arena. Otherwise it reserves 64 MB
/// for each thread, and so nearly all that `ulimit -v` allows. Call it before starting a thread.
pub fn limit_libc_arenas() {
    // SAFETY: it takes no pointers. If it is refused, only address space is wasted.
    #[cfg(target_env = "gnu")]
    unsafe {
        libc::mallopt(libc::M_ARENA_MAX, 1)
    };
}

/// Allocated, active and resident bytes as of the previous call; zeros if unavailable.
///
/// Collecting them can take a millisecond, so the memory thread does it if there is one.
fn report() -> [u64; 3] {
    prefault::last_report().unwrap_or_else(measure)
}

fn measure() -> [u64; 3] {
    let mut epoch = 1u64;
    let new = (&raw mut epoch).cast();
    // SAFETY: the name is terminated, and the new value is a `uint64_t`, as it asks for.
    unsafe { mallctl(c"epoch".as_ptr(), null_mut(), null_mut(), new, size_of::<u64>()) };
    let stat = |name| prefault::read_setting::<usize>(name).map(|bytes| bytes as u64);
    let read = || {
        // Thread caches would otherwise count as allocated.
        let cached = stat(c"stats.arenas.4096.tcache_bytes")?;
        let excluded = exclusion::excluded_bytes().unwrap_or(0);
        let allocated = stat(c"stats.allocated")?.saturating_sub(cached + excluded);
        Some([allocated, stat(c"stats.active")?, stat(c"stats.resident")?])
    };
    read().unwrap_or_default()
}

fn set_thread_cache(mut is_on: bool) {
    let (name, new) = (c"thread.tcache.enabled", (&raw mut is_on).cast());
    // SAFETY: the name is terminated, and the new value is a `bool`, as it asks for.
    unsafe { mallctl(name.as_ptr(), null_mut(), null_mut(), new, size_of::<bool>()) };
}

/// One of jemalloc's arenas.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Arena(c_uint);

impl Arena {
    pub(crate) fn of_this_thread() -> Option<Self> {
        prefault::read_setting(c"thread.arena").map(Arena)
    }

    /// Makes the calling thread one that runs the state machine. All of those use one arena, so
    /// that each can reuse what the others have freed.
    pub(crate) fn join(self) {
        self.enter();
        prefault::IS_IO_THREAD.set(true);
    }

    /// Makes the calling thread allocate from this arena.
    fn enter(mut self) {
        let (name, new) = (c"thread.arena", (&raw mut self.0).cast());
        // SAFETY: the name is terminated, and the new value is an `unsigned`, as it asks for.
        unsafe { mallctl(name.as_ptr(), null_mut(), null_mut(), new, size_of::<c_uint>()) };
    }
}

/// Runs a background job. If that frees much memory, returns it to the OS at once, because other
/// threads allocate from other arenas, and could not use it.
pub(crate) fn purging<T>(job: impl FnOnce() -> T) -> T {
    const MUCH: u64 = 16 << 20;
    let before = prefault::allocated();
    let result = job();
    if before.saturating_sub(prefault::allocated()) >= MUCH {
        purge();
    }
    result
}

/// Returns unused pages to the OS.
fn purge() {
    let name = c"arena.4096.purge";
    // SAFETY: the name is terminated; it takes no value and gives none.
    unsafe { mallctl(name.as_ptr(), null_mut(), null_mut(), null_mut(), 0) };
}

#[cfg(test)]
mod tests {
    #[test]
    fn an_allocation_is_rounded_up_by_eight_bytes_or_a_sixteenth() {
        let counters = super::counters::Counters::of_this_thread().unwrap();
        let page: usize = super::prefault::read_setting(c"arenas.page").unwrap();
        assert!(page >= rustix::param::page_size());
        for size in (1..1usize << 20).filter(|size| *size < 5000 || size % 1024 < 2) {
            let step = (size.next_power_of_two() / 32).clamp(8, page);
            let before = counters.held();
            let _block = std::hint::black_box(Vec::<u8>::with_capacity(size));
            assert_eq!(counters.held() - before, size.next_multiple_of(step) as i64);
        }
    }

    #[test]
    fn alignment_is_kept_though_size_classes_are_eight_bytes_apart() {
        #[repr(align(16))]
        struct Wide([u8; 24]);
        let all: Vec<Box<Wide>> = (0..1000).map(|i| Box::new(Wide([i as u8; 24]))).collect();
        assert!(all.iter().all(|wide| (&raw const **wide as usize).is_multiple_of(16)));
        assert_eq!(all[7].0[23], 7);
    }

    #[test]
    fn what_is_handed_out_is_reported() {
        // Other tests allocate and free meanwhile: more than all of them together.
        let before = super::measure()[0];
        let held = vec![1u8; 256 << 20];
        assert!(super::measure()[0] >= before + held.len() as u64 / 2);
    }
}
