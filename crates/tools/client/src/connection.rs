//! A blocking RESP connection for the tools: one request, one reply, in bounded time.

use crate::{Endpoint, Error, ErrorReply, Result, Stream, TlsConnector, reason, reply};
use bytes::{Buf, BytesMut};
use rustix::net::sockopt;
use std::io::{self, Read, Write};
use std::net::SocketAddr;
use std::os::fd::{AsFd, OwnedFd};
use std::time::{Duration, Instant};
use wire::number;
use wire::reply_scanner::ReplyScanner;
use wire::value::{Value, decode};

/// A blocking connection to one server, over TCP, TLS or a Unix socket.
pub struct Connection {
    endpoint: Endpoint,
    stream: Stream,
    input: BytesMut,
    /// Scan progress in the first buffered reply, so that a long reply is decoded only once.
    scanner: ReplyScanner,
    has_received: bool,
    timeout: Duration,
    /// The size of a reply is limited, and `timeout` applies to all of it rather than to each read.
    is_bounded: bool,
}

/// Idle time before the first TCP keepalive probe.
const KEEPALIVE_IDLE: Duration = Duration::from_secs(15);

/// Strings of at least this length are streamed rather than buffered, where possible.
const LONG_STRING_BYTES: usize = 1 << 20;

/// The largest reply, unless [`Connection::allow_large_replies`] has been called.
const MAX_REPLY_BYTES: usize = 64 << 20;

/// The header of a long string reply whose body has not been read yet.
pub struct LongString {
    len: usize,
    /// Whether it is a RESP3 verbatim string.
    pub verbatim: bool,
}

/// Requests with typed errors.
impl Connection {
    /// Sends a request and returns its reply, which may be an error reply.
    pub fn request<W: AsRef<[u8]>>(&mut self, words: &[W]) -> Result<Value> {
        let words: Vec<&[u8]> = words.iter().map(AsRef::as_ref).collect();
        self.call(&words).map_err(|error| self.broken(error))
    }

    /// As [`Connection::request`], but an error reply is an error.
    pub fn query<W: AsRef<[u8]>>(&mut self, words: &[W]) -> Result<Value> {
        let reply = self.request(words)?;
        self.reject_error(reply)
    }

    /// Sends a CONFIG SET that is meant for this server alone, even if the address is a proxy port.
    pub fn configure<W: AsRef<[u8]>>(&mut self, words: &[W]) -> Result<()> {
        match self.query(words) {
            Err(Error::Reply(_, error))
                if error.to_string().contains(wire::proxied::LOCAL_DIRECTIVE) =>
            {
                self.request(&["DEPLOYMENT", "PROXIED", "OFF"])?;
                self.query(words).map(drop)
            }
            result => result.map(drop),
        }
    }

    fn reject_error(&self, reply: Value) -> Result<Value> {
        match ErrorReply::of(&reply) {
            Some(error) => Err(Error::Reply(self.endpoint.clone(), error)),
            None => Ok(reply),
        }
    }

    /// As [`Connection::query`], for a reply that is a string or an integer.
    pub fn query_text<W: AsRef<[u8]>>(&mut self, words: &[W]) -> Result<String> {
        let reply = self.query(words)?;
        reply::text(&reply).ok_or_else(|| self.unexpected(&reply))
    }

    /// The server's address.
    pub fn endpoint(&self) -> &Endpoint {
        &self.endpoint
    }

    /// The IP address and port that a TCP connection has reached.
    pub fn peer_address(&self) -> Result<SocketAddr> {
        self.stream.peer_address().map_err(|error| self.broken(error))
    }

    /// The error for an I/O error of this connection.
    pub fn broken(&self, error: io::Error) -> Error {
        Error::Io(self.endpoint.clone(), error)
    }

    /// The error for a reply of the wrong form.
    pub fn unexpected(&self, reply: &Value) -> Error {
        Error::Unexpected(self.endpoint.clone(), format!("{reply:?}"))
    }
}

/// Socket-level I/O.
impl Connection {
    /// Connects within `timeout`, which also bounds each later reply.
    pub(crate) fn open(
        endpoint: &Endpoint,
        tls: Option<&TlsConnector>,
        timeout: Duration,
    ) -> io::Result<Self> {
        let stream = Stream::open(endpoint, tls, timeout)?;
        let endpoint = endpoint.clone();
        Ok(Connection {
            endpoint,
            stream,
            input: BytesMut::new(),
            scanner: ReplyScanner::default(),
            has_received: false,
            timeout,
            is_bounded: true,
        })
    }

    /// Accepts replies of any size for as long as they keep arriving, for a tool that reads values.
    pub fn allow_large_replies(&mut self) {
        self.is_bounded = false;
    }

