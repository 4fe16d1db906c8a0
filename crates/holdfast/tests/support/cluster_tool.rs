//! Fixtures for the tests in the modules named `cluster_tool`.

use std::io::Write;
use std::process::{Command, Stdio};

/// Status, standard output and standard error.
pub(crate) fn output(mut command: Command, input: &str) -> (Option<i32>, String, String) {
    command.env("TERM", "dumb").env_remove("REDISCLI_AUTH");
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().expect("it starts");
    // Whoever asks nothing does not read.
    let _ = child.stdin.take().expect("it is piped").write_all(input.as_bytes());
    let output = child.wait_with_output().expect("it ends");
    let text = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).into_owned();
    (output.status.code(), text(output.stdout), text(output.stderr))
}
