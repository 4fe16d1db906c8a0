//! `holdfast backup` with directories.

mod bucket;
mod clock;
mod cluster;
mod encryption;
mod faults;
mod location;
mod loss;
mod preload;
mod rehearsal;
mod resumption;
mod retention;
mod settings;
mod target;

use crate::support::backup::{at, backup, contents, follow, location, populate, restore};
use crate::support::backup::{follow_command, wait_for_files};
use crate::support::cluster::Up;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use testkit::client::Client;
use testkit::files;
use testkit::{Outcome, Process, Server, TestDir, holdfast_command, tree, wait_until};

/// A server with a counter, a directory for its backups, and a server to restore them into.
struct SourceAndTarget {
    source: Server,
    dir: TestDir,
    target: Server,
}

impl SourceAndTarget {
    fn new() -> Self {
        let source = Server::with(&["--repl-diskless-sync-delay", "0"]);
        SourceAndTarget { source, dir: TestDir::new(), target: Server::start() }
    }

    fn increment(&self) {
        self.source.client().integer("INCR count");
    }

    /// Starts `--follow` through `command`, which has no arguments yet, without waiting.
    fn spawn(&self, mut command: Command, more: &[&str]) -> Process {
        command.args(follow_command(self.source.port, &self.dir, more).get_args());
        self.dir.spawn(command)
    }

    /// Starts `--follow`, and waits for a snapshot.
    fn follow(&self, more: &[&str]) -> Process {
        follow(self.source.port, &self.dir, more)
    }

    /// Starts `--follow` without waiting.
    fn resume(&self, more: &[&str]) -> Process {
        self.dir.spawn(follow_command(self.source.port, &self.dir, more))
    }

    fn wait_for_snapshots(&self, follower: &Process, count: usize) {
        wait_until("the snapshots", || follower.log().matches("Saved").count() >= count);
    }

    fn counts(&self) -> [String; 2] {
        [&self.source, &self.target].map(|server| server.client().line("GET count"))
    }

    #[track_caller]
    fn assert_restorable(&self) {
        restore(&self.dir, self.target.port, &[], 0);
        let [expected, restored] = self.counts();
        assert_eq!(restored, expected);
    }

    #[track_caller]
    fn wait_until_restorable(&self) {
        let (location, target) = (location(&self.dir), at(self.target.port));
        let words = ["backup", "restore", "--replace", "--yes", &location, &target];
        wait_for_files(&self.dir, "a restore has the last write", || {
            let is_restored = Outcome::of(&mut holdfast_command(&words)).code == Some(0);
            let [expected, restored] = self.counts();
            is_restored && restored == expected
        });
    }

    /// The `--time` that undoes each event.
    fn undo_times(&self) -> Vec<String> {
        let events = backup(&["list", "--events", &location(&self.dir)], 0);
        events.split('\'').skip(1).step_by(2).map(String::from).collect()
    }
}

/// Copies a fixture to the directory's location, because a restore writes to its location.
pub(crate) fn copy_fixture(name: &str, dir: &TestDir) -> String {
    copy(&tree::root().join("crates/holdfast/tests/fixtures").join(name), &dir.file("backups"));
    location(dir)
}

fn copy(from: &Path, to: &Path) {
    for file in files(from) {
        let new = to.join(file.strip_prefix(from).expect("a file below it"));
        fs::create_dir_all(new.parent().expect("a directory")).expect("a directory");
        fs::copy(file, new).expect("a copy");
    }
}

#[test]
fn data_goes_from_a_server_to_a_cluster_and_on_to_a_replica_set() {
    let (server, cluster, set) =
        (Server::start(), Up::with_node_timeout(30_000), Up::with(&["--replica-set"]));
    populate(server.port);
    for (from, to) in [(server.port, cluster.port), (cluster.port + 4, set.port + 1)] {
        let dir = TestDir::new();
        backup(&["create", &at(from), &location(&dir)], 0);
        assert!(backup(&["verify", &location(&dir)], 0).contains("ok, 1006 keys"));
        assert!(backup(&["restore", &location(&dir), &at(to)], 0).contains("Restored 1006 keys"));
    }
    assert_eq!(contents(cluster.port + 500), contents(server.port));
    assert_eq!(contents(set.port + 500), contents(server.port));
}

