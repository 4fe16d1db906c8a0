//! Fixtures for the tests of users and their permissions.

use testkit::Server;
use testkit::client::Client;

/// A client of this port that has authenticated with the password `pw`.
#[track_caller]
pub(crate) fn log_in(port: u16, user: &str) -> Client {
    let mut client = Client::connect(port);
    assert_eq!(client.line(&format!("AUTH {user} pw")), "+OK");
    client
}

/// A cluster of one node with these arguments, and an unrestricted client.
pub(crate) fn cluster_node(arguments: &[&str]) -> (Server, Client) {
    let node = Server::with(&[&["--cluster-enabled", "yes"], arguments].concat());
    let mut admin = node.client();
    admin.ok("CLUSTER ADDSLOTSRANGE 0 16383");
    (node, admin)
}