    /// Lets replies have any size and take any time. TCP keepalive detects a host that is gone.
    pub fn clear_timeout(&mut self) -> io::Result<()> {
        self.allow_large_replies();
        self.stream.set_timeouts(None)?;
        if let stream @ (Stream::Tcp(_) | Stream::Tls(_)) = &self.stream {
            sockopt::set_socket_keepalive(stream, true)?;
            sockopt::set_tcp_keepidle(stream, KEEPALIVE_IDLE)?;
            sockopt::set_tcp_keepintvl(stream, KEEPALIVE_IDLE / 3)?;
            sockopt::set_tcp_keepcnt(stream, 3)?;
        }
        Ok(())
    }

    /// Duplicates the socket, to shut it down while another thread reads.
    pub fn socket(&self) -> io::Result<OwnedFd> {
        self.stream.as_fd().try_clone_to_owned()
    }

    /// A handle with which another thread can write while this one reads.
    pub fn writer(&self) -> io::Result<Stream> {
        self.stream.try_clone()
    }

    /// Returns the byte stream. Call only between replies.
    pub fn into_stream(self) -> Stream {
        self.stream
    }

    /// Sets the read timeout for later replies.
    pub fn set_timeout(&mut self, timeout: Duration) -> io::Result<()> {
        self.timeout = timeout;
        self.stream.set_read_timeout(Some(timeout))
    }

    /// Sends a request and waits for its reply; pushes in between are dropped.
    pub fn call(&mut self, words: &[&[u8]]) -> io::Result<Value> {
        self.send(words)?;
        self.receive()
    }

    /// Sends a request.
    pub fn send(&mut self, words: &[&[u8]]) -> io::Result<()> {
        self.send_all([words])
    }

    /// Sends several requests at once.
    pub fn send_all<'w>(
        &mut self,
        requests: impl IntoIterator<Item = &'w [&'w [u8]]>,
    ) -> io::Result<()> {
        let mut bytes = Vec::new();
        for words in requests {
            bytes.extend_from_slice(format!("*{}\r\n", words.len()).as_bytes());
            for word in words {
                bytes.extend_from_slice(format!("${}\r\n", word.len()).as_bytes());
                if word.len() < LONG_STRING_BYTES {
                    bytes.extend_from_slice(word);
                } else {
                    self.stream.write_all(&bytes)?;
                    self.stream.write_all(word)?;
                    bytes.clear();
                }
                bytes.extend_from_slice(b"\r\n");
            }
        }
        self.write_all(&bytes)
    }

    /// Waits for a reply; pushes in between are dropped.
    pub fn receive(&mut self) -> io::Result<Value> {
        let began = Instant::now();
        loop {
            let (value, _) = self.receive_since(began)?;
            if !matches!(value, Value::Push(_)) {
                return Ok(value);
            }
        }
    }

    /// Waits for the next reply's header. Returns it if the reply is a long string, which should be
    /// read with [`Connection::stream_long_string`].
    pub fn peek_long_string(&mut self) -> io::Result<Option<LongString>> {
        while !self.input.contains(&b'\n') {
            self.read_more()?;
        }
        let end = self.input.iter().position(|byte| *byte == b'\n').unwrap_or_default();
        let Some((kind @ (b'$' | b'='), len)) = self.input[..end].trim_ascii_end().split_first()
        else {
            return Ok(None);
        };
        let len = number::parse_usize(len).filter(|len| *len >= LONG_STRING_BYTES);
        Ok(len.map(|len| LongString { len, verbatim: *kind == b'=' }))
    }

    /// Passes the body of a long string to `out` in chunks, as it arrives.
    pub fn stream_long_string(
        &mut self,
        long: &LongString,
        mut out: impl FnMut(&[u8]) -> io::Result<()>,
    ) -> io::Result<()> {
        let header = self.input.iter().position(|byte| *byte == b'\n').map_or(0, |end| end + 1);
        self.input.advance(header);
        // A verbatim string starts with its format, such as `txt:`.
        let mut skip = if long.verbatim { 4 } else { 0 };
        let mut left = long.len;
        while left > 0 {
            if self.input.is_empty() {
                self.read_more()?;
            }
            let some = self.input.len().min(left);
            out(&self.input[skip.min(some)..some])?;
            skip -= skip.min(some);
            left -= some;
            self.input.advance(some);
        }
        while self.input.len() < 2 {
            self.read_more()?;
        }
        self.input.advance(2);
        Ok(())
    }

    /// Waits for a reply or a push.
    pub fn receive_any(&mut self) -> io::Result<Value> {
        self.receive_counted().map(|(value, _)| value)
    }

    /// Waits for a reply or a push, and also returns its encoded length.
    pub fn receive_counted(&mut self) -> io::Result<(Value, usize)> {
        self.receive_since(Instant::now())
    }

    fn receive_since(&mut self, began: Instant) -> io::Result<(Value, usize)> {
        loop {
            if let Ok(None) = self.scanner.find(&self.input) {
                self.read_within_bounds(began)?;
                continue;
            }
            let decoded = decode(&self.input).map_err(|error| {
                io::Error::new(io::ErrorKind::InvalidData, format!("not a reply: {error}"))
            })?;
            match decoded {
                Some((value, taken)) => {
                    self.input.advance(taken);
                    return Ok((value, taken));
                }
                None => self.read_within_bounds(began)?,
            }
        }
    }

    fn read_within_bounds(&mut self, began: Instant) -> io::Result<()> {
        if self.is_bounded && self.input.len() > MAX_REPLY_BYTES {
            let text = format!("the reply is larger than {} MiB", MAX_REPLY_BYTES >> 20);
            return Err(io::Error::new(io::ErrorKind::InvalidData, text));
        }
        if self.is_bounded && began.elapsed() > self.timeout {
            return Err(timed_out());
        }
        self.read_more()
    }

    fn read_more(&mut self) -> io::Result<()> {
        let mut buffer = [0; 64 * 1024];
        let late = |error: io::Error| match error.kind() {
            io::ErrorKind::WouldBlock => timed_out(),
            _ => error,
        };
        let read = self.stream.read(&mut buffer);
        if !self.has_received && matches!(self.stream, Stream::Tcp(_)) {
            detect_tls_port(read.as_ref().map(|count| &buffer[..*count]))?;
        }
        match read.map_err(late)? {
            0 => Err(io::Error::new(io::ErrorKind::UnexpectedEof, "Server closed the connection")),
            n => {
                self.has_received = true;
                self.input.extend_from_slice(&buffer[..n]);
                Ok(())
            }
        }
    }
}

