//! Addresses that lead to another server at each connection, and servers that cannot be read.

use crate::support::admin::Nodes;
use crate::support::backup::{at, backup, location};
use crate::support::replication::replicate_from;
use std::fs;
use testkit::{Outcome, Program, Relay, Server, TestDir, holdfast_command};

fn balancer(nodes: &Nodes) -> Relay {
    Relay::round_robin(&Vec::from_iter(nodes.nodes.iter().map(|node| node.port))).expect("a relay")
}

#[test]
fn a_cluster_backup_through_a_load_balancer_has_each_shard_once() {
    let (nodes, dir) = (Nodes::cluster(Program::Holdfast, 3), TestDir::new());
    let keys = ["{b}first", "{c}second", "{a}third"];
    for (index, key) in (0..).zip(keys) {
        nodes.query(index, "CONFIG SET repl-diskless-sync-delay 0");
        assert_eq!(nodes.query(index, &format!("SET {key} 1")), "+OK");
    }
    nodes.expect(0, &format!("backup {} {}", at(balancer(&nodes).port), location(&dir)), "[OK]");
    let files = fs::read_dir(location(&dir)).unwrap().map(|entry| entry.unwrap().path());
    let bytes: Vec<u8> = files.flat_map(|path| fs::read(path).unwrap()).collect();
    let text = String::from_utf8_lossy(&bytes);
    assert_eq!(keys.map(|key| text.matches(key).count()), [1; 3]);
}

#[test]
fn a_node_that_is_given_twice_is_not_made_a_cluster() {
    let nodes = Nodes::start(Program::Holdfast, 2);
    let alias = at(Relay::to(nodes.port).expect("a relay").port);
    let create = format!("create --yes {} {} {alias}", nodes.at(0), nodes.at(1));
    nodes.expect(1, &create, "have the same node ID");
}

#[test]
fn a_promotion_through_a_load_balancer_reaches_every_server() {
    let servers =
        [(); 3].map(|()| Server::with(&["--standby", "yes", "--repl-diskless-sync-delay", "0"]));
    for replica in &servers[1..] {
        replicate_from(replica, servers[0].port);
    }
    let relay = Relay::round_robin(&servers.each_ref().map(|server| server.port)).expect("a relay");
    let promote = ["mirror", "promote", "--force", &at(relay.port)];
    Outcome::of(&mut holdfast_command(&promote)).assert_code(0);
    for server in &servers {
        assert_eq!(server.client().line("CONFIG GET standby"), "[standby no]");
    }
}

#[test]
fn a_node_that_does_not_list_its_cluster_is_not_taken_for_a_whole_deployment() {
    let (nodes, dir) = (Nodes::cluster(Program::Holdfast, 3), TestDir::new());
    nodes.query(0, "ACL SETUSER default -cluster|nodes");
    let said = backup(&["create", &nodes.at(0), &location(&dir)], 1);
    assert!(said.contains("CLUSTER NODES has failed: NOPERM"), "{said}");
}
