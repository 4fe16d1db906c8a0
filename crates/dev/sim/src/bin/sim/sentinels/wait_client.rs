//! Invariant: a server has every write that its WAIT confirms.
//!
//! A client stays with one server, whatever its role. It writes, pauses for long enough that the
//! server's data may be replaced, and then sends WAIT and reads the key in one transaction.

use crate::client::{Client, Connection};
use crate::counter_client::Journal;
use machine::Span;
use sim::local_client::show;
use std::cell::RefCell;
use std::rc::Rc;
use wire::value::Value;

/// The pause after a failure, which is short so that the client meets a starting server.
const RETRY: Span = Span::millis(40);
const LONGEST_PAUSE: Span = Span::secs(3);

#[derive(Clone)]
pub(super) struct WaitClient {
    server: usize,
    journal: Rc<RefCell<Journal>>,
    /// The value that the server has accepted, until WAIT confirms it or fails.
    written: Option<i64>,
}

impl WaitClient {
    pub(super) fn new(server: usize, journal: &Rc<RefCell<Journal>>) -> Self {
        WaitClient { server, journal: Rc::clone(journal), written: None }
    }

    fn send(&mut self, conn: &mut Connection<'_>) {
        let key = format!("wait:{}:{}", self.server, conn.number());
        conn.wake_in(LONGEST_PAUSE);
        if self.written.is_none() {
            return conn.send(&format!("INCR {key}"));
        }
        for words in ["MULTI", "WAIT 1 0", &format!("GET {key}"), "EXEC"] {
            conn.send(words);
        }
    }
}

impl Client for WaitClient {
    fn on_wake(&mut self, conn: &mut Connection<'_>) {
        if conn.is_busy() {
            self.written = None;
            conn.wake_in(LONGEST_PAUSE);
            conn.connect(self.server);
        } else {
            self.send(conn);
        }
    }

    fn on_connect(&mut self, conn: &mut Connection<'_>) {
        self.send(conn);
    }

    fn on_disconnect(&mut self, conn: &mut Connection<'_>) {
        conn.wake_in(RETRY);
    }

    fn on_reply(&mut self, reply: &Value, conn: &mut Connection<'_>) {
        conn.answered();
        if conn.is_busy() {
            return;
        }
        conn.wake_in(RETRY);
        match (self.written, reply) {
            (None, Value::Integer(value)) => {
                self.written = Some(*value);
                let pause = Span(conn.rng.between(0, LONGEST_PAUSE.0));
                conn.wake_in(pause);
            }
            (Some(written), Value::Array(replies)) => match &replies[..] {
                // Replicas take a moment to attach after the data was replaced.
                [Value::Integer(0), _] => {}
                [Value::Integer(_), found] if show(found).parse().ok() != Some(written) => {
                    let (server, found) = (self.server, show(found));
                    let text = format!("server {server} confirmed {written} and has {found}");
                    self.journal.borrow_mut().violation.get_or_insert(text);
                }
                _ => self.written = None,
            },
            _ => {}
        }
    }
}
