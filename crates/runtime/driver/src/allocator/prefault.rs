//! Prefaults the memory that the dataset is about to grow into, and tracks `used_memory`.
//!
//! The first touch of a huge page zeroes 2 MiB, which takes milliseconds in a VM whose host has not
//! backed the memory yet and would stall the event loop. So the event-loop thread's arena grows
//! upwards within large regions, and a background thread prefaults the next 4 to 64 MiB. Where the
//! kernel does not support that, the event loop takes the faults.
//!
//! Invariants: a region is mapped when it is chosen and never unmapped; its addresses from `next`
//! on are unused; the hooks do not allocate, and never block on the event-loop thread or while
//! jemalloc holds a lock that allocation needs.

use super::counters::{CounterList, Counters};
use super::ffi::{ExtentHooks, mallctl};
use crate::affinity::{self, Group};
use crate::scheduling::{EventLoopThread, Throttle, lower_priority};
use std::cell::{Cell, RefCell};
use std::ffi::{c_uint, c_void};
use std::ptr::null_mut;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::{Mutex, OnceLock};
use std::thread::{self, Thread};
use std::time::Duration;

/// A huge page, where pages have 4 KiB.
const PAGE: usize = 2 << 20;
/// Prefault 1/`SHARE` of the allocated bytes: when a snapshot begins, nearly every write copies
/// something.
const SHARE: usize = 32;
/// Lower and upper bound of the prefaulted bytes.
const AHEAD: (usize, usize) = (2 * PAGE, 32 * PAGE);
/// Delay before retrying a prefault while the event loop needs the CPU.
const RETRY_DELAY: Duration = Duration::from_millis(1);
/// Size of a region: address space only, until it is used.
const REGION: usize = 1 << 30;
/// Extents above this are left to jemalloc.
const LARGEST: usize = REGION / 4;

/// jemalloc's original extent hooks.
static DEFAULT_HOOKS: OnceLock<ExtentHooks> = OnceLock::new();
static THREAD: OnceLock<Thread> = OnceLock::new();
static MACHINE: OnceLock<EventLoopThread> = OnceLock::new();
static REGION_IN_USE: Mutex<Region> = Mutex::new(Region { start: 0, end: 0, next: 0, ready: 0 });
/// The starts of the first regions, followed by zeros.
static REGION_STARTS: [AtomicUsize; 1024] = [const { AtomicUsize::new(0) }; 1024];
/// The highest address in use in the current region.
static USED: AtomicUsize = AtomicUsize::new(0);
/// The end of that region.
static END: AtomicUsize = AtomicUsize::new(0);

/// Allocated bytes not covered by the thread counters. A single atomic, so that updates cannot be
/// seen half done. [`NEVER`] before the first report.
static BASE: AtomicI64 = AtomicI64::new(NEVER);
const NEVER: i64 = i64::MIN;
/// The other values of the last report, and whether a new report is wanted.
static REPORT: [AtomicU64; 2] = [const { AtomicU64::new(0) }; 2];
static WANTED: AtomicBool = AtomicBool::new(false);
/// A thread was registered since the last report; jemalloc uses some memory for it.
static JOINED: AtomicBool = AtomicBool::new(false);
static PURGE: AtomicBool = AtomicBool::new(false);
/// Counters of the event-loop thread, then of the other long-lived threads that allocate.
static COUNTERS: CounterList = CounterList::new();

/// What the counted threads have allocated and not freed.
#[inline]
fn held() -> i64 {
    COUNTERS.iter().map(Counters::held).sum()
}

/// Allocated bytes: the thread counters plus the remainder from reports; 0 before the first report.
pub(super) fn allocated() -> u64 {
    match BASE.load(Relaxed) {
        NEVER => 0,
        base => (base + held()).max(1) as u64,
    }
}

/// Requests a report from the memory thread.
fn want_report() {
    WANTED.store(true, Relaxed);
    if let Some(thread) = THREAD.get() {
        thread.unpark();
    }
}

