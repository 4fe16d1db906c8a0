//! Cluster nodes, and the tools that manage them.

use super::connection::field;
use super::dataset::SLOTS;
use super::node::Node;
use super::setup::{Setup, Shard};
use super::{is_lossless, program, run_tool, wait_for};
use anyhow::{Context, Result, ensure};
use std::process::Command;
use testkit::{Program, holdfast};

const ENABLED: &str = "cluster-enabled yes";

#[derive(Clone, Copy, Debug)]
pub(crate) enum Tool {
    /// `holdfast cluster`.
    Holdfast,
    /// The system's `redis-cli --cluster`.
    RedisCli,
}

impl Tool {
    /// The one that comes with the server under test.
    pub(crate) fn native() -> Self {
        if program() == Program::Redis { Tool::RedisCli } else { Tool::Holdfast }
    }

    /// Runs a subcommand, which must succeed.
    #[track_caller]
    pub(crate) fn run(self, line: &str) {
        let (path, first) = match self {
            Tool::Holdfast => (holdfast(), "cluster"),
            Tool::RedisCli => ("redis-cli", "--cluster"),
        };
        run_tool(Command::new(path).arg(first).args(line.split(' ')).arg("--cluster-yes"));
    }
}

/// Starts six nodes and makes a cluster of them.
pub(super) fn create(directives: &str) -> Vec<Node> {
    let nodes: Vec<Node> =
        (0..6).map(|_| Node::server(&format!("{ENABLED}\n{directives}"))).collect();
    let addresses: Vec<String> = nodes.iter().map(Node::address).collect();
    let lossless = if is_lossless() { " --cluster-lossless" } else { "" };
    Tool::native().run(&format!("create {} --cluster-replicas 1{lossless}", addresses.join(" ")));
    nodes
}

/// The slots that a node claims, in ascending order.
pub(super) fn slots_of(node: &Node) -> Result<Vec<u16>> {
    let nodes = node.text("CLUSTER NODES")?;
    let own = nodes.lines().find(|line| line.contains("myself")).context("no line of its own")?;
    let mut slots = Vec::new();
    for range in own.split(' ').skip(8) {
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        slots.extend(first.parse::<u16>().context(format!("open slot {range}"))?..=last.parse()?);
    }
    Ok(slots)
}

/// Fails unless all slots are served, and every node knows the role of every other.
pub(super) fn check(setup: &Setup, shards: &[Shard]) -> Result<()> {
    let served: usize = shards.iter().map(|shard| shard.slots.len()).sum();
    ensure!(served == usize::from(SLOTS), "running primaries claim {served} slots");
    let mut views = Vec::new();
    for (_, node) in setup.running() {
        let info = node.text("CLUSTER INFO")?;
        ensure!(field(&info, "cluster_state") == "ok", "port {}: {info}", node.port);
        let nodes = node.text("CLUSTER NODES")?;
        let mut view = Vec::new();
        for (_, other) in setup.running() {
            let address = format!(" {}@", other.address());
            let line = nodes.lines().find(|line| line.contains(&address));
            let line = line.filter(|line| !line.contains(",fail") && !line.contains("handshake"));
            let words: Vec<&str> = line.context(nodes.clone())?.split(' ').collect();
            view.push([&words[3..4], &words[8..]].concat().join(" "));
        }
        views.push(view);
    }
    ensure!(views.iter().all(|view| *view == views[0]), "the nodes disagree: {views:?}");
    Ok(())
}

impl Setup {
    pub(crate) fn node_id(&self, server: usize) -> String {
        self.servers[server].run("CLUSTER MYID")
    }

    /// The address of a running node.
    pub(crate) fn entry_point(&self) -> String {
        self.running().next().expect("a running node").1.address()
    }

    /// Starts a node and adds it as an empty primary, or as a replica of `primary`; its index.
    pub(crate) fn add_node(&mut self, tool: Tool, primary: Option<usize>) -> usize {
        let new = self.add_server(ENABLED);
        let role =
            primary.map(|of| format!(" --cluster-slave --cluster-master-id {}", self.node_id(of)));
        let (address, role) = (self.servers[new].address(), role.unwrap_or_default());
        tool.run(&format!("add-node {address} {}{role}", self.entry_point()));
        self.settle();
        new
    }

    /// Has a replica take over with CLUSTER FAILOVER, and waits for it.
    pub(crate) fn cluster_failover(&self, replica: usize) {
        self.servers[replica].run("CLUSTER FAILOVER");
        wait_for("the replica to take over", || self.servers[replica].check("role", "master"));
        self.settle();
    }
}
