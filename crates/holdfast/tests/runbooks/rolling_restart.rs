//! Every process is restarted in turn, as for an upgrade, while the client keeps writing.

use crate::harness::{Setup, Topology};

fn restart(setup: &mut Setup, server: usize) {
    setup.servers[server].restart();
    setup.settle();
    setup.wait_for_writes();
}

#[test]
fn standalone() {
    let mut setup = Setup::start(Topology::Standalone);
    for server in [1, 2, 0] {
        restart(&mut setup, server);
    }
    setup.verify();
}

#[test]
fn sentinel() {
    let mut setup = Setup::start(Topology::Sentinel);
    for sentinel in 0..3 {
        setup.sentinels[sentinel].restart();
        setup.settle();
    }
    for replica in [1, 2] {
        restart(&mut setup, replica);
    }
    let old_primary = setup.sentinel_failover();
    restart(&mut setup, old_primary);
    setup.verify();
}

#[test]
fn cluster() {
    let mut setup = Setup::start(Topology::Cluster);
    for shard in setup.settle() {
        restart(&mut setup, shard.replicas[0]);
        setup.cluster_failover(shard.replicas[0]);
        restart(&mut setup, shard.primary);
    }
    setup.verify();
}
