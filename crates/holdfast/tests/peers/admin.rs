//! The cluster administration tools, on Redis nodes.

use crate::support::admin::{Nodes, interrupted};
use std::fs;
use testkit::{Program, Server};

#[test]
fn slots_migrate_and_nodes_are_added_and_removed() {
    let nodes = Nodes::cluster(Program::Redis, 4);
    let (seed, first, new) = (nodes.at(1), nodes.id(0), nodes.id(3));
    nodes.fill(300);
    let reshard = format!("reshard --from all --to {first} --slots 1000 --yes {seed}");
    let said = nodes.expect(0, &reshard, "Ready to move 1000 slots.");
    assert_eq!(said.lines().filter(|line| line.starts_with("Moving slot ")).count(), 1000);
    let said = nodes.expect(0, &format!("check {seed}"), "[OK] All 16384 slots covered.");
    assert!(said.contains("6461 slots") && said.contains("4961 slots"), "{said}");
    assert!(said.contains("[OK] 300 keys in 3 masters."), "{said}");

    nodes.expect(0, &format!("add-node {} {seed}", nodes.at(3)), "[OK] New node added correctly.");
    nodes.expect(1, &format!("add-node {} {seed}", nodes.at(3)), "is not empty.");
    nodes.expect(0, &format!("rebalance {seed}"), "Rebalancing across 3 nodes");
    // The empty node learns of those moves only by gossip.
    testkit::wait_until("all nodes agree", || nodes.tool(&format!("check {seed}")).0 == 0);
    let line = format!("rebalance --use-empty-masters --threshold 0.1 {seed}");
    nodes.expect(0, &line, "Rebalancing across 4 nodes");
    nodes.expect(0, &line, "No rebalancing needed!");
    nodes.expect(0, &format!("info {seed}"), "4096 slots");
    assert_eq!(nodes.keys(&[0, 1, 2, 3]), 300);

    let remove = format!("del-node {seed} {new}");
    nodes.expect(1, &remove, "is not empty! Reshard data away and try again.");
    nodes.expect(0, &format!("rebalance --weight {new}=0 {seed}"), "Total weight = 3.00");
    nodes.expect(0, &remove, ">>> Sending CLUSTER RESET SOFT to the deleted node.");
    nodes.expect(1, &remove, &format!("[ERR] No such node ID {new}"));
    for index in 0..3 {
        assert!(!nodes.query(index, "CLUSTER NODES").contains(&new));
    }
    assert_eq!(nodes.query(3, "GET a"), "-CLUSTERDOWN Hash slot not served");
    assert_eq!(nodes.keys(&[0, 1, 2]), 300);

    // Immediately, although all nodes got CLUSTER FORGET for it.
    let add = format!("add-node --slave {} {seed}", nodes.at(3));
    let (code, said) = nodes.tool(&add);
    // It keeps the data that it had as a replica until then.
    if code != 0 {
        assert!(said.contains("is not empty."), "{said}");
        nodes.query(3, "FLUSHALL");
        nodes.expect(0, &add, "Automatically selected master");
    }
    let role = nodes.query(3, "ROLE");
    assert!(role.starts_with("[slave"), "{role}");
}

#[test]
fn an_interrupted_migration_is_detected_and_fixed() {
    interrupted(&Nodes::cluster(Program::Redis, 3));
}

#[test]
fn a_failed_create_leaves_the_nodes_unchanged() {
    let nodes = Nodes::start(Program::Redis, 3);
    let all: Vec<String> = (0..3).map(|index| nodes.at(index)).collect();
    let create = format!("create {}", all.join(" "));
    let views = || (0..3).map(|index| nodes.query(index, "CLUSTER NODES")).collect::<Vec<_>>();
    let before = views();
    let (code, said) = nodes.answered(&create, "no\n");
    assert!(code == 1 && said.contains("(type 'yes' to accept): "), "{said}");
    let (code, said) = nodes.answered(&create, "");
    assert!(code == 1 && said.contains("The input ended before"), "{said}");
    nodes.expect(1, &format!("{create} --replicas 1 --yes"), "At least 6 nodes are required.");
    nodes.expect(1, &format!("{create} 127.0.0.1:1 --yes"), "Could not connect to Redis at 127.");
    let single = Server::start();
    let line = format!("{create} 127.0.0.1:{} --yes", single.port);
    nodes.expect(1, &line, "is not configured as a cluster node.");
    assert_eq!(views(), before);
    nodes.expect(0, &format!("{create} --dry-run"), "Master[2] -> Slots 10923 - 16383");
    assert_eq!(views(), before);
    nodes.expect(0, &format!("{create} --yes"), "[OK] All 16384 slots covered.");
    nodes.expect(1, &format!("{create} --yes"), "is not empty. Either the node already knows");
    questions(&nodes);
    everywhere(&nodes);
}

