//! Fixtures for the tests in the modules named `aof`.

use std::path::PathBuf;
use testkit::client::Client;
use testkit::{Program, Server, TestDir, until, wait_until};

pub(crate) const LOG: [&str; 4] = ["--appendonly", "yes", "--save", ""];

pub(crate) fn start(dir: TestDir, more: &[&str]) -> Server {
    Server::of(Program::Holdfast, dir, &[&LOG[..], more].concat())
}

pub(crate) fn part(dir: &TestDir, name: &str) -> PathBuf {
    dir.file("appendonlydir").join(format!("appendonly.aof.{name}"))
}

pub(crate) fn rewrite(client: &mut Client) {
    let rewrites = client.info("aof_rewrites");
    assert!(client.line("BGREWRITEAOF").starts_with("+Background append only file rewriting"));
    until("the file is rewritten", || {
        let [count, running, last] =
            client.infos(["aof_rewrites", "aof_rewrite_in_progress", "aof_last_bgrewrite_status"]);
        (count != rewrites && running == "0").then(|| assert_eq!(last, "ok"))
    });
}

/// Waits until no rewrite is running or scheduled.
pub(crate) fn wait_for_rewrites(client: &mut Client) {
    let fields = ["aof_rewrite_in_progress", "aof_rewrite_scheduled"];
    wait_until("no rewrite runs", || client.infos(fields) == ["0"; 2]);
}

/// Writes in many ways; returns what `check` compares.
pub(crate) fn write(client: &mut Client, round: u32) {
    let lines = [
        format!("SET text:{round} {}", "x".repeat(100)),
        format!("RPUSH list a{round} b{round}"),
        format!("HSET hash field{round} {round}"),
        "MULTI".into(),
        format!("ZADD zset {round} member{round}"),
        "INCR counter".into(),
        "EXEC".into(),
        "SELECT 3".into(),
        format!("SET other {round} PX 100000000"),
        "SELECT 0".into(),
    ];
    client.lines(&lines);
}

pub(crate) fn check(client: &mut Client, rounds: u32) {
    let rounds = i64::from(rounds);
    assert_eq!(client.line("GET counter"), rounds.to_string());
    assert_eq!(client.integer("LLEN list"), 2 * rounds);
    assert_eq!(client.integer("HLEN hash"), rounds);
    assert_eq!(client.integer("ZCARD zset"), rounds);
    assert_eq!(client.integer("DBSIZE"), rounds + 4);
    client.line("SELECT 3");
    assert_eq!(client.line("GET other"), rounds.to_string());
    assert!(client.integer("PTTL other") > 0);
    client.line("SELECT 0");
}
