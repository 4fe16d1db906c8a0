//! Fixtures for the tests in the modules named `backup`.

use std::fs;
use std::process::Command;
use std::time::SystemTime;
use testkit::client::Client;
use testkit::{Outcome, Process, TestDir, holdfast_command, until, wait_until};

pub(crate) fn at(port: u16) -> String {
    format!("127.0.0.1:{port}")
}

pub(crate) fn location(dir: &TestDir) -> String {
    dir.file("backups").display().to_string()
}

/// The command `backup create --follow`.
pub(crate) fn follow_command(port: u16, dir: &TestDir, more: &[&str]) -> Command {
    let mut command =
        holdfast_command(&["backup", "create", "--follow", &at(port), &location(dir)]);
    command.args(more);
    command
}

/// Starts `backup create --follow`, and waits for its first snapshot.
pub(crate) fn follow(port: u16, dir: &TestDir, more: &[&str]) -> Process {
    let mut process = dir.spawn(follow_command(port, dir, more));
    process.wait_for_log("Saved").expect("a snapshot");
    process
}

/// Waits until a restore has all earlier writes. The log dates a write by its arrival, which may be
/// after the first time that it confirms, but not after that confirmation can be read.
pub(crate) fn wait_for_archive(dir: &TestDir) {
    wait_for_present(dir);
    wait_for_present(dir);
}

fn wait_for_present(dir: &TestDir) {
    let now = SystemTime::UNIX_EPOCH.elapsed().expect("a time").as_millis() as u64;
    wait_for_files(dir, "the log", || {
        let list =
            Outcome::of(&mut holdfast_command(&["backup", "list", "--json", &location(dir)]));
        let list: serde_json::Value = serde_json::from_str(&list.stdout).unwrap_or_default();
        list.as_array().and_then(|all| all.last()?["until"].as_u64()) >= Some(now)
    });
}

/// Waits for a condition that takes a process to check, and depends on the location's files.
#[track_caller]
pub(crate) fn wait_for_files(dir: &TestDir, what: &str, mut holds: impl FnMut() -> bool) {
    let names = |directory: &str| {
        let entries = fs::read_dir(dir.file("backups").join(directory)).into_iter().flatten();
        entries.flatten().map(|entry| entry.file_name()).collect::<Vec<_>>()
    };
    let mut checked = None;
    wait_until(what, || {
        let present = Some(["log", "manifests"].map(names));
        std::mem::replace(&mut checked, present) != checked && holds()
    });
}

/// Runs `holdfast backup`, and returns its output.
#[track_caller]
pub(crate) fn backup(words: &[&str], code: i32) -> String {
    Outcome::with_input(holdfast_command(&["backup"]).args(words), "").assert_code(code).text()
}

/// Writes 1006 keys of all types, and a function.
pub(crate) fn populate(port: u16) {
    let mut client = Client::connect(port);
    let code = "#!lua name=shop\nredis.register_function('one', function() return 1 end)";
    assert_eq!(client.call(&["FUNCTION", "LOAD", code]), "shop");
    let mut lines: Vec<String> = (0..1000).map(|n| format!("SET key:{n} value-{n}")).collect();
    lines.extend((0..600).map(|n| format!("ZADD ranks {n} member-{n}")));
    let others = "RPUSH list a b;SADD set 1 2;HSET hash f v;XADD log 1-1 f v;XGROUP CREATE log g 0;\
                  SET expiring v PXAT 9999999999999";
    lines.extend(others.split(';').map(String::from));
    assert!(client.lines(&lines).iter().all(|reply| !reply.starts_with('-')));
}

/// Reads what [`populate`] has written.
pub(crate) fn contents(port: u16) -> Vec<String> {
    let mut lines: Vec<String> = (0..1000).map(|n| format!("GET key:{n}")).collect();
    let others = "DBSIZE;ZRANGE ranks 0 -1 WITHSCORES;LRANGE list 0 -1;SMEMBERS set;HGETALL hash;\
                  XRANGE log - +;XPENDING log g;PEXPIRETIME expiring;FCALL one 1 list";
    lines.extend(others.split(';').map(String::from));
    let replies = Client::connect(port).lines(&lines);
    assert!(replies.iter().all(|reply| !reply.starts_with('-')), "{:?}", &replies[1000..]);
    replies
}

/// Runs `holdfast backup restore --replace`, and returns its output.
#[track_caller]
pub(crate) fn restore(dir: &TestDir, port: u16, more: &[&str], code: i32) -> String {
    backup(&[&["restore", "--replace", "--yes", &location(dir), &at(port)], more].concat(), code)
}

/// A value of the metrics port of `--follow` or a mirror, once that is open.
pub(crate) fn metric(port: u16, name: &str) -> f64 {
    let (_, page) = until("the metrics port", || super::metrics::get(port, "/metrics"));
    let value = page.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    value.unwrap_or_else(|| panic!("no {name} in {page}")).parse().expect("a number")
}

/// Writes strings of 100 bytes, whose names are the prefix and a number.
pub(crate) fn fill(port: u16, prefix: &str, count: u32) {
    let script = "for i = 1, ARGV[2] do redis.call('SET', ARGV[1] .. i, string.rep('v', 100)) end";
    let reply = Client::connect(port).call(&["EVAL", script, "0", prefix, &count.to_string()]);
    assert_eq!(reply, "(null)");
}
