//! Connects the clients of a replica set through one tunnel, so that their requests share packets.
//!
//! The first client that needs a tunnel asks the primary for it, and the others wait for the
//! answer. If the primary declines or is silent, clients get connections of their own.

use super::{Forwarder, RETRY_DELAY, WaitingClient};
use connector::RouteTls;
use core::net::IpAddr;
use machine::{Action, ConnId, Instant, Out, Peer, Span, Token};
use std::collections::BTreeMap;
use wire::proxied::{TUNNEL, TUNNEL_ACCEPTED};
use wire::request::encode;

/// How long a client waits for a new tunnel, or for its connection in one.
const TIMEOUT: Span = Span::millis(500);
/// How long new clients get their own connections after a refusal or a timeout.
const PAUSE: Span = Span::secs(5);

/// The address to connect from. The server treats all connections of a tunnel as coming from there.
type Source = Option<IpAddr>;

/// How a waiting client reaches the primary.
#[derive(Clone, Copy, PartialEq, Eq, Default)]
pub(super) enum Path {
    /// It gets a connection of its own.
    #[default]
    Direct,
    /// Its connection is to become the tunnel.
    OpensTunnel(Source),
    /// It waits for the client that opens the tunnel.
    AwaitsTunnel,
    /// It connects through the tunnel with this name.
    InTunnel(Source, Token),
}

impl Path {
    /// When the client gives up this path, or looks whether it still has to wait.
    pub(super) fn deadline(self, now: Instant) -> Option<Instant> {
        match self {
            Path::Direct => None,
            Path::AwaitsTunnel => Some(now + RETRY_DELAY),
            Path::OpensTunnel(_) | Path::InTunnel(..) => Some(now + TIMEOUT),
        }
    }
}

/// The tunnels to the current primary.
#[derive(Default)]
pub(super) struct Tunnels {
    /// The tunnels that take new clients. Each has the name of the attempt that has opened it.
    open: BTreeMap<Source, Token>,
    /// The clients that have last begun to open a tunnel.
    openers: BTreeMap<Source, ConnId>,
    /// The connections that wait for the server's answer, with their attempts.
    handshakes: BTreeMap<ConnId, (Token, Peer)>,
    paused_until: Instant,
}

impl Tunnels {
    /// A client has had no answer on this path. Returns to direct connections for a while.
    pub(super) fn on_timeout(&mut self, path: Path, now: Instant) {
        if matches!(path, Path::OpensTunnel(_) | Path::InTunnel(..)) {
            self.open.clear();
            self.paused_until = now + PAUSE;
        }
    }

    /// A client's attempt on this path has failed. Returns whether it should try again at once,
    /// because that only shows that the tunnel has ended.
    pub(super) fn on_failed(&mut self, path: Path) -> bool {
        let Path::InTunnel(source, name) = path else { return false };
        self.open.retain(|own_source, own_name| (*own_source, *own_name) != (source, name));
        true
    }

    pub(super) fn is_in_handshake(&self, server: ConnId) -> bool {
        self.handshakes.contains_key(&server)
    }

    /// Forgets a connection that has closed. Returns its attempt, if it was in a handshake.
    pub(super) fn on_closed(&mut self, server: ConnId) -> Option<Token> {
        self.handshakes.remove(&server).map(|(token, _)| token)
    }
}

impl Forwarder {
    /// A route leads to another server. Returns the waiting clients that have to connect again:
    /// those of that route, and those of any route that depend on a tunnel.
    pub(super) fn forget_tunnels(&mut self, route: &str, out: &mut Out) -> Vec<ConnId> {
        for conn in std::mem::take(&mut self.tunnels).handshakes.into_keys() {
            out.close(conn);
        }
        let mut affected = Vec::new();
        for (conn, waiting) in &mut self.waiting {
            if std::mem::take(&mut waiting.path) != Path::Direct || waiting.client.route == route {
                affected.push(*conn);
            }
        }
        affected
    }

    /// Chooses the path of a waiting client that has no attempt in progress.
    pub(super) fn choose_path(&mut self, conn: ConnId, source: Source, now: Instant) -> Path {
        use RouteTls::{Off, Separate};
        let tls = self.replica_set.as_ref().map(|route| &route.tls);
        let is_plain = matches!(tls, Some(Off | Separate { connects: false, .. }));
        // A tunnel for one client would only add a round trip to its connect.
        let is_alone = self.pairs.count() + self.waiting.len() == 1;
        let is_opening = |opener: &WaitingClient| {
            opener.path == Path::OpensTunnel(source) && opener.reach.is_some()
        };
        let opener = self.tunnels.openers.get(&source).and_then(|conn| self.waiting.get(conn));
        if !is_plain || is_alone || now < self.tunnels.paused_until {
            Path::Direct
        } else if let Some(name) = self.tunnels.open.get(&source) {
            Path::InTunnel(source, *name)
        } else if opener.is_some_and(is_opening) {
            Path::AwaitsTunnel
        } else {
            self.tunnels.openers.insert(source, conn);
            Path::OpensTunnel(source)
        }
    }

    /// An attempt has connected. Asks for a tunnel first, if it is meant to open one.
    pub(super) fn on_connected(
        &mut self,
        server: ConnId,
        peer: &Peer,
        token: Token,
        out: &mut Out,
    ) {
        let Some(Path::OpensTunnel(_)) = self.path_of(token) else {
            return self.pair(server, peer, token, out);
        };
        let attempts = &self.attempts;
        let is_abandoned =
            |_: &ConnId, (token, _): &mut (Token, Peer)| !attempts.contains_key(token);
        for (conn, _) in self.tunnels.handshakes.extract_if(.., is_abandoned) {
            out.close(conn);
        }
        self.tunnels.handshakes.insert(server, (token, peer.clone()));
        let mut request = Vec::new();
        encode(&["DEPLOYMENT", "PROXIED", TUNNEL], &mut request);
        out.queue(server, &request);
    }

    fn path_of(&self, attempt: Token) -> Option<Path> {
        Some(self.waiting.get(self.attempts.get(&attempt)?)?.path)
    }

    /// Takes the answer to a request for a tunnel. After any other answer than the expected one,
    /// the client connects again by itself, so that it gets the server's error if there is one.
    #[cold]
    pub(super) fn on_handshake_reply(
        &mut self,
        server: ConnId,
        reply: &[u8],
        now: Instant,
        out: &mut Out,
    ) {
        if reply.len() < TUNNEL_ACCEPTED.len() && TUNNEL_ACCEPTED.starts_with(reply) {
            return;
        }
        out.consumed(reply.len());
        let Some((token, peer)) = self.tunnels.handshakes.remove(&server) else { return };
        let Some(Path::OpensTunnel(source)) = self.path_of(token) else { return out.close(server) };
        if reply == TUNNEL_ACCEPTED {
            out.act(Action::StartTunnel { conn: server, name: token });
            self.tunnels.open.insert(source, token);
            self.pair(server, &peer, token, out);
        } else {
            out.close(server);
            self.tunnels.paused_until = now + PAUSE;
        }
        let awaits_answer = |path| path == Path::AwaitsTunnel || path == Path::OpensTunnel(source);
        let waiting = self.waiting.iter().filter(|(_, waiting)| awaits_answer(waiting.path));
        for conn in waiting.map(|(conn, _)| *conn).collect::<Vec<ConnId>>() {
            self.connect(conn, now, out);
        }
    }
}
