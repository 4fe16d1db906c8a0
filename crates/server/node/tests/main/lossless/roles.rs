//! Failovers and restarts.

use super::{WITNESSES, assert_error, assert_serves, cut, durable, replies, send, shard};
use super::{prevent_failover, volatile, with_two_replicas};
use crate::deployment::{Deployment, ip, line};
use config::Config;
use machine::{Signal, Span};
use wire::value::Value;

#[test]
fn a_replaced_primary_acknowledges_nothing_and_follows_its_successor() {
    let mut d = shard(volatile);
    cut(&mut d, 0, &[1, 2, 3, 4]);
    let writer = send(&mut d, 0, &["SET lost 1"]);
    assert_eq!(d.ask(1, "REPLICAOF NO ONE"), "OK");
    assert_eq!(d.ask(1, "SET old 2"), "OK");
    assert_error(&mut d, 0, "GET old", "MASTERDOWN");
    d.world.heal_all();
    d.wait(1, "lossless", "ok");
    assert!(replies(&writer).is_empty() && writer.borrow().connections > 1);
    assert_eq!(d.ask(0, "MGET old lost"), "2 (null)");
}

#[test]
fn a_frozen_primary_serves_no_stale_read() {
    let mut d = shard(volatile);
    let reader = send(&mut d, 0, &[]);
    d.world.pause(d.machines[0]);
    assert_eq!(d.ask(1, "REPLICAOF NO ONE"), "OK");
    assert_eq!(d.ask(1, "SET old 2"), "OK");
    reader.borrow_mut().outgoing.push_back(line("GET old"));
    d.world.run_for(Span::millis(50));
    d.world.resume(d.machines[0]);
    d.wait(1, "lossless", "ok");
    assert!(!replies(&reader).contains(&"1".into()));
}

#[test]
fn replicaof_no_one_does_not_replace_a_serving_primary() {
    let mut d = shard(volatile);
    let term = d.info(0, "lossless_term");
    assert_error(&mut d, 1, "REPLICAOF NO ONE", "the shard's primary is serving");
    let transaction = send(&mut d, 1, &["MULTI", "REPLICAOF NO ONE", "EXEC"]);
    assert!(replies(&transaction)[2].contains("the shard's primary is serving"));
    assert_error(&mut d, 1, "FLUSHALL", "READONLY");
    assert_eq!((d.ask(0, "INCR old"), d.info(0, "lossless_term")), (":2".into(), term));
    assert_eq!(d.info(0, "lossless"), "ok");
}

#[test]
fn a_sentinel_replaces_a_serving_primary() {
    let mut d = shard(volatile);
    send(&mut d, 1, &["CLIENT SETNAME sentinel-1-cmd", "MULTI", "REPLICAOF NO ONE", "EXEC"]);
    assert_serves(&mut d, 1, "INCR old", ":2");
}

#[test]
fn the_lease_of_a_killed_primary_is_not_waited_for() {
    let mut d = shard(volatile);
    d.world.kill(d.machines[0]);
    assert_eq!(replies(&send(&mut d, 1, &["REPLICAOF NO ONE", "INCR old"])), ["OK", ":2"]);
}

#[test]
fn an_out_of_sync_replica_is_promoted_only_by_a_takeover() {
    let mut d = shard(volatile);
    cut(&mut d, 0, &[1]);
    assert_eq!(d.ask(0, "SET new 1"), "OK");
    d.world.kill(d.machines[0]);
    assert_error(&mut d, 1, "REPLICAOF NO ONE", "not in the shard's in-sync set");
    d.wait(1, "lossless", "lost");
    assert_eq!(d.info(1, "slave_priority"), "0");
    assert_eq!(d.ask(1, "LOSSLESS TAKEOVER"), "OK");
    assert_eq!(d.ask(1, "MGET old new"), "1 (null)");
}

#[test]
fn a_primary_that_restarts_without_its_data_is_replaced() {
    for loses_files in [false, true] {
        let mut d = shard(volatile);
        d.world.kill(d.machines[0]);
        for file in ["lossless-6379.conf", "replicas-6379.conf"].iter().filter(|_| loses_files) {
            d.world.remove_file(d.hosts[0], file);
        }
        d.restart(0);
        assert_ne!(d.try_ask(0, line("GET old")), Some(Value::Null));
        assert_serves(&mut d, 1, "GET old", "1");
        d.wait(0, "lossless_in_sync", "1");
        assert_eq!([d.info(0, "role"), d.ask(0, "GET old")], ["slave", "1"]);
    }
}

#[test]
fn failover_swaps_the_roles_without_a_resync_and_replicaof_is_refused() {
    let mut d = shard(volatile);
    assert_error(&mut d, 0, &format!("REPLICAOF {} 6379", ip(1)), "send it FAILOVER");
    assert_error(&mut d, 1, &format!("REPLICAOF {} 6379", ip(5)), "send it FAILOVER");
    for (old, new, count) in [(0, 1, ":2"), (1, 0, ":3")] {
        assert_eq!(d.ask(old, "FAILOVER"), "OK");
        assert_serves(&mut d, new, "INCR old", count);
        d.wait(old, "lossless_in_sync", "1");
        d.wait(new, "lossless", "ok");
    }
    assert_eq!([0, 1].map(|server| d.count(server, "sync_full")), [1, 0]);
}

