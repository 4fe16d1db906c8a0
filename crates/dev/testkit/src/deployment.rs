//! A self-managing deployment on the loopback address.

use crate::client::Client;
use crate::connection::{Connection, check_field, field};
use crate::wait::or_panic;
use crate::{Program, Server, ServerOptions, TIMEOUT, eventually, holdfast_command, ports, retry};
use anyhow::{Context, Result, bail, ensure};
use rustix::process::Signal;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The name in tables, and the directives, of each topology.
pub const TOPOLOGIES: [(&str, &str); 2] = [("replica set", ""), ("cluster", "cluster-enabled yes")];
/// The directives of a cluster of four servers.
pub const TWO_SHARDS: &str = "cluster-enabled yes\ndeployment-shards 2\ndeployment-replicas 1";
/// From a client port to its `proxy-port`.
pub const PROXY_OFFSET: u16 = 500;
/// The password of the default user.
pub const PASSWORD: &str = "secret";
/// The number of consecutive ports of a deployment, which leaves room for further servers.
const PORTS: u16 = 10;

/// The servers of the deployment `shop`, on consecutive ports. Each has a proxy port.
pub struct Deployment {
    /// The first of the ten reserved client ports.
    pub first: u16,
    /// The directives of every server that is started from now on.
    pub directives: String,
    /// The build that those servers run, unless it is the binary under test.
    pub executable: Option<PathBuf>,
    /// The servers that were started, including those that have stopped since.
    pub servers: Vec<Server>,
    declared_servers: u16,
    has_password: bool,
}

/// Declaring and starting servers.
impl Deployment {
    /// Starts `count` servers with [`PASSWORD`] and these directives, and waits until they settle.
    #[track_caller]
    pub fn start(count: u16, directives: &str) -> Self {
        or_panic(Self::declare(count, directives).try_start())
    }

    /// Starts a primary and two replicas without a password. They write no files unless
    /// `directives` ask for that, so that a measurement names its persistence.
    pub fn start_for_measurement(executable: &Path, directives: &str) -> Result<Self> {
        let directives = format!("deployment-replicas 2\nsave \"\"\nappendonly no\n{directives}");
        let declared = Self::declare_without_password(3, &directives);
        Self { executable: Some(executable.into()), ..declared }.try_start()
    }

    /// Declares `count` servers with [`PASSWORD`] and these directives, without starting any.
    pub fn declare(count: u16, directives: &str) -> Self {
        let directives = format!("requirepass {PASSWORD}\n{directives}");
        Self { has_password: true, ..Self::declare_without_password(count, &directives) }
    }

    /// Like [`Deployment::declare`], for servers that accept any client.
    pub fn declare_without_password(count: u16, directives: &str) -> Self {
        let first = ports::reserve_range(PORTS);
        let peers = peers(first, count);
        Self {
            first,
            directives: format!("deployment-name shop\ndeployment-peers {peers}\n{directives}"),
            executable: None,
            servers: Vec::new(),
            declared_servers: count,
            has_password: false,
        }
    }

    /// Starts the declared servers, and waits until they settle.
    pub fn try_start(mut self) -> Result<Self> {
        for port in self.first..self.first + self.declared_servers {
            self.servers.push(self.options(port, "").try_start()?);
        }
        self.try_settle()?;
        Ok(self)
    }

    /// The options of a server on this port. Its own directives override the common ones.
    pub fn options(&self, port: u16, own_directives: &str) -> ServerOptions {
        let proxy_port = port + PROXY_OFFSET;
        let text = format!("proxy-port {proxy_port}\n{}\n{own_directives}", self.directives);
        let mut options = ServerOptions::new(Program::Holdfast).port(port).config(&text);
        options.executable.clone_from(&self.executable);
        if self.has_password { options.client_password(PASSWORD) } else { options }
    }

    /// Starts a server on the next port.
    #[track_caller]
    pub fn add(&mut self, own_directives: &str) {
        let port = self.first + self.servers.len() as u16;
        self.servers.push(self.options(port, own_directives).start());
    }

    /// Starts empty servers on the ports of these stopped ones.
    #[track_caller]
    pub fn replace(&mut self, indexes: &[usize]) {
        for &index in indexes {
            self.servers[index] = self.options(self.servers[index].port, "").start();
        }
    }

    /// Sends CONFIG SET with these names and values to every server.
    #[track_caller]
    pub fn configure(&self, pairs: &[&str]) {
        let command = [&["CONFIG", "SET"], pairs].concat();
        for server in &self.servers {
            or_panic(server.connect().and_then(|mut connection| connection.expect_ok(&command)));
        }
    }
}

