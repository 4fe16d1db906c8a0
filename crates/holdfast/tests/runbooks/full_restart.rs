//! Everything is stopped, and one server does not start again until later.

use crate::harness::{Setup, Topology, is_lossless, wait_for};

fn with_a_replica_missing(topology: Topology) {
    let mut setup = Setup::start(topology);
    let shards = setup.stop_all();
    setup.start_all(Some(shards[0].replicas[0]));
    setup.verify();
    setup.start_all(None);
    setup.verify();
}

/// Repeats a command on a replica until that is a primary.
fn take_over(setup: &Setup, replica: usize, command: &str) {
    let replica = &setup.servers[replica];
    wait_for("the replica to take over", || {
        replica.check("role", "master").inspect_err(|_| drop(replica.text(command)))
    });
}

#[test]
fn standalone_with_a_replica_missing() {
    with_a_replica_missing(Topology::Standalone);
}

#[test]
fn sentinel_with_a_replica_missing() {
    with_a_replica_missing(Topology::Sentinel);
}

#[test]
fn cluster_with_a_replica_missing() {
    with_a_replica_missing(Topology::Cluster);
}

#[test]
fn sentinel_with_the_primary_missing() {
    let mut setup = Setup::start(Topology::Sentinel);
    let shards = setup.stop_all();
    setup.start_all(Some(shards[0].primary));
    if is_lossless() {
        // The replicas have left the in-sync set by stopping first, so an operator has to choose.
        take_over(&setup, shards[0].replicas[0], "LOSSLESS TAKEOVER");
    }
    setup.verify();
    setup.start_all(None);
    setup.verify();
}

#[test]
fn cluster_with_a_primary_missing() {
    let mut setup = Setup::start(Topology::Cluster);
    let shard = setup.stop_all().remove(0);
    setup.start_all(Some(shard.primary));
    // A replica that has not seen its primary since it started does not take over by itself.
    // In lossless mode, it has also left the in-sync set by stopping first.
    let command = if is_lossless() { "LOSSLESS TAKEOVER" } else { "CLUSTER FAILOVER FORCE" };
    take_over(&setup, shard.replicas[0], command);
    setup.verify();
    setup.start_all(None);
    setup.verify();
}
