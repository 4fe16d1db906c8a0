//! Shows that every [`Rule`] is needed: each has a scenario that passes with it and fails without.

use crate::migration_end::{has_lease, move_slot, with_empty_shard};
use crate::rig::{BOUND, REMOVED, Rig, SECOND, TIMEOUT};
use crate::stub::Link;
use crate::{best_replica, failover_races, leases, migration, migration_end, single_faults};
use cluster::Rule;
use cluster::message::{ExternalElection, PacketFilter, ToCluster};
use machine::Span;
use sim::InboundPolicy;

const LONG_TIMEOUT: u64 = 10_000;
/// What the checker says when two servers accept writes to a slot.
const TWO_WRITERS: &str = "may write";

/// A scenario that needs the rule, and the text with which it fails without it.
fn case(rule: Rule) -> (fn(), &'static str) {
    match rule {
        Rule::GrantMajority | Rule::FreshGrants | Rule::Acknowledgement => (
            leases::a_takeover_without_a_concession_gets_no_lease_from_a_plain_majority,
            TWO_WRITERS,
        ),
        Rule::SentTime => (grants_arrive_late, TWO_WRITERS),
        Rule::StatedDuration => (the_primary_has_a_longer_timeout, TWO_WRITERS),
        Rule::ClosedLink => (a_firewall_imitates_an_exit, TWO_WRITERS),
        Rule::Predecessor => (a_takeover_follows_a_partition_at_once, TWO_WRITERS),
        Rule::SavedClaim => (a_voter_forgets_a_takeover, TWO_WRITERS),
        Rule::LongestGrant => (the_voters_lower_their_timeout, TWO_WRITERS),
        Rule::InheritedGrant => (a_voter_with_a_longer_timeout_is_replaced, TWO_WRITERS),
        Rule::Release => (migration_end::a_primary_keeps_its_role_while_it_imports, TWO_WRITERS),
        Rule::AppliedFirst => (
            leases::an_elected_replica_wins_a_tie_against_a_primary_that_once_replaced_it,
            TWO_WRITERS,
        ),
        Rule::OwnedSlots | Rule::OutdatedClaim => (
            migration_end::a_replaced_primary_wins_no_slot_after_its_successor_has_left,
            "it serves stale keys",
        ),
        Rule::PendingVote | Rule::RivalVote => (
            failover_races::an_election_winner_that_announces_late_waits_for_its_rival,
            "it writes",
        ),
        Rule::OneProcess => (a_clone_of_a_primary_starts, TWO_WRITERS),
        Rule::ReplacedEmpty => (an_empty_primary_misses_its_successor, "both import keys"),
        Rule::OneVote => (two_shards_fail_over_at_once, "two winners in one epoch"),
        Rule::PassedSeat => (a_primary_and_its_successor_vote, "two winners in one epoch"),
        Rule::SavedVote => (single_faults::no_vote_is_given_twice_in_an_epoch, "is not saved"),
        Rule::SilentPrimary => (only_the_replicas_see_an_exit, "a working primary was replaced"),
        Rule::VoteMajority => (a_minority_forces_a_failover, "a working primary was replaced"),
        Rule::CurrentSlots => (a_replica_has_missed_a_failover, "a working primary was replaced"),
        Rule::NoExternalVote => (a_replica_has_missed_lossless_mode, "it was elected"),
        Rule::Drain => (
            failover_races::a_candidate_applies_the_writes_received_during_its_election,
            "are lost",
        ),
        Rule::Rank => (
            best_replica::a_slow_disk_does_not_let_a_replica_with_less_data_win_a_fast_failover,
            "are lost",
        ),
        Rule::OwnShard => (a_replica_brings_another_shards_offset, "are lost"),
        Rule::Recovery => (a_primary_restarts_empty, "are lost"),
        Rule::ProvisionalEpoch => (a_takeover_has_missed_a_migration, "the slot was taken back"),
        Rule::UndisputedClaim => (a_takeover_is_not_corrected, "the slot was taken back"),
        Rule::Outbid => (a_source_has_missed_the_end_of_a_migration, "the slot was taken back"),
        Rule::OpenSlotsStay => {
            (migration::open_slots_survive_two_failovers_without_a_sync, "the slots are closed")
        }
        Rule::HigherEpoch | Rule::PacketOrder => {
            (failover_races::a_delayed_claim_of_the_old_primary_does_not_undo_a_takeover, "undone")
        }
        Rule::NoEpochWhenReplaced => {
            (migration_end::a_replaced_primary_gains_no_epoch_by_setslot, "it has a new epoch")
        }
        Rule::ExternalLease => {
            (a_deposed_target_sees_a_later_epoch_of_its_source, "it has a new epoch")
        }
        Rule::ElectedWithoutSlots => {
            (the_witnesses_elect_a_replica_that_inherits_no_slot, "it cannot stand again")
        }
        Rule::SavedFirst => (
            migration::a_slot_stays_with_a_target_whose_disk_was_full,
            "announced before it was saved",
        ),
    }
}

