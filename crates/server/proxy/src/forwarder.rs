//! The TCP forwarder: connects each client to the current primary and copies bytes both ways.
//!
//! When the primary changes, its clients are disconnected. If the change was announced, their
//! requests wait instead, and those that can be moved continue on the new primary.
//! The clients of a replica set are [resumed](Resumption) after any loss of their server.

mod accept;
mod acknowledgements;
mod replica_reads;
mod shutdown;
mod traffic;
mod tunnels;

use crate::client::Client;
use crate::client_state::INVALIDATE_ALL;
use crate::greeting::{Greeting, Purpose};
use crate::maintenance::Maintenance;
use crate::outcomes::Outcomes;
use crate::pairs::{End, Pairs};
use crate::ports::Ports;
use crate::readers::{Failure, Readers};
use crate::resumption::{Budget, Resumption};
use acknowledgements::DelayedAcknowledgements;
use connector::{
    ConnectAttempt, HoldRoute, KeepClients, MoveClients, ReplicaSetRoute, Route, RouteTls, Target,
};
use core::net::IpAddr;
use machine::{
    Action, ConnId, Detail, Event, Instant, Level, Machine, NetError, Now, Out, Peer, Span, Status,
    Token,
};
use session::ClientSettings;
use std::collections::{BTreeMap, BTreeSet};
use tunnels::{Path, Tunnels};

/// Configuration of a [`Forwarder`].
pub struct Setup {
    /// Addresses to listen on, and whether each is required to exist on this host.
    pub bind: Vec<(IpAddr, bool)>,
    /// Length of the accept queue.
    pub backlog: u32,
    /// Source address of connections to servers, if configured.
    pub source: Option<IpAddr>,
    /// Maximum number of concurrent clients.
    pub clients: usize,
    /// It may be sent [`HoldRoute`], and so has to follow the state of its clients.
    pub moves_clients: bool,
}

/// Tells a proxy that its process is about to exit. It ends its clients' blocking pops, and serves
/// the other requests for [`connector::DRAIN_TIME`] if there were any. It then closes its ports,
/// and each client once that has its replies: a reply that is cut off may be the only copy of a
/// popped element.
pub struct CloseClients;

/// Whether the sender of the routes cannot authenticate to any server, so that its last route may
/// be outdated.
pub(crate) struct CredentialsRejected(pub(crate) bool);

/// How long an exit waits for those replies.
pub const CLOSE_TIMEOUT: Span = Span::millis(200);

/// A client whose server has not been reached yet.
struct WaitingClient {
    client: Box<Client>,
    since: Instant,
    next: Instant,
    reach: Option<ConnectAttempt>,
    path: Path,
    /// The server's name has turned out to be a loopback address.
    over_loopback: bool,
    /// Nothing has been read from it, not even a TLS handshake.
    is_new: bool,
}

/// State machine that forwards each client connection to the target of its port's route.
pub struct Forwarder {
    ports: Ports,
    source: Option<IpAddr>,
    max_clients: usize,
    moves_clients: bool,
    /// See [`CredentialsRejected`].
    is_owner_rejected: bool,
    /// Present if the routes lead to a replica set.
    replica_set: Option<ReplicaSetRoute>,
    readers: Readers,
    /// The routes whose requests wait for a new target, and until when.
    holds: BTreeMap<String, Instant>,
    waiting: BTreeMap<ConnId, WaitingClient>,
    /// The waiting clients, ordered by their next retry or timeout.
    due: BTreeSet<(Instant, ConnId)>,
    pairs: Pairs,
    /// The clients that are closed once they have their last replies.
    closing: BTreeSet<ConnId>,
    /// The client of each connection attempt.
    attempts: BTreeMap<Token, ConnId>,
    count: u64,
    tunnels: Tunnels,
    /// The memory for the requests that may have to be sent again.
    budget: Budget,
    acknowledgements: DelayedAcknowledgements,
    outcomes: Outcomes,
    /// When a server last refused a connection, which shows that its process has ended.
    refused_at: Option<Instant>,
    maintenance: Option<Maintenance>,
    /// When the clients are closed before an exit. Until then, none may pop a job.
    drain_end: Option<Instant>,
    /// It is closing them, so none is resumed.
    is_exiting: bool,
}

