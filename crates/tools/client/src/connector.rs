//! Opens and authenticates connections.

use crate::{Code, Connection, Credentials, Endpoint, Error, Result, TlsConnector};
use std::time::Duration;
use wire::value::Value;

/// How a tool connects to servers.
#[derive(Clone, Debug)]
pub struct Connector {
    /// Sent with AUTH.
    pub credentials: Option<Credentials>,
    /// Whether a server that has no password is accepted in spite of the credentials.
    pub allow_passwordless: bool,
    /// The limit for connecting, and for each reply.
    pub timeout: Duration,
    /// Without it, connections are in plaintext.
    pub tls: Option<TlsConnector>,
}

impl Connector {
    /// A connector that accepts a server without a password.
    pub fn new(credentials: Option<Credentials>, timeout: Duration) -> Self {
        Connector { credentials, allow_passwordless: true, timeout, tls: None }
    }

    /// The same with another timeout.
    pub fn with_timeout(&self, timeout: Duration) -> Self {
        Connector { timeout, ..self.clone() }
    }

    /// The same with other credentials.
    pub fn with_credentials(&self, credentials: Option<Credentials>) -> Self {
        Connector { credentials, ..self.clone() }
    }

    /// Connects without authenticating, and so without verifying a pinned address.
    pub fn open(&self, endpoint: impl Into<Endpoint>) -> Result<Connection> {
        let endpoint = endpoint.into();
        Connection::open(&endpoint, self.tls.as_ref(), self.timeout)
            .map_err(|error| Error::Connect(endpoint, error))
    }

    /// Sends AUTH, if there are credentials.
    pub fn authenticate(&self, connection: &mut Connection) -> Result<()> {
        let Some(Credentials { user, password }) = &self.credentials else { return Ok(()) };
        let words = [Some(&b"AUTH"[..]), user.as_deref(), Some(password)];
        match connection.query(&words.into_iter().flatten().collect::<Vec<_>>()) {
            Err(error) if self.allow_passwordless && error.is(Code::NoPasswordSet) => Ok(()),
            reply => reply.map(drop),
        }
    }

    /// Connects and authenticates. At a pinned address, it also verifies the server's identity.
    pub fn connect(&self, endpoint: impl Into<Endpoint>) -> Result<Connection> {
        let endpoint = endpoint.into();
        let connect = |endpoint: Endpoint| {
            let mut connection = self.open(endpoint)?;
            self.authenticate(&mut connection)?;
            Ok(connection)
        };
        match endpoint {
            Endpoint::Pinned(pinned) => pinned.reach(|next| connect(next.clone().into())),
            Endpoint::Tcp(_) | Endpoint::Unix(_) => connect(endpoint),
        }
    }

    /// [`Connection::query`] on a connection of its own.
    pub fn query(&self, endpoint: impl Into<Endpoint>, words: &[&str]) -> Result<Value> {
        self.connect(endpoint)?.query(words)
    }

    /// [`Connection::query_text`] on a connection of its own.
    pub fn query_text(&self, endpoint: impl Into<Endpoint>, words: &[&str]) -> Result<String> {
        self.connect(endpoint)?.query_text(words)
    }
}
