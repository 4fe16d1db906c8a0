//! A replica answers as its primary would, or not at all.

use super::administration::declare;
use super::{
    WITNESSES, assert_error, assert_serves, cut, replies, send, shard, volatile, with_two_replicas,
};
use crate::deployment::{Deployment, line, with_replica};
use machine::Span;

const NOT_IN_SYNC: &str = "MASTERDOWN This replica is not in sync with its primary";

fn confirmations(d: &mut Deployment) -> u64 {
    let calls = d.info(0, "cmdstat_replconf");
    calls.trim_start_matches("calls=").split(',').next().unwrap().parse().unwrap()
}

#[test]
fn no_kind_of_read_reveals_a_write_before_its_commit() {
    let mut d = with_two_replicas();
    let blocked = send(&mut d, 1, &["XREAD BLOCK 0 STREAMS log 0"]);
    let watcher = send(&mut d, 1, &["WATCH new", "MULTI"]);
    watcher.borrow_mut().replies.clear();
    d.world.pause(d.machines[5]);
    // The primary waits for a replica that it needs, however slow that is.
    assert_eq!(d.ask(0, "CONFIG SET min-replicas-to-write 2"), "OK");
    send(&mut d, 0, &["SET new 1", "XADD log 1 f v"]);
    watcher.borrow_mut().outgoing.push_back(line("EXEC"));
    let reads = ["GET new", "DBSIZE", "KEYS n*", "EVAL_RO return(redis.call('get','new')) 0"];
    let readers = reads.map(|read| send(&mut d, 1, &[read]));
    let clients = Vec::from_iter([&blocked, &watcher].into_iter().chain(&readers));
    assert!(clients.iter().all(|client| replies(client).is_empty()));
    assert_eq!(d.ask(1, "PING"), "PONG");
    d.world.resume(d.machines[5]);
    d.world.run_for(Span::millis(100));
    let all = Vec::from_iter(clients.iter().map(|client| replies(client).join(",")));
    assert_eq!(all, ["log 1-0 f v", "(null)", "1", ":3", "new", "1"]);
}

#[test]
fn a_replica_that_does_not_know_of_its_removal_sends_no_old_value() {
    let mut d = shard(volatile);
    assert_eq!(d.ask(1, "GET old"), "1");
    cut(&mut d, 1, &WITNESSES);
    // This stops the replication stream, but neither reads nor their confirmation.
    assert_eq!(d.ask(1, "CLIENT PAUSE 5000 WRITE"), "OK");
    let reader = send(&mut d, 1, &["PING"]);
    assert_eq!(d.ask(0, "INCR old"), ":2");
    assert_eq!(d.info(1, "lossless_in_sync"), "1");
    reader.borrow_mut().outgoing.push_back(line("GET old"));
    d.world.run_for(Span::millis(100));
    assert_eq!(replies(&reader), ["PONG"]);
    assert_eq!(d.logged(1, "may have lacked acknowledged writes"), 1);
}

#[test]
fn a_replica_that_is_cut_off_from_its_primary_rejects_reads_until_it_is_back() {
    let mut d = shard(volatile);
    super::prevent_failover(&mut d);
    cut(&mut d, 1, &[0]);
    let reader = send(&mut d, 1, &["GET old"]);
    d.world.run_for(Span::secs(5));
    assert!(replies(&reader).is_empty() && reader.borrow().connections > 1);
    assert_error(&mut d, 1, "GET old", NOT_IN_SYNC);
    d.ask_all(1, &["MULTI", "GET old"]);
    assert_error(&mut d, 1, "EXEC", NOT_IN_SYNC);
    d.world.heal_all();
    d.wait(0, "lossless", "ok");
    d.world.run_for(Span::secs(2));
    assert_eq!(d.ask(1, "GET old"), "1");
}

#[test]
fn a_replica_that_has_lost_its_directory_shows_no_missing_key_before_its_sync() {
    let mut d = shard(volatile);
    d.world.kill(d.machines[1]);
    for path in d.world.files_in(d.hosts[1], "") {
        d.world.remove_file(d.hosts[1], &path);
    }
    cut(&mut d, 1, &[0]);
    d.restart(1);
    assert_eq!(d.ask(1, "REPLICAOF 10.0.0.1 6379"), "OK");
    assert_error(&mut d, 1, "GET old", NOT_IN_SYNC);
    d.world.heal_all();
    d.wait(1, "lossless_in_sync", "1");
    assert_eq!(d.ask(1, "GET old"), "1");
}

#[test]
fn the_operator_can_ask_for_old_data() {
    let mut d = shard(volatile);
    super::prevent_failover(&mut d);
    assert_eq!(d.ask(1, "CONFIG SET deployment-stale-reads yes"), "OK");
    cut(&mut d, 1, &[0]);
    assert_eq!(d.ask(0, "INCR old"), ":2");
    assert_eq!(d.ask(1, "GET old"), "1");
}

