//! Fixtures for the tests in the modules named `aof_replay`.

use crate::support::replication::start_in;
use rustix::process::Signal;
use std::fs;
use testkit::{Program, Server, TestDir};

pub(crate) const AOF: [&str; 2] = ["--appendonly", "yes"];

pub(crate) fn restart(server: Server, arguments: &[&str]) -> Server {
    start_in(server.stop(Signal::KILL).1, Program::Holdfast, arguments)
}

/// A directory with the single file of Redis before 7.
pub(crate) fn with_single_file(commands: &[u8]) -> TestDir {
    let dir = TestDir::new();
    fs::write(dir.file("appendonly.aof"), commands).expect("a file");
    dir
}
