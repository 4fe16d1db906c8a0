//! `holdfast migrate` from Redis into deployments, and back.

use crate::support::admin::Nodes;
use crate::support::backup::{at, contents, populate};
use std::process::Command;
use testkit::client::Client;
use testkit::deployment::Deployment;
use testkit::{Outcome, Program, Server, TestDir, holdfast_command};

const CLUSTER: &str = "cluster-enabled yes\ndeployment-shards 2\ndeployment-replicas 1";

struct Move {
    source: Server,
    target: Deployment,
    dir: TestDir,
}

impl Move {
    fn new(arguments: &[&str], count: u16, directives: &str) -> Self {
        let source = Server::of(Program::Redis, TestDir::new(), arguments);
        populate(source.port);
        // A scan copies a TTL, not the exact time of the expiry.
        source.client().lines(&["PERSIST expiring", "SET lease 1 EX 9999"]);
        let target = Deployment::declare_without_password(count, directives).try_start().unwrap();
        Move { source, target, dir: TestDir::new() }
    }

    fn command(&self, options: &[&str]) -> Command {
        let addresses = [self.source.port, self.target.servers[0].port].map(at);
        let mut command = holdfast_command(&["migrate", &addresses[0], &addresses[1], "--dir"]);
        command.arg(self.dir.file("state")).args(options);
        command
    }

    #[track_caller]
    fn run(&self, options: &[&str], code: i32) -> String {
        Outcome::with_input(&mut self.command(options), "").assert_code(code).text()
    }

    /// Migrates while a client counts, and checks that the target has each acknowledged write.
    fn run_under_load(&self, options: &[&str]) {
        let mut client = self.source.client();
        let mut process = self.dir.spawn(self.command(options));
        let mut last = String::new();
        while process.exit_status().is_none() {
            match client.line("INCR count") {
                reply if reply.starts_with("-NOREPLICAS") => break,
                reply => last = reply,
            }
        }
        assert!(process.wait().success(), "{}", process.log());
        assert_eq!(self.proxy().line("INCRBY count 0"), last);
        assert!((9000..=9999).contains(&self.proxy().integer("TTL lease")));
        assert_eq!(contents(self.target.proxy(0)), contents_of(&self.source));
    }

    fn proxy(&self) -> Client {
        Client::connect(self.target.proxy(0))
    }

    fn check_way_back(&self) {
        self.proxy().lines(&[
            "SET new 1 EX 9999",
            "DEL key:1",
            "XREADGROUP GROUP g c STREAMS log >",
        ]);
        assert!(self.run(&["--back"], 1).contains("nothing was changed"));
        self.run(&["--back", "--yes"], 0);
        assert!(self.proxy().line("SET new 2").starts_with("-READONLY"));
        let lines = ["GET new", "EXISTS key:1", "XPENDING log g", "DBSIZE"];
        assert_eq!(self.source.client().lines(&lines), self.proxy().lines(&lines));
        assert!(self.source.client().integer("TTL new") > 9000);
        self.source.client().ok("SET new 2");
    }
}

/// FCALL counts as a write, which the source rejects after the switch.
fn contents_of(source: &Server) -> Vec<String> {
    source.client().ok("CONFIG SET min-replicas-max-lag 0");
    let all = contents(source.port);
    source.client().ok("CONFIG SET min-replicas-max-lag 10");
    all
}

#[test]
fn a_server_moves_into_a_replica_set_with_its_users_and_settings_and_back() {
    let migration = Move::new(&["--repl-diskless-sync-delay", "0"], 3, "");
    let setup = ["ACL SETUSER app on >secret ~key:* +get", "CONFIG SET notify-keyspace-events Ex"];
    migration.source.client().lines(&setup);
    // Without a confirmation, it stops before the switch. The second run continues.
    assert!(migration.run(&[], 1).contains("the source still serves"));
    assert!(migration.proxy().line("SET early 1").starts_with("-READONLY"));
    migration.run_under_load(&["--yes"]);
    let lines = ["CONFIG GET notify-keyspace-events", "AUTH app secret", "GET key:7"];
    assert_eq!(migration.proxy().lines(&lines), migration.source.client().lines(&lines));
    migration.proxy().ok("SET later 1");
    assert!(migration.run(&["--yes", "--replace", "--scan"], 0).contains("is complete"));
    assert_eq!(migration.proxy().line("GET later"), "1");
    migration.check_way_back();
}

