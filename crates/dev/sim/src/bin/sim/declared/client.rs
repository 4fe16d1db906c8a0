//! A client on a server's host, which uses the shared counters through that server.

use crate::counter_client::TAGS;
use crate::invariants::History;
use crate::pubsub::{Connection, ConnectionEvent};
use machine::{Event, Instant, Machine, Now, Out, Span};
use sim::SimRng;
use sim::local_client::show;
use std::cell::RefCell;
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
}

/// What the simulation shares with one client.
#[derive(Clone)]
pub(super) struct Shared {
    pub(super) history: Rc<RefCell<History>>,
    pub(super) progress: Rc<RefCell<Progress>>,
    /// A command to send until it has succeeded.
    pub(super) command: Rc<RefCell<Option<Vec<String>>>>,
    pub(super) server: usize,
    pub(super) port: u16,
}

pub(super) struct Client {
    shared: Shared,
    rng: SimRng,
    connection: Connection,
    /// The operation in the history, its counter and when it was sent; `None` for a command.
    pending: Option<(usize, usize, u64)>,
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
        let mut history = self.shared.history.borrow_mut();
        self.pending = Some((
            history.on_request(tag, is_write, self.shared.server, now.mono.0),
            tag,
            now.mono.0,
        ));
        let (increment, read) =
            (format!("INCR shared:{{t{tag}}}"), format!("GET shared:{{t{tag}}}"));
        // A read counts only on a primary.
        let requests =
            if is_write { vec![&*increment] } else { vec!["MULTI", "ROLE", &read, "EXEC"] };
        requests.into_iter().for_each(|words| self.connection.send(now, words, out));
    }

    fn on_last_reply(&mut self, reply: &Value, now: Now) {
        let rest = if self.shared.progress.borrow().is_hurried { REST.0 / 10 } else { REST.0 };
        self.next = now.mono + Span(self.rng.between(1, rest));
        let Some((operation, tag, sent)) = self.pending.take() else {
            self.shared.command.borrow_mut().take_if(|_| !matches!(reply, Value::Error(_)));
            return;
        };
        let mut history = self.shared.history.borrow_mut();
        match reply {
            Value::Integer(value) => {
                history.on_value(operation, *value, now.mono.0);
                let mut progress = self.shared.progress.borrow_mut();
                (progress.writes, progress.written[tag]) = (progress.writes + 1, sent);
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
