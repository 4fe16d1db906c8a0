//! A server is lost for good, and a new, empty one takes its place.

use crate::harness::{Setup, Tool, Topology, is_lossless};

fn add_replica(setup: &mut Setup, primary: usize) {
    if is_lossless() {
        setup.add_member();
        setup.wait_for_manager();
    } else {
        setup.add_server(&format!("replicaof 127.0.0.1 {}", setup.servers[primary].port));
    }
}

#[test]
fn standalone() {
    let mut setup = Setup::start(Topology::Standalone);
    setup.servers[1].server.process.kill();
    add_replica(&mut setup, 0);
    if is_lossless() {
        // The lost server was a witness. Afterwards, the shard survives the loss of another.
        setup.servers[2].server.process.kill();
    }
    setup.verify();
}

#[test]
fn sentinel() {
    let mut setup = Setup::start(Topology::Sentinel);
    setup.servers[0].server.process.kill();
    let primary = setup.settle()[0].primary;
    add_replica(&mut setup, primary);
    for sentinel in &setup.sentinels {
        setup.settle();
        sentinel.run("SENTINEL RESET db");
    }
    setup.verify();
    for sentinel in &setup.sentinels {
        assert!(sentinel.run("SENTINEL MASTER db").contains(" num-slaves 2 "));
    }
}

#[test]
fn cluster() {
    let mut setup = Setup::start(Topology::Cluster);
    let shard = setup.settle().remove(0);
    let lost = setup.node_id(shard.primary);
    setup.servers[shard.primary].server.process.kill();
    setup.settle();
    // The replacement joins while the lost node is still a member.
    if is_lossless() {
        add_replica(&mut setup, shard.replicas[0]);
    } else {
        setup.add_node(Tool::native(), Some(shard.replicas[0]));
    }
    for (_, node) in setup.running() {
        // Gossip may have spread the ban already.
        let reply = node.text(&format!("CLUSTER FORGET {lost}")).expect("a reply");
        assert!(reply == "+OK" || reply.contains("Unknown node"), "{reply}");
    }
    setup.verify();
    Tool::native().run(&format!("check {}", setup.entry_point()));
}
