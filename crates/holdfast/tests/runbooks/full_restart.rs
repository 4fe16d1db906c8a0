//! Everything is stopped, and one server does not start again until later.

use crate::harness::{Deployment, Topology, is_lossless, wait_for};

fn with_a_replica_missing(topology: Topology) {
    let mut deployment = Deployment::start(topology);
    let shards = deployment.stop_all();
    deployment.start_all(Some(shards[0].replicas[0]));
    deployment.verify();
    deployment.start_all(None);
    deployment.verify();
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
    let mut deployment = Deployment::start(Topology::Sentinel);
    let shards = deployment.stop_all();
    deployment.start_all(Some(shards[0].primary));
    deployment.verify();
    deployment.start_all(None);
    deployment.verify();
}

#[test]
fn cluster_with_a_primary_missing() {
    let mut deployment = Deployment::start(Topology::Cluster);
    let shard = deployment.stop_all().remove(0);
    deployment.start_all(Some(shard.primary));
    // A replica that has not seen its primary since it started does not take over by itself.
    let replica = &deployment.servers[shard.replicas[0]];
    // In lossless mode, it has also left the in-sync set by stopping first.
    let command = if is_lossless() { "LOSSLESS TAKEOVER" } else { "CLUSTER FAILOVER FORCE" };
    wait_for("the replica to take over", || {
        replica.check("role", "master").inspect_err(|_| drop(replica.text(command)))
    });
    deployment.verify();
    deployment.start_all(None);
    deployment.verify();
}