#[test]
fn no_mistake_overwrites_the_side_that_has_the_newest_data() {
    let mut migration = Move::new(&[], 3, "");
    migration.run(&["--yes", "--scan"], 0);
    migration.proxy().ok("SET new 1");
    let own_dir = std::mem::replace(&mut migration.dir, TestDir::new());
    for option in ["--replace", "--back"] {
        assert!(migration.run(&["--yes", option], 1).contains("Give the --dir"));
    }
    migration.dir = own_dir;
    let own_source = std::mem::replace(&mut migration.source, Server::start());
    assert!(migration.run(&["--yes", "--back"], 1).contains("belongs to the migration from"));
    migration.source = own_source;
    // The way back fails at its first write.
    migration.source.client().ok("CONFIG SET maxmemory 1");
    migration.run(&["--yes", "--back"], 1);
    assert!(migration.run(&["--yes", "--scan"], 1).contains("--back was interrupted"));
    migration.source.client().ok("CONFIG SET maxmemory 0");
    migration.run(&["--yes", "--back"], 0);
    assert_eq!(migration.source.client().line("GET new"), "1");
    assert!(migration.run(&["--yes"], 1).contains("has gone back"));
}

#[test]
fn a_server_without_psync_is_scanned_into_a_cluster() {
    let migration = Move::new(&["--rename-command", "PSYNC", "HIDDEN"], 4, CLUSTER);
    migration.source.client().line("SUNIONSTORE both set none");
    let refusal = migration.run(&["--yes"], 1);
    assert!(refusal.contains("SUNIONSTORE") && refusal.contains("CROSSSLOT"), "{refusal}");
    assert_eq!(migration.proxy().line("DBSIZE"), ":0");
    migration.run_under_load(&["--yes", "--force"]);
    migration.check_way_back();
}

#[test]
fn a_server_without_config_is_switched_only_when_its_writes_have_stopped() {
    let migration = Move::new(&["--rename-command", "CONFIG", "HIDDEN"], 3, "");
    migration.proxy().ok("SET own 1");
    assert!(migration.run(&["--yes", "--scan"], 1).contains("--replace"));
    let refusal = migration.run(&["--yes", "--scan", "--replace"], 1);
    assert!(refusal.contains("does not show") && refusal.contains("--writes-stopped"), "{refusal}");
    migration.source.client().ok("SET key:3 changed");
    migration.run(&["--yes", "--scan", "--writes-stopped"], 0);
    assert_eq!(contents(migration.target.proxy(0)), contents(migration.source.port));
}

#[test]
fn a_scan_copies_a_key_that_is_about_to_expire() {
    let migration = Move::new(&[], 3, "");
    let mut process = migration.dir.spawn(migration.command(&["--yes", "--scan"]));
    let mut client = migration.source.client();
    // The lock never has more time left than two TTLs may differ by.
    while client.line("SET lock held PX 1900") == "+OK" {
        assert!(process.is_running(), "{}", process.log());
    }
    assert!(process.wait().success(), "{}", process.log());
    // It may have expired since, so the target's statistics show that it has arrived.
    let mut primary = migration.target.servers[migration.target.primary()].client();
    assert!(primary.line("GET lock") == "held" || primary.number("expired_keys") > 0);
}

#[test]
fn a_cluster_moves_into_a_replica_set_whose_primary_is_killed_meanwhile() {
    let (source, dir) = (Nodes::cluster(Program::Redis, 3), TestDir::new());
    source.fill(3000);
    let mut target = Deployment::declare_without_password(3, "").try_start().unwrap();
    let (primary, replica) = (target.primary(), target.with_role("replica")[0]);
    let mut command = holdfast_command(&["migrate", &source.at(0), &at(target.proxy(replica))]);
    command.args(["--yes", "--dir"]).arg(dir.file("state"));
    let mut process = dir.spawn(command);
    process.wait_for_log("Loading").unwrap();
    target.kill(&[primary]);
    assert!(process.wait().success(), "{}", process.log());
    assert_eq!(Client::connect(target.proxy(replica)).line("DBSIZE"), ":3000");
    for index in 0..3 {
        assert!(source.query(index, "CONFIG GET min-replicas-to-write").contains("1000000"));
    }
}

#[test]
fn a_target_with_another_password_is_named_with_its_variable() {
    let source = Server::of(Program::Redis, TestDir::new(), &[]);
    let migration = Move { source, target: Deployment::start(3, ""), dir: TestDir::new() };
    let error = migration.run(&[], 1);
    assert!(error.contains("HOLDFAST_TARGET_AUTH") && !error.contains("REDISCLI_AUTH"), "{error}");
}
