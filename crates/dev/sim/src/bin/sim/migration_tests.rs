//! Slot migrations that meet a fault, such as an end that is partitioned and then replaced.

use crate::deployment::{Deployment, DeploymentSpec};
use crate::scenario::{deployment, formed};
use crate::server::{PORT, ip};
use cluster::NodeId;
use machine::Span;
use sim::InboundPolicy;
use sim::local_client::{ClientQueue, send_locally, show};
use std::cell::RefCell;
use std::rc::Rc;
use wire::value::Value;

/// The key `bar` is in this slot, which server 0 owns.
/// The replicas of servers 0 and 1 are 3 and 4.
const SLOT: u16 = 5061;

fn id(d: &Deployment, server: usize) -> NodeId {
    d.view(server).id().expect("an ID")
}

/// The slot is open from server 0 to server 1.
fn opened() -> Deployment {
    let mut d = formed("deployment seed=1");
    let (source, target) = (id(&d, 0), id(&d, 1));
    d.expect_ok(0, "SET bar 1").expect("it is served");
    d.expect_ok(1, &format!("CLUSTER SETSLOT {SLOT} IMPORTING {source}")).expect("it opens");
    d.expect_ok(0, &format!("CLUSTER SETSLOT {SLOT} MIGRATING {target}")).expect("it opens");
    d
}

/// Partitions a server from all hosts but one.
fn isolate(d: &mut Deployment, server: usize, but: usize) {
    let (host, other) = (d.servers[server].host, d.servers[but].host);
    d.partition(&[host]);
    d.world.heal(host, other);
}

fn client(d: &mut Deployment, server: usize, words: &str) -> Rc<RefCell<ClientQueue>> {
    send_locally(&mut d.world, d.servers[server].host, PORT, words)
}

fn migrate() -> String {
    format!("MIGRATE {} {PORT} bar 0 4000", ip(1))
}

fn reply(d: &mut Deployment, server: usize, words: &str) -> Option<String> {
    d.request(server, words).map(|reply| show(&reply))
}

/// Starts MIGRATE, crashes the target after `delay`, and reads the key at the source.
fn value_after_target_crash(d: &mut Deployment, delay: Span) -> Option<String> {
    let _tool = client(d, 0, &migrate());
    d.run(delay).expect("the invariants hold");
    d.crash(1);
    d.run(Span::secs(6)).expect("the invariants hold");
    reply(d, 0, "GET bar")
}

#[test]
fn the_source_keeps_a_key_that_the_replica_of_the_target_lacks() {
    let mut d = opened();
    isolate(&mut d, 1, 0);
    assert_eq!(value_after_target_crash(&mut d, Span::millis(500)).as_deref(), Some("1"));
}

#[test]
fn no_client_is_sent_to_the_target_while_the_replica_of_the_source_has_the_key() {
    let mut d = opened();
    isolate(&mut d, 0, 1);
    let _tool = client(&mut d, 0, &migrate());
    d.run(Span::millis(100)).expect("the invariants hold");
    let writer = client(&mut d, 0, "INCR bar");
    let count = format!("CLUSTER COUNTKEYSINSLOT {SLOT}");
    assert_eq!(reply(&mut d, 1, &count).as_deref(), Some("1"), "the key has arrived");
    d.run(Span::millis(500)).expect("the invariants hold");
    assert!(writer.borrow().replies.is_empty());
    d.world.heal_all();
    d.run(Span::millis(500)).expect("the invariants hold");
    assert!(writer.borrow().replies.front().is_some_and(|reply| show(reply).starts_with("-ASK")));
}

#[test]
fn a_dead_replica_does_not_stop_a_migration() {
    let mut d = opened();
    d.crash(3);
    d.crash(4);
    assert_eq!(reply(&mut d, 0, &migrate().replace("4000", "60000")).as_deref(), Some("OK"));
}

/// Ends the replication link of the target's replica for good. Its bus links stay up.
fn disconnect_replica(d: &mut Deployment) {
    d.expect_ok(4, "CONFIG SET masterauth wrong").expect("it is accepted");
    assert_eq!(reply(d, 4, "CLIENT KILL TYPE master").as_deref(), Some("1"));
    d.run(Span::millis(100)).expect("the invariants hold");
}

#[test]
fn the_source_keeps_a_key_while_the_replica_of_the_target_reconnects() {
    let mut d = opened();
    disconnect_replica(&mut d);
    assert_eq!(value_after_target_crash(&mut d, Span::millis(1500)).as_deref(), Some("1"));
}

#[test]
fn a_replica_that_cannot_reconnect_does_not_stop_a_migration() {
    let mut d = opened();
    disconnect_replica(&mut d);
    assert_eq!(reply(&mut d, 0, &migrate()).as_deref(), Some("OK"));
}

