//! `holdfast mirror`, and the `standby` directive.

mod faults;
mod source_loss;

use crate::support::backup::{at, backup, contents, location, populate};
use crate::support::cluster::Up;
use std::fs;
use testkit::client::Client;
use testkit::{Outcome, Process, Relay, Server, TestDir, holdfast_command, tree, wait_until};

fn start(dir: &TestDir, [source, target]: [u16; 2], more: &[&str]) -> Process {
    let mut command = holdfast_command(&["mirror", &at(source), &at(target), "--dir"]);
    command.arg(dir.file("spool")).args(more);
    dir.spawn(command)
}

/// Starts a mirror, and waits for its first copy.
fn copy(dir: &TestDir, ports: [u16; 2], more: &[&str]) -> Process {
    let mut process = start(dir, ports, more);
    process.wait_for_log("The target has").expect("a copy");
    process
}

#[track_caller]
fn mirror(words: &[&str], code: i32) -> String {
    Outcome::of(holdfast_command(&["mirror"]).args(words)).assert_code(code).text()
}

fn standby() -> Server {
    Server::with(&["--standby", "yes"])
}

#[test]
fn a_standby_takes_writes_only_from_one_mirror_and_keeps_expired_keys() {
    let mut server = standby();
    let (mut client, mut first, mut second) = (server.client(), server.client(), server.client());
    for line in ["SET a 1", "FLUSHALL", "EVAL redis.call('DEL','a') 0"] {
        assert!(client.line(line).contains("READONLY This server is a standby"), "{line}");
    }
    assert_eq!(client.line("REPLAY RESTORE"), "-ERR This server is a standby");
    first.ok("REPLAY MIRROR");
    second.ok("REPLAY MIRROR");
    assert_eq!(first.rest(), "");
    second.lines(&["SET a 1 PXAT 5", "SAVE"]);
    assert_eq!(client.line("GET a"), "(null)");
    server.restart();
    let (mut client, mut mirror) = (server.client(), server.client());
    assert_eq!(mirror.lines(&["REPLAY MIRROR", "GET a"]), ["+OK", "1"]);
    client.ok("CONFIG SET standby no");
    assert_eq!(mirror.rest(), "");
    client.repeat_until("DBSIZE", ":0");
    assert_eq!(client.line("REPLAY MIRROR"), "-ERR This server is not a standby");
}

#[test]
fn no_write_is_applied_twice_when_links_break_and_the_mirror_restarts() {
    let (source, target, dir) = (Server::with(&[]), standby(), TestDir::new());
    let relay = Relay::to(target.port).expect("a relay");
    let mut process = copy(&dir, [source.port, relay.port], &[]);
    let (mut client, mut reader) = (source.client(), target.client());
    client.lines(&["SET old 1", "FLUSHDB", "SET swapped 1", "SWAPDB 0 3"]);
    for round in 1..=12 {
        let before = reader.number("total_commands_processed");
        client.lines(&["INCR count", "LPUSH list x"].repeat(5000));
        wait_until("some writes", || reader.number("total_commands_processed") > before + 2000);
        match round % 4 {
            0 => {
                process.kill();
                process = start(&dir, [source.port, relay.port], &[]);
            }
            _ => relay.interrupt(),
        }
    }
    client.ok("SET last 1");
    reader.repeat_until("GET last", "1");
    let said = mirror(&["promote", &at(target.port)], 0);
    assert!(said.contains("It has those of the source up to"), "{said}");
    let lines = ["GET count", "LLEN list", "DBSIZE", "SELECT 3", "KEYS *"];
    assert_eq!(reader.lines(&lines), ["60000", ":60000", ":3", "+OK", "[swapped]"]);
    assert_eq!(reader.info("cmdstat_flushall").split(',').next(), Some("calls=1"));
    assert!(process.wait().success() && process.log().contains("has been promoted"));
}

#[test]
fn a_switch_to_a_resharded_cluster_loses_nothing_and_is_reversed() {
    let (source, cluster, dir) = (Server::with(&[]), Up::with_node_timeout(30_000), TestDir::new());
    let page = fs::read_to_string(tree::root().join("docs/operate/standby.md")).expect("the page");
    for mut node in (cluster.port..cluster.port + 6).chain([source.port]).map(Client::connect) {
        page.lines().filter(|line| line.starts_with("ACL SETUSER")).for_each(|line| node.ok(line));
    }
    (0..6).for_each(|node| Client::connect(cluster.port + node).ok("CONFIG SET standby yes"));
    let user = ["--user", "mirror", "--pass", "PASSWORD"];
    source.client().ok("SET old 1");
    let _process = copy(&dir, [source.port, cluster.port], &user);
    source.client().ok("FLUSHALL");
    populate(source.port);
    cluster.reshard(1, 2, &["--slots", "2000"]).assert_code(0);
    let lines: Vec<String> = (0..1000).map(|n| format!("APPEND key:{n} +")).collect();
    source.client().lines(&lines);
    let expected = contents(source.port);
    mirror(&["switch", &at(source.port), &at(cluster.port)], 0);
    assert_eq!(contents(cluster.port + 500), expected);
    assert!(source.client().line("SET a 1").starts_with("-READONLY"));

    let dir = TestDir::new();
    let mut refused = start(&dir, [cluster.port, source.port], &user);
    assert!(!refused.wait().success() && refused.log().contains("Add --replace"));
    let _reverse = start(&dir, [cluster.port, source.port], &[&user[..], &["--replace"]].concat());
    Client::connect(cluster.port + 500).ok("SET new 1");
    source.client().wait_for_text("GET new", "1");
}

