//! The servers and the connections to them.

mod link;
mod link_log;
mod reattachment;
mod resend_buffer;

use super::lanes::Lane;
use super::login::{Login, LoginId, Logins};
use super::request::{ClientId, PendingRequest};
use crate::pools::stats::ServerStats;
use connector::{ConnectAttempt, SlotMap, Target};
use core::net::IpAddr;
use link::LinkState;
use machine::{Address, ConnId, Instant, Out, Span, Status, Token};
use reattachment::Reattachment;
pub(crate) use reattachment::Refusal;
use std::collections::{BTreeMap, BTreeSet};

pub(crate) use link::{Link, LostRequest, Skipped, SubscriptionReply};

/// With more than this many unanswered bytes on a connection, a client that adds to it waits for
/// its replies.
const MAX_UNANSWERED_BYTES: usize = 64 << 20;
/// Delay after which unused connections are closed.
const IDLE_TIMEOUT: Span = Span::secs(10);

/// Identifies a server connection by index and generation, so that a stale ID matches nothing.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct LinkId {
    at: u32,
    generation: u64,
}

/// The node that embeds this proxy.
struct OwnNode {
    /// Its endpoint in the slot map.
    target: Target,
    ip: IpAddr,
    machine: Address,
}

/// All server connections: shared, dedicated and idle.
#[derive(Default)]
pub(crate) struct Links {
    /// Address and frontend of every server seen so far, by server index.
    servers: Vec<(Target, u16)>,
    logins: Logins,
    all: Vec<Option<(u64, Box<Link>)>>,
    free: Vec<u32>,
    by_conn: Vec<Option<LinkId>>,
    /// Shared connections, by login, server and lane.
    shared: Vec<Vec<[Option<LinkId>; Lane::COUNT]>>,
    /// Released dedicated connections available for reuse, by server and login.
    idle: BTreeMap<(u32, LoginId), Vec<LinkId>>,
    attempts: BTreeMap<Token, LinkId>,
    /// Connections with requests to send at the end of the event-loop iteration.
    unsent: Vec<LinkId>,
    count: u64,
    /// The totals of the connections that have been removed, by server.
    closed: BTreeMap<u32, ServerStats>,
    /// Whether new connections use TLS.
    tls: bool,
    /// The servers are the nodes of a deployment, which keep reply logs.
    logs_replies: bool,
    reattaching: BTreeMap<LinkId, Reattachment>,
    next_reattachment_check: Option<Instant>,
    own_node: Option<OwnNode>,
    /// Cluster nodes that have lost a connection and not answered since. A dying process may still
    /// accept the next one, and a write sent over it would be in doubt too.
    suspect: BTreeSet<u32>,
    /// The tracking clients that have lost a connection, and with it their invalidations.
    interrupted_trackers: Vec<ClientId>,
    /// A connection has exceeded [`MAX_UNANSWERED_BYTES`].
    is_overloaded: bool,
    /// When unused connections are closed.
    sweep: Option<Instant>,
    /// Maximum number of connections, including the `client_count` connections of clients.
    files: usize,
    client_count: usize,
}

impl Links {
    pub(crate) fn new(files: usize) -> Self {
        Links { files, ..Links::default() }
    }

    pub(crate) fn login(&self, id: LoginId) -> &Login {
        self.logins.get(id)
    }

    pub(crate) fn logins(&mut self) -> &mut Logins {
        &mut self.logins
    }

    pub(crate) fn uses_tls(&self) -> bool {
        self.tls
    }

    pub(crate) fn set_tls(&mut self, tls: bool) {
        self.tls = tls;
    }

    #[inline]
    pub(crate) fn logs_replies(&self) -> bool {
        self.logs_replies
    }

    pub(crate) fn set_logs_replies(&mut self, logs_replies: bool) {
        self.logs_replies = logs_replies;
    }

    /// Records the sender of a slot map. Where the map has no host for it, the seed's applies.
    pub(crate) fn set_own_node(&mut self, map: &SlotMap, seeds: &[Target], machine: Address) {
        self.own_node = map.own.clone().zip(seeds.first()).and_then(|(mut target, seed)| {
            if target.host.is_empty() {
                target.host.clone_from(&seed.host);
            }
            Some(OwnNode { target, ip: map.ip.or(seed.host.parse().ok())?, machine })
        });
    }

