//! What waits for a commit, and for how long.

use super::{
    WITNESSES, assert_error, cut, durable, prevent_failover, replies, send, shard, volatile,
};
use crate::deployment::{line, request};
use machine::Span;

#[test]
fn nothing_reveals_a_write_before_the_replica_has_it() {
    let mut d = shard(volatile);
    assert_eq!(d.ask(0, "CONFIG SET notify-keyspace-events KA min-replicas-to-write 1"), "OK");
    let subscriber = send(&mut d, 0, &["SUBSCRIBE __keyspace@0__:list"]);
    let blocked = send(&mut d, 0, &["BLPOP queue 0"]);
    let watcher = send(&mut d, 0, &["WATCH list", "MULTI"]);
    for client in &[&subscriber, &watcher] {
        client.borrow_mut().replies.clear();
    }
    d.world.pause(d.machines[1]);
    let writer = send(&mut d, 0, &["RPUSH list a", "RPUSH queue b"]);
    watcher.borrow_mut().outgoing.push_back(line("EXEC"));
    let readers =
        ["LLEN list", "DBSIZE", "EXISTS old list", "EVAL return(redis.call('llen','list')) 0"]
            .map(|command| send(&mut d, 0, &[command]));
    let clients: Vec<_> =
        [&writer, &subscriber, &blocked, &watcher].into_iter().chain(&readers).collect();
    assert!(clients.iter().all(|client| replies(client).is_empty()));
    assert_eq!(d.ask(0, "PING"), "PONG");
    d.world.resume(d.machines[1]);
    d.world.run_for(Span::millis(100));
    let all: Vec<String> = clients.iter().map(|client| replies(client).join(",")).collect();
    let notification = "message __keyspace@0__:list rpush";
    assert_eq!(all, [":1,:1", notification, "queue b", "(null)", ":1", ":2", ":2", ":1"]);
}

#[test]
fn a_long_read_waits_for_the_commit_of_what_it_shows() {
    let mut d = shard(volatile);
    crate::long_reads::fill(&mut d);
    d.world.pause(d.machines[1]);
    send(&mut d, 0, &["SADD s new"]);
    let reader = send(&mut d, 0, &["SINTERCARD 2 s s"]);
    assert!(replies(&reader).is_empty());
    d.world.resume(d.machines[1]);
    d.world.run_for(Span::millis(100));
    assert_eq!((replies(&reader), d.count(0, "long_reads")), (vec![":25001".into()], 1));
}

#[test]
fn a_long_script_delays_neither_the_manager_nor_a_new_client() {
    let mut d = shard(durable);
    d.ask(0, "CONFIG SET busy-reply-threshold 100");
    d.send(0, request(&[b"EVAL", b"redis.call('incr', 'old') while true do end", b"0"]));
    crate::script_limit::pass(&mut d, 6000);
    let client = d.send(0, ["GET old", "INCR other"].map(line).concat());
    crate::script_limit::pass(&mut d, 200);
    let [held, other] = <[String; 2]>::try_from(replies(&client)).unwrap();
    assert!(held.starts_with("-BUSY ") && other == ":1", "{held} {other}");
    assert_eq!((0..5).map(|server| d.logged(server, "replies: BUSY")).sum::<usize>(), 0);
}

#[test]
fn a_read_of_a_committed_key_does_not_wait() {
    let mut d = shard(volatile);
    d.world.pause(d.machines[1]);
    let writer = send(&mut d, 0, &["SET new 1"]);
    assert_eq!(replies(&send(&mut d, 0, &["GET old"])), ["1"]);
    assert!(replies(&writer).is_empty());
}

#[test]
fn a_hung_replica_is_removed_after_a_second_and_joins_again() {
    let mut d = shard(volatile);
    d.world.pause(d.machines[1]);
    let writer = send(&mut d, 0, &["SET new 1"]);
    d.world.run_for(Span::millis(700));
    assert!(replies(&writer).is_empty());
    d.world.run_for(Span::millis(400));
    assert_eq!(replies(&writer), ["OK"]);
    assert_eq!(d.info(0, "lossless"), "degraded");
    d.world.resume(d.machines[1]);
    d.wait(0, "lossless", "ok");
    assert_eq!(d.count(0, "sync_full"), 1);
}