/// Returns the last report, brought up to date, and requests the next. `None` without the memory
/// thread.
pub(super) fn last_report() -> Option<[u64; 3]> {
    /// A report takes about a millisecond. So once the size is steady, the first ten calls ask for
    /// one, then every tenth, and after a while every fiftieth.
    const STEADY_CALLS: u64 = 10;
    const IDLE_CALLS: u64 = 50;
    /// The size is steady while the allocated and the active bytes change by less than this.
    const STEADY_BYTES: u64 = 1 << 20;
    static CALLS: AtomicU64 = AtomicU64::new(0);
    static STEADY_AT: [AtomicU64; 2] = [const { AtomicU64::new(0) }; 2];
    THREAD.get()?;
    let (allocated, active) = (allocated(), REPORT[0].load(Relaxed));
    for (steady, size) in STEADY_AT.iter().zip([allocated, active]) {
        if size.abs_diff(steady.load(Relaxed)) >= STEADY_BYTES {
            steady.store(size, Relaxed);
            CALLS.store(0, Relaxed);
        }
    }
    let calls = CALLS.fetch_add(1, Relaxed);
    let period = if calls < IDLE_CALLS { STEADY_CALLS } else { IDLE_CALLS };
    if calls < STEADY_CALLS || calls.is_multiple_of(period) {
        want_report();
    }
    (allocated > 0).then(|| [allocated, active, REPORT[1].load(Relaxed)])
}

/// Returns unused pages to the OS. This can be slow, so the memory thread does it if there is one.
pub(crate) fn purge() {
    match THREAD.get() {
        None => super::purge(),
        Some(thread) => {
            PURGE.store(true, Relaxed);
            thread.unpark();
        }
    }
}

/// Like [`purge`], and keeps the kernel from filling the freed gaps again with huge pages. Existing
/// huge pages stay, and so does their use for further growth.
pub(super) fn purge_for_good() {
    let current = REGION_IN_USE.lock().map_or(0, |region| region.start);
    let starts = REGION_STARTS.iter().map(|slot| slot.load(Relaxed));
    for start in starts.take_while(|start| *start != 0) {
        let used = USED.load(Relaxed).saturating_sub(start).next_multiple_of(PAGE);
        let len = if start == current { used.min(REGION - PAGE) } else { REGION - PAGE };
        let at = std::ptr::with_exposed_provenance_mut(start);
        // SAFETY: the range lies in a region, which stays mapped. The advice changes no content.
        unsafe { libc::madvise(at, len, libc::MADV_NOHUGEPAGE) };
    }
    purge();
}

/// Runs a thread's `work` and includes its allocations in `used_memory`, if the event-loop thread
/// is counted. The thread must live until the program exits, because its counters are still read.
pub fn counted<T>(work: impl FnOnce() -> T) -> T {
    let counters = COUNTERS.iter().next().and_then(|_| Counters::of_this_thread());
    let counted = counters.map(|own| COUNTERS.push(own)).is_some();
    if counted {
        JOINED.store(true, Relaxed);
        want_report();
    }
    let done = work();
    if counted {
        loop {
            thread::park();
        }
    }
    done
}

/// An estimate of the allocated memory that no thread counter covers.
///
/// jemalloc sums its statistics while threads allocate in batches, so a report can be too high,
/// which would evict keys, or too low, which would defeat the limit. The counters are exact. The
/// estimate therefore changes only when it lies outside the range of a whole series of reports, and
/// then moves to the nearest. The series is shorter after a thread starts, since that allocates.
struct UncountedEstimate {
    believed: i64,
    /// Reports left in this series, and the length of the next.
    left: u32,
    many: u32,
    /// The lowest and the highest of these reports.
    range: [i64; 2],
}

impl UncountedEstimate {
    /// The full length of a series.
    const MANY: u32 = 16;

    fn new(report: i64) -> Self {
        Self::after(report, 1)
    }

    fn after(believed: i64, many: u32) -> Self {
        UncountedEstimate { believed, left: many, many, range: [i64::MAX, i64::MIN] }
    }

    /// Records a report and returns the current estimate.
    fn report(&mut self, report: i64) -> i64 {
        self.range = [self.range[0].min(report), self.range[1].max(report)];
        self.left -= 1;
        if self.left == 0 {
            let believed = self.believed.clamp(self.range[0], self.range[1]);
            *self = UncountedEstimate::after(believed, (self.many * 2).min(Self::MANY));
        }
        self.believed
    }
}