/// How long a client waits for a server; long enough for a failover.
const CONNECT_TIMEOUT: Span = Span::secs(5);
/// The same for a client that is being resumed; long enough for several failovers.
const RESUME_TIMEOUT: Span = Span::secs(30);
/// How long requests wait for an announced failover.
const HOLD_TIME: Span = Span::secs(1);
/// Delay between connection attempts.
const RETRY_DELAY: Span = Span::millis(50);
/// Reading from one end pauses while more than this many bytes are queued for the other.
const MAX_QUEUED: usize = 1 << 20;

/// For a remote client that the server would take for a local one.
const APPEARS_LOCAL: &[u8] =
    b"-DENIED The primary is reachable only over loopback, where it would \
    treat this remote client as local. Connect with the IP version of the primary's address, or \
    monitor the primary by an address that is not a loopback address.\r\n";

fn is_loopback(ip: IpAddr) -> bool {
    ip.to_canonical().is_loopback()
}

impl WaitingClient {
    fn new(client: Box<Client>, since: Instant) -> Self {
        WaitingClient {
            client,
            since,
            next: since,
            reach: None,
            path: Path::Direct,
            over_loopback: false,
            is_new: false,
        }
    }
}

/// The address to connect from. A server applies protected mode and its `local` restrictions by
/// the source address, so a remote client must not reach it from a loopback address.
fn source_for(
    client: &Client,
    target: &Target,
    over_loopback: bool,
    configured: Option<IpAddr>,
) -> Option<IpAddr> {
    let over_loopback = over_loopback || target.host.parse().is_ok_and(is_loopback);
    client.entry.filter(|_| over_loopback).or(configured)
}

/// Whether the server at the other end would take a remote client for a local one.
fn appears_local(client: &Client, peer: &Peer) -> bool {
    client.entry.is_some() && matches!(peer, Peer::Tcp { local, .. } if is_loopback(local.ip()))
}

impl Forwarder {
    /// Creates a forwarder with no routes.
    pub fn new(setup: Setup) -> Self {
        Forwarder {
            ports: Ports::new(setup.bind, setup.backlog),
            source: setup.source,
            max_clients: setup.clients,
            moves_clients: setup.moves_clients,
            is_owner_rejected: false,
            replica_set: None,
            readers: Readers::default(),
            holds: BTreeMap::new(),
            waiting: BTreeMap::new(),
            due: BTreeSet::new(),
            pairs: Pairs::default(),
            closing: BTreeSet::new(),
            attempts: BTreeMap::new(),
            count: 0,
            tunnels: Tunnels::default(),
            budget: Budget::default(),
            acknowledgements: DelayedAcknowledgements::default(),
            outcomes: Outcomes::default(),
            refused_at: None,
            maintenance: None,
            drain_end: None,
            is_exiting: false,
        }
    }

    /// Applies a route. If its target changed, moves or disconnects the clients of the old target.
    fn change(&mut self, route: Route, now: Instant, out: &mut Out) {
        let name = route.name.clone();
        if !self.ports.change(route, out) {
            return;
        }
        for conn in self.pairs.of(&name) {
            if let Some(server) = self.pairs.other(conn) {
                out.close(server);
            }
            self.detach(conn, now, out);
        }
        self.holds.remove(&name);
        for conn in self.forget_tunnels(&name, out) {
            self.connect(conn, now, out);
        }
    }

    /// Ends the pair of this end, whose other end is gone. A client waits for the next server if it
    /// can continue there.
    fn detach(&mut self, conn: ConnId, now: Instant, out: &mut Out) {
        self.recall_reads(conn, now, out);
        let is_client = self.pairs.client_mut(conn).is_some();
        let client = if is_client { Some(conn) } else { self.pairs.other(conn) };
        let is_answered = client.is_none_or(|client| self.readers.remove(client, now, out));
        let end = self.pairs.remove(conn).filter(|end| is_answered && !end.finished);
        if let Some(mut client) = end.and_then(|end| end.client).filter(|_| !self.is_exiting) {
            let is_planned = self.holds.contains_key(&client.route) && client.state.can_move();
            let since = match &mut client.resumption {
                Some(resumption) => resumption.interrupt(&mut client.state, is_planned, now),
                None => is_planned.then_some(now),
            };
            if let Some(since) = since {
                // Its keys may change before the next server tracks them.
                out.queue(conn, if client.state.is_tracking() { INVALIDATE_ALL } else { &[] });
                self.waiting.insert(conn, WaitingClient::new(client, since));
                // A server that closes each connection at once is asked less and less often.
                let delay = Span(now.since(since).0 / 4).min(Span(RETRY_DELAY.0 * 4));
                return self.reschedule(conn, now + delay);
            }
            self.outcomes.unknown += u64::from(client.state.awaits_replies());
        }
        self.closing.extend(is_client.then_some(conn));
        out.close_after_flush(conn);
    }