#[test]
fn a_dead_replica_delays_no_write_for_long() {
    let mut d = shard(volatile);
    d.world.kill(d.machines[1]);
    assert_eq!(replies(&send(&mut d, 0, &["SET new 1"])), ["OK"]);
}

#[test]
fn with_a_minimum_a_write_waits_until_the_timeout_and_its_key_cannot_be_read() {
    let mut d = shard(volatile);
    assert_eq!(d.ask(0, "CONFIG SET min-replicas-to-write 1"), "OK");
    d.world.pause(d.machines[1]);
    let writer = send(&mut d, 0, &["SET new 1"]);
    d.world.run_for(Span::millis(2500));
    assert_eq!((d.info(0, "lossless"), d.count(0, "lossless_copies")), ("blocked".into(), 2));
    assert_error(&mut d, 0, "SET other 1", "NOREPLICAS");
    assert_error(&mut d, 0, "GET new", "min-replicas-to-write is 1");
    assert_eq!(d.ask(0, "GET old"), "1");
    assert_eq!(writer.borrow().connections, 1);
    d.world.run_for(Span::secs(4));
    assert!(replies(&writer).is_empty() && writer.borrow().connections > 1);
}

#[test]
fn held_replies_have_a_memory_bound() {
    let mut d = shard(volatile);
    assert_eq!(d.ask(0, "CONFIG SET min-replicas-to-write 1"), "OK");
    d.try_ask(0, request(&[b"SET", b"large", &[7; 1 << 20]])).expect("a reply");
    d.world.pause(d.machines[1]);
    let client = send(&mut d, 0, &["SET new 1"]);
    for _ in 0..60 {
        client.borrow_mut().outgoing.push_back(line("GET large"));
        d.world.run_for(Span::millis(10));
    }
    assert!(d.info(0, "cmdstat_get").starts_with("calls=33,"), "{}", d.info(0, "cmdstat_get"));
    d.world.resume(d.machines[1]);
    assert!(d.world.run_until(Span::secs(20), |_| client.borrow().replies.len() == 61));
}

#[test]
fn without_a_witness_majority_commands_wait_and_are_then_rejected() {
    let mut d = shard(volatile);
    prevent_failover(&mut d);
    cut(&mut d, 0, &WITNESSES[..1]);
    d.world.run_for(Span::secs(3));
    assert_eq!((d.ask(0, "GET old"), d.count(0, "lossless_witnesses_reachable")), ("1".into(), 2));
    cut(&mut d, 0, &WITNESSES);
    d.world.run_for(Span::secs(1));
    let early = send(&mut d, 0, &["GET old"]);
    assert!(replies(&early).is_empty());
    d.world.run_for(Span::secs(2));
    assert!(replies(&early)[0].starts_with("-MASTERDOWN Lossless mode: No majority"));
    assert_error(&mut d, 0, "SET new 1", "MASTERDOWN");
    assert!(d.logged(0, "Lossless mode has stopped writes") > 0);
    d.world.heal_all();
    d.wait(0, "lossless", "ok");
    assert_eq!(d.ask(0, "MGET old new"), "1 (null)");
}

#[test]
fn a_slow_command_and_a_paused_witness_fail_no_request() {
    let mut d = shard(|config| {
        volatile(config);
    });
    // These servers have no lease keeper.
    prevent_failover(&mut d);
    for witness in WITNESSES {
        assert_eq!(d.ask(witness, "CLIENT PAUSE 20000 ALL"), "OK");
    }
    let client = send(&mut d, 0, &["GET old", "DEBUG SLEEP 4", "INCR old"]);
    let other = send(&mut d, 0, &["GET old"]);
    d.world.run_for(Span::secs(5));
    assert_eq!(replies(&client), ["1", "OK", ":2"]);
    assert_eq!((replies(&other), d.info(0, "lossless")), (vec!["2".into()], "ok".into()));
}

