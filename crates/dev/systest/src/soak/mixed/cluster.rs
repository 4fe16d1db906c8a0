//! A local cluster that can mix Holdfast, Redis and Valkey nodes.

use super::super::compare;
use super::super::servers::FullSync;
use super::security::Security;
use crate::cluster_nodes;
use crate::lan::{Host, Lan};
use anyhow::{Context, Result, ensure};
use std::collections::BTreeMap;
use std::process::{Command, Stdio};
use std::sync::Arc;
use testkit::connection::Address;
use testkit::{Program, Server, eventually, lossless, ports, try_until};

/// `cluster-node-timeout` of mixed clusters, in milliseconds.
pub(super) const NODE_TIMEOUT: u16 = 3000;

/// One node of it.
pub(in super::super) struct Node {
    pub(in super::super) server: Server,
    pub(in super::super) id: String,
}

/// Where nodes are.
pub(super) enum Hosts {
    /// On this one.
    This,
    /// On two, in the order in which they are started; who asks them is on host A.
    Lan(Arc<Lan>, Vec<Host>),
}

/// Its nodes, in the order in which they were started.
pub(in super::super) struct Cluster {
    sync: FullSync,
    pub(in super::super) nodes: Vec<Node>,
    /// The port of the next node.
    next: u16,
    /// `cluster-node-timeout` of all nodes, in milliseconds.
    timeout: u16,
    /// Where the nodes are.
    hosts: Hosts,
    /// How many nodes began as primaries with slots.
    pub(super) shards: usize,
    /// Set if the nodes use TLS and ACL users.
    pub(super) security: Option<Arc<Security>>,
    is_lossless: bool,
}

impl Cluster {
    /// Primaries that share the slots, then replicas, each with the index of its primary.
    pub(super) fn start(
        sync: FullSync,
        primaries: &[Program],
        replicas: &[(Program, usize)],
    ) -> Result<Self> {
        Self::start_on(sync, NODE_TIMEOUT, primaries, replicas, Hosts::This, false)
    }

    /// Three Holdfast primaries, each with a replica.
    pub(super) fn of_holdfast(timeout: u16) -> Result<Self> {
        let replicas = [0, 1, 2].map(|primary| (Program::Holdfast, primary));
        let primaries = [Program::Holdfast; 3];
        Self::start_on(FullSync::Diskless, timeout, &primaries, &replicas, Hosts::This, false)
    }

    /// Like [`Cluster::start`], with this node timeout, on these hosts, and optionally with TLS and
    /// ACL users.
    pub(super) fn start_on(
        sync: FullSync,
        timeout: u16,
        primaries: &[Program],
        replicas: &[(Program, usize)],
        hosts: Hosts,
        tls: bool,
    ) -> Result<Self> {
        let nodes = primaries.len() + replicas.len();
        let mut cluster = Self::empty(sync, timeout, primaries.len(), nodes, hosts)?;
        cluster.security = tls.then(Security::generate);
        let programs = primaries.iter().chain(replicas.iter().map(|(program, _)| program));
        for program in programs {
            cluster.add(*program)?;
        }
        let servers: Vec<&Server> = cluster.servers().collect();
        testkit::cluster::form(&servers, primaries.len())?;
        cluster.settle()?;
        for (replica, (_, primary)) in servers[primaries.len()..].iter().zip(replicas) {
            testkit::cluster::replicate(replica, servers[*primary])?;
        }
        cluster.settle()?;
        Ok(cluster)
    }

    /// Three primaries, each with a replica, as `redis-cli --cluster create` makes them.
    pub(in super::super) fn create(program: Program) -> Result<Self> {
        let mut cluster = Self::empty(FullSync::Diskless, NODE_TIMEOUT, 3, 6, Hosts::This)?;
        for _ in 0..6 {
            cluster.add(program)?;
        }
        let others = (1..6).map(|node| format!("127.0.0.1:{}", cluster.port(node)));
        let options = ["--cluster-replicas", "1", "--cluster-yes"].map(String::from);
        let words: Vec<String> = others.chain(options).collect();
        let words: Vec<&str> = words.iter().map(String::as_str).collect();
        cluster.tool(0, "create", &words)?;
        cluster.settle()?;
        Ok(cluster)
    }

