//! Entering and leaving lossless mode, and the loss of witnesses.

use super::{WITNESSES, assert_error, assert_serves, durable, shard, volatile};
use crate::deployment::{Deployment, ip, with_replica};
use machine::Span;

/// Sends the first three servers the directives of a deployment.
pub(super) fn declare(d: &mut Deployment) {
    let peers = [0, 1, 2].map(|server| format!("{}:6379", ip(server))).join("\t");
    for server in 0..3 {
        let command = format!("CONFIG SET deployment-name shop deployment-peers {peers}");
        assert_eq!(d.ask(server, &command), "OK");
    }
}

#[test]
fn config_set_changes_neither_the_mode_nor_the_witnesses() {
    let mut d = shard(volatile);
    let witnesses = "CONFIG SET lossless-witnesses a:1\tb:1\tc:1";
    for (server, own, other) in [(0, "yes", "no"), (5, "no", "yes")] {
        assert_error(&mut d, server, &format!("CONFIG SET lossless {other}"), "lossless enable");
        assert_error(&mut d, server, witnesses, "the deployment chooses its witnesses");
        assert_eq!(d.ask(server, &format!("CONFIG SET lossless {own}")), "OK");
        assert_eq!(d.ask(server, "CONFIG GET lossless"), format!("lossless {own}"));
    }
}

#[test]
fn a_server_outside_a_deployment_takes_no_part_in_lossless_mode() {
    let mut d = shard(volatile);
    let shard = d.info(0, "lossless_shard");
    assert_error(&mut d, 5, &format!("REPLCONF WITNESS {shard} GET"), "Only a server of a");
    assert_error(&mut d, 5, "LOSSLESS RECOVER 1.00000000000000aa KEEP", "no deployment-name");
    d.attach(5, 0);
    d.wait(5, "slave_priority", "0");
    assert_eq!([d.info(5, "lossless"), d.info(0, "lossless_copies")], ["off", "2"]);
    assert_eq!([d.ask(5, "REPLICAOF NO ONE"), d.ask(5, "FLUSHALL")], ["OK", "OK"]);
    d.world.run_for(Span::secs(3));
    assert_serves(&mut d, 0, "GET old", "1");
}

#[test]
fn a_witness_that_lost_its_file_is_enrolled_again() {
    let mut d = shard(volatile);
    for witness in WITNESSES {
        d.world.kill(d.machines[witness]);
        d.world.remove_file(d.hosts[witness], "witness-6379.conf");
        d.restart(witness);
        d.world.run_for(Span::secs(2));
        d.wait(0, "lossless_witnesses_reachable", "3");
        d.wait(0, "lossless_witness_change", "0");
    }
    assert_eq!(d.ask(0, "INCR old"), ":2");
}

#[test]
fn a_damaged_state_file_stops_the_start() {
    let mut d = shard(volatile);
    d.world.kill(d.machines[0]);
    d.world.write_file(d.hosts[0], "lossless-6379.conf", b"record 12\n");
    d.world.restart(d.machines[0]);
    d.world.run_for(Span::secs(1));
    assert_eq!(d.world.exit_status(d.machines[0]), Some(1));
    assert_eq!(d.logged(0, "Cannot use 'lossless-6379.conf': line 1 is invalid"), 1);
}

#[test]
fn a_replica_that_has_forgotten_its_shard_is_admitted_again() {
    let mut d = shard(durable);
    let copy = d.info(1, "lossless_copy");
    assert_eq!([d.ask(1, "LOSSLESS FORGET"), d.ask(0, "INCR old")], ["OK", ":2"]);
    d.wait(1, "lossless_in_sync", "1");
    assert_ne!(d.info(1, "lossless_copy"), copy);
    d.world.kill(d.machines[0]);
    assert_serves(&mut d, 1, "GET old", "2");
}

#[test]
fn an_adoption_does_not_empty_a_replica_that_has_the_writes_of_a_wiped_primary() {
    for (pause, is_cut_off) in [(Span(0), false), (Span(0), true), (Span::secs(5), true)] {
        let mut d = Deployment::loaded(1, 3, with_replica);
        d.wait(1, "master_link_status", "up");
        assert_eq!([d.ask(0, "SET old 1"), d.ask(0, "WAIT 1 5000")], ["OK", ":1"]);
        d.world.run_for(Span::secs(2));
        d.world.kill(d.machines[0]);
        d.world.remove_file(d.hosts[0], "replicas-6379.conf");
        d.world.run_for(Span::secs(5));
        if is_cut_off {
            d.world.cut(d.hosts[0], d.hosts[1]);
        }
        d.restart(0);
        d.world.run_for(pause);
        declare(&mut d);
        d.world.heal_all();
        d.world.run_for(Span::secs(60));
        assert_eq!(d.ask(1, "CONFIG SET deployment-stale-reads yes"), "OK");
        assert_eq!(d.ask(1, "GET old"), "1", "{pause:?}, {is_cut_off}");
    }
}

#[test]
fn a_primary_that_is_replaced_during_the_adoption_is_not_adopted() {
    let mut d = Deployment::loaded(1, 3, with_replica);
    d.attach(2, 0);
    d.wait(1, "master_link_status", "up");
    assert_eq!([d.ask(0, "SET old 1"), d.ask(0, "WAIT 2 5000")], ["OK", ":2"]);
    d.world.cut(d.hosts[0], d.hosts[1]);
    declare(&mut d);
    // As Sentinels would.
    assert_eq!([d.ask(1, "REPLICAOF NO ONE"), d.ask(1, "SET new 2")], ["OK", "OK"]);
    d.world.heal_all();
    d.world.run_for(Span::secs(5));
    assert_eq!(d.info(0, "lossless"), "off");
    for server in [0, 2] {
        d.follow(server, 1);
    }
    d.wait(1, "lossless_copies", "3");
    assert_eq!(d.ask(0, "MGET old new"), "1 2");
}

#[test]
fn a_promoted_writable_replica_can_be_adopted() {
    let mut d = Deployment::loaded(1, 3, |_| {});
    d.attach(0, 1);
    for command in ["CONFIG SET replica-read-only no", "SET a 1", "REPLICAOF NO ONE"] {
        assert_eq!(d.ask(0, command), "OK");
    }
    d.attach(1, 0);
    declare(&mut d);
    assert_serves(&mut d, 0, "GET a", "1");
}
