//! `holdfast lossless`, and lossless mode in `cluster`, `up` and `doctor`.

mod recovery;

use crate::support::admin::Nodes;
use crate::support::cluster::{NODES, Up, cli};
use crate::support::dashboard::{column, doctor, local};
use crate::support::lossless_tools::{lossless, lossless_at, primary, replica};
use crate::support::sentinel::monitor;
use rustix::process::{Signal, kill_process};
use serde_json::{Value, json};
use std::fs;
use testkit::client::{Client, show};
use testkit::{Fault, Faults, Outcome, Program, Server, ServerOptions, TestDir, cluster};
use testkit::{holdfast_command, ports, until, wait_until};

const ON: (i32, &str) = (0, "Lossless mode is on.");

/// The lossless mode of each shard with keys.
fn shards(port: u16) -> Vec<Value> {
    let report: Value = serde_json::from_str(&lossless("status --json", port, (0, ""))).unwrap();
    report["shards"].as_array().unwrap().iter().map(|shard| shard["lossless"].clone()).collect()
}

fn is_saved(server: &Server, line: &str) -> bool {
    fs::read_to_string(server.config_file()).unwrap().lines().any(|other| other == line)
}

#[test]
fn a_primary_and_its_replica_are_enabled_changed_and_disabled() {
    let primary = primary();
    let mut replica = replica(Program::Holdfast, &primary);
    let (third, fourth) = (Server::start(), Server::start());
    let (port, pair) = (primary.port, [primary.port, replica.port].map(local));
    let enable = |last| format!("enable --witnesses {},{}", pair.join(","), local(last));
    lossless("enable", port, (1, "Name three with --witnesses."));
    let closed = ports::reserve();
    lossless(&enable(closed), port, (1, &local(closed)));
    let twice = format!("enable --witnesses {},localhost:{port}", pair.join(","));
    lossless(&twice, port, (1, "are the same witness. Name other witnesses"));
    lossless("status", port, (0, "Lossless mode is off."));

    lossless(&enable(third.port), replica.port, (0, "3 of the 3 witnesses are on 127.0.0.1"));
    assert_eq!(shards(port)[0]["in_sync"], json!(pair));
    assert!(is_saved(&primary, "lossless yes") && is_saved(&replica, "lossless yes"));
    assert!(!lossless("enable", port, ON).contains("Setting"));
    lossless(&enable(fourth.port), port, ON);
    assert_eq!(column(&shards(port)[0]["witnesses"], "address")[2], local(fourth.port));

    replica.process.kill();
    until("the replica and its witness are missed", || {
        let (_, report) = doctor(port, &[]);
        let messages = column(&report["risks"], "message").join("\n");
        let witness = format!("Witness {} is down", pair[1]);
        (messages.contains("is degraded") && messages.contains(&witness)).then_some(())
    });
    replica.restart();
    wait_until("it connects", || replica.client().info("master_link_status") == "up");
    for _ in 0..2 {
        lossless("disable", port, (0, "Lossless mode is off."));
    }
    assert_eq!(replica.client().info("lossless"), "off");
    assert!(!is_saved(&primary, "lossless yes") && !is_saved(&replica, "lossless yes"));
}

#[test]
fn sentinels_with_a_password_of_their_own_become_the_witnesses() {
    let (server, other) = (primary(), Server::start());
    let _replica = replica(Program::Holdfast, &server);
    let more = format!("sentinel monitor other 127.0.0.1 {} 2\nrequirepass own", other.port);
    let sentinels = [(); 3].map(|()| monitor(&server, 2, &more).start());
    let port = sentinels[0].port;
    until("they know each other", || {
        let (_, report) = doctor(port, &["--sentinel-pass", "own"]);
        (column(&report["nodes"], "server").len() == 6).then_some(())
    });
    lossless("enable", server.port, (1, "Give the address of a Sentinel."));
    lossless("enable --sentinel-pass own", port, (1, "Choose one with --master."));
    let enable = "enable --sentinel-pass own --master db";
    lossless(enable, port, (1, "--witness-pass"));
    let printed = lossless(&format!("{enable} --witness-pass own"), port, ON);
    assert!(sentinels.iter().all(|sentinel| printed.contains(&local(sentinel.port))), "{printed}");
    assert_eq!([&server, &other].map(|server| server.client().info("lossless")), ["ok", "off"]);
}