#[test]
fn the_source_keeps_a_key_until_the_replica_of_the_target_is_marked_as_failed() {
    let mut d = opened();
    d.partition(&[d.servers[4].host]);
    let _tool = client(&mut d, 0, &migrate());
    d.run(Span::millis(1400)).expect("the invariants hold");
    d.crash(1);
    d.world.heal_all();
    d.run(Span::secs(8)).expect("the invariants hold");
    assert_eq!(reply(&mut d, 0, "GET bar").as_deref(), Some("1"));
}

/// Migrates an empty slot from server 0 to server 1.
fn migrate_slot(d: &mut Deployment, slot: u16) {
    let (source, target) = (id(d, 0), id(d, 1));
    let steps = [(1, "IMPORTING", source), (0, "MIGRATING", target), (1, "NODE", target)];
    for (server, step, node) in steps {
        d.expect_ok(server, &format!("CLUSTER SETSLOT {slot} {step} {node}"))
            .expect("it is accepted");
    }
}

/// The target raises its config epoch for the first slot only.
#[test]
fn a_replica_that_has_missed_a_migration_takes_over_the_migrated_slot() {
    for (earlier_slots, restarts) in [(0, false), (0, true), (1, false), (1, true)] {
        let mut d = formed("deployment seed=1");
        (0..earlier_slots).for_each(|slot| migrate_slot(&mut d, slot));
        d.run(Span::millis(500)).expect("the invariants hold");
        d.partition(&[d.servers[4].host]);
        d.run(Span::secs(4)).expect("the invariants hold");
        migrate_slot(&mut d, SLOT);
        d.run(Span::millis(500)).expect("the invariants hold");
        d.crash(1);
        d.world.heal_all();
        if restarts {
            d.power_on(1);
        }
        d.run(Span::secs(10)).expect("the invariants hold");
        assert_eq!(d.writer(SLOT), Some(4), "{earlier_slots} earlier, restarts: {restarts}");
    }
}

/// Server 4 takes the slot over from its primary, which keeps the next slot.
fn split_shard(before: impl FnOnce(&mut Deployment)) -> Deployment {
    let mut d = formed("deployment seed=1");
    migrate_slot(&mut d, SLOT);
    before(&mut d);
    d.run(Span::millis(500)).expect("the invariants hold");
    d.partition(&[d.servers[4].host]);
    migrate_slot(&mut d, SLOT + 1);
    d.run(Span::millis(300)).expect("the invariants hold");
    d.expect_ok(4, "CLUSTER FAILOVER TAKEOVER").expect("it is accepted");
    d.world.heal_all();
    d.run(Span::secs(5)).expect("the invariants hold");
    assert_eq!([d.writer(SLOT), d.writer(SLOT + 1)], [Some(4), Some(1)]);
    d
}

#[test]
fn after_a_split_a_slot_is_migrating_only_at_its_owner() {
    let mut d = split_shard(|d| {
        let (source, target) = (id(d, 1), id(d, 2));
        d.expect_ok(2, &format!("CLUSTER SETSLOT {SLOT} IMPORTING {source}")).expect("it opens");
        d.expect_ok(1, &format!("CLUSTER SETSLOT {SLOT} MIGRATING {target}")).expect("it opens");
    });
    let lists = [1, 4].map(|server| reply(&mut d, server, "CLUSTER NODES").expect("it replies"));
    assert_eq!(lists.map(|nodes| nodes.contains(&format!("[{SLOT}->-"))), [false, true]);
}

#[test]
fn a_takeover_that_leaves_slots_behind_gives_two_shard_ids() {
    let mut d = split_shard(|_| {});
    let [old, new] = [1, 4].map(|server| reply(&mut d, server, "CLUSTER MYSHARDID"));
    assert_ne!(old, new);
    let nodes = reply(&mut d, 4, "CLUSTER NODES").expect("it replies");
    assert!(nodes.contains(&format!("connected {}\n", SLOT + 1)), "{nodes}");
}

