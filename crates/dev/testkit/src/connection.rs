//! The blocking RESP connection of all tests. It returns errors, since tests stop servers.
//!
//! [`Client`](crate::client::Client) wraps it for tests in which any failure is a bug.

use crate::certificates::TlsPort;
use crate::client::{request, requests, show};
use crate::{Certificates, TIMEOUT, retry_interrupted};
use anyhow::{Context, Result, ensure};
use std::io::{self, ErrorKind, Read, Write};
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpStream};
use std::time::Duration;
use wire::reply_scanner::ReplyScanner;
use wire::value::{Value, decode};

/// Where a server listens. A port alone means the loopback address.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Address(pub SocketAddr);

impl From<u16> for Address {
    fn from(port: u16) -> Self {
        Address((Ipv4Addr::LOCALHOST, port).into())
    }
}

/// A socket, or a TLS stream on it.
pub trait Transport: Read + Write {}

impl<T: Read + Write> Transport for T {}

/// One connection. A line is a command whose arguments are separated by single spaces.
pub struct Connection {
    /// The socket, for tests that use it directly. That bypasses TLS.
    pub stream: TcpStream,
    tls: Option<tls::Stream>,
    input: Vec<u8>,
    /// How much of the input has been returned.
    at: usize,
}

impl Connection {
    /// Connects with the timeout [`TIMEOUT`].
    pub fn open(at: impl Into<Address>) -> Result<Self> {
        Self::with_timeout(TIMEOUT, at)
    }

    /// Connects with a timeout for connecting and for each reply.
    pub fn with_timeout(timeout: Duration, at: impl Into<Address>) -> Result<Self> {
        Ok(Self::from_stream(TcpStream::connect_timeout(&at.into().0, timeout)?, timeout)?)
    }

    /// Connects with TLS to a port that [`ServerOptions::tls`](crate::ServerOptions::tls) did not
    /// set up.
    pub fn open_tls(at: impl Into<Address>, certificates: &Certificates) -> Result<Self> {
        Ok(Self::new(TcpStream::connect(at.into().0)?, Some(certificates.client()), TIMEOUT)?)
    }

    /// The same, without a client certificate.
    pub fn open_tls_anonymously(at: impl Into<Address>, ca_cert_file: String) -> Result<Self> {
        let options = tls::ClientOptions { ca_cert_file, ..Default::default() };
        let client = options.load().expect("a valid certificate");
        Ok(Self::new(TcpStream::connect(at.into().0)?, Some(client), TIMEOUT)?)
    }

    pub(crate) fn from_stream(stream: TcpStream, timeout: Duration) -> io::Result<Self> {
        let client = stream.peer_addr().ok().and_then(|peer| TlsPort::client(peer.port()));
        Self::new(stream, client, timeout)
    }

