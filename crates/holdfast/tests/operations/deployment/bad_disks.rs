//! Files that cannot be written or loaded. The simulator has the faults that need a slow disk.

use crate::support::metrics::get;
use rustix::process::Signal;
use std::fs;
use std::path::PathBuf;
use testkit::deployment::{Deployment, expect, query, tool};
use testkit::{Outcome, Server, wait_until};

fn last_aof_file(server: &Server, suffix: &str) -> PathBuf {
    let files = fs::read_dir(server.dir.file("appendonlydir")).expect("the AOF's directory");
    let paths = files.map(|file| file.expect("a file").path());
    let last = paths.filter(|path| path.to_string_lossy().ends_with(suffix)).max();
    last.expect("such a file")
}

/// Replaces the content of the last AOF file with this suffix, and returns the file's path.
fn damage_aof(server: &Server, suffix: &str) -> PathBuf {
    let path = last_aof_file(server, suffix);
    fs::write(&path, "*3\r\n$3\r\nSET\r\n$5\r\nstray\r\n$1\r\n1\r\ndamage\r\n")
        .expect("it is written");
    path
}

fn renamed_files(server: &Server) -> Vec<String> {
    let in_aof = fs::read_dir(server.dir.file("appendonlydir")).into_iter().flatten();
    let in_aof = in_aof.map(|file| file.expect("a file").file_name().display().to_string());
    let names = server.dir.file_names().into_iter().chain(in_aof);
    names.filter_map(|name| Some(name.split_once(".damaged-")?.0.to_owned())).collect()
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
fn the_primary_stays_ready_if_no_node_can_save_nodes_conf() {
    let directives = "cluster-enabled yes\ndeployment-shards 1\ndeployment-replicas 2";
    let mut cluster = Deployment::declare(3, directives);
    let metrics_ports = [3, 4, 5].map(|offset| cluster.first + offset);
    for port in metrics_ports {
        cluster.add(&format!("metrics-port {port}"));
    }
    cluster.settle();
    for server in &cluster.servers {
        let path = server.dir.file("nodes.conf");
        wait_until("the directory exists", || {
            fs::remove_file(&path).is_err() && fs::create_dir(&path).is_ok()
        });
    }
    // The primary is last, so that no replica is healthier at any time.
    let primary = cluster.primary();
    for step in 1..=3 {
        let port = cluster.servers[(primary + step) % 3].port;
        expect(port, "CONFIG SET cluster-node-timeout 20000", "OK");
        expect(port, "INFO", "unsaved_state_files:cluster");
    }
    expect(cluster.servers[primary].port, "SET a 1", "OK");
    assert_eq!(get(metrics_ports[primary], "/readyz"), Some((200, "ok\n".into())));
}

#[test]
fn a_damaged_aof_is_renamed_only_once_another_copy_is_serving() {
    for (step, suffix) in [(0, ".incr.aof"), (1, ".incr.aof"), (0, ".manifest")] {
        let mut set = Deployment::start(3, "");
        expect(set.proxy(0), "SET a 1", "OK");
        let damaged = (set.primary() + step) % 3;
        set.kill_all();
        let path = damage_aof(&set.servers[damaged], suffix);
        let neighbour = path.with_file_name("other.aof.manifest");
        fs::write(&neighbour, "").expect("it is written");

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
        let renamed = renamed_files(&set.servers[damaged]);
        assert!(renamed.iter().any(|name| path.ends_with(name)), "{renamed:?}");
        assert!(neighbour.exists());
    }
}

/// Stops a replica set, changes an AOF file of its primary in a way that still loads, and expects
/// the data of the other copies to win.
fn aof_damage_is_repaired(suffix: &str, is_crash: bool, damage: fn(&str) -> String) {
    let preamble = if suffix == ".base.aof" { "no" } else { "yes" };
    let mut set = Deployment::start(3, &format!("aof-use-rdb-preamble {preamble}"));
    let damaged = set.primary();
    let port = set.servers[damaged].port;
    expect(port, "SET in-base right", "OK");
    expect(port, "BGREWRITEAOF", "Background");
    set.servers[damaged].dir.wait_for_log("AOF rewrite finished");
    expect(port, "SET in-increment right", "OK");
    if is_crash {
        set.kill_all();
    } else {
        set.stop(&[0, 1, 2]);
    }
    let path = last_aof_file(&set.servers[damaged], suffix);
    let content = fs::read(&path).expect("the file");
    fs::write(path, damage(&String::from_utf8_lossy(&content))).expect("it is written");

    set.servers[damaged].respawn().expect("it starts");
    set.servers[damaged].dir.wait_for_log("may lack acknowledged writes");
    (1..3).for_each(|step| set.servers[(damaged + step) % 3].restart());
    set.settle();
    for server in &set.servers {
        expect(server.port, "GET in-base", "right");
        expect(server.port, "GET in-increment", "right");
    }
}

#[test]
fn a_server_with_an_emptied_aof_file_is_out_of_sync() {
    for suffix in [".base.rdb", ".base.aof", ".incr.aof"] {
        aof_damage_is_repaired(suffix, false, |_| String::new());
    }
}

#[test]
fn a_server_with_a_changed_value_in_its_aof_is_out_of_sync() {
    for (suffix, is_crash) in [(".incr.aof", true), (".incr.aof", false), (".base.aof", true)] {
        aof_damage_is_repaired(suffix, is_crash, |text| text.replace("right", "wrong"));
    }
}

#[test]
fn a_server_with_a_damaged_state_file_starts_empty_once_the_others_serve() {
    let cluster = "cluster-enabled yes\ndeployment-shards 1\ndeployment-replicas 2";
    for (topology, is_nodes_conf) in [("", false), (cluster, false), (cluster, true)] {
        let mut set = Deployment::start(3, topology);
        expect(set.proxy(0), "SET a 1", "OK");
        let damaged = set.primary();
        set.kill_all();
        let server = &mut set.servers[damaged];
        let state = format!("lossless-{}.conf", server.port);
        let name = if is_nodes_conf { "nodes.conf" } else { &state };
        // What is left of the file is valid, but for the missing end.
        let text = fs::read_to_string(server.dir.file(name)).expect("the file");
        let (start, _) = text.split_once(if is_nodes_conf { "vars" } else { "copy" }).unwrap();
        fs::write(server.dir.file(name), start).expect("it is written");

        server.respawn().expect("it starts");
        server.dir.wait_for_log(&format!("'{name}' is damaged"));
        server.dir.wait_for_log("Still waiting for the other servers: 127.0.0.1");
        server.process.signal(Signal::TERM);
        assert!(server.process.wait().success());
        assert_eq!(renamed_files(server), [""; 0]);

        server.respawn().expect("it starts");
        (1..3).for_each(|step| set.servers[(damaged + step) % 3].restart());
        set.settle();
        expect(set.servers[damaged].port, "INFO keyspace", "db0:keys=1");
        let renamed = renamed_files(&set.servers[damaged]);
        for name in [name, "appendonly.aof.manifest"] {
            assert!(renamed.contains(&name.into()), "{renamed:?}");
        }
    }
}

#[test]
fn a_witness_with_a_damaged_file_is_enrolled_again() {
    let mut set = Deployment::start(3, "");
    let primary = set.primary();
    let server = &mut set.servers[(primary + 1) % 3];
    server.process.kill();
    let name = format!("witness-{}.conf", server.port);
    fs::write(server.dir.file(&name), [0; 200]).expect("it is written");
    server.restart();
    set.settle();
    assert_eq!(renamed_files(&set.servers[(primary + 1) % 3]), [name]);

    // Without the new witness, this second failure would stop the writes.
    set.servers[primary].process.kill();
    expect(set.proxy(primary + 1), "SET a 1", "OK");
}

#[test]
fn a_cluster_primary_with_a_damaged_rdb_file_resyncs_from_its_successor() {
    let mut cluster = Deployment::start(
        3,
        "cluster-enabled yes\ndeployment-shards 1\ndeployment-replicas 2\nappendonly no",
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
