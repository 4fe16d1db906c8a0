//! Enabling and disabling lossless mode, and changing the witnesses.

use super::{
    WITNESSES, addresses, assert_error, assert_serves, cut, durable, enable, send, shard,
    with_replica,
};
use crate::deployment::{Deployment, ip};
use machine::Span;

#[test]
fn enabling_with_an_unusable_witness_changes_nothing() {
    let mut d = Deployment::loaded(1, 5, |_| {});
    assert_error(&mut d, 0, "CONFIG SET lossless yes", "requires three or five");
    assert_eq!(d.ask(4, "CONFIG SET requirepass secret"), "OK");
    assert_error(&mut d, 0, &enable(&WITNESSES), "10.0.0.5:6379: authentication failed");
    assert_eq!(d.ask(0, "CONFIG GET lossless"), "lossless no");
    assert_eq!((d.ask(0, "SET a 1"), d.info(0, "lossless")), ("OK".into(), "off".into()));
    assert_eq!(d.ask(0, "CONFIG SET lossless-witness-password secret"), "OK");
    assert_eq!(d.ask(0, &enable(&WITNESSES)), "OK");
    assert_eq!(d.info(0, "lossless"), "degraded");
}

#[test]
fn only_the_primary_disables_the_mode_and_an_absent_replica_learns_of_it() {
    let mut d = shard(with_replica);
    assert_eq!(d.ask(1, "CONFIG GET lossless"), "lossless yes");
    assert_error(&mut d, 1, "CONFIG SET lossless no", "serving primary");
    d.world.kill(d.machines[1]);
    assert_eq!(d.ask(0, "CONFIG SET lossless no"), "OK");
    d.world.kill(d.machines[0]);
    d.restart(1);
    d.wait(1, "lossless", "off");
    assert_eq!(d.ask(1, "REPLICAOF NO ONE"), "OK");
}

#[test]
fn the_mode_can_be_enabled_again() {
    let mut d = shard(with_replica);
    let first = d.info(0, "lossless_shard");
    assert_eq!(d.ask(0, "CONFIG SET lossless no"), "OK");
    d.wait(1, "lossless", "off");
    assert_eq!(d.ask(0, "CONFIG SET lossless yes"), "OK");
    d.wait(1, "lossless", "ok");
    assert_ne!(d.info(1, "lossless_shard"), first);
}

#[test]
fn a_failover_uses_the_new_witnesses() {
    let mut d = shard(with_replica);
    let change = |to: &[usize]| format!("CONFIG SET lossless-witnesses {}", addresses(to));
    assert_error(&mut d, 0, &change(&[2, 3, 9]), "too few witnesses");
    assert_eq!(d.ask(0, &change(&[0, 1, 5])), "OK");
    assert_eq!(d.ask(0, "INCR old"), ":2");
    for server in [0, 2, 3, 4] {
        d.world.kill(d.machines[server]);
    }
    assert_eq!(d.ask(1, "REPLICAOF NO ONE"), "OK");
    assert_eq!(d.ask(1, "GET old"), "2");
}

#[test]
fn a_replica_that_missed_the_replacement_of_all_witnesses_resyncs() {
    let mut d = shard(with_replica);
    d.world.pause(d.machines[1]);
    d.world.reset(d.hosts[0], d.hosts[1]);
    assert_eq!(d.ask(0, "CONFIG SET repl-backlog-size 16384"), "OK");
    let change = |to: &[usize]| format!("CONFIG SET lossless-witnesses {}", addresses(to));
    // Not the primary, on whose host the replica would find the new record.
    assert_eq!(d.ask(0, &change(&[4, 5, 6])), "OK");
    for server in WITNESSES {
        d.world.kill(d.machines[server]);
    }
    assert_eq!(d.ask(0, "SETRANGE old 0 2"), ":1");
    assert_eq!(d.ask(0, &format!("SET filler {}", "x".repeat(2_000_000))), "OK");
    assert_eq!(d.ask(0, "DEL filler"), ":1");
    d.world.resume(d.machines[1]);
    d.wait(0, "lossless", "ok");
    assert!(d.logged(1, "Delaying the full resync") > 0);
    assert_eq!(d.ask(1, "GET old"), "2");
}

#[test]
fn a_witness_that_lost_its_file_is_enrolled_again() {
    let mut d = shard(with_replica);
    for witness in WITNESSES {
        d.world.kill(d.machines[witness]);
        d.world.remove_file(d.hosts[witness], "witness-6379.conf");
        d.restart(witness);
        d.wait(0, "lossless_witnesses_reachable", "3");
        d.wait(0, "lossless_witness_change", "0");
    }
    assert_eq!(d.ask(0, "INCR old"), ":2");
}

