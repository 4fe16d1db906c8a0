//! The operator's connection to one server: it sends commands and polls INFO, in that order.

use crate::client::{Client, Connection};
use crate::server::{PORT, server_at};
use crate::setup::info_field;
use machine::{Instant, Span};
use sim::local_client::show;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::rc::Rc;
use wire::value::Value;

const POLL_INTERVAL: Span = Span::millis(150);

/// The lossless directives of a server.
#[derive(Clone, Default, Debug)]
pub(crate) struct Directives {
    pub(crate) on: bool,
    pub(crate) witnesses: String,
    pub(crate) min_replicas: usize,
    /// `lossless-lease`; 0 for the default.
    pub(crate) lease_ms: u64,
}

impl Directives {
    /// The names and values, without those that have their defaults.
    pub(crate) fn lines(&self) -> impl Iterator<Item = (&'static str, String)> {
        let lines = [
            ("lossless-witnesses", self.witnesses.clone(), !self.witnesses.is_empty()),
            ("lossless", String::from("yes"), self.on),
            ("lossless-lease", self.lease_ms.to_string(), self.lease_ms > 0),
            ("min-replicas-to-write", self.min_replicas.to_string(), self.min_replicas > 0),
        ];
        lines.into_iter().filter_map(|(name, value, is_set)| is_set.then_some((name, value)))
    }
}

/// A server's replies to INFO replication and CONFIG GET.
#[derive(Clone)]
pub(super) struct Report {
    pub(super) requested: u64,
    pub(super) directives: Directives,
    info: Rc<str>,
}

impl Report {
    pub(super) fn field(&self, name: &str) -> Option<&str> {
        info_field(&self.info, name)
    }

    pub(super) fn is_set(&self, name: &str) -> bool {
        self.field(name) == Some("1")
    }

    pub(super) fn shard(&self) -> Option<&str> {
        self.field("lossless_shard")
    }

    /// The server from which this one replicates.
    pub(super) fn primary(&self) -> Option<usize> {
        server_at(self.field("master_host")?)
    }

    pub(super) fn has_replaced_witness(&self) -> bool {
        self.info.contains("state=replaced")
    }
}

/// What a [`Probe`] shares with the operator.
#[derive(Default)]
pub(super) struct ProbeState {
    /// The last report; none from the moment that a command is queued until it has been answered.
    pub(super) report: Option<Report>,
    pub(super) command: Option<Vec<String>>,
    /// The reply to the last command, until the operator takes it.
    pub(super) reply: Option<String>,
    /// How often faults have destroyed the server's data.
    pub(super) losses: u64,
    /// For each copy ID, the number of losses when it was first reported.
    pub(super) copies: BTreeMap<String, u64>,
}

/// A client on the server's own host.
#[derive(Clone, Default)]
pub(super) struct Probe {
    state: Rc<RefCell<ProbeState>>,
    /// The server's configuration file, which is updated as CONFIG REWRITE would.
    saved: Rc<RefCell<Directives>>,
    /// The losses before the process at the other end of the connection started.
    losses: u64,
    requested: u64,
    replies: Vec<Value>,
}

impl Probe {
    pub(super) fn new(state: Rc<RefCell<ProbeState>>, saved: Rc<RefCell<Directives>>) -> Self {
        Probe { state, saved, ..Self::default() }
    }

    fn poll(&mut self, conn: &mut Connection<'_>) {
        if let Some(command) = self.state.borrow_mut().command.take() {
            conn.send_arguments(&command);
        }
        conn.send("INFO replication");
        conn.send("CONFIG GET lossless lossless-witnesses");
        self.requested = conn.now;
    }

    fn on_replies(&mut self) {
        let replies = std::mem::take(&mut self.replies);
        let mut state = self.state.borrow_mut();
        if let [reply, _, _] = &replies[..] {
            state.reply = Some(show(reply));
        }
        let [.., info @ Value::Bulk(_), Value::Array(settings)] = &replies[..] else { return };
        let mut saved = self.saved.borrow_mut();
        for pair in settings.chunks(2) {
            match show(&pair[0]).as_str() {
                "lossless" => saved.on = show(&pair[1]) == "yes",
                _ => saved.witnesses = show(&pair[1]),
            }
        }
        let (requested, directives) = (self.requested, saved.clone());
        let report = Report { requested, directives, info: show(info).into() };
        if let Some(copy) = report.field("lossless_copy") {
            state.copies.entry(copy.into()).or_insert(self.losses);
        }
        state.report = state.command.is_none().then_some(report);
    }
}

impl Client for Probe {
    fn on_wake(&mut self, conn: &mut Connection<'_>) {
        conn.wake_in(POLL_INTERVAL);
        if conn.is_down() {
            // Another node may have the server's address.
            conn.connect_to((Ipv4Addr::LOCALHOST, PORT).into());
        } else if !conn.is_busy() {
            self.poll(conn);
        }
    }

    fn on_connect(&mut self, conn: &mut Connection<'_>) {
        self.losses = self.state.borrow().losses;
        self.poll(conn);
    }

    fn on_disconnect(&mut self, _: &mut Connection<'_>) {
        self.replies.clear();
        let mut state = self.state.borrow_mut();
        (state.report, state.command) = (None, None);
    }

    fn on_reply(&mut self, reply: &Value, conn: &mut Connection<'_>) {
        conn.answered();
        self.replies.push(reply.clone());
        if !conn.is_busy() {
            self.on_replies();
        }
    }

    fn deadline(&self, timer: Instant, is_busy: bool) -> Option<Instant> {
        let has_command = self.state.borrow().command.is_some() && !is_busy;
        Some(if has_command { Instant(0) } else { timer })
    }
}