/// Partitions the source during a MIGRATE, lets its successor run `commands`, and heals the
/// partition. Returns the value at the target, and how often that has rejected a key.
fn after_delayed_key(is_paused: bool, commands: &[&str], is_finished: bool) -> (String, usize) {
    let mut d = opened();
    // The source keeps the connection of this MIGRATE.
    d.expect_ok(0, &format!("{} COPY", migrate())).expect("it is copied");
    d.expect_ok(1, "ASKING").expect("it is accepted");
    assert_eq!(reply(&mut d, 1, "DEL bar").as_deref(), Some("1"));
    d.partition(&[d.servers[0].host]);
    let _tool = client(&mut d, 0, &format!("{} REPLACE", migrate()));
    d.run(Span::millis(100)).expect("the invariants hold");
    if is_paused {
        d.pause(0);
    }
    d.run(Span::secs(8)).expect("the invariants hold");
    for command in commands {
        d.expect_reply(3, command).expect("the successor serves");
    }
    let finish = format!("CLUSTER SETSLOT {SLOT} NODE {}", id(&d, 1));
    if is_finished {
        d.expect_ok(1, &finish).expect("it is accepted");
    }
    d.world.heal_all();
    d.run(Span::secs(4)).expect("the invariants hold");
    d.expect_ok(1, &finish).expect("it is accepted");
    let statistics = reply(&mut d, 1, "INFO commandstats").expect("it replies");
    let restores = statistics.split("cmdstat_").filter(|line| line.starts_with("restore-asking"));
    let rejected = restores.filter(|line| !line.contains("rejected_calls=0")).count();
    (reply(&mut d, 1, "GET bar").expect("it replies"), rejected)
}

#[test]
fn a_connection_does_not_replace_a_key_that_a_later_one_has_imported() {
    let mut d = opened();
    d.expect_ok(0, &format!("{} COPY", migrate())).expect("it is copied");
    // The operator's connection to the target is older than the source's.
    let late = reply(&mut d, 1, "RESTORE-ASKING bar 0 payload REPLACE");
    assert!(
        late.as_ref().is_some_and(|reply| reply.contains("without this connection")),
        "{late:?}"
    );
}

#[test]
fn a_key_that_the_network_has_delayed_does_not_undo_a_later_write() {
    let migrate = migrate();
    let cases = [(&["SET bar 2", &migrate][..], "2"), (&["DEL bar"][..], "(null)")];
    for (commands, value) in cases {
        for (is_paused, is_finished) in [(false, false), (false, true), (true, false), (true, true)]
        {
            // A running source resets its connection, so that the key never arrives.
            let expected = (value.into(), usize::from(is_paused));
            let found = after_delayed_key(is_paused, commands, is_finished);
            assert_eq!(found, expected, "paused: {is_paused}, finished: {is_finished}");
        }
    }
}

/// The AOF has the marker that gave the slot away, and notes that name former primaries.
#[test]
fn a_restarted_replica_takes_over_a_slot_that_had_left_its_shard_and_returned() {
    let mut d = formed("deployment appendfsync=always");
    let (home, away) = (id(&d, 0), id(&d, 1));
    let steps = [
        (0, format!("MIGRATESLOTS SLOTSRANGE {SLOT} {SLOT} NODE {away}")),
        (0, format!("SETSLOT {SLOT} IMPORTING {away}")),
        (1, format!("SETSLOT {SLOT} MIGRATING {home}")),
        (0, format!("SETSLOT {SLOT} NODE {home}")),
        (3, "FAILOVER".into()),
        (4, "FAILOVER".into()),
    ];
    for (server, step) in steps {
        d.expect_ok(server, &format!("CLUSTER {step}")).expect("it is accepted");
        d.run(Span::secs(5)).expect("the invariants hold");
    }
    d.expect_ok(3, "SET bar 1").expect("it is served");
    d.kill(0);
    d.restart(0);
    d.run(Span::secs(3)).expect("the invariants hold");
    d.crash(3);
    d.run(Span::secs(8)).expect("the invariants hold");
    assert_eq!(reply(&mut d, 0, "GET bar").as_deref(), Some("1"));
}

#[test]
fn undone_scripts_neither_stop_an_atomic_migration_nor_reach_its_target() {
    let mut d = formed("deployment seed=1");
    d.expect_ok(0, "CONFIG SET script-time-limit 2").expect("it is accepted");
    d.expect_ok(0, "SET bar 1").expect("it is served");
    // The source sends the slot, and waits for the target.
    let (source, target) = (d.servers[0].host, d.servers[1].host);
    d.world.link(source, target).latency = Span::millis(20).0;
    let start = format!("CLUSTER MIGRATESLOTS SLOTSRANGE {SLOT} {SLOT} NODE {}", id(&d, 1));
    d.expect_ok(0, &start).expect("it is accepted");
    let state = |d: &mut Deployment| {
        let Some(Value::Array(jobs)) = d.request(0, "CLUSTER GETSLOTMIGRATIONS") else { panic!() };
        let Some(Value::Array(fields)) = jobs.first() else { panic!("{jobs:?}") };
        Vec::from_iter(fields.iter().map(show)).join(" ")
    };
    assert!((0..10_000).any(|_| state(&mut d).contains("replicating")), "{}", state(&mut d));
    let writes = "redis.call('incr','bar')redis.call('set','{bar}new',1)";
    let endless = format!("EVAL {writes}while(true)do(function()end)()end 1 bar");
    // The scripts follow each other faster than a new copy of the slot could reach the target.
    let mut undone = 0;
    while reply(&mut d, 0, &endless).expect("a reply").contains("its writes were undone") {
        undone += 1;
        assert!(undone < 200, "{}", state(&mut d));
        d.run(Span::millis(5)).expect("the invariants hold");
    }
    d.run(Span::secs(3)).expect("the invariants hold");
    assert!(undone > 0 && state(&mut d).contains("success"), "{}", state(&mut d));
    assert_eq!(reply(&mut d, 1, "GET bar").as_deref(), Some("1"));
    assert_eq!(reply(&mut d, 1, "EXISTS {bar}new").as_deref(), Some("0"));
}

