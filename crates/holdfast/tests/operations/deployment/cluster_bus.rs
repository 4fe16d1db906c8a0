//! The cluster bus of a deployment admits only the servers that have its password.

use testkit::deployment::{Deployment, TWO_SHARDS, expect, query};
use testkit::{Program, ServerOptions};

#[test]
fn a_test_cluster_that_meets_a_deployment_takes_no_slots() {
    let cluster = Deployment::start(4, TWO_SHARDS);
    expect(cluster.proxy(0), "SET a 1", "OK");
    let unknown_node = ServerOptions::new(Program::Holdfast).config("cluster-enabled yes").start();
    let mut client = unknown_node.client();
    client.ok("CLUSTER SET-CONFIG-EPOCH 100");
    client.ok("CLUSTER ADDSLOTSRANGE 0 16383");
    let id = client.line("CLUSTER MYID");
    for server in &cluster.servers {
        client.ok(&format!("CLUSTER MEET 127.0.0.1 {}", server.port));
        server.dir.wait_for_log("has not authenticated as a server of this deployment");
        assert!(!query(server.port, "CLUSTER NODES").unwrap().contains(&id));
    }
    expect(cluster.proxy(0), "GET a", "1");
}
