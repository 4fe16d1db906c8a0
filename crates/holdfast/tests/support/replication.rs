//! Fixtures for the tests in the modules named `replication`.

use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use testkit::{Program, Server, TestDir};

pub(crate) fn start(program: Program, more: &[&str]) -> Server {
    start_in(TestDir::new(), program, more)
}

/// The same, in a directory that may hold data.
pub(crate) fn start_in(dir: TestDir, program: Program, more: &[&str]) -> Server {
    let directives = [
        ["--save", ""],
        ["--repl-backlog-size", "256mb"],
        ["--repl-ping-replica-period", "1"],
        ["--repl-diskless-sync-delay", "0"],
    ];
    Server::of(program, dir, &[directives.as_flattened(), more].concat())
}

pub(crate) fn follow(replica: &Server, port: u16) {
    assert_eq!(replica.client().line(&format!("REPLICAOF 127.0.0.1 {port}")), "+OK");
}

/// Sends REPLICAOF, and waits until the link is up.
pub(crate) fn replicate_from(replica: &Server, port: u16) {
    follow(replica, port);
    linked(replica);
}

pub(crate) fn linked(replica: &Server) {
    replica.client().wait_for_info("master_link_status", "up");
}

pub(crate) fn count(server: &Server, field: &str) -> u64 {
    server.client().number(field)
}

/// Stops the writer even if the test fails; otherwise joining its thread would hang.
pub(crate) struct Stop<'s>(pub(crate) &'s AtomicBool);

impl Drop for Stop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Relaxed);
    }
}

/// Starts Holdfast as a replica, without waiting for its sync.
pub(crate) fn replica_of(primary: &Server, more: &[&str]) -> Server {
    Server::with(&[&["--replicaof", "127.0.0.1", &primary.port.to_string()], more].concat())
}
