//! `holdfast lossless recover` and `holdfast lossless wait`.

use super::ON;
use crate::support::admin::Nodes;
use crate::support::dashboard::{column, doctor, local};
use crate::support::lossless_tools::{lossless, primary, replica};
use serde_json::Value;
use std::process::Command;
use testkit::client::Client;
use testkit::lossless::enable;
use testkit::{Fault, Faults, Outcome, Program, Server, ServerOptions};
use testkit::{holdfast_command, ports, until, wait_until};

/// A primary and its replica with an AOF and the key `old`, and their witnesses.
fn shard() -> (Server, Server, [Server; 3]) {
    let (primary, witnesses) = (primary(), [(); 3].map(|()| Server::start()));
    let replica = replica(Program::Holdfast, &primary);
    for server in [&primary, &replica] {
        assert_eq!(server.client().line("CONFIG SET appendonly yes"), "+OK");
        wait_for(server, "aof_rewrite_in_progress", "0");
        wait_for(server, "aof_rewrite_scheduled", "0");
    }
    enable("shop", 1, &[&primary, &replica], &witnesses.each_ref()).unwrap();
    assert_eq!(primary.client().line("SET old 1"), "+OK");
    (primary, replica, witnesses)
}

#[track_caller]
fn wait_for(server: &Server, field: &str, value: &str) {
    until(field, || (server.client().info(field) == value).then_some(()));
}

/// Runs `holdfast lossless recover` with these options. A server that has lost the majority may
/// begin to doubt its users at any time, so each attempt first trusts the survivors.
fn recover_without_majority(options: &str, seed: u16, survivors: &[&Server]) -> String {
    until("a recovery", || {
        for server in survivors {
            trust(server);
        }
        let outcome = Outcome::of(&mut recover_command(options, seed));
        (outcome.code == Some(0)).then_some(outcome.stdout)
    })
}

/// Runs `holdfast lossless trust`, and returns whether the server has doubted its users.
pub(crate) fn trust(server: &Server) -> bool {
    let outcome = Outcome::of(&mut holdfast_command(&["lossless", "trust", &local(server.port)]));
    outcome.stdout.contains("trusts its users")
}

fn recover_command(options: &str, seed: u16) -> Command {
    let mut command = holdfast_command(&["lossless", "recover", "--yes", "--witnesses-lost"]);
    command.args(options.split_whitespace()).arg(local(seed));
    command
}

/// The plan for the only shard that is down.
fn plan(port: u16) -> Value {
    let report = lossless("recover --dry-run --json", port, (0, "Plan: "));
    let report: Value = serde_json::from_str(&report).unwrap();
    assert_eq!(
        (&report["applied"], report["shards"].as_array().unwrap().len()),
        (&false.into(), 1)
    );
    report["shards"][0].clone()
}

