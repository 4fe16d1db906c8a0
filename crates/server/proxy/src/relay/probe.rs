//! Whether a new client of a cluster needs a password, or is kept out by protected mode.
//!
//! A shared connection keeps the access that it had when it was opened, so the nodes cannot be left
//! to reject a client that came after CONFIG SET. Before its first request, every primary is
//! therefore asked how it would treat a new connection: by RESET and PING over a connection that is
//! used for nothing else. One round of probes serves all clients that came before it.

use super::backend::{Backend, RETRY_DELAY, RETRY_TIMEOUT, RETRY_TIMEOUT_ERROR};
use super::cluster::Cluster;
use super::dispatch::OutgoingRequest;
use super::link::{Owner, PendingRequest, Recipient};
use super::links::LinkId;
use super::login::Login;
use super::merge::is_error;
use super::{ClientContext, Relay};
use machine::{Instant, Now, Out, Span};
use session::admission::DENIED;
use session::gate;
use std::collections::BTreeMap;
use wire::command::CommandId;

/// How long a round waits for slow nodes. Their last answers count instead.
const ROUND_TIMEOUT: Span = Span::millis(250);
/// The least time between two rounds, for each node that is asked.
const GAP_PER_NODE: Span = Span::micros(250);
/// For so long after a node has demanded a password, a client that sends one needs no probe.
const PASSWORD_KNOWN: Span = Span::secs(10);

/// The requests of a probe.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Step {
    Reset,
    ProtectedMode,
    Ping,
}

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
    waiting: Vec<(Owner, Instant)>,
    round: Option<Round>,
    not_before: Instant,
    password_known_until: Instant,
}

struct Round {
    clients: Vec<(Owner, Instant)>,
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
}

/// Whether the next request is AUTH, or HELLO with credentials.
fn begins_with_credentials(bytes: &[u8]) -> bool {
    let starts = ["*2\r\n$4\r\nauth", "*3\r\n$4\r\nauth", "*5\r\n$5\r\nhello", "*7\r\n$5\r\nhello"];
    let is =
        |start: &str| bytes.get(..start.len()).map(|it| it.eq_ignore_ascii_case(start.as_bytes()));
    starts.into_iter().any(|start| is(start) == Some(true))
}

impl Relay {
    fn cluster_mut(&mut self, front: u16) -> Option<&mut Cluster> {
        match &mut self.backends[usize::from(front)] {
            Backend::Cluster(cluster) => Some(cluster),
            Backend::Pool(_) => None,
        }
    }

    /// Whether the requests in `bytes` of an unauthenticated client have to wait for a probe.
    #[cold]
    pub(super) fn awaits_probe(&mut self, bytes: &[u8], cx: &mut ClientContext<'_>) -> bool {
        let (front, now) = (cx.client.front, cx.now.mono);
        let is_decided =
            cx.client.probed || self.admission(front).acl.default_user().requires_auth();
        let Some(cluster) = self.cluster_mut(front).filter(|_| !is_decided) else { return false };
        if now < cluster.probes.password_known_until && begins_with_credentials(bytes) {
            return false;
        }
        if cx.is_answered() {
            let owner = Owner { conn: cx.session.conn, generation: cx.client.replies.generation };
            cluster.probes.waiting.push((owner, now));
            cx.client.waits = true;
        }
        true
    }

    /// Ends a round that is over, and starts the next one if it is due.
    pub(super) fn advance_probes(&mut self, front: u16, now: Now, out: &mut Out) {
        let Some(Cluster { probes, .. }) = self.cluster_mut(front) else { return };
        let is_over = |round: &mut Round| round.asked.is_empty() || round.until <= now.mono;
        if let Some(round) = probes.round.take_if(is_over) {
            self.end_round(front, round, now, out);
        }
        let Some(Cluster { probes, .. }) = self.cluster_mut(front) else { return };
        if probes.round.is_none() && probes.deadline().is_some_and(|at| at <= now.mono) {
            self.start_round(front, now.mono, out);
        }
    }

    fn start_round(&mut self, front: u16, now: Instant, out: &mut Out) {
        let Some(cluster) = self.cluster_mut(front) else { return };
        let (mut nodes, seeds) = (cluster.servers.clone(), cluster.seeds.nodes.clone());
        let clients = std::mem::take(&mut cluster.probes.waiting);
        if nodes.is_empty() {
            nodes = seeds.iter().map(|seed| self.server(seed, front)).collect();
        }
        let mut sessions = clients.iter().filter_map(|(owner, _)| self.sessions.get(owner.conn));
        let has_remote = sessions.any(|session| !session.is_local());
        let Some(Cluster { probes, .. }) = self.cluster_mut(front) else { return };
        probes.nodes.retain(|node, _| nodes.contains(node));
        let is_free = |node: &u32| {
            let since = &mut probes.nodes.entry(*node).or_default().pending_since;
            let is_free = since.is_none();
            since.get_or_insert(now);
            is_free
        };
        nodes.retain(is_free);
        probes.not_before = now + Span(GAP_PER_NODE.0 * nodes.len() as u64);
        let until = if nodes.is_empty() { now } else { now + ROUND_TIMEOUT };
        probes.round = Some(Round { clients, asked: nodes.clone(), has_answer: false, until });
        for node in nodes {
            self.send_probe(node, has_remote, now, out);
        }
    }

