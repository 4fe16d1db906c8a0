//! Outgoing connections, to one address or to the first of several that accepts.

use crate::conn::{Conn, Direction, Link};
use crate::executor::{DeferredEvent, Executor};
use crate::handshakes::Side;
use crate::stream::{AnyStream, Socket, Stream};
use crate::{net, silence};
use machine::{ConnId, Event, Instant, Machine, NetError, Peer, Span, Token};
use mio::unix::SourceFd;
use rustix::fd::{AsRawFd, OwnedFd};
use rustix::io::Errno;
use rustix::net::sockopt;
use std::net::{IpAddr, SocketAddr};

/// How long an address may stay silent before the next one is tried concurrently.
const STAGGER: Span = Span::millis(200);

/// An attempt to connect to one of several addresses.
pub(crate) struct Race {
    addresses: Vec<SocketAddr>,
    from: Option<IpAddr>,
    /// How many addresses have been started.
    started: usize,
    /// The sockets that are connecting, with the index of their address.
    open: Vec<(ConnId, usize)>,
    /// When the next address is started.
    pub(crate) next: Option<Instant>,
    /// The error of the first address, which is the one reported.
    error: NetError,
    /// The TLS handshake that follows, if any.
    handshake: Option<Side>,
}

impl<M: Machine> Executor<M> {
    /// Registers a socket that is connecting.
    pub(crate) fn begin_to_connect(&mut self, token: Token, socket: Result<OwnedFd, Errno>) {
        if let Err(why) = self.adopt_connecting(token, socket) {
            self.pending.later.push_back(DeferredEvent::ConnectFailed(token, why));
        }
    }

    fn adopt_connecting(
        &mut self,
        token: Token,
        socket: Result<OwnedFd, Errno>,
    ) -> Result<ConnId, NetError> {
        let fd = socket.map_err(net::net_error)?;
        net::tune(&fd, self.sockets.keepalive);
        if self.sockets.ends_silent_outgoing {
            silence::limit_connect(&fd);
        }
        let conn = Conn::new(AnyStream::Socket(Socket(fd)), Direction::Connecting(token));
        self.adopt(conn).ok_or(NetError::Other(0))
    }

    /// Begins to connect to the first of these addresses that accepts.
    pub(crate) fn begin_race(
        &mut self,
        token: Token,
        to: Vec<SocketAddr>,
        from: Option<IpAddr>,
        handshake: Option<Side>,
    ) {
        let (open, error) = (Vec::new(), NetError::NotFound);
        self.advance_race(
            token,
            Race { addresses: to, from, started: 0, open, next: None, error, handshake },
        );
    }

    /// Starts the next address, or reports failure if none is left and none is connecting.
    fn advance_race(&mut self, token: Token, mut race: Race) {
        while let Some(to) = race.addresses.get(race.started) {
            let index = race.started;
            race.started += 1;
            match self.adopt_connecting(token, net::connecting(to, race.from)) {
                Ok(id) => {
                    race.open.push((id, index));
                    break;
                }
                Err(why) if index == 0 => race.error = why,
                Err(_) => {}
            }
        }
        race.next = (race.started < race.addresses.len()).then_some(self.now.mono + STAGGER);
        if race.open.is_empty() {
            self.pending.later.push_back(DeferredEvent::ConnectFailed(token, race.error));
        } else {
            self.sockets.races.insert(token, race);
        }
    }

    /// Starts the next address of every attempt that has waited long enough.
    #[cold]
    pub(crate) fn advance_races(&mut self) {
        let now = self.now.mono;
        let is_due = |_: &Token, race: &mut Race| race.next.is_some_and(|at| at <= now);
        for (token, race) in self.sockets.races.extract_if(.., is_due).collect::<Vec<_>>() {
            self.advance_race(token, race);
        }
    }

    /// Handles a poll event of a connecting socket. Returns whether it is now connected.
    pub(crate) fn connected(&mut self, id: ConnId) -> bool {
        let Some(conn) = self.conns.get(id) else { return false };
        let Direction::Connecting(token) = conn.direction else { return false };
        let Link::Local(stream) = &conn.link else { return false };
        let fd = stream.fd();
        let failure = match sockopt::socket_error(fd) {
            Ok(Ok(())) => None,
            Ok(Err(errno)) | Err(errno) => Some(net::net_error(errno)),
        };
        let peer = net::peer(fd);
        if let Some(why) = failure {
            self.connect_failed(id, token, why);
            return false;
        }
        // No error and no peer: still under way.
        let Ok(peer) = peer else { return false };
        conn.direction = Direction::Outgoing;
        let race = self.sockets.races.remove(&token);
        let (open, handshake) = race.map(|race| (race.open, race.handshake)).unwrap_or_default();
        for (loser, _) in open.into_iter().filter(|(other, _)| *other != id) {
            self.discard(loser);
        }
        if let Some(side) = handshake {
            self.move_to_handshake(id, side, peer);
            return false;
        }
        self.report_connected(id, token, &peer);
        true
    }

    /// An outgoing connection with a socket of its own is established.
    pub(crate) fn report_connected(&mut self, conn: ConnId, token: Token, peer: &Peer) {
        if self.sockets.ends_silent_outgoing {
            self.watch_for_silence(conn);
        }
        self.call(Event::Connected { conn, token, peer });
    }

    /// Takes a connected socket out of the event loop. It gets a new ID after the handshake.
    fn move_to_handshake(&mut self, id: ConnId, side: Side, peer: Peer) {
        let Some(Link::Local(AnyStream::Socket(socket))) =
            self.conns.remove(id).map(|conn| conn.link)
        else {
            return;
        };
        self.conns.retire(id);
        // If this fails, so does the later registration, which reports the failure.
        let _ = self.sockets.registry.deregister(&mut SourceFd(&socket.0.as_raw_fd()));
        self.begin_handshake(socket, side, peer);
    }

    fn connect_failed(&mut self, id: ConnId, token: Token, why: NetError) {
        self.discard(id);
        let Some(mut race) = self.sockets.races.remove(&token) else {
            return self.call(Event::ConnectFailed { token, why });
        };
        if race.open.contains(&(id, 0)) {
            race.error = why;
        }
        race.open.retain(|(other, _)| *other != id);
        self.advance_race(token, race);
    }

    /// Closes a socket that the machine has not seen.
    fn discard(&mut self, id: ConnId) {
        self.conns.remove(id);
        self.conns.retire(id);
    }
}