#[test]
fn the_copy_of_the_latest_term_is_kept_although_another_has_a_higher_offset() {
    let (mut old, mut new, _witnesses) = shard();
    // A write that is never acknowledged, because the replica is paused and stays in the set.
    assert_eq!(
        old.client().line("CONFIG SET min-replicas-to-write 1 min-replicas-max-lag 600"),
        "+OK"
    );
    assert_eq!(new.client().line("CLIENT PAUSE 600000 WRITE"), "+OK");
    let mut writer = old.client();
    writer.send(format!("SET unacknowledged {}\r\n", "x".repeat(50_000)).as_bytes());
    let size = || old.client().info("aof_current_size").parse::<u64>().unwrap();
    until("it is in the AOF", || (size() > 50_000).then_some(()));
    old.process.kill();
    wait_for(&new, "master_link_status", "down");
    for line in ["CLIENT KILL TYPE master", "CLIENT UNPAUSE"] {
        new.client().line(line);
    }
    let mut client = new.client();
    for line in ["REPLICAOF NO ONE", "CONFIG REWRITE", "SET new 1"] {
        assert_eq!(client.line(line), "+OK");
    }
    assert_eq!(client.line("WAITAOF 1 0 0"), "[:1 :0]");
    assert_eq!(client.line("EXISTS unacknowledged"), ":0");
    new.process.kill();
    for server in [&mut old, &mut new] {
        server.restart();
        wait_for(server, "lossless", "lost");
    }

    let refusal = old.client().line("LOSSLESS TAKEOVER");
    assert!(refusal.contains(&format!("before the election of {}", local(new.port))), "{refusal}");
    let remedies = column(&doctor(old.port, &[]).1["risks"], "remedy").join(" ");
    assert!(remedies.contains("holdfast lossless recover"), "{remedies}");
    for seed in [old.port, new.port] {
        let plan = plan(seed);
        assert_eq!((&plan["action"], &plan["keep"]), (&"takeover".into(), &local(new.port).into()));
        assert!(plan["copies"][0]["offset"].as_u64() < plan["copies"][1]["offset"].as_u64());
    }
    lossless(&format!("recover --dry-run --keep {}", local(old.port)), old.port, (0, "is better"));
    lossless("recover", old.port, (1, "nothing was changed"));
    lossless("wait --timeout 0", new.port, (1, "lost"));
    lossless("recover --yes", old.port, (0, "is served by"));
    lossless("wait", new.port, ON);
    assert_eq!([&old, &new].map(|server| server.client().line("MGET old new")), ["[1 1]"; 2]);
    lossless("recover", new.port, (0, "No lossless shard is down."));
}

#[test]
fn an_in_sync_replica_is_promoted_without_a_loss() {
    let (mut primary, replica, _witnesses) = shard();
    replica.client().ok("CONFIG SET replica-priority 0");
    primary.process.kill();
    wait_for(&replica, "lossless", "blocked");
    assert_eq!(plan(replica.port)["may_lose_writes"], false);
    lossless("recover --yes", replica.port, (0, "May be missing: nothing."));
    assert_eq!(replica.client().line("INCR old"), ":2");
    lossless("status", replica.port, (0, "degraded"));
    lossless("wait --timeout 0", replica.port, (1, "degraded"));
}

#[test]
fn a_shard_without_witnesses_continues_in_a_new_generation() {
    for is_primary_lost in [false, true] {
        let (mut primary, replica, mut witnesses) = shard();
        witnesses[1..].iter_mut().for_each(|witness| witness.process.kill());
        if is_primary_lost {
            primary.process.kill();
        }
        let survivor = if is_primary_lost { &replica } else { &primary };
        for server in &[survivor, &replica] {
            wait_for(server, "lossless_witnesses_reachable", "1");
        }
        lossless("recover --yes", replica.port, (1, "add --witnesses-lost"));
        let output =
            recover_without_majority("", replica.port, &[survivor, &replica, &witnesses[0]]);
        assert!(output.contains("is its only witness"), "{output}");
        assert_eq!(survivor.client().line("INCR old"), ":2");
        until("the replica has it", || (replica.client().line("GET old") == "2").then_some(()));
        assert!(replica.client().info("lossless_generation").starts_with("1."));
    }
}

