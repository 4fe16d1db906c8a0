//! A server's connections to its witnesses, and a replica's for the confirmation of its reads.

use crate::address::Address;
use crate::message::{Reply, Request};
use crate::presence::Presence;
use crate::record::MAX_LEN;
use connector::{ConnectAttempt, Credentials};
use machine::{CloseReason, ConnId, Event, Instant, Level, Out, Peer, Span, Token};
use std::collections::BTreeMap;
use std::net::IpAddr;
use wire::release::TOO_OLD;
use wire::request::encode;

/// How long connecting, or a reply, may take.
const TIMEOUT: Span = Span::secs(3);
/// The first and the longest delay before reconnecting.
const FIRST_RETRY: Span = Span::millis(20);
const MAX_RETRY: Span = Span::millis(500);

/// Something that sends requests to witnesses, one at a time to each.
pub trait Requester {
    /// The witnesses to be connected to.
    fn contacts(&self) -> impl Iterator<Item = &Address>;

    /// Whether a witness is expected at this contact, and not just searched for.
    fn is_named(&self, _: &Address) -> bool {
        true
    }

    /// What each request states about its sender.
    fn presence(&self) -> Option<&Presence> {
        None
    }

    /// The request to send to a connected witness now, if any.
    fn next_request(&mut self, address: &Address, now: Instant) -> Option<Request>;

    /// Takes a witness's reply to its pending request.
    fn on_reply(&mut self, address: &Address, reply: Reply, now: Instant);

    /// The connection to a witness has ended, or is about to be closed. That ends its lease.
    fn on_disconnect(&mut self, address: &Address);
}

/// One end of connections that each have at most one request in flight, with a reply of one line.
pub trait Conversation {
    /// The servers to be connected to.
    fn peers(&self) -> impl Iterator<Item = &Address>;

    /// Whether it is worth a warning if this server does not answer.
    fn is_expected(&self, address: &Address) -> bool;

    /// The request to send on an idle connection now, if any.
    fn next_words(&mut self, address: &Address, now: Instant) -> Option<Vec<String>>;

    /// Takes the reply to that request. Returns false if the line is no valid reply.
    fn on_line(&mut self, address: &Address, line: &str, now: Instant) -> bool;

    /// A connection has ended, or is about to be closed.
    fn on_closed(&mut self, address: &Address);
}

impl<R: Requester> Conversation for R {
    fn peers(&self) -> impl Iterator<Item = &Address> {
        self.contacts()
    }

    fn is_expected(&self, address: &Address) -> bool {
        self.is_named(address)
    }

    fn next_words(&mut self, address: &Address, now: Instant) -> Option<Vec<String>> {
        Some(self.next_request(address, now)?.words(self.presence()))
    }

    fn on_line(&mut self, address: &Address, line: &str, now: Instant) -> bool {
        let Some(reply) = line.strip_prefix('+').and_then(Reply::parse) else { return false };
        self.on_reply(address, reply, now);
        true
    }

    fn on_closed(&mut self, address: &Address) {
        self.on_disconnect(address);
    }
}

/// What connections are for. The number is the high byte of their tokens.
#[derive(Clone, Copy, Debug, Default)]
pub enum LinkPurpose {
    /// Requests to the witnesses.
    #[default]
    Witness = 0x7,
    /// A replica's requests for a [`Confirmation`](crate::Confirmation).
    ReadConfirmation = 0xa,
}

/// How to connect to other servers.
#[derive(Clone, Debug, Default)]
pub struct LinkOptions {
    /// `tls-replication`.
    pub tls: bool,
    /// `bind-source-addr`, if it is an address.
    pub source: Option<IpAddr>,
    /// The credentials to try, in order.
    pub credentials: Vec<Credentials>,
}

/// One connection per peer.
#[derive(Debug, Default)]
pub struct Links {
    purpose: LinkPurpose,
    links: BTreeMap<Address, Link>,
    options: LinkOptions,
    attempts: u64,
    local_ip: Option<IpAddr>,
}

