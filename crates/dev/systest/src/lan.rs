//! Simulated hosts on a switch, built from network namespaces. Without permission to create
//! namespaces, the hosts are two addresses of the local machine.

use anyhow::{Context, Result, anyhow, bail};
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use std::fs::File;
use std::net::Ipv4Addr;
use std::os::fd::AsFd;
use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::thread;

/// A host on the network.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Host {
    A,
    B,
    C,
    D,
}

impl Host {
    fn name(self) -> &'static str {
        match self {
            Host::A => "a",
            Host::B => "b",
            Host::C => "c",
            Host::D => "d",
        }
    }
}

/// The network. Dropping it removes the namespaces; their processes must have exited.
pub(crate) struct Lan {
    /// The prefix of the namespace names; `None` if namespaces are unavailable.
    prefix: Option<String>,
    hosts: Vec<Host>,
}

/// How many this process has made.
static COUNT: AtomicUsize = AtomicUsize::new(0);

impl Lan {
    /// Two hosts, plugged in.
    pub(crate) fn new() -> Self {
        Lan::of(&[Host::A, Host::B]).unwrap_or_else(|error| {
            println!("  one host with two addresses, since: {error:#}");
            Lan { prefix: None, hosts: Vec::new() }
        })
    }

    /// These hosts, plugged in. Without namespaces there are none.
    pub(crate) fn of(hosts: &[Host]) -> Result<Self> {
        let (process, count) = (std::process::id(), COUNT.fetch_add(1, Relaxed));
        let lan = Lan { prefix: Some(format!("holdfast-{process}-{count}")), hosts: hosts.into() };
        lan.build()?;
        Ok(lan)
    }

    /// Whether the hosts can be unplugged.
    pub(crate) fn is_wired(&self) -> bool {
        self.prefix.is_some()
    }

    /// Runs a closure in a host's namespace, including its sockets and child processes. Without
    /// namespaces it runs on the local machine.
    pub(crate) fn inside<T: Send>(
        &self,
        host: Host,
        work: impl FnOnce() -> Result<T> + Send,
    ) -> Result<T> {
        let path = self.is_wired().then(|| format!("/run/netns/{}", self.namespace(host.name())));
        // Entering a namespace permanently affects the thread.
        let work = || {
            if let Some(path) = path {
                let space = File::open(&path).with_context(|| path)?;
                let kind = Some(LinkNameSpaceType::Network);
                move_into_link_name_space(space.as_fd(), kind)?;
            }
            work()
        };
        let worked = thread::scope(|scope| scope.spawn(work).join());
        worked.map_err(|_| anyhow!("a thread on host {} panicked", host.name()))?
    }

    fn namespace(&self, name: &str) -> String {
        format!("{}-{name}", self.prefix.as_deref().unwrap_or_default())
    }

    fn build(&self) -> Result<()> {
        let switch = self.namespace("switch");
        let netns = |name: &str| ip(&format!("netns add {name}"));
        netns(&switch)?;
        ip(&format!("-n {switch} link add name switch type bridge"))?;
        ip(&format!("-n {switch} link set switch up"))?;
        for host in self.hosts.iter().copied() {
            let (space, name) = (self.namespace(host.name()), host.name());
            netns(&space)?;
            let ends = format!("name {name} type veth peer name eth0 netns {space}");
            ip(&format!("-n {switch} link add {ends}"))?;
            ip(&format!("-n {switch} link set dev {name} master switch up"))?;
            ip(&format!("-n {space} addr add {}/24 dev eth0", self.address(host)))?;
            for link in ["lo", "eth0"] {
                ip(&format!("-n {space} link set {link} up"))?;
            }
        }
        Ok(())
    }

    /// Where a host is.
    pub(crate) fn address(&self, host: Host) -> &'static str {
        match (self.is_wired(), host) {
            (true, Host::A) => "10.0.0.1",
            (true, Host::B) => "10.0.0.2",
            (true, Host::C) => "10.0.0.3",
            (true, Host::D) => "10.0.0.4",
            (false, Host::A) => "127.0.0.1",
            (false, _) => "127.0.0.2",
        }
    }

    /// The prefix that runs a shell command on a host.
    pub(crate) fn at(&self, host: Host) -> String {
        match self.is_wired() {
            true => format!("ip netns exec {} ", self.namespace(host.name())),
            false => String::new(),
        }
    }

    /// A program that runs on a host.
    pub(crate) fn command(&self, host: Host, program: &Command) -> Command {
        let mut command = Command::new(program.get_program());
        if self.is_wired() {
            command = Command::new("ip");
            command.args(["netns", "exec", &self.namespace(host.name())]);
            command.arg(program.get_program());
        }
        command.args(program.get_args());
        command
    }

    /// Disconnects a host from the switch, so that its packets are silently dropped.
    pub(crate) fn unplug(&self, host: Host) -> Result<()> {
        self.port(host, "nomaster")
    }

    /// Reconnects a host.
    pub(crate) fn plug(&self, host: Host) -> Result<()> {
        self.port(host, "master switch")
    }

    /// Gives a host another address in 10.0.0.0/24. [`Lan::address`] then no longer applies to it.
    pub(crate) fn readdress(&self, host: Host, address: Ipv4Addr) -> Result<()> {
        let space = self.namespace(host.name());
        ip(&format!("-n {space} addr flush dev eth0"))?;
        // As a container network does, so that no neighbour keeps the address's previous owner.
        for other in &self.hosts {
            ip(&format!("-n {} neigh flush to {address}", self.namespace(other.name())))?;
        }
        ip(&format!("-n {space} addr add {address}/24 dev eth0"))
    }

    /// Partitions two hosts, by sending their packets to a nonexistent MAC address.
    pub(crate) fn part(&self, hosts: [Host; 2]) -> Result<()> {
        self.neighbours(hosts, "replace", " lladdr 02:00:00:00:00:99 nud permanent")
    }

    /// Heals the partition.
    pub(crate) fn join(&self, hosts: [Host; 2]) -> Result<()> {
        self.neighbours(hosts, "del", "")
    }

    fn neighbours(&self, [one, two]: [Host; 2], verb: &str, more: &str) -> Result<()> {
        for (host, other) in [(one, two), (two, one)] {
            let (space, other) = (self.namespace(host.name()), self.address(other));
            ip(&format!("-n {space} neigh {verb} {other} dev eth0{more}"))?;
        }
        Ok(())
    }

    fn port(&self, host: Host, how: &str) -> Result<()> {
        match self.is_wired() {
            true => {
                ip(&format!("-n {} link set dev {} {how}", self.namespace("switch"), host.name()))
            }
            false => Ok(()),
        }
    }
}

impl Drop for Lan {
    fn drop(&mut self) {
        if self.is_wired() {
            for name in self.hosts.iter().map(|host| host.name()).chain(["switch"]) {
                // It may never have been made.
                let _ = ip(&format!("netns del {}", self.namespace(name)));
            }
        }
    }
}

fn ip(line: &str) -> Result<()> {
    let output = Command::new("ip").args(line.split(' ')).output().context("starting ip")?;
    if !output.status.success() {
        bail!("ip {line}: {}", String::from_utf8_lossy(&output.stderr).trim());
    }
    Ok(())
}
