//! A cluster of six servers on two hosts, as the first tutorial makes it: each host has three, and
//! host A two of the three primaries.

use super::sandbox::{Sandbox, until};
use crate::cluster_nodes::{self, Node};
use crate::lan::{Host, Lan};
use anyhow::{Context, Result, ensure};
use std::time::Duration;
use testkit::Program;

pub(crate) const PORTS: std::ops::Range<u16> = 6379..6385;
pub(crate) const NODE_TIMEOUT: Duration = Duration::from_secs(5);
/// A key of each shard.
pub(crate) const EACH: [&str; 3] = ["hello", "c", "foo"];

/// Where a server is.
pub(crate) fn host(port: u16) -> Host {
    if port < 6382 { Host::A } else { Host::B }
}

/// The servers of a host.
pub(crate) fn at(hosts: Host) -> impl Iterator<Item = u16> {
    PORTS.filter(move |port| host(*port) == hosts)
}

/// See the module's documentation.
pub(crate) struct TwoHosts<'s> {
    pub(crate) sandbox: &'s mut Sandbox,
    pub(crate) lan: Lan,
}

impl<'s> TwoHosts<'s> {
    /// With a cluster that serves.
    pub(crate) fn new(sandbox: &'s mut Sandbox) -> Result<Self> {
        let mut hosts = TwoHosts { lan: Lan::new(), sandbox };
        PORTS.into_iter().try_for_each(|port| hosts.start(port))?;
        let nodes = PORTS.map(|port| hosts.address(port)).collect::<Vec<_>>().join(" ");
        let (code, said) = hosts.tool(&format!("create --replicas 1 --yes {nodes}"))?;
        ensure!(code == 0, "rc {code}: {said}");
        hosts.whole()?;
        Ok(hosts)
    }

    /// Starts a server, and waits until it answers.
    pub(crate) fn start(&mut self, port: u16) -> Result<()> {
        let timeout = NODE_TIMEOUT.as_millis().to_string();
        let mut program = self.sandbox.program(self.sandbox.side, "redis-server");
        program.args(["--port", &port.to_string(), "--protected-mode", "no"]);
        program.args(["--cluster-enabled", "yes", "--cluster-node-timeout", &timeout]);
        if self.sandbox.side == Program::Redis {
            // Its tool cannot compare values otherwise.
            program.args(["--enable-debug-command", "yes"]);
        }
        if !self.lan.is_wired() {
            program.args(["--cluster-announce-ip", self.lan.address(host(port))]);
        }
        let command = self.lan.command(host(port), &program);
        self.sandbox.launch(port, command)?;
        until("the server answers", || Ok(self.query(port, "cluster myid")?.len() == 40))
    }

    /// How a server is named to tools.
    pub(crate) fn address(&self, port: u16) -> String {
        format!("{}:{port}", self.lan.address(host(port)))
    }

    /// Runs redis-trib.rb on host A, and returns its exit status and output.
    pub(crate) fn tool(&self, line: &str) -> Result<(i32, String)> {
        self.sandbox.sh(&format!("{}{}", self.lan.at(Host::A), self.sandbox.trib(line)))
    }

    /// `redis-cli` with a server, typed on its own host.
    pub(crate) fn cli(&self, port: u16) -> String {
        let host = host(port);
        format!("{}redis-cli -h {} -p {port}", self.lan.at(host), self.lan.address(host))
    }

    /// What redis-cli prints for a line, its last newline left out.
    pub(crate) fn query(&self, port: u16, line: &str) -> Result<String> {
        let (_, said) = self.sandbox.sh(&format!("{} {line}", self.cli(port)))?;
        Ok(said.replace('\r', "").trim_end().to_string())
    }

    /// The cluster as a node sees it.
    pub(crate) fn nodes(&self, port: u16) -> Result<Vec<Node>> {
        cluster_nodes::read(&self.query(port, "cluster nodes")?)
    }

    /// Whether a node says that the cluster serves.
    pub(crate) fn is_ok(&self, port: u16) -> Result<bool> {
        Ok(self.query(port, "cluster info")?.contains("cluster_state:ok"))
    }

    /// Waits until all six are there, know each other, and replicas follow.
    pub(crate) fn whole(&self) -> Result<()> {
        for port in PORTS {
            until(&format!("{port} sees a whole cluster"), || {
                let nodes = self.nodes(port)?;
                let well = |node: &Node| {
                    let roles = ["master", "slave", "myself,master", "myself,slave"];
                    roles.contains(&node.flags.as_str()) && node.link == "connected"
                };
                let replicas = nodes.iter().filter(|node| node.primary != "-").count();
                let whole = nodes.len() == 6 && replicas == 3 && nodes.iter().all(well);
                let said = self.query(port, "info replication")?;
                Ok(whole && self.is_ok(port)? && !said.contains("master_link_status:down"))
            })?;
        }
        Ok(())
    }

    /// Waits until the replica of each shard has all that its primary has.
    pub(crate) fn replicated(&self) -> Result<()> {
        for key in EACH {
            let port = self.owner(6379, key)?.port;
            until("its replica has it all", || Ok(self.query(port, "wait 1 1000")? == "1"))?;
        }
        Ok(())
    }

    /// The owner of a key's slot, as a node sees it.
    pub(crate) fn owner(&self, at: u16, key: &str) -> Result<Node> {
        let slot = usize::from(wire::slot::slot(key.as_bytes()));
        let nodes = self.nodes(at)?.into_iter();
        let mut owners = nodes.filter(|node| node.has(slot));
        owners.next().with_context(|| format!("{at} sees nobody who has slot {slot}"))
    }

    /// The primary that has a key's slot, and the one that follows it.
    pub(crate) fn pair(&self, key: &str) -> Result<(u16, u16)> {
        let primary = self.owner(6379, key)?;
        let nodes = self.nodes(6379)?;
        let replica = nodes.iter().find(|node| node.primary == primary.id);
        Ok((primary.port, replica.context("it has no replica")?.port))
    }

    /// All save.
    pub(crate) fn save(&self) -> Result<()> {
        for port in PORTS {
            let said = self.query(port, "save")?;
            ensure!(said == "OK", "{port} does not save: {said}");
        }
        Ok(())
    }

    /// Partitions the two hosts for this time.
    pub(crate) fn cut(&self, time: Duration) -> Result<()> {
        if self.lan.is_wired() {
            self.lan.unplug(Host::B)?;
            // The cut itself.
            std::thread::sleep(time);
            return self.lan.plug(Host::B);
        }
        let pid = |port| Ok(self.sandbox.pid(port)?.to_string());
        let pids = at(Host::B).map(pid).collect::<Result<Vec<_>>>()?.join(" ");
        let seconds = time.as_secs_f64();
        self.sandbox.sh(&format!("kill -STOP {pids}; sleep {seconds}; kill -CONT {pids}"))?;
        Ok(())
    }
}
