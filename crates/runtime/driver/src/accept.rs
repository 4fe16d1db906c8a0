//! Listeners: accepting in bounded batches, and backing off when file descriptors run out.

use crate::conn::{Conn, Direction, Link};
use crate::executor::{DeferredEvent, Executor, LISTENERS};
use crate::handshakes::Side;
use crate::net;
use crate::stream::{AnyStream, Socket};
use machine::{
    CloseReason, ConnId, Event, Instant, Level, ListenOn, Machine, NetError, Peer, Span,
    TURN_CONNS, TlsMode, Token,
};
use mio::Interest;
use mio::unix::SourceFd;
use rustix::fd::{AsRawFd, OwnedFd};
use rustix::io::Errno;
use rustix::net::{SocketFlags, acceptfrom_with};
use std::net::SocketAddr;

/// Delay before accepting again after EMFILE or ENFILE.
const BACK_OFF: Span = Span::millis(100);

/// A listening socket.
pub(crate) struct Listener {
    token: Token,
    fd: OwnedFd,
    on: ListenOn,
    /// When to call `accept` again, even without a readiness event.
    pub(crate) retry: Option<Instant>,
}

impl Drop for Listener {
    fn drop(&mut self) {
        if let ListenOn::Unix { path, .. } = &self.on {
            // Another process may have removed it already.
            let _ = std::fs::remove_file(path);
        }
    }
}

impl<M: Machine> Executor<M> {
    pub(crate) fn listen(&mut self, token: Token, on: ListenOn, backlog: u32) {
        let more = match &on {
            ListenOn::Tls(_) | ListenOn::Either(_) if !self.sockets.tls.context.can_accept() => {
                (self.callbacks.log)(Level::Warning, "No tls-cert-file configured!");
                return self
                    .pending
                    .later
                    .push_back(DeferredEvent::ListenFailed(token, NetError::Tls));
            }
            ListenOn::Tcp(address) => self.further(*address, ListenOn::Tcp),
            ListenOn::Tls(address) => self.further(*address, ListenOn::Tls),
            ListenOn::Either(address) => self.further(*address, ListenOn::Either),
            ListenOn::Unix { .. } => Vec::new(),
            ListenOn::Metrics(address) => return self.listen_for_metrics(token, *address, backlog),
        };
        let mut made = self.listen_on(token, on, backlog);
        for (on, must) in more {
            if made.is_ok()
                && let Err(errno) = self.listen_on(token, on, backlog)
                && (must || errno == Errno::ADDRINUSE)
            {
                self.unlisten(token);
                made = Err(errno);
            }
        }
        self.pending.later.push_back(match made {
            Ok(address) => DeferredEvent::Listening(token, address),
            Err(errno) => DeferredEvent::ListenFailed(token, net::net_error(errno)),
        });
    }

    /// Binds an address of the metrics port, and hands the socket to the HTTP server.
    fn listen_for_metrics(&mut self, token: Token, address: SocketAddr, backlog: u32) {
        let server = net::tcp_listener(address, backlog).and_then(|listener| {
            (self.callbacks.serve_metrics)(listener)
                .map_err(|error| net::net_error(net::errno(&error)))
        });
        self.pending.later.push_back(match server {
            Ok(server) => {
                self.sockets.metrics_servers.insert(token, server);
                DeferredEvent::Listening(token, Some(address))
            }
            Err(why) => DeferredEvent::ListenFailed(token, why),
        });
    }

    /// The additional addresses to bind, and whether each is required.
    fn further(&self, first: SocketAddr, on: fn(SocketAddr) -> ListenOn) -> Vec<(ListenOn, bool)> {
        let more = self.sockets.also_at.iter().filter(|(ip, _)| *ip != first.ip());
        more.map(|(ip, must)| (on(SocketAddr::new(*ip, first.port())), *must)).collect()
    }

    fn listen_on(
        &mut self,
        token: Token,
        on: ListenOn,
        backlog: u32,
    ) -> Result<Option<SocketAddr>, Errno> {
        let (fd, address) = net::listener(&on, backlog)?;
        let index = self.sockets.listeners.iter().position(Option::is_none);
        let index = index.unwrap_or(self.sockets.listeners.len());
        let poll_token = mio::Token(LISTENERS + index);
        let mut source = SourceFd(&fd.as_raw_fd());
        let registered =
            self.sockets.registry.register(&mut source, poll_token, Interest::READABLE);
        registered.map_err(|e| net::errno(&e))?;
        let on = match (on, address) {
            // The system may have chosen the port.
            (ListenOn::Tcp(_), Some(bound)) => ListenOn::Tcp(bound),
            (on, _) => on,
        };
        let listener = Some(Listener { token, fd, on, retry: None });
        if index == self.sockets.listeners.len() {
            self.sockets.listeners.push(listener);
        } else {
            self.sockets.listeners[index] = listener;
        }
        Ok(address)
    }

    pub(crate) fn unlisten(&mut self, token: Token) {
        self.sockets.metrics_servers.remove(&token);
        for slot in &mut self.sockets.listeners {
            if slot.as_ref().is_some_and(|l| l.token == token) {
                *slot = None;
            }
        }
    }

