//! A client on a server's host, which uses the shared counters through that server.

use crate::counter_client::TAGS;
use crate::deployment::Outcome;
use crate::invariants::History;
use crate::pubsub::{Connection, ConnectionEvent};
use machine::{Event, Instant, Machine, Now, Out, Span};
use sim::SimRng;
use sim::local_client::show;
use std::cell::{Cell, RefCell};
use std::net::Ipv4Addr;
use std::rc::Rc;
use wire::value::Value;

const REST: Span = Span::millis(300);
const TIMEOUT: Span = Span::secs(3);

/// What the clients of a deployment have achieved.
#[derive(Default)]
pub(super) struct Progress {
    pub(super) writes: u64,
    /// When the last acknowledged write to each counter was sent.
    pub(super) written: [u64; TAGS],
    /// Clients do not rest, and prefer the counter that has waited longest.
    pub(super) is_hurried: bool,
    /// The highest acknowledged value of each counter.
    pub(super) highest: [i64; TAGS],
    /// The values that a surviving copy had, below which no recovery may take a counter.
    pub(super) floor: [i64; TAGS],
    violation: Option<String>,
}

impl Progress {
    /// Invariant: a recovery loses no acknowledged write that a surviving copy had.
    pub(super) fn check(&self) -> Outcome<()> {
        self.violation.clone().map_or(Ok(()), Err)
    }

    fn on_write(&mut self, request: Pending, value: i64) {
        let Pending { tag, floor, .. } = request;
        self.writes += 1;
        self.written[tag] = request.sent;
        self.highest[tag] = self.highest[tag].max(value);
        if value <= floor {
            let text =
                format!("INCR of counter {tag} returned {value}, but a survivor had {floor}");
            self.violation = Some(text);
        }
    }
}

/// A request that is part of the history.
#[derive(Clone, Copy)]
struct Pending {
    operation: usize,
    tag: usize,
    sent: u64,
    /// The counter's floor when the request was sent.
    floor: i64,
    /// Its server had not been given up. Otherwise a value may be from either generation.
    is_promised: bool,
}

/// What the simulation shares with one client.
#[derive(Clone)]
pub(super) struct Shared {
    pub(super) history: Rc<RefCell<History>>,
    pub(super) progress: Rc<RefCell<Progress>>,
    /// A command to send until it has succeeded.
    pub(super) command: Rc<RefCell<Option<Vec<String>>>>,
    /// Its server has been given up, so nothing is promised about the values that it returns.
    pub(super) is_given_up: Rc<Cell<bool>>,
    pub(super) server: usize,
    pub(super) port: u16,
}

pub(super) struct Client {
    shared: Shared,
    rng: SimRng,
    connection: Connection,
    /// `None` for a request that is not part of the history.
    pending: Option<Pending>,
    next: Instant,
}

impl Client {
    pub(super) fn new(shared: Shared, seed: u64) -> Self {
        let (rng, connection) = (SimRng::new(seed), Connection::new());
        Client { shared, rng, connection, pending: None, next: Instant(0) }
    }

    fn send(&mut self, now: Now, out: &mut Out) {
        (self.next, self.pending) = (now.mono + TIMEOUT, None);
        if let Some(command) = &*self.shared.command.borrow() {
            let words: Vec<&str> = command.iter().map(String::as_str).collect();
            return self.connection.send_arguments(now, &words, out);
        }
        let progress = self.shared.progress.borrow();
        let oldest =
            (0..TAGS).min_by_key(|tag| progress.written[*tag]).filter(|_| progress.is_hurried);
        let tag = oldest.unwrap_or(self.rng.between(0, TAGS as u64) as usize);
        let is_write = progress.is_hurried || !self.rng.one_in(3);
        let (server, sent) = (self.shared.server, now.mono.0);
        let operation = self.shared.history.borrow_mut().on_request(tag, is_write, server, sent);
        let (floor, is_promised) = (progress.floor[tag], !self.shared.is_given_up.get());
        self.pending = Some(Pending { operation, tag, sent, floor, is_promised });
        let (increment, read) =
            (format!("INCR shared:{{t{tag}}}"), format!("GET shared:{{t{tag}}}"));
        // A read counts only on a primary.
        let requests =
            if is_write { vec![&*increment] } else { vec!["MULTI", "ROLE", &read, "EXEC"] };
        for words in requests {
            self.connection.send(now, words, out);
        }
    }

    fn on_last_reply(&mut self, reply: &Value, now: Now) {
        let rest = if self.shared.progress.borrow().is_hurried { REST.0 / 10 } else { REST.0 };
        self.next = now.mono + Span(self.rng.between(1, rest));
        let Some(request @ Pending { operation, .. }) = self.pending.take() else {
            self.shared.command.borrow_mut().take_if(|_| !matches!(reply, Value::Error(_)));
            return;
        };
        let mut history = self.shared.history.borrow_mut();
        match reply {
            Value::Integer(_) | Value::Array(_) if !request.is_promised => {}
            Value::Integer(value) => {
                history.on_value(operation, *value, now.mono.0);
                self.shared.progress.borrow_mut().on_write(request, *value);
            }
            Value::Array(replies) => match &replies[..] {
                [Value::Array(role), value @ (Value::Null | Value::Bulk(_))]
                    if show(&role[0]) == "master" =>
                {
                    history.on_value(operation, show(value).parse().unwrap_or(0), now.mono.0);
                }
                _ => history.on_error(operation),
            },
            _ => history.on_error(operation),
        }
    }
}

impl Machine for Client {
    fn handle(&mut self, now: Now, event: Event<'_>, out: &mut Out) {
        match self.connection.handle_event(&event, out) {
            Some(ConnectionEvent::Up) => self.send(now, out),
            Some(ConnectionEvent::Down) => self.next = now.mono + Span::millis(100),
            Some(ConnectionEvent::Received(replies)) => {
                for reply in &replies {
                    let was_busy = self.connection.is_busy();
                    self.connection.answered();
                    if was_busy && !self.connection.is_busy() {
                        self.on_last_reply(reply, now);
                    }
                }
            }
            None if !matches!(event, Event::Wake) || now.mono < self.next => {}
            None if self.connection.is_busy() => {
                self.connection.connect_to(
                    now,
                    (Ipv4Addr::LOCALHOST, self.shared.port).into(),
                    out,
                );
                self.next = now.mono + TIMEOUT;
            }
            None => self.send(now, out),
        }
    }

    fn deadline(&self) -> Option<Instant> {
        Some(self.next)
    }
}
