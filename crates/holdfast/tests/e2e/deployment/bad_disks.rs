//! Files that cannot be written or loaded. The simulator has the faults that need a slow disk.

use super::identity::{DURABLE, cut_power};
use super::{Deployment, expect, query, tool};
use rustix::process::Signal;
use std::fs;
use std::path::PathBuf;
use testkit::{Outcome, Server, wait_until};

/// Replaces the content of the last AOF file with this suffix, and returns the file's path.
fn damage_aof(server: &Server, suffix: &str) -> PathBuf {
    let files = fs::read_dir(server.dir.file("appendonlydir")).expect("the AOF's directory");
    let paths = files.map(|file| file.expect("a file").path());
    let last = paths.filter(|path| path.to_string_lossy().ends_with(suffix)).max();
    let path = last.expect("such a file");
    fs::write(&path, "*3\r\n$3\r\nSET\r\n$5\r\nstray\r\n$1\r\n1\r\ndamage\r\n")
        .expect("it is written");
    path
}

fn renamed_files(server: &Server) -> Vec<String> {
    server.dir.file_names().into_iter().filter(|name| name.contains(".damaged-")).collect()
}

#[test]
fn a_primary_that_cannot_save_is_replaced_and_named_and_exits_on_sigterm() {
    let mut set = Deployment::start(3, "save 3600 1");
    expect(set.proxy(0), "SET a 1", "OK");
    let old = set.primary();
    let (port, dump) = (set.servers[old].port, set.servers[old].dir.file("dump.rdb"));
    // No file can be renamed to a directory.
    wait_until("the directory exists", || {
        fs::remove_file(&dump).is_err() && fs::create_dir(&dump).is_ok()
    });
    expect(port, "BGSAVE", "Background");

    expect(port, "INFO replication", "role:slave");
    expect(set.proxy(old), "INCR a", ":2");
    expect(set.servers[set.primary()].port, "EVENTLOG GET", "cause sick");
    expect(port, "INFO replication", "lossless_sick:disk-failed");
    expect(port, "INFO deployment", &format!("{port} cannot write its files"));
    let doctor = Outcome::of(&mut tool(&["doctor", &format!("127.0.0.1:{port}")]));
    assert!(doctor.stdout.contains(&format!("{port} is sick: disk-failed")), "{}", doctor.text());

    set.servers[old].process.signal(Signal::TERM);
    assert!(set.servers[old].process.wait().success());
}

#[test]
fn a_damaged_aof_is_renamed_only_once_another_copy_is_serving() {
    for (step, suffix) in [(0, ".incr.aof"), (1, ".incr.aof"), (0, ".manifest")] {
        let mut set = Deployment::start(3, DURABLE);
        expect(set.proxy(0), "SET a 1", "OK");
        let damaged = (set.primary() + step) % 3;
        cut_power(&mut set);
        let path = damage_aof(&set.servers[damaged], suffix);

        set.servers[damaged].respawn().expect("it starts");
        set.servers[damaged].dir.wait_for_log("is renamed once another copy");
        let port = set.servers[damaged].port;
        expect(port, "INFO persistence", "loading:1");
        assert!(query(port, "GET stray").is_err() && path.exists());

        (1..3).for_each(|step| set.servers[(damaged + step) % 3].restart());
        set.settle();
        for server in &set.servers {
            expect(server.port, "EXISTS a stray", ":1");
            expect(server.port, "GET a", "1");
        }
        assert_eq!(renamed_files(&set.servers[damaged]).len(), 1);
    }
}

#[test]
fn a_cluster_primary_with_a_damaged_rdb_file_resyncs_from_its_successor() {
    let mut cluster = Deployment::start(
        3,
        "cluster-enabled yes\ndeployment-shards 1\ndeployment-replicas 2\nsave 3600 1",
    );
    let old = cluster.primary();
    expect(cluster.servers[old].port, "SET a 1", "OK");
    expect(cluster.servers[old].port, "SAVE", "OK");
    let server = &mut cluster.servers[old];
    server.process.kill();
    let content = fs::read(server.dir.file("dump.rdb")).expect("the RDB file");
    fs::write(server.dir.file("dump.rdb"), &content[..content.len() - 10]).expect("it is written");

    server.restart();
    cluster.settle();
    expect(cluster.servers[old].port, "INFO keyspace", "db0:keys=1");
    assert_eq!(renamed_files(&cluster.servers[old]).len(), 1);
}