    pub(crate) fn set_tls_mode(&mut self, token: Token, mode: TlsMode) {
        let listeners = self.sockets.listeners.iter_mut().flatten();
        listeners.filter(|own| own.token == token).for_each(|own| own.on.set_tls_mode(mode));
    }

    /// Whether a listener still takes a client whose handshake has ended.
    pub(crate) fn accepts(&self, token: Token, uses_tls: bool) -> bool {
        let refusing = if uses_tls { TlsMode::Off } else { TlsMode::Required };
        let mut listeners = self.sockets.listeners.iter().flatten();
        let is_open = |listener: &Listener| {
            listener.token == token && listener.on.tcp().is_some_and(|(_, mode)| mode != refusing)
        };
        token == Token::STARTED_TLS || listeners.any(is_open)
    }

    /// The listener that would accept a plaintext connection to this address.
    pub(crate) fn plain_listener_at(&self, address: SocketAddr) -> Option<Token> {
        let covers = |own: SocketAddr| {
            own.port() == address.port() && (own.ip() == address.ip() || own.ip().is_unspecified())
        };
        let mut listeners = self.sockets.listeners.iter().flatten();
        let found = listeners
            .find(|own| matches!(own.on, ListenOn::Tcp(at) | ListenOn::Either(at) if covers(at)));
        found.map(|listener| listener.token)
    }

    /// Accepts pending connections on listener `index`.
    pub(crate) fn accept(&mut self, index: usize) {
        for _ in 0..TURN_CONNS {
            // The state machine may close the listener while handling an accepted connection.
            let Some(Some(listener)) = self.sockets.listeners.get_mut(index) else { return };
            listener.retry = None;
            match acceptfrom_with(&listener.fd, SocketFlags::NONBLOCK | SocketFlags::CLOEXEC) {
                Ok((fd, _)) => self.accepted(index, fd),
                Err(Errno::AGAIN) => return,
                Err(Errno::MFILE | Errno::NFILE | Errno::NOBUFS | Errno::NOMEM) => {
                    listener.retry = Some(self.now.mono + BACK_OFF);
                    (self.callbacks.log)(
                        Level::Warning,
                        "Accepting client connection: Too many open files",
                    );
                    return;
                }
                // The peer aborted or a signal arrived; try the next connection.
                Err(_) => {}
            }
        }
        if let Some(Some(listener)) = self.sockets.listeners.get_mut(index) {
            // Continue in the next iteration, not this one.
            listener.retry = Some(self.now.mono + Span(1));
        }
    }

    /// Accepts a connection again, with TLS.
    pub(crate) fn start_tls(&mut self, id: ConnId, is_optional: bool) {
        if let Some(fd) = self.take_socket(id)
            && let Ok(peer) = net::peer(&fd)
        {
            let side = Side::Server { listener: Token::STARTED_TLS, is_optional };
            self.begin_handshake(Socket(fd), side, peer);
        }
    }

    /// Ends a connection. Returns its socket if that is a plain one of this thread.
    fn take_socket(&mut self, id: ConnId) -> Option<OwnedFd> {
        if !matches!(self.conns.get(id)?.link, Link::Local(AnyStream::Socket(_))) {
            self.drop_conn(id);
            return None;
        }
        let link = self.conns.remove(id)?.link;
        self.out.set_close_probe(id, None);
        self.pending.later.push_back(DeferredEvent::Closed(id, CloseReason::Local));
        let Link::Local(mut stream) = link else { return None };
        stream.deregister(&self.sockets.registry);
        if let AnyStream::Socket(Socket(fd)) = stream { Some(fd) } else { None }
    }

    fn accepted(&mut self, index: usize, fd: OwnedFd) {
        let Some(Some(listener)) = self.sockets.listeners.get(index) else { return };
        let token = listener.token;
        let peer = match &listener.on {
            ListenOn::Unix { path, .. } => Peer::Unix { path: path.clone() },
            ListenOn::Tcp(_) | ListenOn::Tls(_) | ListenOn::Either(_) | ListenOn::Metrics(_) => {
                net::tune(&fd, self.sockets.keepalive);
                // The connection is already gone; do not report it.
                let Ok(peer) = net::peer(&fd) else { return };
                peer
            }
        };
        if let ListenOn::Tls(_) | ListenOn::Either(_) = listener.on {
            let is_optional = matches!(listener.on, ListenOn::Either(_));
            let side = Side::Server { listener: token, is_optional };
            return self.begin_handshake(Socket(fd), side, peer);
        }
        let conn = Conn::new(AnyStream::Socket(Socket(fd)), Direction::Incoming);
        if let Some(conn) = self.adopt(conn) {
            self.call(Event::Accepted { conn, listener: token, peer: &peer });
        }
    }

    /// Assigns a connection its ID, and registers it with the poller or passes it to an I/O thread.
    pub(crate) fn adopt(&mut self, mut conn: Conn) -> Option<ConnId> {
        let id = self.conns.next();
        let thread = self.thread_for(id).filter(|_| conn.has_accepted_socket());
        if let (Link::Local(stream), None) = (&mut conn.link, thread) {
            stream.register(&self.sockets.registry, id).ok()?;
        }
        self.out.set_close_probe(id, Some(conn.close_probe()));
        self.conns.insert(conn);
        if let Some(thread) = thread {
            self.hand_over(id, thread);
        }
        Some(id)
    }
}
