//! The end of a slot migration, and primaries that have no slot yet.

use crate::migration::opened;
use crate::rig::{Rig, SECOND, TIMEOUT};
use crate::stub::Link;
use cluster::NodeId;
use cluster::markers::Job;
use cluster::message::{DataPlaneState, MigrationReport, ToCluster};
use machine::{Instant, Span};

fn all_agree(rig: &mut Rig, slot: u16, owner: usize) {
    let id = rig.id(owner);
    let knows = |rig: &Rig, index: usize| !rig.servers[index].alive || rig.owner(index, slot) == id;
    rig.wait("all know the owner", Span::secs(3), |rig| (0..6).all(|index| knows(rig, index)));
}

pub(crate) fn has_lease(rig: &Rig, index: usize) -> bool {
    rig.servers[index].seen.borrow().lease.allows(Instant(rig.world.time()))
}

pub(crate) fn move_slot(rig: &mut Rig, slot: u16, from: usize, to: usize) {
    rig.open_slot(slot, from, to);
    assert_eq!(rig.set_slot(to, &format!("{slot} node {}", rig.id(to))), "+OK");
    rig.run(SECOND);
}

/// Server 4 is a primary without slots and server 5 its replica.
pub(crate) fn with_empty_shard(seed: u64) -> Rig {
    form_empty_shard(Rig::formed(seed))
}

fn form_empty_shard(mut rig: Rig) -> Rig {
    for index in [4, 5] {
        assert_eq!(rig.say(index, "RESET"), "+OK");
        assert_eq!(rig.say(index, "MEET 10.0.0.1 7000"), "+OK");
    }
    rig.run(Span::secs(5));
    assert_eq!(rig.say(5, &format!("REPLICATE {}", rig.id(4))), "+OK");
    rig.run(Span::secs(2));
    rig
}

#[test]
fn a_primary_without_slots_has_a_lease_for_its_first_keys() {
    let mut rig = with_empty_shard(1);
    assert!(has_lease(&rig, 4));
    assert!(!rig.is_replica(0), "a replica that is reset replaces nobody");
    rig.cut(&[4]);
    rig.wait("it ends like any other", Span::millis(TIMEOUT), |rig| !has_lease(rig, 4));
}

#[test]
fn a_replica_that_has_left_its_shard_imports_without_waiting_for_a_lease() {
    for (command, source) in
        ["REPLICATE NO ONE", "RESET"].into_iter().flat_map(|command| [(command, 0), (command, 1)])
    {
        let mut rig = Rig::formed(1);
        assert_eq!(rig.say(3, command), "+OK");
        assert_eq!(rig.say(3, "MEET 10.0.0.1 7000"), "+OK");
        rig.run(Span::secs(5));
        for slot in [7, 8].map(|offset| offset + 6000 * source as u16) {
            move_slot(&mut rig, slot, source, 3);
            let has_paused = rig.until(Span::millis(TIMEOUT), |rig| rig.writer(slot) != Some(3));
            assert!(!has_paused, "{command}, slot {slot}");
        }
    }
}

#[test]
fn a_primary_that_dies_during_its_first_import_is_replaced() {
    let mut rig = with_empty_shard(2);
    let five = rig.id(5);
    rig.open_slot(7, 0, 4);
    rig.run(Span::millis(100));
    rig.kill(4);
    rig.wait("a fast failover", SECOND, |rig| has_lease(rig, 5) && rig.open(0) == " [7->-5]");
    rig.restart(4);
    rig.wait("it replicates from its successor", Span::secs(3), |rig| rig.is_replica(4));
    assert_eq!(rig.set_slot(5, &format!("7 node {five}")), "+OK");
    all_agree(&mut rig, 7, 5);
}

