//! Races and double faults between the end of one owner's lease and the start of the next.

use crate::rig::{Rig, TIMEOUT};
use cluster::message::{PacketFilter, ToCluster};
use machine::Span;

/// The primary is the only voter, and its own vote follows the usual rules.
#[test]
fn manual_failover_of_a_single_shard_never_has_two_writers() {
    for mode in [&["FAILOVER", "TAKEOVER"][..], &["FAILOVER", "FORCE"], &["FAILOVER"]] {
        let mut rig = Rig::apart(11);
        rig.command(0, &["ADDSLOTSRANGE", "0", "16383"]);
        rig.wait("a lease", Span::secs(4), |rig| rig.writer(0) == Some(0));
        rig.command(1, &["MEET", "10.0.0.1", "7000"]);
        rig.wait("they know each other", Span::secs(5), |rig| rig.has_met(1, 2));
        let id = rig.id(0);
        rig.command(1, &["REPLICATE", &id]);
        rig.wait("it is a replica", Span::secs(5), |rig| rig.is_replica(1));
        rig.run(Span::secs(3));
        rig.command(1, mode);
        rig.wait("manual failover", Span::millis(2 * TIMEOUT), |rig| rig.writer(0) == Some(1));
        rig.wait("concession", Span::secs(5), |rig| rig.is_replica(0));
    }
}

const ASKED: &str = "Manual failover requested by replica";

/// The old primary announces that it has stepped down before saving that. Its successor waits only
/// for the announcement.
#[test]
fn a_manual_failover_does_not_wait_for_the_old_primarys_disk() {
    let mut rig = Rig::formed(12);
    rig.run(Span::secs(3));
    rig.fill_disk(0, true);
    rig.command(3, &["FAILOVER"]);
    rig.wait("it stops", Span::secs(1), |rig| rig.logged(0, ASKED) > 0);
    rig.wait("manual failover", Span::millis(200), |rig| rig.writer(0) == Some(3));
    // A primary that restarts without having saved its demotion gets no lease from the voters.
    rig.kill(0);
    rig.fill_disk(0, false);
    rig.restart(0);
    let two = |rig: &Rig| rig.writer(0) != Some(3);
    assert!(!rig.until(Span::millis(3 * TIMEOUT), two), "the old primary writes");
    assert!(rig.is_replica(0));
}

/// Writes are paused only after the replica has saved the new epoch.
#[test]
fn a_manual_failover_pauses_no_writes_while_its_epoch_is_saved() {
    let mut rig = Rig::formed(13);
    rig.run(Span::secs(3));
    let replies = rig.servers[3].seen.borrow().replies.len();
    rig.fill_disk(3, true);
    rig.command(3, &["FAILOVER"]);
    rig.run(Span::secs(4));
    assert_eq!(rig.servers[3].seen.borrow().replies[replies..], ["+OK\r\n"]);
    assert_eq!(rig.logged(0, ASKED), 0, "its writers wait");
    rig.fill_disk(3, false);
    rig.wait("it stops", Span::secs(2), |rig| rig.logged(0, ASKED) > 0);
    rig.wait("manual failover", Span::millis(200), |rig| rig.writer(0) == Some(3));
}

/// Otherwise voters would save the epoch, and then save again for the vote.
#[test]
fn the_epoch_of_a_manual_failover_is_not_gossiped_before_the_election() {
    let mut rig = Rig::formed(14);
    rig.run(Span::secs(3));
    let epoch = |rig: &Rig, index: usize| rig.topology(index).current_epoch;
    let before = epoch(&rig, 1);
    rig.pause(0);
    rig.command(3, &["FAILOVER"]);
    rig.run(Span::millis(1500));
    assert_eq!([3, 1, 2].map(|index| epoch(&rig, index)), [before + 1, before, before]);
    rig.resume(0);
    rig.wait("manual failover", Span::millis(200), |rig| rig.writer(0) == Some(3));
    assert_eq!([3, 1, 2].map(|index| epoch(&rig, index)), [before + 1; 3]);
}

