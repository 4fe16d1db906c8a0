//! The state of one MIGRATE command.

use super::Arrival;
use super::words::Words;
use client::Reach;
use machine::{ConnId, Instant, Letter, NetError, Out, Ticket, Token};
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use store::keyspace::Keyspace;
use store::rdb::lzf::Compressor;
use store::rdb::{Encoded, Piece, payload};
use store::value::View;
use wire::request::encode;

const WRITING: &str = "-IOERR error or timeout writing to target instance";
const READING: &str = "-IOERR error or timeout reading to target instance";

/// No further key is encoded while more than this many bytes are queued for the target.
pub(super) const AHEAD: usize = 1 << 20;
/// Collections up to this size are encoded inline, because the background thread may have a
/// backlog.
const SOON: usize = 64 << 10;

/// One running MIGRATE command.
pub(super) struct Job {
    /// The client to reply to; `None` if it has disconnected.
    pub(super) asker: Option<ConnId>,
    pub(super) words: Words,
    /// The database the keys are in.
    db: u32,
    keys: Vec<Arc<[u8]>>,
    /// The same keys, for lookup.
    pub(super) under_way: BTreeSet<Arc<[u8]>>,
    pub(super) state: State,
    /// How many keys have been sent, or skipped because they no longer exist.
    sent: usize,
    /// The background job that encodes the last of them, a large collection.
    encoding: Option<Ticket>,
    /// The replies outstanding from the target.
    awaited: VecDeque<Awaited>,
    /// The target has replied at least once on this connection.
    heard: bool,
    /// The keys that the target has acknowledged.
    arrived: Vec<Arc<[u8]>>,
    /// The first error from the target.
    refusal: Option<String>,
    /// AUTH or SELECT failed, so no key counts as transferred.
    barred: bool,
    patience: Patience,
    /// It is the second attempt.
    pub(super) again: bool,
}

pub(super) enum State {
    Reaching(Reach),
    Talking(ConnId),
    /// Finished, with this reply for the client.
    Over(String),
}

#[derive(Clone, Copy)]
enum Awaited {
    /// AUTH or SELECT.
    Entry,
    /// RESTORE of the key at this index.
    Key(usize),
}

/// The timeout for the target.
#[derive(Default)]
struct Patience {
    until: Instant,
    /// Bytes queued for the target at the last check.
    unsent: usize,
}

/// A serialized value, ready for RESTORE.
struct Ready {
    payload: Encoded,
    /// Expiry in Unix milliseconds.
    expires: Option<u64>,
    /// Cluster mode: use RESTORE-ASKING.
    slotted: bool,
}

fn encode_value(value: View<'_>, pause: &mut dyn FnMut()) -> Encoded {
    payload::encode_with_pauses(value, Some(&mut Compressor::new()), pause)
}

/// How an attempt ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Failure {
    Closed,
    TimedOut,
}

impl Job {
    pub(super) fn new(asker: ConnId, words: Words, db: u32, keys: Vec<Vec<u8>>) -> Self {
        let keys: Vec<Arc<[u8]>> = keys.into_iter().map(Arc::from).collect();
        Job {
            asker: Some(asker),
            words,
            db,
            under_way: keys.iter().cloned().collect(),
            keys,
            state: State::Over(String::new()),
            sent: 0,
            encoding: None,
            awaited: VecDeque::new(),
            heard: false,
            arrived: Vec::new(),
            refusal: None,
            barred: false,
            patience: Patience::default(),
            again: false,
        }
    }

    pub(super) fn conn(&self) -> Option<ConnId> {
        match self.state {
            State::Talking(conn) => Some(conn),
            _ => None,
        }
    }

    pub(super) fn is_waiting_for(&self, token: Token) -> bool {
        matches!(&self.state, State::Reaching(reach) if reach.token() == token)
    }

    pub(super) fn is_over(&self) -> bool {
        matches!(self.state, State::Over(_))
    }

    /// Returns when the target times out. There is no deadline while a value is being encoded.
    pub(super) fn deadline(&self) -> Option<Instant> {
        (!self.is_over() && self.encoding.is_none()).then_some(self.patience.until)
    }

    /// Restarts the timeout after progress.
    pub(super) fn hear(&mut self, now: Instant) {
        self.patience.until = now + self.words.timeout;
    }

    /// Whether the target has read some queued bytes since the last call, and more remain.
    pub(super) fn flows(&mut self, out: &Out) -> bool {
        let Some(conn) = self.conn() else { return false };
        let unsent = out.queued(conn);
        let before = std::mem::replace(&mut self.patience.unsent, unsent);
        0 < unsent && unsent < before
    }

    /// Sends AUTH and SELECT as needed. `selected` is the connection's database, if known.
    pub(super) fn greet(&mut self, conn: ConnId, selected: Option<i64>, out: &mut Out) {
        self.state = State::Talking(conn);
        (self.sent, self.heard, self.encoding) = (0, false, None);
        self.awaited.clear();
        let mut bytes = Vec::new();
        if let Some(credentials) = &self.words.credentials {
            credentials.encode(&mut bytes);
            self.awaited.push_back(Awaited::Entry);
        }
        if selected != Some(self.words.db) {
            encode::<[u8]>(&[b"SELECT", self.words.db.to_string().as_bytes()], &mut bytes);
            self.awaited.push_back(Awaited::Entry);
        }
        out.queue(conn, &bytes);
    }

