//! A connection to a server, node or proxy in an import or restore. Its errors name the peer.

use client::reply::info_field;
use client::{Connection, Connector, Endpoint, reason};
use std::fmt::Display;
use std::time::Duration;
use wire::value::Value;

/// The reply timeout. It equals a replica's, and is enough to dump or restore a large value.
const REPLY_TIMEOUT: Duration = Duration::from_secs(60);

/// A connection and the peer's name for error messages.
pub struct Peer {
    /// The peer's address.
    pub name: String,
    /// The connection.
    pub link: Connection,
}

impl Peer {
    /// Verifies the server's identity if `endpoint` is pinned.
    pub fn open(endpoint: &Endpoint, connector: &Connector) -> Result<Self, String> {
        Peer::connect(endpoint, connector).map_err(|error| error.to_string())
    }

    /// Like [`Peer::open`], with a typed error.
    pub fn connect(endpoint: &Endpoint, connector: &Connector) -> client::Result<Self> {
        let mut link = connector.connect(endpoint.clone())?;
        link.allow_large_replies();
        link.set_timeout(REPLY_TIMEOUT).map_err(|error| link.broken(error))?;
        Ok(Peer { name: endpoint.to_string(), link })
    }

    /// An error message that starts with the peer's name.
    pub fn error_text(&self, why: impl Display) -> String {
        format!("{}: {why}", self.name)
    }

    /// Sends RESP-encoded requests.
    pub fn send(&mut self, requests: &[u8]) -> Result<(), String> {
        std::io::Write::write_all(&mut self.link, requests)
            .map_err(|why| self.error_text(reason(&why)))
    }

    /// The next reply, which may be an error.
    pub fn receive(&mut self) -> Result<Value, String> {
        self.link.receive().map_err(|why| self.error_text(reason(&why)))
    }

    /// A request and its reply, which may be an error.
    pub fn call<W: AsRef<[u8]>>(&mut self, words: &[W]) -> Result<Value, String> {
        self.link.request(words).map_err(|error| error.to_string())
    }

    /// A request whose reply must be a text or a number.
    pub fn query_text<W: AsRef<[u8]>>(&mut self, words: &[W]) -> Result<String, String> {
        self.link.query_text(words).map_err(|error| error.to_string())
    }

    /// Reads a numeric field of INFO replication. Fails if the server is not a primary.
    pub fn as_primary(&mut self, field: &str) -> Result<u64, String> {
        let info = self.query_text(&["INFO", "replication"])?;
        let value = |name| info_field(&info, name);
        let number = value(field).filter(|_| value("role") == Some("master"));
        number
            .and_then(|number| number.parse().ok())
            .ok_or_else(|| self.error_text("not a primary"))
    }
}
