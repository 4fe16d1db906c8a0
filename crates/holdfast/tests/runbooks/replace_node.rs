//! A server is lost for good, and a new, empty one takes its place.

use crate::harness::{Deployment, Tool, Topology, is_lossless};

#[test]
fn standalone() {
    let mut deployment = Deployment::start(Topology::Standalone);
    deployment.servers[1].server.process.kill();
    deployment.add_server(&format!("replicaof 127.0.0.1 {}", deployment.servers[0].port));
    if is_lossless() {
        // The lost server was a witness. Afterwards, the shard survives the loss of another.
        deployment.settle();
        let witnesses: Vec<String> = deployment.running().map(|(_, node)| node.address()).collect();
        deployment.enable_lossless(&["--witnesses", &witnesses.join(",")]);
        deployment.servers[2].server.process.kill();
    }
    deployment.verify();
}

#[test]
fn sentinel() {
    let mut deployment = Deployment::start(Topology::Sentinel);
    deployment.servers[0].server.process.kill();
    let primary = deployment.settle()[0].primary;
    deployment.add_server(&format!("replicaof 127.0.0.1 {}", deployment.servers[primary].port));
    for sentinel in &deployment.sentinels {
        deployment.settle();
        sentinel.run("SENTINEL RESET db");
    }
    deployment.verify();
    for sentinel in &deployment.sentinels {
        assert!(sentinel.run("SENTINEL MASTER db").contains(" num-slaves 2 "));
    }
}

#[test]
fn cluster() {
    let mut deployment = Deployment::start(Topology::Cluster);
    let shard = deployment.settle().remove(0);
    let lost = deployment.node_id(shard.primary);
    deployment.servers[shard.primary].server.process.kill();
    deployment.settle();
    // The replacement joins while the lost node is still a member.
    deployment.add_node(Tool::native(), Some(shard.replicas[0]));
    if is_lossless() {
        // Unlike CLUSTER FORGET, it replaces the node as a witness.
        Tool::Holdfast.run(&format!("del-node {} {lost}", deployment.entry_point()));
    }
    for (_, node) in deployment.running() {
        // Gossip may have spread the ban already.
        let reply = node.text(&format!("CLUSTER FORGET {lost}")).expect("a reply");
        assert!(reply == "+OK" || reply.contains("Unknown node"), "{reply}");
    }
    deployment.verify();
    Tool::native().run(&format!("check {}", deployment.entry_point()));
}
