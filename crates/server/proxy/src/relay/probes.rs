//! Whether a new client of a cluster needs a password, or is kept out by protected mode.
//!
//! A shared connection keeps the access that it had when it was opened, so the nodes cannot be left
//! to reject a client that came after CONFIG SET. Before its first request, every primary is
//! therefore asked how it would treat a new connection: by RESET and PING over a connection that is
//! used for nothing else. One round of probes serves all clients that came before it.

use super::backends::Backend;
use super::clients::Clients;
use super::clients::context::Context;
use super::links::Links;
use super::login::Login;
use super::merge::is_error;
use super::request::{ClientId, PendingRequest, ProbeStep, Recipient};
use super::retries::{RETRY_DELAY, RETRY_TIMEOUT, RETRY_TIMEOUT_ERROR};
use machine::{ConnId, Instant, Out, Span};
use session::admission::DENIED;
use session::{Renames, Sessions, gate};
use std::collections::BTreeMap;
use wire::command::CommandId;

/// How long a round waits for slow nodes. Their last answers count instead.
const ROUND_TIMEOUT: Span = Span::millis(250);
/// The least time between two rounds, for each node that is asked.
const GAP_PER_NODE: Span = Span::micros(250);
/// For so long after a node has demanded a password, a client that sends one needs no probe.
const PASSWORD_KNOWN: Span = Span::secs(10);

/// The requests of a probe.
const STEPS: [(ProbeStep, CommandId, &[&[u8]]); 3] = [
    (ProbeStep::Reset, CommandId::Reset, &[]),
    (ProbeStep::ProtectedMode, CommandId::Config, &[b"GET", b"protected-mode"]),
    (ProbeStep::Ping, CommandId::Ping, &[]),
];

/// What a node has answered.
#[derive(Default)]
struct Access {
    /// When the outstanding probe was sent.
    pending_since: Option<Instant>,
    needs_password: bool,
    is_protected: bool,
    /// It has no RESET (Redis before 6.2), so each probe needs a new connection.
    lacks_reset: bool,
}

/// The probes of one cluster.
#[derive(Default)]
pub(crate) struct Probes {
    nodes: BTreeMap<u32, Access>,
    /// The clients of the next round, and since when they wait.
    waiting: Vec<(ClientId, Instant)>,
    round: Option<Round>,
    not_before: Instant,
    password_known_until: Instant,
}

struct Round {
    clients: Vec<(ClientId, Instant)>,
    /// The nodes that it waits for.
    asked: Vec<u32>,
    has_answer: bool,
    until: Instant,
}

impl Probes {
    pub(crate) fn deadline(&self) -> Option<Instant> {
        match &self.round {
            Some(round) => Some(round.until),
            None => (!self.waiting.is_empty()).then_some(self.not_before),
        }
    }

    /// Whether the requests in `bytes` of an unauthenticated client have to wait for a probe.
    pub(crate) fn must_wait(&mut self, bytes: &[u8], cx: &mut Context<'_>) -> bool {
        if cx.now.mono < self.password_known_until && begins_with_credentials(bytes) {
            return false;
        }
        if cx.client.is_answered() {
            self.waiting.push((cx.client.id, cx.now.mono));
            cx.client.waits = true;
        }
        true
    }

    pub(crate) fn is_round_due(&self, now: Instant) -> bool {
        self.round.is_none() && self.deadline().is_some_and(|at| at <= now)
    }

    /// Starts a round, and probes those of `nodes` that have no outstanding probe.
    pub(crate) fn start_round(
        &mut self,
        mut nodes: Vec<u32>,
        sessions: &Sessions,
        renames: &Renames,
        links: &mut Links,
        now: Instant,
        out: &mut Out,
    ) {
        let clients = std::mem::take(&mut self.waiting);
        let mut sessions = clients.iter().filter_map(|(id, _)| sessions.get(id.conn));
        let has_remote = sessions.any(|session| !session.is_local());
        self.nodes.retain(|node, _| nodes.contains(node));
        nodes.retain(|node| {
            let since = &mut self.nodes.entry(*node).or_default().pending_since;
            let is_free = since.is_none();
            since.get_or_insert(now);
            is_free
        });
        for &node in &nodes {
            let login = links.logins().acquire(&Login { is_probe: true, ..Login::default() });
            for (step, id, args) in STEPS {
                if step != ProbeStep::ProtectedMode || has_remote {
                    let mut request = Vec::new();
                    renames.encode(id, args, &mut request);
                    let recipient = Recipient::Probe(node, step);
                    let pending = PendingRequest::query(recipient, &request, now);
                    links.send(node, login, pending, &request, out);
                }
            }
            links.release_login(login, now);
        }
        self.not_before = now + Span(GAP_PER_NODE.0 * nodes.len() as u64);
        let until = if nodes.is_empty() { now } else { now + ROUND_TIMEOUT };
        self.round = Some(Round { clients, asked: nodes, has_answer: false, until });
    }

