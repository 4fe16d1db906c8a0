//! An abstraction over the transports of a connection.

use rustix::fd::{AsFd, BorrowedFd, OwnedFd};
use rustix::net::{RecvFlags, SendAncillaryBuffer, SendFlags};
use std::io::{self, IoSlice};
use std::mem::MaybeUninit;

/// A non-blocking byte stream over a file descriptor.
pub(crate) trait Stream {
    /// Reads into `into` and returns the number of bytes; 0 means EOF.
    fn read(&mut self, into: &mut [MaybeUninit<u8>]) -> io::Result<usize>;
    /// Writes and returns the number of bytes accepted.
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize>;
    /// Vectored write; returns the number of bytes accepted.
    fn write_pieces(&mut self, pieces: &[IoSlice<'_>]) -> io::Result<usize>;
    /// The descriptor to poll.
    fn fd(&self) -> BorrowedFd<'_>;
}

/// A TCP or Unix socket.
pub(crate) struct Socket(pub(crate) OwnedFd);

impl Stream for Socket {
    #[inline]
    fn read(&mut self, into: &mut [MaybeUninit<u8>]) -> io::Result<usize> {
        let ((filled, _), _) = rustix::net::recv(&self.0, into, RecvFlags::empty())?;
        Ok(filled.len())
    }

    #[inline]
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        Ok(rustix::net::send(&self.0, bytes, SendFlags::NOSIGNAL)?)
    }

    fn write_pieces(&mut self, pieces: &[IoSlice<'_>]) -> io::Result<usize> {
        let mut control = SendAncillaryBuffer::default();
        Ok(rustix::net::sendmsg(&self.0, pieces, &mut control, SendFlags::NOSIGNAL)?)
    }

    fn fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}

/// Any transport. An enum avoids dynamic dispatch on the hot path.
pub(crate) enum AnyStream {
    /// A plain socket.
    Socket(Socket),
}

impl Stream for AnyStream {
    #[inline]
    fn read(&mut self, into: &mut [MaybeUninit<u8>]) -> io::Result<usize> {
        match self {
            AnyStream::Socket(socket) => socket.read(into),
        }
    }

    #[inline]
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            AnyStream::Socket(socket) => socket.write(bytes),
        }
    }

    fn write_pieces(&mut self, pieces: &[IoSlice<'_>]) -> io::Result<usize> {
        match self {
            AnyStream::Socket(socket) => socket.write_pieces(pieces),
        }
    }

    fn fd(&self) -> BorrowedFd<'_> {
        match self {
            AnyStream::Socket(socket) => socket.fd(),
        }
    }
}
