//! The operator's connection to one server: it sends commands and polls INFO, in that order.

use crate::client::{Client, Connection};
use crate::server::{PORT, server_at};
use crate::setup::{info_field, split_arguments};
use machine::{Instant, Span};
use sim::local_client::show;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::rc::Rc;
use wire::value::Value;

const POLL_INTERVAL: Span = Span::millis(150);

/// A server's reply to INFO.
#[derive(Clone)]
pub(super) struct Report {
    pub(super) requested: u64,
    info: Rc<str>,
}

impl Report {
    pub(super) fn field(&self, name: &str) -> Option<&str> {
        info_field(&self.info, name)
    }

    pub(super) fn is_set(&self, name: &str) -> bool {
        self.field(name) == Some("1")
    }

    pub(super) fn is_declared(&self) -> bool {
        self.field("deployment_name").is_some()
    }

    pub(super) fn is_member(&self) -> bool {
        self.field("deployment_id").is_some()
    }

    /// The servers that are the witnesses of this server's shard.
    pub(super) fn witnesses(&self) -> Vec<usize> {
        let witness = |index| {
            let fields = self.field(&format!("lossless_witness{index}"))?;
            server_at(fields.strip_prefix("ip=")?.split(',').next()?)
        };
        (0..).map_while(witness).collect()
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
    pub(super) command: Option<String>,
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
    /// The losses before the process at the other end of the connection started.
    losses: u64,
    requested: u64,
    replies: Vec<Value>,
}

impl Probe {
    pub(super) fn new(state: Rc<RefCell<ProbeState>>) -> Self {
        Probe { state, ..Self::default() }
    }

    fn poll(&mut self, conn: &mut Connection<'_>) {
        if let Some(command) = self.state.borrow_mut().command.take() {
            conn.send_arguments(&split_arguments(&command));
        }
        conn.send("INFO replication deployment");
        self.requested = conn.now;
    }

    fn on_replies(&mut self) {
        let replies = std::mem::take(&mut self.replies);
        let mut state = self.state.borrow_mut();
        if let [reply, _] = &replies[..] {
            state.reply = Some(show(reply));
        }
        let [.., info @ Value::Bulk(_)] = &replies[..] else { return };
        let report = Report { requested: self.requested, info: show(info).into() };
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
