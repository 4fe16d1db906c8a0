//! Every process is restarted in turn, as for an upgrade, while the client keeps writing.

use crate::harness::{Deployment, Topology};

fn restart(deployment: &mut Deployment, server: usize) {
    deployment.servers[server].restart();
    deployment.settle();
    deployment.writer.wait_for_writes();
}

#[test]
fn standalone() {
    let mut deployment = Deployment::start(Topology::Standalone);
    for server in [1, 2, 0] {
        restart(&mut deployment, server);
    }
    deployment.verify();
}

#[test]
fn sentinel() {
    let mut deployment = Deployment::start(Topology::Sentinel);
    for sentinel in 0..3 {
        deployment.sentinels[sentinel].restart();
        deployment.settle();
    }
    for replica in [1, 2] {
        restart(&mut deployment, replica);
    }
    let old_primary = deployment.sentinel_failover();
    restart(&mut deployment, old_primary);
    deployment.verify();
}

#[test]
fn cluster() {
    let mut deployment = Deployment::start(Topology::Cluster);
    for shard in deployment.settle() {
        restart(&mut deployment, shard.replicas[0]);
        deployment.cluster_failover(shard.replicas[0]);
        restart(&mut deployment, shard.primary);
    }
    deployment.verify();
}
