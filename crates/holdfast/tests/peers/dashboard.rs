//! `holdfast doctor` and `holdfast dashboard` on Redis and Valkey.

use crate::support::admin::Nodes;
use crate::support::dashboard::{Page, column, doctor, local, node};
use crate::support::sentinel::SentinelGroup;
use serde_json::json;
use testkit::{Certificates, Program, ServerOptions, TestDir, until};

#[test]
fn a_cluster_of_a_peer_is_resharded_and_its_failover_is_observed() {
    for program in [Program::Redis62, Program::Valkey] {
        let (nodes, dir) = (Nodes::cluster(program, 4), TestDir::new());
        nodes.fill(500);
        assert_eq!(nodes.query(0, "CONFIG SET repl-diskless-sync-delay 0"), "+OK");
        let (_process, page) = Page::start(&dir, nodes.port, &["--actions"]);
        page.act(&json!({"action": "add-node", "node": nodes.at(3), "replica_of": nodes.at(0)}));
        page.act(
            &json!({"action": "move-slots", "from": nodes.at(1), "to": nodes.at(2), "count": 9}),
        );
        page.wait("the replica is in sync", |state| node(state, nodes.port + 3)["link"] == "up");
        page.act(&json!({"action": "failover", "node": nodes.at(3)}));
        let state = page.wait("it is in the timeline", |state| state["failovers"][0].is_object());
        let failover = &state["failovers"][0];
        assert_eq!(
            [&failover["old_primary"], &failover["new_primary"]],
            [&nodes.at(0), &nodes.at(3)]
        );
        assert!(!column(&state["risks"], "check").contains(&"not-checked"), "{state:#}");
        assert_eq!(nodes.keys(&[1, 2, 3]), 500);
    }
}

/// Redis 6.2 spreads a new role only with its heartbeats.
#[test]
fn add_node_returns_once_the_replica_can_be_elected() {
    let nodes = Nodes::cluster(Program::Redis62, 4);
    let add = format!("add-node {} {} --master-id {}", nodes.at(3), nodes.at(0), nodes.id(0));
    nodes.expect(0, &add, "New node added correctly");
    for index in 0..3 {
        let replicas = nodes.query(index, &format!("CLUSTER REPLICAS {}", nodes.id(0)));
        assert!(replicas.contains(&nodes.id(3)), "node {index}: {replicas}");
    }
}

#[test]
fn sentinels_of_every_vendor_are_compared() {
    let group = SentinelGroup::start([Program::Valkey, Program::Redis, Program::Holdfast], 60_000);
    assert_eq!(group.sentinels[1].client().line("SENTINEL SET db quorum 3"), "+OK");
    let (_, report) = doctor(group.sentinels[0].port, &[]);
    assert_eq!(column(&report["nodes"], "server").len(), 6, "{report:#}");
    let differs = format!("'3' on {}.", local(group.sentinels[1].port));
    assert!(
        column(&report["risks"], "message").iter().any(|message| message.ends_with(&differs)),
        "{report:#}"
    );
}

/// The rules that docs/operate/monitoring.md gives.
#[test]
fn the_documented_user_suffices_over_tls() {
    let page =
        std::fs::read_to_string(testkit::tree::root().join("docs/operate/monitoring.md")).unwrap();
    let user = page.lines().find_map(|line| line.strip_prefix("ACL SETUSER ")).unwrap();
    let certificates = Certificates::shared();
    let tls = certificates.tool_args();
    let options: Vec<&str> =
        tls.iter().map(String::as_str).chain(["--user", "monitor", "-a", "PASSWORD"]).collect();
    let start = |program, user: &str, more: &str| {
        let config =
            format!("user {user}\ntls-replication yes\nrepl-diskless-sync-delay 0\n{more}");
        ServerOptions::new(program).tls().config(&config).start()
    };
    let primary = start(Program::Holdfast, user, "");
    let replicaof = format!("replicaof 127.0.0.1 {}\n", primary.port);
    let replica = start(Program::Valkey, &user.replace("+eventlog|get", ""), &replicaof);
    let report = until("the replica is in sync", || {
        Some(doctor(primary.port, &options).1)
            .filter(|report| node(report, replica.port)["link"] == "up")
    });
    let checks = column(&report["risks"], "check");
    assert!(!checks.contains(&"not-checked") && !checks.contains(&"unreachable"), "{report:#}");
}
