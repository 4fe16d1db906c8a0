//! Servers that get the defaults of a deployment while they already have data.

use crate::deployment::{Deployment, ip};
use config::Config;
use machine::Span;
use std::cell::Cell;

const KEYS: usize = 300;
/// The default limit is about half of what those keys need.
const SMALL_HOST: u64 = 250_000;

fn peers() -> String {
    [0, 1, 2].map(|server| format!("{}:6379", ip(server))).join(" ")
}

fn declare(config: &mut Config) {
    config.apply("deployment-name", &["shop"]).expect("a valid name");
    config.apply("deployment-peers", &[&peers()]).expect("valid peers");
}

fn as_cache(config: &mut Config, usable_memory: u64) {
    config.apply("maxmemory-policy", &["allkeys-lru"]).expect("a valid policy");
    config.set_usable_memory(usable_memory);
}

fn fill(d: &mut Deployment) {
    for key in 0..KEYS {
        assert_eq!(d.ask(0, &format!("SET {key} {}", "x".repeat(1000))), "OK");
    }
}

fn assert_all_keys(d: &mut Deployment) {
    d.world.run_for(Span::secs(20));
    for server in 0..3 {
        d.wait(server, "deployment_state", "ok");
        assert!(d.count(server, "used_memory") > d.count(server, "maxmemory"));
        assert_eq!(d.ask(server, "DBSIZE"), format!(":{KEYS}"));
    }
}

#[test]
fn a_rolling_restart_to_a_lower_default_limit_evicts_nothing() {
    let memory: &Cell<u64> = Box::leak(Box::new(Cell::new(1 << 30)));
    let mut d = Deployment::with(1, 3, move |config| {
        declare(config);
        as_cache(config, memory.get());
    });
    d.world.run_for(Span::secs(20));
    fill(&mut d);
    memory.set(SMALL_HOST);
    for server in 0..3 {
        d.restart(server);
        d.world.run_for(Span::secs(20));
    }
    assert_all_keys(&mut d);
}

#[test]
fn an_adopted_primary_keeps_its_keys_and_accepts_writes_before_it_has_a_replica() {
    let mut d = Deployment::with(1, 3, |config| {
        as_cache(config, SMALL_HOST);
        // The first replica needs several seconds for its sync.
        config.rdb.key_save_delay = 10_000;
    });
    fill(&mut d);
    for server in 0..3 {
        let words = ["CONFIG", "SET", "deployment-name", "shop", "deployment-peers", &peers()];
        assert_eq!(d.ask_words(server, &words.map(str::as_bytes)), "OK");
    }
    d.wait(0, "lossless", "degraded");
    assert_eq!(d.ask(0, "SET 0 y"), "OK");
    assert_all_keys(&mut d);
    assert_eq!(d.info(0, "aof_enabled"), "1");
}

#[test]
fn a_stated_minimum_of_replicas_rejects_no_write_during_the_adoption() {
    let mut d = Deployment::with(1, 3, |config| {
        config.apply("min-replicas-to-write", &["1"]).expect("a valid number");
    });
    (1..3).for_each(|replica| d.attach(replica, 0));
    d.world.run_for(Span::secs(2));
    let rejections = d.logged(0, "Rejecting writes");
    for server in 0..3 {
        let words = ["CONFIG", "SET", "deployment-name", "shop", "deployment-peers", &peers()];
        assert_eq!(d.ask_words(server, &words.map(str::as_bytes)), "OK");
    }
    d.wait(0, "lossless_copies", "3");
    assert_eq!(d.logged(0, "Rejecting writes"), rejections, "{}", d.tail());
    assert_eq!(d.info(0, "deployment_min_replicas"), "1");
}

