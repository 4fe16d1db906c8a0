//! Copied directories, restored snapshots, and other changes to what a server is known as.

use super::{Deployment, expect, query};
use rustix::process::Signal;
use std::fs;
use std::process::Command;
use testkit::{Server, TestDir, wait_until};

const DURABLE: &str = "appendonly yes\nappendfsync always";

fn copy_files(from: &TestDir, to: &TestDir) {
    let mut copy = Command::new("cp");
    copy.arg("-r").arg(from.file(".")).arg(to.data());
    // A running server may be renaming a file.
    wait_until("they are copied", || copy.status().expect("cp runs").success());
}

fn snapshot(server: &Server) -> TestDir {
    let dir = TestDir::new();
    copy_files(&server.dir, &dir);
    dir
}

#[test]
fn a_clone_of_the_primary_stops_and_does_not_succeed_it() {
    let mut set = Deployment::start(3, DURABLE);
    expect(set.proxy(0), "SET a old", "OK");
    let primary = set.primary();
    let files = snapshot(&set.servers[primary]);
    let clone = set.options(set.first + 3, "").try_start_in(files).expect("it starts");

    expect(clone.port, "INFO replication", "lossless_superseded:duplicate");
    assert!(query(clone.port, "SET a cloned").is_err());
    expect(set.proxy(primary), "SET a new", "OK");
    set.servers[primary].process.kill();
    expect(set.proxy(primary + 1), "GET a", "new");
    assert!(query(clone.port, "GET a").is_err());
}

#[test]
fn a_primary_that_is_restored_from_a_snapshot_takes_the_writes_of_its_replicas() {
    let mut set = Deployment::start(3, DURABLE);
    expect(set.proxy(0), "SET early 1", "OK");
    let primary = set.primary();
    let files = snapshot(&set.servers[primary]);
    expect(set.proxy(0), "SET late 1", "OK");
    set.servers.iter().for_each(|server| server.process.signal(Signal::STOP));
    set.servers.iter_mut().for_each(|server| server.process.kill());

    let restored = &set.servers[primary].dir;
    fs::remove_dir_all(restored.data()).expect("it is removed");
    fs::create_dir(restored.data()).expect("it is created");
    copy_files(&files, restored);
    (0..3).for_each(|step| set.servers[(primary + step) % 3].restart());
    set.settle();
    set.servers.iter().for_each(|server| expect(server.port, "EXISTS early late", ":2"));
}

#[test]
fn a_running_deployment_is_renamed() {
    let mut set = Deployment::start(3, DURABLE);
    expect(set.proxy(0), "SET a 1", "OK");
    set.configure(&["deployment-name", "store"]);
    set.settle();
    let port = set.servers[set.primary()].port.to_string();
    expect(set.first, "SENTINEL GET-MASTER-ADDR-BY-NAME store", &port);

    set.servers.iter().for_each(|server| expect(server.port, "CONFIG REWRITE", "OK"));
    set.servers[0].restart();
    set.settle();
    expect(set.proxy(0), "INCR a", ":2");
}
