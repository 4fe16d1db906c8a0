//! A redis-server, and its RDB file.

use std::process::Command;
use testkit::client::Client;
use testkit::{Program, TestDir};
use wire::value::Value;

/// A running server and a connection to it; stopped when dropped.
pub(crate) struct Server {
    server: testkit::Server,
    client: Client,
}

impl Server {
    pub(crate) fn start() -> Self {
        let directives = ["--save", "", "--enable-debug-command", "yes"];
        let server = testkit::Server::of(Program::Redis, TestDir::new(), &directives);
        Server { client: server.client(), server }
    }

    /// The reply to a command: a status, an integer or a string. Nil is empty.
    pub(crate) fn call(&mut self, words: &[&[u8]]) -> Vec<u8> {
        bytes(self.client.ask(words))
    }

    /// The same for a reply that is an array.
    pub(crate) fn array(&mut self, words: &[&[u8]]) -> Vec<Vec<u8>> {
        match self.client.ask(words) {
            Value::Array(items) => items.into_iter().map(bytes).collect(),
            other => panic!("not an array: {other:?}"),
        }
    }

    /// Sends a command that is to be answered OK.
    pub(crate) fn ok(&mut self, words: &[&[u8]]) {
        assert_eq!(text(&self.call(words)), "OK", "to {}", words[0].escape_ascii());
    }

    pub(crate) fn write_dump(&self, bytes: &[u8]) {
        std::fs::write(self.server.dir.file("dump.rdb"), bytes).expect("a file for the server");
    }

    pub(crate) fn read_dump(&self) -> Vec<u8> {
        std::fs::read(self.server.dir.file("dump.rdb")).expect("the server's file")
    }

    /// Has redis-check-rdb look at the file.
    pub(crate) fn check_dump(&self) {
        let output = Command::new("redis-check-rdb")
            .arg(self.server.dir.file("dump.rdb"))
            .output()
            .expect("these tests need redis-check-rdb (Debian package redis-tools) in the path");
        assert!(output.status.success(), "{}", output.stdout.escape_ascii());
    }
}

fn bytes(reply: Value) -> Vec<u8> {
    match reply {
        Value::Simple(bytes) | Value::Bulk(bytes) => bytes,
        Value::Integer(n) => n.to_string().into_bytes(),
        Value::Null => Vec::new(),
        other => panic!("an unexpected reply: {other:?}"),
    }
}

pub(crate) fn text(bytes: &[u8]) -> String {
    bytes.escape_ascii().to_string()
}
