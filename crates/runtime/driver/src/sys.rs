//! Calls into the C library that no safe crate covers.
//!
//! The invariant of this module: every pointer handed to the C library points to a live, properly
//! aligned value of the type it expects, which it fills before returning success.

use crate::seccomp;
use machine::CpuTime;
use rustix::net::{AddressFamily, sockopt};
use rustix::process::{Pid, Resource, Rlimit, getrlimit, setrlimit};
use std::fs::File;
use std::io;
use std::mem::MaybeUninit;
use std::os::fd::{AsRawFd, BorrowedFd, RawFd};

/// CPU time of the whole process.
pub(crate) fn process_time() -> CpuTime {
    usage(libc::RUSAGE_SELF)
}

/// CPU time of the calling thread.
pub(crate) fn thread_time() -> CpuTime {
    #[cfg(target_os = "linux")]
    let who = libc::RUSAGE_THREAD;
    #[cfg(not(target_os = "linux"))]
    let who = libc::RUSAGE_SELF;
    usage(who)
}

fn usage(who: libc::c_int) -> CpuTime {
    let mut usage = MaybeUninit::<libc::rusage>::zeroed();
    // SAFETY: see the module's invariant; a zeroed `rusage` is a valid one in any case.
    let usage = unsafe {
        libc::getrusage(who, usage.as_mut_ptr());
        usage.assume_init()
    };
    let micros = |t: libc::timeval| t.tv_sec as u64 * 1_000_000 + t.tv_usec as u64;
    CpuTime { user_us: micros(usage.ru_utime), system_us: micros(usage.ru_stime) }
}

/// Sets SCHED_BATCH, if permitted, so that the calling thread does not preempt others on wake-up.
pub(crate) fn schedule_as_batch() {
    let param = libc::sched_param { sched_priority: 0 };
    // SAFETY: see the module's invariant; 0 is the calling thread.
    unsafe { libc::sched_setscheduler(0, libc::SCHED_BATCH, &raw const param) };
}

/// Ignores SIGHUP.
pub(crate) fn ignore_hangup() {
    // SAFETY: no pointer is passed, and no installed handler is replaced.
    unsafe { libc::signal(libc::SIGHUP, libc::SIG_IGN) };
}

/// Shuts down all sockets of this process. Exiting does so only after freeing memory, during which
/// peers would wait for replies.
pub fn shutdown_sockets() {
    for file in open_descriptors() {
        // SAFETY: no pointer is handed over, and a file that is no socket refuses.
        unsafe {
            // Inherited descriptors lack FD_CLOEXEC and may be in use by other processes.
            if libc::fcntl(file, libc::F_GETFD) & libc::FD_CLOEXEC == libc::FD_CLOEXEC {
                libc::shutdown(file, libc::SHUT_RDWR);
            }
        }
    }
}

/// The descriptors in the calling thread's table.
fn open_descriptors() -> impl Iterator<Item = i32> {
    let files = std::fs::read_dir("/proc/thread-self/fd").into_iter().flatten().flatten();
    files.filter_map(|file| file.file_name().to_str()?.parse().ok())
}

/// Gives the calling thread a private descriptor table without TCP sockets, if permitted. A copy
/// of another driver's socket would stay open after that driver has closed it.
pub(crate) fn unshare_fd_table() {
    #[cfg(target_os = "linux")]
    // SAFETY: no pointer is handed over, and no other thread uses files that this one opens.
    if seccomp::own_files() && unsafe { libc::unshare(libc::CLONE_FILES) } == 0 {
        leave_signals_to_other_threads();
        for file in open_descriptors().filter(|file| *file > 2) {
            // SAFETY: the table is private, and this thread uses no TCP socket.
            unsafe {
                let domain = sockopt::socket_domain(BorrowedFd::borrow_raw(file));
                if matches!(domain, Ok(AddressFamily::INET | AddressFamily::INET6)) {
                    libc::close(file);
                }
            }
        }
    }
}

