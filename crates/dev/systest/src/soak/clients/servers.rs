//! Three hosts with a server each, and a fourth with the proxy.

use crate::lan::{Host, Lan};
use crate::soak::disk::Disk;
use anyhow::{Context, Result, ensure};
use rustix::process::Signal;
use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use testkit::connection::{Address, Connection, field};
use testkit::deployment::check_settled;
use testkit::{Process, Program, TestDir, eventually};

pub(in crate::soak) const HOSTS: [Host; 4] = [Host::A, Host::B, Host::C, CLIENT];
pub(in crate::soak) const CLIENT: Host = Host::D;
/// The servers and the proxy have the default port, so that the clients need no setting at all.
pub(in crate::soak) const PORT: u16 = 6379;
const SENTINEL_PORT: u16 = 26379;
const SERVERS: [usize; 3] = [0, 1, 2];

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Topology {
    ReplicaSet,
    Cluster,
    Valkey,
}

impl Topology {
    pub(super) const ALL: [Topology; 3] =
        [Topology::ReplicaSet, Topology::Cluster, Topology::Valkey];

    pub(super) fn name(self) -> &'static str {
        ["replica set", "cluster", "valkey"][self as usize]
    }
}

/// What happens to the primary. It returns once it has been replaced.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Fault {
    Kill,
    Stop,
    /// Its host falls silent, and then restarts.
    HostLoss,
    Terminate,
}

impl Fault {
    pub(super) const ALL: [Fault; 4] =
        [Fault::Kill, Fault::Stop, Fault::HostLoss, Fault::Terminate];

    pub(super) fn name(self) -> &'static str {
        ["kill -9", "SIGSTOP", "host loss", "SIGTERM"][self as usize]
    }
}

pub(in crate::soak) struct ProxiedServers<'l> {
    lan: &'l Lan,
    topology: Topology,
    /// The program of the servers.
    program: PathBuf,
    servers: Vec<Process>,
    /// The Sentinels and the proxy.
    others: Vec<Process>,
    /// The disk of the first server, which only the control for sick hosts has.
    pub(in crate::soak) disk: Option<Disk>,
    dir: TestDir,
}

impl<'l> ProxiedServers<'l> {
    /// Returns when the proxy accepts writes.
    pub(super) fn start(lan: &'l Lan, holdfast: &Path, topology: Topology) -> Result<Self> {
        Self::start_in(lan, holdfast, topology, (TestDir::new(), None))
    }

    /// Starts Valkey with default timeouts and `appendfsync always`. The primary is on the first
    /// host, and has a disk of its own.
    pub(in crate::soak) fn start_with_disk(lan: &'l Lan, holdfast: &Path) -> Result<Self> {
        let dir = TestDir::new();
        fs::create_dir(dir.file("disk"))?;
        let disk = Disk::with_journal(&dir.file("disk"))?;
        Self::start_in(lan, holdfast, Topology::Valkey, (dir, Some(disk)))
    }

    fn start_in(
        lan: &'l Lan,
        holdfast: &Path,
        topology: Topology,
        (dir, disk): (TestDir, Option<Disk>),
    ) -> Result<Self> {
        let is_valkey = topology == Topology::Valkey;
        let program = if is_valkey { Program::Valkey.locate()? } else { holdfast.into() };
        let (servers, others) = (Vec::new(), Vec::new());
        let mut proxied = ProxiedServers { lan, topology, program, servers, others, disk, dir };
        for server in SERVERS {
            fs::create_dir(proxied.dir.file(&server.to_string()))?;
            fs::write(
                proxied.dir.file(&format!("{server}/server.conf")),
                proxied.directives(server),
            )?;
            proxied.servers.push(proxied.spawn_server(server)?);
        }
        proxied.settle()?;
        let mut proxy = Command::new(holdfast);
        if is_valkey {
            SERVERS.into_iter().try_for_each(|server| proxied.start_sentinel(server))?;
            proxy.args(["proxy", "--sentinel", &proxied.addresses(SENTINEL_PORT).join(",")]);
        } else {
            proxy.args(["proxy", "--deployment", &proxied.addresses(PORT).join(",")]);
        }
        proxied.others.push(proxied.spawn(CLIENT, &proxy, "proxy")?);
        proxied.settle()?;
        eventually("the proxy serves", || Connection::open(PORT)?.query("SET ready 1").map(drop))?;
        Ok(proxied)
    }

    fn addresses(&self, port: u16) -> [String; 3] {
        SERVERS.map(|server| format!("{}:{port}", self.lan.address(HOSTS[server])))
    }

