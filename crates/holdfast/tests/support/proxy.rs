//! Fixtures for the tests in the modules named `proxy`.

use std::process::Command;
use testkit::{Server, TestDir, holdfast};

/// A proxy with these arguments.
pub(crate) fn proxy(arguments: &[&str]) -> Server {
    Server::run(TestDir::new(), |_, port| {
        let mut command = Command::new(holdfast());
        command.arg("proxy").args(arguments).args(["--port", &port.to_string()]);
        command
    })
}

/// A proxy in twemproxy mode. `config` returns its `nutcracker.yml` for a port.
pub(crate) fn start_pool(config: impl FnOnce(u16) -> String) -> Server {
    Server::run(TestDir::new(), |dir, port| {
        std::fs::write(dir.file("nutcracker.yml"), config(port)).expect("a file");
        let mut command = Command::new(holdfast());
        command.arg("proxy").arg(dir.file("nutcracker.yml"));
        command
    })
}
