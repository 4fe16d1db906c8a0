//! The record of what [`Writers`](crate::Writers) have written.

use crate::connection::Connection;
use crate::try_wait_until;
use anyhow::{Context, Error, Result, ensure};
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Mutex, MutexGuard, PoisonError, RwLock};
use std::time::{Duration, Instant};

/// Of the writes within this time, only the first and the last keep their time. That bounds the
/// memory of clients that have no pause, and leaves every longer gap exact.
const RESOLUTION: Duration = Duration::from_millis(1);

/// The acknowledged and the failed writes of all clients.
pub struct WriteHistory {
    record: Mutex<Record>,
    /// A client holds the read lock during each write.
    is_paused: RwLock<bool>,
}

#[derive(Default)]
struct Record {
    clients: Vec<Acknowledgements>,
    /// The new keys, in the order of their acknowledgement.
    keys: Vec<String>,
    /// The last value of each counter.
    counters: BTreeMap<String, u64>,
    lost_increments: u64,
    failures: Failures,
}

#[derive(Clone, Default)]
struct Acknowledgements {
    count: usize,
    times: Vec<Instant>,
}

/// Why a write was not acknowledged.
pub(crate) enum Failure {
    Connect(Error),
    Disconnect(Error),
    ErrorReply(String),
}

/// How many writes have failed, by cause.
#[derive(Clone, Default, Debug)]
pub struct Failures {
    /// The client could not connect.
    pub connects: usize,
    /// The connection ended or timed out before the reply.
    pub disconnects: usize,
    /// The server replied with an error.
    pub error_replies: usize,
    /// The message of the last failure.
    pub last: String,
}

impl Failures {
    /// The failures of all causes.
    pub fn total(&self) -> usize {
        self.connects + self.disconnects + self.error_replies
    }
}

/// Controlling the clients.
impl WriteHistory {
    /// Waits until each client has this many more acknowledged writes.
    pub fn wait_for_writes(&self, more: usize) -> Result<()> {
        let counts = || Vec::from_iter(self.record().clients.iter().map(|client| client.count));
        let before = counts();
        try_wait_until("the clients write", || {
            Ok(counts().iter().zip(&before).all(|(count, before)| *count >= before + more))
        })
        .with_context(|| format!("{:?}", self.failures()))
    }

    /// Pauses the clients, and waits for the writes that are under way.
    pub fn pause(&self) {
        *self.is_paused.write().unwrap_or_else(PoisonError::into_inner) = true;
    }

    /// Ends a pause.
    pub fn resume(&self) {
        *self.is_paused.write().unwrap_or_else(PoisonError::into_inner) = false;
    }
}

/// Counts and times.
impl WriteHistory {
    /// How many writes were acknowledged.
    pub fn count(&self) -> usize {
        self.record().clients.iter().map(|client| client.count).sum()
    }

    /// The writes that were not acknowledged.
    pub fn failures(&self) -> Failures {
        self.record().failures.clone()
    }

    /// When the last write was acknowledged.
    pub fn last_write(&self) -> Option<Instant> {
        self.record().clients.iter().filter_map(|client| client.times.last().copied()).max()
    }

    /// Whether any write was acknowledged in this period.
    pub fn has_write_in(&self, period: Range<Instant>) -> bool {
        let record = self.record();
        record.clients.iter().flat_map(|client| &client.times).any(|time| period.contains(time))
    }

    /// For each client, the gaps between its acknowledged writes and the ends of this period.
    pub fn gaps(&self, period: Range<Instant>) -> Vec<Vec<Duration>> {
        let gaps = |client: &Acknowledgements| {
            let mut times = vec![period.start];
            times.extend(client.times.iter().filter(|time| period.contains(*time)));
            times.push(period.end);
            times.windows(2).map(|pair| pair[1] - pair[0]).collect()
        };
        self.record().clients.iter().map(gaps).collect()
    }

    /// The longest time in this period for which a client had no acknowledged write.
    pub fn longest_outage(&self, period: Range<Instant>) -> Duration {
        self.gaps(period).into_iter().flatten().max().unwrap_or_default()
    }
}

/// Keys and counters.
impl WriteHistory {
    /// The new keys that were acknowledged, in that order.
    pub fn keys(&self) -> Vec<String> {
        self.record().keys.clone()
    }

