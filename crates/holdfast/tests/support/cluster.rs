//! Fixtures for the tests in the modules named `cluster`.

use rustix::process::{Pid, Signal, kill_process};
use std::fs;
use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Output, Stdio};
use std::time::{Duration, Instant};
use tempfile::TempDir;
use testkit::ports;
use testkit::server::holdfast;

pub(crate) const NODES: u16 = 6;

/// A cluster that ends with the test.
pub(crate) struct Up {
    pub(crate) process: Child,
    pub(crate) dir: TempDir,
    /// Of the first node.
    pub(crate) port: u16,
}

impl Up {
    /// Three primaries, each with a replica, all slots served.
    pub(crate) fn start() -> Self {
        Self::start_at(ports::reserve_range(10), &[], |_| false, ())
    }

    /// The same with Redis's own node-timeout, of fifteen seconds.
    pub(crate) fn patient() -> Self {
        Self::start_at(ports::reserve_range(10), &["--node-timeout", "15000"], |_| false, ())
    }

    /// The same from this port on. `hold` is let go when a line is printed that `release` accepts.
    pub(crate) fn start_at<T>(
        port: u16,
        options: &[&str],
        release: impl Fn(&str) -> bool,
        hold: T,
    ) -> Self {
        let dir = tempfile::tempdir().expect("a folder");
        let mut process = Command::new(holdfast())
            .args(["up", "--port", &port.to_string(), "--dir"])
            .arg(dir.path())
            .args(options)
            .stdout(Stdio::piped())
            .spawn()
            .expect("it starts");
        let mut lines = BufReader::new(process.stdout.take().expect("it is piped")).lines();
        let mut hold = Some(hold);
        let served = lines.by_ref().map_while(Result::ok).any(|line| {
            if release(&line) {
                hold.take();
            }
            line.contains("Connect with")
        });
        assert!(served, "the cluster did not form");
        // Whoever does not read a pipe stops the writer in the end.
        std::thread::spawn(move || lines.for_each(drop));
        Up { process, dir, port }
    }

    /// Kills `up` itself; its nodes run on.
    pub(crate) fn kill(&mut self) {
        self.process.kill().expect("it runs");
        self.process.wait().expect("it ends");
    }

    /// The pid of a node, from the first lines of its log.
    pub(crate) fn pid(&self, index: u16) -> Pid {
        let log = self.dir.path().join((self.port + index).to_string()).join("node.log");
        let text = fs::read_to_string(log).expect("a log");
        let last = text.lines().last().expect("a line");
        let pid = last.split(':').next().expect("a pid").parse().expect("a number");
        Pid::from_raw(pid).expect("not zero")
    }

    pub(crate) fn check(&self, seconds: u32) -> Child {
        self.check_with(seconds, &[])
    }

    pub(crate) fn check_with(&self, seconds: u32, options: &[&str]) -> Child {
        Command::new(holdfast())
            .args(["check", "127.0.0.1", &self.port.to_string(), "--json", "--duration"])
            .arg(seconds.to_string())
            .args(options)
            .stdout(Stdio::piped())
            .spawn()
            .expect("it starts")
    }

    /// What a node answers to a command.
    pub(crate) fn query(&self, index: u16, words: &[&str]) -> String {
        let port = (self.port + index).to_string();
        let output = Command::new(holdfast())
            .args(["cli", "-p", &port])
            .args(words)
            .output()
            .expect("it runs");
        String::from_utf8_lossy(&output.stdout).into_owned()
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

    /// Waits until `holdfast check` has written to this primary a thousand times more.
    pub(crate) fn wait_for_increments(&self, index: u16) {
        let calls = |up: &Self| {
            let statistics = up.query(index, &["info", "commandstats"]);
            let calls = statistics.split_once("cmdstat_incr:calls=").map(|(_, rest)| rest);
            calls.and_then(|rest| rest.split(',').next()?.parse().ok()).unwrap_or(0u64)
        };
        let before = calls(self);
        self.wait("writes to the new primary", |up| calls(up) > before + 1000);
    }

    /// Waits for a state of the cluster.
    pub(crate) fn wait(&self, what: &str, mut done: impl FnMut(&Self) -> bool) {
        let end = Instant::now() + testkit::server::TIMEOUT;
        while !done(self) {
            assert!(Instant::now() < end, "not in time: {what}");
            std::thread::park_timeout(Duration::from_millis(50));
        }
    }
}

impl Drop for Up {
    fn drop(&mut self) {
        if self.process.try_wait().is_ok_and(|status| status.is_some()) {
            return;
        }
        if let Some(pid) = Pid::from_raw(self.process.id() as i32) {
            // It may have ended already.
            let _ = kill_process(pid, Signal::TERM);
        }
        let _ = self.process.wait();
    }
}

pub(crate) fn metric(output: &Output, name: &str) -> f64 {
    let report: serde_json::Value = serde_json::from_slice(&output.stdout).expect("JSON");
    report[name].as_f64().unwrap_or_else(|| panic!("no {name} in {report}"))
}
