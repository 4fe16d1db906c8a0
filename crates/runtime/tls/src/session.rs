//! The encryption of one connection, over a socket that the caller passes to each call.

use crate::error::{failure, from_rustls, is_plaintext};
use crate::x509::Certificate;
use machine::ClientCertificate;
use rustls::Connection;
use std::cell::RefCell;
use std::io::{self, BufRead, ErrorKind, IoSlice, Read, Write};

/// The most ciphertext read per system call.
const READ_BYTES: usize = 68 * 1024;
/// The most that a peer may send during a handshake.
const MAX_HANDSHAKE_BYTES: usize = 96 * 1024;

thread_local! {
    /// rustls itself would read only 4 KB per system call.
    static READ_BUFFER: RefCell<Vec<u8>> = RefCell::new(vec![0; READ_BYTES]);
}

/// One side of a TLS connection. The socket may be blocking or not.
pub struct Session {
    connection: Connection,
    /// Ciphertext that was read from the socket and not yet decrypted.
    undecrypted: Vec<u8>,
    /// Plaintext bytes that are encrypted but not yet reported as written.
    in_flight: usize,
    handshake_bytes: usize,
    /// Why no more input follows what is already decrypted.
    end: Option<InputEnd>,
}

enum InputEnd {
    Closed,
    Failed(String),
    Socket(io::Error),
}

impl Session {
    pub(crate) fn new(connection: Connection) -> Self {
        Session { connection, undecrypted: Vec::new(), in_flight: 0, handshake_bytes: 0, end: None }
    }

    /// Continues the handshake until it is complete. After `WouldBlock`, call it again.
    pub fn handshake(&mut self, socket: &mut (impl Read + Write)) -> io::Result<()> {
        loop {
            self.flush(socket)?;
            if !self.connection.is_handshaking() {
                return Ok(());
            }
            match self.connection.read_tls(socket) {
                Ok(0) => return Err(ErrorKind::UnexpectedEof.into()),
                Ok(count) => self.handshake_bytes += count,
                Err(error) if error.kind() == ErrorKind::Interrupted => continue,
                Err(error) => return Err(error),
            }
            if self.handshake_bytes > MAX_HANDSHAKE_BYTES {
                return Err(failure("the handshake is too large"));
            }
            if let Err(error) = self.connection.process_new_packets() {
                let error = from_rustls(error);
                // A plaintext client would take the alert for a corrupt reply.
                if !is_plaintext(&error) {
                    // The connection ends even if the alert cannot be sent.
                    let _ = self.flush(socket);
                }
                return Err(error);
            }
        }
    }

    /// The bytes received during the handshake so far.
    pub fn handshake_bytes(&self) -> usize {
        self.handshake_bytes
    }

    /// The names in the peer's verified certificate, if it presented one.
    pub fn peer_certificate(&self) -> Option<ClientCertificate> {
        let leaf = Certificate::parse(self.connection.peer_certificates()?.first()?)?;
        Some(ClientCertificate { common_name: leaf.common_name(), uris: leaf.uris() })
    }

    /// Passes at most `most` bytes to `sink` and returns their number; 0 means EOF.
    ///
    /// With `drain`, for a non-blocking socket, fewer than `most` bytes mean that the socket and
    /// the session have no more, unless [`Session::has_ended`]. Without it, the socket is read only
    /// while there is nothing to return.
    pub fn read(
        &mut self,
        socket: &mut impl Read,
        most: usize,
        drain: bool,
        mut sink: impl FnMut(&[u8]),
    ) -> io::Result<usize> {
        let kept = std::mem::take(&mut self.undecrypted);
        let mut count = self.decrypt(&kept, most, &mut sink);
        READ_BUFFER.with_borrow_mut(|buffer| {
            while count < most && self.end.is_none() && (drain || count == 0) {
                let received = match socket.read(buffer) {
                    Ok(received) => received,
                    Err(error) if error.kind() == ErrorKind::Interrupted => continue,
                    Err(error) if count == 0 => return Err(error),
                    Err(error) if error.kind() == ErrorKind::WouldBlock => break,
                    // The socket reports an error only once, and the data must come first.
                    Err(error) => {
                        self.end = Some(InputEnd::Socket(error));
                        break;
                    }
                };
                if received == 0 {
                    // Many clients omit close_notify. RESP shows a truncation by itself.
                    self.end = Some(InputEnd::Closed);
                }
                count += self.decrypt(&buffer[..received], most - count, &mut sink);
                if received < buffer.len() && count > 0 {
                    break;
                }
                // A peer that sends only records without data must not hold the event loop.
                if drain && count == 0 && self.end.is_none() && received == buffer.len() {
                    return Err(ErrorKind::Interrupted.into());
                }
            }
            Ok(())
        })?;
        match &self.end {
            Some(InputEnd::Failed(cause)) if count == 0 => Err(failure(cause)),
            Some(InputEnd::Socket(error)) if count == 0 => {
                Err(error.raw_os_error().map_or(error.kind().into(), io::Error::from_raw_os_error))
            }
            _ => Ok(count),
        }
    }

    /// Whether the input has ended, so that a read after the remaining bytes does not block.
    pub fn has_ended(&self) -> bool {
        self.end.is_some()
    }

    /// Passes at most `most` bytes to `sink`, and keeps the ciphertext that it did not need.
    fn decrypt(&mut self, mut input: &[u8], most: usize, sink: &mut impl FnMut(&[u8])) -> usize {
        let mut count = 0;
        while count < most {
            let mut reader = self.connection.reader();
            match reader.fill_buf() {
                Ok([]) => {
                    self.end = Some(InputEnd::Closed);
                    return count;
                }
                Ok(plaintext) => {
                    let taken = plaintext.len().min(most - count);
                    sink(&plaintext[..taken]);
                    reader.consume(taken);
                    count += taken;
                }
                Err(_) if input.is_empty() || self.end.is_some() => return count,
                Err(_) => {
                    let fed = self.connection.read_tls(&mut input);
                    let processed = fed
                        .and_then(|_| self.connection.process_new_packets().map_err(from_rustls));
                    self.end = processed.err().map(|error| InputEnd::Failed(error.to_string()));
                }
            }
        }
        self.undecrypted = input.to_vec();
        count
    }

    /// Encrypts and writes up to 64 KB. Bytes are reported as written only once the socket has all
    /// their ciphertext, so after an error the next call must begin with the same bytes.
    pub fn write(&mut self, socket: &mut impl Write, pieces: &[IoSlice<'_>]) -> io::Result<usize> {
        if self.in_flight == 0 {
            self.flush(socket)?;
            self.in_flight = match pieces {
                [piece] => self.connection.writer().write(piece)?,
                _ => self.connection.writer().write_vectored(pieces)?,
            };
            if self.in_flight == 0 && pieces.iter().any(|piece| !piece.is_empty()) {
                return Err(ErrorKind::BrokenPipe.into());
            }
        }
        self.flush(socket)?;
        Ok(std::mem::take(&mut self.in_flight))
    }

    /// Announces the end of the output, if the socket accepts that now.
    pub fn close(&mut self, socket: &mut impl Write) {
        self.connection.send_close_notify();
        // The peer also sees the end of the TCP stream.
        let _ = self.flush(socket);
    }

    fn flush(&mut self, socket: &mut impl Write) -> io::Result<()> {
        while self.connection.wants_write() {
            match self.connection.write_tls(socket) {
                Ok(0) => return Err(ErrorKind::WriteZero.into()),
                Err(error) if error.kind() != ErrorKind::Interrupted => return Err(error),
                _ => {}
            }
        }
        Ok(())
    }
}
