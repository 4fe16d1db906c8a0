//! FAILOVER between Redis and Holdfast servers.

use crate::replication::{PAIRS_AND_CONTROL, assert_equal, settle, syncs, under_writes};
use crate::support::replication::{count, linked, replicate_from, start};
use testkit::{Program, Relay, Server, wait_until};

const QUIET: [&str; 2] = ["--repl-ping-replica-period", "3600"];

fn role(server: &Server) -> String {
    server.client().info("role")
}

fn over(server: &Server) {
    server.client().wait_for_info("master_failover_state", "no-failover");
}

#[test]
fn failover_swaps_roles_under_writes() {
    for (of_primary, of_replica) in PAIRS_AND_CONTROL {
        let (primary, replica) = (start(of_primary, &QUIET), start(of_replica, &QUIET));
        let third = start(Program::Holdfast, &QUIET);
        for server in [&replica, &third] {
            replicate_from(server, primary.port);
        }
        under_writes(&primary, || {
            let mut client = primary.client();
            let words = format!("FAILOVER TO 127.0.0.1 {} TIMEOUT 30000", replica.port);
            assert_eq!(client.line(&words), "+OK");
            over(&primary);
            assert_eq!(role(&primary), "slave");
            assert_eq!(role(&replica), "master");
        });
        under_writes(&replica, || replicate_from(&third, replica.port));
        assert_equal(&primary, &replica);
        assert_equal(&third, &replica);
        assert_eq!(syncs(&replica), [0, 2], "{of_primary:?} {of_replica:?}");
        // And back, to whichever replica catches up first.
        assert_eq!(replica.client().line("FAILOVER"), "+OK");
        over(&replica);
        assert_eq!(role(&replica), "slave");
        let roles = [role(&primary), role(&third)];
        assert!(roles.contains(&String::from("master")), "{roles:?}");
    }
}

#[test]
fn chained_replication_survives_disconnects_and_a_promotion_in_the_middle() {
    let [ours, redis] = [Program::Holdfast, Program::Redis];
    for [of_top, of_middle, of_leaf] in [
        [ours, ours, ours],
        [ours, ours, redis],
        [ours, redis, ours],
        [redis, ours, ours],
        [redis, ours, redis],
        [ours, redis, redis],
        [redis, redis, ours],
    ] {
        let [top, middle, leaf] = [of_top, of_middle, of_leaf].map(|of| start(of, &QUIET));
        let (upper, lower) =
            (Relay::to(top.port).expect("a relay"), Relay::to(middle.port).expect("a relay"));
        replicate_from(&middle, upper.port);
        replicate_from(&leaf, lower.port);
        let kinds = format!("{of_top:?} {of_middle:?} {of_leaf:?}");
        for cut in 1..3 {
            let cuts = |server: &Server| count(server, "sync_partial_ok") >= cut;
            under_writes(&top, || {
                upper.interrupt();
                wait_until("the middle asks again", || cuts(&top));
                lower.interrupt();
                wait_until("the leaf asks again", || cuts(&middle));
            });
        }
        settle(&top);
        assert_equal(&middle, &top);
        assert_equal(&leaf, &top);
        let before = syncs(&middle);
        assert_eq!([count(&top, "sync_full"), before[0]], [1, 1], "{kinds}");
        assert_eq!(middle.client().line("REPLICAOF NO ONE"), "+OK");
        under_writes(&middle, || {
            replicate_from(&top, middle.port);
            linked(&leaf);
        });
        assert_equal(&top, &middle);
        assert_equal(&leaf, &middle);
        assert_eq!(syncs(&middle), [before[0], before[1] + 2], "{kinds}");
    }
}

