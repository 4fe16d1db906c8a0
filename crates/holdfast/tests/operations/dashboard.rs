//! `holdfast dashboard` through its HTTP interface. The page itself is tested in a browser.

mod risks;

use crate::support::admin::Nodes;
use crate::support::cluster::{LONG_NODE_TIMEOUT_MS, Up};
use crate::support::dashboard::{Page, column, local, node};
use crate::support::replication::replica_of;
use crate::support::sentinel::SentinelGroup;
use rustix::process::Signal;
use serde_json::{Value, json};
use testkit::client::Client;
use testkit::{Program, Server, TestDir};

#[test]
fn actions_grow_reshard_and_shrink_a_cluster() {
    let (nodes, dir) = (Nodes::cluster(Program::Holdfast, 5), TestDir::new());
    nodes.fill(500);
    let (_process, page) = Page::start(&dir, nodes.port, &["--actions"]);
    page.act(&json!({"action": "add-node", "node": nodes.at(3)}));
    page.act(&json!({"action": "add-node", "node": nodes.at(4), "replica_of": nodes.at(1)}));
    let moving = |from, to, count| {
        let (from, to) = (nodes.at(from), nodes.at(to));
        json!({"action": "move-slots", "from": from, "to": to, "count": count})
    };
    let (plan, job) = page.act(&moving(0, 3, 100));
    assert!(plan.contains(&format!("100 slots from {} to {}: 0-99.", nodes.at(0), nodes.at(3))));
    assert_eq!([&job["done"], &job["total"]], [100, 100]);
    page.wait("the slot map changes", |state| state["shards"][0]["slots"] == json!([[0, 99]]));
    assert!(nodes.keys(&[3]) > 0);
    assert!(nodes.query(0, "CLUSTER GETSLOTMIGRATIONS").contains("EXPORT"));

    let removal = json!({"action": "remove-node", "node": nodes.at(3)});
    let (status, refusal) = page.request("POST /api/plan", &removal);
    assert!(status == 409 && refusal.to_string().contains("is not empty"), "{refusal}");
    page.act(&json!({"action": "remove-node", "node": nodes.at(3), "drain": true}));
    page.wait("the node is gone", |state| node(state, nodes.port + 3).is_null());

    page.act(&moving(2, 0, 400));
    let (plan, _) = page.act(&json!({"action": "rebalance"}));
    assert!(plan.contains(&format!("slots from {} to {}.", nodes.at(0), nodes.at(2))), "{plan}");
    page.wait("the replica is in sync", |state| node(state, nodes.port + 4)["link"] == "up");
    page.act(&json!({"action": "failover", "node": nodes.at(4)}));
    assert!(nodes.query(4, "ROLE").starts_with("[master"));
    assert_eq!(nodes.keys(&[0, 2, 4]), 500);
}

#[test]
fn a_plan_changes_nothing_and_runs_only_once_and_as_shown() {
    let (nodes, dir) = (Nodes::cluster(Program::Holdfast, 3), TestDir::new());
    let (_process, page) = Page::start(&dir, nodes.port, &["--actions"]);
    let action =
        json!({"action": "move-slots", "from": nodes.at(0), "to": nodes.at(1), "count": 5});
    let before = nodes.query(0, "CLUSTER SLOTS");
    let stale = page.plan(&action);
    assert_eq!(nodes.query(0, "CLUSTER SLOTS"), before);
    let (_, job) = page.act(&action);
    let after = nodes.query(0, "CLUSTER SLOTS");
    for id in [&stale["id"], &job["id"]] {
        assert_eq!(page.request("POST /api/run", &json!({ "id": id })).0, 409);
    }
    assert_eq!(nodes.query(0, "CLUSTER SLOTS"), after);
    for invalid in [json!(null), json!({"action": "failover", "node": 7}), json!({"action": "x"})] {
        assert_eq!(page.request("POST /api/plan", &invalid).0, 400);
    }
}

#[test]
fn up_serves_a_dashboard_that_outlasts_a_stalled_seed() {
    let up = Up::with_node_timeout(LONG_NODE_TIMEOUT_MS);
    let page = Page::printed_by(&up.process);
    // Nothing is polled until the page is opened.
    assert!(!up.query(0, &["info", "commandstats"]).contains("cmdstat_slowlog"));
    let state =
        page.wait("all nodes are read", |state| column(&state["nodes"], "server").len() == 6);
    assert_eq!((&state["kind"], &state["actions"]), (&json!("cluster"), &json!(false)));
    assert_eq!(page.request("POST /api/plan", &json!({"action": "rebalance"})).0, 403);
    rustix::process::kill_process(up.pid(0), Signal::STOP).unwrap();
    let state =
        page.wait("the seed is unreachable", |state| node(state, up.port)["error"].is_string());
    rustix::process::kill_process(up.pid(0), Signal::CONT).unwrap();
    assert_eq!(column(&state["nodes"], "error").len(), 1);
    assert_eq!(state["shards"][0]["nodes"][0], local(up.port));
    page.wait("the seed is back", |state| column(&state["nodes"], "error").is_empty());
}

