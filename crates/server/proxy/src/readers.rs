//! The second connection of a forwarded client that has sent READONLY: the one to a replica.
//!
//! A read is kept until the replica has answered it. After any failure the primary gets the reads
//! that are left, so the client notices only a delay.

mod tunnel;

use crate::client::Client;
use crate::greeting::{Greeting, Purpose};
use connector::{ConnectAttempt, RouteTls, Target};
use core::net::IpAddr;
use machine::{Action, ConnId, Instant, Out, Span, Token};
use session::ClientSettings;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use tunnel::{Path, ReplicaTunnel};
use wire::proxied::{TUNNEL, TUNNEL_ACCEPTED};
use wire::reply_scanner::ReplyScanner;
use wire::request::encode;

/// Tokens of connection attempts are at least this.
const TOKENS: u64 = 1 << 59;
/// How long a replica may be silent, and for how long it gets no reads after a failure.
const TIMEOUT: Span = Span::secs(1);
const CHECK_INTERVAL: Span = Span::millis(250);
/// One read in this time goes to the primary, whose `timeout` would otherwise end the connection.
const KEEPALIVE: Span = Span::secs(30);
/// A client waits while this many bytes of its reads are unanswered.
const MAX_UNANSWERED: usize = 1 << 20;

/// What a replica's failure concerns.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Failure {
    /// Nothing: the connection is no longer needed, or was idle.
    None,
    /// One client, for example its password.
    Client,
    /// Every client.
    Replica,
}

/// The connections to replicas.
#[derive(Default)]
pub(crate) struct Readers {
    by_client: BTreeMap<ConnId, Reader>,
    /// The client of each connection, and of each attempt.
    clients: BTreeMap<ConnId, ConnId>,
    attempts: BTreeMap<Token, ConnId>,
    count: u64,
    tunnel: ReplicaTunnel,
    avoided_until: Instant,
    next_check: Option<Instant>,
}

struct Reader {
    link: Option<Link>,
    avoided_until: Instant,
    next_keepalive: Instant,
}

struct Link {
    target: Target,
    attempt: ConnectAttempt,
    path: Path,
    conn: Option<ConnId>,
    greeting: Greeting,
    /// The client's settings that the replica has been sent, and the replies that are due for them.
    settings: Arc<ClientSettings>,
    setup_replies: usize,
    unsent: Vec<u8>,
    unanswered: VecDeque<Vec<u8>>,
    unanswered_bytes: usize,
    scanner: ReplyScanner,
    progressed: Instant,
}

/// The replica, and how to connect to it.
pub(crate) struct Replica<'r> {
    pub(crate) target: &'r Target,
    pub(crate) source: Option<IpAddr>,
    pub(crate) tls: &'r RouteTls,
}

/// What an error reply says about the replica. Other errors are the same on the primary.
fn failure_of(reply: &[u8]) -> Option<Failure> {
    let is_any = |codes: &[&str]| codes.iter().any(|code| reply.starts_with(code.as_bytes()));
    if is_any(&["-MASTERDOWN ", "-LOADING ", "-BUSY "]) {
        Some(Failure::Replica)
    } else {
        is_any(&["-NOAUTH ", "-NOPERM ", "-NOSCRIPT "]).then_some(Failure::Client)
    }
}

/// Requests.
impl Readers {
    fn link(&self, client: ConnId) -> Option<&Link> {
        self.by_client.get(&client)?.link.as_ref()
    }

    /// Whether a replica has yet to answer reads of this client.
    #[inline]
    pub(crate) fn is_busy(&self, client: ConnId) -> bool {
        self.link(client).is_some_and(|link| !link.unanswered.is_empty())
    }

    pub(crate) fn is_full(&self, client: ConnId) -> bool {
        self.link(client).is_some_and(|link| link.unanswered_bytes > MAX_UNANSWERED)
    }

    /// Whether the client's next read should go to a replica.
    pub(crate) fn accepts(&mut self, client: ConnId, now: Instant) -> bool {
        let is_busy = self.is_busy(client);
        let new = || Reader { link: None, avoided_until: now, next_keepalive: now + KEEPALIVE };
        let reader = self.by_client.entry(client).or_insert_with(new);
        if now >= reader.next_keepalive {
            if !is_busy {
                reader.next_keepalive = now + KEEPALIVE;
            }
            return false;
        }
        // A connection that began now would stay outside the tunnel.
        let awaits_tunnel = reader.link.is_none() && self.tunnel.is_opening();
        !awaits_tunnel && now >= reader.avoided_until.max(self.avoided_until)
    }

