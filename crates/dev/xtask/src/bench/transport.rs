//! A connection of the load generator, with or without TLS.

use std::io::{self, Read, Write};
use std::net::TcpStream;

/// An open connection. The socket may be blocking or not.
pub(super) enum Transport {
    Plain(TcpStream),
    Tls(tls::Stream),
}

impl Transport {
    /// Performs the handshake on a blocking socket, if a client configuration is given.
    pub(super) fn new(socket: TcpStream, tls: Option<&tls::Client>) -> io::Result<Self> {
        match tls {
            Some(client) => tls::Stream::new(socket, client.connect(None)?).map(Self::Tls),
            None => Ok(Self::Plain(socket)),
        }
    }

    /// The socket, for its options.
    pub(super) fn socket(&self) -> &TcpStream {
        match self {
            Self::Plain(socket) => socket,
            Self::Tls(stream) => stream.socket(),
        }
    }
}

impl Read for Transport {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self {
            Self::Plain(socket) => socket.read(buffer),
            Self::Tls(stream) => stream.read(buffer),
        }
    }
}

impl Write for Transport {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Self::Plain(socket) => socket.write(bytes),
            Self::Tls(stream) => stream.write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