/// An invalid answer repeats the prompt.
fn questions(nodes: &Nodes) {
    let (seed, a, b) = (nodes.at(0), nodes.id(0), nodes.id(1));
    let answers = format!("0\n16385\nx\n10\nnobody\n{a}\nnobody\n{a}\n{b}\ndone\nno\n");
    let (code, said) = nodes.answered(&format!("reshard {seed}"), &answers);
    assert_eq!(code, 1, "{said}");
    let count = |text: &str| said.matches(text).count();
    assert_eq!(count("How many slots do you want to move (from 1 to 16384)? "), 4);
    assert_eq!(count("What is the receiving node ID? "), 2);
    assert_eq!(count("not known or not a master, please retry."), 2);
    assert_eq!(count("It is not possible to use the target node as source node."), 1);
    assert_eq!(count(&format!("Moving slot 54{}", 61)), 1);
    assert_eq!(count("Do you want to proceed with the proposed reshard plan (yes/no)? "), 1);
    // The input may end at any question.
    for answers in ["", "10\n", &format!("10\n{a}\n"), &format!("10\n{a}\nall\n")] {
        let (code, said) = nodes.answered(&format!("reshard {seed}"), answers);
        assert!(code == 1 && said.contains("The input ended before"), "{answers:?}: {said}");
    }
    nodes.expect(0, &format!("check {seed}"), "(5461 slots)");
    let dry_run = format!("reshard {seed} --dry-run --json --from {b} --to {a} --slots 2");
    let plan = nodes.expect(0, &dry_run, "{\"moves\":[{\"slot\":5461,");
    assert!(plan.contains(&b), "{plan}");
    for (line, why) in [
        (format!("reshard {seed} --slots 0 --to {a}"), "How many slots do you want to move"),
        (format!("reshard {seed} --slots -1 --to {a}"), "--slots expects an integer >= 0"),
        (format!("reshard {seed} --slots 1 --to x"), "(x) is not known"),
        (format!("reshard {seed} --slots 1 --to {a} --from {a} --yes"), "No source nodes given"),
        (format!("reshard {seed} --slots 1 --to {a} --from x --yes"), "(x) is not known"),
    ] {
        nodes.expect(1, &line, why);
    }
}

/// Subcommands that act on every node.
fn everywhere(nodes: &Nodes) {
    let seed = nodes.at(2);
    nodes.fill(50);
    let said = nodes.expect(0, &format!("call {seed} config get port"), ">>> Calling config get");
    assert!((0..3).all(|index| said.contains(&(nodes.port + index).to_string())), "{said}");
    let dir = nodes.nodes[0].dir.path("backup");
    let dir = dir.to_str().expect("a readable path");
    nodes.expect(0, &format!("backup {seed} {dir}"), "[OK] Backup created into: ");
    let files = fs::read_dir(dir).expect("a directory").flatten();
    let names = Vec::from_iter(files.map(|file| file.file_name().into_string().expect("a name")));
    assert_eq!(names.iter().filter(|name| name.ends_with(".rdb")).count(), 3, "{names:?}");
    assert!(names.contains(&String::from("nodes.json")), "{names:?}");
    // Imports one server's keys into the cluster.
    let single = Program::Redis.start();
    single.client().line("SET alone 1");
    single.client().line("SET {foo}too 2");
    let from = format!("127.0.0.1:{}", single.port);
    nodes.expect(0, &format!("import {seed} --from {from} --copy"), "Migrating {foo}too to");
    assert_eq!((nodes.keys(&[0, 1, 2]), single.client().integer("DBSIZE")), (52, 2));
    nodes.expect(1, &format!("import {seed} --from {from}"), "BUSYKEY");
    nodes.expect(0, &format!("import {seed} --from {from} --replace"), "OK");
    assert_eq!(single.client().integer("DBSIZE"), 0);
    let timeout = nodes.expect(0, &format!("set-timeout {seed} 3000"), ">>> New node timeout set.");
    assert!(timeout.contains("0 OK, 3 ERR"), "there is no file to write it to: {timeout}");
    assert!(nodes.query(0, "CONFIG GET cluster-node-timeout").contains("3000"));
}
