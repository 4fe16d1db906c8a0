//! A Sentinel-aware client. Like client libraries, it asks a Sentinel for the primary and verifies
//! it with ROLE. It increments its counter there until an error, then asks the next Sentinel.

use super::deployment::Deployment;
use super::programs::{GROUP, server_at};
use crate::client::{Client, Connection};
use crate::counter_client::{Ack, Journal};
use machine::Span;
use sim::local_client::show;
use std::cell::RefCell;
use std::net::SocketAddr;
use std::rc::Rc;
use wire::value::Value;

/// How long to rest after something failed.
const PAUSE: Span = Span::millis(200);

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Step {
    /// A Sentinel says where the primary is.
    #[default]
    Where,
    /// That server says what it is.
    Role,
    Write,
}

/// A client that increments one counter on the current primary.
#[derive(Clone, Default)]
pub(super) struct CounterClient {
    number: usize,
    journal: Rc<RefCell<Journal>>,
    rest: Span,
    sentinels: Vec<SocketAddr>,
    /// How many Sentinels it has tried.
    tries: usize,
    step: Step,
    sent: u64,
}

impl CounterClient {
    pub(super) fn new(number: usize, sentinels: &[SocketAddr], site: &Deployment) -> Self {
        let (journal, rest) = (Rc::clone(&site.journal), site.shape.think_time);
        let sentinels = sentinels.to_vec();
        CounterClient { number, journal, rest, sentinels, ..Self::default() }
    }

    fn fail(&mut self, conn: &mut Connection<'_>) {
        conn.close();
        conn.wake_in(PAUSE.min(self.rest));
    }

    fn ask(&mut self, conn: &mut Connection<'_>) {
        let words = match self.step {
            Step::Where => format!("SENTINEL GET-MASTER-ADDR-BY-NAME {GROUP}"),
            Step::Role => String::from("ROLE"),
            Step::Write => {
                self.sent = conn.now;
                self.journal.borrow_mut().increment(self.number, 0)
            }
        };
        conn.send(&words);
    }
}

impl Client for CounterClient {
    fn on_wake(&mut self, conn: &mut Connection<'_>) {
        conn.wake_in(PAUSE);
        if conn.is_timed_out() {
            self.fail(conn);
        } else if conn.is_down() {
            self.tries += 1;
            let next = self.number + self.tries;
            self.step = Step::Where;
            conn.connect_to(self.sentinels[next % self.sentinels.len()]);
        } else if !conn.is_busy() && !self.journal.borrow().writes_paused {
            self.ask(conn);
        }
    }

    fn on_connect(&mut self, conn: &mut Connection<'_>) {
        self.ask(conn);
    }

    fn on_disconnect(&mut self, conn: &mut Connection<'_>) {
        self.fail(conn);
    }

    fn on_reply(&mut self, reply: &Value, conn: &mut Connection<'_>) {
        conn.answered();
        match (self.step, reply) {
            (Step::Where, Value::Array(place)) if place.len() == 2 => {
                let place = format!("{}:{}", show(&place[0]), show(&place[1]));
                let Some(server) = server_at(&place) else { return self.fail(conn) };
                self.step = Step::Role;
                conn.connect(server);
            }
            (Step::Role, Value::Array(role))
                if role.first().map(show).as_deref() == Some("master") =>
            {
                self.step = Step::Write;
                if !self.journal.borrow().writes_paused {
                    self.ask(conn);
                }
            }
            (Step::Write, Value::Integer(value)) => {
                let (sent, at, server) = (self.sent, conn.now, conn.server());
                let (client, value) = (self.number, *value);
                let ack = Ack { client, tag: 0, value, server, epoch: 0, asking: false, sent, at };
                self.journal.borrow_mut().acks.push(ack);
                conn.rest(self.rest);
            }
            (Step::Write, Value::Error(text)) => {
                let text = String::from_utf8_lossy(text).into_owned();
                self.journal.borrow_mut().last_errors.insert((self.number, 0), text);
                self.fail(conn);
            }
            _ => self.fail(conn),
        }
    }
}
