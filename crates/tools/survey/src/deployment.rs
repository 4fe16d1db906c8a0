//! The nodes of a deployment and how they relate, whatever its kind.

use crate::reading::Reading;
use client::{Address, Endpoint, Identity, Pinned};
use planner::Slots;
use std::net::IpAddr;
use std::sync::Arc;

/// What provides failover.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Kind {
    /// The nodes of a cluster.
    Cluster,
    /// Sentinels.
    Sentinel,
    /// A primary with its replicas, if any. Only a replica set fails over.
    #[default]
    Replication,
}

/// What a node does.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Role {
    /// It accepts writes.
    #[default]
    Primary,
    /// It replicates from another server.
    Replica,
    /// It monitors servers.
    Sentinel,
}

/// The result of a survey. Nodes refer to each other by their indexes in `nodes`.
#[derive(Clone, Debug, Default)]
pub struct Deployment {
    /// What provides failover.
    pub kind: Kind,
    /// Servers and Sentinels.
    pub nodes: Vec<Node>,
    /// Each primary with its replicas.
    pub shards: Vec<Shard>,
    /// Slots that are migrating or importing.
    pub open_slots: Vec<OpenSlot>,
}

/// A server or a Sentinel. Of an unreachable one, the role is the last that is known.
#[derive(Clone, Debug, Default)]
pub struct Node {
    /// Where it is read.
    pub address: Address,
    /// Its IP address, or the host name if that does not resolve.
    pub host: String,
    /// Its cluster node ID.
    pub id: Option<String>,
    /// What it does.
    pub role: Role,
    /// The node from which it replicates.
    pub primary: Option<usize>,
    /// Why it cannot be read now.
    pub error: Option<String>,
    /// That error is a reply, such as WRONGPASS or BUSY, so the node is running.
    pub is_rejecting: bool,
    /// Its last reading, however old.
    pub latest: Option<Arc<Reading>>,
    /// The other addresses by which nodes name it.
    pub(crate) aliases: Vec<Address>,
}

/// A primary and the nodes that can replace it.
#[derive(Clone, Debug, Default)]
pub struct Shard {
    /// Its slots, the name of its replica set or among Sentinels, or else the primary's address.
    pub name: String,
    /// Empty outside a cluster.
    pub slots: Slots,
    /// The primary.
    pub primary: usize,
    /// The other servers.
    pub replicas: Vec<usize>,
    /// The Sentinels that monitor it.
    pub sentinels: Vec<usize>,
    /// How many Sentinels must agree that the primary is down.
    pub quorum: usize,
}

/// A slot that is being migrated, or whose migration was interrupted.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct OpenSlot {
    /// Its number.
    pub slot: u16,
    /// The source, unless the cluster has forgotten it.
    pub from: Option<usize>,
    /// The target, likewise.
    pub to: Option<usize>,
}

impl Kind {
    /// The name in JSON.
    pub fn name(self) -> &'static str {
        match self {
            Kind::Cluster => "cluster",
            Kind::Sentinel => "sentinel",
            Kind::Replication => "replication",
        }
    }
}

impl Role {
    /// The name in JSON and in reports.
    pub fn name(self) -> &'static str {
        match self {
            Role::Primary => "primary",
            Role::Replica => "replica",
            Role::Sentinel => "sentinel",
        }
    }
}

impl Node {
    /// Its address as text.
    pub fn name(&self) -> String {
        crate::name(&self.address)
    }

    /// Its address, pinned to the process that the survey has read. Use it for every connection,
    /// because the address alone may lead to another server. Do not change a node that has no
    /// reading: its identity is unknown.
    pub fn endpoint(&self) -> Endpoint {
        let pin = |reading: &Reading| {
            let identity = Identity::of_process(&reading.info.0)?;
            Some(Pinned { address: self.address.clone(), socket: reading.socket?, identity })
        };
        self.latest.as_deref().and_then(pin).map_or_else(|| (&self.address).into(), Endpoint::from)
    }

    /// Its current reading, if it is reachable.
    pub fn reading(&self) -> Option<&Reading> {
        self.latest.as_deref().filter(|_| self.error.is_none())
    }

    /// Whether it does not reply at all.
    pub fn is_down(&self) -> bool {
        self.error.is_some() && !self.is_rejecting
    }

    /// Its address, followed by the others by which nodes name it.
    pub fn addresses(&self) -> impl Iterator<Item = &Address> {
        std::iter::once(&self.address).chain(&self.aliases)
    }

    /// Whether this is one of its addresses.
    pub fn is_at(&self, address: &Address) -> bool {
        self.addresses().any(|own| own == address)
            || (self.host == address.0 && self.address.1 == address.1)
    }
}

impl Shard {
    /// The primary, then the replicas.
    pub fn servers(&self) -> impl Iterator<Item = usize> {
        std::iter::once(self.primary).chain(self.replicas.iter().copied())
    }
}

impl Deployment {
    /// The slots of the running atomic migrations, which are not open.
    pub fn exported_slots(&self) -> Vec<OpenSlot> {
        let mut slots = Vec::new();
        for (from, node) in self.nodes.iter().enumerate() {
            for job in node.reading().iter().flat_map(|reading| &reading.exports) {
                let to = self
                    .nodes
                    .iter()
                    .position(|node| node.id.as_deref() == job.text("target_node"));
                let ranges = job.text("slot_ranges").unwrap_or_default().split(' ');
                let ranges = ranges.filter_map(|range| {
                    let (first, last) = range.split_once('-')?;
                    Some(first.parse().ok()?..=last.parse().ok()?)
                });
                slots.extend(ranges.flatten().map(|slot| OpenSlot { slot, from: Some(from), to }));
            }
        }
        slots
    }

