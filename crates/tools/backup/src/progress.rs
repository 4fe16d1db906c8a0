//! Works on several shards at once, under one progress bar.

use super::Result;
use client::table::bar;
use std::io::{self, IsTerminal};
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::thread;
use std::time::{Duration, Instant};

/// How many shards are worked on at a time. Each holds a part of an upload in memory.
const THREADS: usize = 4;
const FRAME: Duration = Duration::from_millis(100);

pub(super) struct Progress {
    title: &'static str,
    total: u64,
    done: AtomicU64,
}

impl Progress {
    /// `total` is the expected number of keys.
    pub(super) fn new(title: &'static str, total: u64) -> Self {
        Progress { title, total, done: AtomicU64::new(0) }
    }

    pub(super) fn add(&self, keys: u64) {
        self.done.fetch_add(keys, Relaxed);
    }

    /// Returns the results in the order of `items`. After an error, no further item is begun.
    pub(super) fn each<I: Sync, T: Send>(
        &self,
        items: &[I],
        work: impl Fn(&I) -> Result<T> + Sync,
    ) -> Result<Vec<T>> {
        let next = AtomicUsize::new(0);
        let worker = || {
            let indexes = std::iter::repeat_with(|| next.fetch_add(1, Relaxed));
            let stop = |_: &_| next.store(items.len(), Relaxed);
            let run = |index| Some((index, work(items.get(index)?).inspect_err(stop)));
            indexes.map_while(run).collect::<Vec<_>>()
        };
        let mut results: Vec<_> = thread::scope(|scope| {
            let threads: Vec<_> =
                (0..THREADS.min(items.len())).map(|_| scope.spawn(worker)).collect();
            self.draw_until(|| threads.iter().all(|thread| thread.is_finished()));
            threads
                .into_iter()
                .flat_map(|thread| thread.join().expect("a panic ends the process"))
                .collect()
        });
        results.sort_by_key(|(index, _)| *index);
        results.into_iter().map(|(_, result)| result).collect()
    }

    fn draw_until(&self, is_finished: impl Fn() -> bool) {
        if !io::stderr().is_terminal() {
            return;
        }
        let (began, Progress { title, total, .. }) = (Instant::now(), self);
        while !is_finished() {
            let done = self.done.load(Relaxed);
            let rate = done as f64 / began.elapsed().as_secs_f64().max(0.001);
            let bar = bar(done as usize, *total as usize);
            eprint!("\r{title} {bar} {done}/{total} keys, {rate:.0} keys/s\x1b[K");
            thread::sleep(FRAME);
        }
        eprint!("\r\x1b[K");
    }
}
