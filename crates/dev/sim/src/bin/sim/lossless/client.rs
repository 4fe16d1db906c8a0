//! A client that stays with one server and uses the shared counters whenever that is a primary.
//!
//! Every server has a client of each [`Kind`], so a replaced primary and its successor are both in
//! use.

use crate::counter_client::{Journal, TAGS, parse_redirect, slot_of};
use crate::invariants::History;
use crate::pubsub::{Connection, ConnectionEvent};
use crate::server::NodeView;
use machine::{Event, Instant, Machine, Now, Out, Span};
use sim::SimRng;
use sim::local_client::show;
use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::Rc;
use wire::value::Value;

/// The longest rest between two pipelines.
const REST: Span = Span::millis(60);
/// The rest after an error, or at a replica.
const PAUSE: Span = Span::millis(80);
/// Long enough for the error that ends a delayed command.
const WRITER_TIMEOUT: Span = Span::secs(3);
/// Short, so that one key with an uncommitted write does not keep a reader from the others.
const READER_TIMEOUT: Span = Span::millis(250);
/// The longest time between WATCH and EXEC, in which a primary can be replaced.
const WATCH_TIME: Span = Span::secs(5);
const MAX_PIPELINE: u64 = 3;
/// How many counters are used if the server has no slots.
const UNSHARDED_TAGS: usize = 6;

type Shared = (Rc<RefCell<History>>, Rc<RefCell<Journal>>, Option<Rc<RefCell<NodeView>>>);

/// What a client sends.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Reader,
    Writer,
    /// WATCH and GET, and after a long pause an empty transaction.
    Watcher,
}

pub(super) struct Client {
    home: usize,
    kind: Kind,
    rng: SimRng,
    history: Rc<RefCell<History>>,
    journal: Rc<RefCell<Journal>>,
    /// Selects the counters. Without a view, ROLE tells whether a read ran on a primary.
    view: Option<Rc<RefCell<NodeView>>>,
    connection: Connection,
    pending: VecDeque<Request>,
    /// The reply to the last ROLE.
    is_primary: bool,
    /// Reads that count if the next ROLE also reports a primary.
    unconfirmed: Vec<(usize, i64)>,
    /// The server that an ASK has named, and the counter.
    redirect: Option<(usize, usize)>,
    /// The counter that is watched, and its value once that has been read.
    watched: Option<(usize, Option<i64>)>,
    failed: bool,
    next: Instant,
}

#[derive(Clone, Copy)]
enum Request {
    Role,
    /// ASKING, UNWATCH or MULTI.
    Ignored,
    Watch,
    /// The GET after WATCH.
    WatchedValue,
    /// An empty transaction. If it succeeds, that is a read of the value at WATCH.
    Exec {
        operation: usize,
        value: i64,
    },
    Counter {
        operation: usize,
        tag: usize,
        is_write: bool,
    },
}

impl Client {
    pub(super) fn new(home: usize, kind: Kind, seed: u64, shared: Shared) -> Self {
        let (history, journal, view) = shared;
        Client {
            home,
            kind,
            rng: SimRng::new(seed),
            history,
            journal,
            view,
            connection: Connection::new(),
            pending: VecDeque::new(),
            is_primary: false,
            unconfirmed: Vec::new(),
            redirect: None,
            watched: None,
            failed: false,
            next: Instant(0),
        }
    }

    fn timeout(&self) -> Span {
        if self.kind == Kind::Writer { WRITER_TIMEOUT } else { READER_TIMEOUT }
    }

    fn wake(&mut self, now: Now, out: &mut Out) {
        let server = self.redirect.map_or(self.home, |(server, _)| server);
        if self.connection.is_down()
            || !self.connection.is_busy() && self.connection.server() != server
        {
            self.connection.connect(now, server, out);
            self.watched = None;
            self.next = now.mono + self.timeout();
        } else if self.connection.is_busy() {
            self.abandon(now, out);
        } else {
            self.send_pipeline(now, out);
        }
    }

    /// The outcome of the pending requests stays unknown.
    fn abandon(&mut self, now: Now, out: &mut Out) {
        self.connection.close(out);
        self.pending.clear();
        self.unconfirmed.clear();
        (self.redirect, self.watched) = (None, None);
        self.next = now.mono + PAUSE;
    }

    fn send_pipeline(&mut self, now: Now, out: &mut Out) {
        (self.next, self.failed) = (now.mono + self.timeout(), false);
        if let Some((_, tag)) = self.redirect.take() {
            self.send(now, "ASKING", Request::Ignored, out);
            return self.send_operation(now, tag, out);
        }
        let tags: Vec<usize> = match &self.view {
            Some(view) => (0..TAGS).filter(|tag| view.borrow().owns(slot_of(*tag))).collect(),
            None => (0..UNSHARDED_TAGS).collect(),
        };
        if tags.is_empty() {
            self.next = now.mono + PAUSE;
            return;
        }
        if self.view.is_none() {
            self.send(now, "ROLE", Request::Role, out);
            if !self.is_primary {
                return;
            }
        }
        let count =
            if self.kind == Kind::Watcher { 1 } else { self.rng.between(1, MAX_PIPELINE + 1) };
        for _ in 0..count {
            let tag = tags[self.rng.between(0, tags.len() as u64) as usize];
            match self.kind {
                Kind::Watcher => self.watch_or_exec(now, tag, out),
                _ => self.send_operation(now, tag, out),
            }
        }
        if self.view.is_none() {
            self.send(now, "ROLE", Request::Role, out);
        }
    }

