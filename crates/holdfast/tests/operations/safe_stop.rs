//! `shutdown-on-sigterm safe` in a replica set, as the Helm chart's rolling update needs it.

use rustix::process::Signal;
use testkit::client::Client;
use testkit::deployment::PROXY_OFFSET;
use testkit::{Deployment, wait_until};

fn start(more: &str) -> Deployment {
    let directives = format!("shutdown-on-sigterm \"safe failover\"\n{more}");
    Deployment::declare_without_password(3, &directives).try_start().expect("a replica set")
}

/// Stops a server while another is down. That one returns with its directory, or without.
fn stop_while_another_is_down(role: &str, keeps_directory: bool) {
    let persistence = if keeps_directory { "appendonly yes" } else { "appendonly no\nsave ''" };
    let mut servers = start(persistence).servers;
    // The primary is the first, and then the order is: to be stopped, to stay, to be down.
    servers.sort_by_key(|server| !server.has_role("master"));
    if role == "replica" {
        servers.swap(0, 1);
    }
    let proxy = servers[1].port + PROXY_OFFSET;
    Client::connect(proxy).repeat_until("SET before 1", "+OK");
    servers[2].process.kill();
    servers[0].process.signal(Signal::TERM);
    servers[0].process.wait_for_log("This node keeps running").expect("a delay");
    Client::connect(proxy).repeat_until("SET meanwhile 1", "+OK");
    assert!(servers[0].process.exit_status().is_none());

    if !keeps_directory {
        let config = servers[2].config_file();
        let files = testkit::files(config.parent().expect("a directory"));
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
    let mut set = start("appendonly yes");
    for index in 0..3 {
        set.stop(&[index]);
        set.servers[index].restart();
        set.settle();
    }
    set.signal(&[0, 1, 2], Signal::TERM);
    wait_until("all exit", || {
        set.servers.iter_mut().all(|server| server.process.exit_status().is_some())
    });
}
