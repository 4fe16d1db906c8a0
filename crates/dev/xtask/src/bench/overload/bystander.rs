//! The clients that use other keys than the workload, and record their longest wait.

use anyhow::Result;
use std::panic::resume_unwind;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread::{self, sleep};
use std::time::{Duration, Instant};
use testkit::connection::Connection;

const INTERVAL: Duration = Duration::from_millis(10);

/// The longest wait of a reader and of a writer.
pub(super) struct Waits {
    pub(super) read_ms: f64,
    pub(super) write_ms: f64,
}

/// Sends GET and INCR, each on its own connection, while `action` runs.
pub(super) fn during<T>(port: u16, action: impl FnOnce() -> Result<T>) -> Result<(Waits, T)> {
    let is_over = &AtomicBool::new(false);
    let (reader, writer) = (Connection::open(port)?, Connection::open(port)?);
    thread::scope(|scope| {
        let reads = scope.spawn(move || repeat(reader, "GET bystander:read", is_over));
        let writes = scope.spawn(move || repeat(writer, "INCR bystander:write", is_over));
        let result = action();
        is_over.store(true, Relaxed);
        let [read_ms, write_ms] = [reads, writes]
            .map(|thread| thread.join().unwrap_or_else(|panic| resume_unwind(panic)));
        let result = result?;
        Ok((Waits { read_ms: read_ms?, write_ms: write_ms? }, result))
    })
}

/// Returns the longest wait in milliseconds. An error reply is a failure.
fn repeat(mut connection: Connection, request: &str, is_over: &AtomicBool) -> Result<f64> {
    let mut longest = Duration::ZERO;
    while !is_over.load(Relaxed) {
        let sent = Instant::now();
        connection.query(request)?;
        longest = longest.max(sent.elapsed());
        sleep(INTERVAL);
    }
    Ok(longest.as_secs_f64() * 1000.0)
}
