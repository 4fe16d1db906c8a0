//! The pool of connections to servers.

use super::link::{Link, LinkState, PendingRequest, Skipped, Traffic};
use super::login::LoginId;
use super::status::ServerTotals;
use connector::{ConnectAttempt, SlotMap, Target};
use core::net::IpAddr;
use machine::{Address, ConnId, Instant, Out, Token};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use wire::reply_scanner::ReplyScanner;

/// With more than this many unanswered bytes on a connection, a client that adds to it waits for
/// its replies.
const MAX_UNANSWERED_BYTES: usize = 64 << 20;

/// Identifies a server connection by index and generation, so that a stale ID matches nothing.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct LinkId {
    at: u32,
    generation: u64,
}

/// The node that embeds this proxy.
pub(crate) struct OwnNode {
    /// Its endpoint in the slot map.
    target: Target,
    ip: IpAddr,
    machine: Address,
}

impl OwnNode {
    /// The sender of a slot map. Where that has no host, the seed's applies.
    pub(crate) fn of(map: &SlotMap, seeds: &[Target], machine: Address) -> Option<Self> {
        let (mut target, seed) = (map.own.clone()?, &seeds.first()?.host);
        if target.host.is_empty() {
            target.host.clone_from(seed);
        }
        Some(OwnNode { target, ip: map.ip.or(seed.parse().ok())?, machine })
    }
}

/// All server connections: shared, dedicated and idle.
#[derive(Default)]
pub(crate) struct Links {
    all: Vec<Option<(u64, Box<Link>)>>,
    free: Vec<u32>,
    by_conn: Vec<Option<LinkId>>,
    /// Shared connections, by login and server.
    shared: Vec<Vec<Option<LinkId>>>,
    /// Released dedicated connections available for reuse, by server and login.
    idle: BTreeMap<(u32, LoginId), Vec<LinkId>>,
    attempts: BTreeMap<Token, LinkId>,
    /// Connections with requests to send at the end of the event-loop iteration.
    unsent: Vec<LinkId>,
    count: u64,
    /// The totals of the connections that have been removed, by server.
    pub(crate) closed: BTreeMap<u32, ServerTotals>,
    /// Whether new connections use TLS.
    pub(crate) tls: bool,
    pub(crate) own_node: Option<OwnNode>,
    /// Cluster nodes that have lost a connection and not answered since. A dying process may still
    /// accept the next one, and a write sent over it would be in doubt too.
    pub(crate) suspect: BTreeSet<u32>,
    /// A connection has exceeded [`MAX_UNANSWERED_BYTES`].
    pub(crate) heavy: bool,
    /// When unused connections are closed.
    pub(crate) sweep: Option<Instant>,
}

impl Links {
    #[inline]
    pub(crate) fn at(&self, conn: ConnId) -> Option<LinkId> {
        *self.by_conn.get(conn.0 as usize)?
    }

    #[inline]
    pub(crate) fn get_mut(&mut self, id: LinkId) -> Option<&mut Link> {
        let (life, link) = self.all.get_mut(id.at as usize)?.as_mut()?;
        (*life == id.generation).then_some(&mut **link)
    }

    /// The connection to a server that clients with this login share.
    #[inline]
    pub(crate) fn shared(&self, server: u32, login: LoginId) -> Option<LinkId> {
        *self.shared.get(login.0 as usize)?.get(server as usize)?
    }

    /// Registers a connection as the shared one for this server and login.
    fn share(&mut self, server: u32, login: LoginId, id: LinkId) {
        let (login, server) = (login.0 as usize, server as usize);
        if self.shared.len() <= login {
            self.shared.resize_with(login + 1, Vec::new);
        }
        if self.shared[login].len() <= server {
            self.shared[login].resize(server + 1, None);
        }
        self.shared[login][server] = Some(id);
    }