/// Roles and addresses.
impl Deployment {
    /// Waits until each server has passed [`check_settled`].
    #[track_caller]
    pub fn settle(&self) {
        or_panic(self.try_settle());
    }

    /// Like [`Deployment::settle`], but returns an error.
    pub fn try_settle(&self) -> Result<()> {
        self.servers.iter().try_for_each(|server| {
            eventually(&format!("port {} settles", server.port), || check_settled(&info(server)?))
        })
    }

    /// The indexes of the servers that reply, and have this `deployment_role`.
    pub fn with_role(&self, role: &str) -> Vec<usize> {
        let has_role = |index: &usize| {
            info(&self.servers[*index])
                .is_ok_and(|info| field(&info, "deployment_role") == Some(role))
        };
        (0..self.servers.len()).filter(has_role).collect()
    }

    /// Waits until exactly one server is a primary, and returns its index.
    #[track_caller]
    pub fn primary(&self) -> usize {
        or_panic(self.try_primary())
    }

    /// Like [`Deployment::primary`], but returns an error.
    pub fn try_primary(&self) -> Result<usize> {
        eventually("one primary", || match self.with_role("primary")[..] {
            [primary] => Ok(primary),
            ref all => bail!("the primaries are {all:?}"),
        })
    }

    /// The `proxy-port` of a server. The index wraps around, so `primary + 1` is another server.
    pub fn proxy(&self, index: usize) -> u16 {
        self.servers[index % self.servers.len()].port + PROXY_OFFSET
    }
}

/// Faults.
impl Deployment {
    /// Sends a signal to these servers.
    pub fn signal(&self, indexes: &[usize], signal: Signal) {
        for index in indexes {
            self.servers[*index].process.signal(signal);
        }
    }

    /// Sends SIGTERM to these servers together, and waits until they have exited successfully.
    #[track_caller]
    pub fn stop(&mut self, indexes: &[usize]) {
        self.signal(indexes, Signal::TERM);
        for index in indexes {
            let status = self.servers[*index].process.wait();
            assert!(status.success(), "server {index}: {status}");
        }
    }

    /// Kills these servers so that none can react to the end of another, as in a power failure.
    pub fn kill(&mut self, indexes: &[usize]) {
        self.signal(indexes, Signal::STOP);
        for index in indexes {
            self.servers[*index].process.kill();
        }
    }

    /// [`Deployment::kill`] for every server.
    pub fn kill_all(&mut self) {
        self.kill_all_but(&[]);
    }

    /// [`Deployment::kill`] for the other servers. Returns their indexes.
    pub fn kill_all_but(&mut self, survivors: &[usize]) -> Vec<usize> {
        let indexes = 0..self.servers.len();
        let others = Vec::from_iter(indexes.filter(|index| !survivors.contains(index)));
        self.kill(&others);
        others
    }
}

/// The value of `deployment-peers` for `count` servers on consecutive ports.
pub fn peers(first: u16, count: u16) -> String {
    Vec::from_iter((first..first + count).map(|port| format!("127.0.0.1:{port}"))).join(" ")
}

/// Fails unless a server's INFO shows that it is ready, and that the manager has nothing to do.
pub fn check_settled(info: &str) -> Result<()> {
    check_field(info, "deployment_ready", "1")
        .and_then(|()| check_field(info, "deployment_state", "ok"))
        .with_context(|| info.to_string())
}

/// Sends a line to a port, with the password.
pub fn query(port: u16, line: &str) -> Result<String> {
    let mut connection = Connection::open(port)?;
    connection.ask(&format!("AUTH {PASSWORD}"))?;
    let reply = connection.show(line)?;
    ensure!(!reply.starts_with('-'), "{reply}");
    Ok(reply)
}

/// Repeats a line until its reply has this text. A busy machine may cause a failover at any time.
#[track_caller]
pub fn expect(port: u16, line: &str, text: &str) {
    retry(&format!("'{text}' in the reply to {line}"), TIMEOUT, || {
        let reply = query(port, line)?;
        ensure!(reply.contains(text), "{reply}");
        Ok(())
    });
}

/// A connection that has sent the password.
pub fn connect(port: u16) -> Client {
    let mut client = Client::connect(port);
    client.ok(&format!("AUTH {PASSWORD}"));
    client
}

/// A subcommand of `holdfast` that has the password.
pub fn tool(words: &[&str]) -> Command {
    let mut command = holdfast_command(words);
    command.env("REDISCLI_AUTH", PASSWORD);
    command
}

fn info(server: &Server) -> Result<String> {
    let mut connection = Connection::open(server.address())?;
    if let Some(password) = &server.options.password {
        // The reply is an error if a test has removed the password, and INFO then needs none.
        connection.call(&format!("AUTH {password}"))?;
    }
    connection.query("INFO deployment")
}
