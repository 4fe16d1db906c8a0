//! A local cluster that can mix Holdfast, Redis and Valkey nodes.

use super::super::compare;
use super::super::servers::server;
use super::security::Security;
use crate::cluster_nodes;
use crate::lan::{Host, Lan};
use anyhow::{Context, Result, ensure};
use std::collections::BTreeMap;
use std::process::Command;
use std::sync::Arc;
use testkit::connection::Address;
use testkit::{Program, Server, eventually, lossless, ports, try_wait_until};

/// The nodes on host B, if the cluster has hosts: the first primary, and another shard's replica.
const ON_HOST_B: [usize; 2] = [0, 4];

/// What all nodes of a cluster have in common.
#[derive(Clone, Copy)]
pub(in super::super) struct Settings {
    /// `cluster-node-timeout`, in milliseconds.
    pub(super) node_timeout: u16,
    /// The nodes use TLS and ACL users.
    pub(super) tls: bool,
    /// The last three nodes are the witnesses.
    pub(super) lossless: bool,
}

impl Settings {
    pub(in super::super) const DEFAULT: Self =
        Settings { node_timeout: 3000, tls: false, lossless: false };
}

/// One node of it.
pub(in super::super) struct Node {
    pub(in super::super) server: Server,
    pub(in super::super) id: String,
}

/// Its nodes, in the order in which they were started.
pub(in super::super) struct Cluster {
    pub(in super::super) nodes: Vec<Node>,
    pub(super) settings: Settings,
    /// The port of the next node.
    next: u16,
    /// Without it, the nodes use the loopback address.
    pub(super) lan: Option<Arc<Lan>>,
    /// How many nodes began as primaries with slots.
    pub(super) shards: usize,
    /// Set if the nodes use TLS and ACL users.
    pub(super) security: Option<Security>,
}

impl Cluster {
    /// Starts primaries that share the slots, and then a replica for each of the first of them.
    pub(in super::super) fn start(
        settings: Settings,
        primaries: &[Program],
        replicas: &[Program],
        lan: Option<Arc<Lan>>,
    ) -> Result<Self> {
        let (shards, security) = (primaries.len(), settings.tls.then(Security::generate));
        // With room for a few more nodes.
        let next = ports::reserve_range((shards + replicas.len() + 6) as u16);
        let mut cluster = Self { nodes: Vec::new(), settings, next, lan, shards, security };
        for program in primaries.iter().chain(replicas) {
            cluster.add(*program)?;
        }
        let servers: Vec<&Server> = cluster.servers().collect();
        let converge = || eventually("all see the same cluster", || cluster.check_converged());
        testkit::cluster::form(&servers, shards)?;
        converge()?;
        for (replica, primary) in servers[shards..].iter().zip(&servers) {
            testkit::cluster::replicate(replica, primary)?;
        }
        converge()?;
        if settings.lossless {
            lossless::enable("mixed", shards, &servers, &[])?;
            // The tests move the slots and the primaries themselves.
            for server in &servers {
                server.query("CONFIG SET deployment-paused yes")?;
            }
        }
        cluster.settle()?;
        Ok(cluster)
    }

    /// Starts a node that has not joined the cluster, and returns its index.
    pub(super) fn add(&mut self, program: Program) -> Result<usize> {
        let options =
            server(program).port(self.next).cluster_node(self.settings.node_timeout.into());
        let mut options = options.args(&["--repl-ping-replica-period", "10"]);
        if let Some(security) = &self.security {
            options = security.apply(options);
        }
        let server = match &self.lan {
            None => options.try_start(),
            Some(lan) => {
                let host = if ON_HOST_B.contains(&self.nodes.len()) { Host::B } else { Host::A };
                let options = options.bind(lan.address(host).parse()?);
                lan.inside(host, || options.try_start())
            }
        }?;
        self.next += 1;
        let id = server.query("CLUSTER MYID")?;
        self.nodes.push(Node { server, id });
        Ok(self.nodes.len() - 1)
    }

    fn servers(&self) -> impl Iterator<Item = &Server> {
        self.nodes.iter().map(|node| &node.server)
    }

    /// Where a node listens.
    pub(in super::super) fn port(&self, node: usize) -> u16 {
        self.nodes[node].server.port
    }

    /// A node's address, for command lines.
    pub(super) fn address(&self, node: usize) -> String {
        self.nodes[node].server.address().0.to_string()
    }

    /// Where all of them listen.
    pub(super) fn addresses(&self) -> Vec<Address> {
        self.servers().map(Server::address).collect()
    }