/// Collects jemalloc's statistics and returns the bytes that no counter covers.
fn make_report() -> Option<i64> {
    let totals = || {
        let all = COUNTERS.iter().map(Counters::totals);
        all.fold([0u64; 2], |sum, one| [sum[0].wrapping_add(one[0]), sum[1].wrapping_add(one[1])])
    };
    let before = totals();
    let [allocated, active, kept] = super::measure();
    let after = totals();
    REPORT[0].store(active, Relaxed);
    REPORT[1].store(kept, Relaxed);
    (allocated > 0).then(|| nearest_possible(BASE.load(Relaxed), allocated, before, after))
}

/// Of the values that a measurement allows for the memory beyond the counters, the nearest to
/// `believed`.
///
/// Jemalloc has found `allocated` at some moment between two readings of [`Counters::totals`]. On a
/// busy host these can be seconds and hundreds of megabytes apart, so no one moment may be assumed.
fn nearest_possible(believed: i64, allocated: u64, before: [u64; 2], after: [u64; 2]) -> i64 {
    let beyond = |taken: u64, freed: u64| allocated.wrapping_sub(taken.wrapping_sub(freed)) as i64;
    believed.max(beyond(after[0], before[1])).min(beyond(before[0], after[1]))
}

/// Address space that extents are cut from.
struct Region {
    start: usize,
    end: usize,
    /// Where the next extent begins.
    next: usize,
    /// Everything below this address is prefaulted, or will be faulted in by its user.
    ready: usize,
}

/// Enables prefaulting for the calling thread's arena. Call it once, from the event-loop thread.
/// Returns whether it succeeded.
pub fn start_prefaulting() -> bool {
    let Some(arena) = read_setting::<c_uint>(c"thread.arena") else { return false };
    let name = format!("arena.{arena}.extent_hooks\0");
    let Ok(name) = std::ffi::CStr::from_bytes_with_nul(name.as_bytes()) else { return false };
    let Some(before) = read_setting::<*mut ExtentHooks>(name) else { return false };
    if before.is_null() || DEFAULT_HOOKS.get().is_some() {
        return false;
    }
    // SAFETY: jemalloc gives a pointer to hooks that live as long as the program.
    let before = *DEFAULT_HOOKS.get_or_init(|| unsafe { *before });
    if let Some(counters) = Counters::of_this_thread() {
        COUNTERS.push(counters);
        // While no other thread allocates, a report is exact.
        if let Some(beyond) = make_report() {
            BASE.store(beyond, Relaxed);
        }
    }
    let machine = *MACHINE.get_or_init(EventLoopThread::current);
    let work = move || {
        affinity::join(Group::Background);
        lower_priority(0);
        purge_in_background();
        counted(|| run_memory_thread(machine))
    };
    let Ok(handle) = thread::Builder::new().name("memory".into()).spawn(work) else {
        return false;
    };
    THREAD.get_or_init(|| handle.thread().clone());
    limit_growth(arena);
    let hooks = ExtentHooks {
        alloc: Some(alloc),
        split: Some(split),
        purge_forced: Some(purge_forced),
        ..before
    };
    // It must live as long as the arena.
    let mut hooks: *mut ExtentHooks = Box::leak(Box::new(hooks));
    // SAFETY: the name is terminated, and the new value is a pointer to hooks, as it asks for.
    let failed = unsafe {
        mallctl(name.as_ptr(), null_mut(), null_mut(), (&raw mut hooks).cast(), size_of_val(&hooks))
    };
    failed == 0
}

/// Enables jemalloc's background purge thread, which inherits the caller's low scheduling priority.
fn purge_in_background() {
    let mut on = true;
    // SAFETY: the name is terminated, and the new value is a `bool`, as it asks for. If it is
    // refused, pages are purged by the threads that free them.
    unsafe {
        let new = (&raw mut on).cast();
        mallctl(c"background_thread".as_ptr(), null_mut(), null_mut(), new, size_of::<bool>())
    };
}

