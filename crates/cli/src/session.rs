//! A connection, and what must be said again when it breaks: who we are, which database and which
//! version of the protocol were chosen.

use super::interrupt::Interrupt;
use super::options::{Protocol, Target};
use std::io;
use std::time::Duration;
use tool_client::{Code, Connection, Connector, Credentials, Error, ErrorReply, reason};
use wire::value::Value;

/// Who checks the health of a host that is gone wants to know it soon.
pub(super) const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// See the module's documentation.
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
    /// The server let us in, but not into the database that was asked for.
    pub(super) astray: bool,
    /// Before a transaction was begun: the database.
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
            astray: false,
            before_multi: None,
            interrupt: None,
        }
    }

    pub(super) fn is_connected(&self) -> bool {
        self.connection.is_some()
    }

    /// Connects anew and logs in. Whether the server agreed to all of it; what it refused is said
    /// on standard error, and the connection stands all the same, as with redis-cli.
    pub(super) fn connect(&mut self) -> Result<bool, String> {
        self.hang_up();
        let opened = self.connector.open(self.target.endpoint());
        let mut connection = opened.map_err(|error| error.to_string())?;
        connection.clear_timeout().map_err(|error| connection.broken(error).to_string())?;
        if let Some(interrupt) = &self.interrupt {
            interrupt.watch(connection.socket().ok());
        }
        self.connection = Some(connection);
        self.log_in().map_err(|error| format!("Error: {}", reason(&error)))
    }

    fn log_in(&mut self) -> io::Result<bool> {
        let target = self.target.clone();
        let mut whole = self.authenticate()?;
        whole &= self.select()?;
        if matches!(target.protocol, Protocol::Three | Protocol::ThreeIfKnown) {
            let done = self.agreed(&[b"HELLO", b"3"], "HELLO 3")?;
            whole &= done || target.protocol == Protocol::ThreeIfKnown;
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

    /// Goes into the database that is wanted; whether the server agreed.
    pub(super) fn select(&mut self) -> io::Result<bool> {
        let wanted = self.target.database;
        if wanted == self.selected {
            return Ok(true);
        }
        let number = wanted.to_string();
        let reply = self.call(&[b"SELECT", number.as_bytes()])?;
        self.astray = false;
        match ErrorReply::of(&reply) {
            // That has been said, or will be in answer to the command.
            Some(error) if error.code() == Code::NoAuth => return Ok(false),
            Some(error) => {
                self.astray = true;
                warn!("SELECT {number} failed: {error}");
                return Ok(false);
            }
            None => self.selected = wanted,
        }
        Ok(true)
    }

    /// Whether the server does something; a refusal is reported.
    fn agreed(&mut self, words: &[&[u8]], what: &str) -> io::Result<bool> {
        let Value::Error(text) = self.call(words)? else { return Ok(true) };
        warn!("{what} failed: {}", String::from_utf8_lossy(&text));
        Ok(false)
    }

    /// The connection, made when there is none.
    pub(super) fn ready(&mut self) -> Result<(), String> {
        if self.connection.is_none() {
            self.connect()?;
        }
        Ok(())
    }

    /// Forgets the connection and what went with it.
    pub(super) fn hang_up(&mut self) {
        self.connection = None;
        self.selected = 0;
        self.astray = false;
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

    /// Goes to another server.
    pub(super) fn go(&mut self, host: String, port: u16) {
        (self.target.host, self.target.port) = (host, port);
        self.target.socket = None;
        self.hang_up();
    }

    /// Goes back to where the user sent us.
    pub(super) fn go_home(&mut self) {
        self.go(self.home.host.clone(), self.home.port);
    }

    /// The user says where to go.
    pub(super) fn move_to(&mut self, host: String, port: u16) {
        (self.home.host, self.home.port) = (host.clone(), port);
        self.connector.credentials.clone_from(&self.initial);
        self.go(host, port);
    }
}