    /// What a node answers.
    pub(in super::super) fn ask(&self, node: usize, line: &str) -> Result<String> {
        self.nodes[node].server.connect()?.ask(line)
    }

    /// Fails unless a node replies with OK.
    pub(super) fn must(&self, node: usize, line: &str) -> Result<()> {
        self.nodes[node].server.connect()?.expect_ok(&Vec::from_iter(line.split(' ')))
    }

    /// The cluster as a node sees it.
    pub(in super::super) fn view(&self, node: usize) -> Result<Vec<cluster_nodes::Node>> {
        cluster_nodes::read(&self.ask(node, "CLUSTER NODES")?)
    }

    /// The index of the node with this ID.
    pub(in super::super) fn index(&self, id: &str) -> Result<usize> {
        self.nodes.iter().position(|node| node.id == id).context("an unknown node")
    }

    /// Starts a node that was killed again, with the data it has.
    pub(in super::super) fn restart(&mut self, node: usize) -> Result<()> {
        self.nodes[node].server.try_restart()
    }

    /// Waits until a node is a primary.
    pub(in super::super) fn promoted(&self, node: usize) -> Result<()> {
        try_wait_until("it is a primary", || Ok(self.nodes[node].server.has_role("master")))
    }

    /// Promotes a replica by a manual failover.
    pub(super) fn fail_over(&self, replica: usize) -> Result<()> {
        self.must(replica, "CLUSTER FAILOVER")?;
        self.promoted(replica)?;
        self.settle()
    }

    /// Waits until all nodes agree on a complete topology, and every replica is in sync.
    pub(in super::super) fn settle(&self) -> Result<()> {
        eventually("all see the same cluster", || {
            self.check_converged()?;
            if self.settings.lossless { lossless::check_complete(self.servers()) } else { Ok(()) }
        })
    }

    fn check_converged(&self) -> Result<()> {
        let mut first = None;
        for index in 0..self.nodes.len() {
            let port = self.port(index);
            // The fields on which all nodes must agree: each node's primary and its slots.
            let mut seen = BTreeMap::new();
            for node in self.view(index)? {
                let is_usual = |flag| ["myself", "master", "slave", "nofailover"].contains(&flag);
                let is_well = node.flags.split(',').all(is_usual) && node.link == "connected";
                ensure!(is_well, "{port} says {node:?}");
                seen.insert(node.id, (node.primary, node.slots));
            }
            ensure!(seen.len() == self.nodes.len(), "{port} knows {} nodes", seen.len());
            ensure!(first.as_ref().is_none_or(|first| *first == seen), "{port} differs: {seen:?}");
            let info = self.ask(index, "INFO replication")?;
            ensure!(!info.contains("master_link_status:down"), "{port} has no link to its primary");
            if seen.values().any(|(_, slots)| !slots.is_empty()) {
                let info = self.ask(index, "CLUSTER INFO")?;
                ensure!(info.contains("cluster_state:ok"), "{port} does not serve");
            }
            first = Some(seen);
        }
        Ok(())
    }

    /// Whether every replica holds what its primary holds; nobody may write meanwhile.
    pub(super) fn compare(&self) -> Result<()> {
        let at = |id: &str| self.index(id).map(|node| self.nodes[node].server.address());
        let mut shards: BTreeMap<Address, Vec<Address>> = BTreeMap::new();
        for replica in self.view(0)?.iter().filter(|node| node.primary != "-") {
            shards.entry(at(&replica.primary)?).or_default().push(at(&replica.id)?);
        }
        for (primary, replicas) in shards {
            let keys = compare::settled(primary, &replicas)?;
            ensure!(keys > 0, "the primary at {primary:?} has no keys");
        }
        Ok(())
    }

    /// Runs `redis-cli --cluster`, which must succeed, and returns its output.
    pub(super) fn tool(&self, line: &str) -> Result<String> {
        testkit::checked_output(Command::new("redis-cli").arg("--cluster").args(line.split(' ')))
    }

    /// `redis-cli --cluster check` finds nothing, whichever node it asks.
    pub(super) fn check(&self) -> Result<()> {
        for node in 0..self.nodes.len() {
            let text = self.tool(&format!("check {}", self.address(node)))?;
            let clean = text.contains("[OK] All nodes agree about slots configuration.")
                && text.contains("[OK] All 16384 slots covered.")
                && !text.contains("[WARNING]")
                && !text.contains("[ERR]");
            ensure!(clean, "{text}");
        }
        Ok(())
    }
}