/// A signal handler writes to a socket, which a private descriptor table may lack. The signals of a
/// crash stay unblocked, because only the thread that has crashed can report them.
#[cfg(target_os = "linux")]
fn leave_signals_to_other_threads() {
    let mut set = MaybeUninit::<libc::sigset_t>::uninit();
    // SAFETY: `sigfillset` initializes the set.
    unsafe {
        libc::sigfillset(set.as_mut_ptr());
        for signal in [libc::SIGSEGV, libc::SIGBUS, libc::SIGFPE, libc::SIGILL, libc::SIGABRT] {
            libc::sigdelset(set.as_mut_ptr(), signal);
        }
        libc::pthread_sigmask(libc::SIG_BLOCK, set.as_ptr(), std::ptr::null_mut());
    }
}

/// Starts writeback of a file without waiting for it.
pub(crate) fn start_writeback(file: &File) {
    // SAFETY: the descriptor is open; no pointer is handed over.
    #[cfg(target_os = "linux")]
    unsafe {
        libc::sync_file_range(file.as_raw_fd(), 0, 0, libc::SYNC_FILE_RANGE_WRITE)
    };
}

/// Returns a child that has exited, without reaping it.
pub(crate) fn exited_child() -> Option<Pid> {
    let mut info = MaybeUninit::<libc::siginfo_t>::zeroed();
    let options = libc::WEXITED | libc::WNOHANG | libc::WNOWAIT;
    // SAFETY: see the module's invariant; without such a child the PID in `info` stays zero.
    let pid = unsafe {
        libc::waitid(libc::P_ALL, 0, info.as_mut_ptr(), options);
        info.assume_init().si_pid()
    };
    Pid::from_raw(pid)
}

/// A civil date in local time.
pub(crate) struct LocalTime {
    pub(crate) year: i32,
    /// From 0.
    pub(crate) month: usize,
    pub(crate) day: i32,
    pub(crate) hour: i32,
    pub(crate) minute: i32,
    pub(crate) second: i32,
    /// Minutes ahead of UTC.
    pub(crate) offset_minutes: i32,
}

/// Converts Unix time to local time.
pub(crate) fn local_time(seconds: i64) -> LocalTime {
    let seconds = seconds as libc::time_t;
    let mut tm = MaybeUninit::<libc::tm>::zeroed();
    // SAFETY: see the module's invariant; a zeroed `tm` is a valid one in any case.
    let tm = unsafe {
        libc::localtime_r(&raw const seconds, tm.as_mut_ptr());
        tm.assume_init()
    };
    LocalTime {
        year: tm.tm_year + 1900,
        month: tm.tm_mon.clamp(0, 11) as usize,
        day: tm.tm_mday,
        hour: tm.tm_hour,
        minute: tm.tm_min,
        second: tm.tm_sec,
        offset_minutes: (tm.tm_gmtoff / 60) as i32,
    }
}

/// Whether the peer has closed or reset this socket, although there may be unread input.
pub(crate) fn is_closed_by_peer(fd: RawFd) -> bool {
    #[cfg(target_os = "linux")]
    let events = libc::POLLRDHUP;
    #[cfg(not(target_os = "linux"))]
    let events = 0;
    // SAFETY: the pointer is to one live value.
    unsafe { libc::poll(&mut libc::pollfd { fd, events, revents: 0 }, 1, 0) > 0 }
}

/// Whether this is a TCP socket with output that the kernel has not transmitted yet.
pub(crate) fn has_unsent_output(fd: RawFd) -> bool {
    /// From Linux's `sockios.h`.
    const SIOCOUTQNSD: u16 = 0x894B;
    let mut bytes: libc::c_int = 0;
    // SAFETY: on Linux, this request writes one int, and the pointer is to a live one.
    cfg!(target_os = "linux")
        && unsafe { libc::ioctl(fd, SIOCOUTQNSD.into(), &raw mut bytes) } == 0
        && bytes > 0
}