#[test]
fn a_message_waits_only_for_the_writes_of_its_publisher() {
    let mut d = shard(volatile);
    let subscribers =
        ["a", "b", "c", "d"].map(|channel| send(&mut d, 0, &[&format!("SUBSCRIBE {channel}")]));
    let received = || subscribers.each_ref().map(|client| replies(client).len() - 1);
    d.world.pause(d.machines[1]);
    send(&mut d, 0, &["MULTI", "PUBLISH a 1", "SET new 1", "EXEC"]);
    send(&mut d, 0, &["SET new 2", "PUBLISH b 1"]);
    send(&mut d, 0, &["EVAL redis.call('publish','c',1);redis.call('set','new',3) 0"]);
    send(&mut d, 0, &["PUBLISH d 1"]);
    assert_eq!(received(), [0, 0, 0, 1]);
    d.world.resume(d.machines[1]);
    d.world.run_for(Span::millis(100));
    assert_eq!(received(), [1; 4]);
}

#[test]
fn an_uncommitted_library_is_not_revealed() {
    let mut d = shard(volatile);
    d.world.pause(d.machines[1]);
    let code = b"#!lua name=l\nredis.register_function('f', function() return 7 end)";
    let loader = send(&mut d, 0, &[]);
    loader.borrow_mut().outgoing.push_back(request(&[b"FUNCTION", b"LOAD", code]));
    d.world.run_for(Span::millis(100));
    let clients =
        ["FUNCTION LIST", "FUNCTION DUMP", "FCALL f 0"].map(|command| send(&mut d, 0, &[command]));
    assert!(clients.iter().all(|client| replies(client).is_empty()));
    d.world.resume(d.machines[1]);
    d.world.run_for(Span::millis(100));
    assert_eq!(replies(&clients[2]), [":7"]);
}

#[test]
fn a_replaced_primary_confirms_no_watch() {
    let mut d = shard(volatile);
    let watcher = send(&mut d, 0, &["WATCH old", "MULTI"]);
    cut(&mut d, 0, &[1, 2, 3, 4]);
    assert_eq!([d.ask(1, "REPLICAOF NO ONE"), d.ask(1, "INCR old")], ["OK", ":2"]);
    watcher.borrow_mut().outgoing.push_back(line("EXEC"));
    d.world.run_for(Span::secs(3));
    assert!(replies(&watcher)[2].contains("MASTERDOWN"), "{:?}", replies(&watcher));
}

#[test]
fn a_demoted_primary_confirms_no_watch_although_it_lags() {
    let mut d = shard(volatile);
    let watcher = send(&mut d, 0, &["WATCH old", "MULTI"]);
    assert_eq!(d.ask(0, "FAILOVER"), "OK");
    d.wait(0, "master_link_status", "up");
    cut(&mut d, 0, &[1]);
    assert_eq!(d.ask(1, "INCR old"), ":2");
    watcher.borrow_mut().outgoing.push_back(line("EXEC"));
    d.world.run_for(Span::millis(100));
    // The demotion has closed the connection, and EXEC arrives on a new one.
    assert_eq!(replies(&watcher), ["OK", "OK", "-ERR EXEC without MULTI"]);
}

#[test]
fn a_write_waits_for_one_round_trip_and_one_fsync() {
    const FSYNC_MS: u64 = 40;
    const ONE_WAY_MS: u64 = 10;
    let mut d = shard(durable);
    for (server, other) in [(0, 1), (1, 0)] {
        d.world.delay_fsync(d.hosts[server], Span::millis(FSYNC_MS));
        d.world.link(d.hosts[server], d.hosts[other]).latency = Span::millis(ONE_WAY_MS).0;
    }
    let began = d.world.time();
    for _ in 0..10 {
        assert_eq!(d.ask(0, "SET k v"), "OK");
    }
    let millis_per_write = (d.world.time() - began) / 10 / Span::millis(1).0;
    let least = FSYNC_MS + 2 * ONE_WAY_MS;
    assert!((least..least + ONE_WAY_MS).contains(&millis_per_write), "{millis_per_write} ms");
}