fn timed_out() -> io::Error {
    io::Error::new(io::ErrorKind::TimedOut, "no reply in time")
}

/// Fails if the first read of a plaintext connection suggests that the server expects TLS.
fn detect_tls_port(read: Result<&[u8], &io::Error>) -> io::Result<()> {
    match read {
        // A TLS alert.
        Ok([0x15, 3, ..]) => Err(io::Error::other("The server expects TLS; connect with --tls")),
        Err(error) if error.kind() == io::ErrorKind::ConnectionReset => {
            let text = format!("{}; if this is a TLS port, connect with --tls", reason(error));
            Err(io::Error::new(error.kind(), text))
        }
        _ => Ok(()),
    }
}

/// Raw access to the byte stream. Use only between replies.
impl Read for Connection {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.input.is_empty() {
            return self.stream.read(buffer);
        }
        let some = buffer.len().min(self.input.len());
        buffer[..some].copy_from_slice(&self.input[..some]);
        self.input.advance(some);
        Ok(some)
    }
}

impl Write for Connection {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.stream.write_all(bytes).map(|()| bytes.len());
        written.map_err(|error| self.stream.explain(error))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::TcpListener;
    use std::thread;

    /// The error of a request to a server that sends `head`, and then `piece` without end.
    fn error_of_endless(head: &'static str, piece: String, timeout: Duration) -> io::Error {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let endpoint = Endpoint::Tcp(("127.0.0.1".into(), listener.local_addr().unwrap().port()));
        let server = thread::spawn(move || {
            let (mut client, _) = listener.accept().unwrap();
            let _ = client.write_all(head.as_bytes());
            // A client without limits gets an end of file instead of all memory.
            let pieces = 0..2 * MAX_REPLY_BYTES / piece.len();
            pieces.take_while(|_| client.write_all(piece.as_bytes()).is_ok()).count();
        });
        let mut connection = Connection::open(&endpoint, None, Duration::from_secs(600)).unwrap();
        connection.set_timeout(timeout).unwrap();
        let error = connection.receive().unwrap_err();
        drop(connection);
        server.join().unwrap();
        error
    }

    #[test]
    fn the_size_of_a_reply_is_bounded() {
        let error =
            error_of_endless("$3000000000\r\n", "x".repeat(1 << 20), Duration::from_secs(600));
        assert_eq!(error.to_string(), "the reply is larger than 64 MiB");
    }

    #[test]
    fn the_timeout_covers_the_whole_reply_and_the_pushes_before_it() {
        for (head, piece) in [("$60000000\r\n", "x"), ("", ">1\r\n:1\r\n")] {
            let error = error_of_endless(head, piece.into(), Duration::from_millis(50));
            assert_eq!(error.kind(), io::ErrorKind::TimedOut, "{error}");
        }
    }
}
