//! Small clusters of individually started nodes.

use crate::support::cluster::LONG_NODE_TIMEOUT_MS;
use testkit::{Program, Server, ServerOptions};

/// A cluster node that serves a range of slots, such as `0 99`, or none.
pub(crate) fn node(program: Program, slots: &str, arguments: &[&str]) -> Server {
    let options = ServerOptions::new(program).cluster_node(LONG_NODE_TIMEOUT_MS);
    let server = options.args(arguments).start();
    if !slots.is_empty() {
        assert_eq!(server.client().line(&format!("CLUSTER ADDSLOTSRANGE {slots}")), "+OK");
    }
    server
}

/// Waits until a node's reply to a request contains `text`.
pub(crate) fn wait_for_reply(server: &Server, line: &str, text: &str) {
    server.client().wait_for_text(line, text);
}

/// Introduces two nodes, and waits until each knows the other's ID.
pub(crate) fn meet(one: &Server, other: &Server) {
    assert_eq!(one.client().line(&format!("CLUSTER MEET 127.0.0.1 {}", other.port)), "+OK");
    wait_for_reply(one, "CLUSTER NODES", &other.client().line("CLUSTER MYID"));
    wait_for_reply(other, "CLUSTER NODES", &one.client().line("CLUSTER MYID"));
}

/// Adds a replica to a primary, and waits until both know that.
pub(crate) fn add_replica(primary: &Server, program: Program, arguments: &[&str]) -> Server {
    let replica = node(program, "", arguments);
    meet(&replica, primary);
    let id = primary.client().line("CLUSTER MYID");
    assert_eq!(replica.client().line(&format!("CLUSTER REPLICATE {id}")), "+OK");
    wait_for_reply(&replica, "INFO replication", "master_link_status:up");
    wait_for_reply(primary, "INFO replication", "state=online");
    wait_for_reply(primary, &format!("CLUSTER REPLICAS {id}"), " connected");
    replica
}