#[test]
fn a_target_with_data_is_changed_only_as_far_as_was_asked() {
    let (server, dir) = (Server::start(), TestDir::new());
    let (address, location, mut client) = (at(server.port), location(&dir), server.client());
    client.lines(&["MSET a:1 old a:2 old b old", "SELECT 5", "SET a:5 old", "SELECT 0"]);
    backup(&["create", &address, &location], 0);
    client.lines(&["FLUSHALL", "MSET a:1 new a:3 new b new c new"]);
    let restore =
        |more: &[&str], code| backup(&[&["restore", &location, &address], more].concat(), code);
    assert!(restore(&[], 1).contains("Add --replace"));
    assert!(restore(&["--replace"], 1).contains("nothing was changed"));
    assert!(restore(&["--replace", "--dry-run"], 0).contains("delete the target's 4 keys"));
    assert_eq!(client.line("MGET a:1 a:2 b c"), "[new (null) new new]");
    restore(&["--replace", "--yes", "--match", "a:*"], 0);
    assert_eq!(client.line("MGET a:1 a:2 a:3 b c"), "[old old (null) new new]");
    restore(&["--replace", "--yes"], 0);
    assert_eq!(
        client.lines(&["MGET b c a:5", "SELECT 5", "GET a:5"]),
        ["[old (null) (null)]", "+OK", "old"]
    );

    let small = Server::with(&["--databases", "2"]);
    assert!(backup(&["restore", &location, &at(small.port)], 1).contains("keys in database 5"));
    assert_eq!(small.client().integer("DBSIZE"), 0);
}

#[test]
fn a_time_selects_the_last_backup_up_to_it() {
    let (server, dir) = (Server::start(), TestDir::new());
    let (address, location) = (at(server.port), location(&dir));
    for value in ["first", "second"] {
        server.client().ok(&format!("SET key {value}"));
        backup(&["create", &address, &location], 0);
    }
    // The second backup's ID is the time at which it began.
    let second = &files(&dir.file("backups/manifests"))[1];
    let id = second.file_name().expect("a name").to_string_lossy();
    let time = format!(
        "{}-{}-{} {}:{}:{}",
        &id[..4],
        &id[4..6],
        &id[6..8],
        &id[9..11],
        &id[11..13],
        &id[13..19]
    );
    let restore = |time: &str, code| {
        backup(&["restore", &location, &address, "--replace", "--yes", "--time", time], code)
    };
    restore(&time, 0);
    assert_eq!(server.client().line("GET key"), "first");
    assert!(restore("2020-01-01 00:00:00", 1).contains("before the first backup"));
    assert_eq!(backup(&["list", &location], 0).lines().count(), 3);
}

#[test]
fn a_damaged_backup_is_found_before_the_target_is_changed() {
    let (server, dir) = (Server::start(), TestDir::new());
    let (address, location) = (at(server.port), location(&dir));
    populate(server.port);
    backup(&["create", &address, &location], 0);
    server.client().ok("SET later 1");
    let [manifest, _, snapshot] = &files(&dir.file("backups"))[..] else { panic!("three files") };
    let (text, bytes) =
        (fs::read_to_string(manifest).expect("text"), fs::read(snapshot).expect("bytes"));
    let mut flipped = bytes.clone();
    flipped[bytes.len() / 2] ^= 1;
    for (path, content, message) in [
        (snapshot, Some(flipped), "is damaged"),
        (snapshot, Some(bytes[..bytes.len() - 9].to_vec()), "is damaged"),
        (snapshot, Some([&bytes[..], b"x"].concat()), "differs from the manifest"),
        (snapshot, None, "No such file"),
        (manifest, Some(text.replace("16383", "100").into()), "wrong checksum"),
        (
            manifest,
            Some(text.replace("\"format\": 1", "\"format\": 3").into()),
            "Use a newer Holdfast",
        ),
    ] {
        content
            .map_or_else(|| fs::remove_file(path), |bytes| fs::write(path, bytes))
            .expect("a change");
        for words in
            [&["verify", &location][..], &["restore", &location, &address, "--replace", "--yes"]]
        {
            let said = backup(words, 1);
            assert!(said.contains(message), "{said}");
        }
        assert_eq!(server.client().line("GET later"), "1");
    }
}

#[test]
fn a_failed_backup_leaves_no_file() {
    let (server, dir) =
        (Server::with(&["--user", "default", "on", "nopass", "+@all", "-psync"]), TestDir::new());
    assert!(backup(&["create", &at(server.port), &location(&dir)], 1).contains("NOPERM"));
    assert_eq!(files(&dir.data()), [] as [PathBuf; 0]);
    assert!(backup(&["restore", &location(&dir), &at(server.port)], 1).contains("has no backup"));
    assert!(backup(&["list", "gs://bucket"], 1).contains("neither a directory nor s3://"));
}

#[test]
fn the_documented_users_suffice() {
    let page = fs::read_to_string(tree::root().join("docs/operate/backup.md")).expect("the page");
    let (cluster, dir) = (Up::with_node_timeout(30_000), TestDir::new());
    populate(cluster.port + 500);
    let before = contents(cluster.port + 500);
    for mut node in (cluster.port..cluster.port + 6).map(Client::connect) {
        page.lines().filter(|line| line.starts_with("ACL SETUSER")).for_each(|line| node.ok(line));
    }
    let (address, location) = (at(cluster.port), location(&dir));
    backup(&["create", "--user", "backup", "--pass", "PASSWORD", &address, &location], 0);
    restore(&dir, cluster.port, &["--user", "restore", "--pass", "PASSWORD"], 0);
    assert_eq!(contents(cluster.port + 500), before);
}
