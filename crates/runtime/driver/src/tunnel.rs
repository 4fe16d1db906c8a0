//! Tunnels: TCP connections that each carry any number of logical connections.
//!
//! For the state machine, a logical connection is like any other. But the output of all of them is
//! written with one system call in each iteration, which saves most of the cost of a proxy's
//! second hop. See docs/internals/proxy.md.

mod frames;
mod multiplexer;
mod stream;

pub(crate) use stream::Tunneled;

use crate::buffer::fill;
use crate::conn::{Conn, Direction, Link};
use crate::executor::{DeferredEvent, Executor, TUNNELS};
use crate::stream::{AnyStream, Socket, Stream};
use crate::{net, silence, sys};
use frames::{Frame, LogicalId, Violation};
use machine::{
    ConnId, Event, Instant, Machine, NetError, Peer, SocketOption, Span, TURN_CONNS, Token,
};
use mio::Interest;
use mio::unix::SourceFd;
use multiplexer::{Change, Multiplexer};
use rustix::fd::AsRawFd;
use std::collections::{BTreeMap, VecDeque};
use std::io::ErrorKind;
use std::mem;
use std::sync::{Arc, Mutex};
use stream::{SharedTunnel, Unwritten, lock};

/// The most bytes that are read from a tunnel at once.
const TUNNEL_INPUT: usize = 128 << 10;
/// How often that happens in one iteration. It empties the socket's buffer, in which a short
/// request would wait behind the pipelines of other connections.
const READS_PER_TURN: usize = 32;
/// How long a tunnel without connections waits for its peer's close.
const CLOSE_TIMEOUT: Span = Span::secs(10);
/// A tunnel without connections counts towards no other limit, but has a file descriptor.
const MAX_CLOSING: usize = 16;
/// An accepted logical connection reports a made-up port below this one, where Linux's ephemeral
/// ports begin. CLIENT KILL can then tell it from all others by its address.
const FIRST_EPHEMERAL_PORT: u32 = 32_768;

struct Tunnel {
    shared: Arc<SharedTunnel>,
    /// What the state machine calls it, if this end has started it.
    name: Option<Token>,
    peer: Peer,
    /// The requests for connections that the peer has yet to answer.
    attempts: BTreeMap<LogicalId, Token>,
    /// The poller has reported a hang-up, so the socket is read until its end.
    is_ending: bool,
    /// It has no connections left, and waits for the peer's close.
    is_closing: bool,
}

/// The tunnels of a driver, by keys that are never reused.
#[derive(Default)]
pub(crate) struct Tunnels {
    all: BTreeMap<usize, Tunnel>,
    last_key: usize,
    unread: Vec<usize>,
    unwritten: Unwritten,
    /// When the tunnels that are closing have run out of time, oldest first.
    close_deadlines: VecDeque<(Instant, usize)>,
    /// The buffer for the input of all tunnels.
    input: Vec<u8>,
}

impl Tunnels {
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// Whether the next iteration has to follow at once.
    #[inline]
    pub(crate) fn has_work(&self) -> bool {
        !self.is_empty() && !self.unread.is_empty() || self.has_new_output()
    }

    #[inline]
    pub(crate) fn has_new_output(&self) -> bool {
        !self.is_empty() && !lock(&self.unwritten).is_empty()
    }

    fn read_again(&mut self, key: usize) {
        if !self.unread.contains(&key) {
            self.unread.push(key);
        }
    }
}

/// Beginning and ending.
impl<M: Machine> Executor<M> {
    /// Makes a connection's socket a tunnel, and the connection its first logical one.
    pub(crate) fn start_tunnel(&mut self, id: ConnId, name: Option<Token>, prefix: &[u8]) {
        if self.try_to_start_tunnel(id, name, prefix).is_none() {
            self.drop_conn(id);
        }
    }

