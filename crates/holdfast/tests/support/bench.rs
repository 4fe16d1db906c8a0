//! Fixtures for the tests in the modules named `bench`.

use std::process::{Command, Output};
use testkit::{Server, holdfast};

pub(crate) fn bench(server: &Server, arguments: &[&str]) -> Output {
    let mut command = Command::new(holdfast());
    command.args(["bench", "-p", &server.port.to_string(), "-n", "2000"]).args(arguments);
    command.output().expect("it runs")
}

pub(crate) fn good(server: &Server, arguments: &[&str]) -> String {
    let output = bench(server, arguments);
    assert!(output.status.success() && output.stderr.is_empty(), "{arguments:?}: {output:?}");
    String::from_utf8_lossy(&output.stdout).into_owned()
}
