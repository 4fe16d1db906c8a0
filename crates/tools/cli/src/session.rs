//! The connection, and the state to restore after a reconnect: credentials, database and protocol.

use super::interrupt::Interrupt;
use super::options::{Protocol, Target};
use client::{Code, Connection, Connector, Credentials, Error, ErrorReply, reason};
use std::io;
use std::time::Duration;
use wire::value::Value;

/// Short, so that a health check of an unreachable host fails quickly.
pub(super) const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// A connection to a server that can be re-established with the same state.
pub(super) struct Session {
    /// Where commands go now.
    pub(super) target: Target,
    pub(super) connector: Connector,
    /// The server that the user named: the fallback when a redirection cannot be followed.
    home: Target,
    /// The credentials of the command line. Those typed for one server are not sent to another.
    initial: Option<Credentials>,
    connection: Option<Connection>,
    /// The database that the connection is in.
    pub(super) selected: i32,
    /// Authentication succeeded, but selecting the requested database failed.
    pub(super) wrong_database: bool,
    /// The database that was selected before MULTI.
    pub(super) before_multi: Option<i32>,
    pub(super) interrupt: Option<Interrupt>,
}

impl Session {
    pub(super) fn new(target: Target, connector: Connector) -> Self {
        let home = target.clone();
        Session {
            target,
            initial: connector.credentials.clone(),
            connector: Connector { allow_passwordless: false, ..connector },
            home,
            connection: None,
            selected: 0,
            wrong_database: false,
            before_multi: None,
            interrupt: None,
        }
    }

    pub(super) fn is_connected(&self) -> bool {
        self.connection.is_some()
    }

    /// Reconnects, authenticates and restores the session. Returns whether every step succeeded. As
    /// in redis-cli, failures go to standard error and the connection stays open.
    pub(super) fn connect(&mut self) -> Result<bool, String> {
        self.disconnect();
        let opened = self.connector.open(self.target.endpoint());
        let mut connection = opened.map_err(|error| error.to_string())?;
        connection.clear_timeout().map_err(|error| connection.broken(error).to_string())?;
        if let Some(interrupt) = &self.interrupt {
            interrupt.watch(connection.socket().ok());
        }
        self.connection = Some(connection);
        self.log_in().map_err(lost)
    }

    fn log_in(&mut self) -> io::Result<bool> {
        let protocol = self.target.protocol;
        let mut whole = self.authenticate()?;
        whole &= self.select()?;
        if matches!(protocol, Protocol::Three | Protocol::ThreeIfKnown)
            && let Value::Error(text) = self.call(&[b"HELLO", b"3"])?
        {
            warn!("HELLO 3 failed: {}", String::from_utf8_lossy(&text));
            whole &= protocol == Protocol::ThreeIfKnown;
        }
        Ok(whole)
    }

    /// Whether the server accepts the credentials; a refusal is reported.
    fn authenticate(&mut self) -> io::Result<bool> {
        let connector = self.connector.clone();
        match connector.authenticate(self.connection()?) {
            Ok(()) => Ok(true),
            Err(Error::Io(_, error)) => Err(error),
            Err(error) => {
                warn!("AUTH failed: {}", error.cause());
                Ok(false)
            }
        }
    }

    /// Selects the requested database. Returns whether that succeeded.
    pub(super) fn select(&mut self) -> io::Result<bool> {
        let wanted = self.target.database;
        if wanted == self.selected {
            return Ok(true);
        }
        let number = wanted.to_string();
        let reply = self.call(&[b"SELECT", number.as_bytes()])?;
        self.wrong_database = false;
        match ErrorReply::of(&reply) {
            // Already reported, or reported in the reply to the command.
            Some(error) if error.code() == Code::NoAuth => return Ok(false),
            Some(error) => {
                self.wrong_database = true;
                warn!("SELECT {number} failed: {error}");
                return Ok(false);
            }
            None => self.selected = wanted,
        }
        Ok(true)
    }

    /// Connects if there is no connection.
    pub(super) fn ready(&mut self) -> Result<(), String> {
        if self.connection.is_none() {
            self.connect()?;
        }
        Ok(())
    }

    /// Drops the connection and its state.
    pub(super) fn disconnect(&mut self) {
        self.connection = None;
        self.selected = 0;
        self.wrong_database = false;
        self.before_multi = None;
    }

    /// The connection that [`Session::ready`] made.
    pub(super) fn connection(&mut self) -> io::Result<&mut Connection> {
        self.connection.as_mut().ok_or_else(|| io::ErrorKind::NotConnected.into())
    }

    /// A request and its reply.
    pub(super) fn call(&mut self, words: &[&[u8]]) -> io::Result<Value> {
        self.connection()?.call(words)
    }

    /// Switches to another server for a redirect.
    pub(super) fn go(&mut self, host: String, port: u16) {
        (self.target.host, self.target.port) = (host, port);
        self.target.socket = None;
        self.disconnect();
    }

    /// Switches back to the server that the user named.
    pub(super) fn go_home(&mut self) {
        self.go(self.home.host.clone(), self.home.port);
    }

    /// Switches to a server that the user names with `connect`.
    pub(super) fn move_to(&mut self, host: String, port: u16) {
        (self.home.host, self.home.port) = (host.clone(), port);
        self.connector.credentials.clone_from(&self.initial);
        self.go(host, port);
    }
}

/// The message for a connection that has failed.
pub(super) fn lost(error: io::Error) -> String {
    format!("Error: {}", reason(&error))
}
