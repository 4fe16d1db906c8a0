//! Restarts of a primary, and the restart policy.

mod former_primary;

use std::fs;
use testkit::client::Client;
use testkit::{Program, Server, ServerOptions, TestDir, holdfast_command, wait_until};

/// A server with a password and otherwise default settings, which keeps its port over restarts.
struct Installed(Server);

impl Installed {
    fn new(more: &[&str]) -> Self {
        // Redis's `masterauth` is needed only on replicas, and operators often set it only there.
        let options = ServerOptions::new(Program::Holdfast).args(&["--requirepass", "secret"]);
        let installed = Installed(options.args(more).start());
        installed.wait("loading", "0");
        installed
    }

    fn replica_of(primary: &Installed) -> Self {
        let port = primary.0.port.to_string();
        let replica = Self::new(&["--masterauth", "secret", "--replicaof", "127.0.0.1", &port]);
        replica.wait("master_link_status", "up");
        replica
    }

    fn client(&self) -> Client {
        let mut client = self.0.client();
        assert_eq!(client.line("AUTH secret"), "+OK");
        client
    }

    fn wait(&self, field: &str, value: &str) {
        self.client().wait_for_info(field, value);
    }

    /// Sets a key, and waits until the replica has it.
    fn replicate(&self, key: &str) {
        let mut client = self.client();
        assert_eq!(client.line(&format!("SET {key} 1")), "+OK");
        assert_eq!(client.integer("WAIT 1 0"), 1);
    }

    fn shut_down(&mut self, command: &str) {
        self.0.shut_down(&mut self.client(), command).expect("it exits");
    }

    fn start(&mut self) {
        self.0.restart();
        self.wait("loading", "0");
    }

    fn wait_for_keys(&self, expected: &str) {
        self.client().repeat_until("KEYS *", expected);
    }
}

#[test]
fn a_backup_copied_over_the_dump_it_came_from_is_restored() {
    let mut primary = Installed::new(&[]);
    let replica = Installed::replica_of(&primary);
    primary.replicate("old");
    assert_eq!(primary.client().line("SAVE"), "+OK");
    let dump = primary.0.dir.file("dump.rdb");
    let backup = fs::read(&dump).expect("a dump");
    primary.replicate("new");
    primary.shut_down("SHUTDOWN NOSAVE");
    fs::write(&dump, &backup).expect("the backup is in place");
    primary.start();
    assert_eq!(primary.client().info("startup_data"), "restored");
    replica.wait_for_keys("[old]");
    assert_eq!(fs::read(&dump).expect("a dump"), backup);
}

#[test]
fn an_aof_truncated_to_a_timestamp_after_a_crash_is_restored_once() {
    let mut primary = Installed::new(&["--appendonly", "yes", "--aof-timestamp-enabled", "yes"]);
    let replica = Installed::replica_of(&primary);
    primary.replicate("old");
    let mut client = primary.client();
    let mut seconds = || client.line("TIME")[1..11].to_owned();
    let time = seconds();
    wait_until("a later second", || seconds() != time);
    assert_eq!(primary.client().line("FLUSHALL"), "+OK");
    replica.wait_for_keys("[]");
    primary.0.process.kill();
    let file = primary.0.dir.file("appendonlydir/appendonly.aof.1.incr.aof");
    let mut tool = holdfast_command(&["check-aof"]);
    tool.args(["--truncate-to-timestamp", &time]);
    let manifest = primary.0.dir.file("appendonlydir/appendonly.aof.manifest");
    assert!(tool.arg(manifest).output().expect("it runs").status.success());
    let truncated = fs::read(&file).expect("the AOF");
    primary.start();
    assert_eq!(primary.client().info("startup_data"), "restored");
    replica.wait_for_keys("[old]");

    // A power failure loses all that was written to the file since.
    primary.replicate("new");
    primary.0.process.kill();
    fs::write(&file, truncated).expect("the AOF");
    primary.start();
    assert_eq!(primary.client().info("startup_data"), "incomplete");
    assert_eq!(primary.client().integer("EXISTS old new"), 2);
}

