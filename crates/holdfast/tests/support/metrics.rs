//! Fixtures for the tests of the metrics port.

use std::io::{Read, Write};
use std::net::TcpStream;
use testkit::{Program, Server, ServerOptions, TIMEOUT, ports};

/// A process and its metrics port.
pub(crate) struct Monitored {
    pub(crate) server: Server,
    pub(crate) port: u16,
}

impl Monitored {
    /// Starts a server with these arguments.
    pub(crate) fn with(arguments: &[&str]) -> Self {
        Self::start(ServerOptions::new(Program::Holdfast).no_sync_delay().args(arguments))
    }

    pub(crate) fn start(options: ServerOptions) -> Self {
        Self::run(|arguments| options.args(arguments).start())
    }

    /// `start` gets the arguments that select the metrics port.
    pub(crate) fn run(start: impl FnOnce(&[&str]) -> Server) -> Self {
        let port = ports::reserve();
        Monitored { server: start(&["--metrics-port", &port.to_string()]), port }
    }

    /// The body of `/metrics`.
    pub(crate) fn metrics(&self) -> String {
        let (status, body) = get(self.port, "/metrics").expect("a response");
        assert_eq!(status, 200, "{body}");
        body
    }
}

/// The status and the body of the response; `None` if the port is closed.
pub(crate) fn get(port: u16, path: &str) -> Option<(u16, String)> {
    let (mut stream, mut text) = (TcpStream::connect(("127.0.0.1", port)).ok()?, String::new());
    stream.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
    stream.write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes()).ok()?;
    stream.read_to_string(&mut text).ok()?;
    Some((text.get(9..12)?.parse().ok()?, text.split_once("\r\n\r\n")?.1.into()))
}