    /// One that will have so many nodes, with room for a few more.
    fn empty(
        sync: FullSync,
        timeout: u16,
        shards: usize,
        nodes: usize,
        hosts: Hosts,
    ) -> Result<Self> {
        let next = ports::reserve_range(nodes as u16 + 6);
        let nodes = Vec::new();
        Ok(Self { sync, nodes, next, timeout, hosts, shards, security: None, is_lossless: false })
    }

    /// Enables lossless mode on every shard, with the last three nodes as witnesses.
    pub(super) fn enable_lossless(&mut self) -> Result<()> {
        for primary in self.servers().take(self.shards) {
            lossless::enable(primary, self.servers().skip(self.nodes.len() - 3))?;
        }
        self.is_lossless = true;
        self.settle()
    }

    /// Starts a node that has not joined the cluster, and returns its index.
    pub(super) fn add(&mut self, program: Program) -> Result<usize> {
        let options = self.sync.server(program).port(self.next).cluster_node(self.timeout.into());
        let mut options = options.args(&["--repl-ping-replica-period", "10"]);
        if let Some(security) = &self.security {
            options = security.apply(options);
        }
        let server = match &self.hosts {
            Hosts::This => options.try_start(),
            Hosts::Lan(lan, places) => {
                let host = places.get(self.nodes.len()).copied().unwrap_or(Host::A);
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

    /// Where all of them listen.
    pub(super) fn addresses(&self) -> Vec<Address> {
        self.servers().map(Server::address).collect()
    }

    /// What a node answers.
    pub(in super::super) fn ask(&self, node: usize, line: &str) -> Result<String> {
        self.nodes[node].server.connect()?.ask(line)
    }

    /// What a node must answer with OK.
    pub(super) fn must(&self, node: usize, line: &str) -> Result<()> {
        let reply = self.ask(node, line)?;
        ensure!(reply == "OK", "{line}: {reply}");
        Ok(())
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

    /// `master` or `slave`.
    pub(super) fn role(&self, node: usize) -> Result<String> {
        self.nodes[node].server.connect()?.info("role")
    }

    /// Waits until a node is a primary.
    pub(in super::super) fn promoted(&self, node: usize) -> Result<()> {
        try_until("it is a primary", || Ok((self.role(node)? == "master").then_some(())))
    }

    /// Waits until all nodes agree on a complete topology, and every replica is in sync.
    pub(in super::super) fn settle(&self) -> Result<()> {
        eventually("all see the same cluster", || self.check_converged())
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
        if self.is_lossless {
            lossless::check_complete(self.servers())?;
        }
        Ok(())
    }

    /// Waits until every replica receives the replication stream, which Redis starts up to a second
    /// after the snapshot is loaded.
    pub(super) fn streaming(&self) -> Result<()> {
        for node in 0..self.nodes.len() {
            let mut connection = self.nodes[node].server.connect()?;
            if connection.info("role")? == "master" {
                continue;
            }
            let field = "slave_repl_offset";
            let before = connection.info(field)?;
            try_until("it is fed", || Ok((connection.info(field)? != before).then_some(())))?;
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

    /// `redis-cli --cluster` with a node; what it prints. It must succeed.
    pub(super) fn tool(&self, node: usize, verb: &str, words: &[&str]) -> Result<String> {
        let at = format!("127.0.0.1:{}", self.port(node));
        let mut command = Command::new("redis-cli");
        command.args(["--cluster", verb]);
        // The first words of add-node come before the cluster's own address.
        let (before, after) =
            if verb == "add-node" { words.split_at(1) } else { (&words[..0], words) };
        command.args(before).arg(at).args(after).stdin(Stdio::null());
        let output = command.output().context("redis-cli")?;
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        ensure!(output.status.success(), "redis-cli --cluster {verb}: {text}");
        Ok(text)
    }

    /// `redis-cli --cluster check` finds nothing, whichever node it asks.
    pub(super) fn check(&self) -> Result<()> {
        for node in 0..self.nodes.len() {
            let text = self.tool(node, "check", &[])?;
            let clean = text.contains("[OK] All nodes agree about slots configuration.")
                && text.contains("[OK] All 16384 slots covered.")
                && !text.contains("[WARNING]")
                && !text.contains("[ERR]");
            ensure!(clean, "{text}");
        }
        Ok(())
    }
}
