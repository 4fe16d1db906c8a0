//! A client that stays with one server, and uses the shared counters of that server's shard.
//!
//! Every server has a client of each [`Kind`], so a replaced primary and its successor are both in
//! use.

use crate::client::{Client, Connection};
use crate::counter_client::{Journal, TAGS, parse_redirect, slot_of};
use crate::invariants::History;
use crate::server::NodeView;
use machine::Span;
use sim::local_client::show;
use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::Rc;
use wire::value::Value;

/// The longest rest between two pipelines.
const REST: Span = Span::millis(60);
/// The rest after an error.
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

/// What a client sends.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Kind {
    #[default]
    Reader,
    Writer,
    /// WATCH and GET, and after a long pause an empty transaction.
    Watcher,
}

#[derive(Clone, Default)]
pub(super) struct HistoryClient {
    home: usize,
    kind: Kind,
    history: Rc<RefCell<History>>,
    journal: Rc<RefCell<Journal>>,
    /// Selects the counters.
    view: Option<Rc<RefCell<NodeView>>>,
    pending: VecDeque<Request>,
    /// The server that an ASK has named, and the counter.
    redirect: Option<(usize, usize)>,
    /// The counter that is watched, and its value once that has been read.
    watched: Option<(usize, Option<i64>)>,
    failed: bool,
}

#[derive(Clone, Copy)]
enum Request {
    /// ASKING, READONLY, UNWATCH or MULTI.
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
    },
}

impl HistoryClient {
    pub(super) fn new(
        home: usize,
        kind: Kind,
        view: Option<Rc<RefCell<NodeView>>>,
        history: &Rc<RefCell<History>>,
        journal: &Rc<RefCell<Journal>>,
    ) -> Self {
        let (history, journal) = (Rc::clone(history), Rc::clone(journal));
        HistoryClient { home, kind, view, history, journal, ..Self::default() }
    }

    fn timeout(&self) -> Span {
        if self.kind == Kind::Writer { WRITER_TIMEOUT } else { READER_TIMEOUT }
    }

    /// The outcome of the pending requests stays unknown.
    fn abandon(&mut self, conn: &mut Connection<'_>) {
        conn.close();
        self.pending.clear();
        (self.redirect, self.watched) = (None, None);
        conn.wake_in(PAUSE);
    }

    fn send_pipeline(&mut self, conn: &mut Connection<'_>) {
        conn.wake_in(self.timeout());
        self.failed = false;
        if let Some((_, tag)) = self.redirect.take() {
            self.send("ASKING", Request::Ignored, conn);
            return self.send_operation(tag, conn);
        }
        let tags: Vec<usize> = match &self.view {
            Some(view) if self.kind == Kind::Writer => {
                (0..TAGS).filter(|tag| view.borrow().owns(slot_of(*tag))).collect()
            }
            Some(view) => (0..TAGS).filter(|tag| view.borrow().copies(slot_of(*tag))).collect(),
            None => (0..UNSHARDED_TAGS).collect(),
        };
        if tags.is_empty() {
            return conn.wake_in(PAUSE);
        }
        let count =
            if self.kind == Kind::Watcher { 1 } else { conn.rng.between(1, MAX_PIPELINE + 1) };
        for _ in 0..count {
            let tag = conn.rng.pick(&tags);
            match self.kind {
                Kind::Watcher => self.watch_or_exec(tag, conn),
                _ => self.send_operation(tag, conn),
            }
        }
    }

    /// Ends the WATCH of the last pipeline, or else watches counter `next`.
    fn watch_or_exec(&mut self, next: usize, conn: &mut Connection<'_>) {
        let Some((tag, Some(value))) = self.watched.take() else {
            self.watched = Some((next, None));
            self.send("UNWATCH", Request::Ignored, conn);
            self.send(&format!("WATCH shared:{{t{next}}}"), Request::Watch, conn);
            return self.send(&format!("GET shared:{{t{next}}}"), Request::WatchedValue, conn);
        };
        let server = conn.server();
        let operation = self.history.borrow_mut().on_request(tag, false, server, conn.now);
        self.send("MULTI", Request::Ignored, conn);
        self.send("EXEC", Request::Exec { operation, value }, conn);
    }

    fn send_operation(&mut self, tag: usize, conn: &mut Connection<'_>) {
        let is_write = self.kind == Kind::Writer
            && !self.journal.borrow().writes_paused
            && !conn.rng.one_in(4);
        let server = conn.server();
        let operation = self.history.borrow_mut().on_request(tag, is_write, server, conn.now);
        let words = format!("{} shared:{{t{tag}}}", if is_write { "INCR" } else { "GET" });
        self.send(&words, Request::Counter { operation, tag }, conn);
    }

    fn send(&mut self, words: &str, request: Request, conn: &mut Connection<'_>) {
        conn.send(words);
        self.pending.push_back(request);
    }
}

fn counter_value(reply: &Value) -> i64 {
    match reply {
        Value::Null => 0,
        _ => show(reply).parse().expect("a counter is a number"),
    }
}

impl Client for HistoryClient {
    fn on_wake(&mut self, conn: &mut Connection<'_>) {
        let server = self.redirect.map_or(self.home, |(server, _)| server);
        if conn.is_down() || !conn.is_busy() && conn.server() != server {
            conn.connect(server);
            self.watched = None;
            conn.wake_in(self.timeout());
        } else if conn.is_busy() {
            self.abandon(conn);
        } else {
            self.send_pipeline(conn);
        }
    }

    fn on_connect(&mut self, conn: &mut Connection<'_>) {
        self.send("READONLY", Request::Ignored, conn);
        self.send_pipeline(conn);
    }

    fn on_disconnect(&mut self, conn: &mut Connection<'_>) {
        self.abandon(conn);
    }

    fn on_reply(&mut self, reply: &Value, conn: &mut Connection<'_>) {
        conn.answered();
        let history = Rc::clone(&self.history);
        match (self.pending.pop_front().expect("a reply has a request"), reply) {
            (Request::Ignored, _) => {}
            (Request::Watch | Request::WatchedValue, Value::Error(_)) => self.watched = None,
            (Request::Watch, _) => {}
            (Request::WatchedValue, _) => {
                self.watched = self.watched.map(|(tag, _)| (tag, Some(counter_value(reply))));
            }
            (Request::Exec { operation, value }, Value::Array(_)) => {
                history.borrow_mut().on_value(operation, value, conn.now);
            }
            (Request::Exec { operation, .. }, _) => history.borrow_mut().on_error(operation),
            (Request::Counter { operation, tag }, Value::Error(text)) => {
                history.borrow_mut().on_error(operation);
                match parse_redirect(text) {
                    Some((server, true)) => self.redirect = Some((server, tag)),
                    _ => self.failed = true,
                }
            }
            (Request::Counter { operation, .. }, _) => {
                history.borrow_mut().on_value(operation, counter_value(reply), conn.now);
            }
        }
        if self.pending.is_empty() {
            let longest = if self.watched.is_some() { WATCH_TIME } else { REST };
            if self.failed {
                conn.wake_in(PAUSE);
            } else {
                conn.rest(longest);
            }
            if self.redirect.is_some() {
                conn.wake_in(Span(0));
            }
        }
    }
}