    fn new(stream: TcpStream, client: Option<tls::Client>, timeout: Duration) -> io::Result<Self> {
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(timeout))?;
        stream.set_write_timeout(Some(timeout))?;
        let tls = client.map(|client| tls::Stream::new(stream.try_clone()?, client.connect(None)?));
        Ok(Self { tls: tls.transpose()?, stream, input: Vec::new(), at: 0 })
    }

    /// Sends raw bytes, encrypted if the connection uses TLS.
    pub fn write_bytes(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.transport().write_all(bytes)
    }

    pub(crate) fn transport(&mut self) -> &mut dyn Transport {
        match &mut self.tls {
            Some(tls) => tls,
            None => &mut self.stream,
        }
    }

    /// Sends lines without reading their replies.
    pub fn send<L: AsRef<str>>(&mut self, lines: &[L]) -> Result<()> {
        Ok(self.write_bytes(&requests(lines.iter().map(AsRef::as_ref)))?)
    }

    /// Sends lines and reads their replies.
    pub fn pipeline<L: AsRef<str>>(&mut self, lines: &[L]) -> Result<Vec<Value>> {
        self.send(lines)?;
        lines.iter().map(|_| self.reply()).collect()
    }

    /// Sends a line and reads its reply.
    pub fn call(&mut self, line: &str) -> Result<Value> {
        self.send(&[line])?;
        self.reply()
    }

    /// The reply to a line, formatted by [`show`].
    pub fn show(&mut self, line: &str) -> Result<String> {
        Ok(show(&self.call(line)?))
    }

    /// The reply to a line, formatted by [`text`].
    pub fn ask(&mut self, line: &str) -> Result<String> {
        Ok(text(&self.call(line)?))
    }

    /// Like [`Connection::ask`], but an error reply is an error.
    pub fn query(&mut self, line: &str) -> Result<String> {
        let reply = self.call(line)?;
        ensure!(!matches!(reply, Value::Error(_)), "{line}: {}", text(&reply));
        Ok(text(&reply))
    }

    /// Sends a command whose arguments may contain spaces. Any reply but `+OK` is an error.
    pub fn expect_ok<A: AsRef<str>>(&mut self, words: &[A]) -> Result<()> {
        let words: Vec<&str> = words.iter().map(AsRef::as_ref).collect();
        self.write_bytes(&request(&words))?;
        let reply = show(&self.reply()?);
        ensure!(reply == "+OK", "{}: {reply}", words.join(" "));
        Ok(())
    }

    /// How many of these keys the server lacks.
    pub fn count_missing<K: AsRef<str>>(&mut self, keys: &[K]) -> Result<usize> {
        let mut found = 0;
        for batch in keys.chunks(1000) {
            let batch: Vec<&str> = batch.iter().map(AsRef::as_ref).collect();
            found += self.query(&format!("EXISTS {}", batch.join(" ")))?.parse::<usize>()?;
        }
        Ok(keys.len() - found)
    }

    /// A field of INFO; empty if it is missing.
    pub fn info(&mut self, name: &str) -> Result<String> {
        Ok(field(&self.ask("INFO everything")?, name).unwrap_or_default().to_string())
    }

    /// A field of one section of INFO, which costs the server less.
    pub fn info_in(&mut self, section: &str, name: &str) -> Result<Option<String>> {
        Ok(field(&self.query(&format!("INFO {section}"))?, name).map(String::from))
    }

    /// The next reply.
    pub fn reply(&mut self) -> Result<Value> {
        self.try_reply()?.context("the server closed the connection")
    }

    /// The next reply; `None` if the server has closed the connection before it.
    pub fn try_reply(&mut self) -> Result<Option<Value>> {
        let Some(bytes) = self.raw_reply()? else { return Ok(None) };
        Ok(Some(decode(bytes).ok().flatten().context("the reply is not RESP")?.0))
    }

    /// Like [`Connection::try_reply`], without decoding.
    pub fn raw_reply(&mut self) -> Result<Option<&[u8]>> {
        let mut extent = ReplyScanner::default();
        loop {
            let found = extent.find(&self.input[self.at..]);
            if let Some(len) = found.ok().context("the reply is not RESP")? {
                self.at += len;
                return Ok(Some(&self.input[self.at - len..self.at]));
            }
            self.input.drain(..std::mem::take(&mut self.at));
            let mut buffer = [0; 64 << 10];
            let count = match retry_interrupted(|| self.transport().read(&mut buffer)) {
                Err(error) if error.kind() == ErrorKind::ConnectionReset => 0,
                count => count?,
            };
            if count == 0 {
                ensure!(self.input.is_empty(), "the server closed the connection within a reply");
                return Ok(None);
            }
            self.input.extend_from_slice(&buffer[..count]);
        }
    }

    /// Disconnects, and waits until the server has noticed, so that it no longer counts the client.
    pub fn close(mut self) {
        // An error means that the server has closed the connection already.
        if self.stream.shutdown(Shutdown::Write).is_ok() {
            let _ = self.stream.read_to_end(&mut self.input);
        }
    }

    /// Takes the bytes that have been read and not returned.
    pub(crate) fn take_unread(&mut self) -> Vec<u8> {
        std::mem::take(&mut self.input).split_off(std::mem::take(&mut self.at))
    }
}

impl Drop for Connection {
    /// Closing the descriptor is not enough: a process that another test is starting holds a copy
    /// of it until `exec`, and the server would see the disconnect only then.
    fn drop(&mut self) {
        let _ = self.stream.shutdown(Shutdown::Write);
    }
}

/// Formats a string or an integer without a prefix, and an error with a leading `-`.
pub fn text(value: &Value) -> String {
    match value {
        Value::Integer(n) => n.to_string(),
        Value::Error(text) => format!("-{}", String::from_utf8_lossy(text)),
        other => match other.as_bytes() {
            Some(bytes) => String::from_utf8_lossy(bytes).into_owned(),
            None => format!("{other:?}"),
        },
    }
}

/// A field of the reply to INFO or CLUSTER INFO.
pub fn field<'i>(info: &'i str, name: &str) -> Option<&'i str> {
    info.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))
}

/// Fails unless a field of INFO or CLUSTER INFO has this value.
pub fn check_field(info: &str, name: &str, expected: &str) -> Result<()> {
    let value = field(info, name).unwrap_or("missing");
    ensure!(value == expected, "{name} is {value} instead of {expected}");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::TcpListener;

    #[test]
    fn a_dropped_connection_ends_although_its_descriptor_has_a_copy() -> Result<()> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        let connection = Connection::open(Address(listener.local_addr()?))?;
        let (mut server, _) = listener.accept()?;
        server.set_read_timeout(Some(TIMEOUT))?;
        let _copy = connection.stream.try_clone()?;
        drop(connection);
        assert_eq!(server.read(&mut [0])?, 0);
        Ok(())
    }
}