/// An election winner accepts no writes while votes may still elect the next candidate.
#[test]
pub(crate) fn an_election_winner_that_announces_late_waits_for_its_rival() {
    let mut rig = Rig::formed(3).with_two_replicas();
    let granted = |rig: &Rig, index: usize| {
        let text = format!("Failover auth granted to {}", rig.id(index));
        rig.logged(1, &text) > 0 && rig.logged(2, &text) > 0
    };
    rig.kill(0);
    rig.wait("a vote", Span::secs(5), |rig| granted(rig, 3) || granted(rig, 4));
    let (first, second) = if granted(&rig, 3) { (3, 4) } else { (4, 3) };
    rig.fill_disk(first, true);
    rig.wait("another vote", Span::secs(5), |rig| granted(rig, second));
    rig.fill_disk(second, true);
    rig.fill_disk(first, false);
    let claimed = rig.until(Span::secs(1), |rig| rig.servers[first].seen.borrow().promotions > 0);
    assert!(claimed, "the first winner was never promoted");
    assert!(!rig.until(Span::secs(1), |rig| rig.writer(0).is_some()), "it writes");
    rig.fill_disk(second, false);
    rig.wait("one of them writes", Span::secs(10), |rig| rig.writer(0) == Some(second));
    rig.wait("the other follows", Span::secs(5), |rig| rig.is_replica(first));
}

#[test]
fn a_replica_accepts_a_manual_failover_before_its_first_cron_run() {
    let mut rig = Rig::formed(5);
    rig.kill(3);
    rig.restart(3);
    rig.run(Span::millis(50));
    rig.command(3, &["FAILOVER"]);
    rig.wait("it takes over", Span::secs(2), |rig| rig.writer(0) == Some(3));
}

/// Redis voters would refuse to vote again in a second epoch.
#[test]
fn a_voter_that_connects_during_an_election_is_asked_in_the_same_epoch() {
    let mut rig = Rig::formed(5);
    let [replica, voters @ ..] = [3, 1, 2].map(|server| rig.servers[server].host);
    for voter in &voters {
        rig.world.cut(replica, *voter);
    }
    for voter in &voters {
        rig.world.reset(replica, *voter);
    }
    rig.command(3, &["FAILOVER"]);
    rig.wait("it stands", Span::secs(1), |rig| rig.logged(0, "Failover auth granted") == 1);
    rig.world.heal_all();
    rig.wait("it wins", Span::secs(3), |rig| rig.logged(3, "Failover election won") == 1);
    assert_eq!(rig.logged(3, "Starting a failover election"), 1);
}

/// The replica reports newer data and then dies permanently.
#[test]
fn a_recovering_primary_does_not_wait_for_a_dead_replica() {
    let mut rig = Rig::formed(5);
    rig.kill(0);
    rig.kill(3);
    let newer = rig.servers[0].seen.borrow().offset + 1000;
    rig.streams.borrow_mut().entry(rig.id(0)).or_default().end = newer;
    for voter in 1..3 {
        rig.world.cut(rig.servers[3].host, rig.servers[voter].host);
    }
    rig.restart(0);
    rig.restart(3);
    rig.run(Span::secs(4));
    assert_eq!(rig.writer(0), None);
    rig.kill(3);
    // Its own vote for the replica stands for twice the node timeout.
    rig.run(Span::millis(TIMEOUT));
    assert_eq!(rig.writer(0), None);
    rig.wait("it serves again", Span::millis(2 * TIMEOUT), |rig| rig.writer(0) == Some(0));
}

/// A reply that the primary sent while recovering does not count. The links must still stay open,
/// because reconnecting loses Pub/Sub messages.
#[test]
fn bus_links_to_a_restarted_primary_stay_open() {
    let mut rig = Rig::formed(11);
    rig.kill(0);
    rig.run(Span::millis(20));
    rig.restart(0);
    rig.wait("it is back", Span::secs(10), |rig| rig.is_settled());
    rig.run(Span::millis(500));
    let links = |rig: &mut Rig, index| {
        let reply = rig.say(index, "LINKS 2");
        let after = reply.split("create-time\r\n").skip(1);
        after.filter_map(|rest| rest.lines().next().map(String::from)).collect::<Vec<_>>()
    };
    let before: Vec<_> = (0..6).map(|index| links(&mut rig, index)).collect();
    assert!(before.iter().all(|links| links.len() == 10), "{before:?}");
    rig.run(Span::millis(2 * TIMEOUT));
    (0..6).for_each(|index| assert_eq!(links(&mut rig, index), before[index], "at {index}"));
}

