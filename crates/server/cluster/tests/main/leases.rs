//! Leases while a third of the cluster is dead, and elections that must not wait.

use crate::rig::{BOUND, Rig, SECOND, TIMEOUT};
use cluster::message::ExternalElection;
use machine::Span;

/// The third shard is dead, so no claim is acknowledged by all voters any more.
fn with_dead_shard(seed: u64) -> Rig {
    let mut rig = Rig::running(seed);
    rig.kill(2);
    rig.kill(5);
    rig.run(Span::millis(2 * TIMEOUT));
    rig
}

#[test]
fn a_successor_writes_once_its_predecessor_has_conceded() {
    for seed in 0..10 {
        for mode in ["FAILOVER", "FAILOVER FORCE", "FAILOVER TAKEOVER"] {
            let mut rig = with_dead_shard(seed);
            for (replica, primary) in [(3, 0), (0, 3)] {
                assert_eq!(rig.say(replica, mode), "+OK");
                rig.wait(mode, SECOND, |rig| rig.writer(0) == Some(replica));
                rig.run(SECOND);
                assert!(rig.is_replica(primary));
            }
        }
    }
}

#[test]
fn a_primary_writes_after_a_restart_with_an_acknowledged_claim() {
    let mut rig = with_dead_shard(1);
    assert_eq!(rig.say(0, &format!("FORGET {}", rig.id(3))), "+OK");
    rig.kill(3);
    rig.kill(0);
    rig.restart(0);
    rig.wait("it writes", Span::secs(3), |rig| rig.writer(0) == Some(0));
}

#[test]
fn only_a_reelected_primary_to_which_every_node_has_replied_skips_the_startup_delay() {
    let cases = [
        (ExternalElection::Eligible, None, true),
        (ExternalElection::Eligible, Some(5), false),
        (ExternalElection::Off, None, false),
    ];
    for (election, silent, skips) in cases {
        let mut rig = Rig::running(1);
        // Its replica has no newer data, and does not stand.
        rig.servers[0].seen.borrow_mut().frozen = true;
        rig.servers[3].seen.borrow_mut().external_election = ExternalElection::Ineligible;
        rig.run(SECOND);
        rig.cut(silent.as_slice());
        rig.kill(0);
        rig.restart(0);
        rig.servers[0].seen.borrow_mut().external_election = election;
        let serves = |rig: &Rig| rig.writer(0) == Some(0) && rig.topology(0).ok;
        assert_eq!(rig.until(SECOND, serves), skips, "{election:?}, {silent:?}");
        rig.wait("it serves", Span::secs(3), serves);
    }
}

#[test]
fn a_shard_writes_after_its_primary_was_killed_and_has_returned() {
    let mut rig = with_dead_shard(2);
    rig.kill(0);
    rig.run(SECOND);
    rig.restart(0);
    rig.wait("it writes", Span::secs(5), |rig| rig.writer(0).is_some());
}

/// Each of the two has a majority if it counts itself.
#[test]
pub(crate) fn a_takeover_without_a_concession_gets_no_lease_from_a_plain_majority() {
    let mut rig = Rig::running(3);
    rig.cut(&[0, 2, 5]);
    assert_eq!(rig.say(3, "FAILOVER TAKEOVER"), "+OK");
    rig.run(Span::millis(4 * TIMEOUT));
    assert_eq!(rig.writer(0), Some(0));
    assert_eq!(rig.logged(3, "too few have acknowledged this node's claim"), 1);
}

/// The old primary concedes to a second successor, while the first one keeps a majority.
#[test]
fn a_replaced_primary_passes_on_no_acknowledgement() {
    let mut rig = Rig::formed(4);
    assert_eq!(rig.say(4, &format!("REPLICATE {}", rig.id(0))), "+OK");
    rig.run(SECOND);
    rig.cut(&[0, 4]);
    rig.wait("the first successor", Span::secs(10), |rig| rig.writer(0) == Some(3));
    for _ in 0..3 {
        rig.say(4, "BUMPEPOCH");
        rig.say(0, "BUMPEPOCH");
        rig.run(SECOND);
    }
    assert_eq!(rig.say(4, "FAILOVER TAKEOVER"), "+OK");
    rig.wait("the concession", SECOND, |rig| rig.is_replica(0));
    rig.world.heal_all();
    rig.cut(&[0, 1, 4]);
    rig.run(Span::millis(4 * TIMEOUT));
    assert_eq!(rig.writer(0), Some(3));
}

/// The third node receives the former primary's packet before its successor's.
#[test]
fn a_third_node_keeps_an_owner_for_the_slots_during_a_manual_failover() {
    let mut rig = Rig::running(5);
    let (successor, third) = (rig.servers[3].host, rig.servers[5].host);
    rig.world.link(successor, third).latency = 300_000_000;
    rig.command(3, &["FAILOVER"]);
    let three = rig.id(3);
    rig.wait("the claim", Span::secs(2), |rig| {
        assert_ne!(rig.owner(5, 0), "", "slot 0 is not served");
        rig.owner(5, 0) == three
    });
    assert_eq!(rig.logged(5, "Cluster state changed: fail"), 0);
}

#[test]
fn a_silent_replication_link_delays_a_fast_failover_by_less_than_a_second() {
    let mut rig = Rig::formed(6);
    rig.run(Span::secs(3));
    rig.servers[3].seen.borrow_mut().endless = Some(1000);
    rig.kill(0);
    rig.wait("takeover", SECOND, |rig| rig.writer(0) == Some(3));
}

#[test]
pub(crate) fn an_elected_replica_wins_a_tie_against_a_primary_that_once_replaced_it() {
    for seed in 0..10 {
        let mut rig = Rig::formed(seed);
        for replica in [3, 0] {
            assert_eq!(rig.say(replica, "FAILOVER"), "+OK");
            rig.wait("it takes over", SECOND, |rig| rig.writer(0) == Some(replica));
            rig.run(SECOND);
        }
        assert!(rig.say(1, "BUMPEPOCH").starts_with("+BUMPED"));
        rig.run(SECOND);
        rig.cut(&[0]);
        assert!(rig.say(0, "BUMPEPOCH").starts_with("+BUMPED"));
        rig.wait("an election", BOUND, |rig| !rig.is_replica(3));
        assert_eq!(rig.epoch(0), rig.epoch(3));
        rig.world.heal_all();
        rig.run(BOUND);
        assert_eq!(rig.writer(0), Some(3), "seed {seed}");
    }
}

#[test]
fn a_partitioned_takeover_does_not_take_back_a_migrated_slot() {
    for seed in 0..10 {
        let mut rig = Rig::running(seed);
        rig.cut(&[3]);
        let one = rig.id(1);
        rig.open_slot(7, 0, 1);
        assert_eq!(rig.set_slot(1, &format!("7 node {one}")), "+OK");
        assert_eq!(rig.say(3, "FAILOVER TAKEOVER"), "+OK");
        rig.run(SECOND);
        rig.world.heal_all();
        rig.wait("the takeover holds", BOUND, |rig| rig.writer(0) == Some(3));
        rig.run(SECOND);
        assert!((0..6).all(|server| rig.owner(server, 7) == one), "seed {seed}");
        assert!(rig.epoch(3) > rig.epoch(1));
    }
}