/// Left alone, jemalloc grows in ever larger extents, which no region has room for in the end.
fn limit_growth(arena: c_uint) {
    let name = format!("arena.{arena}.retain_grow_limit\0");
    let Ok(name) = std::ffi::CStr::from_bytes_with_nul(name.as_bytes()) else { return };
    let mut limit: usize = REGION / 16;
    // SAFETY: the name is terminated, and the new value has the type it asks for. If it is refused,
    // large extents come from elsewhere.
    unsafe {
        mallctl(name.as_ptr(), null_mut(), null_mut(), (&raw mut limit).cast(), size_of_val(&limit))
    };
}

/// A setting of jemalloc's; `T` must be its type.
pub(super) fn read_setting<T>(name: &std::ffi::CStr) -> Option<T> {
    let mut value = std::mem::MaybeUninit::<T>::uninit();
    let mut len = size_of::<T>();
    // SAFETY: the buffer has the given length, and jemalloc refuses another one.
    let failed =
        unsafe { mallctl(name.as_ptr(), value.as_mut_ptr().cast(), &mut len, null_mut(), 0) };
    // SAFETY: without an error the value has been written.
    (failed == 0 && len == size_of::<T>()).then(|| unsafe { value.assume_init() })
}

/// New extents come from the region, upwards.
unsafe extern "C" fn alloc(
    hooks: *mut ExtentHooks,
    at: *mut c_void,
    size: usize,
    alignment: usize,
    zero: *mut bool,
    commit: *mut bool,
    arena: c_uint,
) -> *mut c_void {
    if at.is_null()
        && size <= LARGEST
        && let Ok(mut region) = REGION_IN_USE.try_lock()
        && let Some(start) = region.cut(size, alignment)
    {
        drop(region);
        used_up_to(start);
        // SAFETY: jemalloc hands over pointers to its own flags; the memory is fresh.
        unsafe {
            zero.write(true);
            commit.write(true);
        }
        return std::ptr::with_exposed_provenance_mut(start);
    }
    let Some(before) = DEFAULT_HOOKS.get().and_then(|before| before.alloc) else {
        return null_mut();
    };
    // SAFETY: the arguments are passed on as they came.
    let new = unsafe { before(hooks, at, size, alignment, zero, commit, arena) };
    if !new.is_null() && size >= PAGE {
        // SAFETY: the range was just mapped. Without huge pages it works as well.
        unsafe { libc::madvise(new, size, huge_page_advice()) };
    }
    new
}

/// With pages of 16 or 64 KiB, a huge page has 32 or 512 MiB. That could exceed a container's limit
/// at once, and zeroing it would stall the event loop.
fn huge_page_advice() -> libc::c_int {
    // SAFETY: it takes no pointers, and does not allocate.
    let page_size = unsafe { libc::sysconf(libc::_SC_PAGESIZE) };
    if page_size == 4096 { libc::MADV_HUGEPAGE } else { libc::MADV_NOHUGEPAGE }
}

/// Extent hook: an extent is split so that its first part can be used.
unsafe extern "C" fn split(
    hooks: *mut ExtentHooks,
    at: *mut c_void,
    size: usize,
    first: usize,
    second: usize,
    committed: bool,
    arena: c_uint,
) -> bool {
    used_up_to(at.addr() + first);
    match DEFAULT_HOOKS.get().and_then(|before| before.split) {
        // SAFETY: the arguments are passed on as they came.
        Some(before) => unsafe { before(hooks, at, size, first, second, committed, arena) },
        None => true,
    }
}

thread_local! {
    static PAUSES: RefCell<Throttle> = RefCell::new(Throttle::new());
    /// The thread runs the state machine at times, so it must not sleep in a hook.
    pub(super) static IS_IO_THREAD: Cell<bool> = const { Cell::new(false) };
}

/// Extent hook: returns pages to the OS, usually on jemalloc's thread. There are many after a save,
/// so it sleeps between steps; no lock that allocation needs is held.
unsafe extern "C" fn purge_forced(
    hooks: *mut ExtentHooks,
    at: *mut c_void,
    size: usize,
    offset: usize,
    length: usize,
    arena: c_uint,
) -> bool {
    let Some(before) = DEFAULT_HOOKS.get().and_then(|before| before.purge_forced) else {
        return true;
    };
    let others = MACHINE.get().is_some_and(|machine| !machine.is_current()) && !IS_IO_THREAD.get();
    let step = if others { PAGE } else { length };
    let mut failed = false;
    for from in (offset..offset + length).step_by(step.max(1)) {
        let length = step.min(offset + length - from);
        // SAFETY: the arguments are passed on as they came, but for a part of the range.
        failed |= unsafe { before(hooks, at, size, from, length, arena) };
        if others {
            PAUSES.with_borrow_mut(Throttle::pause);
        }
    }
    failed
}

