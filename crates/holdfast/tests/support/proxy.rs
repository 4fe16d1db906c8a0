//! Fixtures for the tests in the modules named `proxy`.

use std::process::Command;
use testkit::server::{Server, TestDir, holdfast};

/// A proxy with these arguments.
pub(crate) fn proxy(arguments: &[&str]) -> Server {
    Server::run(TestDir::new(), |_, port| {
        let mut command = Command::new(holdfast());
        command.arg("proxy").args(arguments).args(["--port", &port.to_string()]);
        command
    })
}