/// The node's host crashed earlier, so its old connections were never closed.
#[test]
fn a_stale_bus_link_does_not_delay_a_later_fast_failover() {
    let mut rig = Rig::formed(6);
    rig.crash(3);
    rig.wait("it is back", Span::secs(10), |rig| rig.is_replica(3) && rig.is_settled());
    rig.run(Span::secs(2));
    rig.command(3, &["FAILOVER"]);
    rig.wait("manual failover", Span::secs(5), |rig| rig.writer(0) == Some(3));
    rig.run(Span::secs(2));
    rig.kill(3);
    rig.wait("takeover", Span::millis(500), |rig| rig.writer(0) == Some(0));
}

/// The time at which either of the two replicas first logged `text`.
fn logged_at(rig: &Rig, text: &str) -> Option<u64> {
    let replica = |host: &str| host == "s3" || host == "s4";
    let entries = rig.world.transcript().iter();
    entries.filter(|e| replica(&e.host) && e.text.contains(text)).map(|e| e.time).next()
}

/// Its own shard needs the replica more than the orphaned primary does. A twin run, in which the
/// primary survives, shows when the replica would have migrated.
#[test]
fn no_replica_migrates_away_from_a_dead_primary() {
    const MOVES: &str = "Migrating to orphaned master";
    const NOTED: &str = "is gone";
    const BACK: &str = "Failover election won";
    let seed = 6;
    let mut twin = Rig::formed(seed).with_two_replicas();
    let start = twin.world.time();
    assert_eq!(logged_at(&twin, MOVES), None, "too early to be told apart");
    twin.wait("it migrates", Span::secs(7), |rig| logged_at(rig, MOVES).is_some());
    let due = twin.world.time();
    let mut between = 0;
    for before in (40..=160).step_by(40) {
        let mut rig = Rig::formed(seed).with_two_replicas();
        assert_eq!(rig.world.time(), start);
        rig.run(Span::millis((due - start) / 1_000_000 - before));
        rig.kill(0);
        rig.wait("takeover", Span::secs(5), |rig| rig.writer(0).is_some());
        rig.run(Span::secs(1));
        let noted = logged_at(&rig, NOTED).expect("its death is noted");
        let back = logged_at(&rig, BACK).expect("one has won");
        if noted < due && due < back {
            between += 1;
        }
        let moved = logged_at(&rig, MOVES);
        // Migrating before the failure was detected is allowed.
        assert!(moved.is_none_or(|at| at <= noted), "{before} ms before it was due");
    }
    assert!(between > 0, "no death shortly before a migration was due");
}

/// A primary that is reachable again and accepts writes may die while its replica is still a
/// candidate and applies nothing.
#[test]
pub(crate) fn a_candidate_applies_the_writes_received_during_its_election() {
    (10..20).for_each(|seed| receive_writes_during_election(Rig::formed(seed)));
}

fn receive_writes_during_election(mut rig: Rig) {
    const PONG: u16 = 1;
    const AUTH_REQUEST: u16 = 5;
    let id = rig.id(0);
    let drop_on = |rig: &mut Rig, servers: &[usize], packet_type| {
        let filter = PacketFilter { packet_type, ..PacketFilter::default() };
        for server in servers {
            rig.send(*server, ToCluster::Filter(filter));
        }
    };
    rig.run(Span::secs(3));
    drop_on(&mut rig, &[1, 2], Some(AUTH_REQUEST));
    rig.cut(&[0]);
    rig.wait("a candidate", Span::secs(5), |rig| rig.logged(3, "Start of election") > 0);
    // The replica must not learn that its primary has a lease.
    drop_on(&mut rig, &[3], Some(PONG));
    rig.run(Span::millis(300));
    rig.world.heal_all();
    let end = |rig: &Rig| rig.streams.borrow()[&id].end;
    let behind = |rig: &Rig| {
        let seen = rig.servers[3].seen.borrow();
        seen.frozen && end(rig) > seen.offset + 50
    };
    rig.wait("writes that it does not apply", Span::secs(2), behind);
    drop_on(&mut rig, &[1, 2], None);
    rig.kill(0);
    rig.wait("takeover", Span::secs(1), |rig| rig.servers[3].seen.borrow().promotions > 0);
    assert!(rig.servers[3].seen.borrow().offset >= end(&rig), "writes are lost");
}

/// A middlebox may keep the link open, or the EOF may be queued behind data that is not read during
/// a pause.
#[test]
fn a_replication_link_that_never_closes_is_waited_for_only_once() {
    let mut rig = Rig::formed(16);
    rig.run(Span::secs(3));
    rig.servers[3].seen.borrow_mut().endless = Some(0);
    rig.kill(0);
    rig.wait("takeover", Span::millis(2 * TIMEOUT + 1000), |rig| rig.writer(0) == Some(3));
}

