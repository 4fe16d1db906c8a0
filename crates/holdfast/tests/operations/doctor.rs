//! `holdfast doctor` on real deployments. Unit tests cover the rules of each check.

use crate::support::admin::Nodes;
use crate::support::cluster::{LONG_NODE_TIMEOUT_MS, Up};
use crate::support::dashboard::{column, doctor, local, node};
use crate::support::sentinel::monitor;
use anyhow::ensure;
use rustix::process::Signal;
use serde_json::json;
use testkit::client::Client;
use testkit::{Outcome, Program, Relay, Server, TIMEOUT, holdfast_command, ports, retry};

#[test]
fn a_crash_is_explained_after_the_primary_has_returned() {
    let up = Up::with_node_timeout(LONG_NODE_TIMEOUT_MS);
    let (status, report) = doctor(up.port, &[]);
    assert_eq!(
        (status, column(&report["risks"], "check")),
        (0, vec!["same-host", "asynchronous"]),
        "{report:#}"
    );
    assert_eq!(report["failovers"], json!([]));
    let replica = up.replica_of(0);
    rustix::process::kill_process(up.pid(0), Signal::KILL).unwrap();
    let failover = retry("the old primary is a replica", TIMEOUT, || {
        let (_, report) = doctor(up.port + 1, &[]);
        ensure!(node(&report, up.port)["link"] == "up", "{report:#}");
        Ok(report["failovers"][0].clone())
    });
    assert_eq!(failover["old_primary"], local(up.port), "{failover:#}");
    assert_eq!(failover["new_primary"], local(up.port + replica));
    assert_eq!([&failover["cause"], &failover["shard"]], ["crash", "0-5460"]);
    assert_eq!([&failover["votes"], &failover["quorum"]], [2, 2]);
    assert!(failover["downtime_ms"].is_u64(), "{failover:#}");
}

#[test]
fn the_discarded_part_of_the_replication_stream_is_exact() {
    let primary =
        Server::with(&["--repl-diskless-sync-delay", "0", "--repl-ping-replica-period", "600"]);
    let relay = Relay::to(primary.port).unwrap();
    let replica = Server::with(&["--replicaof", "127.0.0.1", &relay.port.to_string()]);
    let (mut old, mut new) = (primary.client(), replica.client());
    old.line("SET kept 1");
    new.repeat_until("GET kept", "1");
    relay.cut();
    new.wait_for_info("master_link_status", "down");
    let before = new.number("master_repl_offset");
    old.call(&["SET", "lost", &"x".repeat(1000)]);
    let after = old.number("master_repl_offset");
    assert_eq!(new.line("REPLICAOF NO ONE"), "+OK");
    assert_eq!(old.line(&format!("REPLICAOF 127.0.0.1 {}", replica.port)), "+OK");
    old.wait_for_info("master_link_status", "up");
    let (_, report) = doctor(replica.port, &[]);
    assert!(after > before + 1000);
    assert_eq!(report["failovers"][0]["discarded_bytes"], after - before, "{report:#}");
}

#[test]
fn an_open_slot_and_missing_replicas_fail_the_check() {
    let nodes = Nodes::cluster(Program::Holdfast, 3);
    assert_eq!(nodes.query(1, &format!("CLUSTER SETSLOT 7 IMPORTING {}", nodes.id(0))), "+OK");
    assert_eq!(nodes.query(2, "CONFIG SET cluster-node-timeout 9000"), "+OK");
    let text = Outcome::of(&mut holdfast_command(&["doctor", &nodes.at(0)])).assert_code(1).stdout;
    for expected in [
        format!("critical  Primary {} has no replica.", nodes.at(2)),
        String::from("warning   Slots are open for migration: 7."),
        format!("Remedy: Unless a migration is running, run: holdfast cluster fix {}", nodes.at(0)),
        format!("; '9000' on {}.", nodes.at(2)),
        String::from("3 critical risks, 3 warnings.\n"),
    ] {
        assert!(text.contains(&expected), "{expected}\n{text}");
    }
}

#[test]
fn sentinels_may_have_a_password_of_their_own() {
    let server = Server::with(&["--requirepass", "servers"]);
    let more = "requirepass sentinels\nsentinel auth-pass db servers";
    let sentinel = monitor(&server, 1, more).start();
    let (_, report) = doctor(sentinel.port, &["-a", "servers", "--sentinel-pass", "sentinels"]);
    assert_eq!(
        (column(&report["nodes"], "server").len(), &report["kind"]),
        (2, &json!("sentinel"))
    );
    let (status, report) = doctor(sentinel.port, &["-a", "sentinels"]);
    assert!(node(&report, server.port)["error"].to_string().contains("WRONGPASS"), "{report:#}");
    assert_eq!(status, 1);
    assert!(column(&report["risks"], "remedy")[0].starts_with("It is running."), "{report:#}");
}

#[test]
fn a_node_that_cannot_be_read_is_an_error_with_a_next_step() {
    let server = Server::with(&["--requirepass", "secret"]);
    let up = Up::with_node_timeout(LONG_NODE_TIMEOUT_MS);
    let (closed, proxy) = (ports::reserve(), up.port + 500);
    for (port, expected) in
        [(server.port, "Give its password"), (closed, "refused"), (proxy, "is a proxy")]
    {
        for tool in ["doctor", "dashboard"] {
            let mut command = holdfast_command(&[tool, &local(port)]);
            let error = Outcome::of(command.env_remove("REDISCLI_AUTH")).assert_code(1).stderr;
            assert!(error.contains(expected), "{error}");
        }
    }
}

#[test]
fn the_hottest_and_largest_keys_of_all_shards_are_ranked() {
    let up = Up::with(&["--replicas", "0", "--cluster-databases", "2"]);
    let mut client = Client::connect(up.port + 500);
    client.lines(&(0..2000).map(|n| format!("SET key{n} x")).collect::<Vec<_>>());
    client.lines(&["SETRANGE {b}large 300000 x", "SELECT 1", "SETRANGE a 900000 x"]);
    let keys = std::thread::scope(|scope| {
        let report = scope.spawn(|| doctor(up.port, &["--keys=600"]).1);
        while !report.is_finished() {
            client.lines(&["INCR c", "INCR c", "INCR c", "GET {c}absent"]);
            client.lines(&vec!["INCR c"; 100]);
        }
        report.join().expect("a report")["keys"].take()
    });
    let first =
        |ranking: &str, fields: [&str; 2]| json!(fields.map(|field| &keys[ranking][0][field]));
    assert_eq!(first("hottest_keys", ["key", "node"]), json!(["c", local(up.port + 1)]), "{keys}");
    assert_eq!(first("hottest_slots", ["slot", "node"]), json!([7365, local(up.port + 1)]));
    assert_eq!(first("largest_keys", ["key", "database"]), json!(["a", 1]));
    assert_eq!(first("largest_slots", ["slot", "node"]), json!([15495, local(up.port + 2)]));
    assert_eq!(column(&keys["largest_keys"], "key")[1], "{b}large");
    assert_eq!(keys["omissions"], json!([]));

    let text = Outcome::of(&mut holdfast_command(&["doctor", "--keys=0", &local(up.port)])).stdout;
    assert!(text.contains(": 0% of the keys were scanned in 0 s."), "{text}");
    assert_eq!(doctor(up.port, &[]).1.get("keys"), None);
}
