//! A server or a Sentinel that keeps its port, directory and configuration file across restarts.

use super::connection::{connect, field};
use super::{Security, program};
use anyhow::{Result, ensure};
use rustix::process::Signal;
use testkit::{Server, ServerOptions};

pub(crate) struct Node {
    pub(crate) port: u16,
    pub(crate) server: Server,
}

impl Node {
    /// Starts a server with these directives.
    pub(crate) fn server(directives: &str) -> Self {
        Node::new(Security::selected().server(ServerOptions::new(program()), directives))
    }

    /// Starts a Sentinel with these directives.
    pub(crate) fn sentinel(directives: &str) -> Self {
        Node::new(Security::selected().sentinel(ServerOptions::new(program()), directives))
    }

    fn new(options: ServerOptions) -> Self {
        let server = options.start();
        Node { port: server.port, server }
    }

    /// Starts a stopped node. It may still be loading, since it answers PING with `-NOAUTH`.
    pub(crate) fn start(&mut self) {
        self.server.restart();
    }

    /// Stops it with SIGTERM, as a service manager does.
    pub(crate) fn stop(&mut self) {
        self.server.process.signal(Signal::TERM);
        let status = self.server.process.wait();
        assert!(status.success(), "port {}: {status}", self.port);
    }

    /// Stops it with SHUTDOWN SAVE.
    pub(crate) fn shut_down(&mut self) {
        let mut connection = connect(self.port).expect("a connection");
        self.server.shut_down(&mut connection, "SHUTDOWN SAVE").expect("it exits");
    }

    pub(crate) fn restart(&mut self) {
        self.stop();
        self.start();
    }

    pub(crate) fn is_running(&self) -> bool {
        self.server.process.is_running()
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
