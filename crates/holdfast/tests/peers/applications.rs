//! Typical applications, in Python with redis-py and in JavaScript with ioredis, keep working when
//! a primary of their cluster is killed and restarts, and their invariants hold. `cargo systest
//! interop/applications` runs more of them.

use crate::support::cluster::Up;
use rustix::process::{Signal, kill_process};
use std::path::{Path, PathBuf};
use std::process::Command;
use testkit::{Script, Server, npm};

const PROGRAMS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/programs");
pub(crate) const IOREDIS: &str = "ioredis@6.2.0";
pub(crate) const NODE_REDIS: &str = "redis@6.4.0";
/// What programs with scripts need.
const WITH_SCRIPTS: [&str; 4] =
    [IOREDIS, "redlock@4.2.0", "bull@4.16.5", "rate-limiter-flexible@11.10.0"];

/// A program's results: named integers.
pub(crate) struct Metrics(pub(crate) String);

impl Metrics {
    pub(crate) fn get(&self, name: &str) -> i64 {
        let json = self.0.trim_start_matches("figures");
        let metrics: serde_json::Value = serde_json::from_str(json).expect(&self.0);
        metrics[name].as_i64().unwrap_or_else(|| panic!("no {name} in {}", self.0))
    }

    /// Asserts that these metrics are zero.
    pub(crate) fn none(&self, names: &[&str]) {
        for name in names {
            assert_eq!(self.get(name), 0, "{name} in {}", self.0);
        }
    }

    /// Asserts that this metric is at least `least`.
    fn many(&self, name: &str, least: i64) {
        assert!(self.get(name) >= least, "{name} in {}", self.0);
    }
}

#[test]
fn redis_py_applications_survive_a_failover() {
    go_on_when_a_primary_is_killed(python);
}

#[test]
fn ioredis_applications_survive_a_failover() {
    let modules = modules(IOREDIS);
    go_on_when_a_primary_is_killed(|name| node(&modules, name));
}

#[test]
fn redis_py_resubscribes_when_its_server_returns() {
    hear_again_when_a_primary_is_killed(python("subscribers"));
}

#[test]
fn ioredis_resubscribes_on_another_server() {
    hear_again_when_a_primary_is_killed(node(&modules(IOREDIS), "subscribers"));
}

#[test]
fn a_cache_of_node_redis_is_never_stale() {
    let mut server = Server::start();
    let mut command = node(&modules(NODE_REDIS), "cached_reads");
    let port = server.port.to_string();
    let mut program = Script::start(command.args([&port, "single"])).expect("it starts");
    program.line("working").expect("it works");
    server.process.kill();
    program.send_line("killed").expect("it reads");
    server.restart();
    program.line("back").expect("it works again");
    program.send_line("well").expect("it reads");
    let metrics = Metrics(program.line("figures").expect("it ends"));
    metrics.none(&["stale", "unused"]);
    metrics.many("reads", 3000);
}

#[test]
fn redlock_locks_are_mutually_exclusive() {
    let metrics = work_on_one_server("locks", &[]);
    metrics.none(&["shared", "expired"]);
    metrics.many("taken", 400);
}

#[test]
fn jobs_of_bull_are_done_once_and_in_time() {
    let metrics = work_on_one_server("jobs", &["bull"]);
    metrics.none(&["lost", "twice", "again", "wrong", "early", "disordered"]);
    metrics.many("done", 500);
    metrics.many("retried", 100);
}

#[test]
fn rate_limiter_flexible_enforces_its_limit() {
    let metrics = work_on_one_server("limits", &["flexible"]);
    metrics.none(&["failed", "excess", "short", "late"]);
    metrics.many("passed", 1000);
}

/// The results of a program with scripts on a server that is never killed.
fn work_on_one_server(name: &str, more: &[&str]) -> Metrics {
    let server = Server::start();
    let mut command = with_scripts(name);
    command.args([&server.port.to_string(), "single"]).args(more);
    let mut program = Script::start(&mut command).expect("it starts");
    for line in ["working", "back"] {
        program.line(line).expect("it works");
        program.send_line("go on").expect("it reads");
    }
    Metrics(program.line("figures").expect("it ends"))
}

fn with_scripts(name: &str) -> Command {
    let cache = Path::new(env!("CARGO_TARGET_TMPDIR"));
    node(&npm::modules(cache, &WITH_SCRIPTS).expect("packages"), name)
}

pub(crate) fn python(name: &str) -> Command {
    let mut command = Command::new("/usr/bin/python3");
    // Nothing is left except the scripts.
    command.args(["-B", &format!("{PROGRAMS}/{name}.py")]);
    command
}

pub(crate) fn node(modules: &Path, name: &str) -> Command {
    let mut command = Command::new("node");
    command.env("NODE_PATH", modules).arg(format!("{PROGRAMS}/{name}.js"));
    command
}

/// The directory that contains this package.
pub(crate) fn modules(package: &str) -> PathBuf {
    npm::modules(Path::new(env!("CARGO_TARGET_TMPDIR")), &[package]).expect("a package")
}

/// `program` returns the command of a program, which is given the cluster's first port.
fn go_on_when_a_primary_is_killed(program: impl Fn(&str) -> Command) {
    let up = Up::start();
    let names = ["work_queue", "leader_board", "sessions", "rate_limiter"];
    let mut programs =
        names.map(|name| Script::start(program(name).arg(up.port.to_string())).expect("it starts"));
    for program in &programs {
        program.line("working").expect("it works");
    }
    kill_process(up.pid(0), Signal::KILL).expect("it runs");
    for program in &mut programs {
        program.send_line("killed").expect("it reads");
    }
    let [queue, board, sessions, limiter] =
        programs.each_ref().map(|program| Metrics(program.line("figures").expect("it ends")));
    for metrics in [&queue, &board, &sessions, &limiter] {
        println!("{}", metrics.0);
        // Each has worked with the primary that died.
        assert!(metrics.get("unanswered") + metrics.get("errors") > 0, "{}", metrics.0);
    }
    queue.none(&["lost", "left"]);
    queue.many("pushed", 300);
    queue.many("woken", 1);
    board.none(&["low", "high", "wrong", "unsorted"]);
    board.many("points", 10_000);
    sessions.none(&["wrong", "lost", "endless", "overdue"]);
    sessions.many("written", 300);
    limiter.none(&["excess", "short"]);
    limiter.many("full", 1);
    limiter.many("refused", 1);
    // The log's limit.
    assert_eq!(limiter.get("most"), 10, "{}", limiter.0);
    up.wait_until_synced(0);
}

/// Subscribers miss messages around the kill only, and get none twice.
fn hear_again_when_a_primary_is_killed(command: Command) {
    let metrics = work_on_when_a_primary_is_killed(command, &[]);
    metrics.none(&["lost", "twice", "disordered"]);
    metrics.many("got", 2000);
}

/// The results of a program that uses a cluster while a primary is killed and restarts.
fn work_on_when_a_primary_is_killed(mut command: Command, more: &[&str]) -> Metrics {
    let up = Up::start();
    command.args([&up.port.to_string(), "cluster"]).args(more);
    let mut program = Script::start(&mut command).expect("it starts");
    program.line("working").expect("it works");
    kill_process(up.pid(0), Signal::KILL).expect("it runs");
    program.send_line("killed").expect("it reads");
    program.line("back").expect("it works again");
    up.wait_until_synced(0);
    program.send_line("well").expect("it reads");
    Metrics(program.line("figures").expect("it ends"))
}