#[test]
fn the_password_of_the_servers_can_change_without_that_of_the_sentinels() {
    let server = ServerOptions::new(Program::Holdfast).config("requirepass old").start();
    let more = "requirepass old\nsentinel auth-pass db old";
    let sentinels = [(); 3].map(|()| monitor(&server, 2, more).start());
    until("they know each other", || {
        let (_, report) = doctor(sentinels[0].port, &["-a", "old"]);
        (column(&report["nodes"], "server").len() == 4).then_some(())
    });
    lossless("enable -a old", sentinels[0].port, ON);
    let mut client = server.client();
    for line in ["AUTH old", "CONFIG SET requirepass new"] {
        assert_eq!(client.line(line), "+OK");
    }
    for mut sentinel in sentinels.iter().map(Server::client) {
        assert_eq!(sentinel.line("AUTH old"), "+OK");
        assert_ne!(sentinel.line("CLIENT KILL TYPE normal"), ":0");
    }
    wait_until("it writes", || client.line("SET a 1") == "+OK");
    wait_until("it reconnects", || client.info("lossless_witnesses_reachable") == "3");
}

#[test]
fn enabling_is_incomplete_until_the_primary_starts_with_the_directives() {
    let (server, witnesses) = (Server::start(), [(); 3].map(|()| Server::start()));
    let list = witnesses.each_ref().map(|witness| local(witness.port));
    let (enable, list) = (format!("enable --witnesses {}", list.join(",")), list.join(" "));
    lossless(&enable, server.port, (1, &format!("--lossless yes --lossless-witnesses '{list}'")));
    assert_eq!(server.client().call(&["CONFIG", "SET", "save", "60 1"]), "+OK");
    let options = ServerOptions::new(Program::Holdfast).port(server.port);
    let options = options.args(&["--lossless", "yes", "--lossless-witnesses", &list]);
    let server = options.try_start_in(server.stop(Signal::TERM).1).unwrap();
    wait_until("it is elected", || server.client().line("SET a 1") == "+OK");
    lossless(&enable, server.port, ON);
}

#[test]
fn a_primary_keeps_its_shard_on_another_port() {
    let (server, witnesses) = (primary(), [(); 3].map(|()| Server::start()));
    let list = witnesses.each_ref().map(|witness| local(witness.port)).join(",");
    lossless(&format!("enable --witnesses {list}"), server.port, ON);
    assert_eq!(server.client().line("SET a 1"), "+OK");
    let shard = server.client().info("lossless_shard");
    assert_eq!(server.client().call(&["CONFIG", "SET", "save", "60 1"]), "+OK");
    let (_, dir) = server.stop(Signal::TERM);
    let moved = ServerOptions::new(Program::Holdfast).try_start_in(dir).unwrap();
    wait_until("it is elected", || moved.client().line("GET a") == "1");
    assert_eq!(moved.client().info("lossless_shard"), shard);
}

#[test]
fn witnesses_get_the_addresses_that_their_peers_use() {
    let nodes = Nodes::cluster(Program::Holdfast, 3);
    lossless_at("enable", &format!("localhost:{}", nodes.port), ON);
    let mut witnesses = column(&shards(nodes.port)[0]["witnesses"], "address").join(" ");
    (0..3).for_each(|node| witnesses = witnesses.replace(&nodes.at(node), ""));
    assert_eq!(witnesses.trim(), "");
}

#[test]
fn other_cluster_nodes_get_a_message_only_after_the_write_before_it_is_committed() {
    let up = Up::with(&["--lossless"]);
    let [mut writer, mut other, mut subscriber] =
        [0, 0, 1].map(|node| Client::connect(up.port + node));
    assert_eq!(subscriber.line("SUBSCRIBE news"), "[subscribe news :1]");
    assert_eq!(other.line("CONFIG SET min-replicas-to-write 1"), "+OK");
    let replica: u16 = other.info("lossless_copy1").rsplit('=').next().unwrap().parse().unwrap();
    let replica = up.pid(replica - up.port);
    kill_process(replica, Signal::STOP).unwrap();
    writer.send(b"SET b 1\r\nPUBLISH news first\r\n");
    wait_until("it waits", || other.info("lossless_uncommitted_bytes") != "0");
    other.line("PUBLISH news second");
    let early = show(&subscriber.read());
    kill_process(replica, Signal::CONT).unwrap();
    let late = show(&subscriber.read());
    assert_eq!([early, late], ["[message news second]", "[message news first]"]);
}

