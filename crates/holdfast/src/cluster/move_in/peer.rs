//! A server, node or proxy that takes part in a move; what goes wrong names it.

use crate::cluster::session::{log_in, plain};
use crate::connection::{Connection, text};
use client::Credentials;
use proxy::pools::Place;
use std::fmt::Display;
use std::time::Duration;
use wire::value::Value;

const CONNECTING: Duration = Duration::from_secs(5);
/// Replicas bear as much silence, and a large value is dumped or restored in less.
const ANSWERING: Duration = Duration::from_secs(60);

/// See the module's documentation.
pub(super) struct Peer {
    pub(super) name: String,
    pub(super) link: Connection,
}

impl Peer {
    pub(super) fn open(place: &Place, login: Option<&Credentials>) -> Result<Self, String> {
        let (name, link) = match place {
            Place::Tcp(at) => (
                format!("{}:{}", at.host, at.port),
                Connection::open((&at.host, at.port), CONNECTING),
            ),
            Place::Unix(path) => (path.clone(), Connection::local(path, CONNECTING)),
        };
        let link = link.and_then(|mut link| link.set_timeout(ANSWERING).map(|()| link));
        let link = link.map_err(|why| format!("Could not connect to {name}: {}", plain(&why)))?;
        let mut peer = Peer { name, link };
        if let Some(Credentials { user, password }) = login {
            log_in(&mut peer.link, user.as_deref(), Some(password))
                .map_err(|why| peer.blame(why))?;
        }
        Ok(peer)
    }

    pub(super) fn blame(&self, why: impl Display) -> String {
        format!("{}: {why}", self.name)
    }

    /// Sends requests that are encoded.
    pub(super) fn send(&mut self, requests: &[u8]) -> Result<(), String> {
        std::io::Write::write_all(&mut self.link, requests).map_err(|why| self.blame(plain(&why)))
    }

    /// The next reply, which may be an error.
    pub(super) fn receive(&mut self) -> Result<Value, String> {
        self.link.receive().map_err(|why| self.blame(plain(&why)))
    }

    /// A request and its reply, which may be an error.
    pub(super) fn call<W: AsRef<[u8]>>(&mut self, words: &[W]) -> Result<Value, String> {
        let words: Vec<&[u8]> = words.iter().map(AsRef::as_ref).collect();
        self.link.call(&words).map_err(|why| self.blame(plain(&why)))
    }

    /// A request whose reply must be a text or a number.
    pub(super) fn say<W: AsRef<[u8]>>(&mut self, words: &[W]) -> Result<String, String> {
        text(self.call(words)?).map_err(|why| self.blame(why))
    }

    /// A number that a primary tells in INFO's section on replication.
    pub(super) fn as_primary(&mut self, field: &str) -> Result<u64, String> {
        let info = self.say(&["INFO", "replication"])?;
        let value = |name| info.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
        let number = value(field).filter(|_| value("role") == Some("master"));
        number.and_then(|number| number.parse().ok()).ok_or_else(|| self.blame("it is no primary"))
    }
}
