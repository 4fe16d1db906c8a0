//! `holdfast cluster` neither deletes the last copy of any keys nor omits data silently.

use crate::support::admin::Nodes;
use crate::support::backup::location;
use testkit::{Program, TestDir, wait_until};

#[test]
fn del_node_keeps_a_replica_whose_primary_is_down() {
    let mut nodes = Nodes::cluster(Program::Holdfast, 5);
    nodes.query(0, "CONFIG SET repl-diskless-sync-delay 0");
    nodes.query(0, "SET {b}key 1");
    for index in [3, 4] {
        nodes.query(index, "CONFIG SET cluster-replica-no-failover yes");
        let add =
            format!("add-node {} {} --master-id {}", nodes.at(index), nodes.at(1), nodes.id(0));
        nodes.expect(0, &add, "[OK]");
        nodes.nodes[usize::from(index)].client().repeat_until("DBSIZE", ":1");
    }
    nodes.expect(0, &format!("del-node {} {}", nodes.at(1), nodes.id(4)), "RESET");

    nodes.nodes[0].process.kill();
    let remove = format!("del-node {} {}", nodes.at(1), nodes.id(3));
    nodes.expect(1, &remove, "may have the only copy");
    assert_eq!(nodes.keys(&[3]), 1);
    nodes.expect(0, &format!("{remove} --replace"), "RESET");
}

#[test]
fn del_node_waits_for_a_replica_that_begins_to_load_a_snapshot() {
    let nodes = Nodes::cluster(Program::Holdfast, 4);
    nodes.fill(9000);
    nodes.query(0, "CONFIG SET repl-diskless-sync-delay 1000");
    let add = format!("add-node {} {} --master-id {}", nodes.at(3), nodes.at(1), nodes.id(0));
    nodes.expect(0, &add, "[OK]");
    let mut replica = nodes.nodes[3].client();
    replica.ok("CONFIG SET key-load-delay 3000");
    replica.ok("CONFIG RESETSTAT");
    let remove = format!("del-node {} {}", nodes.at(3), nodes.id(3));

    // The command reads the replica's CLUSTER NODES first, and then waits for the paused node.
    assert_eq!(nodes.query(1, "CLIENT PAUSE 2000"), "+OK");
    std::thread::scope(|scope| {
        scope.spawn(|| nodes.expect(0, &remove, "RESET"));
        wait_until("it has been read", || replica.line("INFO commandstats").contains("|nodes"));
        assert_eq!(nodes.query(0, "CONFIG SET repl-diskless-sync-delay 0"), "+OK");
    });
}

#[test]
fn a_backup_without_a_shard_is_a_failure() {
    let (mut nodes, dir) = (Nodes::cluster(Program::Holdfast, 3), TestDir::new());
    for index in 0..2 {
        nodes.query(index, "CONFIG SET repl-diskless-sync-delay 0");
    }
    nodes.nodes[2].process.kill();
    let backup = format!("backup {} {}", nodes.at(0), location(&dir));
    nodes.expect(1, &backup, "lacks slots 10923-16383");
}

#[test]
fn a_primary_is_not_added_without_the_function_libraries() {
    let nodes = Nodes::cluster(Program::Holdfast, 4);
    let code = "#!lua name=lib\nredis.register_function('f', function() return 1 end)";
    assert_eq!(nodes.nodes[0].client().call(&["FUNCTION", "LOAD", code]), "lib");
    let add = format!("add-node {} {}", nodes.at(3), nodes.at(0));
    for index in [0, 3] {
        nodes.query(index, "ACL SETUSER default -function");
        nodes.expect(1, &add, "NOPERM");
        nodes.query(index, "ACL SETUSER default +function");
    }
    nodes.query(0, "FUNCTION FLUSH");
    nodes.query(0, "ACL SETUSER default -function");
    nodes.expect(0, &add, "[OK] New node added");
}
