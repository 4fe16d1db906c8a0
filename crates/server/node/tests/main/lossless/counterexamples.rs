//! The runs that end in a lost write or a stale read if a rule of Valkey's design for synchronous
//! replication is removed. docs/internals/audit.md lists the rules by the numbers used here.
//!
//! In each run, a client is told that `old` is 2. Afterwards, no server may return another value.

use super::{
    WITNESSES, assert_serves, cut, declare, durable, replies, send, shard, volatile,
    with_two_replicas,
};
use crate::deployment::{Client, Deployment, say};
use machine::Span;

const COPIES: [usize; 3] = [0, 1, 5];

/// Reads `old` on these servers every 20 ms. Returns how many reads have returned the value.
fn assert_never_stale(d: &mut Deployment, servers: &[usize], span: Span) -> usize {
    let readers = Vec::from_iter(servers.iter().map(|server| d.client(*server)));
    for _ in 0..span.as_millis() / 20 {
        for reader in readers.iter().filter(|reader| reader.borrow().outgoing.is_empty()) {
            say(reader, "GET old");
        }
        d.world.run_for(Span::millis(20));
    }
    readers.iter().map(|reader| count_current(d, reader)).sum()
}

fn count_current(d: &Deployment, reader: &Client) -> usize {
    let values =
        Vec::from_iter(replies(reader).into_iter().filter(|reply| !reply.starts_with('-')));
    assert!(values.iter().all(|value| value == "2"), "{values:?}\n{}", d.tail());
    values.len()
}

fn durable_three() -> Deployment {
    let mut d = shard(|config| declare(config, &COPIES));
    d.wait(0, "lossless_copies", "3");
    d
}

/// Cuts a replica off, so that the primary commits the increment without it.
fn commit_without(d: &mut Deployment, replica: usize, primary: usize) {
    cut(d, replica, &[&[primary][..], &WITNESSES].concat());
    assert_eq!(d.ask(primary, "INCR old"), ":2");
}

fn heal_witnesses(d: &mut Deployment, server: usize) {
    for witness in WITNESSES {
        d.world.heal(d.hosts[server], d.hosts[witness]);
    }
}

/// Rules 1, 14 and 15: the primary dies at each moment of a replica's return.
#[test]
fn a_returning_replica_neither_serves_nor_is_elected_before_it_has_caught_up() {
    for millis in [0, 20, 40, 60, 80, 120, 160, 240, 320, 480, 640, 1000] {
        let mut d = shard(volatile);
        commit_without(&mut d, 1, 0);
        d.world.heal_all();
        d.world.link(d.hosts[0], d.hosts[1]).latency = Span::millis(40).0;
        assert_never_stale(&mut d, &[1], Span::millis(millis));
        d.world.kill(d.machines[0]);
        assert_never_stale(&mut d, &[1], Span::secs(5));
    }
}

/// Rule 2: the same for a new primary, which has committed nothing of what it has inherited.
#[test]
fn a_new_primary_admits_no_replica_that_lacks_what_it_has_inherited() {
    for millis in [0, 20, 40, 80, 160, 320, 640] {
        let mut d = with_two_replicas();
        commit_without(&mut d, 5, 0);
        d.world.kill(d.machines[0]);
        heal_witnesses(&mut d, 5);
        d.world.link(d.hosts[1], d.hosts[5]).latency = Span::millis(40).0;
        d.wait(1, "role", "master");
        assert_never_stale(&mut d, &[5], Span::millis(millis));
        d.world.kill(d.machines[1]);
        assert_never_stale(&mut d, &[5], Span::secs(5));
    }
}

/// Rule 3: a later term of the same server reuses the offset of a held reply.
#[test]
fn a_reply_of_an_earlier_term_is_never_released() {
    let mut d = shard(volatile);
    cut(&mut d, 0, &[1, 2, 3, 4]);
    let writer = send(&mut d, 0, &["SET old lost"]);
    assert_serves(&mut d, 1, "INCR old", ":2");
    d.world.heal_all();
    d.wait(1, "lossless", "ok");
    assert_eq!(d.ask(1, "FAILOVER"), "OK");
    assert_serves(&mut d, 0, &format!("SET other {}", "x".repeat(1000)), "OK");
    assert!(assert_never_stale(&mut d, &[0, 1], Span::secs(1)) > 0);
    assert!(replies(&writer).is_empty());
}

