//! The time in the log and the manifests, in Unix milliseconds.
//!
//! It is the system's time, unless that has been set back or is behind the log. It then keeps
//! advancing from where it was, so that writes keep their order and every age keeps growing.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant, SystemTime};

/// An instant, and the time since 1970 that it has.
static ANCHOR: Mutex<Option<(Instant, Duration)>> = Mutex::new(None);

fn anchor() -> MutexGuard<'static, Option<(Instant, Duration)>> {
    ANCHOR.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Never decreases, except by [`reset`].
pub(crate) fn now() -> u64 {
    at_least(since_1970())
}

/// Makes [`now`] continue from this time, if it is later.
pub(super) fn advance_to(time: u64) {
    at_least(Duration::from_millis(time));
}

fn at_least(minimum: Duration) -> u64 {
    let (mut anchor, instant) = (anchor(), Instant::now());
    let time = match anchor.map(|(then, time)| time + (instant - then)) {
        Some(time) if time >= minimum => time,
        _ => anchor.insert((instant, minimum)).1,
    };
    time.as_millis() as u64
}

/// The system's time.
pub(super) fn system() -> u64 {
    since_1970().as_millis() as u64
}

fn since_1970() -> Duration {
    // An earlier time is one that has been set back.
    SystemTime::UNIX_EPOCH.elapsed().unwrap_or(Duration::ZERO)
}

/// How far [`now`] is ahead of the system's time.
pub(super) fn ahead() -> u64 {
    now().saturating_sub(system())
}

/// Returns to the system's time, and returns the size of that step.
pub(super) fn reset() -> u64 {
    let step = ahead();
    *anchor() = None;
    step
}