#[test]
fn the_readers_of_both_replicas_continue_through_a_failover() {
    let failovers: [fn(&mut Deployment); 3] = [
        |d| assert_eq!(d.ask(0, "FAILOVER"), "OK"),
        |d| d.world.kill(d.machines[0]),
        |d| d.world.crash(d.hosts[0]),
    ];
    for (case, fail_over) in failovers.into_iter().enumerate() {
        let mut d = with_two_replicas();
        let readers = [1, 5].map(|server| send(&mut d, server, &[]));
        for millis in 0..2000 {
            if millis == 50 {
                fail_over(&mut d);
            }
            for reader in &readers {
                reader.borrow_mut().outgoing.push_back(line("GET old"));
            }
            d.world.run_for(Span::millis(1));
        }
        d.world.run_for(Span::secs(1));
        assert!([1, 5].into_iter().any(|server| d.info(server, "role") == "master"));
        for reader in &readers {
            assert_eq!(reader.borrow().connections, 1, "case {case}\n{}", d.tail());
            assert_eq!(replies(reader), ["1"; 2000], "case {case}");
        }
    }
}

#[test]
fn one_confirmation_covers_the_reads_of_many_clients() {
    let mut d = shard(volatile);
    let readers = Vec::from_iter((0..50).map(|_| send(&mut d, 1, &["GET old"])));
    let before = confirmations(&mut d);
    for reader in &readers {
        reader.borrow_mut().outgoing.push_back(line("GET old"));
    }
    d.world.run_for(Span::millis(20));
    assert!(readers.iter().all(|reader| replies(reader) == ["1", "1"]));
    assert!((1..10).contains(&(confirmations(&mut d) - before)));
}

#[test]
fn the_primarys_clock_decides_whether_a_key_has_expired() {
    for skew_seconds in [-3600, 3600] {
        let mut d = shard(volatile);
        d.world.step_clock(d.hosts[1], skew_seconds * 1_000_000);
        assert_eq!(d.ask(0, "DEBUG SET-ACTIVE-EXPIRE 0"), "OK");
        d.ask_all(0, &["SET short 1 EX 2", "HSET h a 1 b 2", "HEXPIRE h 2 FIELDS 1 a"]);
        let read =
            |d: &mut Deployment| ["GET short", "TTL short", "HKEYS h"].map(|read| d.ask(1, read));
        assert_eq!(read(&mut d), ["1", ":2", "a b"]);
        d.world.run_for(Span::secs(2));
        assert_eq!(read(&mut d), ["(null)", ":-2", "b"]);
    }
}

#[test]
fn a_key_whose_ttl_is_extended_at_the_last_moment_never_looks_expired() {
    let mut d = shard(volatile);
    assert_eq!(d.ask(0, "SET session 1 PX 200"), "OK");
    assert_eq!(d.ask(1, "GET session"), "1");
    d.world.link(d.hosts[0], d.hosts[1]).latency = Span::millis(200).0;
    d.world.run_for(Span::millis(150));
    let writer = send(&mut d, 0, &["EXPIRE session 100"]);
    assert_eq!(d.ask(1, "GET session"), "1");
    assert_eq!(replies(&writer), [":1"]);
}

#[test]
fn commands_that_a_primary_may_replicate_keep_the_replica_in_sync() {
    let mut d = shard(volatile);
    assert_eq!(d.ask(0, "PFADD visitors a b"), ":1");
    for command in ["PFCOUNT visitors", "EVAL return(redis.call('pfcount',KEYS[1])) 1 visitors"] {
        assert_eq!(d.ask(1, command), ":2");
    }
    assert_eq!(d.ask(1, "SCRIPT FLUSH"), "OK");
    d.world.run_for(Span::secs(2));
    assert_eq!((d.count(0, "lossless_copies"), d.count(0, "sync_full")), (2, 1));
    assert_eq!(d.digest(1), d.digest(0));
}

/// The primary's needed offset for a reader with server 1's copy ID, in this process.
fn needed_offset(d: &mut Deployment, process: &str) -> u64 {
    let copy = d.info(1, "lossless_copy");
    let reply = d.ask(0, &format!("REPLCONF CONFIRM-READS {copy}@{process}"));
    reply.split(' ').nth(1).and_then(|offset| offset.parse().ok()).expect(&reply)
}

fn replica_process(d: &mut Deployment) -> u64 {
    d.info(1, "run_id").bytes().fold(0, |seed, byte| seed.rotate_left(5) ^ u64::from(byte))
}

#[test]
fn a_replica_whose_link_is_older_than_the_deployment_is_credited_with_its_acknowledgements() {
    let mut d = Deployment::loaded(1, 3, with_replica);
    d.wait(1, "master_link_status", "up");
    declare(&mut d);
    d.wait(1, "lossless_in_sync", "1");
    assert_serves(&mut d, 0, "SET old 1", "OK");
    let before = d.count(0, "master_repl_offset");
    assert_eq!(d.ask(0, "INCR old"), ":2");
    let process = replica_process(&mut d);
    assert!(needed_offset(&mut d, &format!("{process:x}")) < before);
    assert_eq!(d.count(0, "sync_partial_ok"), 0, "the link has been replaced");
}

#[test]
fn a_clone_is_not_credited_with_the_acknowledgements_of_its_original() {
    let mut d = shard(volatile);
    let before = d.count(0, "master_repl_offset");
    assert_eq!(d.ask(0, "INCR old"), ":2");
    let original = replica_process(&mut d);
    assert!(needed_offset(&mut d, &format!("{original:x}")) < before);
    assert!(needed_offset(&mut d, &format!("{:x}", !original)) > before);
}
