//! A primary that was replaced has the last copy, because its successor has lost its files.

use crate::support::replication::{linked, replica_of};
use crate::support::shard::{add_replica, node};
use rustix::process::Signal;
use std::fs;
use testkit::{Program, Server, wait_until};

const SAVING: [&str; 2] = ["--save", "3600 1"];

fn terminate(server: &mut Server) {
    server.process.signal(Signal::TERM);
    assert!(server.process.wait().success());
}

/// A primary with all slots and a key.
fn lone_primary(key: &str) -> Server {
    let server = node(Program::Holdfast, "0 16383", &SAVING);
    server.client().repeat_until(&format!("SET {key} yes"), "+OK");
    server
}

/// A stopped shard whose second node has replaced the first, and has then lost its dump.
fn replaced_and_emptied() -> [Server; 2] {
    let mut former = lone_primary("old");
    let mut successor = add_replica(&former, Program::Holdfast, &SAVING);
    successor.client().repeat_until("DBSIZE", ":1");
    let shard = former.client().line("CLUSTER MYSHARDID");
    successor.client().repeat_until("CLUSTER MYSHARDID", &shard);
    terminate(&mut former);
    successor.client().ok("CLUSTER FAILOVER TAKEOVER");
    successor.client().wait_for_info("role", "master");
    terminate(&mut successor);
    fs::remove_file(successor.dir.file("dump.rdb")).unwrap();
    [former, successor]
}

fn expect_on_both(mut servers: [Server; 2], keys: &str) {
    servers.iter_mut().rev().for_each(Server::restart);
    // It starts as a primary, whose INFO has no link status.
    servers[0].client().wait_for_info("role", "slave");
    servers[0].client().wait_for_info("master_link_status", "up");
    for server in &servers {
        server.client().repeat_until("KEYS *", keys);
    }
}

#[test]
fn a_cluster_primary_without_files_copies_from_the_former_primary() {
    expect_on_both(replaced_and_emptied(), "[old]");
}

#[test]
fn a_cluster_primary_without_files_copies_a_backup_on_the_former_primary() {
    // The first backup has no replication ID, and the second one of another history.
    for has_replica in [false, true] {
        let source = Server::start();
        let _replica = has_replica.then(|| {
            let replica = replica_of(&source, &[]);
            linked(&replica);
            replica
        });
        source.client().lines(&["SET restored yes", "SAVE"]);
        let servers = replaced_and_emptied();
        fs::copy(source.dir.file("dump.rdb"), servers[0].dir.file("dump.rdb")).unwrap();
        expect_on_both(servers, "[restored]");
    }
}

#[test]
fn a_primary_that_loses_its_slots_to_another_cluster_keeps_its_keys_in_a_file() {
    let servers = [lone_primary("first"), lone_primary("second")];
    servers[0].client().ok(&format!("CLUSTER MEET 127.0.0.1 {}", servers[1].port));
    let is_replica = |server: &&Server| server.client().info("role") == "slave";
    let loser = testkit::until("one is a replica", || servers.iter().find(is_replica));
    loser.client().wait_for_info("master_link_status", "up");
    let lost_key = if loser.port == servers[0].port { "first" } else { "second" };
    let kept = loser.dir.file_names().into_iter().find(|name| name.starts_with("dump-kept-"));
    let bytes = fs::read(loser.dir.file(&kept.expect("a kept file"))).unwrap();
    assert!(bytes.escape_ascii().to_string().contains(lost_key));
}

#[test]
fn a_former_primary_saves_its_keys_before_a_sentinel_points_it_to_an_empty_server() {
    let (former, empty) = (Server::start(), Server::start());
    let replica = replica_of(&former, &[]);
    former.client().ok("SET old yes");
    replica.client().repeat_until("DBSIZE", ":1");
    drop(replica);
    empty.client().ok("SET new yes");
    // After three seconds the empty primary no longer copies from a replica.
    wait_until("the end of its recovery", || empty.client().number("uptime_in_seconds") > 3);
    let mut sentinel = former.client();
    sentinel.ok("CLIENT SETNAME sentinel-0123abcd-cmd");
    sentinel.ok(&format!("REPLICAOF 127.0.0.1 {}", empty.port));
    former.client().repeat_until("KEYS *", "[new]");
    let bytes = fs::read(former.dir.file("dump-discarded-1.rdb")).expect("a copy");
    assert!(bytes.escape_ascii().to_string().contains("old"));
}