#[test]
fn a_killed_primary_copies_its_data_back_and_keeps_the_operators_file() {
    let mut primary = Installed::new(&[]);
    let _replica = Installed::replica_of(&primary);
    assert_eq!(primary.client().line("SAVE"), "+OK");
    let dump = primary.0.dir.file("dump.rdb");
    let backup = fs::read(&dump).expect("a dump");
    primary.replicate("new");
    primary.0.process.kill();
    fs::write(&dump, &backup).expect("the backup is in place");
    primary.start();
    primary.wait_for_keys("[new]");
    assert_eq!(primary.client().line("SAVE"), "+OK");
    let kept = primary.0.dir.file_names().into_iter().find(|name| name.starts_with("dump-kept-"));
    let kept = kept.expect("the backup is kept");
    assert_eq!(fs::read(primary.0.dir.file(&kept)).expect("the kept file"), backup);
    primary.0.dir.wait_for_log(&kept);
}

#[test]
fn a_client_whose_shutdown_waits_for_a_replica_counts_as_blocked() {
    let primary = Installed::new(&["--shutdown-timeout", "600"]);
    let replica = Installed::replica_of(&primary);
    primary.replicate("old");
    replica.0.process.signal(rustix::process::Signal::STOP);
    let mut client = primary.client();
    assert_eq!(client.line("SET new 1"), "+OK");
    client.send(b"SHUTDOWN\r\n");
    primary.wait("blocked_clients", "1");
    assert_eq!(primary.client().line("SHUTDOWN ABORT"), "+OK");
    primary.wait("blocked_clients", "0");
}

#[test]
fn a_primary_in_an_empty_directory_gets_its_data_back() {
    let mut primary = Installed::new(&[]);
    let replica = Installed::replica_of(&primary);
    primary.replicate("old");
    primary.0.process.kill();
    primary.0.dir = TestDir::new();
    primary.start();
    primary.wait_for_keys("[old]");
    replica.wait("master_link_status", "up");
    primary.replicate("new");
    assert_eq!(replica.client().integer("DBSIZE"), 2);
}

#[test]
fn a_replica_that_missed_flushall_is_emptied_after_a_crash_of_the_primary() {
    let mut primary = Installed::new(&["--repl-ping-replica-period", "3600"]);
    let mut replica = Installed::replica_of(&primary);
    primary.replicate("old");
    // WAIT has added a REPLCONF GETACK after the write.
    replica.wait("master_repl_offset", &primary.client().info("master_repl_offset"));
    replica.shut_down("SHUTDOWN SAVE");
    assert_eq!(primary.client().line("FLUSHALL"), "+OK");
    primary.0.process.kill();
    primary.start();
    replica.start();
    replica.wait("master_link_status", "up");
    assert_eq!([&primary, &replica].map(|server| server.client().integer("DBSIZE")), [0, 0]);
}

#[test]
fn a_cache_restarts_empty_despite_the_dumps_of_full_syncs() {
    let cache = ["--save", "", "--repl-diskless-sync-delay", "0"];
    let mut primary = Installed::new(&cache);
    assert_eq!(primary.client().line("SET old 1"), "+OK");
    let port = primary.0.port.to_string();
    let link = ["--masterauth", "secret", "--replicaof", "127.0.0.1", &port];
    let mut replica = Installed::new(&[&cache[..], &link].concat());
    replica.wait("master_link_status", "up");
    primary.replicate("new");
    primary.shut_down("SHUTDOWN");
    primary.start();
    assert_eq!(primary.client().integer("DBSIZE"), 2, "copied from the running replica");

    replica.shut_down("SHUTDOWN");
    primary.shut_down("SHUTDOWN");
    assert!(replica.0.dir.file("dump.rdb").exists());
    replica.start();
    primary.start();
    replica.wait("master_link_status", "up");
    assert_eq!([&primary, &replica].map(|server| server.client().integer("DBSIZE")), [0, 0]);
}
