//! LangGraph's checkpointer, which needs JSON and search, through failovers behind a proxy.

use crate::applications::{Metrics, python};
use std::path::Path;
use testkit::deployment::{Deployment, peers};
use testkit::{Script, Server, TestDir, holdfast_command, pip, sampling};

const PACKAGES: [&str; 4] =
    ["langgraph==1.3.7", "langgraph-checkpoint-redis==0.5.2", "redisvl==0.30.0", "redis==8.2.1"];

#[test]
fn no_checkpoint_is_lost_when_primaries_are_killed() {
    kill_primaries(3, "");
}

#[test]
fn no_checkpoint_is_lost_when_primaries_of_a_cluster_are_killed() {
    kill_primaries(6, "cluster-enabled yes\ndeployment-shards 2\ndeployment-replicas 2");
}

fn kill_primaries(servers: u16, directives: &str) {
    let failovers = if std::env::var_os(sampling::EXHAUSTIVE).is_some() { 80 } else { 3 };
    let packages = pip::packages(Path::new(env!("CARGO_TARGET_TMPDIR")), &PACKAGES);
    let mut set =
        Deployment::declare_without_password(servers, directives).try_start().expect("it forms");
    let proxy = Server::run(TestDir::new(), |_, port| {
        let (peers, port) = (peers(set.first, servers), port.to_string());
        holdfast_command(&["proxy", "--deployment", &peers, "--port", &port])
    });
    proxy.client().repeat_until("DBSIZE", ":0");
    let mut command = python("checkpoints");
    command.env("PYTHONPATH", packages.expect("packages")).arg(proxy.port.to_string());
    let mut program = Script::start(&mut command).expect("it starts");
    program.line("working").expect("it works");
    for round in 0..failovers {
        let primaries = set.with_role("primary");
        let primary = primaries[round % primaries.len()];
        set.kill(&[primary]);
        // The proxy's reply shows that there is a new primary.
        proxy.client().integer("DBSIZE");
        set.servers[primary].restart();
        set.settle();
    }
    program.send_line("stop").expect("it reads");
    let metrics = Metrics(program.line("figures").expect("it ends"));
    metrics.none(&["wrong", "incomplete"]);
    assert!(metrics.get("turns") > 20, "{}", metrics.0);
}
