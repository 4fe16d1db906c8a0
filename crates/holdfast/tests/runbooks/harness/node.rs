//! A server or a Sentinel that keeps its port, directory and configuration file across restarts.

use super::connection::{PASSWORD, connect, field};
use super::{program, wait_for};
use anyhow::{Result, ensure};
use rustix::process::Signal;
use std::fs;
use testkit::ports;
use testkit::server::{Process, TestDir};

pub(crate) struct Node {
    pub(crate) port: u16,
    pub(crate) dir: TestDir,
    is_sentinel: bool,
    process: Option<Process>,
}

impl Node {
    /// Starts a server with these directives.
    pub(crate) fn server(directives: &str) -> Self {
        Node::new(&format!("masterauth {PASSWORD}\n{directives}"), false)
    }

    /// Starts a Sentinel with these directives.
    pub(crate) fn sentinel(directives: &str) -> Self {
        Node::new(directives, true)
    }

    fn new(directives: &str, is_sentinel: bool) -> Self {
        let (port, dir) = (ports::reserve(), TestDir::new());
        let config = format!(
            "port {port}\nbind 127.0.0.1\ndir {}\nrequirepass {PASSWORD}\n{directives}\n",
            dir.data().display()
        );
        fs::write(dir.path("redis.conf"), config).expect("a configuration file");
        let mut node = Node { port, dir, is_sentinel, process: None };
        node.start();
        node
    }

    /// Starts the process and waits until it accepts connections. It may still be loading.
    pub(crate) fn start(&mut self) {
        let mut command = program().command();
        command.arg(self.dir.path("redis.conf")).args(self.is_sentinel.then_some("--sentinel"));
        let process = self.process.insert(self.dir.spawn(command));
        wait_for("a node to listen", || {
            assert_eq!(process.exit_status(), None, "port {} has exited", self.port);
            connect(self.port)
        });
    }

    /// Stops it with SIGTERM, as a service manager does.
    pub(crate) fn stop(&mut self) {
        self.signal(Signal::TERM);
        self.wait_for_exit();
    }

    /// Stops it with SHUTDOWN SAVE.
    pub(crate) fn shut_down(&mut self) {
        let reply = self.text("SHUTDOWN SAVE");
        assert!(reply.is_err(), "port {}: {reply:?}", self.port);
        self.wait_for_exit();
    }

    fn wait_for_exit(&mut self) {
        let status = self.process.take().expect("it runs").wait();
        assert!(status.success(), "port {}: {status}", self.port);
    }

    /// Ends it with SIGKILL.
    pub(crate) fn kill(&mut self) {
        self.process = None;
    }

    pub(crate) fn restart(&mut self) {
        self.stop();
        self.start();
    }

    pub(crate) fn signal(&self, signal: Signal) {
        self.process.as_ref().expect("it runs").signal(signal);
    }

    pub(crate) fn is_running(&self) -> bool {
        self.process.is_some()
    }

    pub(crate) fn address(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

    /// The reply to a command on a new connection.
    pub(crate) fn text(&self, line: &str) -> Result<String> {
        connect(self.port)?.show(line)
    }

    /// Runs a command that must succeed; its reply.
    #[track_caller]
    pub(crate) fn run(&self, line: &str) -> String {
        let reply = self.text(line).unwrap_or_else(|why| format!("-{why:#}"));
        assert!(!reply.starts_with('-'), "port {}: {line}: {reply}", self.port);
        reply
    }

    /// A field of INFO.
    pub(crate) fn info(&self, name: &str) -> Result<String> {
        Ok(field(&self.text("INFO")?, name).into())
    }

    /// Fails unless a field of INFO has this value.
    pub(crate) fn check(&self, name: &str, expected: &str) -> Result<()> {
        let found = self.info(name)?;
        ensure!(found == expected, "port {} has {name}:{found}, not {expected}", self.port);
        Ok(())
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let log = self.dir.log();
            let lines: Vec<&str> = log.lines().collect();
            let tail = lines[lines.len().saturating_sub(30)..].join("\n");
            eprintln!("--- the log of port {} ends:\n{tail}", self.port);
        }
    }
}
