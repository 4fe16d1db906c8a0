//! A server, node or proxy that takes part in a move; what goes wrong names it.

use crate::session;
use std::fmt::Display;
use std::time::Duration;
use tool_client::reply::info_field;
use tool_client::{Connection, Credentials, Endpoint, reason};
use wire::value::Value;

/// Replicas bear as much silence, and a large value is dumped or restored in less.
const ANSWERING: Duration = Duration::from_secs(60);

/// See the module's documentation.
pub(super) struct Peer {
    pub(super) name: String,
    pub(super) link: Connection,
}

impl Peer {
    pub(super) fn open(endpoint: &Endpoint, login: Option<&Credentials>) -> Result<Self, String> {
        Peer::connect(endpoint, login).map_err(|error| error.to_string())
    }

    pub(super) fn connect(
        endpoint: &Endpoint,
        login: Option<&Credentials>,
    ) -> tool_client::Result<Self> {
        let mut link = session::connector(login.cloned()).connect(endpoint.clone())?;
        link.set_timeout(ANSWERING).map_err(|error| link.broken(error))?;
        Ok(Peer { name: endpoint.to_string(), link })
    }

    pub(super) fn blame(&self, why: impl Display) -> String {
        format!("{}: {why}", self.name)
    }

    /// Sends requests that are encoded.
    pub(super) fn send(&mut self, requests: &[u8]) -> Result<(), String> {
        std::io::Write::write_all(&mut self.link, requests).map_err(|why| self.blame(reason(&why)))
    }

    /// The next reply, which may be an error.
    pub(super) fn receive(&mut self) -> Result<Value, String> {
        self.link.receive().map_err(|why| self.blame(reason(&why)))
    }

    /// A request and its reply, which may be an error.
    pub(super) fn call<W: AsRef<[u8]>>(&mut self, words: &[W]) -> Result<Value, String> {
        self.link.request(words).map_err(|error| error.to_string())
    }

    /// A request whose reply must be a text or a number.
    pub(super) fn say<W: AsRef<[u8]>>(&mut self, words: &[W]) -> Result<String, String> {
        self.link.query_text(words).map_err(|error| error.to_string())
    }

    /// A number that a primary tells in INFO's section on replication.
    pub(super) fn as_primary(&mut self, field: &str) -> Result<u64, String> {
        let info = self.say(&["INFO", "replication"])?;
        let value = |name| info_field(&info, name);
        let number = value(field).filter(|_| value("role") == Some("master"));
        number.and_then(|number| number.parse().ok()).ok_or_else(|| self.blame("it is no primary"))
    }
}