    pub(crate) fn set_client_count(&mut self, count: usize) {
        self.client_count = count;
    }

    /// The number of file descriptors that server connections leave to clients.
    pub(crate) fn client_capacity(&self) -> usize {
        self.files.saturating_sub(self.len())
    }

    /// Whether there is a file descriptor for one more connection.
    pub(crate) fn has_files(&self) -> bool {
        self.client_count < self.client_capacity()
    }

    /// Gives a frontend's server a new index.
    pub(crate) fn add_server(&mut self, target: &Target, front: u16) -> u32 {
        self.servers.push((target.clone(), front));
        self.servers.len() as u32 - 1
    }

    /// Returns the index of a frontend's server, registering the server if it is new.
    pub(crate) fn server_index(&mut self, target: &Target, front: u16) -> u32 {
        let known = self.servers.iter().position(|server| server.0 == *target && server.1 == front);
        known.map_or_else(|| self.add_server(target, front), |index| index as u32)
    }

    pub(crate) fn target(&self, server: u32) -> &Target {
        &self.servers[server as usize].0
    }

    pub(crate) fn front(&self, server: u32) -> u16 {
        self.servers[server as usize].1
    }

    #[inline]
    pub(crate) fn at(&self, conn: ConnId) -> Option<LinkId> {
        *self.by_conn.get(conn.0 as usize)?
    }

    pub(crate) fn get(&self, id: LinkId) -> Option<&Link> {
        let (generation, link) = self.all.get(id.at as usize)?.as_ref()?;
        (*generation == id.generation).then_some(link)
    }

    #[inline]
    pub(crate) fn get_mut(&mut self, id: LinkId) -> Option<&mut Link> {
        let (generation, link) = self.all.get_mut(id.at as usize)?.as_mut()?;
        (*generation == id.generation).then_some(link)
    }

    /// The server at the other end.
    pub(crate) fn server(&self, id: LinkId) -> Option<u32> {
        Some(self.get(id)?.server)
    }

    /// Returns the number of connections.
    pub(crate) fn len(&self) -> usize {
        self.all.len() - self.free.len()
    }

