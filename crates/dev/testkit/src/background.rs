//! Work on other threads, such as a load that runs for as long as a measurement or a fault takes.

use anyhow::{Result, anyhow};
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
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
        let stop_load = SetOnDrop(&stop);
        let worked = work();
        drop(stop_load);
        Ok((load.join().map_err(|_| anyhow!("the load generator panicked"))??, worked?))
    })
}

/// Sets a flag when it is dropped, so that the threads of a scope also end if the test panics.
pub struct SetOnDrop<'a>(pub &'a AtomicBool);

impl Drop for SetOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, SeqCst);
    }
}

/// Runs `work` for each item on a thread of its own, and returns the results in the same order.
pub fn in_parallel<I: Send, T: Send>(
    items: impl IntoIterator<Item = I>,
    work: impl Fn(I) -> Result<T> + Sync,
) -> Result<Vec<T>> {
    thread::scope(|scope| {
        let threads: Vec<_> = items.into_iter().map(|item| scope.spawn(|| work(item))).collect();
        let results = threads.into_iter().map(|thread| thread.join());
        results.map(|result| result.map_err(|_| anyhow!("a thread panicked"))?).collect()
    })
}