#[test]
fn the_target_takes_no_slot_that_the_source_has_not_released() {
    let mut rig = opened(3);
    let (zero, one) = (rig.id(0), rig.id(1));
    rig.world.cut(rig.servers[0].host, rig.servers[1].host);
    let refusal = format!("-ERR Node {zero} has not released hash slot 7. Try again in a moment.");
    assert_eq!(rig.set_slot(1, &format!("7 node {one}")), refusal);
    assert_eq!((rig.owner(1, 7), rig.open(1)), (zero, " [7-<-0]".into()));
    rig.world.heal_all();
    assert_eq!(rig.set_slot(1, &format!("7 node {one}")), "+OK");
    assert_eq!(rig.owner(0, 7), one, "the source knew first");
    all_agree(&mut rig, 7, 1);
}

#[test]
fn a_migration_ends_when_only_the_source_gets_setslot_node() {
    let mut rig = opened(4);
    assert_eq!(rig.set_slot(0, &format!("7 node {}", rig.id(1))), "+OK");
    all_agree(&mut rig, 7, 1);
    assert_eq!((rig.open(0), rig.open(1)), (String::new(), String::new()));
}

#[test]
fn a_former_target_does_not_take_a_slot_that_went_elsewhere() {
    let mut rig = opened(9);
    let (zero, one, two) = (rig.id(0), rig.id(1), rig.id(2));
    rig.set_slot(2, &format!("7 importing {zero}"));
    rig.set_slot(0, &format!("7 migrating {two}"));
    // Once it has heard the new owner's claim, it no longer imports the slot.
    rig.world.cut(rig.servers[1].host, rig.servers[2].host);
    assert_eq!(rig.set_slot(0, &format!("7 node {two}")), "+OK");
    let reply = rig.set_slot(1, &format!("7 node {one}"));
    assert!(reply.contains("has not released hash slot 7"), "{reply}");
    assert_eq!(rig.set_slot(1, "7 stable"), "+OK");
    rig.world.heal_all();
    all_agree(&mut rig, 7, 2);
}

#[test]
fn the_new_owner_outbids_an_epoch_that_the_source_could_not_save() {
    let mut rig = opened(5);
    rig.say(1, "BUMPEPOCH");
    rig.run(SECOND);
    rig.fill_disk(0, true);
    rig.command(0, &["BUMPEPOCH"]);
    rig.run(Span::millis(200));
    assert!(rig.epoch(0) > rig.epoch(1));
    assert_eq!(rig.set_slot(1, &format!("7 node {}", rig.id(1))), "+OK");
    assert!(rig.epoch(1) > rig.epoch(0));
    let refusal =
        "-ERR Can't move hash slot 8 while nodes.conf can't be saved. Check the server log.";
    assert_eq!(rig.set_slot(0, &format!("8 migrating {}", rig.id(1))), refusal);
}

#[test]
pub(crate) fn a_replaced_primary_gains_no_epoch_by_setslot() {
    let mut rig = Rig::formed(6);
    rig.cut(&[1]);
    rig.wait("takeover", Span::secs(10), |rig| rig.writer(6000) == Some(4));
    let (epoch, one) = (rig.epoch(1), rig.id(1));
    let reply = rig.set_slot(1, &format!("7 node {one}"));
    assert_eq!(rig.epoch(1), epoch, "it has a new epoch");
    assert!(reply.starts_with("-ERR My replicas do not"));
    rig.world.heal_all();
    rig.wait("it concedes", Span::secs(5), |rig| rig.is_replica(1));
    all_agree(&mut rig, 6000, 4);
}

#[test]
fn a_replaced_primary_gains_no_epoch_by_setslot_in_a_transaction() {
    let mut rig = Rig::formed(6);
    rig.cut(&[1]);
    rig.wait("takeover", Span::secs(10), |rig| rig.writer(6000) == Some(4));
    let (epoch, one) = (rig.epoch(1), rig.id(1));
    let words = ["setslot", "7", "node", &one.to_string()].map(|word| word.as_bytes().to_vec());
    let commands = vec![(words.to_vec(), DataPlaneState::default())];
    rig.send(1, ToCluster::Transaction { number: 1, commands });
    rig.run(SECOND);
    assert_eq!(rig.epoch(1), epoch);
    let reply = rig.servers[1].seen.borrow_mut().replies.pop().expect("a reply");
    assert!(reply.starts_with("*1\r\n-ERR My replicas do not"), "{reply}");
    rig.world.heal_all();
    rig.wait("it concedes", Span::secs(5), |rig| rig.is_replica(1));
    all_agree(&mut rig, 6000, 4);
}