    /// Queues a request on a connection.
    #[inline]
    pub(crate) fn push(&mut self, id: LinkId, expected: PendingRequest, request: &[u8]) {
        let Some(link) = self.get_mut(id) else { return };
        let (first, kept) = (link.push(expected, request), link.resend_buffer.len());
        self.heavy |= kept > MAX_UNANSWERED_BYTES;
        if first {
            self.unsent.push(id);
        }
    }

    /// Sends all queued requests, at the end of the event-loop iteration.
    #[inline]
    pub(crate) fn send(&mut self, out: &mut Out) {
        while let Some(id) = self.unsent.pop() {
            if let Some(link) = self.get_mut(id) {
                link.send(out);
            }
        }
    }

    /// Begins to connect.
    pub(crate) fn open(
        &mut self,
        server: u32,
        target: &Target,
        login: LoginId,
        out: &mut Out,
    ) -> LinkId {
        self.count += 1;
        let attempt = ConnectAttempt::begin_with(target, None, self.tls, Token(self.count), out);
        self.add(server, login, attempt)
    }

    /// Begins to connect, and registers the connection as the shared one. To the proxy's own node
    /// it bypasses the network. Dedicated connections do not: they can be many, and mostly wait.
    pub(crate) fn open_shared(
        &mut self,
        server: u32,
        target: &Target,
        login: LoginId,
        out: &mut Out,
    ) -> LinkId {
        let id = match self.own_node.as_ref().filter(|own| own.target == *target) {
            Some(&OwnNode { ip, machine, .. }) => {
                self.count += 1;
                let (address, token) = ((ip, target.port).into(), Token(self.count));
                self.add(server, login, ConnectAttempt::in_process(machine, address, token, out))
            }
            None => self.open(server, target, login, out),
        };
        self.share(server, login, id);
        id
    }

    fn add(&mut self, server: u32, login: LoginId, attempt: ConnectAttempt) -> LinkId {
        let token = attempt.token();
        let link = Link {
            server,
            login,
            stage: LinkState::Connecting(attempt),
            extent: ReplyScanner::default(),
            pending: VecDeque::new(),
            resend_buffer: super::resend_buffer::ResendBuffer::default(),
            unsent: 0,
            last_received: Instant(0),
            is_stalled: false,
            proven: false,
            is_probing: false,
            is_half_closing: false,
            skipped: Skipped::default(),
            traffic: Traffic::default(),
            owner: None,
            is_pubsub: false,
            subscribed: [false; 2],
        };
        let at = self.free.pop().unwrap_or(self.all.len() as u32);
        if at as usize == self.all.len() {
            self.all.push(None);
        }
        self.all[at as usize] = Some((self.count, Box::new(link)));
        let id = LinkId { at, generation: self.count };
        self.attempts.insert(token, id);
        id
    }

    pub(crate) fn attempt(&self, token: Token) -> Option<LinkId> {
        self.attempts.get(&token).copied()
    }

    /// Starts the handshake on a new connection. Returns `None` if it is no longer needed.
    pub(crate) fn connected(
        &mut self,
        conn: ConnId,
        token: Token,
        greeting: Vec<u8>,
        count: u32,
        out: &mut Out,
    ) -> Option<LinkId> {
        let id = self.attempts.remove(&token)?;
        if self.by_conn.len() <= conn.0 as usize {
            self.by_conn.resize(conn.0 as usize + 1, None);
        }
        self.by_conn[conn.0 as usize] = Some(id);
        let server = self.get_mut(id)?.server;
        let is_suspect = self.suspect.contains(&server);
        let link = self.get_mut(id)?;
        if count > 0 {
            link.stage = LinkState::Handshake(conn, count);
            out.queue(conn, &greeting);
        } else if is_suspect {
            (link.stage, link.is_probing) = (LinkState::Handshake(conn, 1), true);
            out.queue(conn, b"*1\r\n$4\r\nPING\r\n");
        } else {
            link.stage = LinkState::Ready(conn);
            link.send(out);
        }
        Some(id)
    }

