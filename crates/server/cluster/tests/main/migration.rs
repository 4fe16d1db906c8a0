//! Slot migration with CLUSTER SETSLOT.

use crate::rig::{BOUND, Rig, SECOND, TIMEOUT};
use crate::stub::Link;
use machine::Span;

impl Rig {
    /// Sends a CLUSTER subcommand to a server and returns the reply.
    pub(crate) fn say(&mut self, index: usize, words: &str) -> String {
        let before = self.servers[index].seen.borrow().replies.len();
        self.command(index, &words.split(' ').collect::<Vec<_>>());
        self.wait("an answer", Span::millis(TIMEOUT + 4000), |rig| {
            rig.servers[index].seen.borrow().replies.len() > before
        });
        let replies = &self.servers[index].seen.borrow().replies;
        replies.last().expect("it came").trim_end().to_owned()
    }

    pub(crate) fn set_slot(&mut self, index: usize, words: &str) -> String {
        self.say(index, &format!("SETSLOT {words}"))
    }

    /// Marks a slot as importing at `to`, and as migrating at `from`.
    pub(crate) fn open_slot(&mut self, slot: u16, from: usize, to: usize) {
        assert_eq!(self.set_slot(to, &format!("{slot} importing {}", self.id(from))), "+OK");
        assert_eq!(self.set_slot(from, &format!("{slot} migrating {}", self.id(to))), "+OK");
    }

    /// The migrating and importing slots of a server as in CLUSTER NODES, with node IDs replaced by
    /// server indexes.
    pub(crate) fn open(&self, index: usize) -> String {
        let seen = self.servers[index].seen.borrow();
        let moving = seen.topology.as_ref().and_then(|topology| topology.moving.as_ref());
        let mut text = moving.map_or(String::new(), |moving| moving.to_string());
        for other in 0..6 {
            text = text.replace(&self.id(other), &other.to_string());
        }
        text
    }

    pub(crate) fn owner(&self, index: usize, slot: u16) -> String {
        self.topology(index).owner(slot).map_or(String::new(), |owner| owner.id.to_string())
    }

    pub(crate) fn epoch(&self, index: usize) -> u64 {
        self.topology(index).me().config_epoch
    }
}

#[test]
fn errors_are_those_of_redis() {
    let mut rig = Rig::formed(1);
    let (one, three) = (rig.id(1), rig.id(3));
    let replica = "-ERR Please use SETSLOT only with masters.";
    assert_eq!(rig.set_slot(3, "x y"), replica);
    let cases = [
        ("16384 stable", "Invalid or out of range slot"),
        ("1 stable x", "Invalid CLUSTER SETSLOT action or number of arguments. Try CLUSTER HELP"),
        ("6000 migrating x", "I'm not the owner of hash slot 6000"),
        ("1 migrating x", "I don't know about node x"),
        ("1 importing x", "I'm already the owner of hash slot 1"),
        ("6000 importing x", "I don't know about node x"),
        ("1 node x", "Unknown node x"),
        (&format!("1 migrating {three}"), "Target node is not a master"),
        (&format!("6000 importing {three}"), "Target node is not a master"),
        (&format!("1 node {three}"), "Target node is not a master"),
    ];
    for (words, error) in cases {
        assert_eq!(rig.set_slot(0, words), format!("-ERR {error}"), "{words}");
    }
    assert_eq!(rig.open(0), "");
    rig.servers[0].seen.borrow_mut().keys = 1;
    let kept = "-ERR Can't assign hashslot 1 to a different node while I still hold keys for this \
                hash slot.";
    assert_eq!(rig.set_slot(0, &format!("1 node {one}")), kept);
    assert_eq!(rig.owner(0, 1), rig.id(0));
}

