//! BGSAVE on every primary, more writes, and then the documented restore of those files.

use crate::harness::{Setup, Topology, is_lossless, test_each_topology, wait_for};
use std::fs;

fn back_up_and_restore(topology: Topology) {
    let mut setup = Setup::start(topology);
    let shards = setup.settle();
    let saved = setup.writer.count();
    let backups: Vec<Vec<u8>> = shards.iter().map(|shard| back_up(&setup, shard.primary)).collect();
    // The write that was under way during the last save may or may not be in it.
    let unsaved = setup.writer.count() + 1;
    setup.wait_for_writes();

    setup.writer.pause();
    setup.sentinels.iter_mut().for_each(|sentinel| sentinel.stop());
    let allow_failover = |setup: &Setup, allowed: bool| {
        let (directive, value) = match topology {
            Topology::Cluster => {
                ("cluster-replica-no-failover", if allowed { "no" } else { "yes" })
            }
            _ if is_lossless() => ("replica-priority", if allowed { "100" } else { "0" }),
            _ => return,
        };
        for replica in shards.iter().flat_map(|shard| &shard.replicas) {
            setup.servers[*replica].run(&format!("CONFIG SET {directive} {value}"));
        }
    };
    allow_failover(&setup, false);
    for (shard, backup) in shards.iter().zip(&backups) {
        let primary = &mut setup.servers[shard.primary];
        primary.shut_down();
        fs::rename(primary.server.dir.file("dump.rdb"), primary.server.dir.path("old.rdb"))
            .expect("a dump");
        fs::write(primary.server.dir.file("dump.rdb"), backup).expect("the backup");
        if is_lossless() {
            let aof = primary.server.dir.file("appendonlydir");
            fs::rename(aof, primary.server.dir.path("old-aof")).expect("an AOF");
        }
    }
    for shard in &shards {
        setup.servers[shard.primary].start();
    }
    if is_lossless() {
        setup.take_over(&shards);
    }
    setup.quiesce();
    allow_failover(&setup, true);
    setup.start_all(None);

    let undone = setup.writer.split_off_keys(unsaved);
    setup.writer.split_off_keys(saved);
    setup.verify();
    setup.verify_absent(&undone);
    for (before, after) in shards.iter().zip(setup.settle()) {
        assert_eq!(before.primary, after.primary, "a restore causes no failover");
    }
}

fn back_up(setup: &Setup, primary: usize) -> Vec<u8> {
    let node = &setup.servers[primary];
    wait_for("an earlier save to end", || node.check("rdb_bgsave_in_progress", "0"));
    node.run("BGSAVE");
    wait_for("the save to end", || node.check("rdb_bgsave_in_progress", "0"));
    node.check("rdb_last_bgsave_status", "ok").expect("a backup");
    fs::read(node.server.dir.file("dump.rdb")).expect("a dump")
}

test_each_topology!(back_up_and_restore);
