//! The cluster administration tools, on Holdfast nodes.

use crate::support::admin::{Nodes, interrupted};
use testkit::Program;

#[test]
fn slots_migrate_between_holdfast_nodes() {
    let nodes = Nodes::cluster(Program::Holdfast, 4);
    interrupted(&nodes);
    let (seed, first, new) = (nodes.at(1), nodes.id(0), nodes.id(3));
    nodes.fill(300);
    let all = nodes.keys(&[0, 1, 2]);
    let reshard = |to: &str| format!("reshard --from all --to {to} --slots 20 --yes {seed}");
    nodes.expect(0, &reshard(&first), "Ready to move 20 slots.");
    nodes.expect(0, &format!("add-node {} {seed}", nodes.at(3)), "[OK] New node added correctly.");
    // The new primary's first slots hold keys.
    for index in 0..3 {
        let first = nodes.query(index, "CLUSTER NODES");
        let mine = first.lines().find(|line| line.contains("myself")).expect("its own line");
        let slot = mine.split(' ').nth(8).and_then(|run| run.split('-').next()?.parse().ok());
        let mut keys = (0..).map(|n| format!("first:{n}"));
        let key = keys.find(|key| Some(wire::slot::slot(key.as_bytes())) == slot).expect("a key");
        assert_eq!(nodes.query(index, &format!("SET {key} 1")), "+OK");
    }
    let all = all + 3;
    nodes.expect(0, &reshard(&new), "Ready to move 20 slots.");
    assert!(nodes.keys(&[3]) >= 3);
    nodes.expect(0, &format!("check {seed}"), "(20 slots)");
    assert_eq!(nodes.keys(&[0, 1, 2, 3]), all);
    let remove = format!("del-node {seed} {new}");
    nodes.expect(1, &remove, "is not empty! Reshard data away and try again.");
    let back = format!("reshard --from {new} --to {first} --slots 20 --yes {seed}");
    nodes.expect(0, &back, "Ready to move 20 slots.");
    nodes.expect(0, &remove, ">>> Sending CLUSTER RESET SOFT to the deleted node.");
    assert_eq!(nodes.keys(&[0, 1, 2]), all);
    nodes.expect(0, &format!("add-node {} {seed}", nodes.at(3)), "[OK] New node added correctly.");
    nodes.expect(0, &reshard(&new), "Ready to move 20 slots.");
    nodes.expect(0, &format!("check {seed}"), "(20 slots)");
}

#[test]
fn a_dry_run_of_call_sends_no_command() {
    let nodes = Nodes::cluster(Program::Holdfast, 3);
    nodes.fill(30);
    nodes.expect(0, &format!("call --dry-run {} FLUSHALL", nodes.at(0)), ": FLUSHALL");
    assert_eq!(nodes.keys(&[0, 1, 2]), 30);
    nodes.expect(0, "call --help", "Cluster Manager Commands");
}