    /// Reschedules a waiting client.
    fn reschedule(&mut self, conn: ConnId, next: Instant) {
        if let Some(waiting) = self.waiting.get_mut(&conn) {
            self.due.remove(&(waiting.next, conn));
            waiting.next = next;
            self.due.insert((next, conn));
        }
    }

    /// Removes a client from the waiting set.
    fn forget(&mut self, conn: ConnId) -> Option<WaitingClient> {
        let waiting = self.waiting.remove(&conn)?;
        self.due.remove(&(waiting.next, conn));
        Some(waiting)
    }

    /// Starts connecting to the client's server, replacing any attempt in progress.
    fn connect(&mut self, conn: ConnId, now: Instant, out: &mut Out) {
        let is_optional = self.replica_set.as_ref().is_some_and(|route| route.is_tls_optional);
        let may_use_tls = self.decrypts() || is_optional;
        let Some(waiting) = self.waiting.get_mut(&conn) else { return };
        if let Some(old) = waiting.reach.take() {
            self.attempts.remove(&old.token());
            self.tunnels.on_timeout(waiting.path, now);
        }
        waiting.path = Path::Direct;
        // This precedes the wait for a primary, whose error a TLS client could not read otherwise.
        if waiting.is_new && may_use_tls {
            self.forget(conn);
            return out.act(Action::StartTls { conn, is_optional });
        }
        let is_interrupted = waiting.client.is_interrupted();
        let late = waiting.since + if is_interrupted { RESUME_TIMEOUT } else { CONNECT_TIMEOUT };
        let route = self.ports.route(&waiting.client.route).filter(|_| now < late);
        let Some(Route { target, .. }) = route else {
            let text =
                format!("-MASTERDOWN The primary of '{}' is not there\r\n", waiting.client.route);
            self.outcomes.unknown += u64::from(waiting.client.state.awaits_replies());
            self.forget(conn);
            // An error would tell the client that its request has not run.
            out.queue(conn, if is_interrupted { &[] } else { text.as_bytes() });
            return out.close_after_flush(conn);
        };
        if let Some(until) = self.holds.get(&waiting.client.route).filter(|until| now < **until) {
            return self.reschedule(conn, *until);
        }
        if target.port == 0 {
            return self.reschedule(conn, late);
        }
        if let Some(route) = &self.replica_set {
            waiting.client.transport.follow(&route.tls);
        }
        let source = source_for(&waiting.client, target, waiting.over_loopback, self.source);
        let target = target.clone();
        let path = self.begin_attempt(conn, &target, source, now, out);
        self.reschedule(conn, path.deadline(now).map_or(late, |deadline| deadline.min(late)));
    }

    /// Starts a waiting client's next attempt, unless it has to wait for a tunnel.
    fn begin_attempt(
        &mut self,
        conn: ConnId,
        target: &Target,
        source: Option<IpAddr>,
        now: Instant,
        out: &mut Out,
    ) -> Path {
        let path = self.choose_path(conn, source, now);
        let Some(waiting) = self.waiting.get_mut(&conn) else { return path };
        self.count += 1;
        let (token, uses_tls) = (Token(self.count), waiting.client.uses_tls());
        waiting.path = path;
        waiting.reach = Some(match path {
            Path::AwaitsTunnel => return path,
            Path::InTunnel(_, name) => ConnectAttempt::in_tunnel(name, token, out),
            _ => ConnectAttempt::begin_with(target, source, uses_tls, token, out),
        });
        self.attempts.insert(token, conn);
        path
    }

    fn failed(&mut self, token: Token, now: Instant) {
        let Some(conn) = self.attempts.remove(&token) else { return };
        let Some(waiting) = self.waiting.get_mut(&conn) else { return };
        waiting.reach = None;
        let retries_at_once = self.tunnels.on_failed(std::mem::take(&mut waiting.path));
        self.reschedule(conn, if retries_at_once { now } else { now + RETRY_DELAY });
    }