    fn directives(&self, server: usize) -> String {
        let dir = self.dir.file(&server.to_string());
        let common = format!("dir {}\nprotected-mode no\nappendonly yes\n", dir.display());
        let peers = self.addresses(PORT).join(" ");
        let declared = format!("deployment-name shop\ndeployment-peers {peers}\n");
        common
            + &match self.topology {
                Topology::ReplicaSet => declared,
                Topology::Cluster => declared + "cluster-enabled yes\n",
                // The default delay of 5 s would only make the run longer.
                Topology::Valkey if server == 0 => "repl-diskless-sync-delay 0\n".into(),
                Topology::Valkey => {
                    let primary = self.lan.address(HOSTS[0]);
                    format!("repl-diskless-sync-delay 0\nreplicaof {primary} {PORT}\n")
                }
            }
    }

    fn spawn(&self, host: Host, command: &Command, name: &str) -> Result<Process> {
        Process::spawn_logged(
            &mut self.lan.command(host, command),
            &self.dir.path(&format!("{name}.log")),
        )
    }

    fn spawn_server(&self, server: usize) -> Result<Process> {
        let mut command = Command::new(&self.program);
        command.args((self.topology != Topology::Valkey).then_some("server"));
        command.arg(self.dir.file(&format!("{server}/server.conf")));
        if let Some(disk) = &self.disk {
            command.args(["--appendfsync", "always"]);
            if server == 0 {
                command = disk.command(command.arg("--dir").arg(self.dir.file("disk")));
            }
        }
        self.spawn(HOSTS[server], &command, &format!("server-{server}"))
    }

    fn start_sentinel(&mut self, server: usize) -> Result<()> {
        let (file, primary) =
            (self.dir.file(&format!("{server}/sentinel.conf")), self.lan.address(HOSTS[0]));
        let mut directives = format!("sentinel monitor mymaster {primary} {PORT} 2\n");
        if self.disk.is_none() {
            // The Sentinels wait for as long as Holdfast's lease lasts.
            directives += "sentinel down-after-milliseconds mymaster 1000\n\
                           sentinel failover-timeout mymaster 3000\n";
        }
        fs::write(&file, directives)?;
        let mut command = Command::new(&self.program);
        command.arg(file).arg("--sentinel");
        self.others.push(self.spawn(HOSTS[server], &command, &format!("sentinel-{server}"))?);
        Ok(())
    }

    fn info(&self, server: usize, port: u16) -> Result<String> {
        let address = SocketAddr::new(self.lan.address(HOSTS[server]).parse()?, port);
        Connection::with_timeout(Duration::from_secs(2), Address(address))?.query("INFO")
    }

    pub(in crate::soak) fn is_primary(&self, server: usize) -> bool {
        self.info(server, PORT).is_ok_and(|info| field(&info, "role") == Some("master"))
    }

    /// Waits until there is one primary, and any replica can replace it.
    fn settle(&self) -> Result<()> {
        eventually("the servers are in sync", || {
            std::thread::sleep(Duration::from_millis(100));
            let primaries = SERVERS.into_iter().filter(|server| self.is_primary(*server));
            ensure!(primaries.count() == 1, "there is not exactly one primary");
            SERVERS.into_iter().try_for_each(|server| self.check_server(server))
        })
    }

    fn check_server(&self, server: usize) -> Result<()> {
        let info = self.info(server, PORT)?;
        ensure!(field(&info, "master_link_status") != Some("down"), "a link is down");
        if self.topology != Topology::Valkey {
            check_settled(&info).with_context(|| format!("server {server}"))?;
        } else if !self.others.is_empty() {
            let info = self.info(server, SENTINEL_PORT)?;
            ensure!(info.contains("status=ok") && info.contains("slaves=2,sentinels=3"), "{info}");
        }
        Ok(())
    }

    pub(super) fn replace_primary(&mut self, fault: Fault) -> Result<()> {
        self.settle()?;
        let old =
            SERVERS.into_iter().find(|server| self.is_primary(*server)).context("no primary")?;
        if fault == Fault::HostLoss {
            self.lan.unplug(HOSTS[old])?;
        }
        self.servers[old].signal(match fault {
            Fault::Kill | Fault::HostLoss => Signal::KILL,
            Fault::Stop => Signal::STOP,
            Fault::Terminate => Signal::TERM,
        });
        eventually("another server is the primary", || {
            std::thread::sleep(Duration::from_millis(100));
            ensure!(
                SERVERS.into_iter().any(|other| other != old && self.is_primary(other)),
                "none is"
            );
            Ok(())
        })?;
        if fault == Fault::Stop {
            self.servers[old].signal(Signal::CONT);
        } else {
            self.servers[old].try_wait()?;
            // The clients have to get by without this host for a while.
            std::thread::sleep(Duration::from_millis(500));
            self.lan.plug(HOSTS[old])?;
            self.servers[old] = self.spawn_server(old)?;
        }
        self.settle()
    }

    pub(in crate::soak) fn logs(&self) -> String {
        let processes = self.servers.iter().chain(&self.others);
        processes.map(|process| format!("---\n{}\n", process.log_tail())).collect()
    }
}
