//! One end of a tunnel without its socket: the buffers and the flow control of its connections.
//!
//! A sender never exceeds its credit, so the receiver can always read the tunnel. A connection that
//! is not read therefore delays no other.

use super::frames::{Frame, LogicalId, MAX_DATA_LEN, Violation};
use machine::ConnId;
use std::collections::{BTreeMap, VecDeque};
use std::io::{self, ErrorKind, IoSlice};
use std::mem::MaybeUninit;

/// The bytes that a logical connection may have sent, and its peer not read.
const WINDOW: usize = 256 << 10;
/// With this much unwritten output, a tunnel takes no more data.
const FULL_OUTPUT: usize = 256 << 10;
/// More unwritten output means that the peer opens connections and does not read the answers.
const MAX_OUTPUT: usize = 1 << 20;
/// The empty input buffer of a connection keeps at most this capacity.
const KEPT_CAPACITY: usize = 4 << 10;
/// The same for the output of a tunnel, unless it has just held a quarter of its capacity.
const KEPT_OUTPUT_CAPACITY: usize = 64 << 10;

/// What a frame means for the driver.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Change {
    /// The peer asks for a connection. The driver must accept or close it.
    Requested(LogicalId),
    /// The peer has accepted a [request](Multiplexer::request).
    Accepted(LogicalId),
    /// The peer has refused a request, or has closed a connection that this end has closed too.
    Refused(LogicalId),
    Readable(ConnId),
    Writable(ConnId),
    /// No further input will arrive.
    Ended(ConnId),
}

/// The state of a logical connection's other end.
#[derive(Clone, Copy, PartialEq, Eq)]
enum PeerState {
    Open,
    HalfClosed,
    Closed,
    /// The tunnel has ended first.
    Lost,
}

struct Logical {
    conn: ConnId,
    input: VecDeque<u8>,
    /// The bytes that have been read since the peer was last given credit.
    uncredited: usize,
    /// The bytes that may be sent.
    credit: usize,
    peer: PeerState,
    is_half_closed: bool,
    /// It is in the queue of those that wait for room in the output.
    awaits_room: bool,
}

/// The logical connections of a tunnel, and the frames that are still to be written.
#[derive(Default)]
pub(super) struct Multiplexer {
    conns: BTreeMap<LogicalId, Logical>,
    /// The highest ID that has been requested.
    last_id: LogicalId,
    output: Vec<u8>,
    awaiting_room: VecDeque<LogicalId>,
}

/// The tunnel.
impl Multiplexer {
    /// The tunnel begins with the logical connection 0, and writes `prefix` before any frame.
    pub(super) fn new(first: ConnId, prefix: &[u8]) -> Self {
        let mut own = Multiplexer { output: prefix.to_vec(), ..Multiplexer::default() };
        own.add(0, first);
        own
    }

    pub(super) fn has_conns(&self) -> bool {
        !self.conns.is_empty()
    }

    pub(super) fn output(&self) -> &[u8] {
        &self.output
    }

    pub(super) fn on_written(&mut self, len: usize) {
        self.output.drain(..len);
        if self.output.is_empty() && self.output.capacity() > KEPT_OUTPUT_CAPACITY.max(4 * len) {
            self.output = Vec::new();
        }
    }

    /// The connection that has waited longest for room in the output, if there is some now.
    pub(super) fn next_with_room(&mut self) -> Option<ConnId> {
        while self.output.len() < FULL_OUTPUT {
            if let Some(logical) = self.conns.get_mut(&self.awaiting_room.pop_front()?) {
                logical.awaits_room = false;
                return Some(logical.conn);
            }
        }
        None
    }

    /// Applies a frame of the peer.
    #[inline]
    pub(super) fn receive(
        &mut self,
        id: LogicalId,
        frame: Frame<'_>,
    ) -> Result<Option<Change>, Violation> {
        let Some(logical) = self.conns.get_mut(&id) else { return self.receive_unknown(id, frame) };
        let room = WINDOW - logical.input.len() - logical.uncredited;
        Ok(Some(match frame {
            Frame::Data(data) if logical.peer == PeerState::Open && data.len() <= room => {
                logical.input.extend(data);
                Change::Readable(logical.conn)
            }
            Frame::Credit(len) if logical.credit + len <= WINDOW => {
                logical.credit += len;
                Change::Writable(logical.conn)
            }
            Frame::HalfClose if logical.peer != PeerState::Closed => {
                logical.peer = PeerState::HalfClosed;
                Change::Ended(logical.conn)
            }
            Frame::Close => {
                logical.peer = PeerState::Closed;
                Change::Ended(logical.conn)
            }
            _ => return Err(Violation),
        }))
    }