#[test]
fn the_replica_that_is_ahead_is_elected_so_that_no_write_waits_for_a_full_resync() {
    for (ahead, behind) in [(1, 2), (2, 1)] {
        let mut d = Deployment::with(1, 3, declare);
        d.world.run_for(Span::secs(20));
        d.world.cut_one_way(d.hosts[0], d.hosts[behind]);
        d.sent(0, "SET uncommitted 1");
        d.world.run_for(Span::millis(20));
        d.world.crash(d.hosts[0]);
        d.wait(ahead, "lossless_serving", "1");
        assert_eq!(d.ask(ahead, "SET a 1"), "OK");
        assert_eq!(d.count(ahead, "sync_full"), 0);
    }
}

#[test]
fn a_restored_primary_does_not_overrule_a_replica_that_may_not_be_elected() {
    let mut d = Deployment::with(1, 3, |config| {
        declare(config);
        config.apply("deployment-replicas", &["1"]).expect("a valid number");
        config.repl.priority = if config.bind == ip(1).to_string() { 0 } else { 100 };
    });
    d.world.run_for(Span::secs(20));
    let increment = "appendonlydir/appendonly.aof.1.incr.aof";
    assert_eq!(d.ask(0, "SET key old"), "OK");
    let snapshot = d.world.file(d.hosts[0], increment).expect("an AOF").to_vec();
    assert_eq!(d.ask(0, "SET key new"), "OK");
    d.world.kill(d.machines[0]);
    d.world.write_file(d.hosts[0], increment, &snapshot);
    d.restart(0);
    d.world.run_for(Span::secs(120));
    assert_eq!(d.info(0, "lossless_serving"), "0");
    assert_eq!(d.info(0, "lossless_uncompared"), "1");
    // `holdfast lossless recover` sends this to the copy that has the most.
    assert_eq!(d.ask(1, "REPLICAOF NO ONE"), "OK");
    d.wait(0, "master_link_status", "up");
    assert_eq!([d.ask(0, "GET key"), d.ask(1, "GET key")], ["new", "new"]);
}

/// Restarts the servers one after the other, and returns the primary.
fn restart_all(d: &mut Deployment) -> usize {
    for server in 0..3 {
        d.restart(server);
        d.world.run_for(Span::secs(20));
    }
    (0..3).find(|server| d.info(*server, "role") == "master").expect("a primary")
}

/// The bytes that count against the limit of server 0.
fn counted_memory(d: &mut Deployment) -> u64 {
    d.world.run_for(Span::secs(1));
    let report = d.ask(0, "DEPLOYMENT REPORT");
    let bytes = report.lines().find_map(|line| line.strip_prefix("used_memory:"));
    bytes.expect("a field").parse().expect("a number")
}

/// Adds keys until the primary rejects one, and returns how many it has accepted.
fn fill_up(d: &mut Deployment, primary: usize, prefix: &str) -> usize {
    let is_accepted =
        |key: &usize| d.ask(primary, &format!("SET {prefix}{key} {}", "x".repeat(1000))) == "OK";
    (0..KEYS).take_while(is_accepted).count()
}

#[test]
fn data_that_is_close_to_a_new_default_limit_gets_room_for_writes_once() {
    for percent in [98, 103] {
        let memory: &Cell<u64> = Box::leak(Box::new(Cell::new(0)));
        let mut d = Deployment::with(1, 3, move |config| {
            declare(config);
            config.set_usable_memory(memory.get());
        });
        d.world.run_for(Span::secs(20));
        fill(&mut d);
        let limit = counted_memory(&mut d) * 100 / percent;
        memory.set(limit * 100 / 70);
        let primary = restart_all(&mut d);
        let accepted = fill_up(&mut d, primary, "first");
        assert!((KEYS / 25..KEYS / 8).contains(&accepted), "{accepted} keys at {percent}%");
        // A server that is full must not grow with each restart or failover.
        let later = ["second", "third", "fourth"].map(|prefix| {
            let primary = restart_all(&mut d);
            fill_up(&mut d, primary, prefix)
        });
        assert!(later.iter().sum::<usize>() < KEYS / 25, "{later:?} at {percent}%");
    }
}
