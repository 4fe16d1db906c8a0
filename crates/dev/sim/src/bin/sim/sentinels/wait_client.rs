//! Invariant: a server has every write that its WAIT confirms.
//!
//! A client stays with one server, whatever its role. It writes, pauses for long enough that the
//! server's data may be replaced, and then sends WAIT and reads the key in one transaction.

use crate::pubsub::{Connection, ConnectionEvent};
use machine::{Event, Instant, Machine, Now, Out, Span};
use sim::SimRng;
use sim::local_client::show;
use std::cell::RefCell;
use std::rc::Rc;
use wire::value::Value;

/// The pause after a failure, which is short so that the client meets a starting server.
const RETRY: Span = Span::millis(40);
const LONGEST_PAUSE: Span = Span::secs(3);

/// The first violation.
pub(super) type Violation = Rc<RefCell<Option<String>>>;

pub(super) struct WaitClient {
    server: usize,
    rng: SimRng,
    violation: Violation,
    connection: Connection,
    /// The value that the server has accepted, until WAIT confirms it or fails.
    written: Option<i64>,
    next: Instant,
}

impl WaitClient {
    pub(super) fn new(server: usize, seed: u64, violation: Violation) -> Self {
        let (rng, connection) = (SimRng::new(seed), Connection::new());
        WaitClient { server, rng, violation, connection, written: None, next: Instant(0) }
    }

    fn send(&mut self, now: Now, out: &mut Out) {
        let key = format!("wait:{}:{}", self.server, self.connection.connection());
        self.next = now.mono + LONGEST_PAUSE;
        match self.written {
            None => self.connection.send(now, &format!("INCR {key}"), out),
            Some(_) => {
                let commands = ["MULTI", "WAIT 1 0", &format!("GET {key}"), "EXEC"];
                for words in &commands {
                    self.connection.send(now, words, out);
                }
            }
        }
    }

    fn on_last_reply(&mut self, now: Now, reply: &Value) {
        self.next = now.mono + RETRY;
        match (self.written, reply) {
            (None, Value::Integer(value)) => {
                self.written = Some(*value);
                self.next = now.mono + Span(self.rng.between(0, LONGEST_PAUSE.0));
            }
            (Some(written), Value::Array(replies)) => match &replies[..] {
                // Replicas take a moment to attach after the data was replaced.
                [Value::Integer(0), _] => {}
                [Value::Integer(_), found] if show(found).parse().ok() != Some(written) => {
                    let (server, found) = (self.server, show(found));
                    let text = format!("server {server} confirmed {written} and has {found}");
                    self.violation.borrow_mut().get_or_insert(text);
                }
                _ => self.written = None,
            },
            _ => {}
        }
    }
}

impl Machine for WaitClient {
    fn handle(&mut self, now: Now, event: Event<'_>, out: &mut Out) {
        match self.connection.handle_event(&event, out) {
            Some(ConnectionEvent::Up) => self.send(now, out),
            Some(ConnectionEvent::Down) => self.next = now.mono + RETRY,
            Some(ConnectionEvent::Received(replies)) => {
                for _ in &replies {
                    self.connection.answered();
                }
                if let Some(reply) = replies.last().filter(|_| !self.connection.is_busy()) {
                    self.on_last_reply(now, reply);
                }
            }
            None if !matches!(event, Event::Wake) || now.mono < self.next => {}
            None if self.connection.is_busy() => {
                (self.written, self.next) = (None, now.mono + LONGEST_PAUSE);
                self.connection.connect(now, self.server, out);
            }
            None => self.send(now, out),
        }
    }

    fn deadline(&self) -> Option<Instant> {
        Some(self.next)
    }
}
