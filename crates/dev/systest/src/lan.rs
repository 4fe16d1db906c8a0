//! Simulated hosts on a switch, built from network namespaces.

use anyhow::{Context, Result, anyhow};
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use std::fs::File;
use std::net::Ipv4Addr;
use std::os::fd::AsFd;
use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::thread;
use testkit::{Script, run_checked};

const BAD_LINK: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/src/lan/bad_link.py");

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
        ["a", "b", "c", "d"][self as usize]
    }
}

/// The network. Dropping it removes the namespaces; their processes must have exited.
pub(crate) struct Lan {
    /// The prefix of the namespace names.
    prefix: String,
    hosts: Vec<Host>,
}

/// How many this process has made.
static COUNT: AtomicUsize = AtomicUsize::new(0);

impl Lan {
    /// These hosts, plugged in.
    pub(crate) fn of(hosts: &[Host]) -> Result<Self> {
        let (process, count) = (std::process::id(), COUNT.fetch_add(1, Relaxed));
        let lan = Lan { prefix: format!("holdfast-{process}-{count}"), hosts: hosts.into() };
        lan.build().context("creating network namespaces")?;
        Ok(lan)
    }

    /// Runs a closure in a host's namespace, including its sockets and child processes.
    pub(crate) fn inside<T: Send>(
        &self,
        host: Host,
        work: impl FnOnce() -> Result<T> + Send,
    ) -> Result<T> {
        let path = format!("/run/netns/{}", self.namespace(host.name()));
        // Entering a namespace permanently affects the thread.
        let work = || {
            let space = File::open(&path).context(path)?;
            move_into_link_name_space(space.as_fd(), Some(LinkNameSpaceType::Network))?;
            work()
        };
        let worked = thread::scope(|scope| scope.spawn(work).join());
        worked.map_err(|_| anyhow!("a thread on host {} panicked", host.name()))?
    }

    fn namespace(&self, name: &str) -> String {
        format!("{}-{name}", self.prefix)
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
        ["10.0.0.1", "10.0.0.2", "10.0.0.3", "10.0.0.4"][host as usize]
    }

    /// A program that runs on a host.
    pub(crate) fn command(&self, host: Host, program: &Command) -> Command {
        let mut command = Command::new("ip");
        command.args(["netns", "exec", &self.namespace(host.name())]);
        command.arg(program.get_program()).args(program.get_args());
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

    /// Makes a host's link lose this percentage of the packets and delay the others, in each
    /// direction, until the result is dropped. The host is then unplugged. A relay does this,
    /// because not every kernel has netem.
    pub(crate) fn degrade(&self, host: Host, loss: u32, delay_ms: u32) -> Result<Script> {
        let (switch, name) = (self.namespace("switch"), host.name());
        ip(&format!("-n {switch} link add name {name}-port type veth peer name {name}-relay"))?;
        ip(&format!("-n {switch} link set dev {name}-relay up"))?;
        ip(&format!("-n {switch} link set dev {name}-port up"))?;
        let mut command = Command::new("ip");
        command.args(["netns", "exec", &switch, "python3", BAD_LINK, name]);
        command.args([format!("{name}-relay"), loss.to_string(), delay_ms.to_string()]);
        let relay = Script::start(&mut command)?;
        relay.line("ready")?;
        self.unplug(host)?;
        ip(&format!("-n {switch} link set dev {name}-port master switch"))?;
        Ok(relay)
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
        ip(&format!("-n {} link set dev {} {how}", self.namespace("switch"), host.name()))
    }
}

impl Drop for Lan {
    fn drop(&mut self) {
        for name in self.hosts.iter().map(|host| host.name()).chain(["switch"]) {
            // It may never have been made.
            let _ = ip(&format!("netns del {}", self.namespace(name)));
        }
    }
}

fn ip(line: &str) -> Result<()> {
    run_checked(Command::new("ip").args(line.split(' ')))
}