#[test]
fn the_mode_of_an_unreachable_shard_is_reported_as_unknown() {
    let [first, mut second] =
        [(); 2].map(|()| ServerOptions::new(Program::Holdfast).cluster_node(60_000).start());
    cluster::form(&[&first, &second], 2).expect("a cluster");
    lossless("status", first.port, (0, "Lossless mode is off."));
    second.process.kill();
    let summary = "is on in 0 of 2 shards, and unknown in 1 that cannot be reached.";
    let table = lossless("status", first.port, (1, summary));
    assert_eq!(table.lines().filter(|line| line.contains("  unknown  ")).count(), 1, "{table}");
}

#[test]
fn a_cluster_stays_lossless_while_nodes_come_and_go() {
    let nodes = Nodes::start(Program::Holdfast, 5);
    let (seed, first) = (nodes.at(0), [0, 1, 2].map(|node| nodes.at(node)).join(" "));
    nodes.expect(0, &format!("create --yes --lossless {first}"), "All 16384 slots covered");
    nodes.fill(200);
    nodes.expect(0, &format!("add-node {} {seed}", nodes.at(3)), "Enabling lossless mode");
    let reshard = |count| {
        format!("reshard {seed} --from {} --to {} --slots {count} --yes", nodes.id(0), nodes.id(3))
    };
    assert_eq!(nodes.query(3, "CONFIG SET lossless no"), "+OK");
    nodes.expect(1, &reshard(20), "is in lossless mode, but the target");
    lossless("enable", nodes.port, ON);
    nodes.expect(0, &reshard(20), "Moving slot 19");

    let add = format!("add-node {} {seed} --master-id {}", nodes.at(4), nodes.id(3));
    nodes.expect(0, &add, "New node added correctly");
    let witnesses = [0, 1, 4].map(|node| nodes.at(node)).join(",");
    lossless(&format!("enable --witnesses {witnesses}"), nodes.port, ON);
    let remove = format!("del-node {seed} {}", nodes.id(4));
    let replacing = format!("Replacing the witness {} with {}", nodes.at(4), nodes.at(2));
    nodes.expect(0, &format!("{remove} --dry-run"), &replacing);
    assert_eq!(column(&shards(nodes.port)[0]["witnesses"], "address")[2], nodes.at(4));
    nodes.expect(0, &remove, &replacing);
    let found: Vec<String> = shards(nodes.port)
        .iter()
        .map(|shard| column(&shard["witnesses"], "address").join(" "))
        .collect();
    assert_eq!(found, [(); 4].map(|()| first.clone()));
    assert_eq!(Client::connect(nodes.port + 4).info("lossless"), "off");
    assert_eq!(nodes.keys(&[0, 1, 2, 3]), 200);
}

#[test]
fn a_replica_that_the_cluster_has_forgotten_is_not_elected() {
    let mut nodes = Nodes::start(Program::Holdfast, 5);
    let (forgotten, other, primaries) = (3, 4, [0, 1, 2].map(|node| nodes.at(node)).join(" "));
    nodes.expect(0, &format!("create --yes --lossless {primaries}"), "All 16384 slots covered");
    assert_eq!(nodes.query(0, "CONFIG SET lossless-lease 3000"), "+OK");
    let info = |node: u16, name| Client::connect(nodes.port + node).info(name);
    for (node, copies) in [(forgotten, "2"), (other, "3")] {
        let line =
            format!("add-node {} {} --master-id {}", nodes.at(node), nodes.at(0), nodes.id(0));
        nodes.expect(0, &line, "New node added correctly");
        wait_until("the replica is in sync", || info(0, "lossless_copies") == copies);
    }
    let forget = format!("CLUSTER FORGET {}", nodes.id(forgotten));
    for node in [0, 1, 2, other] {
        nodes.query(node, &forget);
    }
    wait_until("it has left the set", || info(forgotten, "lossless_in_sync") == "0");
    // As in Redis, it goes on replicating.
    wait_until("a write", || nodes.query(0, "SET b 1") == "+OK");
    wait_until("it has the write", || nodes.query(forgotten, "DBSIZE") == ":1");
    wait_until("the other one is in sync", || info(other, "lossless_in_sync") == "1");
    nodes.nodes[0].process.kill();
    wait_until("the other one serves", || nodes.query(other, "GET b") == "1");
}

