//! CPU affinity for measurements: the server has core 0, the load generator core 1.
//!
//! A child inherits the affinity of the thread that starts it, so a server is started by a thread
//! that has moved to the server's core for that moment.

use anyhow::{Context, Result, bail};
use rustix::thread::{CpuSet, Pid, sched_getaffinity, sched_setaffinity};

const SERVER: usize = 0;
const GENERATOR: usize = 1;

/// Fails unless this process may use both cores.
pub fn check() -> Result<()> {
    let allowed = sched_getaffinity(None).context("reading the CPU affinity")?;
    if !allowed.is_set(SERVER) || !allowed.is_set(GENERATOR) {
        bail!("the benchmark needs cores {SERVER} and {GENERATOR} to itself");
    }
    Ok(())
}

/// Runs `start` on the server's core, so that what it starts stays there, then moves this thread
/// to the generator's.
pub fn on_server_core<T>(start: impl FnOnce() -> Result<T>) -> Result<T> {
    move_to(SERVER)?;
    let result = start();
    move_to(GENERATOR)?;
    result
}

/// Like [`on_server_core`], for servers that may use every core.
pub fn on_all_cores<T>(start: impl FnOnce() -> Result<T>) -> Result<T> {
    let mut all = CpuSet::new();
    for core in 0..CpuSet::MAX_CPU {
        all.set(core);
    }
    sched_setaffinity(None, &all).context("allowing all cores")?;
    let result = start();
    move_to(GENERATOR)?;
    result
}

/// Moves all threads of a running process to the generator's core.
pub fn move_off_server_core(pid: u32) -> Result<()> {
    for task in std::fs::read_dir(format!("/proc/{pid}/task"))? {
        let thread = Pid::from_raw(task?.file_name().to_string_lossy().parse()?);
        sched_setaffinity(thread, &only(GENERATOR)).context("moving a thread")?;
    }
    Ok(())
}

fn move_to(core: usize) -> Result<()> {
    sched_setaffinity(None, &only(core)).with_context(|| format!("moving to core {core}"))
}

fn only(core: usize) -> CpuSet {
    let mut set = CpuSet::new();
    set.set(core);
    set
}
