//! A driver's connections, indexed by ID.

use crate::buffer::{Body, Unconsumed};
use crate::io_threads::Threaded;
use crate::stream::{AnyStream, Stream};
use machine::{CloseProbe, ConnId, Instant, NetError, TURN_CONNS, Token};
use std::collections::VecDeque;
use std::os::fd::{AsRawFd, RawFd};

/// Up to this many unconsumed bytes are copied into the batch buffer ahead of new input; more stay
/// in the connection's own buffer.
pub(crate) const JOIN: usize = 4096;

/// Whether a connection is read.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reads {
    On,
    Paused,
    /// Paused at the end of input, which has not been reported yet.
    AtEof,
}

/// Where a connection's socket is.
pub(crate) enum Link {
    /// With the executor.
    Local(AnyStream),
    /// On an I/O thread.
    Threaded(Threaded),
}

/// Which side has opened a connection.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Direction {
    Incoming,
    /// Outgoing and not established; the state machine does not know the connection yet.
    Connecting(Token),
    Outgoing,
}

/// One connection.
pub(crate) struct Conn {
    pub(crate) link: Link,
    /// The socket, wherever it is.
    pub(crate) fd: RawFd,
    pub(crate) direction: Direction,
    /// Received and not consumed.
    pub(crate) rest: Unconsumed,
    /// A requested body that is still arriving.
    pub(crate) body: Option<Body>,
    /// The last input was a large body, so another may follow.
    pub(crate) expects_body: bool,
    pub(crate) reads: Reads,
    /// Deliver the unconsumed bytes again even without new input.
    pub(crate) offer: bool,
    /// Queued to be read in the next iteration.
    pub(crate) ready: bool,
    /// The poller reported a hang-up: read until EOF or an error.
    pub(crate) ending: bool,
    /// The socket buffer is full; wait for writability.
    pub(crate) blocked: bool,
    /// In the list of connections whose output waits behind a barrier.
    pub(crate) gated: bool,
    /// The state machine requested `Event::Drained`.
    pub(crate) notify_drained: bool,
    /// Writing failed: output is dropped, and what can be read is read.
    pub(crate) broken: Option<NetError>,
    /// The state machine closed it; queued output may be written until this deadline.
    pub(crate) closing: Option<Instant>,
    /// The peer's EOF has made it `closing`, and not the state machine.
    pub(crate) is_closed_by_peer: bool,
    /// The bytes that it had sent when it was last checked while `closing`.
    pub(crate) sent_at_check: u64,
    /// It is `closing`, and all of its output is in the kernel.
    pub(crate) awaits_send: bool,
    /// If it ends when its peer is silent: the bytes that it had sent when all were acknowledged.
    pub(crate) acknowledged: Option<u64>,
    /// To be closed without further output once an iteration's close limit allows.
    pub(crate) dropped: bool,
    /// In the queue of deferred closes.
    pub(crate) close_deferred: bool,
}

impl Conn {
    pub(crate) fn new(stream: AnyStream, direction: Direction) -> Self {
        Conn {
            fd: stream.fd().as_raw_fd(),
            link: Link::Local(stream),
            direction,
            rest: Unconsumed::default(),
            body: None,
            expects_body: false,
            reads: Reads::On,
            offer: false,
            ready: false,
            ending: false,
            blocked: false,
            gated: false,
            notify_drained: false,
            broken: None,
            closing: None,
            is_closed_by_peer: false,
            sent_at_check: 0,
            awaits_send: false,
            acknowledged: None,
            dropped: false,
            close_deferred: false,
        }
    }

    #[inline]
    pub(crate) fn is_connecting(&self) -> bool {
        matches!(self.direction, Direction::Connecting(_))
    }

    pub(crate) fn is_outgoing(&self) -> bool {
        self.direction == Direction::Outgoing
    }

    /// Whether an I/O thread has its socket.
    pub(crate) fn is_threaded(&self) -> bool {
        matches!(self.link, Link::Threaded(_))
    }

    /// Whether it is an accepted connection with a socket of its own.
    pub(crate) fn has_accepted_socket(&self) -> bool {
        self.direction == Direction::Incoming && !self.is_tunneled()
    }

    pub(crate) fn is_tunneled(&self) -> bool {
        matches!(self.link, Link::Local(AnyStream::Tunneled(_)))
    }

    pub(crate) fn close_probe(&self) -> CloseProbe {
        match &self.link {
            Link::Local(AnyStream::Tunneled(tunneled)) => tunneled.close_probe(),
            _ => CloseProbe::Socket(self.fd),
        }
    }