    fn try_to_start_tunnel(
        &mut self,
        id: ConnId,
        name: Option<Token>,
        prefix: &[u8],
    ) -> Option<()> {
        let (conn, registry) = (self.conns.get(id)?, &self.sockets.registry);
        let Link::Local(stream @ AnyStream::Socket(_)) = &mut conn.link else { return None };
        let (fd, tunnels) = (stream.fd().try_clone_to_owned().ok()?, &mut self.sockets.tunnels);
        let (peer, key) = (net::peer(&fd).ok()?, tunnels.last_key + 1);
        stream.deregister(registry);
        let (token, interest) =
            (mio::Token(TUNNELS + key), Interest::READABLE | Interest::WRITABLE);
        registry.register(&mut SourceFd(&fd.as_raw_fd()), token, interest).ok()?;
        let raw_fd = fd.as_raw_fd();
        (conn.fd, conn.acknowledged) = (raw_fd, None);
        let shared = Arc::new(SharedTunnel {
            key,
            socket: Socket(fd),
            multiplexer: Mutex::new(Multiplexer::new(id, prefix)),
            rest: Mutex::default(),
            unwritten: Arc::clone(&tunnels.unwritten),
        });
        *stream = AnyStream::Tunneled(Tunneled { tunnel: Arc::clone(&shared), id: 0 });
        self.out.set_close_probe(id, Some(conn.close_probe()));
        let attempts = BTreeMap::new();
        let tunnel = Tunnel { shared, name, peer, attempts, is_ending: false, is_closing: false };
        tunnels.all.insert(key, tunnel);
        tunnels.last_key = key;
        lock(&tunnels.unwritten).push(key);
        self.probe_peer(raw_fd);
        Some(())
    }

    pub(crate) fn connect_in_tunnel(&mut self, token: Token, name: Token) {
        let mut tunnels = self.sockets.tunnels.all.values_mut();
        if let Some(tunnel) = tunnels.find(|own| own.name == Some(name) && !own.is_closing)
            && let Some(id) = tunnel.shared.update(Multiplexer::request)
        {
            tunnel.attempts.insert(id, token);
        } else {
            self.pending.later.push_back(DeferredEvent::ConnectFailed(token, NetError::Reset));
        }
    }

    /// Accepts a logical connection, if this process would accept a socket in its place.
    fn accept_tunneled(&mut self, tunnel: &Arc<SharedTunnel>, id: LogicalId) {
        let stream = Tunneled { tunnel: Arc::clone(tunnel), id };
        let peer = self.sockets.tunnels.all.get(&tunnel.key).map(|own| &own.peer);
        let Some(&Peer::Tcp { local, mut remote }) = peer else { return };
        let max_conns = self.sockets.tls.max_connections + sys::SPARE_FILES as usize;
        let listener = self.plain_listener_at(local).filter(|_| self.conns.count() < max_conns);
        let Some(listener) = listener else { return };
        let next = self.conns.next();
        tunnel.update(|multiplexer| multiplexer.accept(id, next));
        if let Some(conn) = self.adopt(Conn::new(AnyStream::Tunneled(stream), Direction::Incoming))
        {
            remote.set_port((1 + conn.0 % (FIRST_EPHEMERAL_PORT - 1)) as u16);
            self.call(Event::Accepted { conn, listener, peer: &Peer::Tcp { local, remote } });
        }
    }

    /// The peer has accepted or refused a logical connection.
    fn on_answered(&mut self, tunnel: &Arc<SharedTunnel>, id: LogicalId, is_accepted: bool) {
        let Some(own) = self.sockets.tunnels.all.get_mut(&tunnel.key) else { return };
        let Some(token) = own.attempts.remove(&id) else { return };
        if !is_accepted {
            // This may have been the tunnel's last use.
            lock(&tunnel.unwritten).push(tunnel.key);
            return self.call(Event::ConnectFailed { token, why: NetError::Refused });
        }
        let (peer, next) = (own.peer.clone(), self.conns.next());
        tunnel.update(|multiplexer| multiplexer.add(id, next));
        let stream = AnyStream::Tunneled(Tunneled { tunnel: Arc::clone(tunnel), id });
        if let Some(conn) = self.adopt(Conn::new(stream, Direction::Outgoing)) {
            self.call(Event::Connected { conn, token, peer: &peer });
        }
    }