#[derive(Debug)]
struct Link {
    state: State,
    /// When it is due to connect, or times out.
    deadline: Option<Instant>,
    retry: Span,
    /// The index of the credentials in use.
    credentials: usize,
    /// Why the last attempt failed, until the witness answers again.
    error: Option<String>,
}

#[derive(Debug)]
enum State {
    Closed,
    Connecting(ConnectAttempt),
    Authenticating(ConnId),
    Open(ConnId),
}

impl Link {
    fn new(now: Instant) -> Self {
        let (state, deadline, retry) = (State::Closed, Some(now), FIRST_RETRY);
        Link { state, deadline, retry, credentials: 0, error: None }
    }

    fn conn(&self) -> Option<ConnId> {
        match self.state {
            State::Authenticating(conn) | State::Open(conn) => Some(conn),
            State::Closed | State::Connecting(_) => None,
        }
    }
}

impl Links {
    /// Creates a set without connections.
    pub fn new(purpose: LinkPurpose) -> Self {
        Links { purpose, ..Links::default() }
    }

    /// Sets the options for later connections.
    pub fn configure(&mut self, options: LinkOptions) {
        self.options = options;
    }

    /// Whether an event belongs to one of these connections.
    pub fn owns_event(&self, event: &Event<'_>) -> bool {
        match *event {
            Event::Received { conn, .. } | Event::Closed { conn, .. } => {
                self.links.values().any(|link| link.conn() == Some(conn))
            }
            Event::Connected { token, .. }
            | Event::ConnectFailed { token, .. }
            | Event::Resolved { token, .. } => token.0 >> 56 == self.purpose as u64,
            _ => false,
        }
    }

    /// Whether there is no connection, and none is being attempted.
    pub fn is_empty(&self) -> bool {
        self.links.is_empty()
    }

    /// This host's address on the connections, preferably not a loopback address.
    pub fn local_ip(&self) -> Option<IpAddr> {
        self.local_ip
    }

    /// The witnesses that do not answer, each with the cause.
    pub fn errors(&self) -> impl Iterator<Item = (&Address, &str)> {
        self.links.iter().filter_map(|(address, link)| Some((address, link.error.as_deref()?)))
    }

    /// Opens and closes connections as the protocol needs them, and sends its requests.
    pub fn advance(&mut self, protocol: &mut impl Conversation, now: Instant, out: &mut Out) {
        self.links.retain(|address, link| {
            let is_needed = protocol.peers().any(|contact| contact == address);
            if let Some(conn) = link.conn().filter(|_| !is_needed) {
                out.close(conn);
            }
            is_needed
        });
        for address in protocol.peers().cloned().collect::<Vec<_>>() {
            let link = self.links.entry(address.clone()).or_insert_with(|| Link::new(now));
            let is_due = link.deadline.is_some_and(|deadline| deadline <= now);
            match link.state {
                State::Closed if is_due => {
                    self.attempts += 1;
                    let (token, LinkOptions { source, tls, .. }) =
                        (Token((self.purpose as u64) << 56 | self.attempts), &self.options);
                    let attempt =
                        ConnectAttempt::begin_with(&address.target(), *source, *tls, token, out);
                    (link.state, link.deadline) = (State::Connecting(attempt), Some(now + TIMEOUT));
                }
                _ if is_due => self.fail(&address, protocol, "timed out", now, out),
                State::Open(conn) if link.deadline.is_none() => {
                    if let Some(words) = protocol.next_words(&address, now) {
                        let mut bytes = Vec::new();
                        encode(&words.iter().collect::<Vec<_>>(), &mut bytes);
                        out.queue(conn, &bytes);
                        link.deadline = Some(now + TIMEOUT);
                    }
                }
                _ => {}
            }
        }
    }