/// Whether this is a TCP socket with output that its peer has not acknowledged yet.
pub(crate) fn has_unacknowledged_output(fd: RawFd) -> bool {
    let mut bytes: libc::c_int = 0;
    // SAFETY: on Linux, this request writes one int, and the pointer is to a live one.
    cfg!(target_os = "linux")
        && unsafe { libc::ioctl(fd, libc::TIOCOUTQ, &raw mut bytes) } == 0
        && bytes > 0
}

/// For how long the peer of a TCP socket has acknowledged nothing, if it has left several
/// retransmissions or probes unanswered.
pub(crate) fn time_without_acknowledgement(fd: RawFd) -> Option<machine::Span> {
    // SAFETY: the struct has only integers.
    let mut info: libc::tcp_info = unsafe { std::mem::zeroed() };
    let (into, mut len) = ((&raw mut info).cast(), size_of_val(&info) as libc::socklen_t);
    // SAFETY: the call writes at most `len` bytes, and both pointers are to live values.
    let status =
        unsafe { libc::getsockopt(fd, libc::IPPROTO_TCP, libc::TCP_INFO, into, &raw mut len) };
    let is_unanswered = status == 0 && info.tcpi_retransmits.max(info.tcpi_probes) >= 2;
    is_unanswered.then(|| machine::Span::millis(info.tcpi_last_ack_recv.into()))
}

/// File descriptors reserved for uses other than clients, as in Redis.
pub const SPARE_FILES: u64 = 32;

/// How far [`raise_open_files`] can go.
pub fn max_open_files() -> u64 {
    let limit = getrlimit(Resource::Nofile);
    let (Some(_), Some(maximum)) = (limit.current, limit.maximum) else { return u64::MAX };
    // A process that may raise the hard limit by one may raise it to the system maximum.
    match setrlimit(Resource::Nofile, Rlimit { maximum: Some(maximum + 1), ..limit }) {
        Ok(()) => std::fs::read_to_string("/proc/sys/fs/nr_open")
            .ok()
            .and_then(|text| text.trim().parse().ok())
            .unwrap_or(maximum),
        Err(_) => maximum,
    }
}

/// Raises the open-file limit to `wanted`, or as far as allowed. Returns the resulting limit.
pub fn raise_open_files(wanted: u64) -> io::Result<u64> {
    let limit = getrlimit(Resource::Nofile);
    let Some(current) = limit.current else { return Ok(u64::MAX) };
    if current >= wanted {
        return Ok(current);
    }
    let maximum = Some(limit.maximum.unwrap_or(u64::MAX).max(wanted));
    if setrlimit(Resource::Nofile, Rlimit { current: Some(wanted), maximum }).is_ok() {
        return Ok(wanted);
    }
    // Unprivileged: raise it up to the hard limit.
    let reachable = limit.maximum.map_or(wanted, |m| m.min(wanted));
    setrlimit(Resource::Nofile, Rlimit { current: Some(reachable), maximum: limit.maximum })?;
    Ok(reachable)
}

/// Grows the descriptor table to `count` entries now. Otherwise the kernel doubles it during an
/// accept and waits until no thread uses the old table, which takes up to tens of milliseconds.
/// Call it before starting other threads.
pub fn preallocate_fd_table(count: u64) -> io::Result<()> {
    let last = count.clamp(1, MAX_PREALLOCATED_FDS) - 1;
    let some = File::open("/dev/null")?;
    // The table never shrinks.
    drop(rustix::io::fcntl_dupfd_cloexec(&some, last as i32)?);
    Ok(())
}

/// Upper limit for preallocation; a table of this size takes 8 MiB.
const MAX_PREALLOCATED_FDS: u64 = 1 << 20;

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[test]
    fn the_table_of_files_is_as_large_as_asked() {
        let size = || {
            let status = std::fs::read_to_string("/proc/self/status").expect("a status");
            let line = status.lines().find_map(|line| line.strip_prefix("FDSize:"));
            line.and_then(|size| size.trim().parse::<u64>().ok()).expect("a size")
        };
        let wanted = size() * 2 + 1;
        raise_open_files(wanted).expect("a limit");
        preallocate_fd_table(wanted).expect("room");
        assert!(size() >= wanted);
    }
}
