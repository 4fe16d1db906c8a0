//! Servers without persistence are restarted: first one primary, then everything.

use crate::harness::{Setup, Topology, is_lossless, program, test_each_topology};
use std::fs;
use testkit::Program;

fn restart_cache(topology: Topology) {
    let mut setup = Setup::with(topology, "127.0.0.1", "save \"\"", "");
    if is_lossless() {
        for (_, node) in setup.running() {
            node.run("CONFIG SET appendonly no");
            node.run("CONFIG REWRITE");
        }
    }
    let shard = setup.quiesce().remove(0);
    setup.servers[shard.primary].restart();
    if program() == Program::Redis {
        // Redis replicas resync with the empty primary. Holdfast keeps the data.
        setup.quiesce();
    } else {
        setup.verify();
    }

    let shards = setup.stop_all();
    // In lossless mode, the restarted primary has been a replica in any case.
    if is_lossless() || shards.iter().all(|now| now.primary != shard.primary) {
        // As in Redis, a promoted replica has the dump of its last full sync and would load it.
        let files =
            shards.iter().map(|shard| setup.servers[shard.primary].server.dir.file("dump.rdb"));
        files.for_each(|file| drop(fs::remove_file(file)));
    }
    setup.start_all(Some(shards[0].replicas[0]));
    if is_lossless() {
        // Every copy is lost, which only an operator may accept.
        setup.take_over(&shards);
    }
    let gone = setup.writer.split_off_keys(0);
    setup.has_dataset = false;
    setup.verify();
    setup.start_all(None);
    setup.verify();
    setup.verify_absent(&gone);
}

test_each_topology!(restart_cache);
