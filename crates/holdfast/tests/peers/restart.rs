//! Partial resyncs after a restart from an RDB file, with Redis or Holdfast at either end.

use crate::replication::{PAIRS, PAIRS_AND_CONTROL, assert_equal, settle, syncs, under_writes};
use crate::support::replication::{count, linked, replicate_from, start_in};
use rustix::process::Signal;
use testkit::{Program, Server, TestDir, wait_until};

/// The server saves at shutdown, and sends no heartbeats.
const SAVING: [&str; 4] = ["--save", "3600 1", "--repl-ping-replica-period", "3600"];

fn saving(program: Program, dir: TestDir, more: &[&str]) -> Server {
    start_in(dir, program, &[&SAVING, more].concat())
}

fn end(server: Server) -> TestDir {
    let (status, dir) = server.stop(Signal::TERM);
    assert!(status.success(), "{status:?}");
    dir
}

#[test]
fn a_replica_resyncs_partially_from_its_rdb() {
    for (of_primary, of_replica) in PAIRS_AND_CONTROL {
        let primary = saving(of_primary, TestDir::new(), &[]);
        let replica = saving(of_replica, TestDir::new(), &[]);
        under_writes(&primary, || replicate_from(&replica, primary.port));
        let to = primary.port.to_string();
        let mut dir = end(replica);
        for round in 1..3 {
            under_writes(&primary, || {});
            let replica = saving(of_replica, dir, &["--replicaof", "127.0.0.1", &to]);
            under_writes(&primary, || linked(&replica));
            assert_equal(&replica, &primary);
            assert_eq!(syncs(&primary), [1, round], "{of_primary:?} {of_replica:?}");
            dir = end(replica);
        }
    }
}

#[test]
fn a_cleanly_restarted_primary_accepts_a_partial_resync() {
    for (of_primary, of_replica) in PAIRS_AND_CONTROL {
        let primary = saving(of_primary, TestDir::new(), &[]);
        let replica = saving(of_replica, TestDir::new(), &[]);
        replicate_from(&replica, primary.port);
        under_writes(&primary, || {});
        settle(&primary);
        assert_equal(&replica, &primary);
        let old = primary.client().info("master_replid");
        let at = end(primary);
        let primary = saving(of_primary, at, &[]);
        assert_eq!(primary.client().info("master_replid2"), old);
        assert_ne!(primary.client().info("master_replid"), old);
        under_writes(&primary, || replicate_from(&replica, primary.port));
        assert_equal(&replica, &primary);
        assert_eq!(syncs(&primary), [0, 1], "{of_primary:?} {of_replica:?}");
    }
}

#[test]
fn redis_and_holdfast_resync_partially_from_each_others_rdb() {
    for (before, after) in
        [(Program::Holdfast, Program::Redis), (Program::Redis, Program::Holdfast)]
    {
        let primary = saving(Program::Redis, TestDir::new(), &[]);
        let replica = saving(before, TestDir::new(), &[]);
        replicate_from(&replica, primary.port);
        under_writes(&primary, || {});
        let to = primary.port.to_string();
        let replica = saving(after, end(replica), &["--replicaof", "127.0.0.1", &to]);
        linked(&replica);
        assert_equal(&replica, &primary);
        assert_eq!(syncs(&primary), [1, 1]);
        // The primary's own file, likewise.
        settle(&primary);
        assert_equal(&replica, &primary);
        let primary = saving(Program::Holdfast, end(primary), &[]);
        replicate_from(&replica, primary.port);
        assert_equal(&replica, &primary);
        assert_eq!(syncs(&primary), [0, 1]);
    }
}

#[test]
fn a_killed_primary_claims_no_offset_beyond_its_rdb() {
    for (of_primary, of_replica) in PAIRS_AND_CONTROL {
        let primary = saving(of_primary, TestDir::new(), &[]);
        let replica = saving(of_replica, TestDir::new(), &[]);
        replicate_from(&replica, primary.port);
        under_writes(&primary, || {});
        let mut client = primary.client();
        client.repeat_until("SAVE", "+OK");
        under_writes(&primary, || {});
        let (_, dir) = primary.stop(Signal::KILL);
        let primary = saving(of_primary, dir, &[]);
        replicate_from(&replica, primary.port);
        assert_equal(&replica, &primary);
        assert_eq!(syncs(&primary), [1, 0], "{of_primary:?} {of_replica:?}");
    }
}

/// A primary, its replica and a sub-replica, all with the same data.
fn chain(of_ends: Program, of_middle: Program) -> [Server; 3] {
    let [top, leaf] = [0, 1].map(|_| saving(of_ends, TestDir::new(), &[]));
    let middle = saving(of_middle, TestDir::new(), &[]);
    replicate_from(&middle, top.port);
    replicate_from(&leaf, middle.port);
    under_writes(&top, || {});
    settle(&top);
    assert_equal(&middle, &top);
    assert_equal(&leaf, &middle);
    [top, middle, leaf]
}

#[test]
fn the_middle_of_a_replication_chain_restarts() {
    for (of_ends, of_middle) in PAIRS {
        let [top, middle, leaf] = chain(of_ends, of_middle);
        let to = top.port.to_string();
        let middle = saving(of_middle, end(middle), &["--replicaof", "127.0.0.1", &to]);
        under_writes(&top, || {
            linked(&middle);
            replicate_from(&leaf, middle.port);
        });
        assert_equal(&middle, &top);
        assert_equal(&leaf, &middle);
        assert_eq!(count(&top, "sync_full"), 1, "{of_ends:?} {of_middle:?}");
        assert_eq!(syncs(&middle), [0, 1], "{of_ends:?} {of_middle:?}");
    }
}

#[test]
fn the_primary_of_a_replication_chain_restarts() {
    for (of_ends, of_middle) in
        [(Program::Holdfast, Program::Redis), (Program::Redis, Program::Holdfast)]
    {
        let [top, middle, leaf] = chain(of_ends, of_middle);
        let top = saving(of_ends, end(top), &[]);
        under_writes(&top, || {
            replicate_from(&middle, top.port);
            // The replication ID has changed, which the sub-replica learns when it reconnects.
            wait_until("the leaf asks again", || count(&middle, "sync_partial_ok") == 1);
        });
        assert_equal(&middle, &top);
        assert_equal(&leaf, &top);
        assert_eq!(syncs(&top), [0, 1], "{of_ends:?} {of_middle:?}");
        assert_eq!(count(&middle, "sync_full"), 1, "{of_ends:?} {of_middle:?}");
    }
}
