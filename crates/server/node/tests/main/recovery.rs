//! A killed primary recovers its data from its replicas on restart, even if its file is stale.

use crate::deployment::{Deployment, line, say};
use crate::replication::writer;
use machine::Span;
use wire::value::Value;

/// Increments a counter for `millis` milliseconds. Returns the highest acknowledged value.
fn count_up(d: &mut Deployment, millis: u64) -> i64 {
    let desk = d.client(0);
    for _ in 0..millis {
        say(&desk, "INCR count");
        let span = d.world.rng().between(900, 1_100);
        d.world.run_for(Span::micros(span));
    }
    let number = |reply: &Value| if let Value::Integer(n) = reply { Some(*n) } else { None };
    let told = desk.borrow().replies.iter().filter_map(number).max();
    desk.borrow_mut().outgoing.clear();
    told.unwrap_or(0)
}

/// Repeatedly kills the primary under write load, and checks that no acknowledged write is lost.
fn story(seed: u64, replicas: usize) {
    let mut d = Deployment::new(seed, replicas + 1);
    (1..=replicas).for_each(|replica| d.attach(replica, 0));
    let mut told = 0;
    for _ in 0..6 {
        let span = d.world.rng().between(5, 900);
        // A short run may acknowledge nothing, because writes wait for a replica.
        told = count_up(&mut d, span).max(told);
        if d.world.rng().one_in(3) {
            d.ask(0, "SAVE");
        }
        let pause = d.world.rng().between(1, 2_000);
        d.world.kill(d.machines[0]);
        d.world.run_for(Span::millis(pause));
        d.restart(0);
        let count: i64 = d.ask(0, "GET count").parse().unwrap_or(0);
        assert!(count >= told, "{count} of {told} in seed {seed}: {}", d.tail());
    }
    assert!(told > 100, "{told} in seed {seed}");
    (1..=replicas).for_each(|replica| d.assert_equal(replica, 0));
}

/// A primary whose RDB file is older than its replica's data, ready to be killed.
fn killed(seed: u64) -> Deployment {
    let mut d = Deployment::chain(seed, 2);
    d.ask(0, "SET old 1");
    assert_eq!(d.ask(0, "SAVE"), "OK");
    (0..20).for_each(|n| assert_eq!(d.ask(0, &format!("SET k{n} 1")), "OK"));
    assert_eq!(d.ask(0, "WAIT 1 1000"), ":1");
    d
}

#[test]
fn a_primary_recovers_from_a_replica_that_is_running_bgsave() {
    let mut d = killed(30);
    assert_eq!(d.ask(1, "CONFIG SET rdb-key-save-delay 170000"), "OK");
    assert_eq!(d.ask(1, "BGSAVE"), "Background saving started");
    // The replica's backlog does not reach back to the file's offset, so it must send all data.
    assert_eq!(d.ask(1, "CONFIG SET repl-backlog-size 16384"), "OK");
    d.ask(0, &format!("SET large {}", "l".repeat(100_000)));
    assert_eq!(d.ask(0, "WAIT 1 1000"), ":1");
    d.restart(0);
    assert_eq!(d.ask(0, "DBSIZE"), ":22");
}

#[test]
fn shutdown_during_recovery_loses_no_data() {
    let mut d = killed(31);
    d.world.cut(d.hosts[0], d.hosts[1]);
    d.world.kill(d.machines[0]);
    d.world.run_for(Span::millis(100));
    d.world.restart(d.machines[0]);
    d.world.run_for(Span::millis(500));
    d.send(0, line("SHUTDOWN"));
    d.world.run_for(Span::secs(1));
    assert_eq!(d.logged(0, "bye bye"), 1);
    d.world.heal_all();
    d.restart(0);
    assert_eq!(d.ask(0, "DBSIZE"), ":21");
}

#[test]
fn acknowledged_writes_survive_each_restart() {
    for seed in 0..40 {
        story(seed, 1 + seed as usize % 2);
    }
}

#[test]
fn a_clean_shutdown_needs_no_recovery() {
    let mut d = Deployment::chain(1, 2);
    d.ask(0, "SET a 1");
    d.send(0, line("SHUTDOWN SAVE"));
    d.world.run_for(Span::secs(1));
    assert_eq!(d.logged(0, "bye bye"), 1);
    d.world.cut(d.hosts[0], d.hosts[1]);
    d.restart(0);
    assert_eq!(d.logged(0, "Waiting up to"), 0);
    assert_eq!(d.ask(0, "GET a"), "1");
}

#[test]
fn replicas_that_are_gone_are_not_waited_for_long() {
    let mut d = Deployment::chain(2, 2);
    d.ask(0, "SET a 1");
    assert_eq!(d.ask(0, "SAVE"), "OK");
    d.world.kill(d.machines[1]);
    d.world.kill(d.machines[0]);
    let killed = d.world.time();
    d.restart(0);
    assert_eq!(d.ask(0, "SET a 2"), "OK");
    assert!(d.world.time() - killed < 4_000_000_000);
}

#[test]
fn a_primary_that_never_had_replicas_waits_for_none() {
    let mut d = Deployment::new(3, 2);
    d.chatter(0, writer(3));
    d.world.run_for(Span::secs(1));
    d.restart(0);
    assert_eq!(d.logged(0, "Waiting up to"), 0);
}
