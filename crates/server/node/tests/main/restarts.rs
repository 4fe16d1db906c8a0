//! Restarts and shutdowns: the replication ID and offset survive in the RDB's auxiliary fields.

use crate::deployment::{Client, Deployment, line, say, show, with_replica};
use crate::replication::writer;
use config::Config;
use machine::Span;
use wire::value::Value;

/// Configures server 1 as a replica of server 0.
fn second_follows(config: &mut Config) {
    with_replica(config);
    config.repl_backlog_size = 4 << 20;
}

#[test]
fn a_restarted_replica_resyncs_partially_from_its_rdb() {
    for seed in 0..6 {
        let mut d = Deployment::with(seed, 3, second_follows);
        d.chatter(0, writer(seed));
        d.wait(1, "master_link_status", "up");
        d.attach(2, 1);
        d.world.run_for(Span::secs(1));
        assert_eq!(d.ask(1, "SAVE"), "OK");
        d.world.run_for(Span::millis(300));
        let id = d.info(0, "master_replid");
        d.restart(1);
        assert_eq!(d.info(1, "master_replid"), id);
        d.wait(1, "master_link_status", "up");
        d.world.run_for(Span::millis(500));
        d.hush();
        d.assert_equal(1, 0);
        d.assert_equal(2, 1);
        assert_eq!(d.count(0, "sync_full"), 1);
        assert_eq!(d.count(0, "sync_partial_ok"), 1);
    }
}

#[test]
fn replicaof_after_a_restart_resyncs_partially_from_the_rdb() {
    let mut d = Deployment::chain(1, 2);
    d.ask(0, "SET a 1");
    d.assert_equal(1, 0);
    assert_eq!(d.ask(1, "SAVE"), "OK");
    d.restart(1);
    d.ask(0, "SET b 1");
    d.attach(1, 0);
    d.assert_equal(1, 0);
    assert_eq!(d.count(0, "sync_full"), 1);
    assert_eq!(d.count(0, "sync_partial_ok"), 1);
    // A local write rules out a partial resync.
    assert_eq!(d.ask(1, "SAVE"), "OK");
    d.restart(1);
    d.ask(1, "SET own 1");
    let padding = "p".repeat(500);
    d.ask(0, &format!("SET padding {padding}"));
    d.attach(1, 0);
    d.assert_equal(1, 0);
    assert_eq!(d.count(0, "sync_full"), 2);
}

#[test]
fn a_restarted_primary_accepts_partial_resyncs_up_to_its_rdb_offset() {
    for seed in 0..6 {
        let mut d = Deployment::new(seed, 3);
        d.chatter(0, writer(seed));
        d.attach(1, 0);
        d.attach(2, 1);
        d.world.run_for(Span::secs(1));
        d.hush();
        d.ask(0, "CONFIG SET repl-ping-replica-period 3600");
        d.assert_equal(1, 0);
        let old = d.info(0, "master_replid");
        let offset = d.count(0, "master_repl_offset");
        assert_eq!(d.ask(0, "SAVE"), "OK");
        d.restart(0);
        // Keys that expired meanwhile are deleted on the replicas.
        d.wait(1, "master_link_status", "up");
        assert_eq!(d.info(0, "master_replid2"), old);
        assert_eq!(d.count(0, "second_repl_offset"), offset + 1);
        assert_ne!(d.info(0, "master_replid"), old);
        d.chatter(0, writer(seed + 100));
        d.world.run_for(Span::secs(1));
        d.hush();
        d.assert_equal(1, 0);
        d.assert_equal(2, 1);
        assert_eq!(d.count(0, "sync_full"), 0);
        assert_eq!(d.count(0, "sync_partial_ok"), 1);
        assert_eq!(d.logged(1, "Connection with replica 10.0.0.3:6379 lost"), 1, "{}", d.tail());
    }
}