/// A shard that has lost its primary and two witnesses. Only the first of its two replicas has the
/// key `late`. All servers know the replicas by the ports of their relays.
fn remnant_behind_relays(faults: &Faults) -> ([(Server, testkit::Relay); 2], Server) {
    let mut primary = primary();
    let replicas = [(); 2].map(|()| {
        let server = ServerOptions::new(Program::Holdfast).config("save ''").start();
        let relay = faults.relay(server.port).expect("a relay");
        server.client().ok(&format!("CONFIG SET replica-announce-port {}", relay.port));
        server.client().ok(&format!("REPLICAOF 127.0.0.1 {}", primary.port));
        wait_for(&server, "master_link_status", "up");
        (server, relay)
    });
    let witnesses = [(); 3].map(|()| Server::start());
    enable("shop", 1, &[&primary, &replicas[0].0, &replicas[1].0], &witnesses.each_ref()).unwrap();
    primary.client().ok("SET early 1");
    let late = &replicas[1].0;
    late.client().ok("CLIENT PAUSE 600000 WRITE");
    primary.client().ok("SET late 1");
    let [remaining, lost @ ..] = witnesses;
    drop(lost);
    primary.process.kill();
    late.client().lines(&["CLIENT KILL TYPE master", "CLIENT UNPAUSE"]);
    for (server, _) in &replicas {
        wait_for(server, "lossless_witnesses_reachable", "1");
        wait_for(server, "lossless", "blocked");
    }
    assert_eq!(late.client().info("db0").split(',').next(), Some("keys=1"));
    (replicas, remaining)
}

fn sweep_recovery(fault: Fault) {
    let faults = Faults::default();
    let is_change = |request: &str| {
        let is_probe = request == "LOSSLESS RECOVER -";
        let commands = ["LOSSLESS RECOVER", "REPLICAOF", "CONFIG REWRITE"];
        !is_probe && commands.iter().any(|command| request.starts_with(command))
    };
    faults.sweep(fault, is_change, |round| {
        let ([(best, best_relay), (late, late_relay)], witness) = remnant_behind_relays(&faults);
        let (survivors, options) =
            ([&best, &late, &witness], format!("--also {}", local(best_relay.port)));
        for server in survivors {
            wait_until("it is trusted", || trust(server));
        }
        let first = round.run(|| Outcome::of(&mut recover_command(&options, late_relay.port)));
        if first.code != Some(0) {
            recover_without_majority(&options, late_relay.port, &survivors);
        }
        assert_eq!(best.client().line("INCR late"), ":2");
        until("the other copy follows", || (late.client().line("GET late") == "2").then_some(()));
        assert_eq!(late.client().line("GET early"), "1");
        assert_eq!(late.client().info("role"), "slave");
    });
}

#[test]
fn a_recovery_that_is_killed_at_any_command_keeps_the_best_copy() {
    sweep_recovery(Fault::Outage);
}

#[test]
fn a_recovery_that_misses_any_reply_keeps_the_best_copy() {
    sweep_recovery(Fault::CloseAfter);
}

#[test]
fn a_recovery_with_any_command_refused_keeps_the_best_copy() {
    sweep_recovery(Fault::ErrorReply);
}

#[test]
fn a_cluster_whose_witnesses_are_silent_continues_in_a_new_generation() {
    let nodes = Nodes::start(Program::Holdfast, 6);
    let all: Vec<String> = (0..6).map(|node| nodes.at(node)).collect();
    nodes.expect(0, &format!("create --yes --replicas 1 {}", all.join(" ")), "covered");
    enable("shop", 3, &Vec::from_iter(&nodes.nodes), &[]).unwrap();
    nodes.fill(200);
    nodes.nodes[1..3].iter().for_each(|node| node.process.signal(rustix::process::Signal::STOP));
    let survivors = [0, 3, 4, 5];
    for node in survivors.map(|index| &nodes.nodes[index]) {
        wait_for(node, "lossless_witnesses_reachable", "1");
        wait_for(node, "lossless", "blocked");
    }
    let output =
        recover_without_majority("", nodes.port, &survivors.map(|index| &nodes.nodes[index]));
    assert!(output.contains("is its only witness"), "{output}");
    let primaries =
        survivors.iter().filter(|index| nodes.nodes[**index].client().info("role") == "master");
    assert_eq!(nodes.keys(&Vec::from_iter(primaries.map(|index| *index as u16))), 200);
    until("it serves", || nodes.query(0, "CLUSTER INFO").contains("state:ok").then_some(()));
    let has_four_nodes = || nodes.query(0, "CLUSTER INFO").contains("cluster_known_nodes:4");
    until("it has forgotten the lost nodes", || has_four_nodes().then_some(()));

    for lost in &nodes.nodes[1..3] {
        lost.process.signal(rustix::process::Signal::CONT);
        until("it stops", || {
            let info = lost.client().line("INFO replication");
            info.contains("lossless_superseded").then_some(())
        });
    }
    assert!(has_four_nodes());
}

