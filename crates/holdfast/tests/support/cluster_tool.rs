//! Fixtures for the tests in the modules named `cluster_tool`.

use std::process::Command;
use testkit::run_with_input;

/// Status, standard output and standard error.
pub(crate) fn output(mut command: Command, input: &str) -> (Option<i32>, String, String) {
    command.env("TERM", "dumb").env_remove("REDISCLI_AUTH");
    let output = run_with_input(&mut command, input);
    let text = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).into_owned();
    (output.status.code(), text(output.stdout), text(output.stderr))
}