#[test]
fn keys_that_expired_while_the_primary_was_down_go_from_its_replicas() {
    let mut d = Deployment::chain(3, 2);
    d.ask_all(0, &["SELECT 2", "SET gone 1 PX 1500", "SET stays 1"]);
    assert_eq!(d.ask(0, "WAIT 1 1000"), ":1");
    assert_eq!(d.ask(0, "SAVE"), "OK");
    d.world.kill(d.machines[0]);
    d.world.run_for(Span::secs(3));
    d.ask(1, "SELECT 2");
    assert_eq!(d.ask(1, "DBSIZE"), ":2");
    d.restart(0);
    d.wait(1, "master_link_status", "up");
    d.ask(1, "SELECT 2");
    assert_eq!(d.ask(1, "DBSIZE"), ":1");
    d.assert_equal(1, 0);
    assert_eq!(d.count(0, "sync_full"), 0);
    assert_eq!(d.info(0, "rdb_last_load_keys_expired"), "1");
}

#[test]
fn a_primary_with_a_stale_rdb_is_refused_even_at_a_higher_offset() {
    let mut d = Deployment::chain(4, 2);
    d.ask(0, "SET a 1");
    assert_eq!(d.ask(0, "SAVE"), "OK");
    d.ask(0, "SET acknowledged 1");
    assert_eq!(d.ask(0, "WAIT 1 1000"), ":1");
    d.world.cut(d.hosts[0], d.hosts[1]);
    d.restart(0);
    d.world.heal_all();
    d.chatter(0, writer(4));
    d.wait(1, "master_refused", "behind");
    d.world.run_for(Span::secs(20));
    d.hush();
    assert!(d.count(0, "master_repl_offset") > d.count(1, "master_repl_offset"));
    assert_eq!(d.ask(1, "GET acknowledged"), "1");
    assert_eq!(d.info(1, "master_link_status"), "down");
    // An explicit REPLICAOF accepts the primary.
    d.attach(1, 0);
    assert_eq!(d.ask(1, "GET acknowledged"), "(null)");
    d.assert_equal(1, 0);
    assert_eq!(d.info(1, "master_refused"), "");
}

#[test]
fn a_primary_that_lost_nothing_is_accepted_after_its_backlog_expired() {
    let mut d = Deployment::pair(12, |config| config.repl.backlog_ttl = 1);
    d.ask(0, "SET a 1");
    d.assert_equal(1, 0);
    d.world.cut(d.hosts[0], d.hosts[1]);
    d.wait(0, "repl_backlog_active", "0");
    assert_eq!(d.ask(0, "SAVE"), "OK");
    d.restart(0);
    d.world.heal_all();
    d.assert_equal(1, 0);
    assert_eq!(d.logged(1, "behind ours"), 0);
}

#[test]
fn reused_offsets_do_not_allow_a_partial_resync() {
    let mut d = Deployment::pair(11, |config| config.repl_timeout = 3600);
    d.ask(0, "SET a 1");
    assert_eq!(d.ask(0, "SAVE"), "OK");
    d.ask(0, "SET lost 1");
    assert_eq!(d.ask(0, "WAIT 1 1000"), ":1");
    d.world.cut(d.hosts[0], d.hosts[1]);
    d.restart(0);
    // The primary passes its old offset, with different writes.
    d.ask(0, &format!("SET b {}", "b".repeat(200)));
    d.world.reset(d.hosts[0], d.hosts[1]);
    d.world.heal_all();
    d.ask(0, &format!("SET c {}", "c".repeat(200)));
    d.wait(1, "master_refused", "behind");
    assert_eq!(d.ask(1, "GET lost"), "1");
    d.attach(1, 0);
    d.assert_equal(1, 0);
    assert_eq!(d.ask(1, "GET lost"), "(null)");
    assert_eq!(d.count(0, "sync_partial_ok"), 0);
}

#[test]
fn heartbeats_after_the_last_save_are_no_loss() {
    let mut d = Deployment::chain(5, 2);
    d.ask(0, "SET a 1");
    assert_eq!(d.ask(0, "WAIT 1 1000"), ":1");
    assert_eq!(d.ask(0, "SAVE"), "OK");
    let saved = d.count(0, "master_repl_offset");
    d.world.run_for(Span::secs(5));
    assert!(d.count(1, "master_repl_offset") > saved);
    d.restart(0);
    d.assert_equal(1, 0);
    assert_eq!(d.logged(1, "behind ours"), 0);
}

