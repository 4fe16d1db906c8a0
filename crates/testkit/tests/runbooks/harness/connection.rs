//! An authenticated connection whose failures are errors: servers come and go in these tests.

use anyhow::{Context, Result, bail, ensure};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;
use testkit::client::{request, show};
use testkit::steadily;
use wire::value::{Value, decode};

pub(crate) const PASSWORD: &str = "first-secret";
/// The password after a rotation. Like an application, the tests know both meanwhile.
pub(crate) const NEW_PASSWORD: &str = "second-secret";

pub(crate) struct Connection {
    stream: TcpStream,
    input: Vec<u8>,
}

impl Connection {
    pub(crate) fn open(port: u16) -> Result<Self> {
        let stream = TcpStream::connect(("127.0.0.1", port)).context(format!("port {port}"))?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(Duration::from_secs(60)))?;
        let mut connection = Connection { stream, input: Vec::new() };
        for password in [PASSWORD, NEW_PASSWORD] {
            if connection.text(&format!("AUTH {password}"))? == "+OK" {
                return Ok(connection);
            }
        }
        bail!("port {port} accepts no password")
    }

    /// Sends a command, given as words separated by spaces.
    pub(crate) fn call(&mut self, line: &str) -> Result<Value> {
        Ok(self.pipeline(&[line])?.remove(0))
    }

    /// The same, with the reply as text.
    pub(crate) fn text(&mut self, line: &str) -> Result<String> {
        Ok(show(&self.call(line)?))
    }

    /// Sends several commands at once; their replies.
    pub(crate) fn pipeline(&mut self, lines: &[impl AsRef<str>]) -> Result<Vec<Value>> {
        let encode = |line: &str| request(&line.split(' ').collect::<Vec<_>>());
        let bytes: Vec<u8> = lines.iter().flat_map(|line| encode(line.as_ref())).collect();
        self.stream.write_all(&bytes)?;
        let (mut replies, mut at) = (Vec::new(), 0);
        while replies.len() < lines.len() {
            if let Some((reply, len)) = decode(&self.input[at..]).ok().context("not RESP")? {
                replies.push(reply);
                at += len;
                continue;
            }
            let mut buffer = [0; 16 << 10];
            let count = steadily(|| self.stream.read(&mut buffer))?;
            ensure!(count > 0, "the server has closed the connection");
            self.input.extend_from_slice(&buffer[..count]);
        }
        self.input.drain(..at);
        Ok(replies)
    }
}

/// The value of `name` in the text of INFO or CLUSTER INFO; empty if it is missing.
pub(crate) fn field<'a>(text: &'a str, name: &str) -> &'a str {
    text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':')).unwrap_or_default()
}