    /// Whether the machine takes input from it now.
    #[inline]
    pub(crate) fn is_reading(&self) -> bool {
        self.reads == Reads::On && self.closing.is_none() && !self.is_connecting()
    }

    /// Whether it must be read outside a batch: it has pending work or too much unconsumed input.
    #[inline]
    pub(crate) fn is_read_alone(&self) -> bool {
        self.offer || self.body.is_some() || self.rest.len() > JOIN
    }
}

/// The connection table. IDs are reused only after [`Conns::recycle`].
pub(crate) struct Conns {
    slots: Vec<Option<Conn>>,
    free: Vec<ConnId>,
    /// IDs whose close was reported in this iteration.
    over: Vec<ConnId>,
    /// Closes still allowed in this iteration, and those deferred to later ones.
    ends_left: usize,
    departing: VecDeque<ConnId>,
}

impl Default for Conns {
    fn default() -> Self {
        Conns {
            slots: Vec::new(),
            free: Vec::new(),
            over: Vec::new(),
            ends_left: TURN_CONNS,
            departing: VecDeque::new(),
        }
    }
}

impl Conns {
    /// The ID of the next connection.
    pub(crate) fn next(&mut self) -> ConnId {
        if let Some(id) = self.free.last() {
            return *id;
        }
        let id = ConnId(self.slots.len() as u32);
        self.slots.push(None);
        self.free.push(id);
        id
    }

    /// How many IDs are in use.
    pub(crate) fn count(&self) -> usize {
        self.slots.len() - self.free.len()
    }

    /// Puts a connection under [`Conns::next`].
    pub(crate) fn insert(&mut self, conn: Conn) -> ConnId {
        let id = self.next();
        self.free.pop();
        self.slots[id.0 as usize] = Some(conn);
        id
    }

    #[inline]
    pub(crate) fn get(&mut self, id: ConnId) -> Option<&mut Conn> {
        self.slots.get_mut(id.0 as usize)?.as_mut()
    }

    /// The IDs of the connections that `is_wanted` accepts.
    pub(crate) fn select(&self, is_wanted: impl Fn(ConnId, &Conn) -> bool) -> Vec<ConnId> {
        let slots = (0..).map(ConnId).zip(&self.slots);
        let wanted =
            slots.filter(|(id, slot)| slot.as_ref().is_some_and(|conn| is_wanted(*id, conn)));
        wanted.map(|(id, _)| id).collect()
    }

    /// Removes a connection; its ID stays reserved.
    pub(crate) fn remove(&mut self, id: ConnId) -> Option<Conn> {
        let conn = self.slots.get_mut(id.0 as usize)?.take()?;
        self.ends_left = self.ends_left.saturating_sub(1);
        Some(conn)
    }

    /// Whether this iteration may close another connection.
    pub(crate) fn may_end(&self) -> bool {
        self.ends_left > 0
    }

    /// Defers a close to a later iteration.
    #[cold]
    pub(crate) fn defer_close(&mut self, id: ConnId) {
        if let Some(conn) = self.get(id)
            && !std::mem::replace(&mut conn.close_deferred, true)
        {
            self.departing.push_back(id);
        }
    }

    /// Whether any close is deferred.
    pub(crate) fn has_deferred_closes(&self) -> bool {
        !self.departing.is_empty()
    }

    /// The next deferred close that this iteration allows, and whether the state machine requested
    /// it.
    pub(crate) fn next_deferred_close(&mut self) -> Option<(ConnId, bool)> {
        while self.may_end() {
            let id = self.departing.pop_front()?;
            // The ID may have been reused by another connection.
            if let Some(conn) = self.get(id).filter(|conn| conn.close_deferred) {
                conn.close_deferred = false;
                return Some((id, conn.dropped));
            }
        }
        None
    }

    /// Whether this iteration has reported the maximum number of closes.
    pub(crate) fn reached_close_limit(&self) -> bool {
        self.over.len() >= TURN_CONNS
    }

    /// Records that the close of `id` was reported.
    pub(crate) fn retire(&mut self, id: ConnId) {
        self.over.push(id);
    }

    /// Frees the retired IDs. Call only between iterations: within one, an event of the old
    /// connection may be pending.
    #[inline]
    pub(crate) fn recycle(&mut self) {
        self.free.append(&mut self.over);
        self.ends_left = TURN_CONNS;
    }

    /// The IDs of all connections.
    pub(crate) fn ids(&self) -> impl Iterator<Item = ConnId> {
        let ids = (0..self.slots.len() as u32).map(ConnId);
        ids.filter(|id| self.slots[id.0 as usize].is_some())
    }
}
