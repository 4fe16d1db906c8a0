//! Fixtures for the tests in the modules named `aof_replay`.

use crate::support::replication::start_in;
use rustix::process::Signal;
use std::fs;
use testkit::server::{Home, Program, Server};

pub(crate) const AOF: [&str; 2] = ["--appendonly", "yes"];

pub(crate) fn restart(server: Server, arguments: &[&str]) -> Server {
    start_in(server.end(Signal::KILL).1, Program::Holdfast, arguments)
}

/// A directory with the single file of Redis before 7.
pub(crate) fn with_single_file(commands: &[u8]) -> Home {
    let home = Home::new();
    fs::write(home.file("appendonly.aof"), commands).expect("a file");
    home
}
