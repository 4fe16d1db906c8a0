//! The connections to one server or peer: one for commands and, to a data server, one subscribed to
//! the hello channel.

use crate::address::Address;
use crate::dns::DnsCache;
use crate::group::Member;
use crate::periods::Periods;
use connector::ConnectAttempt;
use core::net::IpAddr;
use machine::{CloseReason, ConnId, Instant, Out, Span, Token};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use wire::request::encode;

/// The maximum number of unanswered requests to one server.
pub(crate) const MAX_PENDING: usize = 100;

/// How long an attempt to connect may take.
const CONNECT_TIMEOUT: Span = Span::secs(3);

/// The request that a reply belongs to.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Request {
    Ping,
    Info,
    /// A hello for this group.
    Hello(String),
    /// IS-MASTER-DOWN-BY-ADDR for this group.
    Down(String),
    /// FAILOVER.
    Failover,
    /// CLIENT PAUSE.
    Pause,
    /// CLIENT UNPAUSE.
    Resume,
    /// CONFIG REWRITE.
    Rewrite,
    /// The EXEC of a REPLICAOF transaction.
    ReplicaOf,
    /// The [ID](crate::group_id) that the other end must have.
    Expectation,
    /// AUTH.
    Auth,
    /// The reply is ignored; the effect shows in INFO.
    Ignored,
}

/// The server or peer that a connection leads to.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Owner {
    /// A server of this group.
    Server(String, Member),
    /// A Sentinel, by its id.
    Peer(String),
}

#[derive(Debug)]
enum State {
    Down,
    Trying(ConnectAttempt),
    Up(ConnId),
}

/// What connection attempts show about the remote process.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum ProcessState {
    /// Never connected: it may still be starting.
    Unknown,
    Running,
    /// It was connected, and has refused connections since.
    Exited,
}

/// One connection.
#[derive(Debug)]
struct Connection {
    state: State,
    /// When it was established.
    since: Instant,
}

/// The owner of every outbound connection and attempt; `true` marks a Pub/Sub connection.
#[derive(Default, Debug)]
pub(crate) struct Connections {
    conns: BTreeMap<ConnId, (Owner, bool)>,
    attempts: BTreeMap<Token, (Owner, bool)>,
    count: u64,
    pub(crate) names: DnsCache,
    /// The addresses seen in hellos with this Sentinel's ID, including its own.
    pub(crate) known_as: BTreeSet<(String, u16)>,
    /// The recent warnings about missing permissions, and when each was logged.
    pub(crate) denials: BTreeMap<String, Instant>,
}

impl Connections {
    /// The owner of a connection.
    pub(crate) fn owner(&self, conn: ConnId) -> Option<(Owner, bool)> {
        self.conns.get(&conn).cloned()
    }

    /// Removes a finished attempt and returns its owner.
    pub(crate) fn settle(&mut self, token: Token) -> Option<(Owner, bool)> {
        self.attempts.remove(&token)
    }

    /// Removes a closed connection and returns its owner.
    pub(crate) fn ended(&mut self, conn: ConnId) -> Option<(Owner, bool)> {
        self.conns.remove(&conn)
    }

    fn begin(&mut self, owner: Owner, channel: bool) -> Token {
        self.count += 1;
        self.attempts.insert(Token(self.count), (owner, channel));
        Token(self.count)
    }
}

/// The connections to one server or peer, with its pending requests and PING times.
#[derive(Debug)]
pub(crate) struct Link {
    command: Connection,
    channel: Option<Connection>,
    /// The requests that await replies, oldest first.
    requests: VecDeque<Request>,
    /// The local address of the command connection.
    pub(crate) local: Option<IpAddr>,
    /// When the last connection attempt started.
    tried: Option<Instant>,
    /// Whether the process is known to run, or to have ended.
    process: ProcessState,
    /// The process has announced a shutdown.
    pub(crate) shuts_down: bool,
    /// When a connection last ended, if the other end closed it cleanly.
    pub(crate) closed_by_peer: Option<Instant>,
    /// The times of the last healthy PING reply, and of the last PING reply of any kind.
    pub(crate) last_ok_reply: Instant,
    pub(crate) last_reply: Instant,
    /// The time of the oldest unanswered PING; initially, when the link was created.
    pub(crate) unanswered: Option<Instant>,
    pub(crate) pinged: Option<Instant>,
    /// When the last message arrived on the Pub/Sub connection.
    pub(crate) last_message: Instant,
    /// When the last hello message was sent.
    pub(crate) hello_sent: Instant,
}

/// The parameters for connecting a link.
pub(crate) struct ConnectParams<'a> {
    pub(crate) owner: Owner,
    pub(crate) address: &'a Address,
    pub(crate) source: Option<IpAddr>,
    pub(crate) tls: bool,
}

