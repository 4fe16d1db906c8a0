//! Clients that write continuously during a fault, and the record of their acknowledged writes.
//!
//! Each write creates a new key, so a missing key is a lost write.

use crate::connection::Connection;
use crate::{try_wait_until, with_load};
use anyhow::{Result, ensure};
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

/// How the clients write.
pub struct Writers<'a> {
    /// The number of concurrent clients.
    pub count: usize,
    /// The pause after each write, and after each failure.
    pub pause: Duration,
    /// A client reconnects after this time, like a short-lived program, and after each failure.
    pub reconnect_after: Duration,
    /// Opens a connection to the primary.
    pub connect: &'a (dyn Fn() -> Result<Connection> + Sync),
}

/// The acknowledged writes of each client.
pub struct WriteHistory(Mutex<Vec<Vec<Write>>>);

struct Write {
    key: String,
    acknowledged: Instant,
}

impl Writers<'_> {
    /// Writes while `action` runs. Returns the history, and the result of `action`.
    pub fn during<T>(
        &self,
        action: impl FnOnce(&WriteHistory) -> Result<T>,
    ) -> Result<(WriteHistory, T)> {
        let history = WriteHistory(Mutex::new((0..self.count).map(|_| Vec::new()).collect()));
        let load = |stop: &AtomicBool| {
            thread::scope(|scope| {
                for client in 0..self.count {
                    let history = &history;
                    scope.spawn(move || self.run_client(client, history, stop));
                }
            });
            Ok(())
        };
        let ((), result) = with_load(load, || action(&history))?;
        Ok((history, result))
    }

    fn run_client(&self, client: usize, history: &WriteHistory, stop: &AtomicBool) {
        let mut connection = None;
        let mut connected = Instant::now();
        for number in (0_u64..).take_while(|_| !stop.load(Relaxed)) {
            if connection.is_none() || connected.elapsed() > self.reconnect_after {
                connection = (self.connect)().ok();
                connected = Instant::now();
            }
            if let Some(open) = &mut connection {
                let key = format!("{client}:{number}");
                if open.expect_ok(&["SET", &key, "1"]).is_ok() {
                    history.clients()[client].push(Write { key, acknowledged: Instant::now() });
                } else {
                    connection = None;
                }
            }
            thread::park_timeout(self.pause);
        }
    }
}

impl WriteHistory {
    /// Waits until each client has this many more acknowledged writes.
    pub fn wait_for_writes(&self, more: usize) -> Result<()> {
        let goals: Vec<usize> = self.clients().iter().map(|writes| writes.len() + more).collect();
        try_wait_until("the clients write", || {
            Ok(self.clients().iter().zip(&goals).all(|(writes, goal)| writes.len() >= *goal))
        })
    }

    /// Whether any write was acknowledged in this period.
    pub fn has_write_in(&self, period: Range<Instant>) -> bool {
        self.clients().iter().flatten().any(|write| period.contains(&write.acknowledged))
    }

    /// The longest time in this period for which a client had no acknowledged write.
    pub fn longest_outage(&self, period: Range<Instant>) -> Duration {
        let mut longest = Duration::ZERO;
        for writes in self.clients().iter() {
            let times = writes.iter().map(|write| write.acknowledged);
            let mut previous = period.start;
            for time in times.filter(|time| period.contains(time)).chain([period.end]) {
                longest = longest.max(time - previous);
                previous = time;
            }
        }
        longest
    }

    /// How many acknowledged writes the primary lacks.
    pub fn count_lost(&self, primary: &mut Connection) -> Result<usize> {
        let clients = self.clients();
        let keys: Vec<&str> = clients.iter().flatten().map(|write| write.key.as_str()).collect();
        ensure!(!keys.is_empty(), "no write was acknowledged");
        primary.count_missing(&keys)
    }

    fn clients(&self) -> MutexGuard<'_, Vec<Vec<Write>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_outage_is_that_of_the_worst_client_and_may_last_until_the_end() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let write = |seconds| Write { key: String::new(), acknowledged: at(seconds) };
        let clients = vec![[1, 2, 3, 4, 5].map(write).into(), [1, 4, 5].map(write).into()];
        let history = WriteHistory(Mutex::new(clients));
        assert_eq!(history.longest_outage(at(0)..at(6)).as_secs(), 3);
        assert_eq!(history.longest_outage(at(4)..at(9)).as_secs(), 4);
        assert!(history.has_write_in(at(5)..at(6)) && !history.has_write_in(at(6)..at(9)));
    }
}