    /// Records a node's answer; `None`: the connection was lost. If the node's probe is complete,
    /// returns whether its connection has to be closed.
    pub(crate) fn record(
        &mut self,
        node: u32,
        step: ProbeStep,
        reply: Option<&[u8]>,
    ) -> Option<bool> {
        let access = self.nodes.get_mut(&node)?;
        if let Some(reply) = reply {
            match step {
                ProbeStep::Reset => access.lacks_reset = is_error(reply),
                ProbeStep::ProtectedMode => access.is_protected = reply.ends_with(b"yes\r\n"),
                ProbeStep::Ping => access.needs_password = reply.starts_with(b"-NOAUTH"),
            }
        }
        if step != ProbeStep::Ping {
            return None;
        }
        access.pending_since = None;
        if let Some(round) = self.round.as_mut().filter(|round| round.asked.contains(&node)) {
            round.asked.retain(|asked| *asked != node);
            round.has_answer |= reply.is_some();
        }
        Some(access.lacks_reset)
    }

    /// Ends a round that is over. Returns the clients that it admits, to be resumed.
    pub(crate) fn end_round(
        &mut self,
        clients: &mut Clients,
        backend: &mut Backend,
        now: Instant,
        out: &mut Out,
    ) -> Option<Vec<ConnId>> {
        let round = self.round.take_if(|round| round.asked.is_empty() || round.until <= now)?;
        if !round.has_answer {
            backend.refresh_soon(now);
            self.repeat_round(round, clients, now, out);
            return None;
        }
        let needs_password = self.nodes.values().any(|node| node.needs_password);
        let is_protected = self.nodes.values().any(|node| node.is_protected);
        self.password_known_until = if needs_password { now + PASSWORD_KNOWN } else { now };
        let mut admitted = Vec::new();
        for (id, _) in round.clients {
            let Some((client, session)) = clients.with_session(id) else { continue };
            client.is_probed = true;
            if is_protected && !session.is_local() {
                out.queue(id.conn, DENIED.as_bytes());
                out.close_after_flush(id.conn);
            } else {
                session.set_closed(gate::AUTH, needs_password);
                admitted.push(id.conn);
            }
        }
        Some(admitted)
    }

    /// No node has answered. A client waits beyond its timeout only for a probe that was sent
    /// before it, which a busy node may still answer. Later probes would keep it forever.
    fn repeat_round(&mut self, round: Round, clients: &mut Clients, now: Instant, out: &mut Out) {
        let oldest = self.nodes.values().filter_map(|node| node.pending_since).min();
        for (id, since) in round.clients.into_iter().filter(|(id, _)| clients.get(*id).is_some()) {
            if oldest.unwrap_or(now) < since + RETRY_TIMEOUT {
                self.waiting.push((id, since));
            } else {
                out.queue(id.conn, RETRY_TIMEOUT_ERROR);
                out.close_after_flush(id.conn);
            }
        }
        self.not_before = now + RETRY_DELAY;
    }
}

/// Whether the next request is AUTH, or HELLO with credentials.
fn begins_with_credentials(bytes: &[u8]) -> bool {
    let starts = ["*2\r\n$4\r\nauth", "*3\r\n$4\r\nauth", "*5\r\n$5\r\nhello", "*7\r\n$5\r\nhello"];
    starts.into_iter().any(|start| {
        bytes.get(..start.len()).is_some_and(|head| head.eq_ignore_ascii_case(start.as_bytes()))
    })
}