#[test]
pub(crate) fn a_primary_keeps_its_role_while_it_imports() {
    let mut rig = Rig::formed(7);
    let (zero, one, two) = (rig.id(0), rig.id(1), rig.id(2));
    rig.say(0, "DELSLOTSRANGE 1 5460");
    rig.set_slot(0, &format!("16000 importing {two}"));
    rig.set_slot(1, &format!("0 importing {zero}"));
    rig.set_slot(0, &format!("0 migrating {one}"));
    assert_eq!(rig.set_slot(1, &format!("0 node {one}")), "+OK");
    all_agree(&mut rig, 0, 1);
    assert!(!rig.is_replica(0), "it would discard the imported keys");
    assert_eq!(rig.servers[3].seen.borrow().following, Some(zero));
}

#[test]
fn the_source_of_a_last_slot_accepts_the_command_that_it_has_anticipated() {
    let mut rig = Rig::formed(8);
    let (zero, one) = (rig.id(0), rig.id(1));
    rig.say(0, "DELSLOTSRANGE 1 5460");
    rig.set_slot(1, &format!("0 importing {zero}"));
    rig.set_slot(0, &format!("0 migrating {one}"));
    assert_eq!(rig.set_slot(1, &format!("0 node {one}")), "+OK");
    rig.wait("it follows the claim", Span::millis(100), |rig| rig.is_replica(0));
    assert_eq!(rig.set_slot(0, &format!("0 node {one}")), "+OK");
    all_agree(&mut rig, 0, 1);
}

#[test]
fn a_promoted_replica_imports_a_slot_while_its_former_primary_is_down() {
    let mut rig = Rig::formed(11);
    rig.kill(1);
    rig.wait("a fast failover", SECOND, |rig| has_lease(rig, 4));
    rig.run(Span::millis(2 * TIMEOUT));
    let four = rig.id(4);
    // Each voter sees one of the two migrations as a third party.
    for (source, slot) in [(0, 7), (2, 16000)] {
        rig.open_slot(slot, source, 4);
        assert_eq!(rig.set_slot(4, &format!("{slot} node {four}")), "+OK");
        all_agree(&mut rig, slot, 4);
    }
    assert!(!rig.until(Span::millis(2 * TIMEOUT), |rig| !has_lease(rig, 4)));
}

#[test]
fn a_last_slot_gets_its_owner_when_only_the_source_gets_setslot_node() {
    let mut rig = with_empty_shard(10);
    for (from, to) in [(0, 4), (4, 0)] {
        rig.open_slot(7, from, to);
        assert_eq!(rig.set_slot(from, &format!("7 node {}", rig.id(to))), "+OK");
        all_agree(&mut rig, 7, to);
    }
    rig.wait("the source follows", SECOND, |rig| rig.is_replica(4) && rig.writer(7) == Some(0));
}

#[test]
pub(crate) fn a_replaced_primary_wins_no_slot_after_its_successor_has_left() {
    let mut rig = with_empty_shard(11);
    let migrate = |rig: &mut Rig, from: usize, to: usize| {
        move_slot(rig, 7, from, to);
        rig.run(Span::secs(2));
    };
    migrate(&mut rig, 0, 4);
    rig.cut(&[4]);
    rig.wait("a failover", Span::secs(10), |rig| rig.writer(7) == Some(5));
    migrate(&mut rig, 5, 0);
    assert_eq!(rig.say(0, "DELSLOTS 7"), "+OK");
    rig.run(Span::secs(3));
    rig.world.heal_all();
    assert!(!rig.until(Span::secs(10), |rig| rig.writer(7) == Some(4)), "it serves stale keys");
}

