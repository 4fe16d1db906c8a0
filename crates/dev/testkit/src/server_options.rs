//! How a server or a Sentinel is started.

use crate::certificates::TlsPort;
use crate::process::Process;
use crate::wait::or_panic;
use crate::{Certificates, Program, Server, TIMEOUT, TestDir, ports};
use anyhow::Result;
use std::fs;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

/// The name of the configuration file in a [`TestDir`].
pub(crate) const CONFIG_FILE: &str = "redis.conf";

/// The options of a server. Only `port`, `bind` and `dir` differ from the program's defaults.
pub struct ServerOptions {
    /// The program to run.
    pub program: Program,
    /// Another build of that program, such as an earlier release.
    pub executable: Option<PathBuf>,
    pub(crate) ip: Ipv4Addr,
    pub(crate) password: Option<String>,
    pub(crate) reply_timeout: Duration,
    port: Option<u16>,
    arguments: Vec<String>,
    config: Option<String>,
    wrapper: Vec<String>,
    /// Replaces the command line that the other fields describe.
    custom: Option<Command>,
    certificates: Option<Arc<Certificates>>,
    tls_port: Option<TlsPort>,
}

impl ServerOptions {
    /// A server on a reserved loopback port.
    pub fn new(program: Program) -> Self {
        let (ip, arguments, wrapper) = (Ipv4Addr::LOCALHOST, Vec::new(), Vec::new());
        Self {
            program,
            executable: None,
            ip,
            password: None,
            reply_timeout: TIMEOUT,
            port: None,
            arguments,
            config: None,
            wrapper,
            custom: None,
            certificates: None,
            tls_port: None,
        }
    }

    /// Any command line that listens on `port`, such as that of a proxy.
    pub fn custom(command: Command, port: u16) -> Self {
        Self { custom: Some(command), ..Self::new(Program::Holdfast).port(port) }
    }

    /// Listens on this port.
    pub fn port(self, port: u16) -> Self {
        Self { port: Some(port), ..self }
    }

    /// Listens on this address, in the network namespace of the thread that starts the server.
    pub fn bind(self, ip: Ipv4Addr) -> Self {
        Self { ip, ..self }
    }

    /// Makes [`Server::connect`] authenticate. The server's directives must set this password.
    pub fn client_password(self, password: &str) -> Self {
        Self { password: Some(password.into()), ..self }
    }

    /// Sets the timeout of the connections of [`Server::connect`].
    pub fn reply_timeout(self, reply_timeout: Duration) -> Self {
        Self { reply_timeout, ..self }
    }

    /// Appends command-line arguments.
    pub fn args(mut self, arguments: &[&str]) -> Self {
        self.arguments.extend(arguments.iter().map(ToString::to_string));
        self
    }

    /// Uses only TLS, also for replication and the cluster bus, with [`Certificates::shared`]. All
    /// connections of this crate to its port then use TLS.
    pub fn tls(self) -> Self {
        self.tls_with(Certificates::shared())
    }

    /// As [`ServerOptions::tls`], with these certificates.
    pub fn tls_with(self, certificates: Arc<Certificates>) -> Self {
        Self { certificates: Some(certificates), ..self }
    }

    /// Starts full syncs at once. By default, the first replica waits five seconds for others.
    pub fn no_sync_delay(self) -> Self {
        self.args(&["--repl-diskless-sync-delay", "0"])
    }

    /// Makes it a cluster node without save points.
    pub fn cluster_node(self, node_timeout_ms: u32) -> Self {
        let timeout = ["--cluster-node-timeout", &node_timeout_ms.to_string()];
        self.no_sync_delay().args(&["--save", "", "--cluster-enabled", "yes"]).args(&timeout)
    }

    /// Uses a configuration file with `port`, `bind`, `dir` and these directives. The file is
    /// written once: a restart reads what the server has left in it.
    pub fn config(self, directives: &str) -> Self {
        Self { config: Some(directives.into()), ..self }
    }

    /// Makes it a Sentinel whose configuration file has these directives.
    pub fn sentinel(self, directives: &str) -> Self {
        self.config(directives).args(&["--sentinel"])
    }

    /// Puts a command such as `nsenter` in front of the command line.
    pub fn wrapper(mut self, words: &[&str]) -> Self {
        self.wrapper.extend(words.iter().map(ToString::to_string));
        self
    }

    /// Runs it under a limit of the shell's `ulimit`, such as `-n 4096`.
    pub fn ulimit(self, limit: &str) -> Self {
        // Without the trap, exceeding a file size limit would kill the process.
        self.wrapper(&["sh", "-c", &format!("trap '' XFSZ; ulimit {limit}; exec \"$0\" \"$@\"")])
    }

    /// Starts the server in a new directory, and waits until it has loaded its data.
    #[track_caller]
    pub fn start(self) -> Server {
        or_panic(self.try_start())
    }

    /// Like [`ServerOptions::start`], but returns an error.
    pub fn try_start(self) -> Result<Server> {
        self.try_start_in(TestDir::new())
    }

    /// Like [`ServerOptions::try_start`], in this directory.
    pub fn try_start_in(self, dir: TestDir) -> Result<Server> {
        let mut server = self.spawn_in(dir)?;
        server.wait_until_loaded()?;
        Ok(server)
    }

    /// Starts the server in this directory, without waiting for it.
    pub fn spawn_in(mut self, dir: TestDir) -> Result<Server> {
        let port = self.port.unwrap_or_else(ports::reserve);
        if let Some(directives) = &self.config {
            let (ip, data) = (self.ip, dir.data());
            let ports = self.port_args(port);
            let lines = ports.chunks(2).map(|pair| format!("{} {}\n", &pair[0][2..], pair[1]));
            let ports: String = lines.collect();
            let text = format!("{ports}bind {ip}\ndir {}\n{directives}\n", data.display());
            fs::write(dir.path(CONFIG_FILE), text)?;
        }
        let process = self.spawn_process(&dir, port)?;
        Ok(Server { process, name: self.program.name().into(), port, dir, options: self })
    }

    /// The options that select the port and its transport, each followed by its value.
    fn port_args(&self, port: u16) -> Vec<String> {
        let Some(certificates) = &self.certificates else {
            return vec!["--port".into(), port.to_string()];
        };
        let ports = format!("--port 0 --tls-port {port} --tls-replication yes --tls-cluster yes");
        ports.split(' ').map(String::from).chain(certificates.server_args()).collect()
    }

    /// Starts only the process, for servers that share a directory.
    pub fn spawn_process(&mut self, dir: &TestDir, port: u16) -> Result<Process> {
        // Dropping the previous registration later would remove the new one.
        self.tls_port = None;
        self.tls_port = self.certificates.as_ref().map(|own| TlsPort::register(port, own));
        if let Some(command) = &mut self.custom {
            return Process::spawn_logged(command, &dir.log_path());
        }
        let executable = self.executable.clone().map_or_else(|| self.program.locate(), Ok)?;
        let mut words = self.wrapper.iter().map(Into::into).chain([executable]);
        let mut command = Command::new(words.next().expect("a program"));
        command.args(words).args(self.program.subcommand());
        if self.config.is_some() {
            command.arg(dir.path(CONFIG_FILE));
        } else {
            command.args(self.port_args(port)).args(["--bind", &self.ip.to_string()]);
            command.arg("--dir").arg(dir.data());
        }
        Process::spawn_logged(command.args(&self.arguments), &dir.log_path())
    }
}