#[test]
fn every_rule_is_needed() {
    let failure = |rule, scenario: fn()| {
        REMOVED.set(rule);
        let payload = std::panic::catch_unwind(scenario).err()?;
        let text = payload.downcast_ref::<&str>().map(|text| text.to_string());
        text.or_else(|| payload.downcast_ref::<String>().cloned())
    };
    let problems = Rule::ALL.iter().filter_map(|&rule| {
        let (scenario, expected) = case(rule);
        match (failure(None, scenario), failure(Some(rule), scenario)) {
            (Some(why), _) => Some(format!("with {rule:?}: {why}")),
            (None, Some(why)) if why.contains(expected) => None,
            (None, why) => Some(format!("without {rule:?}: {why:?}, not {expected:?}")),
        }
    });
    let problems: Vec<String> = problems.collect();
    assert!(problems.is_empty(), "{}", problems.join("\n"));
}

/// Breaks the links between server 0 and these servers, and makes new ones be refused.
fn refuse_links(rig: &mut Rig, peers: &[usize]) {
    let primary = rig.servers[0].host;
    rig.world.set_inbound_policy(primary, InboundPolicy::Shut);
    for host in peers.iter().map(|peer| rig.servers[*peer].host) {
        rig.world.set_inbound_policy(host, InboundPolicy::Shut);
        rig.world.reset(primary, host);
    }
}

fn await_successor(rig: &mut Rig) {
    rig.wait("a failover", Span::millis(2 * LONG_TIMEOUT), |rig| rig.writer(0) == Some(3));
}

fn assert_writer(rig: &Rig, index: usize) {
    assert_eq!(rig.writer(0), Some(index), "a working primary was replaced");
}

/// The outcome depends on the phase of the heartbeats.
fn grants_arrive_late() {
    (0..10).for_each(|phase| grants_arrive_late_after(Span::millis(50 * phase)));
}

fn grants_arrive_late_after(delay: Span) {
    let mut rig = Rig::running(1);
    for voter in [1, 2] {
        rig.world.link(rig.servers[voter].host, rig.servers[0].host).latency = 450_000_000;
    }
    rig.run(Span::secs(2));
    rig.run(delay);
    let hosts: Vec<_> = rig.servers.iter().map(|server| server.host).collect();
    hosts[1..3].iter().for_each(|voter| rig.world.cut_one_way(hosts[0], *voter));
    hosts[3..].iter().for_each(|replica| rig.world.cut(hosts[0], *replica));
    assert_eq!(rig.say(3, "FAILOVER TAKEOVER"), "+OK");
    await_successor(&mut rig);
}

fn the_primary_has_a_longer_timeout() {
    let mut rig = Rig::running(1);
    rig.set_timeout(0, LONG_TIMEOUT);
    rig.run(Span::secs(5));
    rig.cut(&[0]);
    await_successor(&mut rig);
}

fn the_voters_lower_their_timeout() {
    let mut rig = Rig::formed_with(1, |config| config.node_timeout = LONG_TIMEOUT);
    rig.run(SECOND);
    rig.cut(&[0]);
    (1..6).for_each(|index| rig.set_timeout(index, TIMEOUT));
    await_successor(&mut rig);
}

fn a_voter_with_a_longer_timeout_is_replaced() {
    let mut rig = Rig::running(1);
    (0..2).for_each(|index| rig.set_timeout(index, LONG_TIMEOUT));
    rig.run(Span::millis(LONG_TIMEOUT));
    rig.cut(&[0]);
    assert_eq!(rig.say(4, "FAILOVER"), "+OK");
    await_successor(&mut rig);
}

fn a_firewall_imitates_an_exit() {
    let mut rig = Rig::running(1);
    refuse_links(&mut rig, &[1, 2, 3, 4, 5]);
    await_successor(&mut rig);
}

fn only_the_replicas_see_an_exit() {
    let mut rig = Rig::running(1);
    refuse_links(&mut rig, &[3, 4, 5]);
    rig.run(SECOND);
    assert_eq!(rig.logged(3, "Starting a failover election"), 1);
    assert_writer(&rig, 0);
}

fn a_takeover_follows_a_partition_at_once() {
    let mut rig = Rig::running(1);
    rig.cut(&[0]);
    assert_eq!(rig.say(3, "FAILOVER TAKEOVER"), "+OK");
    await_successor(&mut rig);
}