#[test]
fn a_shard_with_appendfsync_always_survives_a_total_power_failure() {
    for survivor in [0, 1] {
        let mut d = shard(durable);
        assert_eq!(d.ask(survivor, "BGREWRITEAOF")[..10], *"Background");
        assert_eq!(d.ask(0, "INCR old"), ":2");
        (0..5).for_each(|server| d.world.crash(d.hosts[server]));
        for server in WITNESSES.into_iter().chain([survivor]) {
            d.world.power_on(d.hosts[server]);
            d.restart(server);
        }
        d.world.run_for(Span::secs(5));
        assert_eq!(d.ask(survivor, "REPLICAOF NO ONE"), "OK");
        if survivor == 0 {
            // The command does nothing on a primary, which waits for the other copy without limit.
            d.world.run_for(Span::secs(300));
            assert_eq!(d.info(survivor, "lossless_uncompared"), "1");
            assert_eq!(d.ask(survivor, "LOSSLESS TAKEOVER"), "OK");
        }
        assert_serves(&mut d, survivor, "GET old", "2");
    }
}

#[test]
fn a_weaker_fsync_policy_gives_up_the_copy_id_across_a_crash() {
    let mut d = shard(durable);
    assert_eq!(d.ask(1, "CONFIG SET appendfsync no"), "OK");
    d.wait(1, "lossless_durable", "0");
    d.world.run_for(Span::millis(100));
    d.world.kill(d.machines[0]);
    d.crash(1);
    assert_error(&mut d, 1, "REPLICAOF NO ONE", "not in the shard's in-sync set");
}

#[test]
fn a_clean_shutdown_keeps_the_copy_id_once() {
    let mut d = shard(volatile);
    let copies = [0, 1].map(|server| d.info(server, "lossless_copy"));
    d.shut_down(0, "SHUTDOWN SAVE");
    d.shut_down(1, "SHUTDOWN SAVE");
    for server in [1, 0] {
        d.restart(server);
    }
    assert_serves(&mut d, 0, "INCR old", ":2");
    assert_eq!([0, 1].map(|server| d.info(server, "lossless_copy")), copies);
    for server in [0, 1] {
        d.world.kill(d.machines[server]);
    }
    for server in [1, 0] {
        d.restart(server);
    }
    d.wait(0, "lossless", "lost");
    assert_error(&mut d, 0, "GET old", "LOSSLESS TAKEOVER");
    assert_eq!(d.ask(0, "LOSSLESS TAKEOVER"), "OK");
    d.wait(0, "lossless", "ok");
}

#[test]
fn the_other_replicas_follow_a_promoted_replica() {
    let mut d = with_two_replicas();
    assert_eq!(d.ask(0, &format!("FAILOVER TO {} 6379", ip(1))), "OK");
    d.wait(5, "master_host", &ip(1).to_string());
    d.wait(1, "lossless_copies", "3");
    d.world.kill(d.machines[1]);
    assert_eq!(d.ask(0, "REPLICAOF NO ONE"), "OK");
    d.wait(5, "master_host", &ip(0).to_string());
    d.wait(0, "lossless", "ok");
}

#[test]
fn failover_does_not_promote_a_replica_that_has_left_the_shard() {
    let mut d = shard(volatile);
    // The manager would admit the replica again.
    assert_eq!(d.ask(0, "CONFIG SET deployment-paused yes"), "OK");
    d.world.run_for(Span::secs(1));
    let forget = send(&mut d, 1, &[]);
    let failover = send(&mut d, 0, &[]);
    forget.borrow_mut().outgoing.push_back(line("LOSSLESS FORGET"));
    failover.borrow_mut().outgoing.push_back(line("FAILOVER"));
    d.world.run_for(Span::secs(3));
    assert_eq!(replies(&failover), ["OK"]);
    assert_eq!(d.info(1, "role"), "slave");
    assert_serves(&mut d, 0, "INCR old", ":2");
}

#[test]
fn a_shard_resumes_from_copied_directories() {
    let mut d = shard(volatile);
    for server in [0, 1] {
        d.shut_down(server, "SHUTDOWN SAVE");
        d.world.copy_directory(d.hosts[server]);
    }
    for server in [1, 0] {
        d.restart(server);
    }
    assert_serves(&mut d, 0, "INCR old", ":2");
}

#[test]
fn a_primary_that_restarts_on_a_full_disk_is_replaced() {
    let with_aof = |config: &mut Config| {
        volatile(config);
        config.aof.on = true;
    };
    let cases: [(fn(&mut Config), _); 3] =
        [(volatile, Some("SHUTDOWN SAVE")), (volatile, None), (with_aof, None)];
    for (adjust, shutdown) in cases {
        let mut d = shard(adjust);
        if let Some(command) = shutdown {
            d.shut_down(0, command);
        }
        d.world.fill_disk(d.hosts[0], true);
        d.restart(0);
        assert_serves(&mut d, 1, "INCR old", ":2");
        d.wait(0, "unsaved_state_files", "lossless");
        // The role does not return to it.
        d.world.run_for(Span::secs(5));
        assert_eq!([d.info(0, "role"), d.ask(1, "INCR old")], ["slave", ":3"]);
    }
}