    /// Removes a connection, closing it if it is open.
    pub(crate) fn remove(&mut self, id: LinkId, out: &mut Out) -> Option<Box<Link>> {
        self.get_mut(id)?;
        let (_, link) = self.all[id.at as usize].take()?;
        self.free.push(id.at);
        self.closed.entry(link.server).or_default().add_traffic(&link);
        match &link.stage {
            LinkState::Connecting(reach) => drop(self.attempts.remove(&reach.token())),
            LinkState::Handshake(conn, _) | LinkState::Ready(conn) => {
                self.by_conn[conn.0 as usize] = None;
                out.close(*conn);
            }
        }
        if let Some(idle) = self.idle.get_mut(&(link.server, link.login)) {
            idle.retain(|other| *other != id);
        }
        if self.shared(link.server, link.login) == Some(id) {
            self.shared[link.login.0 as usize][link.server as usize] = None;
        }
        Some(link)
    }

    /// The server at the other end.
    pub(crate) fn server(&self, id: LinkId) -> Option<u32> {
        let (life, link) = self.all.get(id.at as usize)?.as_ref()?;
        (*life == id.generation).then_some(link.server)
    }

    /// Returns the number of connection attempts so far.
    pub(crate) fn total_opened(&self) -> u64 {
        self.count
    }

    /// Returns the number of connections.
    pub(crate) fn len(&self) -> usize {
        self.all.len() - self.free.len()
    }

    /// How many requests a connection has answered; `None` if it is gone.
    pub(crate) fn answered(&self, id: LinkId) -> Option<u64> {
        let (life, link) = self.all.get(id.at as usize)?.as_ref()?;
        (*life == id.generation).then(|| link.traffic.requests - link.pending.len() as u64)
    }

    /// Returns whether an idle connection is available.
    pub(crate) fn has_idle(&self, server: u32, login: LoginId) -> bool {
        self.idle.get(&(server, login)).is_some_and(|idle| !idle.is_empty())
    }

    /// Returns whether there are any connections.
    pub(crate) fn is_busy(&self) -> bool {
        self.free.len() < self.all.len()
    }

    /// Iterates over all connections.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Link> {
        self.all.iter().flatten().map(|(_, link)| &**link)
    }

    /// Lists the connections with pending requests: the server, whether the oldest request blocks,
    /// and since when the connection has been silent.
    pub(crate) fn oldest(&self) -> impl Iterator<Item = (LinkId, u32, (bool, Instant))> {
        self.all.iter().zip(0..).filter_map(|(link, at)| {
            let (life, link) = link.as_ref()?;
            let id = LinkId { at, generation: *life };
            let first = link.pending.front()?;
            Some((id, link.server, (first.blocks, first.sent.max(link.last_received))))
        })
    }

    /// Moves a dedicated connection to the idle list.
    pub(crate) fn release(&mut self, id: LinkId) {
        if let Some(link) = self.get_mut(id) {
            link.owner = None;
            let key = (link.server, link.login);
            self.idle.entry(key).or_default().push(id);
        }
    }

    /// Takes a connection from the idle list.
    pub(crate) fn take_idle(&mut self, server: u32, login: LoginId) -> Option<LinkId> {
        self.idle.get_mut(&(server, login))?.pop()
    }

    /// Closes all idle connections.
    pub(crate) fn close_idle(&mut self, out: &mut Out) {
        for id in std::mem::take(&mut self.idle).into_values().flatten() {
            self.remove(id, out);
        }
    }

    /// Closes a login's unused connections. Returns whether none remain.
    pub(crate) fn close_of(&mut self, login: LoginId, out: &mut Out) -> bool {
        let mut all = true;
        for at in 0..self.all.len() {
            let of_login = self.all[at].as_ref().filter(|(_, link)| link.login == login);
            if let Some((life, link)) = of_login {
                let unused = link.pending.is_empty() && link.owner.is_none();
                if unused {
                    self.remove(LinkId { at: at as u32, generation: *life }, out);
                }
                all &= unused;
            }
        }
        all
    }
}
