//! Asks the Sentinels of the previous process whether it has been replaced as the primary.
//!
//! A server whose configuration does not record its role would otherwise accept writes beside its
//! successor. The Sentinels correct that only late, and never at a new address.

use super::Recovery;
use super::group::Watch;
use connector::ConnectAttempt;
use lossless::LinkOptions;
use machine::{ConnId, Event, Instant, NetError, Out, Peer, Span, Token};
use replication::Target;
use std::net::IpAddr;
use wire::request::encode;
use wire::value::{Value, decode};

/// The high bits of the tokens of its connections.
const TOKENS: u64 = 0x9 << 56;
/// How long writes wait for a Sentinel that does not answer.
const TIMEOUT: Span = Span::millis(1500);
/// The most bytes of a Sentinel's replies.
const MAX_REPLIES: usize = 1 << 20;

#[derive(Default)]
pub(crate) struct RoleCheck {
    check: Option<Check>,
    /// When a Sentinel last published a hello message on this server.
    last_hello: Instant,
    /// The source addresses of the connections to the Sentinels.
    sources: Vec<IpAddr>,
}

struct Check {
    watch: Watch,
    was_replica: bool,
    request: Vec<u8>,
    replies: usize,
    /// By the index of the Sentinel.
    links: Vec<Link>,
    /// The highest config epoch that has been reported, and the successor in it.
    newest: Option<(u64, Option<Target>)>,
    /// The IDs of the Sentinels whose hosts have accepted or refused the connection.
    reached: Vec<String>,
    deadline: Instant,
}

/// The result of the check.
pub(crate) struct Finding {
    /// The server that the Sentinels have made the primary instead.
    pub(crate) successor: Option<Target>,
    /// The IDs of the Sentinels from which no partition separates this server.
    pub(crate) reached: Vec<String>,
}

enum Link {
    Connecting(ConnectAttempt),
    Open(ConnId),
    Done,
}

impl Recovery {
    #[inline]
    pub(crate) fn role_check(&self) -> &RoleCheck {
        &self.role_check
    }

    pub(crate) fn role_check_mut(&mut self) -> &mut RoleCheck {
        &mut self.role_check
    }
}

impl RoleCheck {
    pub(crate) fn begin(
        &mut self,
        watch: Watch,
        was_replica: bool,
        options: &LinkOptions,
        now: Instant,
        out: &mut Out,
    ) {
        let mut request = Vec::new();
        // A wrong password leaves a connection as it is, so all of them can be tried.
        for credentials in &options.credentials {
            credentials.encode(&mut request);
        }
        encode(&["SENTINEL", "MYID"], &mut request);
        encode(&["SENTINEL", "MASTER", &watch.name], &mut request);
        encode(&["SENTINEL", "REPLICAS", &watch.name], &mut request);
        let connect = |(index, (_, address)): (usize, &(String, Target))| {
            let token = Token(TOKENS | index as u64);
            Link::Connecting(ConnectAttempt::begin_with(
                address,
                options.source,
                options.tls,
                token,
                out,
            ))
        };
        let links = watch.sentinels.iter().enumerate().map(connect).collect();
        let (replies, deadline) = (options.credentials.len() + 3, now + TIMEOUT);
        let (newest, reached) = (None, Vec::new());
        self.check =
            Some(Check { watch, was_replica, request, replies, links, newest, reached, deadline });
    }

    #[inline]
    pub(crate) fn is_on(&self) -> bool {
        self.check.is_some()
    }

    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.check.as_ref().map(|check| check.deadline)
    }

    pub(crate) fn sources(&self) -> &[IpAddr] {
        &self.sources
    }

    pub(crate) fn on_hello(&mut self, now: Instant) {
        self.last_hello = now;
    }

    /// For how long no Sentinel has published a hello message.
    pub(crate) fn silence(&self, now: Instant, started: Instant) -> Span {
        now.since(self.last_hello.max(started))
    }

    /// Whether an event belongs to one of its connections.
    #[inline]
    pub(crate) fn owns(&self, event: &Event<'_>) -> bool {
        match *event {
            Event::Connected { token, .. }
            | Event::ConnectFailed { token, .. }
            | Event::Resolved { token, .. } => token.0 >> 56 == TOKENS >> 56,
            Event::Received { conn, .. } | Event::Closed { conn, .. } => {
                self.check.as_ref().is_some_and(|check| check.index_of(conn).is_some())
            }
            _ => false,
        }
    }

    pub(crate) fn handle(&mut self, event: &Event<'_>, own_run_id: &str, out: &mut Out) {
        if let Event::Connected { peer: Peer::Tcp { local, .. }, .. } = event {
            self.sources.push(local.ip());
        }
        match (&mut self.check, event) {
            (Some(check), _) => check.handle(event, own_run_id, out),
            (None, Event::Connected { conn, .. }) => out.close(*conn),
            (None, _) => {}
        }
    }

    /// Ends the check if it is over.
    pub(crate) fn finish(&mut self, now: Instant, out: &mut Out) -> Option<Finding> {
        let is_over = |check: &mut Check| {
            check.deadline <= now || check.links.iter().all(|link| matches!(link, Link::Done))
        };
        let check = self.check.take_if(is_over)?;
        for link in &check.links {
            if let Link::Open(conn) = link {
                out.close(*conn);
            }
        }
        let successor = check.newest.and_then(|(_, successor)| successor);
        Some(Finding { successor, reached: check.reached })
    }
}

