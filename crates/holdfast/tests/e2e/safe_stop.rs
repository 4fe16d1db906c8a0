//! `shutdown-on-sigterm safe` in a replica set, as the Helm chart's rolling update needs it.

use rustix::process::Signal;
use testkit::client::Client;
use testkit::{Program, Server, ServerOptions, ports, wait_until};

const PROXY: u16 = 500;

fn start(more: &str) -> Vec<Server> {
    let first = ports::reserve_range(10);
    let peers =
        Vec::from_iter((first..first + 3).map(|port| format!("127.0.0.1:{port}"))).join(" ");
    let server = |port: u16| {
        let text = format!(
            "deployment-name shop\ndeployment-peers {peers}\nproxy-port {}\n\
             shutdown-on-sigterm \"safe failover\"\n{more}",
            port + PROXY
        );
        ServerOptions::new(Program::Holdfast).port(port).config(&text).start()
    };
    let servers = Vec::from_iter((first..first + 3).map(server));
    settle(&servers);
    servers
}

fn settle(servers: &[Server]) {
    for server in servers {
        let is_settled = |info: String| {
            info.contains("deployment_ready:1") && info.contains("deployment_state:ok")
        };
        wait_until("a member", || server.query("INFO deployment").is_ok_and(is_settled));
    }
}

/// Stops a server while another is down. That one returns with its directory, or without.
fn stop_while_another_is_down(role: &str, keeps_directory: bool) {
    let persistence = if keeps_directory { "appendonly yes" } else { "appendonly no\nsave ''" };
    let mut servers = start(persistence);
    // The primary is the first, and then the order is: to be stopped, to stay, to be down.
    servers.sort_by_key(|server| !server.has_role("master"));
    if role == "replica" {
        servers.swap(0, 1);
    }
    let proxy = servers[1].port + PROXY;
    Client::connect(proxy).repeat_until("SET before 1", "+OK");
    servers[2].process.kill();
    servers[0].process.signal(Signal::TERM);
    servers[0].process.wait_for_log("This node keeps running").expect("a delay");
    Client::connect(proxy).repeat_until("SET meanwhile 1", "+OK");
    assert!(servers[0].process.exit_status().is_none());

    if !keeps_directory {
        let config = servers[2].config_file();
        let files = crate::backup::files(config.parent().expect("a directory"));
        for file in files.iter().filter(|file| **file != config) {
            std::fs::remove_file(file).expect("a file");
        }
    }
    servers[2].restart();
    assert!(servers[0].process.wait().success());
    Client::connect(proxy).repeat_until("SET after 1", "+OK");
    Client::connect(proxy).repeat_until("MGET before meanwhile", "[1 1]");
}

#[test]
fn a_primary_waits_for_a_server_that_is_down() {
    stop_while_another_is_down("primary", true);
}

#[test]
fn a_replica_waits_until_a_lost_server_has_been_replaced() {
    stop_while_another_is_down("replica", false);
}

#[test]
fn a_server_that_is_not_needed_stops_and_so_do_all_together() {
    let mut servers = start("appendonly yes");
    for index in 0..servers.len() {
        servers[index].process.signal(Signal::TERM);
        assert!(servers[index].process.wait().success());
        servers[index].restart();
        settle(&servers);
    }
    for server in &servers {
        server.process.signal(Signal::TERM);
    }
    wait_until("all exit", || {
        servers.iter_mut().all(|server| server.process.exit_status().is_some())
    });
}
