//! Fixtures for the tests in the modules named `scripts`.

use testkit::client::Client;
use testkit::{Program, Server};

/// A cluster of one.
pub(crate) fn cluster(program: Program) -> (Server, Client) {
    let server = program.start_with(&["--cluster-enabled", "yes", "--save", ""]);
    let mut client = server.client();
    assert_eq!(client.line("CLUSTER ADDSLOTSRANGE 0 16383"), "+OK");
    client.repeat_until("SET ready 1", "+OK");
    (server, client)
}

pub(crate) fn eval(client: &mut Client, text: &str, keys: &[&str]) -> String {
    let count = keys.len().to_string();
    client.call(&[&["EVAL", text, &count], keys].concat())
}