    #[cold]
    fn receive_unknown(
        &mut self,
        id: LogicalId,
        frame: Frame<'_>,
    ) -> Result<Option<Change>, Violation> {
        match frame {
            Frame::Open if id > self.last_id && self.output.len() < MAX_OUTPUT => {
                self.last_id = id;
                Ok(Some(Change::Requested(id)))
            }
            _ if frame == Frame::Open || id > self.last_id => Err(Violation),
            Frame::Accept => Ok(Some(Change::Accepted(id))),
            Frame::Close => Ok(Some(Change::Refused(id))),
            // The peer has sent it before it has learnt of the close.
            _ => Ok(None),
        }
    }

    /// The socket has ended. Returns all connections, which can still read their input.
    pub(super) fn on_lost(&mut self) -> Vec<ConnId> {
        self.output = Vec::new();
        for logical in self.conns.values_mut().filter(|own| own.peer != PeerState::Closed) {
            logical.peer = PeerState::Lost;
        }
        self.conns.values().map(|logical| logical.conn).collect()
    }
}

/// A logical connection.
impl Multiplexer {
    /// Asks the peer for a connection, unless the tunnel has used up its IDs.
    pub(super) fn request(&mut self) -> Option<LogicalId> {
        self.last_id = self.last_id.checked_add(1)?;
        Frame::Open.encode(self.last_id, &mut self.output);
        Some(self.last_id)
    }

    /// Accepts the connection that the peer has asked for.
    pub(super) fn accept(&mut self, id: LogicalId, conn: ConnId) {
        Frame::Accept.encode(id, &mut self.output);
        self.add(id, conn);
    }

    /// Adds a connection that has been accepted.
    pub(super) fn add(&mut self, id: LogicalId, conn: ConnId) {
        let logical = Logical {
            conn,
            input: VecDeque::new(),
            uncredited: 0,
            credit: WINDOW,
            peer: PeerState::Open,
            is_half_closed: false,
            awaits_room: false,
        };
        self.conns.insert(id, logical);
    }

    /// Reads as from a socket.
    #[inline]
    pub(super) fn read(
        &mut self,
        id: LogicalId,
        into: &mut [MaybeUninit<u8>],
    ) -> io::Result<usize> {
        let logical = self.conns.get_mut(&id).ok_or(ErrorKind::NotConnected)?;
        if logical.input.is_empty() {
            return match logical.peer {
                PeerState::Open => Err(ErrorKind::WouldBlock.into()),
                PeerState::HalfClosed | PeerState::Closed => Ok(0),
                PeerState::Lost => Err(rustix::io::Errno::CONNRESET.into()),
            };
        }
        let len = crate::buffer::move_front(&mut logical.input, into);
        if logical.input.is_empty() && logical.input.capacity() > KEPT_CAPACITY {
            logical.input = VecDeque::new();
        }
        logical.uncredited += len;
        if logical.uncredited >= WINDOW / 4 {
            Frame::Credit(std::mem::take(&mut logical.uncredited)).encode(id, &mut self.output);
        }
        Ok(len)
    }

    /// Writes as to a socket.
    #[inline]
    pub(super) fn write(&mut self, id: LogicalId, pieces: &[IoSlice<'_>]) -> io::Result<usize> {
        let logical = self.conns.get_mut(&id).ok_or(ErrorKind::NotConnected)?;
        if logical.is_half_closed || matches!(logical.peer, PeerState::Closed | PeerState::Lost) {
            return Err(rustix::io::Errno::PIPE.into());
        }
        let allowed = logical.credit.min(FULL_OUTPUT.saturating_sub(self.output.len()));
        if allowed == 0 {
            if logical.credit > 0 && !std::mem::replace(&mut logical.awaits_room, true) {
                self.awaiting_room.push_back(id);
            }
            return Err(ErrorKind::WouldBlock.into());
        }
        let mut written = 0;
        for piece in pieces {
            for data in piece[..piece.len().min(allowed - written)].chunks(MAX_DATA_LEN) {
                Frame::Data(data).encode(id, &mut self.output);
                written += data.len();
            }
        }
        logical.credit -= written;
        Ok(written)
    }

    pub(super) fn half_close(&mut self, id: LogicalId) {
        if let Some(logical) = self.conns.get_mut(&id) {
            logical.is_half_closed = true;
            Frame::HalfClose.encode(id, &mut self.output);
        }
    }

    /// Closes a connection, or refuses one that the peer has asked for.
    pub(super) fn close(&mut self, id: LogicalId) {
        self.conns.remove(&id);
        Frame::Close.encode(id, &mut self.output);
    }
}

#[cfg(test)]
mod tests;
