//! The state of one MIGRATE command.

use super::MigrateResult;
use super::options::MigrateOptions;
use connector::ConnectAttempt;
use machine::{AnyMessage, ConnId, Instant, NetError, Out, Ticket, Token};
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use store::keyspace::Keyspace;
use store::rdb::lzf::Compressor;
use store::rdb::{Encoded, Piece, Vendor, payload};
use store::value::View;
use wire::request::encode;

const WRITING: &str = "-IOERR error or timeout writing to target instance";
const READING: &str = "-IOERR error or timeout reading to target instance";
const UNKNOWN_VERSION: &[u8] = b"-ERR DUMP payload version";

/// No further key is encoded while more than this many bytes are queued for the target.
pub(super) const MAX_QUEUED: usize = 1 << 20;
/// Collections up to this size are encoded inline, because the background thread may have a
/// backlog.
const MAX_INLINE_ENCODE: usize = 64 << 10;

/// One running MIGRATE command.
pub(crate) struct MigrateJob {
    /// The client to reply to; `None` if it has disconnected.
    pub(super) client: Option<ConnId>,
    pub(super) options: MigrateOptions,
    /// The database the keys are in.
    db: u32,
    /// The keys to send, each with the format of its payload.
    keys: Vec<(Arc<[u8]>, Vendor)>,
    /// The same keys, for lookup.
    pub(super) key_set: BTreeSet<Arc<[u8]>>,
    pub(super) state: State,
    /// How many keys have been sent, or skipped because they no longer exist.
    sent: usize,
    /// The background job that encodes the last of them, a large collection.
    encoding: Option<Ticket>,
    /// The replies outstanding from the target.
    awaited: VecDeque<Awaited>,
    /// The target has replied at least once on this connection.
    got_reply: bool,
    /// The keys that the target has acknowledged.
    arrived: Vec<Arc<[u8]>>,
    /// The first error from the target.
    first_error: Option<String>,
    /// AUTH or SELECT failed, so no key counts as transferred.
    setup_failed: bool,
    timeout: TargetTimeout,
    /// It is the second attempt.
    pub(super) is_retry: bool,
}

pub(super) enum State {
    Connecting(ConnectAttempt),
    Connected(ConnId),
    /// Finished, with this reply for the client.
    Finished(String),
}

#[derive(Clone, Copy)]
enum Awaited {
    /// AUTH or SELECT.
    Setup,
    /// RESTORE of the key at this index.
    Key(usize),
}

/// The timeout for the target.
#[derive(Default)]
struct TargetTimeout {
    until: Instant,
    /// Bytes queued for the target at the last check.
    unsent: usize,
}

/// A serialized value, ready for RESTORE.
struct EncodedValue {
    payload: Encoded,
    /// Expiry in Unix milliseconds.
    expires: Option<u64>,
    /// Cluster mode: use RESTORE-ASKING.
    slotted: bool,
}

fn encode_value(value: View<'_>, vendor: Vendor, pause: &mut dyn FnMut()) -> Encoded {
    payload::encode_with_pauses(value, vendor, Some(&mut Compressor::new()), pause)
}

/// How an attempt ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Failure {
    Closed,
    TimedOut,
}

impl MigrateJob {
    pub(crate) fn new(
        requester: ConnId,
        words: MigrateOptions,
        db: u32,
        keys: Vec<Vec<u8>>,
    ) -> Self {
        let keys: Vec<Arc<[u8]>> = keys.into_iter().map(Arc::from).collect();
        MigrateJob {
            client: Some(requester),
            db,
            key_set: keys.iter().cloned().collect(),
            keys: keys.into_iter().map(|key| (key, words.vendor)).collect(),
            options: words,
            state: State::Finished(String::new()),
            sent: 0,
            encoding: None,
            awaited: VecDeque::new(),
            got_reply: false,
            arrived: Vec::new(),
            first_error: None,
            setup_failed: false,
            timeout: TargetTimeout::default(),
            is_retry: false,
        }
    }

    pub(super) fn conn(&self) -> Option<ConnId> {
        match self.state {
            State::Connected(conn) => Some(conn),
            _ => None,
        }
    }

    pub(super) fn is_waiting_for(&self, token: Token) -> bool {
        matches!(&self.state, State::Connecting(reach) if reach.token() == token)
    }

    pub(super) fn is_finished(&self) -> bool {
        matches!(self.state, State::Finished(_))
    }

    /// Returns when the target times out. There is no deadline while a value is being encoded.
    pub(super) fn deadline(&self) -> Option<Instant> {
        (!self.is_finished() && self.encoding.is_none()).then_some(self.timeout.until)
    }

    /// Restarts the timeout after progress.
    pub(super) fn reset_timeout(&mut self, now: Instant) {
        self.timeout.until = now + self.options.timeout;
    }

    /// Whether the target has read some queued bytes since the last call, and more remain.
    pub(super) fn is_progressing(&mut self, out: &Out) -> bool {
        let Some(conn) = self.conn() else { return false };
        let unsent = out.queued(conn);
        let before = std::mem::replace(&mut self.timeout.unsent, unsent);
        0 < unsent && unsent < before
    }

    /// Sends AUTH and SELECT as needed. `selected` is the connection's database, if known.
    pub(super) fn start_session(&mut self, conn: ConnId, selected: Option<i64>, out: &mut Out) {
        self.state = State::Connected(conn);
        (self.sent, self.got_reply, self.encoding) = (0, false, None);
        self.awaited.clear();
        let mut bytes = Vec::new();
        if let Some(credentials) = &self.options.credentials {
            credentials.encode(&mut bytes);
            self.awaited.push_back(Awaited::Setup);
        }
        if selected != Some(self.options.db) {
            encode::<[u8]>(&[b"SELECT", self.options.db.to_string().as_bytes()], &mut bytes);
            self.awaited.push_back(Awaited::Setup);
        }
        out.queue(conn, &bytes);
    }