#[test]
fn an_empty_primary_does_not_wipe_its_replica_when_both_restart() {
    let mut d = Deployment::with(6, 2, second_follows);
    d.ask(0, "SET kept 1");
    d.wait(1, "master_link_status", "up");
    assert_eq!(d.ask(1, "GET kept"), "1");
    assert_eq!(d.ask(1, "SAVE"), "OK");
    d.world.kill(d.machines[0]);
    d.world.kill(d.machines[1]);
    d.world.run_for(Span::secs(1));
    d.world.cut(d.hosts[0], d.hosts[1]);
    d.world.restart(d.machines[0]);
    d.restart(1);
    // The primary's recovery times out without reaching the replica.
    d.world.run_for(Span::secs(4));
    d.world.heal_all();
    d.wait(1, "master_refused", "empty");
    assert_eq!(d.ask(1, "GET kept"), "1");
}

#[test]
fn the_backlog_is_freed_after_repl_backlog_ttl() {
    let mut d = Deployment::pair(7, |config| config.repl.backlog_ttl = 5);
    d.ask(0, "SET a 1");
    d.assert_equal(1, 0);
    let old = d.info(0, "master_replid");
    d.world.cut(d.hosts[0], d.hosts[1]);
    d.wait(0, "connected_slaves", "0");
    d.world.run_for(Span::secs(4));
    assert_eq!(d.info(0, "repl_backlog_active"), "1");
    d.world.run_for(Span::secs(2));
    assert_eq!(d.info(0, "repl_backlog_active"), "0");
    // Writes no longer advance the offset, so the old replication ID must not allow a partial
    // resync.
    assert_ne!(d.info(0, "master_replid"), old);
    d.ask(0, "SET b 1");
    d.world.heal_all();
    d.assert_equal(1, 0);
    assert_eq!(d.count(0, "sync_partial_err"), 1);
    assert_eq!(d.count(0, "sync_full"), 2);
}

#[test]
fn a_primary_without_enough_replicas_refuses_writes() {
    let mut d = Deployment::with(8, 3, |config| {
        config.repl.min_replicas = 2;
        config.repl.max_lag = 2;
        config.repl_timeout = 3600;
    });
    const REFUSED: &str = "-NOREPLICAS Not enough good replicas to write.";
    assert_eq!(d.ask(0, "SET a 1"), REFUSED);
    d.attach(1, 0);
    assert_eq!(d.ask(0, "SET a 1"), REFUSED);
    d.attach(2, 0);
    d.world.run_for(Span::millis(200));
    assert_eq!(d.info(0, "min_slaves_good_slaves"), "2");
    assert_eq!(d.ask(0, "SET a 1"), "OK");
    assert_eq!(d.ask(1, "SET a 1"), "-READONLY You can't write against a read only replica.");
    d.world.cut(d.hosts[0], d.hosts[2]);
    d.world.run_for(Span::secs(2));
    assert_eq!(d.ask(0, "SET a 2"), "OK");
    d.world.run_for(Span::millis(1500));
    assert_eq!(d.ask(0, "SET a 3"), REFUSED);
    assert_eq!(d.ask(0, "GET a"), "2");
    d.ask(0, "MULTI");
    assert_eq!(d.ask(0, "SET a 4"), REFUSED);
    assert!(d.ask(0, "EXEC").starts_with("-EXECABORT"));
    assert_eq!(d.ask(0, "CONFIG SET min-replicas-max-lag 0"), "OK");
    assert_eq!(d.ask(0, "SET a 5"), "OK");
}

#[test]
fn a_primary_that_is_shut_down_loses_nothing_that_it_acknowledged() {
    for seed in 0..6 {
        let mut d = Deployment::chain(seed, 2);
        d.chatter(0, writer(seed));
        d.world.run_for(Span::millis(700 + seed * 3));
        d.send(0, line("SHUTDOWN SAVE"));
        d.world.run_for(Span::secs(1));
        d.hush();
        assert_eq!(d.logged(0, "bye bye"), 1);
        d.restart(0);
        d.assert_equal(1, 0);
        assert_eq!(d.count(0, "sync_full"), 0, "{}", d.tail());
        assert_eq!(d.count(0, "sync_partial_ok"), 1);
    }
}

