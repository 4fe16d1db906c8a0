//! The copies of a shard are compared, and one that differs from a majority is replaced.

use super::{assert_error, assert_serves, shard, volatile, with_two_replicas};
use crate::deployment::Deployment;
use machine::Span;

/// Has the primary compare its copies, and returns the keys that differ.
fn compare(d: &mut Deployment, primary: usize) -> Option<String> {
    let differences = d.count(primary, "lossless_differences");
    let before: u64 = d.ask(primary, "LOSSLESS COMPARE").trim_start_matches(':').parse().unwrap();
    d.wait(primary, "lossless_comparisons", &(before + 1).to_string());
    let is_different = d.count(primary, "lossless_differences") > differences;
    is_different.then(|| d.info(primary, "lossless_difference_keys"))
}

fn run(d: &mut Deployment, server: usize, commands: &[&str]) {
    for command in commands {
        let reply = d.ask(server, command);
        assert!(!reply.starts_with('-'), "{command}: {reply}");
    }
}

fn has_saved(d: &Deployment, server: usize, value: &str) -> bool {
    let file = d.world.file(d.hosts[server], "dump-discarded-1.rdb").unwrap_or_default();
    file.windows(value.len()).any(|bytes| bytes == value.as_bytes())
}

#[test]
fn an_outvoted_replica_saves_its_data_and_resyncs() {
    let mut d = with_two_replicas();
    assert_eq!(compare(&mut d, 0), None);
    run(&mut d, 5, &["DEBUG LOCAL-WRITE SET old rotten"]);
    assert_eq!(compare(&mut d, 0).as_deref(), Some(r#""old""#));
    assert_eq!(d.info(0, "lossless_difference_servers"), "10.0.0.6:6379");
    d.wait(0, "sync_full", "3");
    d.wait(0, "lossless_copies", "3");
    assert_eq!(d.ask(5, "GET old"), "1");
    assert!(has_saved(&d, 5, "rotten") && !has_saved(&d, 1, "old"));
    assert!(
        d.ask(1, "EVENTLOG GET 1").contains(r#"copy-outvoted servers 10.0.0.6:6379 keys "old""#)
    );
    assert_eq!(compare(&mut d, 0), None);
}

#[test]
fn an_outvoted_primary_hands_over_and_loses_no_write() {
    let mut d = with_two_replicas();
    run(&mut d, 0, &["DEBUG LOCAL-WRITE SET old rotten", "SET later 1"]);
    assert_eq!(compare(&mut d, 0).as_deref(), Some(r#""old""#));
    d.world.run_for(Span::millis(300));
    assert_eq!(d.info(0, "role"), "slave");
    d.world.run_for(Span::secs(10));
    for server in [0, 1, 5] {
        assert_eq!(d.ask(server, "MGET old later"), "1 1");
    }
    assert!(has_saved(&d, 0, "rotten"));
}

#[test]
fn a_copy_that_cannot_be_saved_is_not_discarded() {
    let mut d = Deployment::replica_set();
    run(&mut d, 0, &["SET old 1"]);
    run(&mut d, 2, &["DEBUG LOCAL-WRITE SET old rotten", "CONFIG SET rdb-key-save-delay 1000000"]);
    let resyncs = d.count(0, "sync_full");
    assert!(compare(&mut d, 0).is_some());
    d.world.fill_disk(d.hosts[2], true);
    d.world.run_for(Span::secs(20));
    assert_eq!((d.count(0, "sync_full"), d.count(0, "lossless_copies")), (resyncs, 2));
    run(&mut d, 2, &["CONFIG SET rdb-key-save-delay 0"]);
    d.world.fill_disk(d.hosts[2], false);
    d.world.run_for(Span::secs(30));
    assert!(has_saved(&d, 2, "rotten"));
    assert_eq!(d.ask(2, "GET old"), "1");
}

#[test]
fn without_a_majority_nothing_is_discarded() {
    let mut d = with_two_replicas();
    run(&mut d, 1, &["DEBUG LOCAL-WRITE SET old 2"]);
    run(&mut d, 5, &["DEBUG LOCAL-WRITE SET old 3"]);
    assert!(compare(&mut d, 0).is_some());
    d.world.kill(d.machines[5]);
    d.wait(0, "lossless_copies", "2");
    assert!(compare(&mut d, 0).is_some());
    d.world.run_for(Span::secs(10));
    assert_eq!([0, 1].map(|server| d.ask(server, "GET old")), ["1", "2"]);
    assert_eq!([0, 1].map(|server| d.count(server, "lossless_copies_differ")), [1, 1]);
    assert_eq!(d.count(0, "sync_full"), 2);
    run(&mut d, 0, &["SET old 4"]);
    assert_eq!((compare(&mut d, 0), d.count(0, "lossless_copies_differ")), (None, 0));
}

#[test]
fn every_part_of_every_type_is_covered() {
    let mut d = shard(volatile);
    let stream = ["XADD k 1 f v", "XADD k 2 f v", "XGROUP CREATE k g 0"];
    let delivered = [&stream[..], &["XREADGROUP GROUP g a COUNT 1 STREAMS k >"]].concat();
    let cases: [(&[&str], &str); 19] = [
        (&[], "SET k 1"),
        (&["SET k 1"], "DEL k"),
        (&["SET k 1"], "PEXPIREAT k 9999999999999"),
        (&["SET k 1 PXAT 9999999999999"], "PEXPIREAT k 9999999999998"),
        (&["SETRANGE k 100000 a"], "SETRANGE k 70000 b"),
        (&["PFADD k a"], "PFADD k b"),
        (&["RPUSH k a b"], "LMOVE k k LEFT RIGHT"),
        (&["SADD k 1 2"], "SREM k 2"),
        (&["ZADD k 1 a"], "ZADD k 2 a"),
        (&["HSET k a 1 b 2"], "HSET k a 2 b 1"),
        (&["HSET k a 1"], "HPEXPIREAT k 9999999999999 FIELDS 1 a"),
        (&stream, "XDEL k 1"),
        (&stream, "XSETID k 9"),
        (&stream, "XGROUP SETID k g 1"),
        (&stream, "XGROUP DESTROY k g"),
        (&delivered, "XACK k g 1"),
        (&delivered, "XCLAIM k g b 0 1 JUSTID"),
        (&delivered, "XCLAIM k g a 0 1 RETRYCOUNT 7"),
        (&["SET k 1"], "MOVE k 1"),
    ];
    for (setup, corruption) in cases {
        run(&mut d, 0, &[&["FLUSHALL"], setup].concat());
        assert_eq!(compare(&mut d, 0), None, "{setup:?}");
        run(&mut d, 1, &[&format!("DEBUG LOCAL-WRITE {corruption}")]);
        let keys = compare(&mut d, 0);
        assert!(
            keys.as_ref().is_some_and(|keys| keys.starts_with(r#""k""#)),
            "{corruption}: {keys:?}"
        );
    }
    run(&mut d, 0, &["FLUSHALL"]);
    let library = b"#!lua name=shop\nredis.register_function('f', function() return 1 end)";
    assert_eq!(d.ask_words(0, &[b"DEBUG", b"REPLICATE", b"FUNCTION", b"LOAD", library]), "OK");
    assert_eq!(compare(&mut d, 0).as_deref(), Some(r#"library "shop""#));
}

#[test]
fn copies_that_only_store_their_data_differently_are_equal() {
    let mut d = shard(volatile);
    let limits = "hash-max-listpack-entries 0 zset-max-listpack-entries 0 set-max-intset-entries 0 \
                  set-max-listpack-entries 0 list-max-listpack-size 1 hll-sparse-max-bytes 0 \
                  stream-node-max-entries 1";
    run(&mut d, 1, &[&format!("CONFIG SET {limits}")]);
    let commands = [
        "HSET hash a 1 b 2 c 3",
        "HPEXPIRE hash 1 FIELDS 1 a",
        "HEXPIRE hash 1000 FIELDS 1 b",
        "ZADD zset -0 a 0 b 1.5 c inf d",
        "SADD set 3 1 2",
        "SPOP set",
        "RPUSH list 1 a 007",
        "PFADD estimator a b c",
        "SET expired 1 PX 1",
        "INCRBYFLOAT float 0.1",
        "SETRANGE paged 50000 a",
        "XADD log 1 f v",
        "XADD log 2 f v",
        "XADD log 3 f v",
        "XADD log MAXLEN ~ 2 * f v",
        "XGROUP CREATE log g 0",
        "XREADGROUP GROUP g a COUNT 3 STREAMS log >",
        "XREADGROUP GROUP g a STREAMS log 0",
        "XREADGROUP GROUP g b NOACK STREAMS log >",
        "XREADGROUP GROUP g idle STREAMS log >",
        "XCLAIM log g nobody 100000 1",
        "XCLAIM log g b 0 1 LASTID 99999999999999",
        "XDEL log 2",
        "XREADGROUP GROUP g a STREAMS log 0",
        "XAUTOCLAIM log g c 0 0",
        "XGROUP DELCONSUMER log g a",
    ];
    assert_eq!(d.ask(0, "DEBUG SET-ACTIVE-EXPIRE 0"), "OK");
    for command in commands {
        run(&mut d, 0, &[command]);
        assert_eq!(compare(&mut d, 0), None, "{command}");
    }
    assert_eq!(d.ask(1, "PFCOUNT estimator"), ":3");
    assert_eq!(compare(&mut d, 0), None);
    d.world.remove_file(d.hosts[1], "dump.rdb");
    d.restart(1);
    d.wait(0, "sync_full", "2");
    d.wait(0, "lossless", "ok");
    assert_eq!(compare(&mut d, 0), None);
}

#[test]
fn a_difference_is_found_in_a_late_range_while_keys_change_expire_and_are_evicted() {
    let mut d = shard(volatile);
    let fill = "for i = 1, 20000 do redis.call('set', i, i, 'px', 200 + i % 3000) end";
    assert_eq!(d.ask_words(0, &[b"EVAL", fill.as_bytes(), b"0"]), "(null)");
    let limit = d.count(0, "used_memory");
    run(&mut d, 0, &[&format!("CONFIG SET maxmemory-policy volatile-random maxmemory {limit}")]);
    let mut number = 0;
    d.chatter(0, move || {
        number += 1;
        crate::deployment::line(&format!("SET new:{number} {} EX 100", "x".repeat(2000)))
    });
    assert_eq!(compare(&mut d, 0), None);
    run(&mut d, 1, &["SELECT 9", "DEBUG LOCAL-WRITE SET last 1"]);
    assert_eq!(compare(&mut d, 0).as_deref(), Some(r#"db9 "last""#));
    assert!(d.count(0, "expired_keys") > 0);
}

#[test]
fn the_schedule_survives_a_failover_and_only_a_primary_compares() {
    let mut d = with_two_replicas();
    assert_error(&mut d, 1, "LOSSLESS COMPARE", "Only the primary");
    assert_eq!(compare(&mut d, 0), None);
    for server in [0, 1, 5] {
        run(&mut d, server, &["CONFIG SET deployment-compare-interval 20"]);
    }
    d.world.run_for(Span::secs(15));
    assert_eq!(d.ask(0, "FAILOVER TO 10.0.0.2 6379"), "OK");
    assert_serves(&mut d, 1, "GET old", "1");
    assert_eq!(d.count(1, "lossless_comparisons"), 1);
    d.world.run_for(Span::secs(7));
    assert_eq!([0, 1, 5].map(|server| d.count(server, "lossless_comparisons")), [2; 3]);
}

#[test]
fn a_silent_replica_proves_nothing() {
    let mut d = Deployment::replica_set();
    // The replica stays in sync, because the primary needs it.
    run(&mut d, 0, &["CONFIG SET min-replicas-to-write 2 repl-timeout 60"]);
    run(&mut d, 2, &["CLIENT PAUSE 30000 WRITE"]);
    assert_eq!(d.ask(0, "LOSSLESS COMPARE"), ":0");
    d.world.run_for(Span::secs(15));
    assert_eq!(d.info(0, "lossless_compare_waits_for"), "10.0.0.3:6379");
    assert_eq!(d.count(0, "lossless_comparisons"), 0);
    d.world.run_for(Span::secs(40));
    assert_eq!((d.count(0, "lossless_comparisons"), d.count(0, "lossless_differences")), (1, 0));
}

#[test]
fn a_primary_is_not_replaced_for_the_local_writes_of_its_scripts() {
    let mut d = with_two_replicas();
    run(&mut d, 0, &["EVAL redis.set_repl(redis.REPL_NONE)redis.call('set','local',1) 0"]);
    assert_eq!(compare(&mut d, 0).as_deref(), Some(r#""local""#));
    d.world.run_for(Span::secs(10));
    assert_eq!((d.info(0, "role"), d.ask(0, "GET local")), ("master".into(), "1".into()));
}

/// Empties the settings files of these servers and restarts them together.
fn lose_hash_seed(d: &mut Deployment, servers: &[usize]) {
    for server in servers {
        d.world.kill(d.machines[*server]);
        d.world.write_file(d.hosts[*server], "settings-6379.conf", b"");
    }
    for server in servers {
        d.start_again(*server);
    }
    d.world.run_for(Span::secs(10));
    for server in servers {
        d.wait(*server, "deployment_hash_seed", "own");
    }
}

fn fill(d: &mut Deployment) {
    let script = b"for i = 1, 20000 do redis.call('SET', 'key:' .. i, i) end";
    assert_eq!(d.ask_words(0, &[b"EVAL", script, b"0"]), "(null)");
}

#[test]
fn replicas_without_the_hash_seed_resync_one_at_a_time_and_are_compared() {
    let mut d = Deployment::replica_set();
    fill(&mut d);
    lose_hash_seed(&mut d, &[1, 2]);
    d.wait(0, "lossless_copies", "3");
    let full_syncs = d.count(0, "sync_full");
    assert_eq!(d.ask(0, "LOSSLESS COMPARE"), ":0");
    for _ in 0..6000 {
        d.world.run_for(Span::millis(10));
        assert!(d.count(0, "lossless_copies") >= 2, "{}", d.tail());
    }
    for server in [1, 2] {
        assert_eq!(d.info(server, "deployment_hash_seed"), "shared", "{}", d.tail());
        assert_eq!(d.logged(server, "because this replica has loaded its keys without"), 1);
    }
    assert_eq!((d.count(0, "lossless_comparisons"), d.count(0, "lossless_differences")), (1, 0));
    assert_eq!((d.count(0, "sync_full"), d.count(0, "lossless_copies")), (full_syncs + 2, 3));
}

#[test]
fn a_primary_without_the_hash_seed_hands_over_and_then_resyncs() {
    let mut d = Deployment::replica_set();
    fill(&mut d);
    lose_hash_seed(&mut d, &[2]);
    run(&mut d, 1, &["CONFIG SET replica-priority 0"]);
    d.restart_after(0, Span::secs(5));
    d.wait(2, "lossless_copies", "3");
    run(&mut d, 1, &["CONFIG SET replica-priority 100"]);
    run(&mut d, 2, &["LOSSLESS COMPARE"]);
    d.world.run_for(Span::secs(20));
    let primary = (0..2).find(|server| d.info(*server, "role") == "master").unwrap();
    assert_eq!(compare(&mut d, primary), None);
    d.wait(2, "deployment_hash_seed", "shared");
    d.wait(primary, "lossless_copies", "3");
    assert_eq!(d.ask(2, "GET key:20000"), "20000");
}

#[test]
fn no_copy_resyncs_for_its_hash_seed_if_one_copy_would_remain() {
    let mut d = Deployment::replica_set();
    fill(&mut d);
    lose_hash_seed(&mut d, &[2]);
    d.world.kill(d.machines[1]);
    d.wait(0, "lossless_copies", "2");
    let full_syncs = d.count(0, "sync_full");
    run(&mut d, 0, &["LOSSLESS COMPARE"]);
    d.world.run_for(Span::secs(30));
    assert_eq!(d.info(0, "lossless_compare_waits_for"), "10.0.0.3:6379");
    assert_eq!((d.count(0, "sync_full"), d.count(0, "lossless_comparisons")), (full_syncs, 0));
}

#[test]
fn a_resync_that_keeps_the_hash_seed_is_not_repeated() {
    let mut d = Deployment::replica_set();
    fill(&mut d);
    lose_hash_seed(&mut d, &[2]);
    run(&mut d, 2, &["CONFIG SET repl-diskless-load swapdb"]);
    let full_syncs = d.count(0, "sync_full");
    run(&mut d, 0, &["LOSSLESS COMPARE"]);
    d.world.run_for(Span::secs(60));
    assert_eq!(d.info(0, "lossless_compare_waits_for"), "10.0.0.3:6379");
    assert_eq!(d.count(0, "sync_full"), full_syncs + 1);
}
