//! Fixtures for the tests in the modules named `proxy`.

use std::process::Command;
use testkit::server::{Home, Server, holdfast};

/// A proxy with these arguments.
pub(crate) fn proxy(arguments: &[&str]) -> Server {
    Server::run(Home::new(), |_, port| {
        let mut command = Command::new(holdfast());
        command.arg("proxy").args(arguments).args(["--port", &port.to_string()]);
        command
    })
}
