//! The CPU time of another process, in nanoseconds.
//!
//! `/proc/PID/stat` counts in ticks of 10 ms; `schedstat` is exact, but per thread.

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result};

/// What all threads of this process have used so far. Threads that ended are not counted; servers
/// keep theirs.
pub(crate) fn used_by(pid: u32) -> Result<Duration> {
    let tasks = format!("/proc/{pid}/task");
    let mut nanoseconds = 0;
    for task in fs::read_dir(&tasks).with_context(|| format!("reading {tasks}"))? {
        let path = task?.path().join("schedstat");
        // A thread may end between the listing and the reading.
        let Ok(text) = fs::read_to_string(&path) else { continue };
        let running = text.split_whitespace().next().and_then(|word| word.parse::<u64>().ok());
        nanoseconds += running.with_context(|| format!("{}: {text:?}", path.display()))?;
    }
    Ok(Duration::from_nanos(nanoseconds))
}

/// The time for which the hypervisor has kept this machine's CPUs from running.
pub(crate) fn stolen() -> Result<Duration> {
    let text = fs::read_to_string("/proc/stat").context("reading /proc/stat")?;
    let ticks = text.split_whitespace().nth(8).and_then(|word| word.parse::<u64>().ok());
    Ok(Duration::from_millis(10 * ticks.context("/proc/stat has no steal time")?))
}

/// The one-minute load average.
pub(crate) fn machine_load() -> Result<f64> {
    let text = fs::read_to_string("/proc/loadavg")?;
    Ok(text.split_whitespace().next().context("an empty /proc/loadavg")?.parse()?)
}
