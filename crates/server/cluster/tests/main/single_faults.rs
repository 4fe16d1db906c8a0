//! One fault at a time.

use crate::rig::{BOUND, Rig, TIMEOUT};
use cluster::Config;
use cluster::message::{Message, PacketFilter, ToCluster};
use machine::Span;

#[test]
fn a_cluster_forms() {
    let rig = Rig::formed(1);
    assert_eq!(rig.logged(0, "Cluster state changed: ok"), 1);
    assert_eq!(rig.logged(0, "No cluster configuration found, I'm"), 1);
    assert!((3..6).all(|index| rig.is_replica(index)));
}

/// Otherwise only the sender would get to know the other node.
#[test]
fn a_meet_that_is_lost_with_its_link_is_repeated() {
    const MEET: u16 = 2;
    let known = |rig: &Rig, index: usize| {
        let seen = rig.servers[index].seen.borrow();
        seen.topology
            .iter()
            .flat_map(|topology| &topology.nodes)
            .filter(|node| !node.handshake)
            .count()
    };
    let mut rig = Rig::apart(1);
    let filter = PacketFilter { packet_type: Some(MEET), drops_all: false, closes: true };
    rig.send(1, ToCluster::Filter(filter));
    rig.run(Span::millis(200));
    rig.command(0, &["MEET", "10.0.0.2", "7000"]);
    rig.wait("a lost MEET", BOUND, |rig| rig.logged(1, "drop filter") > 0);
    rig.send(1, ToCluster::Filter(PacketFilter::default()));
    rig.wait("the handshake", BOUND, |rig| known(rig, 0) == 2 && known(rig, 1) == 2);
}

/// The kernel closes its connections and refuses new ones, so no node waits for the node timeout.
#[test]
fn a_killed_primary_is_replaced_within_half_a_second() {
    for seed in 0..4 {
        let mut rig = Rig::formed(seed);
        rig.kill(0);
        rig.wait("takeover", Span::millis(500), |rig| rig.writer(0) == Some(3));
        assert_eq!(rig.logged(1, "is gone"), 1);
        assert_eq!(rig.logged(4, "Cluster state changed: fail"), 0);
        assert_eq!(rig.logged(3, "Failover election won: I'm the new master."), 1);
        rig.wait("the cluster settles", Span::secs(5), Rig::is_settled);
        rig.restart(0);
        rig.wait("rejoin", Span::secs(10), |rig| rig.is_replica(0));
    }
}

/// A shutdown can end that way: the bus thread reconnects after the sockets were shut down.
#[test]
fn an_exit_is_detected_by_voters_that_had_no_link_to_the_primary() {
    let mut rig = Rig::formed(1);
    let id = rig.topology(0).me().id;
    let is_linked =
        |rig: &Rig| rig.topology(1).nodes.iter().any(|node| node.id == id && node.linked);
    rig.send(1, ToCluster::Unlink { id, to: true, from: false });
    rig.wait("the link is closed", BOUND, |rig| !is_linked(rig));
    rig.kill(0);
    rig.wait("takeover", Span::millis(500), |rig| rig.writer(0) == Some(3));
}

#[test]
fn a_voter_that_stalls_while_it_probes_still_detects_the_exit() {
    let mut rig = Rig::formed_with(1, |config| config.node_timeout = 15_000);
    rig.kill(0);
    rig.run(Span::millis(20));
    rig.pause(1);
    rig.run(Span::millis(1500));
    rig.resume(1);
    rig.wait("takeover", Span::secs(2), |rig| rig.writer(0) == Some(3));
}

#[test]
fn without_fast_failover_a_killed_primary_is_not_replaced_before_node_timeout() {
    let mut rig = Rig::formed_with(1, |config| config.fast_failover = false);
    rig.kill(0);
    rig.run(Span::millis(TIMEOUT - 100));
    assert_eq!(rig.writer(0), None);
    rig.wait("takeover", BOUND, |rig| rig.writer(0) == Some(3));
    assert_eq!(rig.logged(1, "is gone"), 0);
}