/// Server 0 imports slot 6000 and begins to give `slots` to server 2, all unnoticed by its replica.
/// It dies before the target has taken them.
fn give_unnoticed_and_die(rig: &mut Rig, slots: impl Iterator<Item = u16>) {
    rig.cut(&[3]);
    rig.servers[3].seen.borrow_mut().link = Link::Down;
    move_slot(rig, 6000, 1, 0);
    let [source, target] = [0, 2].map(|at| NodeId(rig.id(at).as_bytes().try_into().unwrap()));
    let (name, epoch, slots) = (NodeId([b'a'; 40]), rig.epoch(0), slots.collect());
    let given = Some(Job { name, source, target, target_shard: target, epoch, slots });
    let report = Box::new(MigrationReport { given, ..<_>::default() });
    rig.send(0, ToCluster::Migration { number: 1, report });
    rig.run(SECOND);
    rig.kill(0);
    // The packets that it has missed must not arrive late.
    for index in [0, 1, 2, 4, 5] {
        rig.world.reset(rig.servers[3].host, rig.servers[index].host);
    }
    rig.run(SECOND);
    rig.world.heal_all();
}

#[test]
fn a_successor_takes_the_slots_of_a_cutover_that_it_has_never_heard_of() {
    for seed in 0..5 {
        for with_own_slots in [false, true] {
            let mut rig = Rig::formed(seed);
            give_unnoticed_and_die(&mut rig, (0..5461).filter(|_| with_own_slots).chain([6000]));
            rig.wait("a failover", Span::secs(10), |rig| rig.writer(6000) == Some(3));
            all_agree(&mut rig, 6000, 3);
            rig.wait("all slots are served", Span::secs(3), Rig::is_settled);
        }
    }
}

/// The source's epoch has overtaken the target's, so epochs do not show who has the slot.
#[test]
fn a_voter_that_missed_a_claim_does_not_give_the_slot_to_the_successor_of_its_source() {
    let mut rig = Rig::formed(3);
    rig.world.cut(rig.servers[1].host, rig.servers[2].host);
    move_slot(&mut rig, 7, 0, 2);
    assert!(rig.say(0, "BUMPEPOCH").starts_with("+BUMPED"));
    rig.run(SECOND);
    assert_eq!(rig.owner(1, 7), rig.id(0), "the voter has heard of the claim");
    rig.kill(0);
    rig.wait("a failover", Span::secs(10), |rig| rig.writer(0) == Some(3));
    rig.world.heal_all();
    all_agree(&mut rig, 7, 2);
}

/// Server 0 gives `slots` to server 4, whose claim server 1 misses, and takes a higher epoch.
fn give_behind_a_voter(rig: &mut Rig, slots: &[u16]) {
    rig.kill(5);
    rig.world.cut(rig.servers[1].host, rig.servers[4].host);
    for slot in slots {
        move_slot(rig, *slot, 0, 4);
    }
    assert!(rig.say(0, "BUMPEPOCH").starts_with("+BUMPED"));
    rig.run(SECOND);
    assert_eq!(rig.owner(1, slots[0]), rig.id(0), "the voter has heard of the claim");
}

#[test]
fn a_failed_target_keeps_its_slot_although_a_voter_and_the_successor_missed_its_claim() {
    let mut rig = with_empty_shard(13);
    rig.cut(&[3]);
    rig.servers[3].seen.borrow_mut().link = Link::Down;
    move_slot(&mut rig, 6000, 1, 0);
    give_behind_a_voter(&mut rig, &[6000]);
    rig.kill(4);
    rig.run(Span::millis(2 * TIMEOUT));
    rig.kill(0);
    // The packets that they have missed must not arrive late.
    for (one, other) in [(3, 0), (3, 1), (3, 2), (3, 4), (1, 4)] {
        rig.world.reset(rig.servers[one].host, rig.servers[other].host);
    }
    rig.world.heal_all();
    rig.wait("a failover", Span::secs(20), |rig| rig.logged(3, "Failover election won") > 0);
    rig.restart(4);
    rig.wait("the target serves the slot", Span::secs(10), |rig| rig.writer(6000) == Some(4));
}

