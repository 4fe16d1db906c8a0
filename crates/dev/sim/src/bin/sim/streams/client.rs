//! A cluster client that sends a [`Role`]'s requests to the owner of its stream.

use super::role::Role;
use crate::counter_client::{Journal, parse_redirect};
use crate::pubsub::{Connection, ConnectionEvent};
use machine::{Event, Instant, Machine, Now, Out, Span};
use sim::SimRng;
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
pub(super) struct Client {
    role: Role,
    servers: usize,
    /// Where it was sent, and whether by ASK.
    redirect: Option<(usize, bool)>,
    /// Its next request follows an ASK.
    asking: bool,
    /// It has asked for something that blocks.
    blocked: bool,
    rng: SimRng,
    journal: Rc<RefCell<Journal>>,
    connection: Connection,
    next: Instant,
}

impl Client {
    pub(super) fn new(
        role: Role,
        servers: usize,
        random: &mut SimRng,
        journal: &Rc<RefCell<Journal>>,
    ) -> Self {
        Client {
            role,
            servers,
            redirect: None,
            asking: false,
            blocked: false,
            rng: SimRng::new(random.next_u64()),
            journal: Rc::clone(journal),
            connection: Connection::new(),
            next: Instant(0),
        }
    }

    fn wake(&mut self, now: Now, out: &mut Out) {
        let rest = if self.role.produces() { PRODUCERS_REST } else { REST };
        self.next = now.mono + Span(self.rng.between(1, rest.0));
        if self.blocked || self.role.produces() && self.journal.borrow().writes_paused {
            return;
        }
        if self.connection.is_down() || self.connection.is_timed_out(now) {
            let drawn = self.rng.between(0, self.servers as u64) as usize;
            let (server, asking) = self.redirect.take().unwrap_or((drawn, false));
            self.asking = asking;
            self.connection.connect(now, server, out);
        } else if !self.connection.is_busy() {
            self.ask(now, out);
        }
    }

    fn ask(&mut self, now: Now, out: &mut Out) {
        if std::mem::take(&mut self.asking) {
            self.connection.send(now, "ASKING", out);
        }
        self.connection.send(now, &self.role.request(), out);
        self.blocked = self.role.blocks();
    }

    fn on_reply(&mut self, reply: &Value, out: &mut Out) {
        self.connection.answered();
        if self.connection.is_busy() {
            // The answer to ASKING.
            return;
        }
        self.blocked = false;
        if let Value::Error(text) = reply {
            self.redirect = parse_redirect(text);
            if self.redirect.is_some()
                || TRANSIENT_ERRORS.iter().any(|code| text.starts_with(code.as_bytes()))
            {
                return self.connection.close(out);
            }
        }
        if let Err(why) = self.role.answered(reply, &mut self.rng) {
            let complaint =
                format!("{} at {}: {why}", self.role.request(), self.connection.server());
            self.journal.borrow_mut().violation.get_or_insert(complaint);
        }
    }
}

impl Machine for Client {
    fn handle(&mut self, now: Now, event: Event<'_>, out: &mut Out) {
        if matches!(event, Event::Wake) && now.mono >= self.next {
            self.wake(now, out);
        }
        match self.connection.handle_event(&event, out) {
            Some(ConnectionEvent::Up) => self.ask(now, out),
            Some(ConnectionEvent::Down) => self.blocked = false,
            Some(ConnectionEvent::Received(replies)) => {
                for reply in &replies {
                    self.on_reply(reply, out);
                }
            }
            None => {}
        }
        self.role.blocked_at(self.blocked.then_some(self.connection.server()));
    }

    fn deadline(&self) -> Option<Instant> {
        (!self.blocked).then_some(self.next)
    }
}