/// Recovers a cluster with a replica in place of its running primary, which has this bus packet
/// filter. Returns all nodes, and a client of that primary.
fn replace_running_primary(filter: i8) -> (Nodes, Client) {
    let port = ports::reserve_range(6);
    let options = |port| ServerOptions::new(Program::Holdfast).port(port).cluster_node(60_000);
    let start = |port| options(port).config("enable-debug-command yes").start();
    let nodes = Nodes { port, nodes: (port..port + 6).map(start).collect() };
    let all = Vec::from_iter((0..6).map(|node| nodes.at(node))).join(" ");
    nodes.expect(0, &format!("create --yes --replicas 1 {all}"), "covered");
    let witnesses = [(); 3].map(|()| options(ports::reserve()).start());
    enable("shop", 3, &Vec::from_iter(&nodes.nodes), &witnesses.each_ref()).unwrap();
    drop(witnesses);
    nodes.nodes.iter().for_each(|node| wait_for(node, "lossless", "blocked"));
    let kept = nodes.nodes.iter().find(|node| node.client().info("role") == "slave").unwrap();
    let mut old = Client::connect(kept.client().info("master_port").parse().unwrap());
    old.wait_for_info("lossless_serving", "0");
    old.ok(&format!("DEBUG DROP-CLUSTER-PACKET-FILTER {filter}"));
    // It refuses a plan during which another shard's lease has ended, and is then repeated.
    let keep = format!("--keep {}", local(kept.port));
    recover_without_majority(&keep, port, &Vec::from_iter(&nodes.nodes));
    wait_for(kept, "lossless_serving", "1");
    (nodes, old)
}

#[test]
fn a_cluster_primary_that_is_not_kept_never_serves_again() {
    let (drop_none, drop_all) = (-1, -2);
    let (_nodes, mut old) = replace_running_primary(drop_none);
    old.wait_for_info("role", "slave");
    let (_nodes, mut old) = replace_running_primary(drop_all);
    assert_eq!(old.info("lossless_serving"), "0");
    old.ok(&format!("DEBUG DROP-CLUSTER-PACKET-FILTER {drop_none}"));
    old.wait_for_info("role", "slave");
}

#[test]
fn a_cluster_is_recovered_after_the_death_of_all_nodes() {
    let mut nodes = Nodes::start(Program::Holdfast, 6);
    let all: Vec<String> = (0..6).map(|node| nodes.at(node)).collect();
    nodes.expect(0, &format!("create --yes --replicas 1 {}", all.join(" ")), "covered");
    enable("shop", 3, &Vec::from_iter(&nodes.nodes), &[]).unwrap();
    nodes.fill(200);
    // Only the replicas have the keys on disk.
    (3..6).for_each(|node| assert_eq!(nodes.query(node, "SAVE"), "+OK"));
    nodes.nodes.iter().for_each(|node| node.process.signal(rustix::process::Signal::STOP));
    nodes.nodes.iter_mut().for_each(|node| node.process.kill());
    nodes.nodes.iter_mut().for_each(Server::restart);
    nodes.nodes.iter().for_each(|node| wait_for(node, "lossless", "lost"));
    lossless("recover --yes", nodes.port, (0, "is served by"));
    lossless("wait", nodes.port, ON);
    assert_eq!([nodes.keys(&[0, 1, 2]), nodes.keys(&[3, 4, 5])], [200; 2]);
    assert_eq!(Client::connect(nodes.port + 3).info("role"), "master");
}
