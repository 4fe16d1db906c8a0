//! FLUSHALL on every primary, while one replica is disconnected and the others are not.

use crate::harness::{Setup, Topology, test_each_topology, wait_for};
use rustix::process::Signal;

fn wipe(topology: Topology) {
    let mut setup = Setup::start(topology);
    let shards = setup.quiesce();
    let away = &setup.servers[shards[0].replicas[0]];
    away.server.process.signal(Signal::STOP);
    let primary = &setup.servers[shards[0].primary];
    primary.run("CLIENT KILL TYPE replica");
    if primary.info("min_slaves_good_slaves").is_ok_and(|count| !count.is_empty()) {
        wait_for("the other replica to return", || primary.check("min_slaves_good_slaves", "1"));
    }
    overflow_backlog(&setup, shards[0].primary, shards[0].slots[0]);
    for shard in &shards {
        setup.servers[shard.primary].run("FLUSHALL");
    }
    away.server.process.signal(Signal::CONT);

    // The writer stays paused: the replica has to accept an empty snapshot.
    for (before, after) in shards.iter().zip(setup.quiesce()) {
        assert_eq!(before.primary, after.primary, "FLUSHALL causes no failover");
    }
    for (_, node) in setup.running() {
        assert_eq!(node.run("DBSIZE"), ":0", "port {}", node.port);
    }
    let flushed = setup.writer.split_off_keys(0);
    setup.has_dataset = false;
    setup.verify();
    setup.verify_absent(&flushed);
}

/// Writes more than the replication backlog holds.
fn overflow_backlog(setup: &Setup, primary: usize, slot: u16) {
    let size = setup.servers[primary].info("repl_backlog_size").expect("INFO");
    let size: usize = size.parse().expect("a size");
    let command = format!("SET filler:{{{}}} {}", crate::harness::tag(slot), "x".repeat(1 << 16));
    let mut connection = setup.connect(primary);
    for _ in 0..=(2 * size) >> 16 {
        assert_eq!(connection.show(&command).expect("a reply"), "+OK");
    }
}

test_each_topology!(wipe);