/// After its restart, server 1 would form a majority with the old primary, and server 2 with the
/// new one.
fn a_voter_forgets_a_takeover() {
    let mut rig = Rig::running(1);
    rig.cut(&[0]);
    rig.fill_disk(1, true);
    assert_eq!(rig.say(3, "FAILOVER TAKEOVER"), "+OK");
    rig.run(BOUND);
    rig.kill(1);
    rig.world.heal_all();
    rig.cut(&[0, 1]);
    rig.fill_disk(1, false);
    rig.restart(1);
    rig.wait("the old primary writes", BOUND, |rig| rig.writer(0) == Some(0));
}

fn an_empty_primary_misses_its_successor() {
    let mut rig = with_empty_shard(1);
    assert_eq!(rig.set_slot(4, &format!("7 importing {}", rig.id(0))), "+OK");
    rig.run(SECOND);
    rig.world.cut(rig.servers[4].host, rig.servers[5].host);
    assert_eq!(rig.say(5, "FAILOVER TAKEOVER"), "+OK");
    rig.run(BOUND);
    assert!(has_lease(&rig, 5) && !has_lease(&rig, 4), "both import keys");
}

fn two_shards_fail_over_at_once() {
    let mut rig = Rig::running(1);
    for replica in [3, 4] {
        rig.command(replica, &["FAILOVER", "FORCE"]);
    }
    let epoch = |rig: &Rig, index: usize| {
        let (host, mut entries) = (format!("s{index}"), rig.world.transcript().iter());
        let entry =
            entries.find(|line| line.host == host && line.text.contains("successful failover"));
        entry.and_then(|line| Some(line.text.split_once("configEpoch")?.1.to_owned()))
    };
    rig.wait("two failovers", BOUND, |rig| !rig.is_replica(3) && !rig.is_replica(4));
    assert_ne!(epoch(&rig, 3), epoch(&rig, 4), "two winners in one epoch");
}

/// Server 5 replaces server 2, which does not learn of that. Each then has one of two candidates
/// on its side of a partition.
fn a_primary_and_its_successor_vote() {
    let mut rig = Rig::running(1).with_two_replicas();
    rig.command(5, &["FAILOVER", "FORCE"]);
    rig.wait("a failover", BOUND, |rig| !rig.is_replica(5));
    rig.cut(&[0, 2, 3]);
    rig.run(Span::millis(50));
    for replica in [3, 4] {
        rig.command(replica, &["FAILOVER", "FORCE"]);
    }
    rig.run(Span::millis(200));
    assert!(!rig.is_replica(4), "the successor does not vote");
    assert!(rig.is_replica(3), "two winners in one epoch");
}

/// Server 5 starts from the files of server 0.
fn a_clone_of_a_primary_starts() {
    let mut rig = Rig::running(1);
    rig.kill(5);
    rig.world.copy_disk(rig.servers[0].host, rig.servers[5].host);
    rig.restart(5);
    rig.run(BOUND);
    assert_writer(&rig, 0);
}

fn a_minority_forces_a_failover() {
    let mut rig = Rig::running(1);
    rig.cut(&[0, 2, 5]);
    assert_eq!(rig.say(3, "FAILOVER FORCE"), "+OK");
    rig.run(Span::secs(6));
    rig.world.heal_all();
    rig.run(BOUND);
    assert_writer(&rig, 0);
}

fn a_replica_has_missed_a_failover() {
    const UPDATE: u16 = 7;
    let mut rig = Rig::running(1).with_two_replicas();
    let filter = PacketFilter { packet_type: Some(UPDATE), ..PacketFilter::default() };
    rig.send(4, ToCluster::Filter(filter));
    rig.cut(&[4]);
    rig.kill(0);
    await_successor(&mut rig);
    rig.world.heal_all();
    rig.world.cut(rig.servers[3].host, rig.servers[4].host);
    rig.run(Span::secs(8));
    assert_writer(&rig, 3);
    assert!(rig.logged(1, "Failover auth denied") > 0);
}

fn a_replica_has_missed_lossless_mode() {
    let mut rig = Rig::running(1);
    rig.servers[0].seen.borrow_mut().external_election = ExternalElection::Eligible;
    rig.run(Span::secs(2));
    rig.kill(0);
    rig.run(BOUND);
    assert!(rig.is_replica(3), "it was elected without the witnesses");
}

/// The replica's view is that after its primary has stepped down to an earlier primary.
fn the_witnesses_elect_a_replica_that_inherits_no_slot() {
    let mut rig = Rig::running(1);
    rig.servers[3].seen.borrow_mut().external_election = ExternalElection::Eligible;
    rig.run(SECOND);
    rig.cut(&[3]);
    let topology = rig.topology(3);
    let primary = topology.owner(0).expect("the slot has an owner").id;
    for (first, last) in topology.ranges(primary) {
        assert_eq!(rig.say(3, &format!("DELSLOTSRANGE {first} {last}")), "+OK");
    }
    rig.send(3, ToCluster::Elected { primary, cause: None });
    rig.wait("its promotion", SECOND, |rig| !rig.is_replica(3));
    rig.world.heal_all();
    assert!(rig.until(BOUND, |rig| rig.is_replica(3)), "it cannot stand again");
}

