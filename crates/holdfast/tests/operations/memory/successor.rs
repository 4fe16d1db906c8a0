//! A planned failover does not choose a replica whose `maxmemory` would evict the keys.

use crate::support::replication::replica_of;
use crate::support::sentinel::SentinelGroup;
use crate::support::shard::{add_replica, node};
use testkit::{Program, Server, until, wait_until};

const KEYS: i64 = 4000;

/// Writes 8 MB, and gives the first replica 3 MB. Returns once the primary knows of that.
fn populate_and_shrink(primary: &Server, small: &Server) {
    small.client().wait_for_info("master_link_status", "up");
    small.client().ok("CONFIG SET maxmemory 3mb maxmemory-policy allkeys-lru");
    let mut client = primary.client();
    let value = "x".repeat(2000);
    for number in 0..KEYS {
        client.ok(&format!("SET key:{number} {value}"));
    }
    assert_eq!(client.integer("WAIT 2 0"), 2);
    // The primary measures its memory ten times per second.
    let began = client.number("uptime_in_seconds");
    wait_until("a measurement", || client.number("uptime_in_seconds") > began + 1);
}

fn expect_successor(replicas: &[Server], large: usize) {
    let is_primary = |server: &Server| server.client().info("role") == "master";
    assert_eq!(until("a successor", || replicas.iter().position(is_primary)), large);
    assert_eq!(replicas[large].client().integer("DBSIZE"), KEYS);
}

#[test]
fn failover_prefers_the_replica_with_enough_memory() {
    for small in 0..2 {
        let primary = Server::start();
        let replicas = [(); 2].map(|()| replica_of(&primary, &[]));
        populate_and_shrink(&primary, &replicas[small]);
        primary.client().ok("FAILOVER");
        expect_successor(&replicas, 1 - small);
    }
}

#[test]
fn a_stopping_cluster_primary_prefers_the_replica_with_enough_memory() {
    let mut primary = node(Program::Holdfast, "0 16383", &[]);
    let mut replicas = [(); 2].map(|()| add_replica(&primary, Program::Holdfast, &[]));
    // Among equal replicas, the primary would choose the one with the highest ID.
    replicas.sort_by_key(|replica| replica.client().line("CLUSTER MYID"));

    primary.client().wait_for_text("CLUSTER INFO", "cluster_state:ok");
    populate_and_shrink(&primary, &replicas[1]);
    primary.shut_down(&mut primary.client(), "SHUTDOWN FAILOVER").expect("it exits");
    expect_successor(&replicas, 0);
}

#[test]
fn sentinel_failover_prefers_the_replica_with_enough_memory() {
    let group = SentinelGroup::start([Program::Holdfast; 3], 30_000);
    group.sentinels[0].client().ok("SENTINEL DEBUG info-period 100");
    group.servers[1].client().ok("CONFIG SET replica-priority 1");
    populate_and_shrink(&group.servers[0], &group.servers[1]);
    assert_eq!(group.fail_over(0), 2);
}