#[test]
fn data_behind_a_password_needs_the_token() {
    let options = ["--requirepass", "hunter2", "--slowlog-log-slower-than", "0"];
    let (server, dir) = (Server::with(&options), TestDir::new());
    let (_process, page) = Page::start(&dir, server.port, &["-a", "hunter2", "--actions"]);
    let state = page.wait("it is read", |state| state["error"].is_null());
    assert!(!state.to_string().contains("hunter2"), "{state}");
    let host = format!("Host: {}", page.address);
    let bearer = format!("Authorization: Bearer {}", page.token);
    for (line, headers, status) in [
        ("GET /api/state", host.clone(), 401),
        ("POST /api/plan", format!("{host}\r\n{bearer}0"), 401),
        ("GET /api/state", format!("Host: other.example\r\n{bearer}"), 403),
        ("POST /api/run", format!("{host}\r\nOrigin: http://other.example\r\n{bearer}"), 403),
        ("GET /main.js", host.clone(), 200),
    ] {
        let (actual, response) = page.raw(line, &headers, "");
        assert_eq!(actual, status, "{line} {headers}");
        assert!(response.contains("content-security-policy: default-src 'none'"), "{response}");
    }
}

#[test]
fn a_sentinel_group_fails_over() {
    let (group, dir) = (SentinelGroup::start([Program::Holdfast; 3], 60_000), TestDir::new());
    let (_process, page) = Page::start(&dir, group.sentinels[0].port, &["--actions"]);
    let state =
        page.wait("the replicas are in sync", |state| column(&state["nodes"], "link") == ["up"; 2]);
    assert_eq!(
        column(&state["nodes"], "role").iter().filter(|role| **role == "sentinel").count(),
        3
    );
    assert_eq!(state["shards"][0]["name"], "db");
    let (plan, _) = page.act(&json!({"action": "failover", "node": local(group.servers[1].port)}));
    assert!(plan.contains("SENTINEL FAILOVER db COORDINATED"), "{plan}");
    let old = local(group.servers[0].port);
    let state = page.wait("the Sentinels switch", |state| {
        state["shards"][0]["nodes"][0] != old && state["failovers"][0]["cause"] == "manual"
    });
    assert_eq!(state["failovers"][0]["old_primary"], old);
    assert_eq!(page.request("POST /api/plan", &json!({"action": "rebalance"})).0, 409);
}

#[test]
fn a_node_without_an_address_can_be_removed() {
    let (mut nodes, dir) = (Nodes::cluster(Program::Holdfast, 4), TestDir::new());
    let (_process, page) = Page::start(&dir, nodes.port, &["--actions"]);
    page.act(&json!({"action": "add-node", "node": nodes.at(3)}));
    let id = nodes.id(3);
    assert_eq!(nodes.query(3, "CLUSTER RESET HARD"), "+OK");
    nodes.nodes[3].restart();
    let label = format!("{}:0", &id[..8]);
    page.wait("it has no address", |state| {
        column(&state["nodes"], "address").contains(&label.as_str())
    });
    page.act(&json!({"action": "remove-node", "node": label}));
    assert!(!nodes.query(0, "CLUSTER NODES").contains(&id));
}

#[test]
fn a_replica_leads_to_its_primary_whose_load_is_shown() {
    let primary = Server::with(&["--repl-diskless-sync-delay", "0"]);
    let replica = replica_of(&primary, &[]);
    let dir = TestDir::new();
    let (_process, page) = Page::start(&dir, replica.port, &["--actions"]);
    page.wait("it is in sync", |state| node(state, replica.port)["link"] == "up");
    page.wait("writes are counted", |state| {
        Client::connect(primary.port).line("SET key value");
        let last = state["series"]["ops_per_sec"].as_array().unwrap().last();
        last.and_then(Value::as_u64) > Some(0) && node(state, replica.port)["keys"] == 1
    });
    let (_, keys) = page.request("POST /api/keys", &json!({}));
    assert_eq!(keys["largest_keys"][0]["key"], "key", "{keys}");
    assert_eq!(keys["largest_slots"], json!([]));
    page.act(&json!({"action": "failover", "node": local(replica.port)}));
    page.wait("the roles change", |state| {
        node(state, primary.port)["primary"] == local(replica.port)
    });
}

#[test]
fn a_cluster_that_loses_its_majority_is_not_shown_as_served_or_offered_an_election() {
    let (mut nodes, dir) = (Nodes::cluster(Program::Holdfast, 4), TestDir::new());
    let (_process, page) = Page::start(&dir, nodes.port, &["--actions"]);
    page.act(&json!({"action": "add-node", "node": nodes.at(3), "replica_of": nodes.at(1)}));
    let served = |state: &Value| {
        state["shards"].as_array().unwrap().iter().filter(|shard| shard["served"] == true).count()
    };
    page.wait("it replicates", |state| {
        node(state, nodes.port + 3)["link"] == "up" && served(state) == 3
    });
    let plan = page.plan(&json!({"action": "remove-node", "node": nodes.at(3)})).to_string();
    assert!(plan.contains(&format!("this leaves {} without a replica", nodes.at(1))), "{plan}");

    assert_eq!(nodes.query(3, "CONFIG SET cluster-replica-no-failover yes"), "+OK");
    assert_eq!(nodes.query(0, "CONFIG SET cluster-node-timeout 500"), "+OK");
    nodes.nodes[1..3].iter_mut().for_each(|node| node.process.kill());
    page.wait("no shard is served", |state| {
        column(&state["nodes"], "error").len() == 2 && served(state) == 0
    });
    let failover = json!({"action": "failover", "node": nodes.at(3)});
    let (status, refusal) = page.request("POST /api/plan", &failover);
    let expected = "needs the votes of 2 of the 3 primaries, and 1 can be reached";
    assert!(status == 409 && refusal.to_string().contains(expected), "{refusal}");
}
