//! The byte stream under a connection: TCP, TLS or a Unix socket.

use crate::{Endpoint, Pinned, TlsConnector};
use rustix::net::sockopt::{self, Timeout};
use std::io::{self, ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream, ToSocketAddrs};
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::net::UnixStream;
use std::time::Duration;

/// A connected socket. After `WouldBlock`, a write must be repeated with the same bytes.
pub enum Stream {
    /// Plaintext TCP.
    Tcp(TcpStream),
    /// TLS over TCP.
    Tls(Box<tls::Stream>),
    /// A Unix socket, which never uses TLS.
    Unix(UnixStream),
}

impl Stream {
    /// Connects within `timeout`, which also bounds each later read and write.
    pub(crate) fn open(
        endpoint: &Endpoint,
        tls: Option<&TlsConnector>,
        timeout: Duration,
    ) -> io::Result<Self> {
        let stream = match endpoint {
            Endpoint::Unix(path) => Stream::Unix(UnixStream::connect(path)?),
            Endpoint::Tcp(address) => Stream::Tcp(connect(address.to_socket_addrs()?, timeout)?),
            Endpoint::Pinned(pinned) => Stream::Tcp(connect_pinned(pinned, timeout)?),
        };
        stream.set_timeouts(Some(timeout))?;
        match (stream, tls) {
            (Stream::Tcp(socket), Some(tls)) => {
                tls.handshake(socket, endpoint.host()).map(Box::new).map(Stream::Tls)
            }
            (stream, _) => Ok(stream),
        }
    }

    pub(crate) fn peer_address(&self) -> io::Result<SocketAddr> {
        match self {
            Stream::Tcp(stream) => stream.peer_addr(),
            Stream::Tls(stream) => stream.socket().peer_addr(),
            Stream::Unix(_) => Err(ErrorKind::Unsupported.into()),
        }
    }

    pub(crate) fn set_read_timeout(&self, timeout: Option<Duration>) -> io::Result<()> {
        Ok(sockopt::set_socket_timeout(self, Timeout::Recv, timeout)?)
    }

    pub(crate) fn set_timeouts(&self, timeout: Option<Duration>) -> io::Result<()> {
        self.set_read_timeout(timeout)?;
        Ok(sockopt::set_socket_timeout(self, Timeout::Send, timeout)?)
    }

    pub(crate) fn try_clone(&self) -> io::Result<Self> {
        match self {
            Stream::Tcp(stream) => stream.try_clone().map(Stream::Tcp),
            Stream::Tls(stream) => stream.try_clone().map(Box::new).map(Stream::Tls),
            Stream::Unix(stream) => stream.try_clone().map(Stream::Unix),
        }
    }

    /// Replaces the error of a failed write with the server's TLS alert, if it sent one. In TLS 1.3
    /// a server rejects a client certificate only after the client has finished the handshake.
    pub(crate) fn explain(&mut self, error: io::Error) -> io::Error {
        let is_closed = matches!(error.kind(), ErrorKind::BrokenPipe | ErrorKind::ConnectionReset);
        match self {
            Stream::Tls(stream) if is_closed => {
                stream.read(&mut [0]).err().filter(tls::is_tls_error).unwrap_or(error)
            }
            _ => error,
        }
    }
}

fn connect_pinned(pinned: &Pinned, timeout: Duration) -> io::Result<TcpStream> {
    connect([pinned.socket], timeout).or_else(|error| {
        // The server may have another IP address now. If not, the first error is the relevant one.
        let Ok(all) = pinned.address.to_socket_addrs() else { return Err(error) };
        connect(all.filter(|socket| *socket != pinned.socket), timeout).map_err(|_| error)
    })
}

fn connect(
    addresses: impl IntoIterator<Item = SocketAddr>,
    timeout: Duration,
) -> io::Result<TcpStream> {
    let mut last = io::Error::new(ErrorKind::NotFound, "the name resolves to no address");
    for address in addresses {
        match TcpStream::connect_timeout(&address, timeout) {
            Ok(stream) => return stream.set_nodelay(true).map(|()| stream),
            Err(error) => last = error,
        }
    }
    Err(last)
}

impl AsFd for Stream {
    fn as_fd(&self) -> BorrowedFd<'_> {
        match self {
            Stream::Tcp(stream) => stream.as_fd(),
            Stream::Tls(stream) => stream.socket().as_fd(),
            Stream::Unix(stream) => stream.as_fd(),
        }
    }
}

impl Read for Stream {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            let read = match self {
                Stream::Tcp(stream) => stream.read(buffer),
                Stream::Tls(stream) => stream.read(buffer),
                Stream::Unix(stream) => stream.read(buffer),
            };
            // With a timeout set, a read is interrupted after a suspend.
            if !read.as_ref().is_err_and(|error| error.kind() == ErrorKind::Interrupted) {
                return read;
            }
        }
    }
}

impl Write for Stream {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Stream::Tcp(stream) => stream.write(bytes),
            Stream::Tls(stream) => stream.write(bytes),
            Stream::Unix(stream) => stream.write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
