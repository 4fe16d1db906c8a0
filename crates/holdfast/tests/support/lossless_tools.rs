//! Fixtures for the tests in the modules named `lossless_tools`.

use super::dashboard::local;
use super::replication::linked;
use testkit::{Outcome, Program, Server, ServerOptions, holdfast_command};

/// Runs `holdfast lossless ACTION`, asserts its exit status and that it prints `text`, and returns
/// its standard output.
#[track_caller]
pub(crate) fn lossless(line: &str, port: u16, expected: (i32, &str)) -> String {
    lossless_at(line, &local(port), expected)
}

/// The same with any address.
#[track_caller]
pub(crate) fn lossless_at(line: &str, address: &str, (code, text): (i32, &str)) -> String {
    let mut command = holdfast_command(&["lossless"]);
    command.args(line.split(' ')).arg(address).env_remove("REDISCLI_AUTH");
    let outcome = Outcome::of(&mut command).assert_code(code);
    assert!(outcome.text().contains(text), "{line}: no {text:?} in\n{}", outcome.text());
    outcome.stdout
}

/// A Holdfast primary with a configuration file.
pub(crate) fn primary() -> Server {
    ServerOptions::new(Program::Holdfast).config("repl-diskless-sync-delay 0").start()
}

/// A connected replica with a configuration file.
pub(crate) fn replica(program: Program, primary: &Server) -> Server {
    let directive = format!("replicaof 127.0.0.1 {}", primary.port);
    let replica = ServerOptions::new(program).config(&directive).start();
    linked(&replica);
    replica
}
