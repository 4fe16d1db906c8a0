//! A client that writes strings to the current primary at a bounded rate.

use anyhow::Result;
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread::{self, sleep};
use std::time::Duration;
use testkit::connection::{Connection, text};
use testkit::try_wait_until;

/// Between two rounds of commands.
const PACE: Duration = Duration::from_millis(10);
/// Keys of a kind.
const KEYS: u64 = 3000;
/// The databases that are written to.
pub(super) const DATABASES: u64 = 2;

/// Controls the thread that writes, which ends when this is dropped.
pub(super) struct Writer(Arc<Mutex<State>>);

/// Locked during a round.
#[derive(Default)]
struct State {
    /// The primary's port; `None` while the writer is paused.
    port: Option<u16>,
    /// The primary and its replicas have the commands of Valkey 9.1.
    newer: bool,
    connection: Option<Connection>,
    /// The rounds that were sent, and those without an error reply.
    sent: u64,
    accepted: u64,
}

impl Writer {
    /// Starts a paused writer.
    pub(super) fn start() -> Self {
        let writer = Writer(Arc::default());
        let state = Arc::downgrade(&writer.0);
        thread::spawn(move || {
            while let Some(writer) = state.upgrade().map(Writer) {
                // The primary may be restarting, so the next round connects again.
                let _ = writer.state().write_round();
                sleep(PACE);
            }
        });
        writer
    }

    /// Writes to this port from now on; whether also with the newest commands.
    pub(super) fn aim(&self, port: u16, newer: bool) {
        let mut state = self.state();
        *state = State { port: Some(port), newer, connection: None, ..*state };
    }

    /// Pauses the writer, and waits until no request is in flight.
    pub(super) fn rest(&self) {
        self.state().port = None;
    }

    /// Waits until it has written some more.
    pub(super) fn go_on(&self) -> Result<()> {
        let before = self.state().accepted;
        try_wait_until("the writer writes", || Ok(self.state().accepted > before + 20))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("the writer does not panic")
    }
}

impl State {
    fn write_round(&mut self) -> Result<()> {
        let Some(port) = self.port else { return Ok(()) };
        let mut connection = self.connection.take().map_or_else(|| Connection::open(port), Ok)?;
        self.sent += 1;
        let replies = connection.pipeline(&lines(self.sent, self.newer))?;
        self.accepted += u64::from(!replies.iter().any(|reply| text(reply).starts_with('-')));
        self.connection = Some(connection);
        Ok(())
    }
}

/// The commands of a round.
fn lines(number: u64, newer: bool) -> Vec<String> {
    let db = number % DATABASES;
    let mut lines = vec![format!("SELECT {db}")];
    for i in 0..5 {
        let key = (number * 5 + i) * 7919 % KEYS;
        lines.extend([
            format!("SET w:{key} {number}"),
            format!("SET x:{key} {number} EX {}", 1000 + key),
            format!("SETEX e:{key} 1 {number}"),
            format!("SET p:{key} x PX {}", 20 + key % 200),
            format!("INCR n:{}", key % 50),
            format!("APPEND a:{} {number}", key % 40),
            format!("DEL w:{} x:{}", key / 3, key / 7),
            format!("PEXPIRE w:{} 1000000", key / 2),
            format!("SETRANGE r:{} {} {number}", key % 20, key % 300),
        ]);
    }
    lines.extend([
        String::from("MULTI"),
        format!("INCRBY t:{} 3", number % 7),
        format!("SELECT {}", (number + 1) % DATABASES),
        format!("SET t:{} {number} KEEPTTL", number % 5),
        format!("GETDEL w:{}", number % KEYS),
        String::from("EXEC"),
        format!("DEL a:{}", number % 400),
    ]);
    if newer {
        let key = number * 7919 % KEYS;
        lines.extend([
            format!("SET i:{} {number}", key % 100),
            format!("SET i:{} {key} IFEQ {number}", key % 100),
            format!("MSETEX 2 w:{key} {number} m:{} {number} EX 3000", key % 70),
            format!("DELIFEQ w:{key} {}", number + key % 2),
            format!("PUBLISH channel {number}"),
        ]);
    }
    lines
}

/// Commands that access every short-lived key, so that the primary expires it and replicates the
/// deletion.
pub(super) fn touches() -> impl Iterator<Item = String> {
    (0..KEYS).flat_map(|key| [format!("GET e:{key}"), format!("GET p:{key}")])
}