    /// Sends a read that has been [accepted](Readers::accepts), after the state of its client.
    pub(crate) fn send(
        &mut self,
        (conn, client): (ConnId, &Client),
        request: &[u8],
        replica: &Replica<'_>,
        now: Instant,
        out: &mut Out,
    ) {
        if !self.is_busy(conn) && self.link(conn).is_none_or(|link| link.target != *replica.target)
        {
            self.close(conn, Failure::None, now, out);
            self.connect((conn, client), replica, now, out);
        }
        let Some(link) = self.by_client.get_mut(&conn).and_then(|reader| reader.link.as_mut())
        else {
            return;
        };
        if link.unanswered.is_empty() {
            link.progressed = now;
        }
        let settings = client.state.settings();
        if !Arc::ptr_eq(&link.settings, settings) {
            let requests = settings.requests_after(&link.settings);
            link.unsent.extend(requests.iter().flatten());
            link.setup_replies += requests.len();
            link.settings = Arc::clone(settings);
        }
        link.unsent.extend_from_slice(request);
        link.unanswered.push_back(request.to_vec());
        link.unanswered_bytes += request.len();
        link.flush(out);
        self.next_check.get_or_insert(now + CHECK_INTERVAL);
    }

    fn connect(
        &mut self,
        (conn, client): (ConnId, &Client),
        replica: &Replica<'_>,
        now: Instant,
        out: &mut Out,
    ) {
        // A tunnel for one client would only add a round trip to its connect.
        let is_alone = self.by_client.len() == 1;
        let Some(reader) = self.by_client.get_mut(&conn) else { return };
        self.count += 1;
        let (token, mut unsent) = (Token(TOKENS | self.count), Vec::new());
        self.attempts.insert(token, conn);
        let uses_tls = client.uses_tls();
        let path =
            if is_alone || uses_tls { Path::Direct } else { self.tunnel.join(replica, token, now) };
        let attempt = match path {
            Path::InTunnel(name) => ConnectAttempt::in_tunnel(name, token, out),
            _ => ConnectAttempt::begin_with(replica.target, replica.source, uses_tls, token, out),
        };
        reader.link = Some(Link {
            target: replica.target.clone(),
            attempt,
            path,
            conn: None,
            greeting: Greeting::begin(
                &client.transport,
                replica.tls,
                Purpose::Reading,
                &mut unsent,
            ),
            settings: Arc::default(),
            setup_replies: 0,
            unsent,
            unanswered: VecDeque::new(),
            unanswered_bytes: 0,
            scanner: ReplyScanner::default(),
            progressed: now,
        });
    }
}

/// Connections and replies.
impl Readers {
    /// The client for which this is a connection attempt.
    pub(crate) fn attempt_of(&self, token: Token) -> Option<ConnId> {
        self.attempts.get(&token).copied()
    }

    /// The client for which this is a connection to a replica.
    #[inline]
    pub(crate) fn client_of(&self, conn: ConnId) -> Option<ConnId> {
        self.clients.get(&conn).copied()
    }

    /// The client's connection to a replica.
    pub(crate) fn conn_of(&self, client: ConnId) -> Option<ConnId> {
        self.link(client)?.conn
    }

    fn link_mut(&mut self, client: ConnId) -> Option<&mut Link> {
        self.by_client.get_mut(&client)?.link.as_mut()
    }

    /// Returns whether the attempt goes on.
    pub(crate) fn resolved(&mut self, client: ConnId, addresses: &[IpAddr], out: &mut Out) -> bool {
        self.link_mut(client).is_some_and(|link| link.attempt.resolved(addresses, out).is_ok())
    }

    pub(crate) fn connected(&mut self, client: ConnId, conn: ConnId, out: &mut Out) {
        let Some(link) = self.link_mut(client) else { return out.close(conn) };
        link.conn = Some(conn);
        if let Path::OpensTunnel(_) = link.path {
            let mut request = Vec::new();
            encode(&["DEPLOYMENT", "PROXIED", TUNNEL], &mut request);
            out.queue(conn, &request);
        }
        link.flush(out);
        let token = link.attempt.token();
        self.attempts.remove(&token);
        self.clients.insert(conn, client);
    }