    /// Keeps the shard that `--master` names. Primaries that share Sentinels may be unrelated, so a
    /// command that changes or copies data `needs_one`.
    pub fn select(&mut self, master: Option<&str>, needs_one: bool) -> Result<(), String> {
        if needs_one {
            self.check_kind()?;
        }
        let names: Vec<&str> = self.shards.iter().map(|shard| shard.name.as_str()).collect();
        let (count, names) = (names.len(), names.join(", "));
        let problem = match (master, self.kind) {
            (Some(name), Kind::Sentinel) => {
                self.shards.retain(|shard| shard.name == name);
                let unknown = format!("The Sentinels do not monitor '{name}', but: {names}.");
                self.shards.is_empty().then_some(unknown)
            }
            (Some(_), _) => Some(String::from("--master needs the address of a Sentinel.")),
            (None, Kind::Sentinel) if count > 1 && needs_one => {
                Some(format!("The Sentinels monitor {names}. Choose one with --master."))
            }
            (None, _) => None,
        };
        problem.map_or(Ok(()), Err)
    }

    /// Fails if a cluster node that has not listed its cluster looks like a whole deployment.
    pub fn check_kind(&self) -> Result<(), String> {
        let error =
            |node: &Node| Some(format!("{}: {}", node.name(), node.reading()?.cluster_error()?));
        match self.nodes.iter().find_map(error) {
            Some(error) if self.kind != Kind::Cluster => Err(error),
            _ => Ok(()),
        }
    }

    /// The index of the node with this address.
    pub fn find(&self, address: &Address) -> Option<usize> {
        self.nodes.iter().position(|node| node.is_at(address))
    }

    /// The IP address of a host, or its name if no node has resolved that.
    pub fn host_of<'d>(&'d self, address: &'d Address) -> &'d str {
        let node = self.find(address).filter(|_| address.0.parse::<IpAddr>().is_err());
        node.map_or(&address.0, |index| &self.nodes[index].host)
    }

    /// Whether a shard serves keys. In a cluster, that takes slots. Superseded servers count only
    /// if the shard that has replaced them is unknown, because they then explain an outage.
    pub fn has_keyspace(&self, shard: &Shard) -> bool {
        let has_data = |shard: &Shard| {
            !self.nodes[shard.primary].latest.as_deref().is_some_and(Reading::is_spare)
        };
        match self.kind {
            Kind::Cluster => !shard.slots.is_empty(),
            Kind::Replication if self.is_superseded(shard) => {
                !self.shards.iter().any(|other| has_data(other) && self.is_served(other))
            }
            _ => has_data(shard),
        }
    }

    /// Whether a recovery has given up all running servers of the shard.
    pub fn is_superseded(&self, shard: &Shard) -> bool {
        let readings = shard.servers().filter_map(|node| self.nodes[node].reading());
        let mut causes =
            readings.map(|reading| reading.info.field("lossless_superseded")).peekable();
        causes.peek().is_some()
            && causes.all(|cause| cause.is_some_and(|cause| cause != "duplicate"))
    }

    /// Whether its servers have the `deployment-*` directives.
    pub fn is_declared(&self) -> bool {
        self.nodes.iter().filter_map(|node| node.latest.as_deref()).any(Reading::is_declared)
    }

    /// The `deployment-name` of its servers.
    pub fn name(&self) -> Option<&str> {
        self.nodes.iter().find_map(|node| node.latest.as_deref()?.info.field("deployment_name"))
    }

    /// The shards that serve keys.
    pub fn serving(&self) -> impl Iterator<Item = &Shard> {
        self.shards.iter().filter(|shard| self.has_keyspace(shard))
    }

    /// The shard of a server.
    pub fn shard_of(&self, node: usize) -> Option<&Shard> {
        self.shards.iter().find(|shard| shard.servers().any(|server| server == node))
    }

    /// The error of the first node, if no node can be read.
    pub fn error(&self) -> Option<&str> {
        let is_down = self.nodes.iter().all(|node| node.error.is_some());
        self.nodes.first().filter(|_| is_down)?.error.as_deref()
    }

    /// Whether a replica is connected, and waits for its snapshot or is receiving it.
    pub fn is_syncing(&self, replica: &Node) -> bool {
        let primary = replica.primary.and_then(|primary| self.nodes[primary].reading());
        replica.reading().is_some_and(|own| match own.link() {
            Some("down") => primary
                .is_some_and(|reading| reading.syncing_replicas().any(|at| replica.is_at(&at))),
            link => link == Some("syncing"),
        })
    }

    /// Whether a shard's primary is reachable and accepts commands.
    pub fn is_served(&self, shard: &Shard) -> bool {
        let primary = &self.nodes[shard.primary];
        let accepts = |reading: &Reading| {
            !reading.is_loading()
                && reading.info.field("cluster_state").is_none_or(|state| state == "ok")
        };
        primary.role == Role::Primary
            && primary.reading().is_some_and(accepts)
            && primary.lossless().is_none_or(|status| !status.is_on() || status.is_serving)
    }

    /// How many bytes of the replication stream a replica lacks.
    pub fn lag(&self, replica: &Node) -> Option<u64> {
        let primary = self.nodes[replica.primary?].reading()?;
        let own = replica.reading().filter(|reading| reading.link() != Some("syncing"))?;
        // The two readings are not simultaneous, and a replica acknowledges only once a second.
        let acknowledged = primary.replicas().find(|(address, _)| replica.is_at(address));
        let offset = own.info.number("slave_repl_offset").max(acknowledged.map(|ack| ack.1))?;
        Some(primary.info.number("master_repl_offset")?.saturating_sub(offset))
    }
}