    /// Sends keys until the output queue is full.
    pub(super) fn send(&mut self, keyspace: &Keyspace, wall: u64, out: &mut Out) {
        let State::Talking(conn) = self.state else { return };
        while self.sent < self.keys.len() && self.encoding.is_none() {
            if out.queued(conn) > AHEAD {
                return out.tell_drained(conn);
            }
            let key = &self.keys[self.sent];
            self.sent += 1;
            let Some(entry) = keyspace.find(self.db, key) else { continue };
            let expires = entry.expires();
            if expires.is_some_and(|at| at < wall) {
                continue;
            }
            self.awaited.push_back(Awaited::Key(self.sent - 1));
            let slotted = keyspace.is_slotted();
            if let View::Large(large) = entry.view()
                && large.footprint() > SOON
            {
                let large = large.clone();
                self.encoding = Some(out.offload(move |pause| {
                    let payload = encode_value(View::Large(&large), pause);
                    Box::new(Ready { payload, expires, slotted })
                }));
            } else {
                let payload = encode_value(entry.view(), &mut || {});
                self.put(Ready { payload, expires, slotted }, wall, out);
            }
        }
    }

    /// Whether this is the ticket of its encoding job.
    pub(super) fn awaits(&self, ticket: Ticket) -> bool {
        self.encoding == Some(ticket)
    }

    /// Sends what another thread has encoded.
    pub(super) fn encoded(&mut self, result: Letter, wall: u64, out: &mut Out) {
        self.encoding = None;
        if let Ok(ready) = result.downcast::<Ready>() {
            self.put(*ready, wall, out);
        }
    }

    /// Sends RESTORE for the current key.
    fn put(&mut self, ready: Ready, wall: u64, out: &mut Out) {
        let State::Talking(conn) = self.state else { return };
        let Ready { payload, expires, slotted } = ready;
        let key = &self.keys[self.sent - 1];
        let ttl = expires.map_or(0, |at| at.saturating_sub(wall).max(1)).to_string();
        let name = if slotted { "RESTORE-ASKING" } else { "RESTORE" };
        let count = if self.words.replace { 5 } else { 4 };
        let mut head = format!("*{count}\r\n${}\r\n{name}\r\n", name.len()).into_bytes();
        head.extend_from_slice(format!("${}\r\n", key.len()).as_bytes());
        head.extend_from_slice(key);
        let rest = format!("\r\n${}\r\n{ttl}\r\n${}\r\n", ttl.len(), payload.len());
        head.extend_from_slice(rest.as_bytes());
        out.queue(conn, &head);
        for piece in payload {
            match piece {
                Piece::Own(bytes) => out.queue(conn, &bytes),
                Piece::Shared(page) => {
                    out.chunk(conn, page.bytes, page.start..page.start + page.len);
                }
            }
        }
        out.queue(conn, if self.words.replace { b"\r\n$7\r\nREPLACE\r\n" } else { b"\r\n" });
        self.patience.unsent = out.queued(conn);
        if self.patience.unsent > AHEAD {
            // Restart the timeout when the queue drains, so that the reply gets the full time.
            out.tell_drained(conn);
        }
    }

    /// Handles a reply line from the target. Returns false if none was expected.
    pub(super) fn answered(&mut self, line: &[u8]) -> bool {
        let Some(awaited) = self.awaited.pop_front() else { return false };
        self.heard = true;
        let refused = line.first() == Some(&b'-');
        if refused && self.refusal.is_none() {
            let text = String::from_utf8_lossy(&line[1..]).into_owned();
            self.refusal = Some(text);
        }
        match awaited {
            Awaited::Entry => self.barred |= refused,
            Awaited::Key(at) if !refused && !self.barred => {
                self.arrived.push(Arc::clone(&self.keys[at]));
            }
            Awaited::Key(_) => {}
        }
        true
    }

    /// Whether all keys have been sent and all replies received.
    pub(super) fn is_answered(&self) -> bool {
        self.awaited.is_empty() && self.sent == self.keys.len()
    }

    /// Whether the connection's database is the one that was selected.
    pub(super) fn is_selected(&self) -> bool {
        self.refusal.is_none()
    }

    /// Finishes the command and sets the client's reply.
    pub(super) fn end(&mut self) {
        let refusal = self.refusal.take();
        self.state = State::Over(match refusal {
            None => String::from("+OK"),
            Some(text) => format!("-ERR Target instance replied with error: {text}"),
        });
    }

    /// Converts a finished command into its result.
    pub(super) fn arrival(self) -> Arrival {
        let reply = if let State::Over(reply) = self.state { reply } else { String::new() };
        let moved = if self.words.copy { Vec::new() } else { self.arrived };
        Arrival { asker: self.asker, reply, db: self.db, moved }
    }

    /// Fails the command because the target is unreachable. Redis reports a refused connection as a
    /// write error.
    pub(super) fn end_unconnected(&mut self, why: Option<NetError>) {
        self.state = State::Over(String::from(match why {
            Some(NetError::Refused | NetError::Reset) => WRITING,
            _ => "-IOERR error or timeout connecting to the client",
        }));
    }

    /// Handles the loss of the connection. Returns whether to retry once.
    pub(super) fn end_lost(&mut self, failure: Failure, unsent: bool) -> bool {
        let Some(_) = self.conn() else { return false };
        if failure == Failure::Closed && !self.heard && !self.again {
            self.again = true;
            return true;
        }
        if self.refusal.is_some() {
            self.end();
            return false;
        }
        let unsent = unsent || self.sent < self.keys.len();
        self.state = State::Over(String::from(if unsent { WRITING } else { READING }));
        false
    }
}
