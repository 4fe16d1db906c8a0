//! A real Redis to compare the store with: its replies and its keyspace notifications.
//!
//! The default peer is Debian's Redis 7.0.

use crate::support::harness::words;
use testkit::client::{Client, request};
use testkit::{Program, Server, TestDir};

/// A private Redis server, stopped when dropped.
pub(crate) struct Peer {
    _server: Server,
    commands: Client,
    events: Client,
}

impl Peer {
    pub(crate) fn start() -> Self {
        Self::of(Program::Redis)
    }

    pub(crate) fn of(program: Program) -> Self {
        let directives =
            ["--save", "", "--notify-keyspace-events", "EAmn", "--enable-debug-command", "yes"];
        let server = Server::of(program, TestDir::new(), &directives);
        let (mut commands, mut events) = (server.client(), server.client());
        events.ask(&[&b"psubscribe"[..], b"__keyevent@*", END]);
        events.read();
        // Keys expire only on access, as they do in a store without a node.
        assert_eq!(commands.line("debug set-active-expire 0"), "+OK");
        Peer { _server: server, commands, events }
    }

    pub(crate) fn send(&mut self, args: &[&[u8]]) {
        self.commands.send(&request(args));
    }

    /// Sends a command whose arguments are separated by spaces, and returns the reply.
    pub(crate) fn line(&mut self, line: &str) -> Vec<u8> {
        self.send(&line.split(' ').map(str::as_bytes).collect::<Vec<_>>());
        self.reply()
    }

    pub(crate) fn reply(&mut self) -> Vec<u8> {
        self.commands.read_raw()
    }

    /// The notifications since the last call, in the format of `Outcome::events` without the
    /// classes. All replies must have been read.
    pub(crate) fn events(&mut self) -> Vec<String> {
        self.send(&[b"publish", END, b""]);
        self.reply();
        let mut events = Vec::new();
        loop {
            let message = words(&self.events.read_raw()).concat();
            let (channel, key) = message.rsplit_once(' ').expect("a message");
            let Some((_, channel)) = channel.split_once("__keyevent@* __keyevent@") else {
                return events;
            };
            let (db, name) = channel.split_once("__:").expect("a database");
            let db = if db == "0" { String::new() } else { format!("@{db}") };
            events.push(format!("{name} {key}{db}"));
        }
    }
}

/// The channel that marks the end of the notifications.
pub(crate) const END: &[u8] = b"end";