/// The connections break, but the process still answers on new ones.
#[test]
fn a_primary_whose_links_are_reset_stays() {
    let mut rig = Rig::formed(6);
    for other in 1..6 {
        rig.world.reset(rig.servers[0].host, rig.servers[other].host);
    }
    rig.run(Span::secs(3));
    assert_eq!(rig.writer(0), Some(0));
    assert!((1..6).all(|other| rig.logged(other, "is gone") == 0));
}

#[test]
fn a_paused_primary_comes_back_as_a_replica() {
    for seed in 0..4 {
        let mut rig = Rig::formed(seed);
        rig.pause(1);
        let took = rig.wait("takeover", BOUND, |rig| rig.writer(6000) == Some(4));
        eprintln!("seed {seed}: paused, writable after {took} ms");
        rig.resume(1);
        rig.wait("concession", Span::secs(5), |rig| rig.is_replica(1));
        rig.wait("the cluster settles", Span::secs(10), Rig::is_settled);
    }
}

#[test]
fn a_silent_primary_is_replaced_right_after_fail_and_the_other_shards_keep_serving() {
    for seed in 0..8 {
        let mut rig = Rig::formed(seed).with_two_replicas();
        rig.run(Span::secs(1));
        rig.cut(&[0]);
        rig.wait("FAIL", BOUND, |rig| {
            rig.logged(1, "as failing") + rig.logged(1, "FAIL message") > 0
        });
        let is_replaced = |rig: &Rig| !rig.is_replica(3) || !rig.is_replica(4);
        rig.wait("an election", Span::millis(100), is_replaced);
        rig.run(BOUND);
        assert!(rig.is_replica(3) || rig.is_replica(4), "seed {seed}");
        assert!(
            (1..6).all(|index| rig.logged(index, "Cluster state changed: fail") == 0),
            "seed {seed}"
        );
    }
}

#[test]
fn a_partitioned_primary_is_replaced_and_becomes_a_replica() {
    for seed in 0..4 {
        let mut rig = Rig::formed(seed);
        rig.cut(&[2]);
        let took = rig.wait("takeover", BOUND, |rig| rig.writer(16383) == Some(5));
        eprintln!("seed {seed}: cut off, writable after {took} ms");
        rig.run(Span::secs(5));
        assert!(!rig.is_replica(2));
        rig.world.heal_all();
        rig.wait("concession", Span::secs(20), |rig| rig.is_replica(2));
        rig.wait("the cluster settles", Span::secs(20), Rig::is_settled);
    }
}

#[test]
fn a_primary_partitioned_with_its_replica_is_not_replaced() {
    let mut rig = Rig::formed(3);
    rig.cut(&[0, 3]);
    rig.run(Span::secs(20));
    assert_eq!(rig.writer(0), None);
    assert!(rig.is_replica(3));
    assert_eq!(rig.servers[3].seen.borrow().promotions, 0);
    rig.world.heal_all();
    rig.wait("the cluster settles", Span::secs(20), Rig::is_settled);
    assert_eq!(rig.writer(0), Some(0));
}

#[test]
fn without_a_majority_nothing_is_written_and_nobody_promoted() {
    let mut rig = Rig::formed(4);
    rig.kill(0);
    rig.kill(1);
    rig.run(Span::secs(20));
    for server in &rig.servers[2..6] {
        let seen = server.seen.borrow();
        assert!(!seen.topology.as_ref().expect("it runs").ok);
        assert_eq!(seen.promotions, 0);
    }
    assert_eq!(rig.writer(16383), None);
    rig.restart(0);
    rig.restart(1);
    rig.wait("the cluster settles", Span::secs(20), Rig::is_settled);
}

