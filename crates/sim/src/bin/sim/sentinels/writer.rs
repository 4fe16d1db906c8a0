//! A Sentinel-aware client. Like client libraries, it asks a Sentinel for the primary and verifies
//! it with ROLE. It increments its counter there until an error, then asks the next Sentinel.

use super::programs::{GROUP, server_at};
use crate::audience::{Line, News};
use crate::raiser::{Ack, Journal, key};
use machine::{Event, Instant, Machine, Now, Out, Span};
use sim::Chance;
use sim::desk::show;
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
pub(super) struct Writer {
    number: usize,
    journal: Rc<RefCell<Journal>>,
    chance: Chance,
    rest: Span,
    sentinels: Vec<SocketAddr>,
    /// The one to ask next.
    next_sentinel: usize,
    line: Line,
    step: Step,
    sent: u64,
    next: Instant,
}

impl Writer {
    pub(super) fn new(
        (number, seed): (usize, u64),
        rest: Span,
        sentinels: Vec<SocketAddr>,
        journal: Rc<RefCell<Journal>>,
    ) -> Self {
        Writer {
            number,
            journal,
            chance: Chance::new(seed),
            rest,
            sentinels,
            next_sentinel: number,
            line: Line::new(),
            step: Step::Where,
            sent: 0,
            next: Instant(0),
        }
    }

    fn wake(&mut self, now: Now, out: &mut Out) {
        self.next = now.mono + PAUSE;
        if self.line.is_late(now) {
            self.fail(now, out);
        } else if self.line.is_down() {
            self.step = Step::Where;
            self.next_sentinel += 1;
            let place = self.sentinels[self.next_sentinel % self.sentinels.len()];
            self.line.call_at(now, place, out);
        } else if !self.line.is_busy() && !self.journal.borrow().hush {
            self.ask(now, out);
        }
    }

    fn fail(&mut self, now: Now, out: &mut Out) {
        self.line.hang_up(out);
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
        self.line.ask(now, &words, out);
    }

    fn answered(&mut self, now: Now, value: &Value, out: &mut Out) {
        self.line.answered();
        match (self.step, value) {
            (Step::Where, Value::Array(place)) if place.len() == 2 => {
                let place = format!("{}:{}", show(&place[0]), show(&place[1]));
                let Some(server) = server_at(&place) else { return self.fail(now, out) };
                self.step = Step::Role;
                self.line.call(now, server, out);
            }
            (Step::Role, Value::Array(role))
                if role.first().map(show).as_deref() == Some("master") =>
            {
                self.step = Step::Write;
                if !self.journal.borrow().hush {
                    self.ask(now, out);
                }
            }
            (Step::Write, Value::Integer(value)) => {
                let (sent, at, server) = (self.sent, now.mono.0, self.line.server());
                let (client, value) = (self.number, *value);
                let ack = Ack { client, tag: 0, value, server, epoch: 0, asking: false, sent, at };
                self.journal.borrow_mut().acks.push(ack);
                self.next = now.mono + Span(self.chance.between(1, self.rest.0));
            }
            (Step::Write, Value::Error(text)) => {
                let text = String::from_utf8_lossy(text).into_owned();
                self.journal.borrow_mut().refusals.insert((self.number, 0), text);
                self.fail(now, out);
            }
            _ => self.fail(now, out),
        }
    }
}

impl Machine for Writer {
    fn handle(&mut self, now: Now, event: Event<'_>, out: &mut Out) {
        match self.line.take(&event, out) {
            Some(News::Up) => self.ask(now, out),
            Some(News::Down) => self.fail(now, out),
            Some(News::Came(values)) => {
                values.iter().for_each(|value| self.answered(now, value, out));
            }
            None if matches!(event, Event::Wake) && now.mono >= self.next => self.wake(now, out),
            None => {}
        }
    }

    fn deadline(&self) -> Option<Instant> {
        Some(self.next)
    }
}
