//! `holdfast lossless`, and lossless mode in `cluster`, `up` and `doctor`.

mod conversion;
mod earlier_releases;
pub(crate) mod recovery;

use crate::support::admin::Nodes;
use crate::support::cluster::{NODES, Up};
use crate::support::lossless_tools::{lossless, primary, replica};
use rustix::process::{Signal, kill_process};
use serde_json::Value;
use std::fs;
use testkit::client::{Client, show};
use testkit::lossless::enable;
use testkit::{Program, Server, ServerOptions, cluster, ports, until, wait_until};

const ON: (i32, &str) = (0, "Lossless mode is on.");

/// Declares all these cluster nodes as a deployment, whose manager then leaves them to the test.
fn enable_and_pause(nodes: &Nodes, shards: usize) {
    enable("shop", shards, &Vec::from_iter(&nodes.nodes), &[]).unwrap();
    nodes.nodes.iter().for_each(|node| node.client().ok("CONFIG SET deployment-paused yes"));
}

/// The lossless mode of each shard with keys.
fn shards(port: u16) -> Vec<Value> {
    let report: Value = serde_json::from_str(&lossless("status --json", port, (0, ""))).unwrap();
    report["shards"].as_array().unwrap().iter().map(|shard| shard["lossless"].clone()).collect()
}

#[test]
fn a_primary_keeps_its_shard_on_another_port() {
    let (server, witnesses) = (primary(), [(); 3].map(|()| Server::start()));
    let second = replica(Program::Holdfast, &server);
    enable("shop", 1, &[&server, &second], &witnesses.each_ref()).unwrap();
    drop(second);
    assert_eq!(server.client().line("SET a 1"), "+OK");
    let shard = server.client().info("lossless_shard");
    assert_eq!(server.client().call(&["CONFIG", "SET", "save", "60 1"]), "+OK");
    let directives = fs::read_to_string(server.config_file()).unwrap();
    let directives = directives.lines().filter(|line| line.starts_with("deployment-"));
    let directives = Vec::from_iter(directives).join("\n") + "\nappendonly no";
    let (_, dir) = server.stop(Signal::TERM);
    let moved =
        ServerOptions::new(Program::Holdfast).config(&directives).try_start_in(dir).unwrap();
    wait_until("it is elected", || moved.client().line("GET a") == "1");
    assert_eq!(moved.client().info("lossless_shard"), shard);
}

#[test]
fn other_cluster_nodes_get_a_message_only_after_the_write_before_it_is_committed() {
    let up = Up::with(&["--lossless", "--", "--lossless-lease", "3000"]);
    let takes_key = |port: &u16| Client::connect(*port).line("SET b 0") == "+OK";
    let owner = until("a primary", || (up.port..up.port + NODES).find(takes_key));
    let is_other_primary =
        |port: &u16| *port != owner && Client::connect(*port).info("role") == "master";
    let neighbour = (up.port..up.port + NODES).find(is_other_primary).expect("another primary");
    let [mut writer, mut other, mut subscriber] = [owner, owner, neighbour].map(Client::connect);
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
fn a_busy_primary_is_kept_and_a_suspended_one_is_replaced_until_a_rebalance() {
    let port = ports::reserve_range(6);
    let start = |(port, zone)| {
        let options = ServerOptions::new(Program::Holdfast).port(port).cluster_node(3_600_000);
        let options = options.args(&["--enable-debug-command", "yes", "--lossless-lease", "3000"]);
        options.args(&["--availability-zone", zone]).start()
    };
    let zones = ["a", "b", "c", "b", "c", "a"];
    let nodes = Nodes { port, nodes: (port..).zip(zones).map(start).collect() };
    let primaries = [0, 1, 2].map(|node| nodes.at(node)).join(" ");
    nodes.expect(0, &format!("create --yes {primaries}"), "All 16384 slots covered");
    for primary in 0..3 {
        let (replica, id) = (nodes.at(primary + 3), nodes.id(primary));
        let add = format!("add-node {replica} {} --master-id {id}", nodes.at(0));
        nodes.expect(0, &add, "New node added correctly");
    }
    enable_and_pause(&nodes, 3);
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
    let mut nodes = Nodes::cluster(Program::Holdfast, 7);
    for node in 3..7 {
        nodes.expect(0, &format!("add-node {} {}", nodes.at(node), nodes.at(0)), "added correctly");
    }
    enable_and_pause(&nodes, 3);
    let is_spare =
        |node: &u16| Client::connect(nodes.port + node).info("deployment_role") == "spare";
    let spare = (3..7).find(is_spare).expect("a spare");
    let import = format!("CLUSTER SETSLOT 0 IMPORTING {}", nodes.id(0));
    let witness = nodes.at(2);
    assert!(nodes.query(spare, "CONFIG GET lossless-witnesses").contains(&witness));
    nodes.nodes[2].process.kill();
    for command in [&import, &format!("CLUSTER SETSLOT 0 NODE {}", nodes.id(spare))] {
        let reply = nodes.query(spare, command);
        assert!(
            reply.starts_with("-ERR Cannot take a slot") && reply.contains(&witness),
            "{reply}"
        );
    }
    nodes.nodes[2].restart();
    wait_until("it founds its shard", || nodes.query(spare, &import) == "+OK");
    assert_ne!(Client::connect(nodes.port + spare).info("lossless_shard"), "");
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