#[test]
fn a_restart_keeps_name_epochs_and_slots() {
    let mut rig = Rig::formed_with(5, |config| config.fast_failover = false);
    let (id, before) = (rig.id(1), rig.conf(1));
    rig.kill(1);
    rig.run(Span::millis(300));
    rig.restart(1);
    rig.wait("it is back", Span::secs(10), Rig::is_settled);
    assert_eq!(rig.id(1), id);
    assert_eq!(rig.writer(6000), Some(1));
    assert_eq!(rig.logged(1, "Node configuration loaded, I'm"), 1);
    let vars = |text: &str| text.lines().last().map(str::to_string);
    assert_eq!(vars(&rig.conf(1)), vars(&before));
    assert!(rig.conf(1).contains("5461-10922"));
}

#[test]
pub(crate) fn no_vote_is_given_twice_in_an_epoch() {
    for seed in 0..3 {
        let mut rig = Rig::formed(seed);
        rig.kill(0);
        let granted = "Failover auth granted to";
        rig.wait("a vote", Span::secs(8), |rig| rig.logged(1, granted) == 1);
        // A vote is saved before it is sent.
        let epoch: u64 =
            rig.conf(1).rsplit(' ').next().and_then(|n| n.trim().parse().ok()).expect("vars");
        assert!(epoch > 0, "the vote is not saved");
        rig.crash(1);
        rig.wait("the cluster settles", Span::secs(30), Rig::is_settled);
        let again = format!("for epoch {epoch}");
        assert_eq!(rig.logged(1, &format!("{granted} {} {again}", rig.id(3))), 1);
    }
}

/// Nothing has closed the peers' links to it, and with this timeout no PING is due.
#[test]
fn a_node_gets_the_first_messages_after_its_host_has_rebooted() {
    for seed in 1..=5 {
        let mut rig = Rig::formed_with(seed, |config| config.node_timeout = 60_000);
        rig.run(Span::secs(1));
        rig.crash(5);
        rig.run(Span::millis(500));
        for index in 0..5 {
            let message = Message { sharded: false, channel: b"news".into(), message: vec![] };
            rig.send(index, ToCluster::Messages(vec![message]));
        }
        rig.run(Span::millis(200));
        assert_eq!(rig.servers[5].seen.borrow().messages.len(), 5, "seed {seed}");
    }
}

#[test]
fn two_servers_cannot_share_a_configuration() {
    let mut rig = Rig::apart(1);
    let host = rig.servers[0].host;
    rig.run(Span::secs(1));
    let stub = rig.servers[0].stub;
    let second = rig.world.start(host, move |seed| {
        let config = Config::default();
        Box::new(cluster::Cluster::new(cluster::Setup { config, seed, node: stub }))
    });
    rig.run(Span::secs(1));
    assert_eq!(rig.world.exit_status(second), Some(1));
    assert_eq!(rig.logged(0, "is already used by a different Redis Cluster node"), 1);
}

#[test]
fn a_lone_primary_has_itself_as_majority() {
    let mut rig = Rig::apart(7);
    rig.command(0, &["addslotsrange", "0", "16383"]);
    rig.wait("a lease", Span::secs(4), |rig| rig.writer(0) == Some(0));
    rig.run(Span::secs(5));
    assert_eq!(rig.writer(0), Some(0));
}

#[test]
fn commands_answer_as_redis_does() {
    let mut rig = Rig::apart(8);
    let unknown = "0".repeat(40);
    let cases: [(&[&str], &str); 13] = [
        (&["addslots", "1", "2"], "+OK"),
        (&["addslots", "2"], "-ERR Slot 2 is already busy"),
        (&["addslots", "16384"], "-ERR Invalid or out of range slot"),
        (
            &["addslotsrange", "9", "5"],
            "-ERR start slot number 9 is greater than end slot number 5",
        ),
        (&["addslots", "5", "5"], "-ERR Slot 5 specified multiple times"),
        (&["delslotsrange", "1", "1"], "+OK"),
        (&["delslots", "1"], "-ERR Slot 1 is already unassigned"),
        (&["meet", "nowhere", "1"], "-ERR Invalid node address specified: nowhere:1"),
        (&["replicate", &unknown], "-ERR Unknown node 0000000000000000000000000000000000000000"),
        (&["set-config-epoch", "4"], "+OK"),
        (&["set-config-epoch", "5"], "-ERR Node config epoch is already non-zero"),
        (&["bumpepoch"], "+STILL 4"),
        (&["saveconfig"], "+OK"),
    ];
    rig.run(Span::millis(200));
    for (words, _) in &cases {
        rig.command(0, words);
    }
    rig.run(Span::secs(1));
    let seen = rig.servers[0].seen.borrow();
    let expected: Vec<String> = cases.iter().map(|(_, reply)| format!("{reply}\r\n")).collect();
    assert_eq!(seen.replies, expected);
}

