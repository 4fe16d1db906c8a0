//! Two faults at a time: where one owner's lease ends and the next one's begins.

use crate::rig::{Rig, TIMEOUT};
use cluster::message::PacketFilter;
use machine::Span;

/// Server 4 leaves server 1 for server 0, which has two replicas then.
fn two_replicas(seed: u64) -> Rig {
    let mut rig = Rig::formed(seed);
    let id = rig.id(0);
    rig.command(4, &["REPLICATE", &id]);
    rig.wait("it follows", Span::secs(5), |rig| {
        rig.servers.iter().all(|server| {
            let seen = server.seen.borrow();
            let nodes = &seen.topology.as_ref().expect("it began").nodes;
            nodes.iter().filter(|n| n.primary.is_some_and(|p| p.to_string() == id)).count() == 2
        })
    });
    rig
}

/// Nobody else's voice counts there, and its own obeys the same rules.
#[test]
fn a_lone_primary_hands_over_without_two_writers() {
    for mode in [&["FAILOVER", "TAKEOVER"][..], &["FAILOVER", "FORCE"], &["FAILOVER"]] {
        let mut rig = Rig::apart(11);
        rig.command(0, &["ADDSLOTSRANGE", "0", "16383"]);
        rig.wait("a lease", Span::secs(4), |rig| rig.writer(0) == Some(0));
        rig.command(1, &["MEET", "10.0.0.1", "7000"]);
        let known = |rig: &Rig| {
            let seen = rig.servers[1].seen.borrow();
            let nodes = seen.topology.as_ref().map(|t| t.nodes.clone()).unwrap_or_default();
            nodes.len() == 2 && nodes.iter().all(|n| !n.handshake && n.linked)
        };
        rig.wait("they know each other", Span::secs(5), known);
        let id = rig.id(0);
        rig.command(1, &["REPLICATE", &id]);
        rig.wait("it follows", Span::secs(5), |rig| rig.is_replica(1));
        rig.run(Span::secs(3));
        rig.command(1, mode);
        rig.wait("handed over", Span::millis(2 * TIMEOUT), |rig| rig.writer(0) == Some(1));
        rig.wait("concession", Span::secs(5), |rig| rig.is_replica(0));
    }
}

const ASKED: &str = "Manual failover requested by replica";

/// That it writes no more it says before it has saved that: its successor waits for nothing else.
#[test]
fn a_handover_does_not_wait_for_the_old_primarys_disk() {
    let mut rig = Rig::formed(12);
    let host = rig.servers[0].host;
    rig.run(Span::secs(3));
    rig.world.fill_disk(host, true);
    rig.command(3, &["FAILOVER"]);
    rig.wait("it stops", Span::secs(1), |rig| rig.logged(0, ASKED) > 0);
    rig.wait("handed over", Span::millis(200), |rig| rig.writer(0) == Some(3));
    // Who forgets that it has conceded gets no lease: others know better.
    rig.kill(0);
    rig.world.fill_disk(host, false);
    rig.restart(0);
    let two = |rig: &Rig| rig.writer(0) != Some(3);
    assert!(!rig.until(Span::millis(3 * TIMEOUT), two), "the old primary writes");
    assert!(rig.is_replica(0));
}

/// Writers wait for no disk before there is anything to save about them.
#[test]
fn a_handover_stops_nobody_while_its_epoch_is_saved() {
    let mut rig = Rig::formed(13);
    let host = rig.servers[3].host;
    rig.run(Span::secs(3));
    let replies = rig.servers[3].seen.borrow().replies.len();
    rig.world.fill_disk(host, true);
    rig.command(3, &["FAILOVER"]);
    rig.run(Span::secs(4));
    assert_eq!(rig.servers[3].seen.borrow().replies[replies..], ["+OK\r\n"]);
    assert_eq!(rig.logged(0, ASKED), 0, "its writers wait");
    rig.world.fill_disk(host, false);
    rig.wait("it stops", Span::secs(2), |rig| rig.logged(0, ASKED) > 0);
    rig.wait("handed over", Span::millis(200), |rig| rig.writer(0) == Some(3));
}

/// Voters would save it, and have the vote to save when it comes.
#[test]
fn the_epoch_of_a_handover_is_not_spoken_of_before() {
    let mut rig = Rig::formed(14);
    rig.run(Span::secs(3));
    let epoch = |rig: &Rig, index: usize| {
        let seen = rig.servers[index].seen.borrow();
        seen.topology.as_ref().map_or(0, |topology| topology.current_epoch)
    };
    let before = epoch(&rig, 1);
    rig.pause(0);
    rig.command(3, &["FAILOVER"]);
    rig.run(Span::millis(1500));
    assert_eq!([3, 1, 2].map(|index| epoch(&rig, index)), [before + 1, before, before]);
    rig.resume(0);
    rig.wait("handed over", Span::millis(200), |rig| rig.writer(0) == Some(3));
    assert_eq!([3, 1, 2].map(|index| epoch(&rig, index)), [before + 1; 3]);
}