#[test]
fn a_slot_is_moved() {
    let mut rig = opened(2);
    let (zero, one) = (rig.id(0), rig.id(1));
    assert_eq!((rig.open(0), rig.open(1)), (" [7->-1]".into(), " [7-<-0]".into()));
    rig.wait("saved", SECOND, |rig| rig.conf(0).contains("[7->-") && rig.conf(1).contains("[7-<-"));
    let highest = (0..6).map(|index| rig.epoch(index)).max();
    assert_eq!(rig.set_slot(1, &format!("7 node {one}")), "+OK");
    assert_eq!(rig.logged(1, "configEpoch updated after importing slot 7"), 1);
    assert!(Some(rig.epoch(1)) > highest, "its claim counts for more");
    rig.wait("all nodes agree", SECOND, |rig| (0..6).all(|index| rig.owner(index, 7) == one));
    // The old owner got no SETSLOT NODE, but its migrating state is cleared too.
    assert_eq!((rig.open(0), rig.open(1)), (String::new(), String::new()));
    assert_eq!(rig.set_slot(0, &format!("7 node {one}")), "+OK");
    // It has the highest epoch now, and needs no higher one.
    rig.set_slot(1, &format!("8 importing {zero}"));
    let epoch = rig.epoch(1);
    rig.set_slot(1, &format!("8 node {one}"));
    assert_eq!(rig.epoch(1), epoch);
    rig.wait("the cluster settles", SECOND, Rig::is_settled);
}

#[test]
fn a_claim_does_not_end_an_import_but_a_takeover_moves_it() {
    let mut rig = Rig::formed(3);
    let (zero, three) = (rig.id(0), rig.id(3));
    rig.set_slot(1, &format!("7 importing {zero}"));
    // A third node takes the slot. Its claim is newer, but the importing node ignores it.
    let two = rig.id(2);
    rig.set_slot(2, &format!("7 importing {zero}"));
    rig.set_slot(2, &format!("7 node {two}"));
    rig.wait("others know", SECOND, |rig| rig.owner(4, 7) == two);
    assert_eq!((rig.owner(1, 7), rig.open(1)), (zero.clone(), " [7-<-0]".into()));
    rig.set_slot(1, "7 stable");
    rig.wait("it knows", Span::secs(3), |rig| rig.owner(1, 7) == two);
    // The source dies: its successor becomes the source and the owner.
    rig.set_slot(1, &format!("8 importing {zero}"));
    rig.kill(0);
    rig.wait("takeover", Span::secs(10), |rig| rig.owner(1, 8) == three);
    assert_eq!(rig.open(1), " [8-<-3]");
}

/// Starts migrating slot 7 from the first primary to the second.
pub(crate) fn opened(seed: u64) -> Rig {
    let mut rig = Rig::formed(seed);
    rig.open_slot(7, 0, 1);
    rig
}

#[test]
fn a_promoted_replica_of_the_source_continues_the_migration() {
    let mut rig = opened(6);
    let (one, three) = (rig.id(1), rig.id(3));
    rig.kill(0);
    rig.wait("takeover", Span::secs(10), |rig| rig.owner(1, 7) == three);
    assert_eq!((rig.open(3), rig.open(1)), (" [7->-1]".into(), " [7-<-3]".into()));
    assert_eq!(rig.set_slot(1, &format!("7 node {one}")), "+OK");
    rig.wait("all nodes agree", SECOND, |rig| (1..6).all(|index| rig.owner(index, 7) == one));
}

#[test]
fn a_promoted_replica_of_the_target_continues_the_migration() {
    let mut rig = opened(7);
    let (zero, four) = (rig.id(0), rig.id(4));
    rig.kill(1);
    rig.wait("takeover", Span::secs(10), |rig| rig.owner(0, 6000) == four);
    rig.wait("the source turns to it", SECOND, |rig| rig.open(0) == " [7->-4]");
    assert_eq!((rig.owner(4, 7), rig.open(4)), (zero, " [7-<-0]".into()));
}

#[test]
pub(crate) fn open_slots_survive_two_failovers_without_a_sync() {
    // The former primary is elected, or the other replica.
    for last in [0, 4] {
        let mut rig = Rig::running(1).with_two_replicas();
        rig.open_slot(7, 0, 2);
        rig.open_slot(16000, 2, 0);
        rig.run(SECOND);
        rig.servers[last].seen.borrow_mut().link = Link::Down;
        assert_eq!(rig.say(3, "FAILOVER TAKEOVER"), "+OK");
        rig.wait("a failover", BOUND, |rig| rig.writer(0) == Some(3));
        rig.run(SECOND);
        rig.kill(3);
        assert_eq!(rig.say(last, "FAILOVER TAKEOVER"), "+OK");
        rig.wait("a second failover", BOUND, |rig| rig.writer(0) == Some(last));
        assert_eq!(rig.open(last), " [7->-2] [16000-<-2]", "the slots are closed");
    }
}

#[test]
fn a_replica_that_joins_another_shard_closes_its_slots() {
    let mut rig = opened(1);
    rig.wait("the replica knows", SECOND, |rig| rig.open(3) == " [7->-1]");
    assert_eq!(rig.say(3, &format!("REPLICATE {}", rig.id(2))), "+OK");
    assert_eq!(rig.open(3), "");
}