/// From now on the replica gets the replication stream, but no bus packets.
fn stop_gossip(d: &mut Deployment, replica: usize) {
    let host = d.servers[replica].host;
    d.world.pause(d.servers[replica].bus);
    d.world.set_inbound_policy(host, InboundPolicy::Shut);
    for other in (0..6).filter(|other| *other != replica) {
        d.world.reset(host, d.servers[other].host);
    }
}

#[test]
fn a_replica_that_is_promoted_before_it_has_met_the_target_keeps_the_slot_open() {
    let (seed, shape) = deployment("deployment node-timeout=15000").expect("it is valid");
    let mut d = Deployment::new(seed, DeploymentSpec { joiners: 1, ..shape });
    d.form().expect("it forms");
    let (host, bus) = (d.servers[3].host, d.servers[3].bus);
    stop_gossip(&mut d, 3);
    d.expect_ok(0, &format!("CLUSTER MEET {} {PORT}", ip(6))).expect("it is accepted");
    d.run(Span::secs(5)).expect("the invariants hold");
    let (source, target) = (id(&d, 0), id(&d, 6));
    for (server, command) in [
        (0, "SET bar 1".into()),
        (6, format!("CLUSTER SETSLOT {SLOT} IMPORTING {source}")),
        (0, format!("CLUSTER SETSLOT {SLOT} MIGRATING {target}")),
        (0, format!("MIGRATE {} {PORT} bar 0 4000", ip(6))),
    ] {
        d.expect_ok(server, &command).expect("it is accepted");
    }
    d.crash(0);
    d.partition(&[host]);
    d.world.resume(bus);
    d.expect_ok(3, "CLUSTER FAILOVER TAKEOVER").expect("it is accepted");
    let nodes = reply(&mut d, 3, "CLUSTER NODES").expect("it replies");
    assert!(!nodes.contains(&format!("{target} ")), "it has met the target: {nodes}");
    d.expect_ok(3, "CONFIG SET cluster-allow-reads-when-down yes").expect("it is accepted");
    let moved = reply(&mut d, 3, "GET bar").expect("it replies");
    assert!(moved.starts_with("-TRYAGAIN"), "{moved}");
    d.world.set_inbound_policy(host, InboundPolicy::Open);
    d.world.heal_all();
    d.run(Span::secs(30)).expect("the invariants hold");
    assert_eq!(reply(&mut d, 3, "GET bar"), Some(format!("-ASK {SLOT} {}:{PORT}", ip(6))));
}

/// The source releases the migrated slot without the target's knowledge, runs `commands` and
/// crashes. A replica that connects makes it replace all notes with a list of its migrations.
fn after_release(commands: &[String], reconnects: bool) -> Deployment {
    let mut d = opened();
    d.expect_ok(0, &migrate()).expect("it is migrated");
    d.world.cut(d.servers[0].host, d.servers[1].host);
    for command in [format!("SETSLOT {SLOT} NODE {}", id(&d, 1))].iter().chain(commands) {
        d.expect_ok(0, &format!("CLUSTER {command}")).expect("it is accepted");
    }
    if reconnects {
        assert_eq!(reply(&mut d, 3, "CLIENT KILL TYPE master").as_deref(), Some("1"));
    }
    d.run(Span::millis(1500)).expect("the invariants hold");
    d.crash(0);
    d.run(Span::secs(10)).expect("the invariants hold");
    d
}

#[test]
fn a_successor_inherits_a_released_slot_that_the_target_has_not_claimed() {
    for reconnects in [false, true] {
        let found = reply(&mut after_release(&[], reconnects), 3, "GET bar");
        assert_eq!(found, Some(format!("-ASK {SLOT} {}:{PORT}", ip(1))), "{reconnects}");
    }
}

#[test]
fn a_successor_serves_a_released_slot_that_addslots_has_taken_back() {
    for reconnects in [true, false] {
        let mut d =
            after_release(&[format!("DELSLOTS {SLOT}"), format!("ADDSLOTS {SLOT}")], reconnects);
        assert_eq!(reply(&mut d, 3, "SET bar 2").as_deref(), Some("OK"), "{reconnects}");
    }
}