#[test]
fn a_restore_outlasts_a_crash_until_the_takeover() {
    let mut d = shard(volatile);
    prevent_failover(&mut d);
    assert_eq!(d.ask(0, "SAVE"), "OK");
    let backup = d.world.file(d.hosts[0], "dump.rdb").expect("a dump").to_vec();
    assert_eq!(d.ask(0, "FLUSHALL"), "OK");
    d.shut_down(0, "SHUTDOWN SAVE");
    d.world.write_file(d.hosts[0], "dump.rdb", &backup);
    for _ in 0..2 {
        d.restart(0);
        d.world.run_for(Span::secs(3));
        assert_eq!([d.info(0, "startup_data"), d.info(1, "role")], ["restored", "slave"]);
    }
    assert_eq!([d.ask(0, "LOSSLESS TAKEOVER"), d.ask(0, "GET old")], ["OK", "1"]);
    d.world.run_for(Span::secs(3));
    d.restart(0);
    d.wait(0, "startup_data", "incomplete");
}

/// Server 0 is paused, and server 1 has replaced it. Both need a replica to write.
fn with_paused_primary() -> Deployment {
    let mut d = shard(volatile);
    (0..2).for_each(|server| assert_eq!(d.ask(server, "CONFIG SET min-replicas-to-write 1"), "OK"));
    d.world.pause(d.machines[0]);
    assert_eq!([d.ask(1, "REPLICAOF NO ONE"), d.ask(1, "GET old")], ["OK", "1"]);
    assert_error(&mut d, 1, "INCR old", "NOREPLICAS");
    d
}

#[test]
fn a_replaced_primary_is_elected_again_if_its_successor_has_acknowledged_nothing() {
    let mut d = with_paused_primary();
    d.world.kill(d.machines[1]);
    d.world.resume(d.machines[0]);
    d.wait(0, "lossless_term", "3");
    assert_serves(&mut d, 0, "GET old", "1");
}

#[test]
fn it_is_not_once_its_successor_has_acknowledged_a_write() {
    let mut d = with_paused_primary();
    assert_eq!(
        [d.ask(1, "CONFIG SET min-replicas-to-write 0"), d.ask(1, "INCR old")],
        ["OK", ":2"]
    );
    d.world.kill(d.machines[1]);
    d.world.resume(d.machines[0]);
    d.wait(0, "lossless", "lost");
    assert_error(&mut d, 0, "LOSSLESS TAKEOVER", "before the election of 10.0.0.2:6379");
    assert_eq!([d.ask(0, "LOSSLESS TAKEOVER FORCE"), d.ask(0, "GET old")], ["OK", "1"]);
}

#[test]
fn every_kind_of_data_file_records_its_term() {
    let cases: [&[&str]; 4] = [
        &["SAVE"],
        &["CONFIG SET aof-use-rdb-preamble no", "BGREWRITEAOF"],
        &["BGREWRITEAOF"],
        &["PING"],
    ];
    for commands in cases {
        let mut d = shard(if commands == ["SAVE"] { volatile } else { durable });
        assert_eq!(d.ask(0, "FAILOVER"), "OK");
        assert_serves(&mut d, 1, "INCR old", ":2");
        d.wait(0, "lossless_data_term", "2");
        for server in [0, 1] {
            for command in commands {
                assert!(!d.ask(server, command).starts_with('-'));
            }
        }
        d.world.run_for(Span::secs(1));
        [0, 1].iter().chain(&WITNESSES).for_each(|server| d.world.kill(d.machines[*server]));
        for server in [0, 1] {
            d.restart(server);
            assert_eq!(d.info(server, "lossless_data_term"), "2", "{commands:?}");
        }
    }
}

#[test]
fn a_replica_that_cannot_save_exits_only_if_a_primary_serves_in_time() {
    for primary_returns in [true, false] {
        let mut d = shard(durable);
        assert_eq!(d.ask_words(1, &[b"CONFIG", b"SET", b"save", b"3600 1"]), "OK");
        prevent_failover(&mut d);
        d.world.kill(d.machines[0]);
        d.world.run_for(Span::secs(2));
        d.world.fill_disk(d.hosts[1], true);
        d.world.signal(d.machines[1], Signal::Terminate);
        d.world.run_for(Span::millis(100));
        assert!(d.world.is_alive(d.machines[1]));
        if primary_returns {
            d.start_again(0);
        }
        d.world.run_for(Span::secs(5));
        assert_eq!(d.world.is_alive(d.machines[1]), !primary_returns, "{}", d.tail());
        assert_eq!(d.logged(1, "can't exit"), usize::from(!primary_returns));
    }
}
