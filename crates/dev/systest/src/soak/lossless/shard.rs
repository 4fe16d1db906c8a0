//! The processes of one topology on their hosts.

use crate::lan::{Host, Lan};
use anyhow::{Result, ensure};
use std::fs;
use std::time::Duration;
use testkit::connection::{Address, check_field};
use testkit::sentinel::{self, NAME};
use testkit::{
    Program, Server, ServerOptions, cluster, eventually, lossless, ports, replication,
    try_wait_until,
};

/// Server `n` of the tested shard runs on host `n`.
pub(super) const HOSTS: [Host; 4] = [Host::A, Host::B, Host::C, Host::D];
/// The host of the test itself, which no fault isolates.
const TEST_HOST: Host = Host::D;
/// The password of all servers and Sentinels.
pub(super) const PASSWORD: &str = "secret";
/// The prefix of all keys. It hashes to slot 3300, which the tested shard of a cluster owns.
pub(super) const HASH_TAG: &str = "{b}";
/// The lease, `cluster-node-timeout` and `down-after-milliseconds`, for [`Timing::Short`].
const TIMEOUT_MS: u32 = 1000;
/// On every Sentinel, or else every server. It is below the ports that are reserved for them.
const PROXY_PORT: u16 = 1000;
/// Longer than any command of the tests takes.
const REPLY_TIMEOUT: Duration = Duration::from_secs(15);

/// How a shard is deployed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Topology {
    /// Three servers, each with a proxy port.
    ReplicaSet,
    /// Two servers, and two more shards on the other two hosts.
    Cluster,
    /// Three servers, and three Sentinels that monitor them.
    Sentinel,
    /// The same with two servers, and a third one that is only a witness.
    SentinelPair,
}

impl Topology {
    /// Those that also fail over without lossless mode, and so have a control.
    pub(super) const WITH_CONTROL: [Self; 3] = [Self::Cluster, Self::Sentinel, Self::SentinelPair];

    /// The number of servers in the tested shard.
    pub(super) fn copies(self) -> usize {
        match self {
            Self::Cluster | Self::SentinelPair => 2,
            Self::ReplicaSet | Self::Sentinel => 3,
        }
    }

    fn has_sentinels(self) -> bool {
        matches!(self, Self::Sentinel | Self::SentinelPair)
    }
}

/// How soon a silent primary is replaced.
#[derive(Clone, Copy)]
pub(super) enum Timing {
    /// The cluster or the Sentinels time out at about the same time as the lease.
    Short,
    /// They have their default timeouts, so only the lease matters.
    Default { lease_ms: u32 },
}

/// A topology and its settings.
#[derive(Clone, Copy)]
pub(super) struct Layout {
    pub(super) topology: Topology,
    pub(super) timing: Timing,
    pub(super) lossless: bool,
    pub(super) tls: bool,
}

impl Layout {
    /// The name in tables and in `--only`.
    pub(super) fn name(self) -> String {
        let topology = match self.topology {
            Topology::ReplicaSet => "replica set",
            Topology::Cluster => "cluster",
            Topology::Sentinel => "sentinel",
            Topology::SentinelPair => "sentinel pair",
        };
        if self.lossless { topology.into() } else { format!("control, {topology}") }
    }
}

/// The shard that gets the faults, and the processes around it. Dropping it ends them all.
pub(super) struct TestedShard<'a> {
    pub(super) lan: &'a Lan,
    pub(super) layout: Layout,
    /// The tested shard.
    pub(super) servers: Vec<Server>,
    /// The Sentinels, or the primaries and then the replicas of the other shards.
    others: Vec<Server>,
    /// The third witness of a pair.
    witnesses: Vec<Server>,
    /// The first of the reserved ports.
    first_port: u16,
}