#[test]
fn an_empty_primary_can_become_a_replica_of_another_shard() {
    let mut d = shard(with_replica);
    assert_eq!(d.ask(5, &enable(&WITNESSES)), "OK");
    d.attach(5, 0);
    d.wait(0, "lossless_copies", "3");
    assert_eq!(d.info(5, "lossless_shard"), d.info(0, "lossless_shard"));
    assert_eq!(d.ask(5, &format!("REPLICAOF {} 6379", ip(2))), "OK");
    d.wait(5, "master_link_status", "up");
    d.wait(5, "lossless", "off");
    assert_eq!((d.ask(5, "REPLICAOF NO ONE"), d.info(5, "lossless")), ("OK".into(), "off".into()));
}

#[test]
fn a_primary_that_no_replica_has_joined_yields_to_one_that_was_promoted() {
    let mut d = Deployment::with(1, 5, with_replica);
    d.wait(1, "master_link_status", "up");
    d.world.cut(d.hosts[0], d.hosts[1]);
    assert_eq!(d.ask(0, &enable(&WITNESSES)), "OK");
    assert_eq!((d.ask(0, "SET a 1"), d.ask(1, "REPLICAOF NO ONE")), ("OK".into(), "OK".into()));
    d.world.heal_all();
    d.attach(0, 1);
    d.wait(0, "lossless", "off");
}

#[test]
fn a_primary_that_no_replica_has_joined_yields_after_a_restart() {
    for is_elected in [false, true] {
        let mut d = Deployment::with(1, 5, durable);
        d.wait(1, "master_link_status", "up");
        d.world.cut(d.hosts[0], d.hosts[1]);
        assert_eq!(d.ask(0, &enable(&WITNESSES)), "OK");
        assert_eq!(d.ask(0, "SET a old"), "OK");
        for command in ["REPLICAOF NO ONE", "SET a new"] {
            assert_eq!(d.ask(1, command), "OK");
        }
        d.world.kill(d.machines[0]);
        if !is_elected {
            cut(&mut d, 0, &WITNESSES);
        }
        d.restart(0);
        d.wait(0, "lossless_serving", if is_elected { "1" } else { "0" });
        assert_eq!(d.ask(0, &format!("REPLICAOF {} 6379", ip(1))), "OK");
        d.world.heal_all();
        d.wait(0, "master_link_status", "up");
        d.wait(0, "lossless", "off");
        assert_eq!(d.ask(0, "GET a"), "new");
    }
}

#[test]
fn a_primary_whose_replica_has_left_the_set_does_not_yield_after_a_restart() {
    let mut d = shard(durable);
    d.world.cut(d.hosts[0], d.hosts[1]);
    d.wait(0, "lossless_copies", "1");
    assert_eq!(d.ask(0, "SET a 1"), "OK");
    d.world.kill(d.machines[0]);
    cut(&mut d, 0, &WITNESSES);
    d.restart(0);
    assert_eq!(d.ask(0, &format!("REPLICAOF {} 6379", ip(5))), "OK");
    d.world.heal_all();
    assert_serves(&mut d, 0, "GET a", "1");
}

#[test]
fn a_damaged_state_file_stops_the_start() {
    let mut d = shard(with_replica);
    d.world.kill(d.machines[0]);
    d.world.write_file(d.hosts[0], "lossless-6379.conf", b"record 12\n");
    d.world.restart(d.machines[0]);
    d.world.run_for(Span::secs(1));
    assert_eq!(d.world.exit_status(d.machines[0]), Some(1));
    assert_eq!(d.logged(0, "Cannot use 'lossless-6379.conf': line 1 is invalid"), 1);
}

#[test]
fn an_interrupted_enabling_can_be_repeated() {
    let mut d = Deployment::loaded(1, 5, |_| {});
    d.world.kill(d.machines[1]);
    assert_eq!(d.ask(0, &enable(&WITNESSES)), "OK");
    // The witnesses have the first record, and the server has not saved it.
    d.world.kill(d.machines[0]);
    d.world.remove_file(d.hosts[0], "lossless-6379.conf");
    d.restart(0);
    assert_eq!((d.ask(0, "SET a 1"), d.ask(0, &enable(&WITNESSES))), ("OK".into(), "OK".into()));
    assert_eq!(d.ask(0, "GET a"), "1");
}

