//! Fixtures for the tests in the modules named `cluster`.

use anyhow::Context;
use rustix::process::{Pid, Signal};
use std::fs;
use std::process::{Command, Output};
use testkit::{Outcome, Process, TIMEOUT, TestDir, holdfast, holdfast_command, ports, retry};

pub(crate) const NODES: u16 = 6;

/// A `cluster-node-timeout` that no test waits for: only paths that do not depend on it succeed.
pub(crate) const LONG_NODE_TIMEOUT_MS: u32 = 600_000;

/// `holdfast up` with its nodes, which stop when it is dropped.
pub(crate) struct Up {
    pub(crate) process: Process,
    pub(crate) dir: TestDir,
    /// The port of the first node.
    pub(crate) port: u16,
}

impl Up {
    /// Starts three primaries, each with a replica, and waits until all slots are served.
    pub(crate) fn start() -> Self {
        Self::with(&[])
    }

    /// The same with this `cluster-node-timeout`.
    pub(crate) fn with_node_timeout(timeout_ms: u32) -> Self {
        Self::with(&["--node-timeout", &timeout_ms.to_string()])
    }

    /// Starts it with these options, and waits until it is ready.
    pub(crate) fn with(options: &[&str]) -> Self {
        Self::spawn(TestDir::new(), ports::reserve_range(10), options).ready()
    }

    /// Starts it without waiting. A cluster is a manual one, which a test can reshape.
    pub(crate) fn spawn(dir: TestDir, port: u16, options: &[&str]) -> Self {
        let is_other = |word: &&str| ["--sentinel", "--replica-set", "--lossless"].contains(word);
        let manual: &[&str] = if !options.iter().any(is_other) { &["--manual"] } else { &[] };
        Self::spawn_as_given(dir, port, &[manual, options].concat())
    }

    /// The same with only these options.
    pub(crate) fn spawn_as_given(dir: TestDir, port: u16, options: &[&str]) -> Self {
        let mut command = Command::new(holdfast());
        command.args(["up", "--port", &port.to_string(), "--dir"]).arg(dir.data()).args(options);
        Up { process: dir.spawn(command).terminate_on_drop(), dir, port }
    }

    /// Waits for the last line of its start-up message.
    pub(crate) fn ready(mut self) -> Self {
        self.process.wait_for_log("Ctrl-C").expect("`holdfast up` starts");
        self
    }

    /// The pid of a node, from the first lines of its log.
    pub(crate) fn pid(&self, index: u16) -> Pid {
        let log = self.dir.file(&format!("{}/node.log", self.port + index));
        let text = fs::read_to_string(log).expect("a log");
        let last = text.lines().last().expect("a line");
        let pid = last.split(':').next().expect("a pid").parse().expect("a number");
        Pid::from_raw(pid).expect("not zero")
    }

    /// What a node replies to a command.
    pub(crate) fn query(&self, index: u16, words: &[&str]) -> String {
        cli(self.port + index, words)
    }

    /// The node that was made the replica of this primary.
    pub(crate) fn replica_of(&self, primary: u16) -> u16 {
        let id = self.query(primary, &["cluster", "myid"]);
        let replicas = (3..NODES).find(|index| {
            let nodes = self.query(*index, &["cluster", "nodes"]);
            let me = nodes.lines().find(|line| line.contains("myself"));
            me.is_some_and(|me| me.contains(id.trim()))
        });
        replicas.expect("each has one")
    }

    /// Waits until a node's reply to a command contains this text.
    pub(crate) fn wait_for_text(&self, index: u16, words: &[&str], text: &str) {
        self.wait(text, |up| up.query(index, words).contains(text));
    }

    /// Waits until a node is a replica with its primary's data.
    pub(crate) fn wait_until_synced(&self, index: u16) {
        self.wait_for_text(index, &["info", "replication"], "master_link_status:up");
    }

    /// Waits for a state of the cluster.
    pub(crate) fn wait(&self, what: &str, mut done: impl FnMut(&Self) -> bool) {
        retry(what, TIMEOUT, || done(self).then_some(()).context("timed out"));
    }
}

/// What `holdfast cli` prints for a command; nothing if the server is down.
pub(crate) fn cli(port: u16, words: &[&str]) -> String {
    Outcome::of(holdfast_command(&["cli", "-p", &port.to_string()]).args(words)).stdout
}

/// Stops a `holdfast check` with a signal. It must succeed and report no lost write.
pub(crate) fn stop_check(check: Process, signal: Signal) -> Output {
    check.signal(signal);
    let output = check.output();
    assert!(output.status.success(), "{output:?}");
    assert_eq!(metric(&output, "lost"), 0.0);
    output
}

/// Waits until `holdfast check` has sent this primary `count` more INCR commands.
pub(crate) fn wait_for_increments(port: u16, count: u64) {
    let calls = || {
        let statistics = cli(port, &["info", "commandstats"]);
        let calls = statistics.split_once("cmdstat_incr:calls=").map(|(_, rest)| rest);
        calls.and_then(|rest| rest.split(',').next()?.parse().ok()).unwrap_or(0u64)
    };
    let before = calls();
    retry("writes", TIMEOUT, || (calls() > before + count).then_some(()).context(port));
}

pub(crate) fn metric(output: &Output, name: &str) -> f64 {
    let report: serde_json::Value = serde_json::from_slice(&output.stdout).expect("JSON");
    report[name].as_f64().unwrap_or_else(|| panic!("no {name} in {report}"))
}