/// Both replicas choose the same epoch, as when a host with two primaries shuts down.
#[test]
fn concurrent_manual_failovers_do_not_wait_for_a_timeout() {
    for seed in 0..20 {
        let mut rig = Rig::running(seed);
        for replica in [3, 4] {
            rig.command(replica, &["FAILOVER"]);
        }
        rig.wait("two failovers", Span::millis(300), |rig| {
            !rig.is_replica(3) && !rig.is_replica(4)
        });
    }
}

/// The old primary's packet may arrive before the new primary's. No slot may be uncovered in
/// between.
#[test]
fn all_slots_stay_covered_during_a_manual_failover() {
    for seed in 0..60 {
        let mut rig = Rig::formed(seed);
        rig.command(3, &["FAILOVER"]);
        rig.wait("the new role", Span::secs(5), |rig| rig.writer(0) == Some(3));
        rig.wait("the cluster settles", Span::secs(5), Rig::is_settled);
        for index in 0..6 {
            assert_eq!(rig.logged(index, "Cluster state changed: fail"), 0, "{index}, seed {seed}");
        }
    }
}

/// A claim without votes has its predecessor's epoch. If the predecessor's last claim arrives after
/// its concession, it must not be taken for a new promotion: each would replicate from the other.
#[test]
pub(crate) fn a_delayed_claim_of_the_old_primary_does_not_undo_a_takeover() {
    for seed in 0..20 {
        let mut rig = Rig::formed(seed);
        rig.run(Span::secs(3));
        let hosts: Vec<_> = rig.servers.iter().map(|server| server.host).collect();
        rig.world.link(hosts[0], hosts[3]).jitter = Span::millis(150).0;
        for voter in [1, 2] {
            rig.world.link(hosts[3], hosts[voter]).latency = Span::millis(400).0;
        }
        rig.command(3, &["FAILOVER", "TAKEOVER"]);
        rig.wait("the takeover", Span::secs(1), |rig| !rig.is_replica(3));
        // An idle primary has no packet in flight.
        rig.command(0, &["DELSLOTS", "100"]);
        assert!(!rig.until(Span::secs(2), |rig| rig.is_replica(3)), "seed {seed}: undone");
        assert!(rig.is_replica(0), "seed {seed}");
    }
}

#[test]
fn a_voter_without_a_link_to_the_candidate_votes_over_the_inbound_link() {
    let mut rig = Rig::formed(23);
    let candidate = rig.servers[3].host;
    rig.world.set_inbound_policy(candidate, sim::InboundPolicy::Shut);
    for voter in [1, 2] {
        rig.world.reset(rig.servers[voter].host, candidate);
    }
    rig.run(Span::millis(500));
    rig.command(3, &["FAILOVER", "FORCE"]);
    rig.wait("the election", Span::millis(500), |rig| rig.servers[3].seen.borrow().promotions > 0);
}

#[test]
fn a_takeover_that_a_fast_failover_has_overtaken_succeeds() {
    let mut rig = Rig::formed(24);
    rig.kill(0);
    rig.wait("a fast failover", Span::secs(1), |rig| rig.writer(0) == Some(3));
    assert_eq!(rig.say(3, "FAILOVER TAKEOVER"), "+OK");
    rig.run(Span::millis(TIMEOUT));
    let refusal = "-ERR You should send CLUSTER FAILOVER to a replica";
    assert_eq!(rig.say(3, "FAILOVER TAKEOVER"), refusal);
}

/// The two links are not ordered, so the last packet on one may follow the close of the other.
#[test]
fn a_packet_in_flight_at_the_exit_does_not_prevent_a_fast_failover() {
    for seed in 0..20 {
        let mut rig = Rig::formed(seed);
        let (primary, voter) = (rig.servers[0].host, rig.servers[1].host);
        rig.world.link(primary, voter).jitter = Span::millis(300).0;
        rig.run(Span::millis(1000 + 25 * seed));
        rig.world.link(primary, voter).jitter = 0;
        rig.kill(0);
        let promoted = |rig: &Rig| rig.servers[3].seen.borrow().promotions > 0;
        assert!(rig.until(Span::secs(1), promoted), "seed {seed}");
    }
}