#[test]
fn a_released_slot_is_not_served_without_its_keys() {
    let mut rig = opened(8);
    let one = rig.id(1);
    // The source gets SETSLOT NODE first, and dies before the target gets it.
    rig.world.cut(rig.servers[0].host, rig.servers[1].host);
    assert_eq!(rig.set_slot(0, &format!("7 node {one}")), "+OK");
    rig.kill(0);
    rig.wait("takeover", Span::secs(10), |rig| rig.owner(2, 8) == rig.id(3));
    // The successor owns the slot, and redirects clients to the target for missing keys.
    assert_eq!(rig.open(3), " [7->-1]");
    assert_eq!(rig.set_slot(1, &format!("7 node {one}")), "+OK");
    rig.wait("all nodes agree", SECOND, |rig| (1..6).all(|index| rig.owner(index, 7) == one));
}

#[test]
fn a_slot_stays_with_the_shard_that_was_given_it_when_its_primary_dies() {
    let mut rig = opened(9);
    let (one, four) = (rig.id(1), rig.id(4));
    assert_eq!(rig.set_slot(1, &format!("7 node {one}")), "+OK");
    rig.kill(1);
    rig.wait("takeover", Span::secs(10), |rig| rig.owner(2, 6000) == four);
    rig.wait("with the slot", SECOND, |rig| rig.owner(2, 7) == four);
    // It restarts with a nodes.conf in which it owns the slot.
    rig.restart(1);
    rig.wait("it is a replica", Span::secs(10), |rig| rig.is_replica(1));
    assert!((0..6).all(|index| rig.owner(index, 7) == four));
}

/// No packet may carry the new owner's claim before its nodes.conf does. Otherwise the receivers
/// would treat the claim as withdrawn by the next packet, and its replica would take over without
/// the slot.
#[test]
pub(crate) fn a_slot_stays_with_a_target_whose_disk_was_full() {
    let mut rig = opened(10);
    let (zero, one, four) = (rig.id(0), rig.id(1), rig.id(4));
    rig.fill_disk(1, true);
    rig.command(1, &["SETSLOT", "7", "NODE", &one]);
    // The source itself releases the slot without a claim.
    let known = |rig: &Rig| [2, 3, 4, 5].iter().any(|index| rig.owner(*index, 7) != zero);
    assert!(!rig.until(SECOND, known), "the claim was announced before it was saved");
    rig.kill(1);
    rig.wait("takeover", Span::secs(10), |rig| rig.owner(2, 6000) == four);
    rig.wait("with the slot", SECOND, |rig| rig.owner(2, 7) == four);
}

#[test]
fn a_partitioned_primary_does_not_reclaim_a_slot_that_its_successor_migrated() {
    for seed in 100..110 {
        let mut rig = opened(seed);
        let (zero, one, four) = (rig.id(0), rig.id(1), rig.id(4));
        assert_eq!(rig.set_slot(1, &format!("7 node {one}")), "+OK");
        rig.cut(&[1]);
        let replaced = |rig: &Rig| (0..3).step_by(2).all(|index| rig.owner(index, 6000) == four);
        rig.wait("takeover", Span::secs(20), replaced);
        rig.run(SECOND);
        rig.set_slot(0, &format!("7 importing {four}"));
        rig.set_slot(4, &format!("7 migrating {zero}"));
        assert_eq!(rig.set_slot(0, &format!("7 node {zero}")), "+OK");
        rig.set_slot(4, &format!("7 node {zero}"));
        rig.run(SECOND);
        rig.world.heal_all();
        rig.run(Span::secs(15));
        for index in 0..6 {
            assert_eq!(rig.owner(index, 6000), four, "at {index} in seed {seed}");
            assert_eq!(rig.owner(index, 7), zero, "at {index} in seed {seed}");
        }
    }
}

