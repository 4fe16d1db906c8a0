//! Keeps background threads from delaying the event loop.
//!
//! With few CPUs, a CPU-bound thread preempts the event loop, and a tick-based scheduler switches
//! back only milliseconds later.

use crate::clock::monotonic;
use crate::seccomp;
use crate::sys::schedule_as_batch;
use machine::{Instant, Span};
use rustix::thread::{Pid, gettid, sched_getcpu, set_current_timer_slack};
use std::fs;
use std::num::NonZeroU64;
use std::thread;
use std::time::Duration;

/// Lowers the calling thread's priority, if permitted: it can wait for milliseconds, and the event
/// loop cannot.
pub(crate) fn lower_priority(nice: i32) {
    if seccomp::scheduling() {
        // On Linux "this process" means the calling thread here.
        let _ = rustix::process::setpriority_process(None, nice);
        schedule_as_batch();
    }
    reduce_timer_slack();
}

/// Reduces the calling thread's timer slack so that short sleeps stay short.
pub(crate) fn reduce_timer_slack() {
    let _ = set_current_timer_slack(NonZeroU64::new(1));
}

/// Sleeps for `micros` microseconds to let other threads run.
pub(crate) fn sleep_micros(micros: u64) {
    thread::sleep(Duration::from_micros(micros));
}

/// Throttles a CPU-bound thread: one short sleep after each [`Throttle::STRETCH`].
pub(crate) struct Throttle {
    since: Instant,
}

impl Throttle {
    /// The longest that the thread delays the event loop.
    const STRETCH: Span = Span::micros(200);

    /// Starts the first stretch.
    pub(crate) fn new() -> Self {
        Throttle { since: monotonic() }
    }

    /// Sleeps if a pause is due. Yielding instead would forfeit the thread's CPU share.
    pub(crate) fn pause(&mut self) {
        if monotonic().since(self.since) > Self::STRETCH {
            sleep_micros(10);
            self.since = monotonic();
        }
    }
}

/// Identifies the event-loop thread.
#[derive(Clone, Copy)]
pub(crate) struct EventLoopThread(Pid);

impl EventLoopThread {
    /// The calling thread.
    pub(crate) fn current() -> Self {
        EventLoopThread(gettid())
    }

    /// Whether that is the calling thread.
    pub(crate) fn is_current(self) -> bool {
        self.0 == gettid()
    }

    /// Whether the event loop is runnable and waiting for the caller's CPU.
    pub(crate) fn waits_for_this_cpu(self) -> bool {
        let path = format!("/proc/self/task/{}/stat", self.0);
        let Ok(stat) = fs::read_to_string(path) else { return false };
        runnable_on(&stat) == Some(sched_getcpu())
    }
}

/// Parses `/proc/pid/stat` (proc(5)) and returns the CPU of a runnable thread.
fn runnable_on(stat: &str) -> Option<usize> {
    // The name, in brackets, may hold anything.
    let (_, fields) = stat.rsplit_once(") ")?;
    let mut fields = fields.split(' ');
    let (state, processor) = (fields.next()?, fields.nth(35)?);
    if state == "R" { processor.parse().ok() } else { None }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_running_thread_is_distinguished_from_a_sleeping_one() {
        // The 39th field is the processor.
        let stat = |state: &str| {
            let between = vec!["7"; 35].join(" ");
            format!("12 (a) R 5) {state} {between} 3 0 0\n")
        };
        assert_eq!(runnable_on(&stat("R")), Some(3));
        assert_eq!(runnable_on(&stat("S")), None);
        assert_eq!(runnable_on("12 (a"), None);
        // The calling thread runs, here.
        let own = format!("/proc/self/task/{}/stat", gettid());
        assert!(runnable_on(&fs::read_to_string(own).unwrap()).is_some());
    }
}
