//! Jemalloc's per-thread byte counters, from which `used_memory` is computed without a lock.
//!
//! One thread frees what another has allocated, so a sum is right only if it covers both.

use super::prefault::read_setting;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// Bytes that a thread has ever allocated, and freed.
#[derive(Clone, Copy)]
pub(super) struct Counters {
    allocated: *const AtomicU64,
    freed: *const AtomicU64,
}

// SAFETY: they point into the state of a thread that lives as long as the program: see
// `counted`. It writes whole words, which are read as such.
unsafe impl Send for Counters {}
// SAFETY: as above.
unsafe impl Sync for Counters {}

impl Counters {
    /// Those of the calling thread.
    pub(super) fn of_this_thread() -> Option<Self> {
        Some(Counters {
            allocated: read_setting::<*const AtomicU64>(c"thread.allocatedp")?,
            freed: read_setting::<*const AtomicU64>(c"thread.deallocatedp")?,
        })
    }

    /// Bytes ever allocated, and bytes ever freed.
    pub(super) fn totals(&self) -> [u64; 2] {
        // SAFETY: see above.
        let (allocated, freed) = unsafe { (&*self.allocated, &*self.freed) };
        [allocated.load(Relaxed), freed.load(Relaxed)]
    }

    /// Bytes allocated and not freed; negative if the thread frees what others have allocated.
    pub(super) fn held(&self) -> i64 {
        let [allocated, freed] = self.totals();
        allocated.wrapping_sub(freed) as i64
    }
}

/// The counters of any number of threads. It only grows, and is read without a lock.
pub(super) struct CounterList(OnceLock<Box<(Counters, CounterList)>>);

impl CounterList {
    pub(super) const fn new() -> Self {
        CounterList(OnceLock::new())
    }

    pub(super) fn push(&self, counters: Counters) {
        let (mut list, mut entry) = (self, Box::new((counters, CounterList::new())));
        while let Err(refused) = list.0.set(entry) {
            (list, entry) = (&list.0.get().expect("it is set").1, refused);
        }
    }

    #[inline]
    pub(super) fn iter(&self) -> impl Iterator<Item = &Counters> {
        std::iter::successors(self.0.get(), |entry| entry.1.0.get()).map(|entry| &entry.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_thread_that_registers_is_listed() {
        let (list, counters) = (CounterList::new(), Counters::of_this_thread().unwrap());
        std::thread::scope(|scope| (0..40).for_each(|_| drop(scope.spawn(|| list.push(counters)))));
        assert_eq!(list.iter().count(), 40);
    }
}