#[test]
fn a_busy_primary_is_kept_and_a_suspended_one_is_replaced_until_a_rebalance() {
    let port = ports::reserve_range(4);
    let start = |(port, zone)| {
        let options = ServerOptions::new(Program::Holdfast).port(port).cluster_node(3_600_000);
        options.args(&["--enable-debug-command", "yes", "--availability-zone", zone]).start()
    };
    let nodes = Nodes { port, nodes: (port..).zip(["a", "b", "c", "b"]).map(start).collect() };
    let primaries = [0, 1, 2].map(|node| nodes.at(node)).join(" ");
    nodes.expect(0, &format!("create --yes {primaries}"), "All 16384 slots covered");
    lossless("enable", nodes.port, ON);
    assert_eq!(nodes.query(0, "CONFIG SET lossless-lease 3000"), "+OK");
    let add = format!("add-node {} {} --master-id {}", nodes.at(3), nodes.at(0), nodes.id(0));
    nodes.expect(0, &add, "New node added correctly");
    assert!(nodes.query(3, "CONFIG GET lossless-lease").contains("3000"));
    let info = |node: usize, name| nodes.nodes[node].client().info(name);
    wait_until("the replica is in sync", || info(0, "lossless_copies") == "2");
    wait_until("the replica watches the lease", || info(3, "lossless_witness_failover") == "1");

    let term = info(0, "lossless_term");
    assert_eq!(["DEBUG SLEEP 5", "SET b 1"].map(|line| nodes.query(0, line)), ["+OK", "+OK"]);
    assert_eq!(info(3, "lossless_term"), term);

    nodes.nodes[0].process.signal(Signal::STOP);
    wait_until("the replica writes", || nodes.query(3, "APPEND b 2") == ":2");
    nodes.nodes[0].process.signal(Signal::CONT);
    wait_until("the old primary is in sync", || info(3, "lossless_copies") == "2");
    wait_until("it knows that", || info(0, "lossless_in_sync") == "1");

    let rebalance = format!("rebalance --primaries {}", nodes.at(1));
    nodes.expect(0, &rebalance, &format!("Failing over from {} to {}", nodes.at(3), nodes.at(0)));
    assert_eq!(nodes.query(0, "GET b"), "12");
    nodes.expect(0, &rebalance, "No failover needed");
}

#[test]
fn a_new_primary_takes_no_slot_until_it_has_founded_its_shard() {
    let (nodes, mut witness) = (Nodes::cluster(Program::Holdfast, 4), Server::start());
    let witnesses = [nodes.at(0), nodes.at(1), local(witness.port)].join(",");
    lossless(&format!("enable --witnesses {witnesses}"), nodes.port, ON);
    nodes.expect(0, &format!("add-node {} {}", nodes.at(3), nodes.at(0)), "Enabling lossless mode");
    let import = format!("CLUSTER SETSLOT 0 IMPORTING {}", nodes.id(0));
    until("it knows the owner", || {
        nodes.query(3, "CLUSTER INFO").contains("state:ok").then_some(())
    });
    witness.process.kill();
    for command in [&import, &format!("CLUSTER SETSLOT 0 NODE {}", nodes.id(3))] {
        let reply = nodes.query(3, command);
        assert!(
            reply.starts_with("-ERR Cannot take a slot") && reply.contains(&local(witness.port)),
            "{reply}"
        );
    }
    witness.restart();
    assert_eq!(nodes.query(3, &import), "+OK");
    assert_ne!(Client::connect(nodes.port + 3).info("lossless_shard"), "");
}

