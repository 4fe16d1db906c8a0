//! A client on a server's host, which uses the shared counters through that server.

use crate::client::{Client, Connection};
use crate::counter_client::TAGS;
use crate::deployment::Outcome;
use crate::invariants::History;
use machine::Span;
use sim::local_client::show;
use std::cell::{Cell, RefCell};
use std::net::Ipv4Addr;
use std::rc::Rc;
use wire::value::Value;

const REST: Span = Span::millis(300);
const TIMEOUT: Span = Span::secs(3);
/// A longer time between two acknowledged writes of hurried clients is a pause.
const PAUSE: Span = Span::millis(100);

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
    /// When the last write was acknowledged, and the sum of the pauses before it.
    last_write: u64,
    paused: u64,
    violation: Option<String>,
}

impl Progress {
    /// Invariant: a recovery loses no acknowledged write that a surviving copy had.
    pub(super) fn check(&self) -> Outcome<()> {
        self.violation.clone().map_or(Ok(()), Err)
    }

    /// For how long in all no write has been acknowledged.
    pub(super) fn paused(&self, now: u64) -> Span {
        let gap = now - self.last_write;
        Span(self.paused + if gap > PAUSE.0 { gap } else { 0 })
    }

    fn on_write(&mut self, request: Pending, value: i64, now: u64) {
        self.paused = self.paused(now).0;
        self.last_write = now;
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
pub(super) struct Pending {
    operation: usize,
    tag: usize,
    is_write: bool,
    sent: u64,
    /// The counter's floor when the request was sent.
    floor: i64,
    /// Its server had not been given up. Otherwise a value may be from either generation.
    is_promised: bool,
}

/// A client of one port of its host, with the state that it shares with the simulation.
#[derive(Clone)]
pub(super) struct PodClient {
    pub(super) history: Rc<RefCell<History>>,
    pub(super) progress: Rc<RefCell<Progress>>,
    /// A command to send until it has succeeded.
    pub(super) command: Rc<RefCell<Option<Vec<String>>>>,
    /// Its server has been given up, so nothing is promised about the values that it returns.
    pub(super) is_given_up: Rc<Cell<bool>>,
    pub(super) server: usize,
    pub(super) port: u16,
    /// `None` for a request that is not part of the history.
    pub(super) pending: Option<Pending>,
}

impl PodClient {
    fn send(&mut self, conn: &mut Connection<'_>) {
        conn.wake_in(TIMEOUT);
        self.pending = None;
        if let Some(command) = &*self.command.borrow() {
            return conn.send_arguments(command);
        }
        let progress = self.progress.borrow();
        let oldest =
            (0..TAGS).min_by_key(|tag| progress.written[*tag]).filter(|_| progress.is_hurried);
        let tag = oldest.unwrap_or(conn.rng.below(TAGS));
        let is_write = progress.is_hurried || !conn.rng.one_in(3);
        let (server, sent) = (self.server, conn.now);
        let operation = self.history.borrow_mut().on_request(tag, is_write, server, sent);
        let (floor, is_promised) = (progress.floor[tag], !self.is_given_up.get());
        self.pending = Some(Pending { operation, tag, is_write, sent, floor, is_promised });
        if is_write {
            return conn.send(&format!("INCR shared:{{t{tag}}}"));
        }
        // A replica answers, also in a cluster and behind a proxy port.
        conn.send("READONLY");
        conn.send(&format!("GET shared:{{t{tag}}}"));
    }
}

impl Client for PodClient {
    fn on_wake(&mut self, conn: &mut Connection<'_>) {
        if conn.is_busy() {
            conn.connect_to((Ipv4Addr::LOCALHOST, self.port).into());
            conn.wake_in(TIMEOUT);
        } else {
            self.send(conn);
        }
    }

    fn on_connect(&mut self, conn: &mut Connection<'_>) {
        self.send(conn);
    }

    fn on_disconnect(&mut self, conn: &mut Connection<'_>) {
        conn.wake_in(Span::millis(100));
    }

    fn on_reply(&mut self, reply: &Value, conn: &mut Connection<'_>) {
        let was_busy = conn.is_busy();
        conn.answered();
        if !was_busy || conn.is_busy() {
            return;
        }
        conn.rest(if self.progress.borrow().is_hurried { Span(REST.0 / 10) } else { REST });
        let Some(request @ Pending { operation, .. }) = self.pending.take() else {
            self.command.borrow_mut().take_if(|_| !matches!(reply, Value::Error(_)));
            return;
        };
        let mut history = self.history.borrow_mut();
        match reply {
            Value::Error(_) => history.on_error(operation),
            _ if !request.is_promised => {}
            Value::Integer(value) if request.is_write => {
                history.on_value(operation, *value, conn.now);
                self.progress.borrow_mut().on_write(request, *value, conn.now);
            }
            _ => history.on_value(operation, show(reply).parse().unwrap_or(0), conn.now),
        }
    }
}