#[test]
fn an_empty_target_is_not_promoted_and_a_directory_of_backups_is_not_used() {
    let (source, target, dir) = (Server::with(&[]), standby(), TestDir::new());
    assert!(mirror(&["promote", &at(target.port)], 1).contains("does not have a complete copy"));
    backup(&["create", &at(source.port), &location(&dir)], 0);
    let said = mirror(&[&at(source.port), &at(target.port), "--dir", &location(&dir)], 1);
    assert!(said.contains("has backups"), "{said}");
}

#[test]
fn a_full_cache_is_mirrored_to_a_target_of_the_same_size() {
    let (source, target, dir) = (Server::with(&[]), standby(), TestDir::new());
    source.client().ok("CONFIG SET maxmemory 8mb maxmemory-policy allkeys-lru");
    target.client().ok("CONFIG SET maxmemory 8mb maxmemory-policy allkeys-lru");
    let _process = copy(&dir, [source.port, target.port], &[]);
    let lines: Vec<String> = (0..20_000).map(|n| format!("SET {n} {n:01000}")).collect();
    lines.chunks(100).for_each(|lines| drop(source.client().lines(lines)));
    mirror(&["switch", &at(source.port), &at(target.port)], 0);
    assert!(source.client().number("evicted_keys") > 10_000);
    assert_eq!(target.client().line("STRLEN 19999"), ":1000");
}

#[test]
fn the_size_of_a_mirrors_transaction_does_not_count_against_maxmemory() {
    let target = standby();
    let mut client = target.client();
    client.ok("CONFIG SET maxmemory 8mb");
    client.lines(&["REPLAY MIRROR", "MULTI"]);
    let lines = vec![format!("SET key {:01000}", 1); 100];
    (0..400).for_each(|_| assert_eq!(client.lines(&lines), ["+QUEUED"; 100]));
    assert!(client.line("EXEC").starts_with("[+OK"));
    assert_eq!(client.line("STRLEN key"), ":1000");
}

#[test]
fn a_mirror_refuses_its_own_source_and_a_wrong_password() {
    let (source, target, dir) = (Server::with(&[]), standby(), TestDir::new());
    target.client().lines(&["REPLAY MIRROR", "SET kept 1"]);
    let mut process = start(&dir, [target.port, target.port], &["--replace"]);
    assert!(!process.wait().success() && process.log().contains("are one deployment"));
    assert_eq!(target.client().line("GET kept"), "1");
    target.client().ok("CONFIG SET requirepass secret");
    let dir = TestDir::new();
    let mut process = start(&dir, [source.port, target.port], &[]);
    assert!(!process.wait().success() && process.log().contains("NOAUTH"), "{}", process.log());
}

#[test]
fn an_interrupted_switch_lets_the_source_accept_writes_again() {
    let (source, target, dir) = (Server::with(&[]), standby(), TestDir::new());
    let mut process = copy(&dir, [source.port, target.port], &[]);
    process.kill();
    source.client().ok("SET late 1");
    let mut switch =
        dir.spawn(holdfast_command(&["mirror", "switch", &at(source.port), &at(target.port)]));
    source.client().repeat_until("CONFIG GET standby", "[standby yes]");
    switch.signal(rustix::process::Signal::INT);
    assert!(!switch.wait().success() && switch.log().contains("accepts writes again"));
    source.client().ok("SET later 1");
}

#[test]
fn a_target_that_would_evict_keys_is_promoted_only_on_request() {
    let (source, target, dir) = (Server::with(&[]), standby(), TestDir::new());
    target.client().ok("CONFIG SET maxmemory 8mb maxmemory-policy allkeys-lru");
    let lines: Vec<String> = (0..12_000).map(|key| format!("SET {key} {key:01000}")).collect();
    lines.chunks(100).for_each(|lines| drop(source.client().lines(lines)));
    let _process = copy(&dir, [source.port, target.port], &[]);
    let (from, to) = (at(source.port), at(target.port));
    assert!(mirror(&["switch", &from, &to], 1).contains("would evict keys"));
    assert!(mirror(&["promote", &to], 1).contains("would evict keys"));
    source.client().ok("SET still-writable 1");
    assert_eq!(target.client().number("evicted_keys"), 0);
    // The target will evict most keys at once, which must not hide that the copy was complete.
    target.client().ok("CONFIG SET maxmemory 4mb maxmemory-policy allkeys-random");
    target.client().ok("CONFIG SET maxmemory-eviction-tenacity 100");
    mirror(&["switch", &from, &to, "--ignore-maxmemory"], 0);
}

#[test]
fn a_mirror_that_is_restarted_with_replace_keeps_a_promoted_target() {
    let (source, target, dir) = (Server::with(&[]), standby(), TestDir::new());
    let ports = [source.port, target.port];
    let mut process = copy(&dir, ports, &["--replace"]);
    mirror(&["promote", &at(target.port)], 0);
    assert!(process.wait().success());
    target.client().ok("SET after-promotion 1");
    // As after a restart with the old configuration.
    target.client().ok("CONFIG SET standby yes");
    let mut process = start(&dir, ports, &["--replace"]);
    assert!(!process.wait().success() && process.log().contains("--replace and a new --dir"));
    assert_eq!(target.client().line("GET after-promotion"), "1");

    let new_dir = TestDir::new();
    copy(&new_dir, ports, &["--replace"]);
    assert_eq!(target.client().line("EXISTS after-promotion"), ":0");
}
