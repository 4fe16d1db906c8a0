//! Tracks the keys that a source's replication stream changes.

use client::reason;
use std::collections::BTreeSet;
use std::convert::Infallible;
use std::io::ErrorKind;
use std::sync::{Arc, Condvar, Mutex, MutexGuard};
use std::time::{Duration, Instant};
use transfer::peer::Peer;
use wire::command::{self, CommandId, Group};
use wire::value::Value;

/// How often REPLCONF ACK is sent. The server sends no stream before the first one.
const HEARTBEAT: Duration = Duration::from_millis(100);
/// How long the stream may take to reach a replication offset.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(60);

/// The changed keys, shared by the thread that reads the stream and the one that copies.
#[derive(Default)]
pub(super) struct Changes {
    seen: Mutex<Seen>,
    advanced: Condvar,
}

#[derive(Default)]
struct Seen {
    keys: BTreeSet<Vec<u8>>,
    offset: u64,
    failed: Option<String>,
}

impl Changes {
    /// Spawns a thread that reads the stream after the snapshot, until the process exits.
    pub(super) fn spawn_reader(self: &Arc<Self>, mut server: Peer, position: u64, db: u32) {
        self.seen().offset = position;
        let changes = Arc::clone(self);
        std::thread::spawn(move || {
            let Err(why) = changes.read(&mut server, db);
            changes.seen().failed = Some(why);
            changes.advanced.notify_all();
        });
    }

    /// Waits until the stream reaches this offset, then takes the keys changed since the last call.
    pub(super) fn take(&self, position: u64) -> Result<Vec<Vec<u8>>, String> {
        let behind = |seen: &mut Seen| seen.offset < position && seen.failed.is_none();
        let waited = self.advanced.wait_timeout_while(self.seen(), CATCH_UP_TIMEOUT, behind);
        let (mut seen, waited) = waited.expect("a panic ends the process");
        match &seen.failed {
            Some(why) => Err(why.clone()),
            None if waited.timed_out() => Err(String::from("its replication stream has stalled")),
            None => Ok(std::mem::take(&mut seen.keys).into_iter().collect()),
        }
    }

    fn seen(&self) -> MutexGuard<'_, Seen> {
        self.seen.lock().expect("a panic ends the process")
    }

    fn read(&self, server: &mut Peer, db: u32) -> Result<Infallible, String> {
        let lost = |why| format!("its replication stream was lost: {}", reason(&why));
        server.link.set_timeout(HEARTBEAT).map_err(lost)?;
        let (mut databases, mut due) = (Databases { moving: db, selected: 0 }, Instant::now());
        loop {
            if due <= Instant::now() {
                // Never the real offset: this connection stores nothing, so WAIT must not count it.
                server.link.send(&[b"REPLCONF", b"ACK", b"0"]).map_err(lost)?;
                due = Instant::now() + HEARTBEAT;
            }
            let (words, len) = match server.link.receive_counted() {
                Ok((Value::Array(words), len)) => (words, len),
                Ok(_) => return Err(String::from("invalid command in its replication stream")),
                Err(why) if why.kind() == ErrorKind::TimedOut => continue,
                Err(why) => return Err(lost(why)),
            };
            let words: Vec<&[u8]> = words.iter().filter_map(Value::as_bytes).collect();
            let keys = databases.keys_of(&words)?;
            let mut seen = self.seen();
            seen.keys.extend(keys.into_iter().map(<[u8]>::to_vec));
            seen.offset += len as u64;
            self.advanced.notify_all();
        }
    }
}

/// The database being imported, and the one that the stream has selected.
struct Databases {
    moving: u32,
    selected: u32,
}

impl Databases {
    /// The keys that a command may have changed in the imported database.
    fn keys_of<'w>(&mut self, words: &[&'w [u8]]) -> Result<Vec<&'w [u8]>, String> {
        let name = words.first().copied().unwrap_or_default();
        let untold = || format!("it ran {}, whose keys cannot be determined", name.escape_ascii());
        let here = self.selected == self.moving;
        let Some(spec) = command::lookup(name) else {
            return if here { Err(untold()) } else { Ok(Vec::new()) };
        };
        let spec = words.get(1).and_then(|word| command::lookup_sub(spec, word)).unwrap_or(spec);
        match spec.id {
            CommandId::Select => {
                let db = words.get(1).and_then(|db| std::str::from_utf8(db).ok()?.parse().ok());
                self.selected = db.ok_or_else(untold)?;
            }
            CommandId::Flushall | CommandId::Swapdb => return Err(untold()),
            CommandId::Flushdb if here => return Err(untold()),
            _ if spec.group == Group::Pubsub => {}
            id if here || matches!(id, CommandId::Move | CommandId::Copy) => {
                let keys = command::key_positions(spec, words);
                return Ok(keys.iter().map(|key| words[key.index]).collect());
            }
            _ => {}
        }
        Ok(Vec::new())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stream_names_the_keys_of_one_database() {
        let mut databases = Databases { moving: 2, selected: 0 };
        for (line, keys) in [
            ("SET a 1", Some("")),
            ("FLUSHDB", Some("")),
            ("MOVE a 2", Some("a")),
            ("FLUSHALL", None),
            ("SELECT 2", Some("")),
            ("MSET a 1 b 2", Some("a b")),
            ("SETBIT a 1 1", Some("a")),
            ("XGROUP CREATE s g 0", Some("s")),
            ("EVAL x 2 a b c", Some("a b")),
            ("SPUBLISH c m", Some("")),
            ("PING", Some("")),
            ("FLUSHDB", None),
            ("SLOTSRESTORE a 0 x", None),
        ] {
            let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
            let found = databases.keys_of(&words).ok().map(|keys| keys.join(&b' '));
            assert_eq!(found.as_deref(), keys.map(str::as_bytes), "{line}");
        }
    }
}