#[test]
fn a_primary_that_loses_its_last_slot_becomes_a_replica() {
    let mut rig = Rig::formed(4);
    let one = rig.id(1);
    rig.say(0, "DELSLOTSRANGE 1 5460");
    rig.set_slot(0, &format!("0 migrating {one}"));
    assert_eq!(rig.set_slot(0, &format!("0 node {one}")), "+OK");
    assert!(!rig.is_replica(0), "its peers would leave the slot to any claim");
    assert_eq!(rig.open(0), "");
    assert_eq!(rig.set_slot(1, &format!("0 node {one}")), "+OK");
    rig.wait("all nodes agree", SECOND, |rig| rig.owner(2, 0) == one && rig.is_replica(0));
    assert_eq!(rig.set_slot(0, "0 stable"), "-ERR Please use SETSLOT only with masters.");
    // CLUSTER FORGET cancels migrations that involve the forgotten node.
    rig.set_slot(2, &format!("5 importing {one}"));
    assert_eq!(rig.open(2), " [5-<-1]");
    assert_eq!(rig.say(2, &format!("FORGET {one}")), "+OK");
    assert_eq!(rig.open(2), "");
}

/// A cluster of only two primaries: each needs the other for its lease.
fn two_primaries() -> Rig {
    let mut rig = Rig::apart(4);
    for (index, range) in [(0, "0 8191"), (1, "8192 16383")] {
        assert_eq!(rig.say(index, &format!("ADDSLOTSRANGE {range}")), "+OK");
        assert_eq!(rig.say(index, &format!("SET-CONFIG-EPOCH {}", index + 1)), "+OK");
    }
    assert_eq!(rig.say(0, "MEET 10.0.0.2 7000"), "+OK");
    rig.wait("both write", Span::secs(10), |rig| {
        (rig.writer(0), rig.writer(16383)) == (Some(0), Some(1)) && rig.owner(1, 0) == rig.id(0)
    });
    rig.run(Span::secs(2));
    rig
}

/// Advances time and asserts that both primaries keep their leases.
fn both_write(rig: &mut Rig) {
    let silent = |rig: &Rig| (rig.writer(0), rig.writer(16383)) != (Some(0), Some(1));
    assert!(!rig.until(Span::millis(3 * TIMEOUT), silent), "a lease ran out");
}

/// The old owner learns that it has lost the slot only once the new owner has saved that.
#[test]
fn a_slow_disk_at_the_new_owner_of_a_slot_costs_no_lease() {
    let mut rig = two_primaries();
    let (host, to) = (rig.servers[1].host, rig.id(1));
    rig.world.fill_disk(host, true);
    rig.command(1, &["SETSLOT", "1", "NODE", &to]);
    both_write(&mut rig);
    rig.world.fill_disk(host, false);
    rig.wait("it is known", Span::secs(5), |rig| rig.owner(0, 1) == to);
}

/// The loss of a slot is announced before it is saved, and a claim that did not come from an
/// election need not be saved at once to keep the lease.
#[test]
fn a_slow_disk_at_the_old_owner_of_slots_costs_no_lease() {
    let mut rig = two_primaries();
    let (host, to) = (rig.servers[0].host, rig.id(1));
    rig.world.slow_disk(host, 180);
    let end = rig.world.time() + Span::millis(3 * TIMEOUT).0;
    for slot in 1..8000 {
        if rig.world.time() > end {
            break;
        }
        assert_eq!(rig.set_slot(1, &format!("{slot} NODE {to}")), "+OK");
        assert_eq!((rig.writer(0), rig.writer(16383)), (Some(0), Some(1)), "{slot}");
    }
    assert!(rig.world.time() > end, "all slots went too fast");
}

#[test]
fn an_unreachable_cluster_bus_is_logged() {
    let mut rig = Rig::apart(6);
    rig.world.host("elsewhere", std::net::Ipv4Addr::new(10, 0, 0, 99).into());
    assert_eq!(rig.say(0, "MEET 10.0.0.99 7000"), "+OK");
    let line = "Cannot reach the node at 10.0.0.99:7000 on its cluster bus, port 17000";
    rig.wait("the warning is logged", Span::secs(5), |rig| rig.logged(0, line) == 1);
}

/// Tools send CLUSTER FORGET to each node in turn, but gossip spreads it faster.
#[test]
fn forget_succeeds_for_a_node_already_forgotten_through_gossip() {
    let mut rig = Rig::formed(5);
    let five = rig.id(5);
    assert_eq!(rig.say(0, &format!("FORGET {five}")), "+OK");
    rig.wait("another forgets", SECOND, |rig| rig.topology(1).nodes.len() == 5);
    assert_eq!(rig.say(1, &format!("FORGET {five}")), "+OK");
    let nobody = "0123456789012345678901234567890123456789";
    assert_eq!(rig.say(1, &format!("FORGET {nobody}")), format!("-ERR Unknown node {nobody}"));
}
