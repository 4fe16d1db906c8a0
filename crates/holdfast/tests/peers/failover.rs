//! Unmodified Redis clients keep working when a primary of a cluster is killed.
//!
//! With [`LONG_NODE_TIMEOUT_MS`], a client recovers only if no step waits for the node timeout.

use crate::support::cluster::{LONG_NODE_TIMEOUT_MS, Up};
use crate::support::failover::{benchmark, total};
use rustix::process::{Signal, kill_process};
use std::process::Command;
use std::time::Duration;
use testkit::{Outcome, Process, Script, TIMEOUT, until};

const SCRIPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/peers/redis_py.py");

#[test]
fn redis_py_survives_a_failover() {
    let up = Up::with_node_timeout(LONG_NODE_TIMEOUT_MS);
    let mut command = Command::new("/usr/bin/python3");
    command.args([SCRIPT, &up.port.to_string()]);
    let mut client = Script::start(&mut command).expect("it starts");
    client.line("working").expect("it works");
    kill_process(up.pid(0), Signal::KILL).expect("it runs");
    client.send_line("killed").expect("it reads");
    // The script prints this after 200 consecutive rounds without an error.
    client.line("back").expect("it works again");
    client.close();
    let metrics = client.line("figures").expect("it ends");
    let words: Vec<f64> =
        metrics.split(' ').skip(1).map(|word| word.parse().expect("a number")).collect();
    // Whether the client saw an error depends on which node's slots it was using at the time.
    assert!(words[0] >= 400.0, "{metrics}");
    assert!(client.process.wait().success());
}

#[test]
fn redis_cli_survives_a_failover() {
    let up = Up::with_node_timeout(LONG_NODE_TIMEOUT_MS);
    let mut command = Command::new("redis-cli");
    command.args(["-c", "-p", &up.port.to_string()]);
    let mut cli = Script::start(&mut command).expect("it starts");
    // In the slots of the first primary.
    cli.send_line("set hello 1").expect("it reads");
    assert_eq!(cli.next(TIMEOUT).as_deref(), Some("OK"));
    kill_process(up.pid(0), Signal::KILL).expect("it runs");
    // It reports a command that it cannot send on standard error, and prints no reply line for it.
    until("redis-cli writes again", || {
        cli.send_line("set hello 2").expect("it reads");
        cli.next(Duration::from_millis(200)).filter(|line| line == "OK")
    });
    cli.send_line("set hello done\nget hello").expect("it reads");
    cli.line("done").expect("an answer");
    cli.send_line("set foo bar").expect("it reads");
    cli.line("OK").expect("an answer");
}

/// With Redis, a lost connection or a refused one ends redis-benchmark; it must not hang here, and
/// must work as soon as the replica has taken over.
#[test]
fn redis_benchmark_exits_and_works_after_the_failover() {
    let up = Up::start();
    let mut command = benchmark("redis-benchmark", &up);
    command.arg("100000000");
    let load = Process::capture(&mut command);
    up.wait("load", |up| total(up) > 100);
    let replica = up.replica_of(0);
    kill_process(up.pid(0), Signal::KILL).expect("it runs");
    let error = Outcome::from(load.output()).assert_code(1).stderr;
    assert!(error.contains("Server closed the connection") || error.contains("reset"), "{error}");
    up.wait("a new primary", |up| up.query(replica, &["role"]).starts_with("master"));
    up.wait_for_text(5, &["cluster", "info"], "cluster_state:ok");
    up.wait("the old primary", |up| up.query(0, &["role"]).starts_with("slave"));
    let mut command = benchmark("redis-benchmark", &up);
    let printed = Outcome::of(command.args(["5000", "-q"])).assert_code(0).stdout;
    assert!(printed.contains("SET: ") && printed.contains("requests per second"), "{printed}");
}
