//! `holdfast lossless`, and lossless mode in `cluster`, `up` and `doctor`.

mod conversion;
mod recovery;

use crate::support::admin::Nodes;
use crate::support::cluster::{NODES, Up};
use crate::support::dashboard::local;
use crate::support::lossless_tools::{enable_by_directives, lossless, primary};
use rustix::process::{Signal, kill_process};
use serde_json::Value;
use testkit::client::{Client, show};
use testkit::{Program, Server, ServerOptions, cluster, ports, until, wait_until};

const ON: (i32, &str) = (0, "Lossless mode is on.");

/// The lossless mode of each shard with keys.
fn shards(port: u16) -> Vec<Value> {
    let report: Value = serde_json::from_str(&lossless("status --json", port, (0, ""))).unwrap();
    report["shards"].as_array().unwrap().iter().map(|shard| shard["lossless"].clone()).collect()
}

#[test]
fn a_primary_keeps_its_shard_on_another_port() {
    let (server, witnesses) = (primary(), [(); 3].map(|()| Server::start()));
    enable_by_directives(&[&server], &witnesses.each_ref());
    assert_eq!(server.client().line("SET a 1"), "+OK");
    let shard = server.client().info("lossless_shard");
    assert_eq!(server.client().call(&["CONFIG", "SET", "save", "60 1"]), "+OK");
    let (_, dir) = server.stop(Signal::TERM);
    let moved = ServerOptions::new(Program::Holdfast).try_start_in(dir).unwrap();
    wait_until("it is elected", || moved.client().line("GET a") == "1");
    assert_eq!(moved.client().info("lossless_shard"), shard);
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
fn a_replica_that_the_cluster_has_forgotten_is_not_elected() {
    let mut nodes = Nodes::start(Program::Holdfast, 5);
    let (forgotten, other, primaries) = (3, 4, [0, 1, 2].map(|node| nodes.at(node)).join(" "));
    nodes.expect(0, &format!("create --yes {primaries}"), "All 16384 slots covered");
    let info = |node: u16, name| Client::connect(nodes.port + node).info(name);
    for node in [forgotten, other] {
        let line =
            format!("add-node {} {} --master-id {}", nodes.at(node), nodes.at(0), nodes.id(0));
        nodes.expect(0, &line, "New node added correctly");
    }
    let all = Vec::from_iter(&nodes.nodes);
    all.iter().for_each(|node| node.client().ok("CONFIG SET lossless-lease 3000"));
    enable_by_directives(&all, &all[..3]);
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
    let add = format!("add-node {} {} --master-id {}", nodes.at(3), nodes.at(0), nodes.id(0));
    nodes.expect(0, &add, "New node added correctly");
    let all = Vec::from_iter(&nodes.nodes);
    all.iter().for_each(|node| node.client().ok("CONFIG SET lossless-lease 3000"));
    enable_by_directives(&all, &all[..3]);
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
    nodes.expect(0, &format!("add-node {} {}", nodes.at(3), nodes.at(0)), "added correctly");
    let all = Vec::from_iter(&nodes.nodes);
    enable_by_directives(&all, &[all[0], all[1], &witness]);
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
