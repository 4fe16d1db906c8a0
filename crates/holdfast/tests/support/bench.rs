//! Fixtures for the tests in the modules named `bench`.

use testkit::{Outcome, Server, holdfast_command};

pub(crate) fn bench(server: &Server, arguments: &[&str]) -> Outcome {
    let port = server.port.to_string();
    Outcome::of(holdfast_command(&["bench", "-p", &port, "-n", "2000"]).args(arguments))
}

pub(crate) fn good(server: &Server, arguments: &[&str]) -> String {
    let output = bench(server, arguments);
    assert!(output.code == Some(0) && output.stderr.is_empty(), "{arguments:?}: {output:?}");
    output.stdout
}
