//! Seeded random faults in a replication tree. In the end all servers must have the same data.

use crate::deployment::{Deployment, line};
use crate::replication::writer;
use config::Config;
use machine::Span;

const SERVERS: usize = 4;

/// The replication topology.
struct Tree {
    primary: usize,
    /// Each server's primary; the root points to itself.
    above: [usize; SERVERS],
    writers: u64,
    /// A dump that some server once saved.
    backup: Option<Vec<u8>>,
    /// The primary has crashed since its data was last chosen on purpose, so a replica that missed
    /// its recovery may refuse it.
    crashed: bool,
}

impl Tree {
    /// Whether `server` is `other` or replicates from it, directly or indirectly.
    fn is_below(&self, server: usize, other: usize) -> bool {
        let mut at = server;
        while at != other && self.above[at] != at {
            at = self.above[at];
        }
        at == other
    }

    /// Points the load generator at the primary.
    fn write(&mut self, d: &mut Deployment) {
        d.hush();
        self.writers += 1;
        d.chatter(self.primary, writer(self.writers * 31));
    }

    /// Records that `new` is the primary, and that the old primary replicates from it.
    fn turn(&mut self, new: usize, d: &mut Deployment) {
        let old = std::mem::replace(&mut self.primary, new);
        self.crashed = false;
        self.above[new] = new;
        self.above[old] = new;
        self.write(d);
    }
}

fn draw(d: &mut Deployment, n: usize) -> usize {
    d.world.rng().between(0, n as u64) as usize
}

/// Sends a command, retrying while the server is loading.
fn order(d: &mut Deployment, server: usize, words: &str) {
    for _ in 0..400 {
        let reply = d.ask(server, words);
        if !reply.starts_with("-LOADING") {
            assert!(reply.starts_with("OK"), "{words} at {server}: {reply}");
            return;
        }
        d.world.run_for(Span::millis(100));
    }
    panic!("{server} loads for ever: {}", d.tail());
}

fn follow(d: &mut Deployment, tree: &Tree, server: usize) {
    let above = tree.above[server];
    order(d, server, &format!("REPLICAOF {} 6379", crate::deployment::ip(above)));
}

/// Injects one random fault, or heals the network.
fn disturb(d: &mut Deployment, tree: &mut Tree) {
    let (a, b) = (draw(d, SERVERS), draw(d, SERVERS));
    match draw(d, 20) {
        0 | 1 if a != b => d.world.cut(d.hosts[a], d.hosts[b]),
        2 if a != b => d.world.cut_one_way(d.hosts[a], d.hosts[b]),
        3 if a != b => d.world.reset(d.hosts[a], d.hosts[b]),
        4 => d.world.heal_all(),
        5 => {
            d.world.pause(d.machines[a]);
            let pause = 10 + draw(d, 7000) as u64;
            d.world.run_for(Span::millis(pause));
            d.world.resume(d.machines[a]);
        }
        6 if a != tree.primary => {
            d.restart(a);
            follow(d, tree, a);
        }
        7 if a != tree.primary && !tree.is_below(b, a) => {
            tree.above[a] = b;
            follow(d, tree, a);
        }
        8 if a != tree.primary => {
            order(d, a, "REPLICAOF NO ONE");
            let old = tree.primary;
            tree.turn(a, d);
            follow(d, tree, old);
        }
        9 | 10 => {
            // A save that is already running is good enough.
            d.ask(a, "SAVE");
            let dump = d.world.file(d.hosts[a], "dump.rdb").map(<[u8]>::to_vec);
            tree.backup = tree.backup.take().or(dump);
        }
        11 if a != tree.primary => {
            d.crash(a);
            follow(d, tree, a);
        }
        12 => {
            d.restart(tree.primary);
            tree.crashed = true;
        }
        15 => {
            order(d, tree.primary, "FLUSHALL");
            tree.crashed = false;
        }
        16 => restore(d, tree),
        17 | 18 => restart_quickly(d, tree),
        13 => hand_over(d, tree),
        14 => {
            let way = ["yes", "no"][draw(d, 2)];
            d.ask(a, &format!("CONFIG SET repl-diskless-sync {way}"));
            let way = ["disabled", "on-empty-db", "swapdb"][draw(d, 3)];
            d.ask(a, &format!("CONFIG SET repl-diskless-load {way}"));
        }
        _ => {
            let (from, to) = (d.hosts[a], d.hosts[b]);
            let bandwidth = 1 << (16 + draw(d, 8));
            d.world.link(from, to).bandwidth = Some(bandwidth);
        }
    }
}