    /// Gives the client of an attempt its connection to the server.
    fn pair(&mut self, server: ConnId, peer: &Peer, token: Token, out: &mut Out) {
        let client = self.attempts.remove(&token);
        let waiting = client.and_then(|client| Some((client, self.forget(client)?)));
        let Some((client, mut waiting)) = waiting else { return out.close(server) };
        if appears_local(&waiting.client, peer) {
            out.close(server);
            if waiting.over_loopback {
                out.queue(client, APPEARS_LOCAL);
                return out.close_after_flush(client);
            }
            let since = waiting.since;
            self.waiting
                .insert(client, WaitingClient { over_loopback: true, reach: None, ..waiting });
            return self.reschedule(client, since);
        }
        let port = self.ports.route(&waiting.client.route).map(|route| route.port);
        if let Peer::Tcp { local, remote } = peer
            && local.ip() == remote.ip()
            && Some(remote.port()) == port
        {
            // The forwarder has connected to its own port instead of a server.
            let text = format_args!(
                "'sentinel proxy-port {}' is the port of the server itself: set another one",
                waiting.client.route
            );
            out.log(Level::Warning, text);
            out.close(server);
            self.ports.drop_listeners(&waiting.client.route, out);
            return out.close(client);
        }
        if let Some(resumption) = &mut waiting.client.resumption {
            resumption.on_reconnected(self.refused_at);
        }
        self.greet(&mut waiting.client, server, out);
        self.pairs.insert(client, server, waiting.client);
        // Input that arrived while connecting is still buffered.
        out.act(Action::ResumeReads { conn: client });
    }

    /// Sends a client's new server what has to precede its requests.
    fn greet(&self, client: &mut Client, server: ConnId, out: &mut Out) {
        if let Some(route) = &self.replica_set {
            let is_readable =
                client.uses_tls() || matches!(route.tls, RouteTls::Off | RouteTls::Separate { .. });
            let is_new = client.state.sent() == 0 && client.resumption.is_none();
            if is_readable && is_new && !client.state.is_pinned() {
                client.resumption = Some(Resumption::new(self.budget.clone()));
            }
            client.state.set_in_replica_set();
            let previous = client.resumption.as_ref().map(Resumption::connection_name);
            let (purpose, mut requests) =
                (previous.map_or(Purpose::Forwarding, Purpose::Resuming), Vec::new());
            client.greeting =
                Greeting::begin(&client.transport, &route.tls, purpose, &mut requests);
            out.queue(server, &requests);
        }
        out.queue(server, &client.state.restore(&ClientSettings::default()));
    }

    fn resolved(&mut self, token: Token, addresses: &[IpAddr], now: Instant, out: &mut Out) {
        let conn = self.attempts.get(&token);
        let waiting = conn.and_then(|conn| self.waiting.get_mut(conn));
        let Some(reach) = waiting.and_then(|waiting| waiting.reach.as_mut()) else { return };
        if reach.resolved(addresses, out).is_err() {
            self.failed(token, now);
        }
    }

    /// A client that half-closes still gets its replies: the half-close is forwarded after its
    /// requests, and the server closes the connection when it has replied.
    fn finished(&mut self, conn: ConnId, now: Instant, out: &mut Out) {
        self.leave_replica(conn, Failure::None, now, out);
        let Some(End { other, client: Some(client), finished }) = self.pairs.end_mut(conn) else {
            return out.close(conn);
        };
        *finished = true;
        if let Some(resumption) = &mut client.resumption {
            let mut notice = Vec::new();
            resumption.end_log(&client.state, &mut notice);
            out.queue(*other, &notice);
        }
        out.notify_when_drained(*other);
    }

    fn drained(&mut self, conn: ConnId, out: &mut Out) {
        if let Some(replica) = self.readers.conn_of(conn) {
            out.act(Action::ResumeReads { conn: replica });
        }
        let Some(sender) = self.pairs.other(conn) else { return };
        let has_finished = self.pairs.end_mut(sender).is_some_and(|end| end.finished);
        if !has_finished {
            out.act(Action::ResumeReads { conn: sender });
        } else if out.queued(conn) > 0 {
            out.notify_when_drained(conn);
        } else {
            out.act(Action::HalfClose { conn });
        }
    }

    fn closed(&mut self, conn: ConnId, now: Instant, out: &mut Out) {
        self.closing.remove(&conn);
        if let Some(other) = self.pairs.other(conn) {
            if let Some(Client { resumption: Some(resumption), state, .. }) =
                self.pairs.client_mut(other)
            {
                resumption.on_closed_by_server(state, now);
            }
            return self.detach(other, now, out);
        }
        if let Some(token) = self.tunnels.on_closed(conn) {
            return self.failed(token, now);
        }
        if let Some(reach) = self.forget(conn).and_then(|waiting| waiting.reach) {
            self.attempts.remove(&reach.token());
        }
    }

