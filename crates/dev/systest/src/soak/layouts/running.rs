//! A layout on its hosts.

use super::{Fault, Layout};
use crate::lan::{Host, Lan};
use anyhow::{Context, Result};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;
use testkit::connection::{Address, Connection};
use testkit::sentinel::NAME;
use testkit::{Process, TestDir, holdfast_command, run_checked, tree, try_until};

/// The ports of servers and Sentinels.
pub(super) const SERVER: u16 = 6379;
pub(super) const SENTINEL: u16 = 26379;
/// The password in the examples.
const PASSWORD: &str = "SECRET";
/// The reply timeout, after which a request is retried or ignored.
const LATE: Duration = Duration::from_secs(1);

/// What runs on a host.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Role {
    Server,
    Sentinel,
}

impl Role {
    /// The command that starts it, and its settings file.
    pub(super) fn name(self) -> &'static str {
        match self {
            Role::Server => "server",
            Role::Sentinel => "sentinel",
        }
    }
}

/// The processes of a layout, which end when it is dropped.
pub(super) struct RunningLayout {
    processes: BTreeMap<(Host, Role), Process>,
    pub(super) lan: Arc<Lan>,
    pub(super) layout: &'static Layout,
    dir: TestDir,
}

impl RunningLayout {
    /// Starts all that a layout has; `prepare` may change the copy of its files before.
    pub(super) fn start(
        layout: &'static Layout,
        prepare: impl FnOnce(&Path) -> Result<()>,
    ) -> Result<Self> {
        let lan = Arc::new(Lan::of(&[Host::A, Host::B, Host::C, Host::D])?);
        let mut running =
            RunningLayout { processes: BTreeMap::new(), lan, layout, dir: TestDir::new() };
        let example = tree::root().join("examples/sentinel").join(layout.name).join(".");
        run_checked(Command::new("cp").arg("-r").arg(example).arg(running.dir.data()))?;
        prepare(&running.dir.data())?;
        for (hosts, kind) in [(layout.servers, Role::Server), (layout.sentinels, Role::Sentinel)] {
            for host in hosts {
                running.run(*host, kind)?;
            }
        }
        Ok(running)
    }

    fn run(&mut self, host: Host, kind: Role) -> Result<()> {
        let dir = self.dir.file(&format!("host{}", host as usize + 1));
        let program = holdfast_command(&[kind.name(), &format!("{}.conf", kind.name())]);
        let mut command = self.lan.command(host, &program);
        let process = Process::spawn_logged(command.current_dir(&dir), &dir.join("log"))?;
        self.processes.insert((host, kind), process);
        Ok(())
    }

    /// Injects a fault.
    pub(super) fn inject(&mut self, fault: Fault) -> Result<()> {
        match fault {
            Fault::Killed(host, kind) => {
                self.processes.remove(&(host, kind)).map(drop).context("it does not run")
            }
            Fault::CutOff(host) => self.lan.unplug(host),
            Fault::Apart(hosts) => self.lan.part(hosts),
        }
    }

    /// Reverts a fault.
    pub(super) fn repair(&mut self, fault: Fault) -> Result<()> {
        match fault {
            Fault::Killed(host, kind) => self.run(host, kind),
            Fault::CutOff(host) => self.lan.plug(host),
            Fault::Apart(hosts) => self.lan.join(hosts),
        }
    }

    /// The address of a port on a host.
    pub(super) fn address(&self, host: Host, port: u16) -> Result<Address> {
        Ok(Address(SocketAddr::new(self.lan.address(host).parse()?, port)))
    }

    /// A connection from the client's host.
    pub(super) fn connect(&self, host: Host, port: u16) -> Result<Connection> {
        let address = self.address(host, port)?;
        self.lan.inside(Host::D, || connect(address))
    }

    /// Waits until one server is the primary, the others follow it, and all Sentinels say so.
    pub(super) fn settle(&self) -> Result<Host> {
        let Layout { servers, sentinels, .. } = self.layout;
        try_until("one primary, which all follow and name", || {
            let is = |host: &&Host| self.says(**host, "role").is_ok_and(|role| role == "master");
            let [primary] = servers.iter().filter(is).collect::<Vec<_>>()[..] else {
                return Ok(None);
            };
            let address = self.lan.address(*primary);
            let follows = |host: &Host| {
                let says = |field: &str| self.says(*host, field).unwrap_or_default();
                host == primary
                    || says("master_host") == address && says("master_link_status") == "up"
            };
            let named = |host: &Host| self.names(*host, address).unwrap_or(false);
            let all = servers.iter().all(follows) && sentinels.iter().all(named);
            Ok(all.then_some(*primary))
        })
    }

    fn says(&self, host: Host, field: &str) -> Result<String> {
        self.connect(host, SERVER)?.info(field)
    }

    /// Whether a Sentinel names this primary, and knows all replicas and Sentinels.
    fn names(&self, host: Host, address: &str) -> Result<bool> {
        let line = self.connect(host, SENTINEL)?.info("master0")?;
        let (replicas, sentinels) = (self.layout.servers.len() - 1, self.layout.sentinels.len());
        let known = format!("address={address}:{SERVER},slaves={replicas},sentinels={sentinels}");
        Ok(line == format!("name={NAME},status=ok,{known}"))
    }
}

/// Connects within the host that this thread is on, and logs in at a server.
pub(super) fn connect(address: Address) -> Result<Connection> {
    let mut connection = Connection::with_timeout(LATE, address)?;
    if address.0.port() == SERVER {
        connection.expect_ok(&["AUTH", PASSWORD])?;
    }
    Ok(connection)
}
