//! A TLS connection that owns its socket, for tools and tests.

use crate::Session;
use std::io::{self, ErrorKind, IoSlice, Read, Write};
use std::net::TcpStream;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

/// A connection whose handshake is complete. With [`Stream::try_clone`], one thread can read while
/// another writes: the session is never locked during a blocking call.
pub struct Stream {
    socket: TcpStream,
    session: Arc<Mutex<Session>>,
    /// Ciphertext from the socket, and how much of it the session has taken.
    input: (Vec<u8>, usize),
    /// Ciphertext that the socket has not accepted, and the plaintext length that it stands for.
    output: (Vec<u8>, usize),
}

/// Gives the session received ciphertext, and `WouldBlock` instead of EOF.
struct Received<'a>(&'a mut (Vec<u8>, usize));

impl Read for Received<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let (bytes, taken) = &mut *self.0;
        let count = (&bytes[*taken..]).read(buffer)?;
        *taken += count;
        if count == 0 { Err(ErrorKind::WouldBlock.into()) } else { Ok(count) }
    }
}

/// A socket whose read timeout also covers a series of reads, so that a peer cannot prolong a
/// handshake or a record by sending it byte by byte.
struct Timed<'a> {
    socket: &'a TcpStream,
    first_read: Option<Instant>,
}

impl Read for Timed<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if let Some(first) = self.first_read
            && self.socket.read_timeout()?.is_some_and(|timeout| first.elapsed() > timeout)
        {
            return Err(ErrorKind::WouldBlock.into());
        }
        self.first_read.get_or_insert_with(Instant::now);
        self.socket.read(buffer)
    }
}

impl Write for Timed<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.socket.write(bytes)
    }

    fn write_vectored(&mut self, pieces: &[IoSlice<'_>]) -> io::Result<usize> {
        self.socket.write_vectored(pieces)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Stream {
    /// Performs the handshake, within the socket's timeouts.
    pub fn new(socket: TcpStream, mut session: Session) -> io::Result<Self> {
        session.handshake(&mut Timed { socket: &socket, first_read: None })?;
        Ok(Self::sharing(socket, Arc::new(Mutex::new(session))))
    }

    fn sharing(socket: TcpStream, session: Arc<Mutex<Session>>) -> Self {
        Stream { socket, session, input: Default::default(), output: Default::default() }
    }

    /// Another handle, for writing. Only one handle at a time may write.
    pub fn try_clone(&self) -> io::Result<Self> {
        Ok(Self::sharing(self.socket.try_clone()?, self.session.clone()))
    }

    /// The socket, for its options and for polling.
    pub fn socket(&self) -> &TcpStream {
        &self.socket
    }
}

fn lock(session: &Mutex<Session>) -> MutexGuard<'_, Session> {
    session.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Read for Stream {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let mut socket = Timed { socket: &self.socket, first_read: None };
        loop {
            let (most, mut filled) = (buffer.len(), 0);
            let sink = |bytes: &[u8]| {
                buffer[filled..][..bytes.len()].copy_from_slice(bytes);
                filled += bytes.len();
            };
            match lock(&self.session).read(&mut Received(&mut self.input), most, false, sink) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                result => return result,
            }
            let mut received = [0; 16 * 1024];
            let count = socket.read(&mut received)?;
            if count == 0 {
                return Ok(0);
            }
            self.input = (received[..count].to_vec(), 0);
        }
    }
}

impl Write for Stream {
    /// After an error such as `WouldBlock`, the next call must begin with the same bytes.
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let (ciphertext, count) = &mut self.output;
        if ciphertext.is_empty() {
            *count = lock(&self.session).write(ciphertext, &[IoSlice::new(bytes)])?;
        }
        while !ciphertext.is_empty() {
            let written = self.socket.write(ciphertext)?;
            ciphertext.drain(..written);
        }
        Ok(*count)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        // OpenSSL logs a close without close_notify as an error.
        let is_last = Arc::strong_count(&self.session) == 1;
        if is_last && self.output.0.is_empty() && self.socket.set_nonblocking(true).is_ok() {
            lock(&self.session).close(&mut self.socket);
        }
    }
}