/// Rules 4, 13 and 20: a restarted primary has not heard from a replica of its in-sync set.
#[test]
fn a_restarted_primary_commits_without_a_replica_only_after_its_removal() {
    let mut d = durable_three();
    for server in [1, 5] {
        assert_eq!(d.ask(server, "CONFIG SET replica-priority 0"), "OK");
    }
    d.world.run_for(Span::secs(2));
    cut(&mut d, 5, &[0, 2, 3, 4]);
    d.restart(0);
    d.world.run_for(Span::secs(2));
    assert_serves(&mut d, 0, "INCR old", ":2");
    assert_never_stale(&mut d, &[5], Span::secs(1));
    d.world.kill(d.machines[0]);
    d.world.kill(d.machines[1]);
    heal_witnesses(&mut d, 5);
    d.ask(5, "CONFIG SET replica-priority 100");
    assert_eq!(assert_never_stale(&mut d, &[5], Span::secs(8)), 0);
}

/// Rules 5 and 18: a primary or a replica restarts without its data.
#[test]
fn a_server_that_has_lost_its_data_does_not_serve_before_it_has_resynced() {
    for restarted in [0, 1] {
        let mut d = shard(volatile);
        assert_eq!(d.ask(0, "INCR old"), ":2");
        cut(&mut d, 0, &[1]);
        d.restart(restarted);
        assert_eq!(assert_never_stale(&mut d, &[restarted], Span::secs(5)), 0);
        d.world.heal_all();
        assert!(assert_never_stale(&mut d, &[restarted], Span::secs(10)) > 0);
    }
}

/// Rule 6: the replica is connected under a new copy ID, and has no data yet.
#[test]
fn a_replica_that_has_lost_its_data_does_not_count_for_min_replicas() {
    let mut d = shard(volatile);
    assert_eq!(d.ask(0, "CONFIG SET min-replicas-to-write 1 rdb-key-save-delay 1000000"), "OK");
    for key in ["a", "b", "c"] {
        assert_eq!(d.ask(0, &format!("SET {key} 1")), "OK");
    }
    d.world.remove_file(d.hosts[1], "dump.rdb");
    d.restart(1);
    d.wait(0, "sync_full", "2");
    let writer = send(&mut d, 0, &["INCR old"]);
    d.world.run_for(Span::millis(500));
    assert_eq!((d.count(0, "connected_slaves"), d.count(1, "lossless_in_sync")), (1, 0));
    assert!(replies(&writer).iter().all(|reply| reply.starts_with("-NOREPLICAS")));
}

/// Rules 7, 11 and 16: the replica restarts from an older file, and the primary loses its data.
#[test]
fn a_shard_without_a_complete_copy_serves_nothing() {
    let mut d = shard(volatile);
    assert_eq!(d.ask(1, "SAVE"), "OK");
    assert_eq!(d.ask(0, "INCR old"), ":2");
    cut(&mut d, 0, &[1]);
    d.restart(1);
    assert_eq!(assert_never_stale(&mut d, &[1], Span::secs(1)), 0);
    d.restart(0);
    d.world.heal_all();
    assert_eq!(assert_never_stale(&mut d, &[0, 1], Span::secs(15)), 0);
    assert_eq!(d.info(0, "lossless"), "lost");
}

/// Rules 8 and 12: the primary cannot remove its replica, which then replaces it.
#[test]
fn a_primary_without_the_witnesses_neither_commits_alone_nor_reads_after_its_successor() {
    let mut d = shard(volatile);
    cut(&mut d, 0, &[1, 2, 3, 4]);
    let writer = send(&mut d, 0, &["SET other 1"]);
    assert_serves(&mut d, 1, "INCR old", ":2");
    assert_eq!(assert_never_stale(&mut d, &[0], Span::secs(5)), 0);
    assert!(replies(&writer).is_empty());
}

/// Rule 9: the primary restarts from an older file, and its replica cannot replace it.
#[test]
fn an_in_sync_replica_does_not_resync_from_a_primary_with_an_older_file() {
    let mut d = shard(volatile);
    super::prevent_failover(&mut d);
    assert_eq!(d.ask(0, "SAVE"), "OK");
    assert_eq!(d.ask(0, "INCR old"), ":2");
    let digest = d.digest(1);
    d.restart(0);
    assert_never_stale(&mut d, &[0, 1], Span::secs(10));
    assert_eq!(d.digest(1), digest);
}