impl Link {
    /// Creates a disconnected link. `data`: it leads to a data server and needs Pub/Sub too.
    pub(crate) fn new(data: bool, now: Instant) -> Self {
        let wire = || Connection { state: State::Down, since: now };
        Link {
            command: wire(),
            channel: data.then(wire),
            requests: VecDeque::new(),
            local: None,
            tried: None,
            process: ProcessState::Unknown,
            shuts_down: false,
            closed_by_peer: None,
            last_ok_reply: now,
            last_reply: now,
            unanswered: Some(now),
            pinged: None,
            last_message: now,
            hello_sent: now,
        }
    }

    /// Whether a connection is missing.
    pub(crate) fn is_down(&self) -> bool {
        let up = |wire: &Connection| matches!(wire.state, State::Up(_));
        !up(&self.command) || !self.channel.as_ref().is_none_or(up)
    }

    /// Whether commands can be sent.
    pub(crate) fn is_connected(&self) -> bool {
        matches!(self.command.state, State::Up(_))
    }

    /// Counts the server's silence from now.
    pub(crate) fn restart_timeout(&mut self, now: Instant) {
        self.unanswered = Some(now);
    }

    /// Whether an attempt to connect that began at this time or later was refused.
    pub(crate) fn was_refused_since(&self, since: Instant) -> bool {
        self.has_exited() && self.tried >= Some(since) && matches!(self.command.state, State::Down)
    }

    /// How long a healthy PING reply has been outstanding.
    pub(crate) fn silence(&self, now: Instant) -> Span {
        match self.unanswered {
            Some(since) => now.since(since),
            None if self.is_down() => now.since(self.last_ok_reply),
            None => Span(0),
        }
    }

    /// Whether the remote process has exited.
    pub(crate) fn has_exited(&self) -> bool {
        self.process == ProcessState::Exited
    }

    /// Whether it has ended without announcing that. An operator who shuts a primary down may stop
    /// the other servers and Sentinels next, and a failover that only some of them have seen loses
    /// writes when they start again.
    pub(crate) fn has_crashed(&self) -> bool {
        self.has_exited() && !self.shuts_down
    }

    /// Whether there has ever been a connection.
    pub(crate) fn was_ever_connected(&self) -> bool {
        self.process != ProcessState::Unknown
    }

    /// When the command connection was established.
    pub(crate) fn since(&self) -> Instant {
        self.command.since
    }

    /// The number of pending replies.
    pub(crate) fn pending(&self) -> usize {
        self.requests.len()
    }

    /// Whether such a request is unanswered.
    pub(crate) fn awaits(&self, asked: &Request) -> bool {
        self.requests.contains(asked)
    }

    /// Starts the missing connections, at most once per `period`.
    pub(crate) fn open(
        &mut self,
        way: &ConnectParams<'_>,
        period: Span,
        now: Instant,
        wires: &mut Connections,
        out: &mut Out,
    ) {
        if way.address.port == 0 || self.tried.is_some_and(|tried| now.since(tried) < period) {
            return;
        }
        wires.names.refresh(&way.address.host, now, out);
        let addresses = wires.names.candidates(way.address);
        let port = way.address.port;
        let tls_host = way.tls.then_some(way.address.host.as_str());
        for (channel, wire) in [(false, Some(&mut self.command)), (true, self.channel.as_mut())] {
            let Some(wire) = wire.filter(|wire| matches!(wire.state, State::Down)) else {
                continue;
            };
            self.tried = Some(now);
            let token = wires.begin(way.owner.clone(), channel);
            match ConnectAttempt::to_addresses(&addresses, port, way.source, tls_host, token, out) {
                Ok(reach) => wire.state = State::Trying(reach),
                Err(_) => drop(wires.settle(token)),
            }
        }
    }

    fn connection(&mut self, channel: bool) -> Option<&mut Connection> {
        if channel { self.channel.as_mut() } else { Some(&mut self.command) }
    }

    /// Records a refused connection attempt.
    pub(crate) fn refused(&mut self) {
        if self.process == ProcessState::Running {
            self.process = ProcessState::Exited;
        }
    }

    /// Handles a connection closed by the other end. Reconnects at once, which shows whether the
    /// process is running, unless the connection was younger than `period`.
    pub(crate) fn broke(&mut self, channel: bool, why: CloseReason, period: Span, now: Instant) {
        // A reset may come from a host that has rebooted, long after the process ended. One that
        // follows a close at once is for a reconnection that the exiting process did not accept.
        self.closed_by_peer = match why {
            // The Sentinel closes a connection itself when the other end has half-closed it.
            CloseReason::Remote | CloseReason::Local => Some(now),
            CloseReason::Error(_) => self.closed_by_peer.filter(|at| now.since(*at) <= period),
        };
        if self.connection(channel).is_some_and(|wire| now.since(wire.since) > period) {
            self.tried = None;
        }
        self.lost(channel);
    }

    /// Marks a connection as down.
    pub(crate) fn lost(&mut self, channel: bool) {
        if let Some(wire) = self.connection(channel) {
            wire.state = State::Down;
        }
        if !channel {
            self.requests.clear();
        }
    }

