//! An abstraction over the transports of a connection.

use crate::net;
use crate::pipe::Pipe;
use crate::tunnel::Tunneled;
use machine::{ConnId, Peer, SocketOption};
use mio::unix::SourceFd;
use mio::{Interest, Registry};
use rustix::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use rustix::net::{RecvFlags, SendAncillaryBuffer, SendFlags, Shutdown};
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

impl Stream for &Socket {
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
        // A held reply is usually one piece, for which `send` is cheaper.
        if let [piece] = pieces {
            return self.write(piece);
        }
        let mut control = SendAncillaryBuffer::default();
        Ok(rustix::net::sendmsg(&self.0, pieces, &mut control, SendFlags::NOSIGNAL)?)
    }

    fn fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}

impl Socket {
    /// Ends both directions. The poller then reports a hang-up.
    pub(crate) fn shut_down(&self) {
        // It fails only if the connection has ended already.
        let _ = rustix::net::shutdown(&self.0, Shutdown::Both);
    }

    /// Whether nothing has arrived: no data, no EOF and no error.
    pub(crate) fn is_silent(&self) -> bool {
        let peeked = rustix::net::recv(&self.0, &mut [0; 1], RecvFlags::PEEK);
        peeked == Err(rustix::io::Errno::AGAIN)
    }

    /// Whether the peer has sent a byte that cannot begin a TLS handshake.
    pub(crate) fn begins_in_plaintext(&self) -> bool {
        const HANDSHAKE_RECORD: u8 = 22;
        let mut first = [HANDSHAKE_RECORD];
        rustix::net::recv(&self.0, &mut first, RecvFlags::PEEK).is_ok()
            && first != [HANDSHAKE_RECORD]
    }
}

impl io::Read for Socket {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        Ok(rustix::net::recv(&self.0, into, RecvFlags::empty())?.0)
    }
}

impl io::Write for Socket {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        Stream::write(&mut &*self, bytes)
    }

    fn write_vectored(&mut self, pieces: &[IoSlice<'_>]) -> io::Result<usize> {
        (&*self).write_pieces(pieces)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// A socket whose TLS handshake is complete. It keeps the two properties of a socket that the
/// driver relies on: a short read leaves nothing to read, and written bytes are in the kernel.
pub(crate) struct TlsSocket {
    pub(crate) socket: Socket,
    pub(crate) session: tls::Session,
    /// For log lines: the socket forgets its peer after a reset.
    pub(crate) peer: Peer,
    pub(crate) is_incoming: bool,
}

impl TlsSocket {
    #[inline(never)]
    fn read(&mut self, into: &mut [MaybeUninit<u8>]) -> io::Result<usize> {
        let mut filled = 0;
        self.session.read(&mut self.socket, into.len(), true, |bytes| {
            into[filled..][..bytes.len()].write_copy_of_slice(bytes);
            filled += bytes.len();
        })?;
        if filled > 0 && self.session.has_ended() {
            // An alert followed the data. This makes the poller report a hang-up, as a FIN would.
            let _ = rustix::net::shutdown(&self.socket.0, Shutdown::Read);
        }
        Ok(filled)
    }

    #[inline(never)]
    fn write(&mut self, pieces: &[IoSlice<'_>]) -> io::Result<usize> {
        self.session.write(&mut self.socket, pieces)
    }
}

impl Drop for TlsSocket {
    fn drop(&mut self) {
        // With unread input the close is a reset, and the peer must not take it for a clean end.
        if rustix::io::ioctl_fionread(&self.socket.0) == Ok(0) {
            self.session.close(&mut self.socket);
        }
    }
}

/// Any transport. An enum avoids dynamic dispatch on the hot path.
pub(crate) enum AnyStream {
    /// A plain socket.
    Socket(Socket),
    /// A socket with TLS.
    Tls(Box<TlsSocket>),
    /// A connection within the process.
    Pipe(Pipe),
    /// A logical connection. Its tunnel has the socket, and reports when it is ready.
    Tunneled(Tunneled),
}

impl AnyStream {
    /// Adds the socket to a poller, with the connection's ID as its token.
    pub(crate) fn register(&mut self, registry: &Registry, id: ConnId) -> io::Result<()> {
        if let AnyStream::Tunneled(_) = self {
            return Ok(());
        }
        let interest = Interest::READABLE | Interest::WRITABLE;
        #[cfg(target_os = "linux")]
        let interest = interest | Interest::PRIORITY;
        let token = mio::Token(id.0 as usize);
        registry.register(&mut SourceFd(&self.fd().as_raw_fd()), token, interest)
    }

    /// Removes the socket from a poller.
    pub(crate) fn deregister(&mut self, registry: &Registry) {
        // It fails only if the socket is not registered.
        let _ = registry.deregister(&mut SourceFd(&self.fd().as_raw_fd()));
    }

    /// Prepares a close. With unread input it would be a reset, which may discard the last output.
    pub(crate) fn discard_input(&mut self) {
        let _ = crate::buffer::fill(&mut Vec::new(), 64 * 1024, self);
    }

    pub(crate) fn set_option(&self, option: SocketOption) {
        if !matches!(self, AnyStream::Tunneled(_)) {
            net::set_option(self.fd(), option);
        }
    }

    /// Closes the sending side.
    pub(crate) fn half_close(&mut self) {
        match self {
            AnyStream::Tunneled(tunneled) => return tunneled.half_close(),
            AnyStream::Tls(tls) => tls.session.close(&mut tls.socket),
            AnyStream::Socket(_) | AnyStream::Pipe(_) => {}
        }
        net::half_close(self.fd());
    }
}

impl Stream for AnyStream {
    #[inline]
    fn read(&mut self, into: &mut [MaybeUninit<u8>]) -> io::Result<usize> {
        match self {
            AnyStream::Socket(socket) => (&*socket).read(into),
            AnyStream::Tls(tls) => tls.read(into),
            AnyStream::Pipe(pipe) => pipe.read(into),
            AnyStream::Tunneled(tunneled) => tunneled.read(into),
        }
    }

    #[inline]
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            AnyStream::Socket(socket) => (&*socket).write(bytes),
            AnyStream::Tls(tls) => tls.write(&[IoSlice::new(bytes)]),
            AnyStream::Pipe(pipe) => pipe.write(&[IoSlice::new(bytes)]),
            AnyStream::Tunneled(tunneled) => tunneled.write(&[IoSlice::new(bytes)]),
        }
    }

    fn write_pieces(&mut self, pieces: &[IoSlice<'_>]) -> io::Result<usize> {
        match self {
            AnyStream::Socket(socket) => (&*socket).write_pieces(pieces),
            AnyStream::Tls(tls) => tls.write(pieces),
            AnyStream::Pipe(pipe) => pipe.write(pieces),
            AnyStream::Tunneled(tunneled) => tunneled.write(pieces),
        }
    }

    fn fd(&self) -> BorrowedFd<'_> {
        match self {
            AnyStream::Socket(socket) => socket.0.as_fd(),
            AnyStream::Tls(tls) => tls.socket.0.as_fd(),
            AnyStream::Pipe(pipe) => pipe.signals.0.as_fd(),
            AnyStream::Tunneled(tunneled) => tunneled.socket().0.as_fd(),
        }
    }
}