    /// Ends the WATCH of the last pipeline, or else watches counter `next`.
    fn watch_or_exec(&mut self, now: Now, next: usize, out: &mut Out) {
        let Some((tag, Some(value))) = self.watched.take() else {
            self.watched = Some((next, None));
            self.send(now, "UNWATCH", Request::Ignored, out);
            self.send(now, &format!("WATCH shared:{{t{next}}}"), Request::Watch, out);
            return self.send(now, &format!("GET shared:{{t{next}}}"), Request::WatchedValue, out);
        };
        let server = self.connection.server();
        let operation = self.history.borrow_mut().on_request(tag, false, server, now.mono.0);
        self.send(now, "MULTI", Request::Ignored, out);
        self.send(now, "EXEC", Request::Exec { operation, value }, out);
    }

    /// Records a read, which counts only on a primary.
    fn on_read(&mut self, operation: usize, value: i64, now: Now) {
        if self.view.is_some() {
            self.history.borrow_mut().on_value(operation, value, now.mono.0);
        } else if self.is_primary {
            self.unconfirmed.push((operation, value));
        }
    }

    fn send_operation(&mut self, now: Now, tag: usize, out: &mut Out) {
        let is_write = self.kind == Kind::Writer
            && !self.journal.borrow().writes_paused
            && !self.rng.one_in(4);
        let server = self.connection.server();
        let operation = self.history.borrow_mut().on_request(tag, is_write, server, now.mono.0);
        let words = format!("{} shared:{{t{tag}}}", if is_write { "INCR" } else { "GET" });
        self.send(now, &words, Request::Counter { operation, tag, is_write }, out);
    }

    fn send(&mut self, now: Now, words: &str, request: Request, out: &mut Out) {
        self.connection.send(now, words, out);
        self.pending.push_back(request);
    }

    fn on_reply(&mut self, now: Now, reply: &Value) {
        self.connection.answered();
        let history = Rc::clone(&self.history);
        match (self.pending.pop_front().expect("a reply has a request"), reply) {
            (Request::Ignored, _) => {}
            (Request::Role, _) => {
                self.is_primary = matches!(reply, Value::Array(role) if show(&role[0]) == "master");
                self.failed |= !self.is_primary;
                for (operation, value) in self.unconfirmed.drain(..).filter(|_| self.is_primary) {
                    history.borrow_mut().on_value(operation, value, now.mono.0);
                }
            }
            (Request::Watch | Request::WatchedValue, Value::Error(_)) => self.watched = None,
            (Request::Watch, _) => {}
            (Request::WatchedValue, _) => {
                self.watched = self.watched.map(|(tag, _)| (tag, Some(counter_value(reply))));
            }
            (Request::Exec { operation, value }, Value::Array(_)) => {
                self.on_read(operation, value, now)
            }
            (Request::Exec { operation, .. }, _) => history.borrow_mut().on_error(operation),
            (Request::Counter { operation, tag, .. }, Value::Error(text)) => {
                history.borrow_mut().on_error(operation);
                match parse_redirect(text) {
                    Some((server, true)) => self.redirect = Some((server, tag)),
                    _ => self.failed = true,
                }
            }
            (Request::Counter { operation, is_write: true, .. }, _) => {
                history.borrow_mut().on_value(operation, counter_value(reply), now.mono.0);
            }
            (Request::Counter { operation, .. }, _) => {
                self.on_read(operation, counter_value(reply), now)
            }
        }
        if self.pending.is_empty() {
            let longest = if self.watched.is_some() { WATCH_TIME } else { REST };
            let rest = if self.failed { PAUSE } else { Span(self.rng.between(1, longest.0)) };
            self.next = if self.redirect.is_some() { now.mono } else { now.mono + rest };
        }
    }
}

fn counter_value(reply: &Value) -> i64 {
    match reply {
        Value::Null => 0,
        _ => show(reply).parse().expect("a counter is a number"),
    }
}

impl Machine for Client {
    fn handle(&mut self, now: Now, event: Event<'_>, out: &mut Out) {
        match self.connection.handle_event(&event, out) {
            Some(ConnectionEvent::Up) => self.send_pipeline(now, out),
            Some(ConnectionEvent::Down) => self.abandon(now, out),
            Some(ConnectionEvent::Received(replies)) => {
                for reply in &replies {
                    self.on_reply(now, reply);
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
