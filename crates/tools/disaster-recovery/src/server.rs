//! What a running server reports, as far as a recovery depends on it.

use authority::mode::Supersession;
use client::Address;
use client::info::{Info, address};
use lossless::{DeploymentId, Generation};

/// A running server.
#[derive(Clone, Debug, Default)]
pub struct Server {
    /// Its name in messages.
    pub name: String,
    /// The addresses by which other servers may name it.
    pub addresses: Vec<Address>,
    /// It replicates from no server.
    pub is_primary: bool,
    /// Its replication offset.
    pub offset: u64,
    /// The number of its keys.
    pub keys: u64,
    /// The value of `lossless`; `None` for Redis and Valkey.
    pub state: Option<String>,
    /// Its lossless shard.
    pub shard: Option<Shard>,
    /// The self-managing deployment that it has joined.
    pub deployment: Option<DeploymentId>,
    pub(crate) former_ids: Vec<DeploymentId>,
    pub(crate) reason: String,
    pub(crate) is_loading: bool,
    pub(crate) is_restored: bool,
    /// It has the `deployment-*` directives, and has not joined.
    pub(crate) is_unplaced: bool,
    pub(crate) supersession: Option<Supersession>,
    /// CLUSTER NODES; empty outside a cluster.
    pub(crate) nodes: Vec<planner::Node>,
    /// The cluster nodes that it has given up.
    pub(crate) given_up: Vec<String>,
}

/// One server's view of its shard.
#[derive(Clone, Debug, Default)]
pub struct Shard {
    /// The term of the newest record that it has.
    pub term: u64,
    /// The term of its data; 0 if it has none from this shard.
    pub data_term: u64,
    /// It reaches a majority of the witnesses.
    pub has_witness_majority: bool,
    /// Its witnesses report that others have replaced them.
    pub has_outdated_witnesses: bool,
    /// Its copy comes from files, and waits for another in-sync copy to compare itself with.
    pub is_uncompared: bool,
    /// The in-sync set.
    pub copies: Vec<Address>,
    pub(crate) id: String,
    /// The term of its data, if that is from a shard that this one has superseded.
    pub(crate) earlier_data_term: u64,
    pub(crate) is_in_sync: bool,
    pub(crate) is_serving: bool,
    pub(crate) generation: Generation,
    /// The IDs of the shards that this one has superseded.
    pub(crate) superseded: Vec<String>,
}

impl Server {
    /// Reads the replies to `INFO all` and CLUSTER NODES.
    pub fn read(name: String, addresses: Vec<Address>, info: &str, cluster_nodes: &str) -> Self {
        let info = Info(info.into());
        let has = |field, value| info.field(field) == Some(value);
        let former_ids = list(&info, "deployment_former_ids");
        Server {
            name,
            addresses,
            is_primary: !info.is_replica(),
            offset: info.number("master_repl_offset").unwrap_or(0),
            keys: info.databases().map(|database| database.keys).sum(),
            state: info.field("lossless").map(String::from),
            shard: Shard::read(&info),
            deployment: info.field("deployment_id").and_then(DeploymentId::parse),
            former_ids: former_ids.iter().filter_map(|id| DeploymentId::parse(id)).collect(),
            reason: info.field("lossless_reason").unwrap_or_default().into(),
            is_loading: has("loading", "1") || has("async_loading", "1"),
            is_restored: has("startup_data", "restored"),
            is_unplaced: has("deployment_role", "none"),
            supersession: info.field("lossless_superseded").and_then(Supersession::parse),
            nodes: cluster_nodes.lines().filter_map(|line| planner::Node::read(line, "")).collect(),
            given_up: list(&info, "lossless_given_up"),
        }
    }

    /// Whether it is in lossless mode.
    pub(crate) fn is_lossless(&self) -> bool {
        self.state.as_deref().is_some_and(|state| state != "off")
    }

    /// Its own line of CLUSTER NODES.
    pub(crate) fn node(&self) -> Option<&planner::Node> {
        self.nodes.iter().find(|node| node.myself)
    }

    /// Whether it is a cluster node.
    pub fn is_clustered(&self) -> bool {
        !self.nodes.is_empty()
    }

    /// Whether its shard serves keys. In a cluster, that takes slots.
    pub(crate) fn has_keyspace(&self) -> bool {
        let Some(me) = self.node() else { return true };
        let primary = me.primary.as_ref().unwrap_or(&me.id);
        self.nodes.iter().any(|node| node.id == *primary && !node.slots.is_empty())
    }

    /// Whether it is in a later generation of `other`'s shard or deployment.
    pub(crate) fn supersedes(&self, other: &Server) -> bool {
        let shards = self.shard.as_ref().zip(other.shard.as_ref());
        shards.is_some_and(|(own, other)| own.superseded.contains(&other.id))
            || other.deployment.is_some_and(|id| self.former_ids.contains(&id))
    }
}

impl Shard {
    fn read(info: &Info) -> Option<Shard> {
        let number = |field| info.number(field).unwrap_or(0);
        let copies = info.with_prefix("lossless_copy").filter_map(|(_, line)| address(line));
        let generation = info.field("lossless_generation").and_then(Generation::parse);
        let has_outdated_witnesses = number("lossless_witnesses_outdated") != 0;
        Some(Shard {
            id: info.field("lossless_shard")?.into(),
            term: number("lossless_term"),
            data_term: number("lossless_data_term"),
            earlier_data_term: number("lossless_earlier_data_term"),
            has_witness_majority: 2 * number("lossless_witnesses_reachable")
                > number("lossless_witnesses")
                && !has_outdated_witnesses,
            has_outdated_witnesses,
            is_uncompared: number("lossless_uncompared") == 1,
            copies: copies.collect(),
            is_in_sync: number("lossless_in_sync") == 1,
            is_serving: number("lossless_serving") == 1,
            generation: generation.unwrap_or_default(),
            superseded: list(info, "lossless_supersedes"),
        })
    }
}

fn list(info: &Info, field: &str) -> Vec<String> {
    info.field(field).into_iter().flat_map(|value| value.split(',')).map(String::from).collect()
}