/// Records the highest address in use and wakes the memory thread when it reaches a new page.
fn used_up_to(address: usize) {
    let before = USED.load(Relaxed);
    // Extents of earlier regions lie anywhere.
    if address <= before || address > END.load(Relaxed) {
        return;
    }
    USED.store(address, Relaxed);
    if address / PAGE != before / PAGE
        && let Some(thread) = THREAD.get()
    {
        thread.unpark();
    }
}

impl Region {
    /// The next `size` bytes, aligned; from a new region when this one is used up.
    fn cut(&mut self, size: usize, alignment: usize) -> Option<usize> {
        let start = self.next.next_multiple_of(alignment);
        if self.end != 0 && start + size <= self.end {
            self.next = start + size;
            return Some(start);
        }
        if alignment > PAGE {
            return None;
        }
        self.renew()?;
        self.next = self.start + size;
        Some(self.start)
    }

    /// Maps a new region; what is left of the old one was never used.
    fn renew(&mut self) -> Option<()> {
        // SAFETY: a new mapping at an address of the system's choice touches nothing else.
        let at = unsafe {
            libc::mmap(
                null_mut(),
                REGION,
                libc::PROT_READ | libc::PROT_WRITE,
                libc::MAP_PRIVATE | libc::MAP_ANONYMOUS | libc::MAP_NORESERVE,
                -1,
                0,
            )
        };
        if at == libc::MAP_FAILED {
            return None;
        }
        // SAFETY: the range was just mapped. Without huge pages it works as well.
        unsafe { libc::madvise(at, REGION, huge_page_advice()) };
        let start = at.expose_provenance();
        self.start = start.next_multiple_of(PAGE);
        self.end = start + REGION;
        self.ready = self.start;
        if let Some(free) = REGION_STARTS.iter().find(|slot| slot.load(Relaxed) == 0) {
            free.store(self.start, Relaxed);
        }
        END.store(self.start, Relaxed);
        USED.store(self.start, Relaxed);
        END.store(self.end, Relaxed);
        Some(())
    }

    /// The next page to prefault, if any.
    fn due(&mut self) -> Option<usize> {
        let used = USED.load(Relaxed);
        // Pages that are in use have been touched by their users.
        self.ready = self.ready.max(used.next_multiple_of(PAGE));
        let ahead = (allocated() as usize / SHARE).clamp(AHEAD.0, AHEAD.1);
        let due = self.ready + PAGE <= (used + ahead).min(self.end);
        due.then_some(self.ready)
    }
}

/// The memory thread: prefaults pages, sleeps when enough are ready, and collects jemalloc's
/// statistics.
fn run_memory_thread(machine: EventLoopThread) {
    let mut beyond = None;
    let mut touching = PrefaultOutcome::Done;
    loop {
        match touching {
            PrefaultOutcome::Later => thread::park_timeout(RETRY_DELAY),
            PrefaultOutcome::Done | PrefaultOutcome::Unable => thread::park(),
        }
        if WANTED.swap(false, Relaxed)
            && let Some(report) = make_report()
        {
            if JOINED.swap(false, Relaxed) {
                beyond = None;
            }
            let beyond: &mut UncountedEstimate =
                beyond.get_or_insert_with(|| UncountedEstimate::new(report));
            BASE.store(beyond.report(report), Relaxed);
        }
        if PURGE.swap(false, Relaxed) {
            super::purge();
        }
        if touching != PrefaultOutcome::Unable {
            touching = prefault_pages(machine);
        }
    }
}

/// The outcome of a prefault pass.
#[derive(Clone, Copy, PartialEq, Eq)]
enum PrefaultOutcome {
    /// Enough are ready.
    Done,
    /// The event loop needs the CPU. If it needs the page first, it takes the fault itself.
    Later,
    /// The kernel is too old or out of memory; pages are faulted in on first use.
    Unable,
}