    /// Registers a new connection and sends `greeting`, which will get `replies` replies.
    pub(crate) fn established(
        &mut self,
        (conn, owner, channel): (ConnId, Owner, bool),
        (greeting, requests): (&[u8], &[Request]),
        now: Instant,
        (wires, out): (&mut Connections, &mut Out),
    ) {
        let Some(wire) = self.connection(channel) else { return out.close(conn) };
        *wire = Connection { state: State::Up(conn), since: now };
        (self.process, self.shuts_down) = (ProcessState::Running, false);
        wires.conns.insert(conn, (owner, channel));
        out.queue(conn, greeting);
        if channel {
            self.last_message = now;
        } else {
            self.requests = requests.iter().cloned().collect();
        }
    }

    /// Sends a command. Returns false if the link is down.
    pub(crate) fn send(&mut self, words: &[&str], asked: Request, out: &mut Out) -> bool {
        let State::Up(conn) = self.command.state else { return false };
        let mut bytes = Vec::new();
        encode(words, &mut bytes);
        out.queue(conn, &bytes);
        self.requests.push_back(asked);
        true
    }

    /// Sends a command on the Pub/Sub connection, where its reply is ignored.
    pub(crate) fn send_on_channel(&mut self, words: &[&str], out: &mut Out) {
        if let Some(Connection { state: State::Up(conn), .. }) = self.channel {
            let mut bytes = Vec::new();
            encode(words, &mut bytes);
            out.queue(conn, &bytes);
        }
    }

    /// Sends a PING.
    pub(crate) fn ping(&mut self, name: &str, now: Instant, out: &mut Out) {
        if self.send(&[name], Request::Ping, out) {
            self.pinged = Some(now);
            self.unanswered.get_or_insert(now);
        }
    }

    /// Sends a PING if the last reply is older than `period`.
    pub(crate) fn ping_if_due(&mut self, name: &str, period: Span, now: Instant, out: &mut Out) {
        let asked = self.pinged.is_some_and(|at| now.since(at) <= Span(period.0 / 2));
        if now.since(self.last_reply) > period && !asked {
            self.ping(name, now, out);
        }
    }

    /// Removes and returns the request that the next reply belongs to.
    pub(crate) fn pop_request(&mut self) -> Option<Request> {
        self.requests.pop_front()
    }

    /// Records a PING reply; `well` means that it was a healthy one.
    pub(crate) fn record_pong(&mut self, well: bool, now: Instant) {
        self.last_reply = now;
        if well {
            self.last_ok_reply = now;
            self.unanswered = None;
        }
    }

    /// Abandons connection attempts that have timed out. The kernel retries with exponential
    /// backoff, and would notice late that the host is back.
    fn expire_attempts(&mut self, now: Instant, wires: &mut Connections) {
        let late = self.tried.is_some_and(|tried| now.since(tried) >= CONNECT_TIMEOUT);
        for wire in [Some(&mut self.command), self.channel.as_mut()].into_iter().flatten() {
            if let State::Trying(reach) = &wire.state
                && late
            {
                wires.settle(reach.token());
                wire.state = State::Down;
            }
        }
    }

    /// Closes connections that have been silent for too long and may be half-open, so that they are
    /// reconnected.
    pub(crate) fn close_stale(
        &mut self,
        down_after: Span,
        periods: &Periods,
        now: Instant,
        wires: &mut Connections,
        out: &mut Out,
    ) {
        let old = |wire: &Connection| {
            matches!(wire.state, State::Up(_)) && now.since(wire.since) > periods.reconnect
        };
        self.expire_attempts(now, wires);
        let half = Span(down_after.0 / 2);
        let unanswered = self.unanswered.is_some_and(|since| now.since(since) > half);
        if old(&self.command) && unanswered && now.since(self.last_reply) > half {
            self.close_connection(false, wires, out);
        }
        let silent = now.since(self.last_message) > Span(periods.publish.0 * 3);
        if self.channel.as_ref().is_some_and(old) && silent {
            self.close_connection(true, wires, out);
        }
    }

    /// Closes one of the connections, or cancels the attempt to make it.
    pub(crate) fn close_connection(
        &mut self,
        channel: bool,
        wires: &mut Connections,
        out: &mut Out,
    ) {
        let Some(wire) = self.connection(channel) else { return };
        match &wire.state {
            State::Down => {}
            State::Trying(reach) => drop(wires.settle(reach.token())),
            State::Up(conn) => {
                wires.conns.remove(conn);
                out.close(*conn);
            }
        }
        self.lost(channel);
    }

    /// Replaces the connection for commands, or the attempt to make it, without delay.
    pub(crate) fn reconnect(&mut self, wires: &mut Connections, out: &mut Out) {
        self.close_connection(false, wires, out);
        if self.channel.as_ref().is_some_and(|wire| matches!(wire.state, State::Trying(_))) {
            self.close_connection(true, wires, out);
        }
        self.tried = None;
    }

    /// Closes both connections.
    pub(crate) fn close(&mut self, wires: &mut Connections, out: &mut Out) {
        self.close_connection(false, wires, out);
        self.close_connection(true, wires, out);
    }
}