/// Advances time until the server has exited. Returns the elapsed tenths of a second.
fn ended(d: &mut Deployment) -> u64 {
    let began = d.world.time();
    while d.logged(0, "bye bye") == 0 {
        d.world.run_for(Span::millis(10));
        assert!(d.world.time() - began < 20_000_000_000, "{}", d.tail());
    }
    (d.world.time() - began) / 100_000_000
}

/// A replica that has stopped, and a SHUTDOWN of its primary, with the client that asked for it.
fn leaving() -> (Deployment, Client) {
    let mut d = Deployment::pair(9, |config| {
        config.repl_timeout = 60;
        config.process.shutdown_timeout = 5;
    });
    d.world.pause(d.machines[1]);
    d.ask(0, "SET k 1");
    let desk = d.send(0, line("SHUTDOWN NOSAVE"));
    d.world.run_for(Span::secs(1));
    assert_eq!(d.logged(0, "Waiting for replicas before shutting down"), 1);
    (d, desk)
}

#[test]
fn shutdown_waits_for_replicas_to_catch_up() {
    let (mut d, _) = leaving();
    d.world.resume(d.machines[1]);
    assert!(ended(&mut d) <= 1);
    assert_eq!(d.ask(1, "GET k"), "1");
    assert_eq!(d.logged(0, "1 of 1 replicas are in sync"), 1);
}

#[test]
fn shutdown_waits_for_replicas_at_most_shutdown_timeout() {
    let (mut d, _) = leaving();
    let took = ended(&mut d);
    assert!((38..=41).contains(&took), "{took}");
    assert_eq!(d.logged(0, "0 of 1 replicas are in sync"), 1);
}

#[test]
fn shutdown_abort_resumes_writes() {
    let (mut d, desk) = leaving();
    d.send(0, line("SET late 1"));
    d.world.run_for(Span::secs(1));
    assert_eq!(d.ask(0, "GET late"), "(null)");
    // A BGSAVE that finishes meanwhile does not complete the shutdown.
    assert_eq!(d.ask(0, "BGSAVE"), "Background saving started");
    d.world.run_for(Span::secs(1));
    assert_eq!(d.logged(0, "Background saving terminated with success"), 1);
    assert!(desk.borrow().replies.is_empty());
    assert_eq!(d.ask(0, "SHUTDOWN ABORT"), "OK");
    d.world.run_for(Span::millis(200));
    let reply = desk.borrow_mut().replies.pop_front();
    assert!(matches!(reply, Some(Value::Error(text)) if text.ends_with(b"Check logs.")));
    assert_eq!(d.ask(0, "GET late"), "1");
    d.world.resume(d.machines[1]);
    d.assert_equal(1, 0);
}

/// Restarts server 0 with a slow disk, and returns the reply to the first request.
fn first_reply(d: &mut Deployment, slowdown: u64) -> String {
    d.wait(0, "loading", "0");
    d.shut_down(0, "SHUTDOWN SAVE");
    d.world.slow_disk(d.hosts[0], slowdown);
    d.world.restart(d.machines[0]);
    let client = d.client(0);
    assert!(d.world.run_until(Span::secs(1), |_| client.borrow().connected));
    say(&client, "GET a");
    assert!(d.world.run_until(Span::secs(10), |_| !client.borrow().replies.is_empty()));
    show(&client.borrow().replies[0])
}

#[test]
fn clients_wait_for_a_small_load_and_are_rejected_during_a_large_or_stuck_one() {
    let settings: [fn(&mut Config); 2] = [|_| {}, |config| config.aof.on = true];
    for adjust in settings {
        let mut d = Deployment::with(1, 1, adjust);
        assert_eq!((d.ask(0, "SET a 1"), first_reply(&mut d, 100)), ("OK".into(), "1".into()));

        let mut d = Deployment::with(1, 1, adjust);
        assert!(first_reply(&mut d, 1_000_000).starts_with("-LOADING"));

        let mut d = Deployment::with(1, 1, adjust);
        assert_eq!(d.ask(0, "CONFIG SET rdbcompression no"), "OK");
        assert_eq!(d.ask(0, &format!("SET a {}", "v".repeat(3 << 20))), "OK");
        assert!(first_reply(&mut d, 100).starts_with("-LOADING"));
    }
}