#[test]
fn a_watch_fails_once_its_slot_may_have_been_written_elsewhere() {
    let nodes = Nodes::cluster(Program::Holdfast, 3);
    let (target, source) = (nodes.id(0), nodes.id(2));
    let mut watchers = [(); 2].map(|()| Client::connect(nodes.port + 2));
    for watcher in &mut watchers {
        wait_until("it serves", || watcher.line("WATCH foo") == "+OK");
        assert_eq!(watcher.line("MULTI"), "+OK");
    }
    assert_eq!(nodes.query(0, &format!("CLUSTER SETSLOT 12182 IMPORTING {source}")), "+OK");
    assert_eq!(nodes.query(2, &format!("CLUSTER SETSLOT 12182 MIGRATING {target}")), "+OK");
    assert_ne!(watchers[0].line("EXEC"), "[]");
    for node in [0, 2] {
        assert_eq!(nodes.query(node, &format!("CLUSTER SETSLOT 12182 NODE {target}")), "+OK");
    }
    assert_ne!(watchers[1].line("EXEC"), "[]");
    assert_eq!(["MULTI", "EXEC"].map(|line| watchers[1].line(line)), ["+OK", "[]"]);
}

#[test]
fn a_cluster_of_up_survives_the_death_of_all_nodes() {
    let up = Up::with(&["--lossless"]);
    assert!(up.process.log().contains("Lossless mode is on"), "{}", up.process.log());
    assert!(shards(up.port).iter().all(|shard| shard["state"] == "ok"));
    assert_eq!(up.query(0, &["-c", "set", "key", "kept"]), "OK\n");
    let pids: Vec<_> = (0..NODES).map(|node| up.pid(node)).collect();
    for pid in &pids {
        kill_process(*pid, Signal::KILL).unwrap();
    }
    up.wait("new processes serve the key", |up| {
        (0..NODES).all(|node| !pids.contains(&up.pid(node)))
            && up.query(0, &["-c", "get", "key"]) == "kept\n"
    });
}

#[test]
fn a_sentinel_group_of_up_keeps_the_mode_in_its_directory() {
    let port = ports::reserve_range(10);
    let mut up = Up::spawn(TestDir::new(), port, &["--sentinel", "--lossless"]).ready();
    assert_eq!(cli(port, &["set", "key", "kept"]), "OK\n");
    up.process.signal(Signal::TERM);
    assert!(up.process.wait().success());
    let up = Up::spawn(up.dir, port, &["--sentinel"]).ready();
    let witnesses = format!("with the witnesses {}", local(port + 20_000));
    assert!(up.process.log().contains(&witnesses), "{}", up.process.log());
    assert_eq!(cli(port, &["get", "key"]), "kept\n");
}

#[test]
fn a_failed_enable_or_disable_can_be_repeated() {
    let (primary, faults) = (primary(), Faults::default());
    let relay = faults.relay(primary.port).expect("a relay");
    let witnesses = [(); 3].map(|()| Server::start());
    let addresses = witnesses.each_ref().map(|witness| local(witness.port)).join(",");
    let enable = format!("enable --witnesses {addresses}");
    let is_change =
        |request: &str| request.starts_with("CONFIG SET") || request == "CONFIG REWRITE";
    primary.client().ok("SET kept yes");
    let attempt = |line: &str| {
        let mut command = holdfast_command(&["lossless"]);
        let outcome = Outcome::of(command.args(line.split(' ')).arg(local(relay.port)));
        // A read-only configuration file is no failure, so a refused CONFIG REWRITE is a warning.
        outcome.code == Some(0) && !outcome.text().contains("Update lossless and")
    };
    for fault in [Fault::ErrorReply, Fault::CloseAfter] {
        faults.sweep(fault, is_change, |round| {
            round.run(|| {
                for (line, is_on) in [(enable.as_str(), true), ("disable", false)] {
                    assert!(attempt(line) || attempt(line), "{line}");
                    assert_eq!(primary.client().info("lossless") != "off", is_on);
                    assert_eq!(is_saved(&primary, "lossless yes"), is_on);
                    assert_eq!(primary.client().line("GET kept"), "yes");
                }
            });
        });
    }
}
