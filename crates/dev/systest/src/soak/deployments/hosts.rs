//! Three named hosts whose addresses change, and the servers of one deployment on them.

use crate::lan::{Host, Lan};
use crate::soak::disk::Disk;
use anyhow::{Context, Result, ensure};
use rustix::process::Signal;
use std::collections::BTreeMap;
use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::process::Command;
use std::time::Duration;
use testkit::connection::{Address, Connection, field};
use testkit::deployment::check_settled;
use testkit::{ConsistencyCheck, Process, TestDir, eventually};

/// The hosts of the servers, and that of the clients.
pub(super) const ALL: [Host; 4] = [Host::A, Host::B, Host::C, CLIENT];
pub(super) const CLIENT: Host = Host::D;
pub(super) const COUNT: usize = 3;
/// The client port and the proxy port of a host's first server.
const PORT: u16 = 7000;
const PROXY_PORT: u16 = 7500;
pub(super) const PASSWORD: &str = "secret";

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Shape {
    pub(super) shards: usize,
    pub(super) replicas: usize,
}

impl Shape {
    fn servers(self) -> usize {
        self.shards * (1 + self.replicas)
    }
}

/// Server `n` runs on host `n % COUNT`.
pub(super) struct NamedHosts<'l> {
    lan: &'l Lan,
    program: &'l Path,
    pub(super) shape: Shape,
    /// How many servers `deployment-peers` lists.
    peers: usize,
    addresses: [Ipv4Addr; COUNT],
    last_octet: u8,
    processes: BTreeMap<usize, Process>,
    /// The servers that have a disk of their own.
    disks: BTreeMap<usize, Disk>,
    dir: TestDir,
}

fn name(server: usize) -> String {
    format!("db{}:{}", server % COUNT, PORT + (server / COUNT) as u16)
}

/// Addresses and processes.
impl<'l> NamedHosts<'l> {
    pub(super) fn new(lan: &'l Lan, program: &'l Path, shape: Shape) -> Result<Self> {
        let addresses = [1, 2, 3].map(|octet| Ipv4Addr::new(10, 0, 0, octet));
        let hosts = NamedHosts {
            lan,
            program,
            shape,
            peers: shape.servers(),
            addresses,
            last_octet: 9,
            processes: BTreeMap::new(),
            disks: BTreeMap::new(),
            dir: TestDir::new(),
        };
        hosts.publish().map(|()| hosts)
    }

    /// Gives each server a disk that can fail, before it starts.
    pub(super) fn mount_disks(&mut self) -> Result<()> {
        for server in 0..self.peers {
            let dir = self.dir.file(&server.to_string());
            fs::create_dir_all(&dir)?;
            self.disks.insert(server, Disk::with_journal(&dir)?);
        }
        Ok(())
    }

    pub(super) fn disks_of(&self, host: usize) -> impl Iterator<Item = &Disk> {
        self.disks.values().skip(host).step_by(COUNT)
    }

    /// Writes the file that the processes see as `/etc/hosts`.
    fn publish(&self) -> Result<()> {
        let lines = self.addresses.iter().enumerate().map(|(host, ip)| format!("{ip} db{host}\n"));
        Ok(fs::write(self.dir.path("hosts"), lines.collect::<String>())?)
    }

    /// Plugs a host in at an address that has not been used lately.
    pub(super) fn renumber(&mut self, host: usize) -> Result<()> {
        while self.addresses.iter().any(|ip| ip.octets()[3] == self.last_octet) {
            self.last_octet = if self.last_octet == 250 { 9 } else { self.last_octet + 1 };
        }
        self.addresses[host] = Ipv4Addr::new(10, 0, 0, self.last_octet);
        self.lan.readdress(ALL[host], self.addresses[host])?;
        self.lan.plug(ALL[host])?;
        self.publish()
    }

    pub(super) fn swap_addresses(&mut self) -> Result<()> {
        self.addresses.rotate_left(1);
        (0..COUNT).try_for_each(|host| self.lan.readdress(ALL[host], self.addresses[host]))?;
        self.publish()
    }

    /// Holdfast on a host, with the names of the others.
    fn command(&self, host: Host, arguments: &str) -> Command {
        let mut command = Command::new("sh");
        command.args(["-c", "mount --bind \"$0\" /etc/hosts && exec \"$@\""]);
        command.arg(self.dir.path("hosts")).arg(self.program).args(arguments.split(' '));
        // `ip netns exec` gives it its own mount namespace.
        self.lan.command(host, &command)
    }

    /// Starts those of a host's servers that are not running.
    pub(super) fn start(&mut self, host: usize) -> Result<()> {
        for server in (host..self.peers).step_by(COUNT) {
            if !self.processes.contains_key(&server) {
                let (dir, offset) = (self.dir.file(&server.to_string()), (server / COUNT) as u16);
                fs::create_dir_all(&dir)?;
                let mut arguments = format!(
                    "server --port {} --proxy-port {} --requirepass {PASSWORD} \
                     --deployment-name shop --cluster-enabled {}",
                    PORT + offset,
                    PROXY_PORT + offset,
                    if self.shape.shards > 1 { "yes" } else { "no" }
                );
                arguments
                    .extend(self.declaration().map(|(key, value)| format!(" --{key} {value}")));
                let mut command = self.command(ALL[host], &arguments);
                command.arg("--dir").arg(dir);
                if let Some(disk) = self.disks.get(&server) {
                    command = disk.command(&command);
                }
                let log = self.dir.path(&format!("{server}.log"));
                let process = Process::spawn_logged(&mut command, &log)?;
                self.processes.insert(server, process);
            }
        }
        Ok(())
    }

