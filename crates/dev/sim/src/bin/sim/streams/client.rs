//! A cluster client that sends a [`Role`]'s requests to the owner of its stream.

use super::role::Role;
use crate::client::{Client, Connection};
use crate::counter_client::{Journal, parse_redirect};
use machine::{Instant, Span};
use std::cell::RefCell;
use std::rc::Rc;
use wire::value::Value;

/// The longest rest between two requests; producers rest longer, so that readers mostly wait.
const REST: Span = Span::millis(30);
const PRODUCERS_REST: Span = Span::millis(150);
/// Errors that are expected during faults. Only lossless runs set `min-replicas-to-write`.
const TRANSIENT_ERRORS: [&str; 6] =
    ["CLUSTERDOWN", "LOADING", "MISCONF", "NOREPLICAS", "TRYAGAIN", "UNBLOCKED"];

/// The connection and redirect state of one stream client.
pub(super) struct StreamClient {
    role: Role,
    servers: usize,
    /// Where it was sent, and whether by ASK.
    redirect: Option<(usize, bool)>,
    /// Its next request follows an ASK.
    asking: bool,
    /// It has asked for something that blocks.
    blocked: bool,
    journal: Rc<RefCell<Journal>>,
}

impl StreamClient {
    pub(super) fn new(role: Role, servers: usize, journal: &Rc<RefCell<Journal>>) -> Self {
        role.blocked_at(None);
        let journal = Rc::clone(journal);
        StreamClient { role, servers, redirect: None, asking: false, blocked: false, journal }
    }

    fn set_blocked(&mut self, blocked: bool, conn: &Connection<'_>) {
        self.blocked = blocked;
        self.role.blocked_at(blocked.then_some(conn.server()));
    }

    fn ask(&mut self, conn: &mut Connection<'_>) {
        if std::mem::take(&mut self.asking) {
            conn.send("ASKING");
        }
        conn.send(&self.role.request());
        self.set_blocked(self.role.blocks(), conn);
    }
}

impl Client for StreamClient {
    fn on_wake(&mut self, conn: &mut Connection<'_>) {
        let rest = if self.role.produces() { PRODUCERS_REST } else { REST };
        conn.rest(rest);
        if self.blocked || self.role.produces() && self.journal.borrow().writes_paused {
            return;
        }
        if conn.is_down() || conn.is_timed_out() {
            let drawn = conn.rng.below(self.servers);
            let (server, asking) = self.redirect.take().unwrap_or((drawn, false));
            self.asking = asking;
            conn.connect(server);
        } else if !conn.is_busy() {
            self.ask(conn);
        }
    }

    fn on_connect(&mut self, conn: &mut Connection<'_>) {
        self.ask(conn);
    }

    fn on_disconnect(&mut self, conn: &mut Connection<'_>) {
        self.set_blocked(false, conn);
    }

    fn on_reply(&mut self, reply: &Value, conn: &mut Connection<'_>) {
        conn.answered();
        if conn.is_busy() {
            // The answer to ASKING.
            return;
        }
        self.set_blocked(false, conn);
        if let Value::Error(text) = reply {
            self.redirect = parse_redirect(text);
            if self.redirect.is_some()
                || TRANSIENT_ERRORS.iter().any(|code| text.starts_with(code.as_bytes()))
            {
                return conn.close();
            }
        }
        if let Err(why) = self.role.answered(reply, conn.rng) {
            let complaint = format!("{} at {}: {why}", self.role.request(), conn.server());
            self.journal.borrow_mut().violation.get_or_insert(complaint);
        }
    }

    fn deadline(&self, timer: Instant, _: bool) -> Option<Instant> {
        (!self.blocked).then_some(timer)
    }
}
