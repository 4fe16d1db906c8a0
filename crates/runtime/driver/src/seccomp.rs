//! Probes which system calls a seccomp filter allows.
//!
//! A service may run under a filter that kills it on an unlisted call, as Debian's
//! redis-server.service does. Optional calls are therefore tried in a child process first.
//!
//! Invariant: the child is a copy of the calling thread only. It does not allocate or lock, and
//! exits with `_exit`.

use std::fs;
use std::sync::OnceLock;

/// Whether threads may change their scheduling policy and priority.
pub(crate) fn scheduling() -> bool {
    static ALLOWED: OnceLock<bool> = OnceLock::new();
    *ALLOWED.get_or_init(|| {
        is_allowed(|| {
            let param = libc::sched_param { sched_priority: 0 };
            // SAFETY: the one pointer is to a live value, and only this process is meant.
            unsafe {
                libc::setpriority(libc::PRIO_PROCESS, 0, 10);
                libc::sched_setscheduler(0, libc::SCHED_BATCH, &raw const param);
            }
        })
    })
}

/// Whether a thread may unshare its descriptor table.
pub(crate) fn own_files() -> bool {
    static ALLOWED: OnceLock<bool> = OnceLock::new();
    *ALLOWED.get_or_init(|| {
        is_allowed(|| {
            // SAFETY: no pointer is handed over.
            unsafe { libc::unshare(libc::CLONE_FILES) };
        })
    })
}

/// Whether the calls of the [keeper](crate::memory_keeper) are allowed.
pub(crate) fn keeping() -> bool {
    is_allowed(|| {
        // SAFETY: no pointer is handed over, and no file has such a number.
        unsafe {
            libc::syscall(libc::SYS_pidfd_open, libc::getpid(), 0);
            libc::syscall(libc::SYS_close_range, u32::MAX, u32::MAX, 0);
        }
    })
}

/// Whether `calls` can run without the process being killed.
fn is_allowed(calls: impl Fn()) -> bool {
    if !is_filtered(&fs::read_to_string("/proc/self/status").unwrap_or_default()) {
        return true;
    }
    // SAFETY: see the module's invariant. Without flags the child has memory of its own, and it
    // sends no signal at its end; the last flag waits for such children.
    unsafe {
        let child = libc::syscall(libc::SYS_clone, 0, 0, 0, 0, 0) as libc::pid_t;
        if child == 0 {
            // Being killed must not produce a core dump.
            libc::prctl(libc::PR_SET_DUMPABLE, 0);
            calls();
            libc::_exit(0);
        }
        let mut status = 0;
        while libc::waitpid(child, &raw mut status, libc::__WALL) < 0 {
            if std::io::Error::last_os_error().kind() != std::io::ErrorKind::Interrupted {
                return false;
            }
        }
        libc::WIFEXITED(status)
    }
}

/// Whether calls are filtered; the format is that of proc(5), `/proc/pid/status`.
fn is_filtered(status: &str) -> bool {
    status.lines().any(|line| line.split_whitespace().eq(["Seccomp:", "2"]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_filter_is_detected_from_the_process_status() {
        assert!(is_filtered("Name:\ta\nSeccomp:\t2\nSeccomp_filters:\t1\n"));
        assert!(!is_filtered("Name:\ta\nSeccomp:\t0\nSeccomp_filters:\t2\n"));
    }
}