    /// Sends keys until the output queue is full.
    pub(super) fn send(&mut self, keyspace: &Keyspace, wall: u64, out: &mut Out) {
        let State::Connected(conn) = self.state else { return };
        while self.sent < self.keys.len() && self.encoding.is_none() {
            if out.queued(conn) > MAX_QUEUED {
                return out.notify_when_drained(conn);
            }
            let (ref key, vendor) = self.keys[self.sent];
            self.sent += 1;
            let Some(entry) = keyspace.find(self.db, key) else { continue };
            let expires = entry.expires();
            if entry.is_expired(wall) {
                continue;
            }
            self.awaited.push_back(Awaited::Key(self.sent - 1));
            let slotted = keyspace.is_slotted();
            if let View::Large(large) = entry.view()
                && large.footprint() > MAX_INLINE_ENCODE
            {
                let large = large.clone();
                self.encoding = Some(out.offload(move |pause| {
                    let payload = encode_value(View::Large(&large), vendor, pause);
                    Box::new(EncodedValue { payload, expires, slotted })
                }));
            } else {
                let payload = encode_value(entry.view(), vendor, &mut || {});
                self.put(EncodedValue { payload, expires, slotted }, wall, out);
            }
        }
    }

    /// Whether this is the ticket of its encoding job.
    pub(super) fn awaits(&self, ticket: Ticket) -> bool {
        self.encoding == Some(ticket)
    }

    /// Sends what another thread has encoded.
    pub(super) fn encoded(&mut self, result: AnyMessage, wall: u64, out: &mut Out) {
        self.encoding = None;
        if let Ok(ready) = result.downcast::<EncodedValue>() {
            self.put(*ready, wall, out);
        }
    }

    /// Sends RESTORE for the current key.
    fn put(&mut self, ready: EncodedValue, wall: u64, out: &mut Out) {
        let State::Connected(conn) = self.state else { return };
        let EncodedValue { payload, expires, slotted } = ready;
        let (key, _) = &self.keys[self.sent - 1];
        let ttl = expires.map_or(0, |at| at.saturating_sub(wall).max(1)).to_string();
        let name = if slotted { "RESTORE-ASKING" } else { "RESTORE" };
        let count = if self.options.replace { 5 } else { 4 };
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
                    out.queue_shared(conn, page.bytes, page.start..page.start + page.len);
                }
            }
        }
        out.queue(conn, if self.options.replace { b"\r\n$7\r\nREPLACE\r\n" } else { b"\r\n" });
        self.timeout.unsent = out.queued(conn);
        if self.timeout.unsent > MAX_QUEUED {
            // Restart the timeout when the queue drains, so that the reply gets the full time.
            out.notify_when_drained(conn);
        }
    }

    /// Handles a reply line from the target. Returns false if none was expected.
    pub(super) fn on_reply(&mut self, line: &[u8]) -> bool {
        let Some(awaited) = self.awaited.pop_front() else { return false };
        self.got_reply = true;
        if let Awaited::Key(at) = awaited
            && line.starts_with(UNKNOWN_VERSION)
            && self.keys[at].1 == self.options.vendor
        {
            // The target may read the other vendor's format.
            self.keys.push((Arc::clone(&self.keys[at].0), self.options.vendor.other()));
            return true;
        }
        let refused = line.first() == Some(&b'-');
        if refused && self.first_error.is_none() {
            let text = String::from_utf8_lossy(&line[1..]).into_owned();
            self.first_error = Some(text);
        }
        match awaited {
            Awaited::Setup => self.setup_failed |= refused,
            Awaited::Key(at) if !refused && !self.setup_failed => {
                self.arrived.push(Arc::clone(&self.keys[at].0));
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
        self.first_error.is_none()
    }

    /// Finishes the command and sets the client's reply.
    pub(super) fn end(&mut self) {
        let refusal = self.first_error.take();
        self.state = State::Finished(match refusal {
            None => String::from("+OK"),
            Some(text) => format!("-ERR Target instance replied with error: {text}"),
        });
    }

    /// Converts a finished command into its result.
    pub(super) fn into_result(self) -> MigrateResult {
        let reply = if let State::Finished(reply) = self.state { reply } else { String::new() };
        let moved = if self.options.copy { Vec::new() } else { self.arrived };
        MigrateResult { client: self.client, reply, db: self.db, moved }
    }

    /// Fails the command because the target is unreachable. Redis reports a refused connection as a
    /// write error.
    pub(super) fn end_unconnected(&mut self, why: Option<NetError>) {
        self.state = State::Finished(String::from(match why {
            Some(NetError::Refused | NetError::Reset) => WRITING,
            _ => "-IOERR error or timeout connecting to the client",
        }));
    }

    /// Handles the loss of the connection. Returns whether to retry once.
    pub(super) fn end_lost(&mut self, failure: Failure, unsent: bool) -> bool {
        let Some(_) = self.conn() else { return false };
        if failure == Failure::Closed && !self.got_reply && !self.is_retry {
            self.is_retry = true;
            return true;
        }
        if self.first_error.is_some() {
            self.end();
            return false;
        }
        let unsent = unsent || self.sent < self.keys.len();
        self.state = State::Finished(String::from(if unsent { WRITING } else { READING }));
        false
    }
}
