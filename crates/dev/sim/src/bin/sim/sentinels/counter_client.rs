//! A Sentinel-aware client. Like client libraries, it asks a Sentinel for the primary and verifies
//! it with ROLE. It increments its counter there until an error, then asks the next Sentinel.
//! Without Sentinels it tries the servers in turn.

use super::programs::{GROUP, server_at};
use crate::counter_client::{Ack, Journal, key};
use crate::pubsub::{Connection, ConnectionEvent};
use machine::{Event, Instant, Machine, Now, Out, Span};
use sim::SimRng;
use sim::local_client::show;
use std::cell::RefCell;
use std::net::SocketAddr;
use std::rc::Rc;
use wire::value::Value;

/// How long to rest after something failed.
const PAUSE: Span = Span::millis(200);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Step {
    /// A Sentinel says where the primary is.
    Where,
    /// That server says what it is.
    Role,
    Write,
}

/// A client that increments one counter on the current primary.
pub(super) struct CounterClient {
    number: usize,
    journal: Rc<RefCell<Journal>>,
    rng: SimRng,
    rest: Span,
    sentinels: Vec<SocketAddr>,
    servers: usize,
    /// The one to ask next.
    next_sentinel: usize,
    connection: Connection,
    step: Step,
    sent: u64,
    next: Instant,
}

impl CounterClient {
    pub(super) fn new(
        (number, seed): (usize, u64),
        rest: Span,
        (sentinels, servers): (Vec<SocketAddr>, usize),
        journal: Rc<RefCell<Journal>>,
    ) -> Self {
        CounterClient {
            number,
            journal,
            rng: SimRng::new(seed),
            rest,
            sentinels,
            servers,
            next_sentinel: number,
            connection: Connection::new(),
            step: Step::Where,
            sent: 0,
            next: Instant(0),
        }
    }

    fn wake(&mut self, now: Now, out: &mut Out) {
        self.next = now.mono + PAUSE;
        if self.connection.is_timed_out(now) {
            self.fail(now, out);
        } else if self.connection.is_down() {
            self.next_sentinel += 1;
            if self.sentinels.is_empty() {
                self.step = Step::Role;
                return self.connection.connect(now, self.next_sentinel % self.servers, out);
            }
            self.step = Step::Where;
            let place = self.sentinels[self.next_sentinel % self.sentinels.len()];
            self.connection.connect_to(now, place, out);
        } else if !self.connection.is_busy() && !self.journal.borrow().writes_paused {
            self.ask(now, out);
        }
    }

    fn fail(&mut self, now: Now, out: &mut Out) {
        self.connection.close(out);
        self.next = now.mono + PAUSE.min(self.rest);
    }

    fn ask(&mut self, now: Now, out: &mut Out) {
        let words = match self.step {
            Step::Where => format!("SENTINEL GET-MASTER-ADDR-BY-NAME {GROUP}"),
            Step::Role => String::from("ROLE"),
            Step::Write => {
                let counter = (self.number, 0);
                *self.journal.borrow_mut().attempts.entry(counter).or_default() += 1;
                self.sent = now.mono.0;
                format!("INCR {}", key(self.number, 0))
            }
        };
        self.connection.send(now, &words, out);
    }

    fn answered(&mut self, now: Now, value: &Value, out: &mut Out) {
        self.connection.answered();
        match (self.step, value) {
            (Step::Where, Value::Array(place)) if place.len() == 2 => {
                let place = format!("{}:{}", show(&place[0]), show(&place[1]));
                let Some(server) = server_at(&place) else { return self.fail(now, out) };
                self.step = Step::Role;
                self.connection.connect(now, server, out);
            }
            (Step::Role, Value::Array(role))
                if role.first().map(show).as_deref() == Some("master") =>
            {
                self.step = Step::Write;
                if !self.journal.borrow().writes_paused {
                    self.ask(now, out);
                }
            }
            (Step::Write, Value::Integer(value)) => {
                let (sent, at, server) = (self.sent, now.mono.0, self.connection.server());
                let (client, value) = (self.number, *value);
                let ack = Ack { client, tag: 0, value, server, epoch: 0, asking: false, sent, at };
                self.journal.borrow_mut().acks.push(ack);
                self.next = now.mono + Span(self.rng.between(1, self.rest.0));
            }
            (Step::Write, Value::Error(text)) => {
                let text = String::from_utf8_lossy(text).into_owned();
                self.journal.borrow_mut().last_errors.insert((self.number, 0), text);
                self.fail(now, out);
            }
            _ => self.fail(now, out),
        }
    }
}

impl Machine for CounterClient {
    fn handle(&mut self, now: Now, event: Event<'_>, out: &mut Out) {
        match self.connection.handle_event(&event, out) {
            Some(ConnectionEvent::Up) => self.ask(now, out),
            Some(ConnectionEvent::Down) => self.fail(now, out),
            Some(ConnectionEvent::Received(values)) => {
                for value in &values {
                    self.answered(now, value, out);
                }
            }
            None if matches!(event, Event::Wake) && now.mono >= self.next => self.wake(now, out),
            None => {}
        }
    }

    fn deadline(&self) -> Option<Instant> {
        Some(self.next)
    }
}