    fn send_probe(&mut self, node: u32, has_remote: bool, now: Instant, out: &mut Out) {
        let login = self.logins.acquire(&Login { is_probe: true, ..Login::default() });
        let steps: [(_, _, &[&[u8]]); 3] = [
            (Step::Reset, CommandId::Reset, &[]),
            (Step::ProtectedMode, CommandId::Config, &[b"GET", b"protected-mode"]),
            (Step::Ping, CommandId::Ping, &[]),
        ];
        for (step, id, args) in steps {
            if step != Step::ProtectedMode || has_remote {
                let mut request = Vec::new();
                self.renames_at(node).encode(id, args, &mut request);
                let sending = OutgoingRequest { shard: 0, writes: false, request: &request };
                let expected = PendingRequest::new(Recipient::Probe(step), &sending, now);
                self.send_to(node, login, expected, &request, out);
            }
        }
        self.release_login(login, now);
    }

    /// A node has answered a step of a probe over `link`; `None`: the connection was lost.
    #[cold]
    pub(super) fn probed(
        &mut self,
        (node, link): (u32, LinkId),
        step: Step,
        reply: Option<&[u8]>,
        now: Now,
        out: &mut Out,
    ) {
        let front = self.servers[node as usize].1;
        let Some(Cluster { probes, .. }) = self.cluster_mut(front) else { return };
        let Some(access) = probes.nodes.get_mut(&node) else { return };
        match (step, reply) {
            (Step::Reset, Some(reply)) => access.lacks_reset = is_error(reply),
            (Step::ProtectedMode, Some(reply)) => access.is_protected = reply.ends_with(b"yes\r\n"),
            (Step::Ping, Some(reply)) => access.needs_password = reply.starts_with(b"-NOAUTH"),
            (_, None) => {}
        }
        if step != Step::Ping {
            return;
        }
        access.pending_since = None;
        let lacks_reset = access.lacks_reset;
        if let Some(round) = probes.round.as_mut().filter(|round| round.asked.contains(&node)) {
            round.asked.retain(|asked| *asked != node);
            round.has_answer |= reply.is_some();
        }
        if lacks_reset {
            self.links.remove(link, out);
        }
        self.advance_probes(front, now, out);
    }

    fn end_round(&mut self, front: u16, round: Round, now: Now, out: &mut Out) {
        let Some(Cluster { probes, .. }) = self.cluster_mut(front) else { return };
        if !round.has_answer {
            return self.repeat_round(front, round, now.mono, out);
        }
        let needs_password = probes.nodes.values().any(|node| node.needs_password);
        let is_protected = probes.nodes.values().any(|node| node.is_protected);
        probes.password_known_until =
            now.mono + if needs_password { PASSWORD_KNOWN } else { Span(0) };
        for (Owner { conn, generation: birth }, _) in round.clients {
            let Some(client) = self.client_of(conn, birth) else { continue };
            client.probed = true;
            let Some(session) = self.sessions.get_mut(conn) else { continue };
            if is_protected && !session.is_local() {
                out.queue(conn, DENIED.as_bytes());
                out.close_after_flush(conn);
                continue;
            }
            session.set_closed(gate::AUTH, needs_password);
            self.resume(conn, now, out);
        }
    }

    /// No node has answered. A client waits beyond its timeout only for a probe that was sent
    /// before it, which a busy node may still answer. Later probes would keep it forever.
    fn repeat_round(&mut self, front: u16, round: Round, now: Instant, out: &mut Out) {
        let Some(Cluster { probes, .. }) = self.cluster_mut(front) else { return };
        let oldest = probes.nodes.values().filter_map(|node| node.pending_since).min();
        let mut waiting = Vec::new();
        for (owner, since) in round.clients {
            if self.client_of(owner.conn, owner.generation).is_none() {
                continue;
            }
            if oldest.unwrap_or(now) < since + RETRY_TIMEOUT {
                waiting.push((owner, since));
            } else {
                out.queue(owner.conn, RETRY_TIMEOUT_ERROR);
                out.close_after_flush(owner.conn);
            }
        }
        let Some(cluster) = self.cluster_mut(front) else { return };
        cluster.refresh_soon(now);
        cluster.probes.waiting.append(&mut waiting);
        cluster.probes.not_before = now + RETRY_DELAY;
    }
}
