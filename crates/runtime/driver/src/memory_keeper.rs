//! A helper process that makes a killed server's sockets close before its memory is freed.
//!
//! On exit the kernel frees memory first and closes files last. For 8 GiB in small pages that takes
//! half a second, during which peers think the server is alive. But memory is freed by the last
//! process that uses it. The keeper shares this process's address space but none of its files, and
//! waits until this process has fully exited.
//!
//! Monitoring tools must see one server, with its memory counted once. So the keeper's first thread
//! exits at once and a second one waits: the kernel then shows a process named `memory-keeper`
//! without an executable, command line or memory. It blocks all signals that it can, because
//! service managers signal every process of a service.
//!
//! Invariants: the keeper runs on stacks that are used once and never freed, with all signals
//! blocked. Apart from them it reads one number that was set earlier, and writes only libc's
//! `errno` when a call fails; calls that may fail are made only while the thread that owns that
//! `errno` is suspended.

use crate::seccomp;
use rustix::process::{Pid, PidfdFlags, Signal, getpid, kill_process, pidfd_open};
use std::cell::UnsafeCell;
use std::ffi::{c_int, c_void};
use std::io;
use std::mem::MaybeUninit;
use std::os::fd::AsRawFd;
use std::ptr::{null, null_mut};
use std::sync::atomic::{AtomicBool, AtomicI32, AtomicU32, Ordering::Relaxed};

/// Resident size from which a keeper is started. Freeing this much takes 10 ms.
const MIN_RESIDENT: u64 = 128 << 20;

/// The keeper's process id; 0: there is none.
static KEEPER: AtomicI32 = AtomicI32::new(0);

/// How many files the keeper must close one by one; 0: the system closes ranges.
static FILES: AtomicU32 = AtomicU32::new(0);

/// Starts the keeper once `resident` is large enough. If that fails, peers notice a crash later.
pub(crate) fn keep(resident: u64) {
    static TRIED: AtomicBool = AtomicBool::new(false);
    if resident >= MIN_RESIDENT && !TRIED.load(Relaxed) && !TRIED.swap(true, Relaxed) {
        let started = seccomp::keeping().then(start).and_then(Result::ok);
        KEEPER.store(started.unwrap_or(0), Relaxed);
    }
}

/// Kills and reaps the keeper before a clean shutdown, which closes the sockets itself. The process
/// that would inherit it may not reap children.
pub(crate) fn end() {
    let Some(keeper) = Pid::from_raw(KEEPER.swap(0, Relaxed)) else { return };
    let _ = kill_process(keeper, Signal::KILL);
    // SAFETY: no pointer is handed over. The flag is for children that send no signal at their end.
    while unsafe { libc::waitpid(keeper.as_raw_nonzero().get(), null_mut(), libc::__WALL) } < 0
        && io::Error::last_os_error().kind() == io::ErrorKind::Interrupted
    {}
}

/// Starts the keeper and returns its pid. Call at most once.
fn start() -> io::Result<i32> {
    let this = pidfd_open(getpid(), PidfdFlags::empty())?;
    // SAFETY: no pointer is handed over, and no file has such a number.
    if unsafe { libc::syscall(libc::SYS_close_range, u32::MAX, u32::MAX, 0) } != 0 {
        FILES.store(room_for_files().ok_or(io::ErrorKind::Unsupported)?, Relaxed);
    }
    let mut before = MaybeUninit::<libc::sigset_t>::zeroed();
    let mut all = MaybeUninit::<libc::sigset_t>::zeroed();
    // SAFETY: the sets are live, and zeroed ones are valid. As for the new process, see the
    // module's invariant: the stack is used here alone, and CLONE_VFORK stops this thread until
    // `first` is over.
    let (pid, error) = unsafe {
        libc::sigfillset(all.as_mut_ptr());
        libc::pthread_sigmask(libc::SIG_SETMASK, all.as_ptr(), before.as_mut_ptr());
        let flags = libc::CLONE_VM | libc::CLONE_VFORK;
        let pid = libc::clone(first, FIRST.top(), flags, this.as_raw_fd() as usize as *mut c_void);
        let error = io::Error::last_os_error();
        libc::pthread_sigmask(libc::SIG_SETMASK, before.as_ptr(), null_mut());
        (pid, error)
    };
    if pid > 0 { Ok(pid) } else { Err(error) }
}

/// The size of the descriptor table, from `/proc/pid/status` (proc(5)).
fn room_for_files() -> Option<u32> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    status.lines().find_map(|line| line.strip_prefix("FDSize:")?.trim().parse().ok())
}

/// The keeper's first thread: closes all files but `this`, and leaves the second one behind.
extern "C" fn first(this: *mut c_void) -> c_int {
    let file = this as usize as u32;
    let flags = libc::CLONE_VM
        | libc::CLONE_THREAD
        | libc::CLONE_SIGHAND
        | libc::CLONE_FILES
        | libc::CLONE_FS;
    // SAFETY: see the module's invariant; this is the only use of the stack, and the name is
    // terminated. A file table of its own is what this process was made with.
    unsafe {
        match FILES.load(Relaxed) {
            0 => {
                if file > 0 {
                    libc::syscall(libc::SYS_close_range, 0, file - 1, 0);
                }
                libc::syscall(libc::SYS_close_range, file + 1, u32::MAX, 0);
            }
            files => {
                for other in (0..files).filter(|other| *other != file) {
                    libc::syscall(libc::SYS_close, other);
                }
            }
        }
        libc::prctl(libc::PR_SET_NAME, c"memory-keeper".as_ptr());
        libc::clone(second, SECOND.top(), flags, this);
    }
    0
}

/// The keeper's second thread: waits until the process that `this` stands for has ended with all
/// its threads, and so has closed its files.
extern "C" fn second(this: *mut c_void) -> c_int {
    let mut poll = libc::pollfd { fd: this as usize as c_int, events: libc::POLLIN, revents: 0 };
    // SAFETY: the one pointer is to a live value. Not `poll`, which is a place where threads can be
    // cancelled and says so in memory that another thread owns. With signals blocked it cannot
    // fail.
    unsafe {
        libc::syscall(libc::SYS_ppoll, &raw mut poll, 1, null::<c_void>(), null::<c_void>(), 0);
    }
    0
}

/// A small stack for a keeper thread.
#[repr(align(16))]
struct Stack(UnsafeCell<[u8; Stack::SIZE]>);

static FIRST: Stack = Stack::new();
static SECOND: Stack = Stack::new();

// SAFETY: only the one thread that is started on it touches it.
unsafe impl Sync for Stack {}

impl Stack {
    const SIZE: usize = 32 << 10;

    const fn new() -> Self {
        Stack(UnsafeCell::new([0; Stack::SIZE]))
    }

    /// The initial stack pointer; the stack grows downwards.
    fn top(&self) -> *mut c_void {
        // SAFETY: the end of the array that it points into.
        unsafe { self.0.get().cast::<u8>().add(Stack::SIZE).cast() }
    }
}