    /// Ends the tunnels whose output is not acknowledged.
    pub(crate) fn end_silent_tunnels(&mut self) {
        let mut silent = Vec::new();
        for (key, tunnel) in &self.sockets.tunnels.all {
            let socket = &tunnel.shared.socket.0;
            if silence::is_silent(socket.as_raw_fd()) {
                net::set_option(socket, SocketOption::ResetOnClose);
                silent.push(*key);
            }
        }
        for key in silent {
            self.end_tunnel(key);
        }
    }

    fn end_tunnel(&mut self, key: usize) {
        let Some(Tunnel { shared, attempts, .. }) = self.sockets.tunnels.all.remove(&key) else {
            return;
        };
        // The descriptor stays open until the last connection has read its input.
        let _ = self.sockets.registry.deregister(&mut SourceFd(&shared.socket.0.as_raw_fd()));
        shared.socket.shut_down();
        for conn in shared.update(Multiplexer::on_lost) {
            self.on_tunneled_input_ended(conn);
        }
        let failed = |token| DeferredEvent::ConnectFailed(token, NetError::Reset);
        self.pending.later.extend(attempts.into_values().map(failed));
    }
}

/// Reading.
impl<M: Machine> Executor<M> {
    pub(crate) fn tunnel_event(&mut self, key: usize, event: &mio::event::Event) {
        let tunnels = &mut self.sockets.tunnels;
        let Some(tunnel) = tunnels.all.get_mut(&key) else { return };
        tunnel.is_ending |= net::is_ending(event);
        if event.is_writable() && !lock(&tunnel.shared.multiplexer).output().is_empty() {
            lock(&tunnels.unwritten).push(key);
        }
        if event.is_readable() || tunnel.is_ending {
            tunnels.read_again(key);
        }
    }

    /// Passes the input of the tunnels to their connections.
    pub(crate) fn read_tunnels(&mut self) {
        let mut input = mem::take(&mut self.sockets.tunnels.input);
        for key in mem::take(&mut self.sockets.tunnels.unread) {
            input.clear();
            if !self.read_tunnel(key, &mut input) {
                self.end_tunnel(key);
            }
        }
        self.sockets.tunnels.input = input;
        let now = self.now.mono;
        while let Some((_, key)) =
            self.sockets.tunnels.close_deadlines.pop_front_if(|(at, _)| *at <= now)
        {
            self.end_tunnel(key);
        }
    }

    /// Returns whether the tunnel goes on.
    fn read_tunnel(&mut self, key: usize, input: &mut Vec<u8>) -> bool {
        let Some(tunnel) = self.sockets.tunnels.all.get_mut(&key) else { return true };
        let (shared, is_ending) = (Arc::clone(&tunnel.shared), tunnel.is_ending);
        input.append(&mut mem::take(&mut *lock(&shared.rest)));
        let is_closing = tunnel.is_closing;
        let mut reads = 0;
        loop {
            let room = TUNNEL_INPUT.saturating_sub(input.len()).max(1);
            let (has_more, has_ended) = match fill(input, room, &mut &shared.socket) {
                Ok(len) => (len == room || is_ending, len == 0),
                Err(error) if error.kind() == ErrorKind::WouldBlock => (false, false),
                Err(error) => (true, error.kind() != ErrorKind::Interrupted),
            };
            let mut rest = if is_closing { &[] } else { &input[..] };
            let Ok(is_complete) = self.apply_frames(&shared, &mut rest) else { return false };
            let applied = input.len() - rest.len();
            input.drain(..applied);
            reads += 1;
            if has_more && is_complete && !has_ended && reads < READS_PER_TURN {
                continue;
            }
            *lock(&shared.rest) = input.clone();
            if has_more || !is_complete {
                self.sockets.tunnels.read_again(key);
            }
            return !(has_ended && is_complete);
        }
    }