/// Rule 10: the operator makes that primary take over, and it writes past its replica's offset.
#[test]
fn a_replica_does_not_continue_a_history_that_has_been_rewritten() {
    let mut d = shard(volatile);
    super::prevent_failover(&mut d);
    assert_eq!(d.ask(0, "SAVE"), "OK");
    assert_eq!(d.ask(0, "SET lost 1"), "OK");
    cut(&mut d, 0, &[1]);
    d.restart(0);
    d.world.run_for(Span::secs(2));
    assert_eq!(d.ask(0, "LOSSLESS TAKEOVER FORCE"), "OK");
    assert_serves(&mut d, 0, &format!("SET other {}", "x".repeat(1000)), "OK");
    assert_eq!(d.ask(0, "INCR old"), ":2");
    d.world.heal_all();
    assert!(assert_never_stale(&mut d, &[1], Span::secs(15)) > 0);
    assert_eq!(d.digest(1), d.digest(0));
}

/// Rule 19: a replica that has just restarted knows nothing of the running lease.
#[test]
fn a_restarted_replica_waits_for_the_lease_of_its_primary() {
    let mut d = durable_three();
    cut(&mut d, 0, &[1, 2, 3, 4, 5]);
    assert_eq!(d.ask(5, "CONFIG SET replica-priority 0"), "OK");
    d.restart(1);
    assert_serves(&mut d, 1, "INCR old", ":2");
    assert_eq!(assert_never_stale(&mut d, &[0], Span::secs(3)), 0);
}

/// Rules 21 and 22: the former primary and one replica reach only each other.
#[test]
fn a_deposed_primary_confirms_no_read_of_a_replica_that_its_successor_has_removed() {
    let mut d = with_two_replicas();
    assert_eq!(d.ask(1, "CONFIG SET min-replicas-to-write 0"), "OK");
    assert_eq!(d.ask(5, "GET old"), "1");
    cut(&mut d, 0, &[1, 2, 3, 4]);
    cut(&mut d, 5, &[1, 2, 3, 4]);
    assert_serves(&mut d, 1, "INCR old", ":2");
    assert_eq!(assert_never_stale(&mut d, &[0, 5], Span::secs(5)), 0);
}

/// Rule 23: a confirmation from before the replica's removal arrives after it.
#[test]
fn a_late_confirmation_releases_no_later_read() {
    let mut d = shard(durable);
    assert_eq!(d.ask(0, "CONFIG SET min-replicas-to-write 0"), "OK");
    assert_eq!(d.ask(1, "GET old"), "1");
    cut(&mut d, 1, &WITNESSES);
    d.world.link(d.hosts[0], d.hosts[1]).latency = Span::millis(1500).0;
    let early = send(&mut d, 1, &["GET old"]);
    assert_eq!(d.ask(0, "INCR old"), ":2");
    assert_never_stale(&mut d, &[1], Span::secs(6));
    assert_eq!(replies(&early), ["1"]);
}

/// Rule 17: the primary's clock runs 4.5% slower than the witnesses', so its lease lasts longer
/// than theirs.
#[test]
fn a_primary_with_a_slow_clock_does_not_read_after_its_successor_has_written() {
    for phase in [0, 50, 100, 150] {
        let mut d = shard(volatile);
        assert_eq!(d.ask(1, "CONFIG SET min-replicas-to-write 0"), "OK");
        d.world.set_clock_rate(d.hosts[0], 955_000);
        d.world.run_for(Span::millis(1000 + phase));
        cut(&mut d, 0, &[1, 2, 3, 4]);
        let (writer, reader) = (d.client(1), d.client(0));
        let has_written = || replies(&writer).contains(&"OK".into());
        for _ in 0..1500 {
            if !has_written() {
                say(&writer, "SET old 2");
            } else if reader.borrow().outgoing.is_empty() {
                say(&reader, "GET old");
            }
            d.world.run_for(Span::millis(2));
        }
        assert!(has_written(), "{}", d.tail());
        assert_eq!(count_current(&d, &reader), 0);
    }
}
