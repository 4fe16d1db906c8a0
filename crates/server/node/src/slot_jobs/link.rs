//! The source's connection to the target: the offer, the target's replies, and timeouts.

use super::import::Offer;
use super::sender::Sender;
use cluster::NodeId;
use connector::{ConnectAttempt, Credentials, Target, line};
use core::net::IpAddr;
use machine::{ConnId, Instant, Out, Span, Token};
use store::keyspace::Keyspace;
use wire::bus::SlotSet;
use wire::number::parse_u64;
use wire::request::encode;

/// The tokens of connection attempts have these leading bits.
const TOKENS: u64 = 0x6 << 56;
/// The length limit of a reply line.
const MAX_LINE: usize = 16 << 10;
/// An idle link asks for an acknowledgement this often.
const KEEPALIVE: Span = Span::millis(500);

/// Why a link has ended.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum LinkFailure {
    /// The target's shard has the slots.
    Taken,
    /// The target is importing other slots.
    Busy(String),
    /// The target is not ready.
    TryAgain(String),
    /// It has refused, or cannot be reached.
    Broken(String),
}

enum State {
    /// With the requests to send.
    Connecting(ConnectAttempt, Vec<u8>),
    /// The offer has been sent.
    Offered(ConnId),
    Sending(ConnId, Box<Sender>),
    Closed,
}

/// One attempt to send the slots.
pub(crate) struct ExportLink {
    state: State,
    peer: NodeId,
    address: String,
    slots: SlotSet,
    /// The reply to AUTH is still to come.
    awaits_auth: bool,
    /// The error reply to AUTH. It does not matter if the target needs no password.
    auth_error: Option<String>,
    heard: Instant,
    pinged: Instant,
    failure: Option<LinkFailure>,
    /// [`MigrationState::flushes`](store::keyspace::MigrationState::flushes) at the start.
    flushes: u64,
}

/// The target of a migration, and how to connect to it.
pub(crate) struct Destination {
    pub(crate) peer: NodeId,
    pub(crate) target: Target,
    pub(crate) credentials: Option<Credentials>,
    pub(crate) source: Option<IpAddr>,
    pub(crate) tls: bool,
}

/// Connecting.
impl ExportLink {
    /// Connects to a node, to authenticate and send the offer.
    pub(crate) fn connect(
        to: Destination,
        offer: Offer,
        keyspace: &Keyspace,
        random: u64,
        now: Instant,
        out: &mut Out,
    ) -> Self {
        let Destination { peer, target, credentials, source, tls } = to;
        let mut requests = Vec::new();
        if let Some(credentials) = &credentials {
            credentials.encode(&mut requests);
        }
        encode(&offer.words().iter().collect::<Vec<_>>(), &mut requests);
        let attempt =
            ConnectAttempt::begin_with(&target, source, tls, Token(TOKENS | random >> 8), out);
        ExportLink {
            state: State::Connecting(attempt, requests),
            peer,
            address: format!("{}:{}", target.host, target.port),
            slots: offer.job.slots,
            awaits_auth: credentials.is_some(),
            auth_error: None,
            heard: now,
            pinged: now,
            failure: None,
            flushes: keyspace.migration.flushes,
        }
    }

    /// Whether a DNS lookup or connection attempt is that of some link.
    pub(crate) fn owns_token(token: Token) -> bool {
        token.0 >> 56 == TOKENS >> 56
    }

    pub(crate) fn awaits(&self, token: Token) -> bool {
        matches!(&self.state, State::Connecting(attempt, _) if attempt.token() == token)
    }

    pub(crate) fn resolved(&mut self, addresses: &[IpAddr], out: &mut Out) {
        if let State::Connecting(attempt, _) = &mut self.state
            && let Err(why) = attempt.resolved(addresses, out)
        {
            self.broken(format_args!("cannot be reached: {why}"));
        }
    }

    pub(crate) fn connected(&mut self, conn: ConnId, out: &mut Out) {
        if let State::Connecting(_, requests) =
            std::mem::replace(&mut self.state, State::Offered(conn))
        {
            out.queue_owned(conn, requests);
        }
    }

    /// Records that the target cannot be used, unless the link has failed already.
    pub(crate) fn broken(&mut self, why: std::fmt::Arguments<'_>) {
        let failure = LinkFailure::Broken(format!("Target node {} {why}", self.address));
        self.failure.get_or_insert(failure);
    }

    /// The connection has ended.
    pub(crate) fn closed(&mut self, keyspace: &mut Keyspace) {
        self.broken(format_args!("closed the connection"));
        if let State::Sending(_, sender) = std::mem::replace(&mut self.state, State::Closed) {
            sender.discard(keyspace);
        }
    }