const INVALID_ON_A_PRIMARY: &[&str] = &[
    "FAILOVER ABORT NOW",
    "FAILOVER TO 127.0.0.1",
    "FAILOVER TO 127.0.0.1 x",
    "FAILOVER TO 127.0.0.1 1",
    "FAILOVER TO 127.0.0.2 REPLICA",
    "FAILOVER TO 127.0.0.1 REPLICA FORCE",
    "FAILOVER FORCE TIMEOUT 10",
    "FAILOVER FORCE FORCE",
    "FAILOVER TIMEOUT",
    "FAILOVER TIMEOUT 0",
    "FAILOVER TIMEOUT x",
    "FAILOVER TIMEOUT -1",
    "FAILOVER TIMEOUT 10 TIMEOUT 10",
    "FAILOVER TO a 1 TO b 2",
    "PSYNC x 1 FAILOVER",
    "PSYNC ? x",
    "PSYNC ? 1.5",
];

#[test]
fn errors_and_states_are_those_of_redis() {
    let [redis, ours] = [Program::Redis, Program::Holdfast].map(|program| {
        let (primary, replica) = (start(program, &QUIET), start(program, &QUIET));
        let mut said = Vec::new();
        let mut ask = |server: &Server, words: &str| {
            let port = replica.port.to_string();
            let words = words.replace("REPLICA", &port);
            let reply = server.client().line(&words);
            said.push((words.replace(&port, "REPLICA"), reply));
        };
        for words in ["FAILOVER", "FAILOVER ABORT", "FAILOVER TO 127.0.0.1 REPLICA"] {
            ask(&primary, words);
        }
        replicate_from(&replica, primary.port);
        primary.client().wait_for_info_text("slave0", "state=online");
        for words in INVALID_ON_A_PRIMARY {
            ask(&primary, words);
        }
        for words in ["FAILOVER", "FAILOVER ABORT", "PSYNC x 1 FAILOVER"] {
            ask(&replica, words);
        }
        // A failover that cannot complete, because the replica is stopped.
        replica.process.signal(rustix::process::Signal::STOP);
        let port = replica.port;
        let mut client = primary.client();
        let mut query = |words: &str| {
            let reply = client.line(words);
            said.push((words.replace(&port.to_string(), "REPLICA"), reply));
        };
        query("SET a 1");
        query(&format!("FAILOVER TO 127.0.0.1 {port} TIMEOUT 100000"));
        query("FAILOVER");
        query("REPLICAOF 127.0.0.1 1");
        query("REPLICAOF NO ONE");
        query("GET a");
        query("PSYNC ? -1");
        let state = client.info("master_failover_state");
        said.push((String::from("state"), state));
        assert_eq!(client.line("FAILOVER ABORT"), "+OK");
        assert_eq!(client.line("SET a 2"), "+OK");
        replica.process.signal(rustix::process::Signal::CONT);
        said
    });
    assert_eq!(ours, redis);
}

#[test]
fn too_few_replicas_forbid_writes_as_with_redis() {
    let [redis, ours] = [Program::Redis, Program::Holdfast].map(|program| {
        let (primary, replica) = (start(program, &QUIET), start(program, &QUIET));
        let mut client = primary.client();
        let mut said = Vec::new();
        let mut ask = |words: &str| {
            let reply = client.line(words);
            said.push((words.to_owned(), reply));
        };
        ask("CONFIG SET min-slaves-to-write 1");
        for words in ["SET a 1", "GET a", "MULTI", "GET a", "EXEC", "MULTI", "SET a 1", "EXEC"] {
            ask(words);
        }
        ask("CONFIG SET min-replicas-max-lag 0");
        ask("SET a 1");
        ask("CONFIG SET min-replicas-max-lag 10");
        ask("SET a 2");
        replicate_from(&replica, primary.port);
        let mut other = primary.client();
        other.wait_for_info("min_slaves_good_slaves", "1");
        ask("SET a 3");
        ask("CONFIG SET min-replicas-to-write 2");
        ask("DEL a");
        let mut client = replica.client();
        assert_eq!(client.line("CONFIG SET min-replicas-to-write 1"), "+OK");
        said.push((String::from("at the replica"), client.line("SET a 1")));
        said
    });
    assert_eq!(ours, redis);
}