    fn wake(&mut self, now: Instant, out: &mut Out) {
        self.advance_maintenance(now, out);
        self.send_due_acknowledgements(now, out);
        if self.drain_end.take_if(|end| *end <= now).is_some() {
            self.close_clients(now, out);
        }
        for (route, _) in self.holds.extract_if(.., |_, until| *until <= now) {
            for conn in self.pairs.of(&route) {
                out.act(Action::ResumeReads { conn });
            }
        }
        while let Some((next, conn)) = self.due.first().copied()
            && next <= now
        {
            self.due.pop_first();
            self.connect(conn, now, out);
        }
        for conn in self.readers.timed_out(now) {
            // A client that does not read its replies says nothing about the replica.
            let is_slow = out.queued(conn) > MAX_QUEUED;
            self.leave_replica(
                conn,
                if is_slow { Failure::Client } else { Failure::Replica },
                now,
                out,
            );
        }
        self.ports.retry_failed(now, out);
    }
}

impl Machine for Forwarder {
    fn handle(&mut self, now: Now, event: Event<'_>, out: &mut Out) {
        let mono = now.mono;
        match event {
            event if self.on_replica_event(&event, mono, out) => {}
            Event::Received { conn, bytes } => self.received(conn, bytes, mono, out),
            Event::Started => out.keep_half_open(),
            Event::Drained { conn } => self.drained(conn, out),
            Event::HalfClosed { conn } => self.finished(conn, mono, out),
            Event::Accepted { conn, listener, peer } => {
                self.accepted(conn, peer, listener, mono, out);
            }
            Event::Connected { conn, token, peer } => self.on_connected(conn, peer, token, out),
            Event::ConnectFailed { token, why } => {
                if why == NetError::Refused {
                    self.refused_at = Some(mono);
                }
                self.failed(token, mono);
            }
            Event::Resolved { token, addresses } => self.resolved(token, addresses, mono, out),
            Event::Closed { conn, .. } => self.closed(conn, mono, out),
            Event::Message { from, message } => {
                if let Some(HoldRoute(name)) = message.downcast_ref() {
                    self.holds.insert(name.clone(), mono + HOLD_TIME);
                } else if let Some(route) = message.downcast_ref::<ReplicaSetRoute>() {
                    self.replica_set = Some(route.clone());
                } else if let Some(CredentialsRejected(is_rejected)) = message.downcast_ref() {
                    self.is_owner_rejected = *is_rejected;
                } else if message.is::<CloseClients>() {
                    self.begin_drain(mono, out);
                } else if message.is::<KeepClients>() {
                    self.maintenance = None;
                } else if let Some(request) = message.downcast_ref::<MoveClients>() {
                    self.maintenance = Some(Maintenance::begin(request.clone(), Some(from), now));
                } else if let Ok(route) = message.downcast::<Route>() {
                    self.change(*route, mono, out);
                }
            }
            Event::ListenFailed { token, why } => {
                if let Some(text) = self.ports.failed(token, why, mono) {
                    out.log(Level::Warning, format_args!("{text}"));
                }
            }
            Event::Wake => self.wake(mono, out),
            _ => {}
        }
    }

    fn status(&mut self, _: Now, _: Detail, _: &mut Out) -> Status {
        let is_closed = self.ports.open_routes().next().is_none();
        let not_ready = is_closed.then_some("no primary known, or port in use");
        let is_stopping = self.drain_end.is_some() || self.maintenance.is_some();
        let not_ready = not_ready.or(is_stopping.then_some("shutting down"));
        let not_ready =
            not_ready.or(self.is_owner_rejected.then_some("the servers reject the password"));
        let mut status = Status { not_ready, ..Status::default() };
        status.field("proxy_clients", self.pairs.count() + self.waiting.len() + self.closing.len());
        status.field("proxy_waiting_clients", self.waiting.len());
        self.outcomes.report(&mut status);
        let routes = self.ports.open_routes().filter(|route| route.target.port != 0);
        for Route { name, target: Target { host, port }, .. } in routes {
            status.field("route", name);
            status.field("route_address", format_args!("{host}:{port}"));
        }
        status
    }

    fn deadline(&self) -> Option<Instant> {
        let next = self.due.first().map(|(next, _)| *next);
        let maintenance = self.maintenance.as_ref().map(Maintenance::deadline);
        let (reads, acknowledgements) = (self.readers.deadline(), self.acknowledgements.deadline());
        let timers =
            [next, self.ports.again(), reads, acknowledgements, self.drain_end, maintenance];
        timers.into_iter().flatten().chain(self.holds.values().copied()).min()
    }
}