    /// Signals the servers of the hosts that `is_chosen` accepts, and waits until they have exited.
    pub(super) fn stop(&mut self, is_chosen: impl Fn(usize) -> bool, signal: Signal) -> Result<()> {
        let chosen: Vec<_> =
            self.processes.extract_if(.., |server, _| is_chosen(server % COUNT)).collect();
        for (_, process) in &chosen {
            process.signal(signal);
        }
        chosen.into_iter().try_for_each(|(server, mut process)| {
            let status = process.try_wait()?;
            ensure!(status.success() || signal == Signal::KILL, "{}: {status}", name(server));
            Ok(())
        })
    }

    /// A host falls silent, and loses its disk.
    pub(super) fn destroy(&mut self, host: usize) -> Result<()> {
        self.lan.unplug(ALL[host])?;
        self.stop(|other| other == host, Signal::KILL)?;
        (host..self.peers).step_by(COUNT).try_for_each(|server| self.wipe(server))
    }

    pub(super) fn wipe(&self, server: usize) -> Result<()> {
        Ok(fs::remove_dir_all(self.dir.file(&server.to_string()))?)
    }

    /// How often a replica has become a primary.
    pub(super) fn count_promotions(&self) -> usize {
        let logs = self.processes.values().map(Process::log);
        logs.map(|log| log.matches("MASTER MODE enabled").count()).sum()
    }

    /// The end of each server's log.
    pub(super) fn logs(&self) -> String {
        let tail = |(server, process): (&usize, &Process)| {
            format!("--- {}\n{}\n", name(*server), process.log_tail())
        };
        self.processes.iter().map(tail).collect()
    }
}

/// The declaration.
impl NamedHosts<'_> {
    fn declaration(&self) -> [(&'static str, String); 3] {
        [
            ("deployment-shards", self.shape.shards.to_string()),
            ("deployment-replicas", self.shape.replicas.to_string()),
            ("deployment-peers", (0..self.peers).map(name).collect::<Vec<_>>().join(" ")),
        ]
    }

    fn declare(&self) -> Result<()> {
        let mut words = vec![String::from("CONFIG"), String::from("SET")];
        words.extend(self.declaration().into_iter().flat_map(|(name, value)| [name.into(), value]));
        for server in self.processes.keys() {
            self.connect(*server, PORT)?.expect_ok(&words).with_context(|| name(*server))?;
        }
        Ok(())
    }

    /// Declares another shape, and starts or stops servers as the manual says.
    pub(super) fn scale(&mut self, shape: Shape) -> Result<()> {
        (self.shape, self.peers) = (shape, self.peers.max(shape.servers()));
        self.declare()?;
        (0..COUNT).try_for_each(|host| self.start(host))?;
        self.settle()?;
        self.peers = shape.servers();
        for server in self.processes.split_off(&self.peers).into_keys() {
            self.wipe(server)?;
        }
        self.declare()
    }

    /// Waits until the deployment is as declared.
    pub(super) fn settle(&self) -> Result<()> {
        self.wait_for("the deployment is as declared", |server, info| {
            let is_spare = field(info, "deployment_role") == Some("spare");
            check_settled(info).is_ok() && is_spare == (server >= self.shape.servers())
        })
    }

    /// Waits for what a readiness probe would.
    pub(super) fn wait_until_ready(&self) -> Result<()> {
        self.wait_for("all servers are ready", |_, info| {
            field(info, "deployment_ready") == Some("1")
        })
    }

    fn wait_for(&self, what: &str, holds: impl Fn(usize, &str) -> bool) -> Result<()> {
        eventually(what, || {
            std::thread::sleep(Duration::from_millis(50));
            self.processes.keys().try_for_each(|server| {
                let info = self.connect(*server, PORT)?.query("INFO deployment")?;
                ensure!(holds(*server, &info), "{}: {info}", name(*server));
                Ok(())
            })
        })
    }
}

/// Clients.
impl NamedHosts<'_> {
    fn connect(&self, server: usize, first_port: u16) -> Result<Connection> {
        let port = first_port + (server / COUNT) as u16;
        let address = Address(SocketAddr::from((self.addresses[server % COUNT], port)));
        let mut connection = Connection::with_timeout(Duration::from_secs(10), address)?;
        connection.query(&format!("AUTH {PASSWORD}"))?;
        Ok(connection)
    }

    pub(super) fn client(&self, server: usize) -> Result<Connection> {
        self.connect(server, PORT)
    }

    pub(super) fn proxy(&self) -> Result<Connection> {
        self.connect(1, PROXY_PORT)
    }

    pub(super) fn proxy_address(&self, host: usize) -> Address {
        Address(SocketAddr::from((self.addresses[host], PROXY_PORT)))
    }

    /// How many primaries each host has.
    pub(super) fn count_primaries(&self) -> Result<[usize; COUNT]> {
        let mut counts = [0; COUNT];
        for server in self.processes.keys() {
            let role = self.connect(*server, PORT)?.info("role")?;
            counts[server % COUNT] += usize::from(role == "master");
        }
        Ok(counts)
    }

    /// Returns once it writes.
    pub(super) fn start_check(&self) -> Result<ConsistencyCheck> {
        let seeds: Vec<String> = (0..COUNT).map(name).collect();
        let seeds = match self.shape.shards {
            1 => format!("--sentinel {}", seeds.join(",")),
            _ => seeds.join(" "),
        };
        let arguments = format!("check --clients 1 --pass {PASSWORD} {seeds}");
        let check = ConsistencyCheck::start(&mut self.command(CLIENT, &arguments))?;
        eventually("holdfast check writes", || {
            let statistics = self.connect(0, PORT)?.query("INFO commandstats")?;
            ensure!(statistics.contains("cmdstat_incr"), "no INCR");
            Ok(())
        })?;
        Ok(check)
    }
}
