//! A server is lost for good, and a new, empty one takes its place.

use crate::harness::{Deployment, Tool, Topology, is_lossless};

fn add_replica(deployment: &mut Deployment, primary: usize) {
    if is_lossless() {
        deployment.add_member();
        deployment.wait_for_manager();
    } else {
        deployment.add_server(&format!("replicaof 127.0.0.1 {}", deployment.servers[primary].port));
    }
}

#[test]
fn standalone() {
    let mut deployment = Deployment::start(Topology::Standalone);
    deployment.servers[1].server.process.kill();
    add_replica(&mut deployment, 0);
    if is_lossless() {
        // The lost server was a witness. Afterwards, the shard survives the loss of another.
        deployment.servers[2].server.process.kill();
    }
    deployment.verify();
}

#[test]
fn sentinel() {
    let mut deployment = Deployment::start(Topology::Sentinel);
    deployment.servers[0].server.process.kill();
    let primary = deployment.settle()[0].primary;
    add_replica(&mut deployment, primary);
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
    if is_lossless() {
        add_replica(&mut deployment, shard.replicas[0]);
    } else {
        deployment.add_node(Tool::native(), Some(shard.replicas[0]));
    }
    for (_, node) in deployment.running() {
        // Gossip may have spread the ban already.
        let reply = node.text(&format!("CLUSTER FORGET {lost}")).expect("a reply");
        assert!(reply == "+OK" || reply.contains("Unknown node"), "{reply}");
    }
    deployment.verify();
    Tool::native().run(&format!("check {}", deployment.entry_point()));
}
