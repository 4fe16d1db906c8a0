//! A load that runs for as long as a measurement or a fault takes.

use anyhow::{Result, anyhow};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread;

/// Runs `load` on another thread during `work`, and returns both results. `load` must end once its
/// flag is set.
pub fn with_load<L: Send, W>(
    load: impl FnOnce(&AtomicBool) -> Result<L> + Send,
    work: impl FnOnce() -> Result<W>,
) -> Result<(L, W)> {
    let stop = AtomicBool::new(false);
    thread::scope(|scope| {
        let load = scope.spawn(|| load(&stop));
        let worked = work();
        stop.store(true, Relaxed);
        Ok((load.join().map_err(|_| anyhow!("the load generator panicked"))??, worked?))
    })
}