/// Prefaults the pages that are due. Starts none while the event loop waits for this CPU, because
/// one page can take milliseconds.
fn prefault_pages(machine: EventLoopThread) -> PrefaultOutcome {
    loop {
        let due = REGION_IN_USE.lock().ok().and_then(|mut region| region.due());
        let Some(page) = due else { return PrefaultOutcome::Done };
        if machine.waits_for_this_cpu() {
            return PrefaultOutcome::Later;
        }
        let at = std::ptr::with_exposed_provenance_mut(page);
        // SAFETY: the page lies in a region, which stays mapped. Populating changes no content,
        // so it does not matter whether the page has come into use meanwhile.
        if unsafe { libc::madvise(at, PAGE, libc::MADV_POPULATE_WRITE) } != 0 {
            return PrefaultOutcome::Unable;
        }
        if let Ok(mut region) = REGION_IN_USE.lock()
            && region.ready == page
        {
            region.ready = page + PAGE;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_interrupted_measurement_does_not_change_the_estimate() {
        // 300 MB come and go between the readings, and jemalloc is asked at the peak.
        let (before, after) = ([5000, 1000], [300_005_000, 300_001_000]);
        assert_eq!(nearest_possible(700, 300_004_700, before, after), 700);
        assert_eq!(nearest_possible(700, 4900, before, before), 900);
        assert_eq!(nearest_possible(NEVER, 4900, before, before), 900);
    }

    #[test]
    fn only_consistent_reports_change_the_estimate() {
        let mut beyond = UncountedEstimate::after(1000, UncountedEstimate::MANY);
        for report in [900, 1500, 400, 1001].into_iter().cycle().take(64) {
            assert_eq!(beyond.report(report), 1000);
        }
        for (report, _) in [7000, 8000].into_iter().cycle().zip(1..UncountedEstimate::MANY) {
            assert_eq!(beyond.report(report), 1000);
        }
        assert_eq!(beyond.report(9000), 7000);
        let lower = [600, 500].into_iter().cycle().take(UncountedEstimate::MANY as usize);
        assert_eq!(lower.map(|report| beyond.report(report)).last(), Some(600));
    }

    #[test]
    fn the_first_reports_are_accepted_soon() {
        let mut beyond = UncountedEstimate::new(0);
        let believed: Vec<i64> = (1..=8).map(|report| beyond.report(report * 10)).collect();
        assert_eq!(believed, [10, 10, 20, 20, 20, 20, 40, 40]);
    }

    #[test]
    fn the_arena_grows_in_the_region_and_pages_above_it_get_ready() {
        let (done, grown) = std::sync::mpsc::channel();
        thread::spawn(move || {
            // An arena that other tests have used may have enough free memory not to grow.
            super::super::Arena(read_setting(c"arenas.create").unwrap()).enter();
            assert!(start_prefaulting());
            assert!(!start_prefaulting(), "once is enough");
            let allocate = |_| {
                // The arena grows elsewhere for as long as a preempted memory thread has the lock.
                drop(REGION_IN_USE.lock());
                Box::new([7u8; 3000])
            };
            let held: Vec<_> = (0..10_000).map(allocate).collect();
            let region = REGION_IN_USE.lock().unwrap();
            let inside = |at: usize| (region.start..region.end).contains(&at);
            assert!(held.iter().any(|piece| inside((&raw const **piece).addr())));
            assert!(region.next - region.start >= 8 << 20);
            drop(region);
            done.send(()).unwrap();
            // Its counters are read as long as the program runs.
            loop {
                thread::park();
            }
        });
        grown.recv().expect("all of that holds");
        // The memory thread wakes at each new page, which suffices for the least lead.
        wait_for(|region| region.ready + PAGE > USED.load(Relaxed) + AHEAD.0);
        // Other tests may have allocated enough for a longer lead, which also needs a server's
        // periodic reports.
        wait_for(|region| {
            want_report();
            region.due().is_none()
        });
    }

    #[track_caller]
    fn wait_for(is_ready: impl Fn(&mut Region) -> bool) {
        for _ in 0..20_000_000 {
            if is_ready(&mut REGION_IN_USE.lock().unwrap()) {
                return;
            }
            thread::yield_now();
        }
        panic!("the pages above are not made ready");
    }
}