    /// Removes all but the first `count` of [`WriteHistory::keys`], and returns the removed keys.
    pub fn split_off_keys(&self, count: usize) -> Vec<String> {
        self.record().keys.split_off(count)
    }

    /// How many of [`WriteHistory::keys`] the primary lacks.
    pub fn count_lost(&self, primary: &mut Connection) -> Result<usize> {
        let keys = self.keys();
        ensure!(!keys.is_empty(), "no write was acknowledged");
        primary.count_missing(&keys)
    }

    /// The last acknowledged value of a counter, or 0.
    pub fn counter(&self, key: &str) -> u64 {
        self.record().counters.get(key).copied().unwrap_or_default()
    }

    /// Fails if a reply to INCR has shown that an acknowledged increment is lost.
    pub fn check_increments(&self) -> Result<()> {
        let lost = self.record().lost_increments;
        ensure!(lost == 0, "{lost} acknowledged increments are lost");
        Ok(())
    }
}

/// The side of the clients.
impl WriteHistory {
    pub(crate) fn new(clients: usize) -> Self {
        let clients = vec![Acknowledgements::default(); clients];
        let record = Mutex::new(Record { clients, ..Record::default() });
        Self { record, is_paused: RwLock::new(false) }
    }

    pub(crate) fn unless_paused<T>(&self, write: impl FnOnce() -> T) -> Option<T> {
        let is_paused = self.is_paused.read().unwrap_or_else(PoisonError::into_inner);
        (!*is_paused).then(write)
    }

    pub(crate) fn record_key(&self, client: usize, key: String) {
        let mut record = self.record();
        record.keys.push(key);
        record.clients[client].push(Instant::now());
    }

    pub(crate) fn record_increment(&self, client: usize, counter: &str, value: u64) {
        let mut record = self.record();
        // A counter may grow by more than one, since a write without a reply may have run.
        let least = record.counters.insert(counter.into(), value).unwrap_or_default() + 1;
        record.lost_increments += least.saturating_sub(value);
        record.clients[client].push(Instant::now());
    }

    pub(crate) fn record_failure(&self, failure: Failure) {
        let failures = &mut self.record().failures;
        let (count, message) = match failure {
            Failure::Connect(error) => (&mut failures.connects, format!("{error:#}")),
            Failure::Disconnect(error) => (&mut failures.disconnects, format!("{error:#}")),
            Failure::ErrorReply(reply) => (&mut failures.error_replies, reply),
        };
        *count += 1;
        failures.last = message;
    }

    fn record(&self) -> MutexGuard<'_, Record> {
        self.record.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Acknowledgements {
    fn push(&mut self, time: Instant) {
        self.count += 1;
        match &mut self.times[..] {
            [.., first, last] if time - *first < RESOLUTION => *last = time,
            _ => self.times.push(time),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn history_of(clients: &[&[Instant]]) -> WriteHistory {
        let history = WriteHistory::new(clients.len());
        for (client, times) in clients.iter().enumerate() {
            for time in *times {
                history.record().clients[client].push(*time);
            }
        }
        history
    }

    #[test]
    fn an_outage_is_that_of_the_worst_client_and_may_last_until_the_end() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let history = history_of(&[&[1, 2, 3, 4, 5].map(at), &[1, 4, 5].map(at)]);
        assert_eq!(history.longest_outage(at(0)..at(6)).as_secs(), 3);
        assert_eq!(history.longest_outage(at(4)..at(9)).as_secs(), 4);
        assert!(history.has_write_in(at(5)..at(6)) && !history.has_write_in(at(6)..at(9)));
    }

    #[test]
    fn rapid_writes_are_all_counted_and_leave_an_outage_exact() {
        let start = Instant::now();
        let at = |micros| start + Duration::from_micros(micros);
        let history = history_of(&[&[0, 10, 20, 30, 5030, 5040, 5050].map(at)]);
        assert_eq!(history.longest_outage(at(0)..at(6000)).as_micros(), 5000);
        assert_eq!((history.count(), history.last_write()), (7, Some(at(5050))));
    }

    #[test]
    fn a_counter_may_skip_a_value_but_not_repeat_one() {
        let history = WriteHistory::new(1);
        for value in [1, 2, 4] {
            history.record_increment(0, "count", value);
        }
        assert!(history.check_increments().is_ok());
        history.record_increment(0, "count", 4);
        assert!(history.check_increments().is_err());
    }
}