    /// Ends an attempt or connection, and schedules the next.
    fn fail(
        &mut self,
        address: &Address,
        protocol: &mut impl Conversation,
        why: &str,
        now: Instant,
        out: &mut Out,
    ) {
        let Some(link) = self.links.get_mut(address) else { return };
        protocol.on_closed(address);
        if let Some(conn) = link.conn() {
            out.close(conn);
        }
        // The first failure may be a restart, or a Sentinel's CLIENT KILL.
        if link.retry > FIRST_RETRY
            && link.error.as_deref() != Some(why)
            && protocol.is_expected(address)
        {
            let level = if link.error.is_none() { Level::Warning } else { Level::Verbose };
            out.log(level, format_args!("Lossless witness {address} is unavailable: {why}"));
            link.error = Some(why.into());
        }
        (link.state, link.deadline) = (State::Closed, Some(now + link.retry));
        link.retry = Span(link.retry.0 * 2).min(MAX_RETRY);
    }

    fn attempt(&mut self, token: Token) -> Option<(Address, &mut ConnectAttempt)> {
        self.links.iter_mut().find_map(|(address, link)| match &mut link.state {
            State::Connecting(attempt) if attempt.token() == token => {
                Some((address.clone(), attempt))
            }
            _ => None,
        })
    }

    fn address_of(&self, conn: ConnId) -> Option<Address> {
        let found = self.links.iter().find(|(_, link)| link.conn() == Some(conn));
        found.map(|(address, _)| address.clone())
    }
}

/// Events of the driver.
impl Links {
    /// Handles an event that it [owns](Links::owns_event).
    pub fn handle(
        &mut self,
        event: Event<'_>,
        protocol: &mut impl Conversation,
        now: Instant,
        out: &mut Out,
    ) {
        let (token, why) = match event {
            Event::Received { conn, bytes } => {
                return self.received(conn, bytes, protocol, now, out);
            }
            Event::Closed { conn, why } => return self.closed(conn, why, protocol, now, out),
            Event::Connected { conn, token, peer } => {
                return self.connected(token, conn, peer, out);
            }
            Event::ConnectFailed { token, why } => (token, why),
            Event::Resolved { token, addresses } => {
                match self.attempt(token).map(|(_, attempt)| attempt.resolved(addresses, out)) {
                    Some(Err(why)) => (token, why),
                    _ => return,
                }
            }
            _ => return,
        };
        if let Some((address, _)) = self.attempt(token) {
            self.fail(&address, protocol, &why.to_string(), now, out);
        }
    }

    fn connected(&mut self, token: Token, conn: ConnId, peer: &Peer, out: &mut Out) {
        let Some((address, _)) = self.attempt(token) else { return out.close(conn) };
        if let Peer::Tcp { local, .. } = peer
            && self.local_ip.is_none_or(|known| known.is_loopback())
        {
            self.local_ip = Some(local.ip().to_canonical());
        }
        self.authenticate(&address, conn, out);
    }

    /// Tries the link's current credentials. After the last ones, it goes on without any.
    fn authenticate(&mut self, address: &Address, conn: ConnId, out: &mut Out) {
        let Some(link) = self.links.get_mut(address) else { return };
        let Some(credentials) = self.options.credentials.get(link.credentials) else {
            (link.state, link.deadline) = (State::Open(conn), None);
            return;
        };
        let mut bytes = Vec::new();
        credentials.encode(&mut bytes);
        out.queue(conn, &bytes);
        link.state = State::Authenticating(conn);
    }

    fn closed(
        &mut self,
        conn: ConnId,
        why: CloseReason,
        protocol: &mut impl Conversation,
        now: Instant,
        out: &mut Out,
    ) {
        let Some(address) = self.address_of(conn) else { return };
        self.links.entry(address.clone()).and_modify(|link| link.state = State::Closed);
        let why = match why {
            CloseReason::Error(error) => error.to_string(),
            CloseReason::Local | CloseReason::Remote => "the connection was closed".into(),
        };
        self.fail(&address, protocol, &why, now, out);
    }