    /// Returns the number of connection attempts so far.
    pub(crate) fn total_opened(&self) -> u64 {
        self.count
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (LinkId, &Link)> {
        self.all.iter().zip(0..).filter_map(|(entry, at)| {
            let (generation, link) = entry.as_ref()?;
            Some((LinkId { at, generation: *generation }, &**link))
        })
    }

    /// Queues a request for a server: on the shared connection, unless it could harm others there.
    #[inline]
    pub(crate) fn send(
        &mut self,
        server: u32,
        login: LoginId,
        pending: PendingRequest,
        request: &[u8],
        out: &mut Out,
    ) {
        let needs_own = pending.words.is_some()
            || pending.held_back > 0
            || pending.blocks
            || (pending.is_large() || pending.is_suspect() || pending.overtakes)
                && self.has_files();
        let id = if needs_own {
            self.lend(server, login, out)
        } else {
            let lane = pending.lane;
            self.lanes(server, login)[lane.index()]
                .unwrap_or_else(|| self.open_lane(server, login, lane, out))
        };
        self.push(id, pending, request);
    }

    /// Queues a request on a connection.
    #[inline]
    pub(crate) fn push(&mut self, id: LinkId, pending: PendingRequest, request: &[u8]) {
        let logs_replies = self.logs_replies;
        let Some(link) = self.get_mut(id) else { return };
        if logs_replies {
            link.log.on_request(&pending, request);
        }
        let is_first = link.push(pending, request);
        self.is_overloaded |= link.unanswered_bytes() > MAX_UNANSWERED_BYTES;
        if is_first {
            self.unsent.push(id);
        }
    }

    /// Whether a connection has exceeded [`MAX_UNANSWERED_BYTES`] since the last call.
    #[inline]
    pub(crate) fn take_overloaded(&mut self) -> bool {
        std::mem::take(&mut self.is_overloaded)
    }

    /// Sends all queued requests, at the end of the event-loop iteration.
    #[inline]
    pub(crate) fn flush(&mut self, out: &mut Out) {
        while let Some(id) = self.unsent.pop() {
            if let Some(link) = self.get_mut(id) {
                link.send(out);
            }
        }
    }

    /// Removes a connection's oldest request, and releases the connection if it was lent for it.
    pub(crate) fn finish_request(&mut self, id: LinkId, now: Instant) {
        let Some(link) = self.get_mut(id) else { return };
        let (server, login) = (link.server, link.login);
        let is_lent = link.owner.is_none()
            && link.pending().front().is_some_and(|request| {
                request.is_large()
                    || request.is_suspect()
                    || request.held_back > 0
                    || request.blocks
                    || request.overtakes
            });
        link.pop_request();
        if is_lent && !self.lanes(server, login).contains(&Some(id)) {
            self.release(id, now);
        }
    }

    /// The connections to a server that clients with this login share.
    #[inline]
    fn lanes(&self, server: u32, login: LoginId) -> &[Option<LinkId>; Lane::COUNT] {
        let lanes = self.shared.get(login.0 as usize).and_then(|all| all.get(server as usize));
        lanes.unwrap_or(&[None; Lane::COUNT])
    }

    /// The one of them in the quick lane.
    pub(crate) fn shared(&self, server: u32, login: LoginId) -> Option<LinkId> {
        self.lanes(server, login)[Lane::QUICK.index()]
    }

    fn in_lane(&self, login: LoginId, lane: Lane) -> impl Iterator<Item = &Link> {
        let servers = self.shared.get(login.0 as usize).into_iter().flatten();
        servers.filter_map(move |lanes| self.get(lanes[lane.index()]?))
    }

    /// Whether a bulk or slow lane has so many requests that dispatching as many again would delay
    /// the other clients.
    pub(crate) fn is_congested(&self, login: LoginId, lane: Lane) -> bool {
        let unanswered =
            || self.in_lane(login, lane).map(|link| link.pending().len()).sum::<usize>();
        lane > Lane::QUICK && unanswered() > Lane::CONGESTED_FROM
    }

    /// The lane for a request that can take long.
    pub(crate) fn slow_lane(&self, login: LoginId, now: Instant) -> Lane {
        let is_held_up = |lane: &Lane| {
            let mut waits = self.in_lane(login, *lane).filter_map(Link::silent_since);
            waits.any(|since| now.since(since) >= Lane::HELD_UP_AFTER)
        };
        Lane::SLOW.into_iter().find(|lane| !is_held_up(lane)).unwrap_or(Lane::SLOW[0])
    }

    /// Begins to connect, and registers the connection as the one of the quick lane.
    pub(crate) fn open_shared(&mut self, server: u32, login: LoginId, out: &mut Out) -> LinkId {
        self.open_lane(server, login, Lane::QUICK, out)
    }

    /// The same for any lane. To the proxy's own node, the connection bypasses the network.
    /// Dedicated connections do not: they can be many, and mostly wait.
    fn open_lane(&mut self, server: u32, login: LoginId, lane: Lane, out: &mut Out) -> LinkId {
        let id = match self.own_node.as_ref().filter(|own| own.target == *self.target(server)) {
            Some(own) => {
                let address = (own.ip, own.target.port).into();
                let token = Token(self.count + 1);
                self.add(
                    server,
                    login,
                    ConnectAttempt::in_process(own.machine, address, token, out),
                )
            }
            None => self.open(server, login, out),
        };
        grown(grown(&mut self.shared, login.0), server)[lane.index()] = Some(id);
        id
    }

    /// A connection for one request. It is released when that request is answered.
    #[cold]
    fn lend(&mut self, server: u32, login: LoginId, out: &mut Out) -> LinkId {
        let id = self.idle_or_new(server, login, out);
        if let Some(link) = self.get_mut(id) {
            // Its reply must not take the fast path.
            link.set_proven(false);
        }
        id
    }

    /// Returns whether a client can get a dedicated connection to this server.
    pub(crate) fn can_acquire(&self, server: u32, login: LoginId) -> bool {
        self.has_files() || self.idle.get(&(server, login)).is_some_and(|idle| !idle.is_empty())
    }

    /// Dedicates a connection to `owner`.
    pub(crate) fn acquire(
        &mut self,
        server: u32,
        login: LoginId,
        owner: ClientId,
        out: &mut Out,
    ) -> LinkId {
        let id = self.idle_or_new(server, login, out);
        if let Some(link) = self.get_mut(id) {
            link.owner = Some(owner);
        }
        id
    }

    /// Moves a dedicated or lent connection to the idle list.
    pub(crate) fn release(&mut self, id: LinkId, now: Instant) {
        if let Some(link) = self.get_mut(id) {
            link.owner = None;
            if link.is_half_closing() || link.is_lost() {
                return;
            }
            let key = (link.server, link.login);
            self.idle.entry(key).or_default().push(id);
        }
        self.sweep.get_or_insert(now + IDLE_TIMEOUT);
    }

    fn idle_or_new(&mut self, server: u32, login: LoginId, out: &mut Out) -> LinkId {
        let idle = self.idle.get_mut(&(server, login)).and_then(Vec::pop);
        idle.unwrap_or_else(|| self.open(server, login, out))
    }

    fn open(&mut self, server: u32, login: LoginId, out: &mut Out) -> LinkId {
        let token = Token(self.count + 1);
        let attempt = ConnectAttempt::begin_with(self.target(server), None, self.tls, token, out);
        self.add(server, login, attempt)
    }

    fn add(&mut self, server: u32, login: LoginId, attempt: ConnectAttempt) -> LinkId {
        self.count += 1;
        let at = self.free.pop().unwrap_or(self.all.len() as u32);
        let id = LinkId { at, generation: self.count };
        self.attempts.insert(attempt.token(), id);
        let link = Link::new(server, self.front(server), login, attempt);
        *grown(&mut self.all, at) = Some((self.count, Box::new(link)));
        id
    }

    pub(crate) fn attempt(&self, token: Token) -> Option<LinkId> {
        self.attempts.get(&token).copied()
    }

    /// Returns the attempt of a connection that is not established yet.
    pub(crate) fn connecting(&mut self, id: LinkId) -> Option<&mut ConnectAttempt> {
        let LinkState::Connecting(attempt) = &mut self.get_mut(id)?.state else { return None };
        Some(attempt)
    }

    /// Starts the handshake on a new connection: `count` requests, encoded in `greeting`.
    pub(crate) fn connected(
        &mut self,
        conn: ConnId,
        token: Token,
        (greeting, count): (Vec<u8>, u32),
        out: &mut Out,
    ) {
        let Some(id) = self.attempts.remove(&token) else { return };
        *grown(&mut self.by_conn, conn.0) = Some(id);
        let is_suspect = self.server(id).is_some_and(|server| self.suspect.contains(&server));
        let Some(link) = self.get_mut(id) else { return };
        if let Some(fetch) = link.log.fetch_request() {
            link.state = LinkState::Handshake(conn, count + 1);
            out.queue(conn, &[greeting, fetch].concat());
        } else if count > 0 {
            link.state = LinkState::Handshake(conn, count);
            out.queue(conn, &greeting);
        } else if is_suspect {
            link.state = LinkState::Pinging(conn);
            out.queue(conn, b"*1\r\n$4\r\nPING\r\n");
        } else {
            link.state = LinkState::Ready(conn);
            link.send(out);
        }
    }

    /// Counts a handshake reply. After the last one, sends the queued requests.
    pub(crate) fn greeted(&mut self, id: LinkId, out: &mut Out) {
        let Some(link) = self.get_mut(id) else { return };
        match link.state {
            LinkState::Handshake(_, ref mut missing @ 2..) => *missing -= 1,
            LinkState::Handshake(conn, _) | LinkState::Pinging(conn) => {
                link.state = LinkState::Ready(conn);
                link.send(out);
            }
            LinkState::Connecting(_) | LinkState::Ready(_) | LinkState::Disconnected => {}
        }
        let server = link.server;
        self.suspect.remove(&server);
    }

    /// Removes a connection, closing it if it is open.
    pub(crate) fn remove(&mut self, id: LinkId, out: &mut Out) -> Option<Box<Link>> {
        // A connection that the proxy closes has not waited for a server that has crashed.
        self.get_mut(id)?.on_loss(None, Instant::default());
        self.disconnect(id, out);
        let (_, link) = self.all[id.at as usize].take()?;
        self.free.push(id.at);
        self.reattaching.remove(&id);
        link.add_traffic_to(self.closed.entry(link.server).or_default());
        Some(link)
    }

    /// Closes a link's connection, and keeps other requests from using the link.
    pub(crate) fn disconnect(&mut self, id: LinkId, out: &mut Out) {
        let Some(link) = self.get_mut(id) else { return };
        let (server, login) = (link.server, link.login);
        match link.take_state() {
            LinkState::Connecting(attempt) => drop(self.attempts.remove(&attempt.token())),
            LinkState::Handshake(conn, _) | LinkState::Pinging(conn) | LinkState::Ready(conn) => {
                self.by_conn[conn.0 as usize] = None;
                out.close(conn);
            }
            LinkState::Disconnected => {}
        }
        self.interrupted_trackers.extend(self.logins.get(login).tracker());
        if let Some(idle) = self.idle.get_mut(&(server, login)) {
            idle.retain(|other| *other != id);
        }
        if let Some(lane) = self.lanes(server, login).iter().position(|own| *own == Some(id)) {
            self.shared[login.0 as usize][server as usize][lane] = None;
        }
    }

    /// Takes the tracking clients that have lost a connection.
    pub(crate) fn take_interrupted_trackers(&mut self) -> Vec<ClientId> {
        std::mem::take(&mut self.interrupted_trackers)
    }

    /// Closes the connections on which a request of this client blocks.
    pub(crate) fn close_blocked(&mut self, client: ClientId, out: &mut Out) {
        let is_blocked = |link: &Link| {
            link.pending().front().is_some_and(|request| request.blocks)
                && link.next_client_request().is_some_and(|request| request.client == client)
        };
        let blocked = self.iter().filter(|(_, link)| is_blocked(link)).map(|(id, _)| id);
        self.close(blocked.collect::<Vec<_>>(), out);
    }

    /// Removes each of these connections.
    pub(crate) fn close(&mut self, ids: impl IntoIterator<Item = LinkId>, out: &mut Out) {
        for id in ids {
            self.remove(id, out);
        }
    }

    /// Counts a connection that failed, timed out or was closed by the server.
    pub(crate) fn count_loss(&mut self, server: u32) {
        self.closed.entry(server).or_default().server_err += 1;
    }

    /// Makes the next connections to a cluster node wait for an answer before they send requests.
    /// Closes the idle ones: if its host has restarted, each of them would fail a further attempt.
    pub(crate) fn suspect(&mut self, server: u32, out: &mut Out) {
        self.suspect.insert(server);
        let idle = self.idle.extract_if(.., |(own, _), _| *own == server).flat_map(|(_, ids)| ids);
        let idle = Vec::from_iter(idle);
        self.close(idle, out);
    }

    /// Makes the servers answer all blocked requests, before an exit.
    pub(crate) fn unblock_all(&mut self, out: &mut Out) {
        for (_, link) in self.all.iter_mut().flatten() {
            link.unblock(out);
        }
    }

    /// Drops a reference to a login. If it was the last, the login's connections are closed later.
    pub(crate) fn release_login(&mut self, login: LoginId, now: Instant) {
        if self.logins.release(login) {
            self.sweep.get_or_insert(now + IDLE_TIMEOUT);
        }
    }

    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.sweep.into_iter().chain(self.next_reattachment_check).min()
    }

