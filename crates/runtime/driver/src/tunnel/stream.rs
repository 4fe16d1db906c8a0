//! A logical connection as a stream, and what it shares with the other users of its tunnel.

use super::frames::{Frame, LogicalId};
use super::multiplexer::Multiplexer;
use crate::stream::Socket;
use crate::sys::is_closed_by_peer;
use machine::CloseProbe;
use rustix::buffer::spare_capacity;
use rustix::fd::AsRawFd;
use rustix::net::{RecvFlags, recv};
use std::io::{self, IoSlice};
use std::mem::MaybeUninit;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// How far ahead a tunnel's input is searched for the end of a connection.
const MAX_PEEKED_LEN: usize = 256 << 10;

/// The keys of the tunnels that have new output.
pub(super) type Unwritten = Arc<Mutex<Vec<usize>>>;

/// Only the executor takes these locks, so they are never contended.
pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The part of a tunnel that its logical connections use.
pub(super) struct SharedTunnel {
    pub(super) key: usize,
    pub(super) socket: Socket,
    pub(super) multiplexer: Mutex<Multiplexer>,
    /// Input that has been read from the socket, and not applied yet. It begins with a frame.
    pub(super) rest: Mutex<Vec<u8>>,
    pub(super) unwritten: Unwritten,
}

impl SharedTunnel {
    /// Changes the multiplexer, and has any new output written at the end of the iteration.
    #[inline]
    pub(super) fn update<R>(&self, change: impl FnOnce(&mut Multiplexer) -> R) -> R {
        let mut multiplexer = lock(&self.multiplexer);
        let had_output = !multiplexer.output().is_empty();
        let result = change(&mut multiplexer);
        if !had_output && !multiplexer.output().is_empty() {
            lock(&self.unwritten).push(self.key);
        }
        result
    }

    /// Whether the frames that have arrived since the tunnel was last read end this connection.
    fn has_unread_end_of(&self, id: LogicalId) -> bool {
        let mut unread = lock(&self.rest).clone();
        let arrived = rustix::io::ioctl_fionread(&self.socket.0).unwrap_or(0) as usize;
        if arrived > 0 {
            unread.reserve_exact(arrived.min(MAX_PEEKED_LEN));
            // After an error, nothing has been added.
            let _ = recv(&self.socket.0, spare_capacity(&mut unread), RecvFlags::PEEK);
        }
        let mut input = &unread[..];
        std::iter::from_fn(|| Frame::take(&mut input).ok().flatten())
            .any(|(of, frame)| of == id && matches!(frame, Frame::HalfClose | Frame::Close))
    }
}

/// A logical connection. Dropping it closes it.
pub(crate) struct Tunneled {
    pub(super) tunnel: Arc<SharedTunnel>,
    pub(super) id: LogicalId,
}

impl Tunneled {
    #[inline(never)]
    pub(crate) fn read(&mut self, into: &mut [MaybeUninit<u8>]) -> io::Result<usize> {
        self.tunnel.update(|multiplexer| multiplexer.read(self.id, into))
    }

    #[inline(never)]
    pub(crate) fn write(&mut self, pieces: &[IoSlice<'_>]) -> io::Result<usize> {
        self.tunnel.update(|multiplexer| multiplexer.write(self.id, pieces))
    }

    pub(crate) fn half_close(&mut self) {
        self.tunnel.update(|multiplexer| multiplexer.half_close(self.id));
    }

    /// The state machine may ask in the middle of an iteration, such as after a long script.
    pub(crate) fn close_probe(&self) -> CloseProbe {
        let (tunnel, id) = (Arc::clone(&self.tunnel), self.id);
        CloseProbe::Function(Box::new(move || {
            tunnel.has_unread_end_of(id) || is_closed_by_peer(tunnel.socket.0.as_raw_fd())
        }))
    }

    /// The socket of its tunnel.
    pub(crate) fn socket(&self) -> &Socket {
        &self.tunnel.socket
    }
}

impl Drop for Tunneled {
    fn drop(&mut self) {
        self.tunnel.update(|multiplexer| multiplexer.close(self.id));
    }
}