impl TestedShard<'_> {
    /// Sets up a layout, and runs `work` on [`TEST_HOST`]. Prints diagnostics after a failure.
    pub(super) fn run<T: Send>(
        layout: Layout,
        work: impl FnOnce(&mut TestedShard<'_>) -> Result<T> + Send,
    ) -> Result<T> {
        // Ports can only be reserved outside the namespaces.
        let (lan, first_port) = (&Lan::of(&HOSTS)?, ports::reserve_range(6));
        let mut shard = TestedShard {
            lan,
            layout,
            servers: Vec::new(),
            others: Vec::new(),
            witnesses: Vec::new(),
            first_port,
        };
        lan.inside(TEST_HOST, || {
            let result = shard.form().and_then(|()| work(&mut shard));
            result.inspect_err(|_| println!("{}", shard.diagnostics()))
        })
    }

    /// Every directive is in the file, since arguments would override what CONFIG REWRITE saves.
    fn server_options(&self) -> ServerOptions {
        let mut config = format!(
            "requirepass {PASSWORD}\nmasterauth {PASSWORD}\nsave \"\"\nrepl-diskless-sync-delay 0\n"
        );
        config += "shutdown-on-sigterm failover\nenable-debug-command yes\n";
        if matches!(self.layout.timing, Timing::Short) {
            config += &format!("cluster-node-timeout {TIMEOUT_MS}\n");
        }
        if self.layout.topology == Topology::Cluster {
            config += &format!("cluster-enabled yes\ncluster-proxy-port {PROXY_PORT}\n");
        }
        ServerOptions::new(Program::Holdfast).config(&config)
    }

    /// Only the first node of a host can have the proxy port.
    fn other_node_options(&self) -> ServerOptions {
        let arguments: &[&str] = if self.others.len() < 2 { &[] } else { &["--proxy-port", "0"] };
        self.server_options().args(arguments)
    }

    fn spawn(&self, host: Host, options: ServerOptions) -> Result<Server> {
        let port = self.first_port + self.processes().count() as u16;
        let options = options.port(port).bind(self.lan.address(host).parse()?);
        let options = options.client_password(PASSWORD).reply_timeout(REPLY_TIMEOUT);
        let options = if self.layout.tls { options.tls() } else { options };
        self.lan.inside(host, || options.try_start())
    }

    /// Starts all processes, connects them to each other, and enables the mode.
    fn form(&mut self) -> Result<()> {
        for host in &HOSTS[..self.layout.topology.copies()] {
            self.servers.push(self.spawn(*host, self.server_options())?);
        }
        if self.layout.topology == Topology::Cluster {
            self.form_cluster()?;
        } else {
            // A Sentinel asks for a primary's replicas only every ten seconds.
            replication::form(&self.servers)?;
        }
        if self.layout.topology.has_sentinels() {
            self.start_sentinels()?;
        }
        if self.layout.lossless {
            self.enable_lossless()?;
            self.set_lease()?;
        }
        if self.layout.topology == Topology::ReplicaSet {
            for server in &self.servers {
                server.query(&format!("CONFIG SET proxy-port {PROXY_PORT}"))?;
                server.query("CONFIG REWRITE")?;
            }
        }
        self.settle().map(drop)
    }

    fn form_cluster(&mut self) -> Result<()> {
        for host in [Host::C, Host::D, Host::D, Host::C] {
            self.others.push(self.spawn(host, self.other_node_options())?);
        }
        let primaries = [&self.servers[0], &self.others[0], &self.others[1]];
        let replicas = [&self.servers[1], &self.others[2], &self.others[3]];
        cluster::form(&[primaries, replicas].concat(), 3)?;
        for (replica, primary) in replicas.into_iter().zip(primaries) {
            cluster::replicate(replica, primary)?;
        }
        eventually("the cluster has formed", || {
            self.check_cluster(replication::primary(&self.servers)?)
        })
    }

    fn start_sentinels(&mut self) -> Result<()> {
        let Address(primary) = self.servers[0].address();
        let (ip, port) = (primary.ip(), primary.port());
        let mut config = format!(
            "requirepass {PASSWORD}\n\
             sentinel monitor {NAME} {ip} {port} 2\n\
             sentinel auth-pass {NAME} {PASSWORD}\n\
             sentinel proxy-port {NAME} {PROXY_PORT}\n"
        );
        if matches!(self.layout.timing, Timing::Short) {
            config += &format!("sentinel down-after-milliseconds {NAME} {TIMEOUT_MS}\n");
            config += &format!("sentinel failover-timeout {NAME} 3000");
        }
        for host in &HOSTS[..3] {
            let options = ServerOptions::new(Program::Holdfast).sentinel(&config);
            self.others.push(self.spawn(*host, options)?);
        }
        Ok(())
    }

    fn enable_lossless(&mut self) -> Result<()> {
        if self.layout.topology == Topology::Cluster {
            return lossless::enable(NAME, 3, &Vec::from_iter(self.processes()), &[]);
        } else if self.layout.topology == Topology::SentinelPair {
            self.witnesses.push(self.spawn(Host::C, self.server_options())?);
        }
        lossless::enable(NAME, 1, &Vec::from_iter(&self.servers), &Vec::from_iter(&self.witnesses))
    }

    /// Replaces the longest lease, with which [`lossless::enable`] forms a deployment.
    fn set_lease(&self) -> Result<()> {
        let lease_ms = match self.layout.timing {
            Timing::Short => TIMEOUT_MS,
            Timing::Default { lease_ms } => lease_ms,
        };
        let nodes = if self.layout.topology.has_sentinels() { &[][..] } else { &self.others };
        for server in self.servers.iter().chain(nodes).chain(&self.witnesses) {
            server.query(&format!("CONFIG SET lossless-lease {lease_ms}"))?;
            server.query("CONFIG REWRITE")?;
        }
        // A shorter renewal does not end the lease that the witnesses have already granted.
        let witness = &self.servers[0];
        let shard = witness.connect()?.info("lossless_shard")?;
        eventually("the longer lease has ended", || {
            let reply = witness.connect()?.show(&format!("REPLCONF WITNESS {shard} get"))?;
            let micros_left: u32 = reply.split(' ').nth(3).unwrap_or_default().parse()?;
            ensure!(micros_left <= lease_ms * 1000, "the witness replies {reply}");
            Ok(())
        })
    }

    /// A proxy port that is not on the host of this server.
    pub(super) fn proxy_port(&self, avoided: usize) -> Address {
        let proxies = match self.layout.topology {
            Topology::ReplicaSet => &self.servers[..],
            Topology::Cluster => &self.others[..2],
            Topology::Sentinel | Topology::SentinelPair => &self.others[..],
        };
        let Address(at) = proxies[(avoided + 1) % proxies.len()].address();
        Address((at.ip(), PROXY_PORT).into())
    }

    /// The primary of a cluster's last shard.
    pub(super) fn other_shard(&self) -> Option<Address> {
        (self.layout.topology == Topology::Cluster).then(|| self.others[1].address())
    }

    fn processes(&self) -> impl Iterator<Item = &Server> {
        self.servers.iter().chain(&self.others).chain(&self.witnesses)
    }

    /// Waits until the deployment is complete and agrees on its primary, and returns its index.
    pub(super) fn settle(&self) -> Result<usize> {
        eventually("the deployment recovers", || {
            let primary = replication::primary(&self.servers)?;
            if self.layout.lossless {
                lossless::check_complete(&self.servers)?;
            }
            match self.layout.topology {
                Topology::ReplicaSet => {}
                Topology::Cluster => self.check_cluster(primary)?,
                Topology::Sentinel | Topology::SentinelPair => {
                    let replicas = self.servers.len() - 1;
                    sentinel::check_agreement(&self.others, &self.servers[primary], replicas)?;
                }
            }
            Ok(primary)
        })
    }

    fn check_cluster(&self, primary: usize) -> Result<()> {
        let address = format!(" {}@", self.servers[primary].address().0);
        for node in self.processes() {
            check_field(&node.query("CLUSTER INFO")?, "cluster_state", "ok")?;
            let nodes = node.query("CLUSTER NODES")?;
            let is_complete = nodes.lines().count() == self.processes().count()
                && 2 * nodes.matches("slave").count() == self.processes().count()
                && nodes.lines().any(|line| line.contains(&address) && line.contains("master"))
                && !["fail", "handshake", "disconnected"].iter().any(|word| nodes.contains(word));
            ensure!(is_complete, "port {} reports:\n{nodes}", node.port);
        }
        Ok(())
    }

    /// Waits until another server is a primary, without contacting the old one.
    pub(super) fn wait_for_successor(&self, old: usize) -> Result<()> {
        try_wait_until("a replica is promoted", || {
            let mut replicas = (0..self.servers.len()).filter(|index| *index != old);
            Ok(replicas.any(|index| self.servers[index].has_role("master")))
        })
    }

    /// Deletes a stopped server's data and state files, except for its cluster membership.
    pub(super) fn delete_files(&self, index: usize) -> Result<()> {
        let dir = &self.servers[index].dir;
        for name in dir.file_names().iter().filter(|name| *name != "nodes.conf") {
            let path = dir.file(name);
            if path.is_dir() {
                fs::remove_dir_all(&path)?;
            } else {
                fs::remove_file(&path)?;
            }
        }
        Ok(())
    }

    /// Starts a killed server.
    pub(super) fn restart(&mut self, index: usize) -> Result<()> {
        let server = &mut self.servers[index];
        self.lan.inside(HOSTS[index], || server.try_restart())
    }

    /// Cuts the power of a server's host, runs `meanwhile`, and starts the host's processes again.
    pub(super) fn power_cycle(
        &mut self,
        index: usize,
        meanwhile: impl FnOnce(&Self) -> Result<()>,
    ) -> Result<()> {
        let (lan, host) = (self.lan, HOSTS[index]);
        let is_on_host =
            |server: &&mut Server| server.address().0.ip().to_string() == lan.address(host);
        lan.unplug(host)?;
        let all = self.servers.iter_mut().chain(&mut self.others);
        for server in all.filter(is_on_host) {
            server.process.kill();
        }
        let result = meanwhile(self);
        lan.plug(host).and(result)?;
        let all = self.servers.iter_mut().chain(&mut self.others);
        all.filter(is_on_host).try_for_each(|server| lan.inside(host, || server.try_restart()))
    }

    /// The replication state and the end of the log of every process.
    pub(super) fn diagnostics(&self) -> String {
        let describe = |server: &Server| {
            let info = server.query("INFO replication").unwrap_or_else(|error| error.to_string());
            let (name, log) = (self.layout.name(), server.process.log_tail());
            format!("--- {name}, {}\n{info}\n{log}", server.address().0)
        };
        self.processes().map(describe).collect::<Vec<_>>().join("\n")
    }
}
