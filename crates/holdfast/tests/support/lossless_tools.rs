//! Fixtures for the tests in the modules named `lossless_tools`.

use super::dashboard::local;
use std::process::Command;
use testkit::{Program, Server, ServerOptions, holdfast, until};

/// Runs `holdfast lossless ACTION`, asserts its exit status and that it prints `text`, and returns
/// its standard output.
#[track_caller]
pub(crate) fn lossless(line: &str, port: u16, expected: (i32, &str)) -> String {
    lossless_at(line, &local(port), expected)
}

/// The same with any address.
#[track_caller]
pub(crate) fn lossless_at(line: &str, address: &str, (code, text): (i32, &str)) -> String {
    let mut command = Command::new(holdfast());
    command.arg("lossless").args(line.split(' ')).arg(address).env_remove("REDISCLI_AUTH");
    let output = command.output().expect("it runs");
    let [out, err] = [output.stdout, output.stderr].map(|it| String::from_utf8(it).expect("text"));
    assert_eq!(output.status.code(), Some(code), "{line}:\n{out}{err}");
    assert!(out.contains(text) || err.contains(text), "{line}: no {text:?} in\n{out}{err}");
    out
}

/// A Holdfast primary with a configuration file.
pub(crate) fn primary() -> Server {
    ServerOptions::new(Program::Holdfast).config("repl-diskless-sync-delay 0").start()
}

/// A connected replica with a configuration file.
pub(crate) fn replica(program: Program, primary: &Server) -> Server {
    let directive = format!("replicaof 127.0.0.1 {}", primary.port);
    let replica = ServerOptions::new(program).config(&directive).start();
    until("it connects", || (replica.client().info("master_link_status") == "up").then_some(()));
    replica
}