#[test]
fn enabling_does_not_empty_a_replica_that_holds_lost_writes() {
    let mut d = asynchronous_primary();
    d.world.cut(d.hosts[0], d.hosts[1]);
    d.restart(0);
    d.world.heal_all();
    d.wait(1, "master_refused", "empty");

    assert_eq!(d.ask(0, &enable(&WITNESSES)), "OK");
    d.world.run_for(Span::secs(5));
    assert_eq!(d.ask(1, "GET old"), "1");
    d.shut_down(0, "SHUTDOWN SAVE");
    d.restart(0);
    d.wait(0, "lossless_serving", "1");
    d.world.run_for(Span::secs(5));
    assert_eq!(d.ask(1, "GET old"), "1");

    d.attach(1, 0);
    d.wait(1, "lossless_in_sync", "1");
}

/// An asynchronous primary whose replica has the key `old`.
fn asynchronous_primary() -> Deployment {
    let mut d = Deployment::loaded(1, 5, with_replica);
    d.wait(1, "master_link_status", "up");
    assert_eq!([d.ask(0, "SET old 1"), d.ask(0, "WAIT 1 5000")], ["OK", ":1"]);
    d.world.run_for(Span::secs(2));
    d
}

/// The same, after the primary has been killed and has lost all its files.
fn wiped_primary() -> Deployment {
    let mut d = asynchronous_primary();
    d.world.kill(d.machines[0]);
    d.world.remove_file(d.hosts[0], "replicas-6379.conf");
    d
}

#[test]
fn enabling_does_not_empty_a_replica_that_a_wiped_primary_has_not_met() {
    for pause in [Span(0), Span::secs(5)] {
        let mut d = wiped_primary();
        d.world.cut(d.hosts[0], d.hosts[1]);
        d.restart(0);
        d.world.run_for(pause);
        assert_eq!(d.ask(0, &enable(&WITNESSES)), "OK");
        d.world.heal_all();
        d.wait(1, "master_refused", "empty");
        assert_eq!(d.ask(1, "GET old"), "1");
    }
}

#[test]
fn a_wiped_primary_recovers_from_a_running_replica_before_it_founds_a_shard() {
    let mut d = wiped_primary();
    // The replica then retries once a second.
    d.world.run_for(Span::secs(5));
    d.restart(0);
    assert_eq!(d.ask(0, &enable(&WITNESSES)), "OK");
    d.wait(0, "lossless", "ok");
    assert_eq!([0, 1].map(|server| d.ask(server, "GET old")), ["1", "1"]);
}

#[test]
fn a_replica_that_has_left_the_shard_is_not_in_a_new_set_under_its_old_copy_id() {
    let mut d = shard(with_replica);
    // The pause keeps the new record from the replica.
    assert_eq!(d.ask(0, "CLIENT PAUSE 10000 WRITE"), "OK");
    assert_eq!([1, 0].map(|server| d.ask(server, "LOSSLESS FORGET")), ["OK", "OK"]);
    assert_eq!(d.ask(0, &enable(&WITNESSES)), "OK");
    d.world.run_for(Span::millis(500));
    assert_eq!(d.info(0, "lossless_copies"), "1");
    assert_eq!(d.ask(0, "CLIENT UNPAUSE"), "OK");
    d.wait(0, "lossless", "ok");
}

/// A primary that Sentinels monitor enables the mode while replica 1 is partitioned.
fn enabled_without_one_replica() -> Deployment {
    let mut d = Deployment::loaded(1, 6, with_replica);
    d.attach(5, 0);
    for replica in [1, 5] {
        d.wait(replica, "master_link_status", "up");
    }
    assert_eq!(d.ask(0, "SET old 1"), "OK");
    send(&mut d, 0, &["SUBSCRIBE __sentinel__:hello"]);
    cut(&mut d, 0, &[1]);
    assert_eq!(d.ask(0, &enable(&WITNESSES)), "OK");
    d.world.run_for(Span::secs(9));
    assert_eq!(d.info(0, "lossless"), "degraded");
    d
}

#[test]
fn a_primary_that_sentinels_replace_during_the_enabling_becomes_a_replica() {
    let mut d = enabled_without_one_replica();
    assert_eq!([d.ask(1, "REPLICAOF NO ONE"), d.ask(1, "SET new 2")], ["OK", "OK"]);
    d.world.heal_all();
    assert_eq!(d.ask(0, &format!("REPLICAOF {} 6379", ip(1))), "OK");
    d.wait(0, "master_link_status", "up");
    assert_eq!(d.ask(0, "GET new"), "2");
}

#[test]
fn a_missing_replica_only_delays_the_enabling() {
    enabled_without_one_replica().wait(0, "lossless", "ok");
}
