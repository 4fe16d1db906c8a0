//! The CLI over a Unix socket, and how the tools deal with failing requests and wrong servers.

mod cluster_faults;
mod identity;
mod last_copy;
mod scale;

use testkit::{Outcome, Program, Server, TestDir, holdfast_command, wait_until};

#[test]
fn the_cli_connects_over_a_unix_socket() {
    let dir = TestDir::new();
    let path = dir.path("server.sock").to_string_lossy().into_owned();
    let server = Server::of(Program::Holdfast, dir, &["--unixsocket", &path]);
    wait_until("the socket stands", || std::path::Path::new(&path).exists());
    let cli = |words: &[&str]| Outcome::of(holdfast_command(&["cli"]).args(words)).text();
    assert_eq!(cli(&["-s", &path, "set", "a", "b"]), "OK\n");
    assert_eq!(server.client().line("GET a"), "b");
    assert!(cli(&["-s", "/nonexistent", "ping"]).starts_with("Could not connect to Redis at /non"));
}

/// Selects all requests for a sweep of faults.
pub(crate) fn every_request(_: &str) -> bool {
    true
}
