//! Failovers and restarts.

use super::{WITNESSES, assert_error, assert_serves, cut, durable, replies, send, shard};
use super::{configured, with_replica, with_two_replicas};
use crate::deployment::{Deployment, ip, line};
use machine::Span;
use node::config::Config;

#[test]
fn a_replaced_primary_acknowledges_nothing_and_follows_its_successor() {
    let mut d = shard(with_replica);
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
    let mut d = shard(with_replica);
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
    let mut d = shard(with_replica);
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
    let mut d = shard(with_replica);
    send(&mut d, 1, &["CLIENT SETNAME sentinel-1-cmd", "MULTI", "REPLICAOF NO ONE", "EXEC"]);
    assert_serves(&mut d, 1, "INCR old", ":2");
}

#[test]
fn the_lease_of_a_killed_primary_is_not_waited_for() {
    let mut d = shard(with_replica);
    d.world.kill(d.machines[0]);
    assert_eq!(replies(&send(&mut d, 1, &["REPLICAOF NO ONE", "INCR old"])), ["OK", ":2"]);
}

#[test]
fn an_out_of_sync_replica_is_promoted_only_by_a_takeover() {
    let mut d = shard(with_replica);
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
fn a_restarted_primary_gets_its_data_and_role_back() {
    for loses_files in [false, true] {
        let mut d = shard(configured);
        d.world.kill(d.machines[0]);
        for file in ["lossless-6379.conf", "replicas-6379.conf"].iter().filter(|_| loses_files) {
            d.world.remove_file(d.hosts[0], file);
        }
        d.restart(0);
        assert_ne!(d.ask(0, "GET old"), "(null)");
        assert_serves(&mut d, 0, "GET old", "1");
        d.wait(0, "lossless", "ok");
        assert_eq!(d.info(1, "role"), "slave");
    }
}

#[test]
fn failover_and_replicaof_swap_the_roles_without_a_resync() {
    let mut d = shard(with_replica);
    assert_error(&mut d, 0, &format!("REPLICAOF {} 6379", ip(5)), "in-sync replicas");
    assert_eq!(d.ask(0, "FAILOVER"), "OK");
    assert_eq!(replies(&send(&mut d, 0, &["INCR old"]))[0][..9], *"-READONLY");
    assert_serves(&mut d, 1, "INCR old", ":2");
    d.wait(1, "lossless", "ok");
    assert_eq!(d.ask(1, &format!("REPLICAOF {} 6379", ip(0))), "OK");
    assert_serves(&mut d, 0, "INCR old", ":3");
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
    let mut d = shard(with_replica);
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
fn the_last_copy_is_not_overwritten_by_a_full_resync() {
    let mut d = shard(with_replica);
    d.world.kill(d.machines[0]);
    d.follow(1, 5);
    d.world.run_for(Span::secs(5));
    assert!(d.logged(1, "Delaying the full resync") > 0);
    assert_eq!(d.ask(1, "GET old"), "1");
    assert_eq!(d.ask(1, "LOSSLESS FORGET"), "OK");
    d.wait(1, "master_link_status", "up");
    assert_eq!((d.ask(1, "GET old"), d.info(1, "lossless")), ("(null)".into(), "off".into()));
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
fn a_chained_replica_stays_chained_in_a_failover() {
    let mut d = with_two_replicas();
    // It has to know the old primary's record to notice the change.
    d.attach(4, 0);
    d.wait(4, "lossless_in_sync", "1");
    d.attach(4, 5);
    d.wait(4, "lossless_in_sync", "0");
    assert_eq!(d.ask(0, &format!("FAILOVER TO {} 6379", ip(1))), "OK");
    assert_serves(&mut d, 1, "INCR old", ":2");
    d.world.run_for(Span::secs(5));
    assert_eq!((d.info(4, "master_host"), d.ask(4, "GET old")), (ip(5).to_string(), "2".into()));
}

#[test]
fn a_promoted_server_that_restarts_with_its_old_replicaof_gets_its_role_back() {
    for loses_state_file in [false, true] {
        let mut d = shard(with_replica);
        assert_eq!(d.ask(0, "FAILOVER"), "OK");
        assert_serves(&mut d, 1, "INCR old", ":2");
        d.wait(0, "lossless_in_sync", "1");
        d.world.kill(d.machines[1]);
        if loses_state_file {
            d.world.remove_file(d.hosts[1], "lossless-6379.conf");
        }
        d.restart(1);
        assert_serves(&mut d, 1, "INCR old", ":3");
    }
}

#[test]
fn a_promoted_server_that_restarts_without_files_does_not_stay_chained() {
    let mut d = with_two_replicas();
    assert_eq!(d.ask(0, &format!("FAILOVER TO {} 6379", ip(1))), "OK");
    assert_serves(&mut d, 1, "INCR old", ":2");
    for server in [0, 5] {
        d.wait(server, "master_host", &ip(1).to_string());
    }
    d.world.run_for(Span::secs(2));
    d.world.kill(d.machines[1]);
    d.world.remove_file(d.hosts[1], "lossless-6379.conf");
    assert_eq!(d.ask(5, "REPLICAOF NO ONE"), "OK");
    d.wait(5, "lossless_copies", "2");
    d.restart(1);
    d.wait(1, "master_link_status", "up");
    // A chained replica hears of the record when that changes.
    d.attach(4, 5);
    d.wait(1, "lossless_in_sync", "1");
    assert_eq!(d.info(1, "master_host"), ip(5).to_string());
}

#[test]
fn failover_does_not_promote_a_replica_that_has_left_the_shard() {
    let mut d = shard(with_replica);
    d.world.run_for(Span::secs(1));
    let forget = send(&mut d, 1, &[]);
    let failover = send(&mut d, 0, &[]);
    forget.borrow_mut().outgoing.push_back(line("LOSSLESS FORGET"));
    failover.borrow_mut().outgoing.push_back(line("FAILOVER"));
    d.world.run_for(Span::secs(3));
    assert_eq!(
        (replies(&failover), d.logged(1, "Failover request received")),
        (vec!["OK".into()], 1)
    );
    assert_eq!(d.info(1, "role"), "slave");
    assert_serves(&mut d, 0, "INCR old", ":2");
}

#[test]
fn replicas_keep_the_hostname_of_a_primary_that_gets_its_role_back() {
    let mut d = with_two_replicas();
    for replica in [1, 5] {
        assert_eq!(d.ask(replica, "REPLICAOF s0 6379"), "OK");
        d.wait(replica, "master_link_status", "up");
    }
    d.wait(0, "lossless_copies", "3");
    d.restart(0);
    assert_serves(&mut d, 0, "GET old", "1");
    d.wait(0, "connected_slaves", "2");
    assert_eq!([1, 5].map(|replica| d.info(replica, "master_host")), ["s0", "s0"]);
}

#[test]
fn the_role_returns_although_the_interim_primary_restarts_too() {
    let mut d = with_two_replicas();
    for replica in [1, 5] {
        assert_eq!(d.ask(replica, "CONFIG SET repl-diskless-sync-delay 5"), "OK");
    }
    d.restart(0);
    d.wait(1, "lossless_serving", "1");
    d.wait(5, "master_host", &ip(1).to_string());
    d.world.run_for(Span::secs(1));
    d.restart(1);
    assert_serves(&mut d, 0, "GET old", "1");
}

#[test]
fn a_shard_resumes_from_copied_directories() {
    let mut d = shard(with_replica);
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
        with_replica(config);
        config.aof.on = true;
    };
    let cases: [(fn(&mut Config), _); 3] =
        [(with_replica, Some("SHUTDOWN SAVE")), (with_replica, None), (with_aof, None)];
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
    let mut d = shard(with_replica);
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
    let mut d = shard(with_replica);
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
        let mut d = shard(if commands == ["SAVE"] { with_replica } else { durable });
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