    /// Closes idle connections and those of unused logins, if that is due.
    pub(crate) fn sweep(&mut self, now: Instant, out: &mut Out) {
        if self.sweep.take_if(|at| *at <= now).is_some() {
            let idle = std::mem::take(&mut self.idle);
            self.close(idle.into_values().flatten(), out);
            self.close_unused_logins(0, out);
        }
    }

    /// Closes the connections of unused logins, except for the `kept` that were used last.
    pub(crate) fn close_unused_logins(&mut self, kept: usize, out: &mut Out) {
        for login in self.logins.unused().into_iter().rev().skip(kept) {
            let is_unused = |link: &Link| link.pending().is_empty() && link.owner.is_none();
            let unused = self.iter().filter(|(_, link)| link.login == login && is_unused(link));
            self.close(unused.map(|(id, _)| id).collect::<Vec<_>>(), out);
            if self.iter().all(|(_, link)| link.login != login) {
                self.logins.forget(login);
            }
        }
    }

    /// Adds each server's fields for the metrics port.
    pub(crate) fn report(&self, status: &mut Status) {
        let mut totals = self.closed.clone();
        for (_, link) in self.iter() {
            let totals = totals.entry(link.server).or_default();
            link.add_traffic_to(totals);
            link.add_queues_to(totals);
        }
        // A server that has several indexes is listed once for each; the exporter adds them up.
        for (server, totals) in totals {
            let Target { host, port } = self.target(server);
            status.field("backend", format_args!("{host}:{port}"));
            status.field("backend_requests", totals.requests);
            status.field("backend_replies", totals.responses);
            status.field("backend_lost_connections", totals.server_err);
            status.field("backend_connections", totals.server_connections);
            status.field("backend_pending_requests", totals.in_queue + totals.out_queue);
        }
    }
}