/// Server 1 has missed the reset of server 4, and still takes it for a replica.
fn with_target_unknown_to_a_voter(seed: u64) -> Rig {
    let mut rig = Rig::formed(seed);
    rig.world.cut(rig.servers[1].host, rig.servers[4].host);
    rig = form_empty_shard(rig);
    give_behind_a_voter(&mut rig, &[7, 8]);
    rig
}

fn assert_successor_leaves_slot_7(mut rig: Rig) {
    rig.run(Span::secs(3));
    rig.kill(0);
    rig.wait("a failover", Span::secs(20), |rig| rig.logged(3, "Failover election won") > 0);
    rig.run(SECOND);
    assert_eq!(rig.owner(3, 0), rig.id(3));
    assert_ne!(rig.owner(3, 7), rig.id(3), "the slot is served without its keys");
}

#[test]
fn a_stale_replica_inherits_no_slot_whose_claim_it_knows() {
    let rig = with_target_unknown_to_a_voter(14);
    rig.servers[3].seen.borrow_mut().link = Link::Down;
    assert_successor_leaves_slot_7(rig);
}

#[test]
fn a_current_replica_inherits_no_slot_that_its_shard_has_given_away() {
    let mut rig = with_target_unknown_to_a_voter(15);
    assert_eq!(rig.say(4, "DELSLOTS 7"), "+OK");
    assert_successor_leaves_slot_7(rig);
}

#[test]
fn a_replica_that_missed_only_a_new_epoch_of_its_primary_is_elected() {
    let mut rig = Rig::formed(16);
    rig.cut(&[3]);
    assert!(rig.say(0, "BUMPEPOCH").starts_with("+BUMPED"));
    rig.run(SECOND);
    rig.kill(0);
    rig.world.reset(rig.servers[3].host, rig.servers[0].host);
    rig.world.heal_all();
    rig.wait("a failover", Span::secs(10), |rig| rig.writer(0) == Some(3));
}

#[test]
fn a_replica_that_missed_the_first_slot_of_its_shard_takes_it_over() {
    let mut rig = with_empty_shard(12);
    rig.cut(&[5]);
    rig.servers[5].seen.borrow_mut().link = Link::Down;
    rig.open_slot(7, 0, 4);
    assert!(rig.say(0, "BUMPEPOCH").starts_with("+BUMPED"));
    assert_eq!(rig.set_slot(4, &format!("7 node {}", rig.id(4))), "+OK");
    rig.run(SECOND);
    rig.kill(4);
    (0..5).for_each(|index| rig.world.reset(rig.servers[5].host, rig.servers[index].host));
    rig.run(SECOND);
    rig.world.heal_all();
    rig.wait("a failover", Span::secs(10), |rig| rig.writer(7) == Some(5));
}

/// A restarted replica replays notes from the time when it was the primary itself. Server 4 is in
/// the target's shard.
#[test]
fn a_note_that_names_a_replica_ends_a_migration_only_if_the_slot_has_stayed() {
    for (assignee, open) in [(3, ""), (4, " [7->-1]")] {
        let mut rig = Rig::formed(1);
        let text = format!("7 migrating {},7 node {}", rig.id(1), rig.id(assignee));
        rig.send(3, ToCluster::Note { text });
        rig.run(SECOND);
        rig.kill(0);
        rig.wait("a failover", SECOND, |rig| has_lease(rig, 3));
        assert_eq!(rig.open(3), open);
    }
}