    /// Passes the complete replies in a replica's output to the client, and returns their length.
    ///
    /// # Errors
    /// The connection has to be [closed](Readers::close).
    pub(crate) fn received(
        &mut self,
        client: ConnId,
        bytes: &[u8],
        now: Instant,
        out: &mut Out,
    ) -> Result<usize, Failure> {
        let link = self.link_mut(client).ok_or(Failure::None)?;
        link.progressed = now;
        if let Path::OpensTunnel(name) = link.path {
            return self.on_tunnel_answer(client, name, bytes, now, out);
        }
        let mut at = link.greeting.take_replies(bytes).map_err(|_| Failure::Replica)?;
        while at < bytes.len() && !link.greeting.is_pending() {
            let Some(len) = link.scanner.find(&bytes[at..]).map_err(|_| Failure::Replica)? else {
                break;
            };
            let reply = &bytes[at..at + len];
            at += len;
            if let Some(failure) = failure_of(reply) {
                return Err(failure);
            } else if link.setup_replies == 0 {
                link.unanswered_bytes -= link.unanswered.pop_front().ok_or(Failure::Replica)?.len();
                out.queue(client, reply);
            } else if matches!(reply[0], b'-' | b'!') {
                return Err(Failure::Client);
            } else {
                link.setup_replies -= 1;
            }
        }
        Ok(at)
    }

    /// Without a tunnel, the connection continues as an ordinary one.
    #[cold]
    fn on_tunnel_answer(
        &mut self,
        client: ConnId,
        name: Token,
        bytes: &[u8],
        now: Instant,
        out: &mut Out,
    ) -> Result<usize, Failure> {
        let link = self.by_client.get_mut(&client).and_then(|reader| reader.link.as_mut());
        let link = link.ok_or(Failure::None)?;
        let Some(len) = link.scanner.find(bytes).map_err(|_| Failure::Replica)? else {
            return Ok(0);
        };
        let is_accepted = bytes[..len] == *TUNNEL_ACCEPTED;
        link.path = self.tunnel.on_answer(name, is_accepted, now);
        if let Some(conn) = link.conn.filter(|_| is_accepted) {
            out.act(Action::StartTunnel { conn, name });
        }
        link.flush(out);
        Ok(len)
    }

    /// The replica has closed the client's connection.
    pub(crate) fn on_closed(&mut self, client: ConnId) {
        if let Some(conn) = self.link_mut(client).and_then(|link| link.conn.take()) {
            self.clients.remove(&conn);
        }
    }

    /// Closes a client's connection to the replica. Returns the reads that it has not answered.
    pub(crate) fn close(
        &mut self,
        client: ConnId,
        failure: Failure,
        now: Instant,
        out: &mut Out,
    ) -> VecDeque<Vec<u8>> {
        let Some(reader) = self.by_client.get_mut(&client) else { return VecDeque::new() };
        match failure {
            Failure::None => {}
            Failure::Client => reader.avoided_until = now + TIMEOUT,
            Failure::Replica => self.avoided_until = now + TIMEOUT,
        }
        let Some(link) = reader.link.take() else { return VecDeque::new() };
        self.attempts.remove(&link.attempt.token());
        self.tunnel.leave(link.path, failure == Failure::Replica);
        if let Some(conn) = link.conn {
            self.clients.remove(&conn);
            out.close(conn);
        }
        link.unanswered
    }

    /// Forgets a client. Returns whether all its reads had been answered.
    pub(crate) fn remove(&mut self, client: ConnId, now: Instant, out: &mut Out) -> bool {
        let is_answered = self.close(client, Failure::None, now, out).is_empty();
        self.by_client.remove(&client);
        is_answered
    }

    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.next_check
    }

    /// The clients whose replica has been silent for too long.
    pub(crate) fn timed_out(&mut self, now: Instant) -> Vec<ConnId> {
        if self.next_check.take_if(|at| *at <= now).is_none() {
            return Vec::new();
        }
        let busy: Vec<ConnId> =
            self.by_client.keys().copied().filter(|client| self.is_busy(*client)).collect();
        self.next_check = (!busy.is_empty()).then_some(now + CHECK_INTERVAL);
        let is_late = |link: &Link| now.since(link.progressed) > TIMEOUT;
        busy.into_iter().filter(|client| self.link(*client).is_some_and(is_late)).collect()
    }
}

impl Link {
    fn flush(&mut self, out: &mut Out) {
        if let Some(conn) = self.conn.filter(|_| !matches!(self.path, Path::OpensTunnel(_))) {
            out.queue(conn, &self.unsent);
            self.unsent.clear();
        }
    }
}