fn a_replica_brings_another_shards_offset() {
    let mut rig = Rig::running(1);
    rig.servers[1].seen.borrow_mut().offset += 1_000_000;
    rig.run(SECOND);
    rig.servers[4].seen.borrow_mut().link = Link::Down;
    let mut rig = rig.with_two_replicas();
    rig.kill(0);
    rig.wait("a failover", BOUND, |rig| rig.writer(0).is_some());
    assert_eq!(rig.writer(0), Some(3), "the shard's keys are lost");
}

fn a_primary_restarts_empty() {
    let mut rig = Rig::running(1);
    rig.kill(0);
    let written = std::mem::take(&mut rig.servers[0].seen.borrow_mut().offset);
    rig.restart(0);
    rig.wait("a writer", BOUND, |rig| rig.writer(0).is_some());
    let offset = rig.writer(0).map(|index| rig.servers[index].seen.borrow().offset);
    assert!(offset >= Some(written), "the shard's keys are lost");
}

fn assert_migrated(rig: &mut Rig) {
    rig.world.heal_all();
    rig.run(BOUND);
    assert!((0..6).all(|index| rig.owner(index, 7) == rig.id(1)), "the slot was taken back");
}

fn a_takeover_has_missed_a_migration() {
    // After a restart, the replica does not know which nodes run Holdfast.
    for restarts in [false, true] {
        let mut rig = Rig::running(1);
        rig.cut(&[3]);
        move_slot(&mut rig, 7, 0, 1);
        // Each attempt raises its epoch.
        assert_eq!(rig.say(3, "FAILOVER FORCE"), "+OK");
        rig.run(Span::secs(3));
        if restarts {
            rig.kill(3);
            rig.restart(3);
            rig.run(SECOND);
        }
        assert_eq!(rig.say(3, "FAILOVER TAKEOVER"), "+OK");
        assert_migrated(&mut rig);
    }
}

/// Server 1 has the highest epoch, and keeps it when an operator gives it a slot of a shard that is
/// cut off. It is silent when that shard returns and fails over.
fn a_takeover_is_not_corrected() {
    for is_forgotten in [false, true] {
        let mut rig = Rig::running(1);
        rig.say(1, "BUMPEPOCH");
        rig.run(BOUND);
        rig.cut(&[0, 3]);
        rig.run(BOUND);
        for line in ["DELSLOTS 7", "ADDSLOTS 7"] {
            assert_eq!(rig.say(1, line), "+OK");
        }
        rig.run(BOUND);
        assert_eq!(rig.owner(2, 7), rig.id(1));
        if is_forgotten {
            assert_eq!(rig.say(2, &format!("FORGET {}", rig.id(3))), "+OK");
        }
        rig.kill(0);
        rig.pause(1);
        rig.pause(4);
        assert_eq!(rig.say(3, "FAILOVER TAKEOVER"), "+OK");
        rig.world.heal_all();
        rig.run(BOUND);
        rig.resume(1);
        rig.resume(4);
        rig.run(BOUND);
        assert!((1..6).all(|index| rig.owner(index, 7) == rig.id(1)), "the slot was taken back");
        if !is_forgotten {
            assert_eq!(rig.writer(0), Some(3));
        }
    }
}

fn a_source_has_missed_the_end_of_a_migration() {
    assert_migrated(&mut with_outdated_source());
}

/// The target acts alone, because the source is marked as failed.
fn with_outdated_source() -> Rig {
    let mut rig = migration::opened(1);
    rig.cut(&[0, 3]);
    rig.run(BOUND);
    assert_eq!(rig.set_slot(1, &format!("7 node {}", rig.id(1))), "+OK");
    for index in [3, 0, 3, 0] {
        assert!(rig.say(index, "BUMPEPOCH").starts_with("+BUMPED"));
        rig.run(SECOND);
    }
    assert!(rig.epoch(0) > rig.epoch(1));
    rig
}

/// The target still has its write lease, but a new epoch would outbid the replica that the
/// witnesses may have elected.
fn a_deposed_target_sees_a_later_epoch_of_its_source() {
    let mut rig = with_outdated_source();
    rig.servers[1].seen.borrow_mut().external_election = ExternalElection::Eligible;
    rig.run(SECOND);
    let epoch = rig.epoch(1);
    rig.world.heal_all();
    rig.run(BOUND);
    assert_eq!(rig.epoch(1), epoch, "it has a new epoch");
}
