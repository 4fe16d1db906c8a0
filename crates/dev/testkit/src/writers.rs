//! Clients that write continuously during a fault.

use crate::connection::{Address, Connection, text};
use crate::write_history::Failure;
use crate::{ClusterClient, WriteHistory, with_load};
use anyhow::{Result, bail};
use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread;
use std::time::{Duration, Instant};
use wire::value::Value;

/// Keeps a client that has no pause from spinning while it cannot write.
const MIN_IDLE_PAUSE: Duration = Duration::from_millis(1);

type Connect<'a, T> = Box<dyn Fn(T) -> Result<Connection> + Send + Sync + 'a>;

/// How the clients write. By default, one client sets a new key to the key's name without a pause,
/// so a missing key is a lost write. A client reconnects after any failure.
pub struct Writers<'a> {
    count: usize,
    pause: Duration,
    reconnect_after: Duration,
    reconnects_after_error_reply: bool,
    counters: Vec<String>,
    connect: Connect<'a, usize>,
    connect_after_redirect: Connect<'a, Address>,
}

impl<'a> Writers<'a> {
    /// `connect` opens a connection to the primary. It gets the number of the client's earlier
    /// attempts, with which it can try several addresses in turn.
    pub fn new(connect: impl Fn(usize) -> Result<Connection> + Send + Sync + 'a) -> Self {
        Self {
            count: 1,
            pause: Duration::ZERO,
            reconnect_after: Duration::MAX,
            reconnects_after_error_reply: true,
            counters: Vec::new(),
            connect: Box::new(connect),
            connect_after_redirect: Box::new(|address| bail!("a redirect to {}", address.0)),
        }
    }

    /// Runs this many concurrent clients.
    pub fn count(self, count: usize) -> Self {
        Self { count, ..self }
    }

    /// Pauses after each write, and after each failure.
    pub fn pause(self, pause: Duration) -> Self {
        Self { pause, ..self }
    }

    /// Also reconnects after this time, like a short-lived program.
    pub fn reconnect_after(self, reconnect_after: Duration) -> Self {
        Self { reconnect_after, ..self }
    }

    /// Keeps the connection after an error reply, like a client that knows only one address.
    pub fn stay_after_error_reply(self) -> Self {
        Self { reconnects_after_error_reply: false, ..self }
    }

    /// Follows MOVED and ASK with connections that `connect` opens.
    pub fn follow_redirects(
        self,
        connect: impl Fn(Address) -> Result<Connection> + Send + Sync + 'a,
    ) -> Self {
        Self { connect_after_redirect: Box::new(connect), ..self }
    }

    /// Increments these counters instead of setting new keys, so a counter that does not grow has
    /// lost writes. Each counter belongs to one client, and each client needs a counter.
    pub fn increment(self, counters: impl IntoIterator<Item = impl Into<String>>) -> Self {
        Self { counters: counters.into_iter().map(Into::into).collect(), ..self }
    }

    /// Writes while `action` runs. Returns the history, and the result of `action`.
    pub fn during<T>(
        &self,
        action: impl FnOnce(&WriteHistory) -> Result<T>,
    ) -> Result<(WriteHistory, T)> {
        let history = WriteHistory::new(self.count);
        let load = |stop: &AtomicBool| {
            self.run(&history, stop);
            Ok(())
        };
        let ((), result) = with_load(load, || action(&history))?;
        Ok((history, result))
    }

    fn run(&self, history: &WriteHistory, stop: &AtomicBool) {
        thread::scope(|scope| {
            for index in 0..self.count {
                scope.spawn(move || Writer::new(self, index, history).run(stop));
            }
        });
    }
}

impl Writers<'static> {
    /// Writes until the result is dropped.
    pub fn spawn(self) -> RunningWriters {
        let history = Arc::new(WriteHistory::new(self.count));
        let stop = Arc::new(AtomicBool::new(false));
        let running = RunningWriters { history: Arc::clone(&history), stop: Arc::clone(&stop) };
        thread::spawn(move || self.run(&history, &stop));
        running
    }
}

/// The history of clients that write until it is dropped.
pub struct RunningWriters {
    history: Arc<WriteHistory>,
    stop: Arc<AtomicBool>,
}

impl Deref for RunningWriters {
    type Target = WriteHistory;

    fn deref(&self) -> &WriteHistory {
        &self.history
    }
}

impl Drop for RunningWriters {
    fn drop(&mut self) {
        self.stop.store(true, Relaxed);
    }
}

/// One of the clients.
struct Writer<'a> {
    options: &'a Writers<'a>,
    index: usize,
    history: &'a WriteHistory,
    /// The client's own counters. The first is incremented next.
    counters: Vec<&'a str>,
    /// The connection, and when it was opened.
    client: Option<(ClusterClient<'a>, Instant)>,
    connection_attempts: usize,
    sent_keys: u64,
}

impl<'a> Writer<'a> {
    fn new(options: &'a Writers<'a>, index: usize, history: &'a WriteHistory) -> Self {
        let counters = options.counters.iter().skip(index).step_by(options.count);
        let counters = counters.map(String::as_str).collect();
        Self {
            options,
            index,
            history,
            counters,
            client: None,
            connection_attempts: 0,
            sent_keys: 0,
        }
    }

    fn run(mut self, stop: &AtomicBool) {
        let (history, pause) = (self.history, self.options.pause);
        while !stop.load(Relaxed) {
            let has_written = history.unless_paused(|| self.write()) == Some(true);
            thread::park_timeout(if has_written { pause } else { pause.max(MIN_IDLE_PAUSE) });
        }
    }

    /// Records the outcome of one write, and returns whether the write was acknowledged.
    fn write(&mut self) -> bool {
        let result = match self.counters.first() {
            Some(counter) => self.increment(counter),
            None => self.set_new_key(),
        };
        let Err(failure) = result else { return true };
        if self.options.reconnects_after_error_reply || !matches!(failure, Failure::ErrorReply(_)) {
            self.client = None;
        }
        self.history.record_failure(failure);
        false
    }

    fn increment(&mut self, counter: &str) -> Result<(), Failure> {
        let reply = self.call(&format!("INCR {counter}"))?;
        let Value::Integer(value) = reply else { return Err(Failure::ErrorReply(text(&reply))) };
        self.history.record_increment(self.index, counter, value as u64);
        self.counters.rotate_left(1);
        Ok(())
    }

    fn set_new_key(&mut self) -> Result<(), Failure> {
        // A write that has failed may still have run, so no key is used twice.
        self.sent_keys += 1;
        let key = format!("written:{}:{}", self.index, self.sent_keys);
        let reply = text(&self.call(&format!("SET {key} {key}"))?);
        if reply != "OK" {
            return Err(Failure::ErrorReply(reply));
        }
        self.history.record_key(self.index, key);
        Ok(())
    }

    fn call(&mut self, line: &str) -> Result<Value, Failure> {
        let options = self.options;
        self.client.take_if(|(_, opened)| opened.elapsed() > options.reconnect_after);
        let (client, _) = match &mut self.client {
            Some(client) => client,
            None => {
                let connection = (options.connect)(self.connection_attempts);
                self.connection_attempts += 1;
                let connection = connection.map_err(Failure::Connect)?;
                let client = ClusterClient::new(connection, &*options.connect_after_redirect);
                self.client.insert((client, Instant::now()))
            }
        };
        client.call(line).map_err(Failure::Disconnect)
    }
}