/// Whoever wins an election writes nothing while votes for the next candidate may elect that one.
#[test]
fn a_winner_that_is_slow_to_say_so_waits_for_its_rival() {
    let mut rig = two_replicas(3);
    let granted = |rig: &Rig, index: usize| {
        let text = format!("Failover auth granted to {}", rig.id(index));
        rig.logged(1, &text) > 0 && rig.logged(2, &text) > 0
    };
    rig.kill(0);
    rig.wait("a vote", Span::secs(5), |rig| granted(rig, 3) || granted(rig, 4));
    let (first, second) = if granted(&rig, 3) { (3, 4) } else { (4, 3) };
    let (slow, rival) = (rig.servers[first].host, rig.servers[second].host);
    rig.world.fill_disk(slow, true);
    rig.wait("another vote", Span::secs(5), |rig| granted(rig, second));
    rig.world.fill_disk(rival, true);
    rig.world.fill_disk(slow, false);
    let claimed = rig.until(Span::secs(1), |rig| rig.servers[first].seen.borrow().promotions > 0);
    assert!(claimed, "the first winner never said so");
    assert!(!rig.until(Span::secs(1), |rig| rig.writer(0).is_some()), "it writes");
    rig.world.fill_disk(rival, false);
    rig.wait("one of them writes", Span::secs(10), |rig| rig.writer(0) == Some(second));
    rig.wait("the other follows", Span::secs(5), |rig| rig.is_replica(first));
}

/// Only its word of newer data is left of a replica that has died for good.
#[test]
fn a_recovering_primary_does_not_wait_for_the_dead() {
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

/// It was asked while recovering, and that answer does not count. Links that are made anew lose
/// what is published meanwhile.
#[test]
fn links_to_a_primary_that_has_started_again_stay() {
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

/// Its host crashed once, and nobody has closed the link it had to others.
#[test]
fn what_a_crash_left_of_a_link_hides_no_later_death() {
    let mut rig = Rig::formed(6);
    let host = rig.servers[3].host;
    rig.servers[3].alive = false;
    rig.world.crash(host);
    rig.world.power_on(host);
    rig.restart(3);
    rig.wait("it is back", Span::secs(10), |rig| rig.is_replica(3) && rig.is_settled());
    rig.run(Span::secs(2));
    rig.command(3, &["FAILOVER"]);
    rig.wait("handed over", Span::secs(5), |rig| rig.writer(0) == Some(3));
    rig.run(Span::secs(2));
    rig.kill(3);
    rig.wait("takeover", Span::millis(500), |rig| rig.writer(0) == Some(0));
}

/// When something was logged first, by one of the two replicas.
fn logged_at(rig: &Rig, text: &str) -> Option<u64> {
    let replica = |host: &str| host == "s3" || host == "s4";
    let entries = rig.world.transcript().iter();
    entries.filter(|e| replica(&e.host) && e.text.contains(text)).map(|e| e.time).next()
}

/// Its shard needs it more than the orphan does. The twin, where the primary lives, shows when it
/// would have left.
#[test]
fn no_replica_migrates_away_from_a_dead_primary() {
    const MOVES: &str = "Migrating to orphaned master";
    const NOTED: &str = "is gone";
    const BACK: &str = "Failover election won";
    let seed = 6;
    let mut twin = two_replicas(seed);
    let start = twin.world.time();
    assert_eq!(logged_at(&twin, MOVES), None, "too early to be told apart");
    twin.wait("it migrates", Span::secs(7), |rig| logged_at(rig, MOVES).is_some());
    let due = twin.world.time();
    let mut between = 0;
    for before in (40..=160).step_by(40) {
        let mut rig = two_replicas(seed);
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
        // Who left before the death was noted did nothing wrong.
        assert!(moved.is_none_or(|at| at <= noted), "{before} ms before it was due");
    }
    assert!(between > 0, "no death shortly before a migration was due");
}

/// A primary that is back, and writes, may die while its replica still stands for election and
/// applies nothing.
#[test]
fn a_candidate_reads_what_was_written_while_it_stood() {
    const PONG: u16 = 1;
    let mut rig = Rig::formed(15);
    let id = rig.id(0);
    rig.run(Span::secs(3));
    rig.cut(&[0]);
    rig.wait("a candidate", Span::secs(5), |rig| rig.logged(3, "Start of election") > 0);
    // It shall not hear that its primary has a lease.
    let filter = PacketFilter { packet_type: Some(PONG), closes: false };
    rig.servers[3].seen.borrow_mut().filter = Some(filter);
    rig.run(Span::millis(300));
    rig.world.heal_all();
    let end = |rig: &Rig| rig.streams.borrow()[&id].end;
    let behind = |rig: &Rig| {
        let seen = rig.servers[3].seen.borrow();
        seen.frozen && end(rig) > seen.offset + 50
    };
    rig.wait("writes that it does not apply", Span::secs(2), behind);
    rig.kill(0);
    rig.wait("takeover", Span::secs(1), |rig| rig.servers[3].seen.borrow().promotions > 0);
    assert!(rig.servers[3].seen.borrow().offset >= end(&rig), "writes are lost");
}

/// Some device may keep the link open, or its end waits behind what a paused client does not take.
#[test]
fn a_stream_without_an_end_is_not_waited_for_twice() {
    let mut rig = Rig::formed(16);
    rig.run(Span::secs(3));
    rig.servers[3].seen.borrow_mut().endless = Some(0);
    rig.kill(0);
    rig.wait("takeover", Span::millis(2 * TIMEOUT + 1000), |rig| rig.writer(0) == Some(3));
}

/// Who gives a role away may be heard before who takes it: no slot is missed meanwhile.
#[test]
fn a_role_is_handed_over_and_no_slot_is_missed() {
    for seed in 0..60 {
        let mut rig = Rig::formed(seed);
        rig.command(3, &["FAILOVER"]);
        rig.wait("the new role", Span::secs(5), |rig| rig.writer(0) == Some(3));
        rig.wait("all is well", Span::secs(5), Rig::is_settled);
        for index in 0..6 {
            assert_eq!(rig.logged(index, "Cluster state changed: fail"), 0, "{index}, seed {seed}");
        }
    }
}
