//! The replica with the most data wins the election whenever it can.

use crate::rig::{Rig, TIMEOUT};
use crate::stub::Link;
use machine::Span;

/// Lets replica `behind` of server 0 miss three seconds of writes.
fn with_outdated_replica(rig: Rig, behind: usize) -> Rig {
    let mut rig = rig.with_two_replicas();
    rig.servers[behind].seen.borrow_mut().frozen = true;
    rig.run(Span::secs(3));
    rig
}

/// Kills server 0 so that all nodes but the voters notice. Those refuse until the node timeout.
fn kill_unnoticed_by_voters(rig: &mut Rig) {
    for voter in [1, 2] {
        rig.world.cut(rig.servers[0].host, rig.servers[voter].host);
    }
    rig.kill(0);
}

#[test]
pub(crate) fn a_slow_disk_does_not_let_a_replica_with_less_data_win_a_fast_failover() {
    for (ahead, behind) in [(3, 4), (4, 3)] {
        let mut rig = with_outdated_replica(Rig::formed(21), behind);
        rig.fill_disk(ahead, true);
        rig.kill(0);
        rig.run(Span::millis(400));
        rig.fill_disk(ahead, false);
        rig.wait("a failover", Span::secs(2), |rig| rig.writer(0).is_some());
        assert_eq!(rig.writer(0), Some(ahead), "writes are lost");
    }
}

#[test]
fn refused_attempts_do_not_let_a_replica_with_less_data_win() {
    for seed in 0..20 {
        let mut rig = with_outdated_replica(Rig::formed(seed), 4);
        kill_unnoticed_by_voters(&mut rig);
        rig.wait("a failover", Span::millis(TIMEOUT + 2500), |rig| rig.writer(0).is_some());
        assert_eq!(rig.writer(0), Some(3), "seed {seed}");
        assert!(rig.logged(3, "Failover attempt expired") > 0, "seed {seed}: nothing was refused");
    }
}

/// More attempts fit into the default node timeout than a candidate normally makes without a break.
#[test]
fn refused_attempts_do_not_delay_the_failover_beyond_the_node_timeout() {
    let rig = Rig::formed_with(1, |config| config.node_timeout = 15_000);
    let mut rig = with_outdated_replica(rig, 4);
    kill_unnoticed_by_voters(&mut rig);
    rig.wait("a failover", Span::millis(15_000 + 2500), |rig| rig.writer(0).is_some());
    assert_eq!(rig.writer(0), Some(3));
    assert!(rig.logged(3, "Failover attempt expired") > 8);
}

#[test]
fn a_replica_with_less_data_wins_if_the_better_one_cannot_reach_a_quorum() {
    let mut rig = with_outdated_replica(Rig::formed(2), 4);
    rig.kill(0);
    rig.wait("a candidate", Span::secs(1), |rig| rig.logged(3, "Start of election") > 0);
    rig.world.cut(rig.servers[3].host, rig.servers[1].host);
    rig.wait("a failover", Span::millis(TIMEOUT + 6000), |rig| rig.writer(0) == Some(4));
    assert!(rig.logged(3, "Failover attempt expired") > 0);
}

/// Kills server 0 after its only replica has been disconnected for two seconds.
fn killed_with_disconnected_replica(seed: u64) -> Rig {
    let mut rig = Rig::formed_with(seed, |config| config.node_timeout = 15_000);
    rig.servers[3].seen.borrow_mut().link = Link::Down;
    rig.run(Span::secs(2));
    rig.kill(0);
    rig
}

#[test]
fn a_disconnected_replica_does_not_replace_a_primary_that_restarts_in_time() {
    for seed in 0..5 {
        let mut rig = killed_with_disconnected_replica(seed);
        rig.run(Span::millis(14_500));
        rig.restart(0);
        rig.wait("a primary", Span::secs(5), |rig| rig.writer(0).is_some());
        rig.run(Span::secs(20));
        assert_eq!(rig.writer(0), Some(0), "seed {seed}");
        assert!(rig.is_settled(), "seed {seed}");
        assert_eq!(rig.logged(1, "Cluster state changed: fail"), 0, "seed {seed}");
    }
}

#[test]
fn a_disconnected_replica_replaces_its_primary_after_the_node_timeout() {
    let mut rig = killed_with_disconnected_replica(1);
    rig.wait("a failover", Span::secs(16), |rig| rig.writer(0) == Some(3));
    assert_eq!(rig.logged(3, "was disconnected before its primary exited"), 1);
}

/// The primary's recovery lasts for the node timeout, because the replica makes no handshake.
#[test]
fn a_disconnected_replica_waits_while_its_restarted_primary_has_more_data() {
    let mut rig = killed_with_disconnected_replica(2);
    rig.run(Span::secs(10));
    rig.restart(0);
    rig.run(Span::millis(1));
    rig.servers[0].seen.borrow_mut().link = Link::Down;
    rig.wait("a primary", Span::secs(20), |rig| rig.writer(0).is_some());
    assert_eq!(rig.writer(0), Some(0));
    assert_eq!(rig.logged(3, "Start of election"), 0);
}

#[test]
fn the_better_of_two_disconnected_replicas_wins() {
    for seed in 0..10 {
        let mut rig = Rig::formed_with(seed, |config| {
            (config.node_timeout, config.migration_barrier) = (15_000, None);
        })
        .with_two_replicas();
        for replica in [4, 3] {
            rig.servers[replica].seen.borrow_mut().link = Link::Down;
            rig.run(Span::secs(8));
        }
        rig.kill(0);
        rig.wait("a failover", Span::secs(17), |rig| rig.writer(0).is_some());
        assert_eq!(rig.writer(0), Some(3), "seed {seed}");
    }
}

#[test]
fn a_replica_that_has_only_just_connected_does_not_wait() {
    let mut rig = Rig::formed(3);
    rig.servers[3].seen.borrow_mut().link = Link::Brief;
    rig.run(Span::secs(3));
    rig.kill(0);
    rig.wait("a fast failover", Span::millis(500), |rig| rig.writer(0) == Some(3));
}