/// Links that [reattach](reattachment), to fetch the replies to their writes.
impl Links {
    #[inline]
    pub(crate) fn is_reattaching(&self, id: LinkId) -> bool {
        !self.reattaching.is_empty() && self.reattaching.contains_key(&id)
    }

    /// Ends the connection of a link, but keeps the link if a reply log can show the outcome of its
    /// writes. Returns whether it does.
    pub(crate) fn begin_reattachment(&mut self, id: LinkId, now: Instant, out: &mut Out) -> bool {
        let Some(link) = self.get_mut(id) else { return false };
        let Some(slot) = link.first_logged_write().filter(|_| !link.is_half_closing()) else {
            return false;
        };
        let origin = link.server;
        self.disconnect(id, out);
        self.count_loss(origin);
        self.suspect(origin, out);
        self.reattaching.insert(id, Reattachment::new(origin, slot, now));
        self.next_reattachment_check = Some(now);
        true
    }

    /// A node has not given the replies.
    pub(crate) fn end_attempt(
        &mut self,
        id: LinkId,
        refusal: Refusal,
        now: Instant,
        out: &mut Out,
    ) {
        self.disconnect(id, out);
        if let Some((server, reattachment)) = self.server(id).zip(self.reattaching.get_mut(&id)) {
            reattachment.on_failure(server, refusal, now);
        }
    }