#[test]
fn full_disks_at_the_voters_delay_a_failover() {
    let mut rig = Rig::formed(9);
    rig.kill(0);
    (1..3).for_each(|index| rig.fill_disk(index, true));
    rig.run(Span::secs(10));
    assert_eq!(rig.servers[3].seen.borrow().promotions, 0);
    (1..3).for_each(|index| rig.fill_disk(index, false));
    rig.wait("takeover", Span::secs(10), |rig| rig.writer(0) == Some(3));
}

/// nodes.conf holds the time of each node's last pong, so any rewrite changes its content.
#[test]
fn nodes_conf_is_written_only_when_it_changes() {
    let mut rig = Rig::formed(17);
    rig.run(Span::secs(3));
    let files = |rig: &Rig| (0..6).map(|index| rig.conf(index)).collect::<Vec<_>>();
    let before = files(&rig);
    rig.run(Span::secs(10));
    assert!(files(&rig) == before, "nothing has changed");
    let config = Config { node_timeout: TIMEOUT, replica_no_failover: true, ..Config::default() };
    rig.send(3, ToCluster::Settings(Box::new(config)));
    let id = rig.id(3);
    let kept = |conf: &str| conf.lines().any(|l| l.starts_with(&id) && l.contains("nofailover"));
    rig.wait("all keep what it says of itself", Span::secs(3), |rig| {
        files(rig).iter().all(|conf| kept(conf))
    });
}

#[test]
fn a_forgotten_node_stays_once_it_is_met_again_and_until_it_is_forgotten_again() {
    let mut rig = Rig::formed(22);
    let id = rig.id(5);
    let knows = |rig: &Rig, index: usize| {
        rig.topology(index).nodes.iter().any(|node| node.id.to_string() == id)
    };
    assert_eq!(rig.say(0, &format!("FORGET {id}")), "+OK");
    rig.wait("all forget it", Span::secs(5), |rig| (0..5).all(|index| !knows(rig, index)));
    assert_eq!(rig.say(5, "RESET"), "+OK");
    assert_eq!(rig.say(5, "MEET 10.0.0.1 7000"), "+OK");
    rig.wait("the handshake", Span::secs(2), |rig| knows(rig, 0));
    assert!(!rig.until(Span::secs(10), |rig| !knows(rig, 0)), "the old removal applies again");
    assert_eq!(rig.say(5, "MEET 10.0.0.2 7000"), "+OK");
    rig.wait("another handshake", Span::secs(2), |rig| knows(rig, 1));
    assert_eq!(rig.say(1, &format!("FORGET {id}")), "+OK");
    rig.wait("the new removal spreads", Span::secs(5), |rig| !knows(rig, 0));
}

/// Connection IDs are reused, so a link that stays on record becomes that of another member.
#[test]
fn the_link_to_an_address_that_a_clone_has_taken_is_closed_for_its_member() {
    let mut rig = Rig::running(1);
    let replaced = rig.id(5);
    rig.kill(5);
    rig.world.copy_disk(rig.servers[0].host, rig.servers[5].host);
    rig.restart(5);
    rig.run(Span::secs(1));
    rig.kill(5);
    rig.run(Span::millis(200));
    for index in 1..5 {
        let topology = rig.topology(index);
        let member = topology.nodes.iter().find(|node| node.id.to_string() == replaced).unwrap();
        assert!(!member.linked, "server {index}");
    }
}
