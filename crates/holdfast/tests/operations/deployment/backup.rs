//! A backup that follows a deployment.

use super::exactly_once::CLUSTER;
use crate::support::backup::{
    at, backup, follow, follow_command, location, restore, wait_for_archive,
};
use testkit::deployment::{Deployment, PASSWORD, TWO_SHARDS, connect, expect, query};
use testkit::files;
use testkit::{Server, TestDir};

/// As when all pods are deleted: the backup stops first, and the primary hands over.
#[test]
fn its_log_has_no_gap_when_all_servers_restart() {
    for directives in ["appendonly yes\nsave \"\"", &format!("{CLUSTER}\nsave 3600 1")] {
        let mut set = Deployment::start(3, &format!("deployment-replicas 2\n{directives}"));
        let (target, dir, login) = (Server::start(), TestDir::new(), ["--pass", PASSWORD]);
        expect(set.proxy(0), "SET first 0", "OK");
        let mut follower = follow(set.first, &dir, &login);
        follower.kill();
        let first = set.primary();
        expect(set.proxy(first), "SET before 1", "OK");
        set.stop(&[first]);
        let others = [(first + 1) % 3, (first + 2) % 3];
        expect(set.proxy(others[0]), "SET between 2", "OK");
        set.stop(&others);
        set.servers.iter_mut().for_each(|server| server.respawn().expect("a restart"));
        set.settle();
        expect(set.proxy(0), "SET after 3", "OK");

        follower = dir.spawn(follow_command(set.first, &dir, &login));
        wait_for_archive(&dir);
        assert_eq!(files(&dir.file("backups/manifests")).len(), 1, "{}", follower.log());
        restore(&dir, target.port, &[], 0);
        assert_eq!(target.client().line("MGET first before between after"), "[0 1 2 3]");
    }
}

/// The writes during each restart exceed `repl-backlog-size`, but not a quarter of the data.
#[test]
fn a_rolling_restart_needs_no_full_resync_and_leaves_no_gap() {
    let mut set = Deployment::start(3, "deployment-replicas 2\nsave 3600 1");
    let (target, dir, megabyte) = (Server::start(), TestDir::new(), "v".repeat(1 << 20));
    expect(set.proxy(0), "SETRANGE data 60000000 v", ":60000001");
    let mut follower = follow(set.first, &dir, &["--pass", PASSWORD]);
    for index in 0..3 {
        let mut client = connect(set.proxy((index + 1) % 3));
        set.stop(&[index]);
        for _ in 0..3 {
            client.ok(&format!("SET large {megabyte}"));
        }
        client.integer("INCR count");
        set.servers[index].restart();
        set.settle();
        let log = set.servers[index].process.log();
        assert!(log.contains("Successful partial resync") && !log.contains("Full resync"), "{log}");
    }
    wait_for_archive(&dir);
    assert!(!follower.log().contains("gap"), "{}", follower.log());
    follower.kill();
    restore(&dir, target.port, &[], 0);
    assert_eq!(target.client().line("GET count"), "3");
}

#[test]
fn its_users_and_settings_reach_all_servers_of_another_deployment() {
    let (source, target) = (Deployment::start(3, ""), Deployment::start(4, TWO_SHARDS));
    let default_limit = query(target.first, "CONFIG GET maxmemory").unwrap();
    let (dir, mut client) = (TestDir::new(), connect(source.proxy(0)));
    client.ok("ACL SETUSER app on >app-secret ~* +get");
    client.ok("CONFIG SET maxmemory 1gb maxmemory-policy allkeys-lfu");
    backup(&["create", "--pass", PASSWORD, &at(source.first), &location(&dir)], 0);
    expect(target.proxy(0), "DBSIZE", ":0");
    let output = restore(&dir, target.first, &["--pass", PASSWORD], 0);
    assert!(output.contains("omits 2 settings, unless you add --settings"), "{output}");
    restore(&dir, target.first, &["--pass", PASSWORD, "--users", "--settings"], 0);
    for server in &target.servers {
        expect(server.port, "CONFIG GET maxmemory-policy", "allkeys-lfu");
        expect(server.port, "CONFIG GET maxmemory", &default_limit);
        expect(server.port, "AUTH app app-secret", "OK");
    }
}