    pub(crate) fn take_reattachment_check(&mut self, now: Instant) -> bool {
        self.next_reattachment_check.take_if(|at| *at <= now).is_some()
    }

    /// Lets each link without a connection ask its next node. Returns the links that have to give
    /// up. `owner` finds the primary of a slot.
    pub(crate) fn advance_reattachments(
        &mut self,
        owner: impl Fn(u16) -> Option<u32>,
        primaries: &[u32],
        now: Instant,
        out: &mut Out,
    ) -> Vec<LinkId> {
        let (mut due, mut failed) = (Vec::new(), Vec::new());
        for (&id, reattachment) in &self.reattaching {
            match self.get(id).zip(reattachment.next_node(&owner, primaries, now)) {
                Some((link, next)) => {
                    let is_paused = next == link.server && reattachment.is_paused(now);
                    due.extend((link.is_disconnected() && !is_paused).then_some((id, next)));
                }
                None => failed.push(id),
            }
        }
        for (id, server) in due {
            self.reconnect(id, server, now, out);
        }
        self.next_reattachment_check =
            (!self.reattaching.is_empty()).then_some(now + reattachment::CHECK_INTERVAL);
        failed
    }

    fn reconnect(&mut self, id: LinkId, server: u32, now: Instant, out: &mut Out) {
        self.count += 1;
        let token = Token(self.count);
        let attempt = ConnectAttempt::begin_with(self.target(server), None, self.tls, token, out);
        self.attempts.insert(token, id);
        if let Some(link) = self.get_mut(id) {
            (link.server, link.state) = (server, LinkState::Connecting(attempt));
            link.on_received(now, out);
        }
    }
}

/// Returns an element of a table, which is extended if it is too short.
fn grown<T: Default>(table: &mut Vec<T>, index: u32) -> &mut T {
    if table.len() <= index as usize {
        table.resize_with(index as usize + 1, T::default);
    }
    &mut table[index as usize]
}