    /// Closes the connection.
    pub(crate) fn close(mut self, keyspace: &mut Keyspace, out: &mut Out) {
        if let Some(conn) = self.conn() {
            out.close(conn);
        }
        self.closed(keyspace);
    }

    pub(crate) fn conn(&self) -> Option<ConnId> {
        match self.state {
            State::Offered(conn) | State::Sending(conn, _) => Some(conn),
            State::Connecting(..) | State::Closed => None,
        }
    }

    pub(crate) fn peer(&self) -> NodeId {
        self.peer
    }

    pub(crate) fn sender(&self) -> Option<&Sender> {
        if let State::Sending(_, sender) = &self.state { Some(sender) } else { None }
    }

    pub(crate) fn sender_mut(&mut self) -> Option<&mut Sender> {
        if let State::Sending(_, sender) = &mut self.state { Some(sender) } else { None }
    }

    /// The memory that waits to be sent, in bytes.
    pub(crate) fn memory(&self, out: &Out) -> u64 {
        let queued = self.conn().map_or(0, |conn| out.exclusive(conn));
        self.sender().map_or(0, Sender::waiting) + queued as u64
    }
}

/// The exchange.
impl ExportLink {
    /// Handles the target's reply lines.
    pub(crate) fn received(&mut self, bytes: &[u8], now: Instant, out: &mut Out) {
        self.heard = now;
        let mut done = 0;
        while self.failure.is_none() {
            match line(&bytes[done..], MAX_LINE) {
                Ok(Some((reply, length))) => {
                    done += length;
                    self.on_reply(reply, now);
                }
                Ok(None) => return out.consumed(done),
                Err(_) => self.broken(format_args!("does not speak RESP")),
            }
        }
        out.consumed(bytes.len());
    }

    fn on_reply(&mut self, reply: &[u8], now: Instant) {
        let error = || wire::words::one_line(&String::from_utf8_lossy(&reply[1..])).to_string();
        if std::mem::take(&mut self.awaits_auth) {
            self.auth_error = reply.starts_with(b"-").then(error);
            return;
        }
        match (&mut self.state, reply) {
            (State::Offered(conn), b"+OK") => {
                self.state = State::Sending(*conn, Box::new(Sender::new(self.slots.clone(), now)));
            }
            (State::Offered(conn), b"+COMPLETE") => {
                self.state = State::Sending(*conn, Box::new(Sender::ended(now)));
            }
            (State::Sending(_, sender), b"+READY") => sender.on_ready(now),
            (State::Sending(_, sender), [b':', offset @ ..]) => {
                sender.acknowledge(parse_u64(offset).unwrap_or(0), now);
            }
            (_, b"+TAKEN") => self.failure = Some(LinkFailure::Taken),
            (_, [b'-', ..]) => self.refused(error()),
            _ => self.broken(format_args!("sent an unexpected reply")),
        }
    }

    fn refused(&mut self, error: String) {
        let error = self.auth_error.take().filter(|_| error.starts_with("NOAUTH")).unwrap_or(error);
        let text = format!("Target node {} replied: {error}", self.address);
        self.failure = Some(match error.split(' ').next() {
            Some("BUSY") => LinkFailure::Busy(text),
            Some("TRYAGAIN" | "LOADING" | "CLUSTERDOWN") => LinkFailure::TryAgain(text),
            _ => LinkFailure::Broken(text),
        });
    }

    /// Returns why the link is of no more use, if so.
    pub(crate) fn check(
        &mut self,
        keyspace: &Keyspace,
        timeout: Span,
        now: Instant,
    ) -> Option<LinkFailure> {
        if keyspace.migration.flushes != self.flushes {
            return Some(LinkFailure::Broken("Data was flushed".into()));
        }
        if now.since(self.heard) > timeout {
            self.broken(format_args!("has not responded for {} ms", timeout.as_millis()));
        }
        if self.sender().is_some_and(Sender::has_overflowed) {
            let limit = super::sender::MAX_BACKLOG >> 20;
            self.broken(format_args!("is more than {limit} MB behind the writes to the slots"));
        }
        self.failure.take()
    }

    /// Sends what is due, and up to `units` pieces of the copy.
    pub(crate) fn send(
        &mut self,
        keyspace: &mut Keyspace,
        units: u32,
        now: Instant,
        out: &mut Out,
    ) {
        let State::Sending(conn, sender) = &mut self.state else { return };
        if now.since(self.pinged) >= KEEPALIVE {
            self.pinged = now;
            sender.request_ack();
        }
        sender.send(*conn, keyspace, units, out);
    }
}