    fn received(
        &mut self,
        conn: ConnId,
        bytes: &[u8],
        protocol: &mut impl Conversation,
        now: Instant,
        out: &mut Out,
    ) {
        let Some(address) = self.address_of(conn) else { return };
        let line = match connector::line(bytes, 2 * MAX_LEN) {
            Ok(None) => return,
            Ok(Some((line, _))) => String::from_utf8_lossy(line),
            Err(_) => "".into(),
        };
        // There is one request at a time, so nothing follows the reply.
        out.consumed(bytes.len());
        let Some(link) = self.links.get_mut(&address) else { return };
        if let State::Authenticating(_) = link.state {
            if line.starts_with('+') {
                (link.state, link.deadline) = (State::Open(conn), None);
                return;
            }
            link.credentials += 1;
            return self.authenticate(&address, conn, out);
        }
        if !protocol.on_line(&address, &line, now) {
            if line.starts_with("-NOAUTH") || line.starts_with("-NOPERM") {
                link.credentials = (link.credentials + 1) % (self.options.credentials.len() + 1);
            }
            return self.fail(&address, protocol, &describe(&line), now, out);
        }
        if link.error.take().is_some() {
            out.log(Level::Notice, format_args!("Lossless witness {address} is available again"));
        }
        (link.deadline, link.retry) = (None, FIRST_RETRY);
    }
}

/// More than the longest error of a Holdfast server, whose advice is at its end.
const MAX_QUOTED_CHARS: usize = 400;

/// Explains a line that is not a witness's reply.
fn describe(line: &str) -> String {
    let error = line.strip_prefix('-').unwrap_or_default();
    let is_unsupported = ["ERR unknown command", "ERR Unrecognized REPLCONF", "ERR syntax error"];
    if error.is_empty() || is_unsupported.iter().any(|start| error.starts_with(start)) {
        // Redis and an older witness reject a request with the same errors.
        format!("it is not a Holdfast server that supports lossless mode, or it {TOO_OLD}")
    } else if error.starts_with("NOAUTH") {
        "authentication failed; set lossless-witness-password".into()
    } else {
        wire::words::one_line(&error.chars().take(MAX_QUOTED_CHARS).collect::<String>()).to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::ShardId;
    use machine::Stopwatch;

    struct Reader(Address);

    impl Requester for Reader {
        fn contacts(&self) -> impl Iterator<Item = &Address> {
            [&self.0].into_iter()
        }

        fn next_request(&mut self, _: &Address, _: Instant) -> Option<Request> {
            Some(Request::Get(ShardId(1)))
        }

        fn on_reply(&mut self, _: &Address, reply: Reply, _: Instant) {
            panic!("an error was taken for the reply {reply}");
        }

        fn on_disconnect(&mut self, _: &Address) {}
    }

    #[test]
    fn a_witness_of_an_older_release_is_reported_with_the_next_step() {
        let mut reader = Reader(Address::new("10.0.0.1", 7000).expect("an address"));
        let (mut links, mut out) = (Links::default(), Out::new(Stopwatch::Virtual(0)));
        let peer = Peer::Unix { path: String::new() };
        // The first failure is not reported.
        for attempt in 1..=2 {
            let now = Instant(0) + Span::secs(attempt);
            let (conn, token) = (ConnId(1), Token((LinkPurpose::Witness as u64) << 56 | attempt));
            links.advance(&mut reader, now, &mut out);
            links.connected(token, conn, &peer, &mut out);
            links.advance(&mut reader, now, &mut out);
            links.received(conn, b"-ERR syntax error\r\n", &mut reader, now, &mut out);
        }
        let errors = Vec::from_iter(links.errors());
        assert!(matches!(errors[..], [(_, why)] if why.ends_with(TOO_OLD)), "{errors:?}");
    }
}
