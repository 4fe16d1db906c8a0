//! The password changes at run time. Replication, restarts and failovers work with the new one.

use crate::harness::{Deployment, NEW_PASSWORD, PASSWORD, Topology, connect};

fn rotate_password(topology: Topology) {
    let mut deployment = Deployment::start(topology);
    for (_, node) in deployment.running() {
        node.run(&format!("CONFIG SET masterauth {NEW_PASSWORD} requirepass {NEW_PASSWORD}"));
        node.run("CONFIG REWRITE");
    }
    for sentinel in &deployment.sentinels {
        sentinel.run(&format!("SENTINEL SET db auth-pass {NEW_PASSWORD}"));
    }
    // Connections that authenticated with the old password would hide a mistake.
    for (_, node) in deployment.running() {
        node.run("CLIENT KILL TYPE replica");
        node.run("CLIENT KILL TYPE normal");
    }
    let replica = deployment.settle()[0].replicas[0];
    deployment.servers[replica].restart();
    deployment.settle();
    match topology {
        Topology::Standalone => {}
        Topology::Sentinel => drop(deployment.sentinel_failover()),
        Topology::Cluster => deployment.cluster_failover(replica),
    }
    deployment.verify();
    for (_, node) in deployment.running() {
        let reply = connect(node.port).and_then(|mut c| c.show(&format!("AUTH {PASSWORD}")));
        assert!(reply.expect("a reply").starts_with("-WRONGPASS"), "port {}", node.port);
    }
}

#[test]
fn standalone() {
    rotate_password(Topology::Standalone);
}

#[test]
fn sentinel() {
    rotate_password(Topology::Sentinel);
}

#[test]
fn cluster() {
    rotate_password(Topology::Cluster);
}
