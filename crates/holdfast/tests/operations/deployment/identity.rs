//! Copied directories, restored snapshots, and other changes to what a server is known as.

use super::lost_majority::expect_tool;
use super::mistakes::kept_files;
use std::fs;
use std::process::Command;
use testkit::deployment::{Deployment, TWO_SHARDS, expect, query};
use testkit::{Server, TestDir, wait_until};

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

fn restore(server: &Server, snapshot: &TestDir) {
    fs::remove_dir_all(server.dir.data()).expect("it is removed");
    fs::create_dir(server.dir.data()).expect("it is created");
    copy_files(snapshot, &server.dir);
}

#[test]
fn a_clone_of_the_primary_stops_and_does_not_succeed_it() {
    let mut set = Deployment::start(3, "");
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
fn a_replacement_that_is_cloned_from_the_primary_joins_as_a_new_server() {
    for (count, shape) in [(3, ""), (4, TWO_SHARDS)] {
        let mut set = Deployment::start(count, shape);
        expect(set.proxy(0), "MSET a old b old", "OK");
        let (primary, lost) = (set.with_role("primary")[0], set.with_role("replica")[0]);
        let files = snapshot(&set.servers[primary]);
        expect(set.proxy(0), "MSET a new b new", "OK");
        set.servers[lost].process.kill();
        restore(&set.servers[lost], &files);

        set.servers[lost].respawn().expect("it starts");
        assert_eq!(set.servers[lost].process.wait().code(), Some(1));
        set.servers[lost].restart();
        set.settle();
        expect(set.servers[lost].port, "INFO deployment", "deployment_role:replica");
        set.servers[primary].process.kill();
        expect(set.proxy(lost), "MGET a b", "new new");
    }
}

#[test]
fn a_primary_that_is_restored_from_a_snapshot_takes_the_writes_of_its_replicas() {
    let mut set = Deployment::start(3, "");
    expect(set.proxy(0), "SET early 1", "OK");
    let primary = set.primary();
    let files = snapshot(&set.servers[primary]);
    expect(set.proxy(0), "SET late 1", "OK");
    set.kill_all();

    restore(&set.servers[primary], &files);
    (0..3).for_each(|step| set.servers[(primary + step) % 3].restart());
    set.settle();
    set.servers.iter().for_each(|server| expect(server.port, "EXISTS early late", ":2"));
}

#[test]
fn a_replica_that_starts_after_the_recovery_of_a_restored_primary_keeps_its_writes_in_a_file() {
    let mut set = Deployment::start(3, "deployment-replicas 1");
    expect(set.proxy(0), "SET early 1", "OK");
    let primary = set.primary();
    let [replica, spare] = ["replica", "spare"].map(|role| set.with_role(role)[0]);
    let files = snapshot(&set.servers[primary]);
    expect(set.proxy(0), "SET late 1", "OK");
    set.kill_all();

    restore(&set.servers[primary], &files);
    set.servers[primary].restart();
    set.servers[spare].restart();
    expect(set.servers[primary].port, "INFO replication", "lossless_uncompared:1");
    let plan = expect_tool(&set, "lossless recover --yes", primary, "is served by");
    assert!(plan.contains("if this server's files are from a snapshot"), "{plan}");
    expect(set.proxy(primary), "EXISTS early late", ":1");
    set.servers[replica].restart();
    set.settle();
    let replica = &set.servers[replica];
    wait_until("its data is kept", || !kept_files(replica).is_empty());
    let kept = fs::read(replica.dir.file(&kept_files(replica)[0])).expect("it is read");
    assert!(String::from_utf8_lossy(&kept).contains("late"));
}

#[test]
fn a_running_deployment_is_renamed() {
    let mut set = Deployment::start(3, "");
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