impl Check {
    fn index_of(&self, conn: ConnId) -> Option<usize> {
        self.links.iter().position(|link| matches!(link, Link::Open(own) if *own == conn))
    }

    fn handle(&mut self, event: &Event<'_>, own_run_id: &str, out: &mut Out) {
        let index = match *event {
            Event::Connected { token, .. }
            | Event::ConnectFailed { token, .. }
            | Event::Resolved { token, .. } => Some((token.0 & !TOKENS) as usize),
            Event::Received { conn, .. } | Event::Closed { conn, .. } => self.index_of(conn),
            _ => None,
        };
        let Some(index) = index.filter(|index| *index < self.links.len()) else { return };
        if let Event::Connected { .. } | Event::ConnectFailed { why: NetError::Refused, .. } = event
        {
            self.reached.push(self.watch.sentinels[index].0.clone());
        }
        self.links[index] = match (event, &mut self.links[index]) {
            (Event::Resolved { addresses, .. }, Link::Connecting(attempt)) => {
                match attempt.resolved(addresses, out) {
                    Ok(()) => return,
                    Err(_) => Link::Done,
                }
            }
            (Event::Connected { conn, .. }, _) => {
                out.queue(*conn, &self.request);
                Link::Open(*conn)
            }
            (Event::Received { conn, bytes }, _) => {
                let replies = decode_all(bytes);
                if replies.len() < self.replies && bytes.len() < MAX_REPLIES {
                    return;
                }
                self.on_replies(index, &replies, own_run_id);
                out.consumed(bytes.len());
                out.close(*conn);
                Link::Done
            }
            _ => Link::Done,
        };
    }

    fn on_replies(&mut self, index: usize, replies: &[Value], own_run_id: &str) -> Option<()> {
        let [.., id, primary, Value::Array(replicas)] = replies else { return None };
        // A Sentinel of another deployment may have taken the address.
        (id.as_bytes()? == self.watch.sentinels[index].0.as_bytes()).then_some(())?;
        let (epoch, run_id) =
            (field(primary, "config-epoch")?.parse().ok()?, field(primary, "runid")?);
        // An operator who detaches a replica has the Sentinels forget it.
        let is_listed =
            replicas.iter().any(|replica| field(replica, "runid") == Some(&self.watch.run_id));
        let is_replaced = epoch > self.watch.epoch || self.was_replica && is_listed;
        let address = Target {
            host: field(primary, "ip")?.into(),
            port: field(primary, "port")?.parse().ok()?,
        };
        // Right after a failover no run ID is known, and a replica may have been the one promoted.
        let is_other = match run_id {
            "" => !self.was_replica && address != self.watch.primary,
            _ => run_id != self.watch.run_id && run_id != own_run_id,
        };
        let successor = (is_replaced && is_other).then_some(address);
        if self
            .newest
            .as_ref()
            .is_none_or(|(newest, known)| (epoch, successor.is_some()) > (*newest, known.is_some()))
        {
            self.newest = Some((epoch, successor));
        }
        Some(())
    }
}

fn decode_all(mut bytes: &[u8]) -> Vec<Value> {
    let mut values = Vec::new();
    while let Ok(Some((value, len))) = decode(bytes) {
        values.push(value);
        bytes = &bytes[len..];
    }
    values
}

fn field<'v>(fields: &'v Value, name: &str) -> Option<&'v str> {
    let Value::Array(words) = fields else { return None };
    let pair =
        words.as_chunks::<2>().0.iter().find(|pair| pair[0].as_bytes() == Some(name.as_bytes()))?;
    str::from_utf8(pair[1].as_bytes()?).ok()
}