    /// Returns whether it has applied all whole frames. An iteration accepts only a few
    /// connections.
    fn apply_frames(
        &mut self,
        tunnel: &Arc<SharedTunnel>,
        input: &mut &[u8],
    ) -> Result<bool, Violation> {
        let mut requests = 0;
        while requests < TURN_CONNS {
            let Some((id, frame)) = Frame::take(input)? else { return Ok(true) };
            let change = lock(&tunnel.multiplexer).receive(id, frame)?;
            match change {
                None => {}
                Some(Change::Readable(conn)) => self.read_again(conn),
                Some(Change::Writable(conn)) => self.unblock(conn),
                Some(Change::Ended(conn)) => self.on_tunneled_input_ended(conn),
                Some(Change::Accepted(id)) => self.on_answered(tunnel, id, true),
                Some(Change::Refused(id)) => self.on_answered(tunnel, id, false),
                Some(Change::Requested(id)) => {
                    let own = self.sockets.tunnels.all.get(&tunnel.key);
                    own.filter(|own| own.name.is_none()).ok_or(Violation)?;
                    self.accept_tunneled(tunnel, id);
                    requests += 1;
                }
            }
        }
        Ok(false)
    }

    fn on_tunneled_input_ended(&mut self, id: ConnId) {
        let Some(conn) = self.conns.get(id) else { return };
        conn.ending = true;
        self.out.set_close_probe(id, None);
        self.unblock(id);
        self.read_again(id);
    }
}

/// Writing.
impl<M: Machine> Executor<M> {
    /// Writes the output of all tunnels that have some.
    pub(crate) fn flush_tunnels(&mut self) {
        let keys = mem::take(&mut *lock(&self.sockets.tunnels.unwritten));
        for key in keys {
            let Some(tunnel) = self.sockets.tunnels.all.get(&key) else { continue };
            let shared = Arc::clone(&tunnel.shared);
            write_output(&shared);
            while let Some(id) = shared.update(Multiplexer::next_with_room) {
                if let Some(conn) = self.conns.get(id) {
                    conn.blocked = false;
                    self.flush(id);
                }
            }
            self.close_tunnel_if_unused(key);
        }
    }

    /// Half-closes a tunnel without connections. A full close with unread input would send a reset,
    /// which discards the last output.
    fn close_tunnel_if_unused(&mut self, key: usize) {
        let tunnels = &mut self.sockets.tunnels;
        let Some(tunnel) = tunnels.all.get_mut(&key) else { return };
        let multiplexer = lock(&tunnel.shared.multiplexer);
        if multiplexer.has_conns() || !tunnel.attempts.is_empty() {
            return;
        } else if multiplexer.output().is_empty() {
            net::half_close(&tunnel.shared.socket.0);
        }
        drop(multiplexer);
        if !mem::replace(&mut tunnel.is_closing, true) {
            tunnels.close_deadlines.push_back((self.now.mono + CLOSE_TIMEOUT, key));
        }
        if tunnels.close_deadlines.len() > MAX_CLOSING
            && let Some((_, oldest)) = tunnels.close_deadlines.pop_front()
        {
            self.end_tunnel(oldest);
        }
    }
}

/// Writes until the socket is full. After an error, reading finds the end of the tunnel.
fn write_output(tunnel: &SharedTunnel) {
    let mut multiplexer = lock(&tunnel.multiplexer);
    while !multiplexer.output().is_empty() {
        match (&tunnel.socket).write(multiplexer.output()) {
            Ok(len) => multiplexer.on_written(len),
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) if error.kind() == ErrorKind::WouldBlock => return,
            Err(_) => return tunnel.socket.shut_down(),
        }
    }
}