/// Restarts the primary from a backup. Writes made since the backup must not reappear.
fn restore(d: &mut Deployment, tree: &mut Tree) {
    let (primary, Some(backup)) = (tree.primary, &tree.backup) else { return };
    let key = format!("after-backup:{}", d.world.time());
    order(d, primary, &format!("SET {key} 1"));
    d.shut_down(primary, ["SHUTDOWN NOSAVE NOW", "SHUTDOWN SAVE NOW"][tree.writers as usize % 2]);
    d.world.write_file(d.hosts[primary], "dump.rdb", backup);
    d.restart(primary);
    // A backup without keys and without a replication ID is the same as no file.
    if d.info(primary, "startup_data") == "missing" {
        tree.crashed = true;
        return;
    }
    tree.crashed = false;
    d.world.run_for(Span::secs(4));
    assert_eq!(d.ask(primary, &format!("EXISTS {key}")), ":0", "{}", d.tail());
}

/// A supervisor restarts the killed primary within 200 ms: a replicated write survives.
fn restart_quickly(d: &mut Deployment, tree: &mut Tree) {
    let primary = tree.primary;
    d.world.heal_all();
    // The writers swap databases 0 and 1, and flush those up to 2.
    order(d, primary, "SELECT 3");
    let value = d.world.time().to_string();
    order(d, primary, &format!("SET replicated {value}"));
    let replicated = d.ask(primary, "WAIT 1 2000") != ":0";
    let pause = draw(d, 201) as u64;
    d.restart_after(primary, Span::millis(pause));
    tree.crashed = true;
    order(d, primary, "SELECT 3");
    assert!(!replicated || d.ask(primary, "GET replicated") == value, "{}", d.tail());
    order(d, primary, "SELECT 0");
}

/// FAILOVER: afterwards exactly one of those who took part is a primary.
fn hand_over(d: &mut Deployment, tree: &mut Tree) {
    let old = tree.primary;
    if d.ask(old, "FAILOVER TIMEOUT 3000") != "OK" {
        return;
    }
    if draw(d, 2) == 0 {
        let span = draw(d, 100) as u64;
        d.world.run_for(Span::millis(span));
        let other = (old + 1 + draw(d, SERVERS - 1)) % SERVERS;
        d.world.reset(d.hosts[old], d.hosts[other]);
    }
    d.world.heal_all();
    d.wait(old, "master_failover_state", "no-failover");
    let primaries: Vec<usize> =
        (0..SERVERS).filter(|server| d.info(*server, "role") == "master").collect();
    assert_eq!(primaries.len(), 1, "{primaries:?} {}", d.tail());
    if primaries[0] != old {
        tree.turn(primaries[0], d);
    }
}

fn story(seed: u64) {
    let usual: fn(&mut Config) = |_| {};
    let narrow: fn(&mut Config) = |config| config.clients.output.replica.hard = 40_000;
    let mut d = Deployment::with(seed, SERVERS, if seed % 3 == 2 { narrow } else { usual });
    let mut tree =
        Tree { primary: 0, above: [0; SERVERS], writers: seed, backup: None, crashed: false };
    tree.write(&mut d);
    for server in 1..SERVERS {
        tree.above[server] = draw(&mut d, server);
        follow(&mut d, &tree, server);
    }
    for _ in 0..14 {
        let pause = d.world.rng().between(10, 1500);
        d.world.run_for(Span::millis(pause));
        (0..SERVERS).for_each(|server| d.observe(server));
        disturb(&mut d, &mut tree);
    }
    d.world.heal_all();
    d.hush();
    d.world.run_for(Span::secs(20));
    for server in (0..SERVERS).filter(|server| *server != tree.primary) {
        // The one wait that needs an operator. Both ends report it, and only a crash causes it.
        if !d.info(server, "master_refused").is_empty() && tree.above[server] == tree.primary {
            assert!(tree.crashed, "{server} refuses without a reason: {}", d.tail());
            assert_ne!(d.info(tree.primary, "refusing_replicas"), "");
            follow(&mut d, &tree, server);
        }
    }
    d.world.run_for(Span::secs(5));
    for server in (0..SERVERS).filter(|server| *server != tree.primary) {
        d.assert_equal(server, tree.primary);
        d.observe(server);
    }
    assert!(d.try_ask(tree.primary, line("PING")).is_some());
}

#[test]
fn all_servers_are_equal_after_any_faults() {
    let from = std::env::var("SWARM_FROM").ok().and_then(|text| text.parse().ok()).unwrap_or(0);
    let count = std::env::var("SWARM_COUNT").ok().and_then(|text| text.parse().ok()).unwrap_or(12);
    for seed in from..from + count {
        println!("seed {seed}");
        story(seed);
    }
}
