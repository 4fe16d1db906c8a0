//! One node's view of the cluster: an immutable snapshot that is replaced on every change.

use crate::bus::BusStats;
use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::cmp::Ordering;
use core::fmt;
use machine::{Instant, UnixMicros};
use wire::bus::SlotSet;

/// A node ID: 40 hexadecimal digits.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct NodeId(pub [u8; 40]);

impl Ord for NodeId {
    /// Orders IDs as text. They are random, so the first eight digits nearly always decide, which
    /// speeds up the dozens of lookups per packet.
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        let head = |id: &Self| id.0.first_chunk().map(|digits| u64::from_be_bytes(*digits));
        head(self).cmp(&head(other)).then_with(|| self.0.cmp(&other.0))
    }
}

impl PartialOrd for NodeId {
    #[inline]
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl NodeId {
    /// Generates a random ID.
    pub fn random(rng: impl FnMut() -> u64) -> Self {
        NodeId(machine::random_id(rng))
    }

    /// Parses 40 lowercase hexadecimal digits.
    pub fn parse(text: &[u8]) -> Option<Self> {
        let id: [u8; 40] = text.try_into().ok()?;
        id.iter().all(|b| matches!(b, b'0'..=b'9' | b'a'..=b'f')).then_some(NodeId(id))
    }

    /// The ID as text.
    pub fn as_str(&self) -> &str {
        core::str::from_utf8(&self.0).unwrap_or_default()
    }
}

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl fmt::Debug for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.as_str()[..8])
    }
}

/// `cluster-announce-client-*`: what clients get instead of the address that the nodes use. An
/// empty address and port 0 replace nothing.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ClientAddress {
    /// For clients that are connected over IPv4.
    pub ipv4: String,
    /// For clients that are connected over IPv6.
    pub ipv6: String,
    /// The plaintext port.
    pub tcp_port: u16,
    /// The TLS port.
    pub tls_port: u16,
}

/// How a client is connected, which selects the addresses that it gets.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ClientLink {
    /// With TLS.
    pub tls: bool,
    /// Over IPv6.
    pub ipv6: bool,
}

/// A node's addresses.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Endpoint {
    /// Address; empty while unknown.
    pub ip: String,
    /// Host name; may be empty.
    pub hostname: String,
    /// Availability zone; may be empty.
    pub zone: String,
    /// The default client port: `tls_port` with `tls-cluster`, else `tcp_port`.
    pub port: u16,
    /// The plaintext client port, or zero.
    pub tcp_port: u16,
    /// The TLS client port, or zero.
    pub tls_port: u16,
    /// Bus port.
    pub bus_port: u16,
    /// What clients get instead.
    pub client: ClientAddress,
}

impl Endpoint {
    /// The port to which other nodes connect with or without TLS.
    pub fn node_port(&self, tls: bool) -> u16 {
        if tls { self.tls_port } else { self.tcp_port }
    }

    /// The port to report to a client that does or does not use TLS.
    pub fn client_port(&self, tls: bool) -> u16 {
        match if tls { self.client.tls_port } else { self.client.tcp_port } {
            0 => self.node_port(tls),
            port => port,
        }
    }

    /// The address to report to a client.
    pub fn client_ip(&self, link: ClientLink) -> &str {
        let ip = if link.ipv6 { &self.client.ipv6 } else { &self.client.ipv4 };
        if ip.is_empty() { &self.ip } else { ip }
    }
}

/// A node's replication progress.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Progress {
    /// Its replication offset.
    pub offset: u64,
    /// It is a replica that cannot serve yet.
    pub loading: bool,
}

/// One node of the topology.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NodeView {
    /// Its node ID.
    pub id: NodeId,
    /// Its address.
    pub at: Endpoint,
    /// Whether it is this node.
    pub myself: bool,
    /// The primary it is a replica of; `None`: it is a primary.
    pub primary: Option<NodeId>,
    /// PFAIL: this node cannot reach it.
    pub pfail: bool,
    /// FAIL: a majority cannot reach it.
    pub fail: bool,
    /// The handshake is in progress, so its real ID is unknown.
    pub handshake: bool,
    /// Its address is unknown.
    pub no_address: bool,
    /// As a replica it does not stand for election.
    pub no_failover: bool,
    /// The outbound link to it is up.
    pub linked: bool,
    /// When the pending PING was sent; zero: none is pending.
    pub ping_sent: UnixMicros,
    /// When the last PONG came; zero: none did.
    pub pong_received: UnixMicros,
    /// Epoch of its claim to slots (a replica shows its primary's).
    pub config_epoch: u64,
    /// Its last reported replication progress.
    pub data: Progress,
    /// Identifier of its shard.
    pub shard: NodeId,
}

/// No owner, in [`Topology::owners`].
pub const UNASSIGNED: u16 = u16::MAX;

/// The open slots and the peer of each.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct SlotMigrations {
    /// `MIGRATING` slots and their targets.
    pub to: BTreeMap<u16, NodeId>,
    /// `IMPORTING` slots and their sources.
    pub from: BTreeMap<u16, NodeId>,
}

impl fmt::Display for SlotMigrations {
    /// As CLUSTER NODES and nodes.conf have it: ` [slot->-id]`, ` [slot-<-id]`, by slot.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let to = self.to.iter().map(|(slot, id)| (*slot, "->-", id));
        let from = self.from.iter().filter(|(slot, _)| !self.to.contains_key(slot));
        let from = from.map(|(slot, id)| (*slot, "-<-", id));
        let mut all: Vec<_> = to.chain(from).collect();
        all.sort_unstable();
        all.into_iter().try_for_each(|(slot, arrow, id)| write!(f, " [{slot}{arrow}{id}]"))
    }
}

/// Consecutive slots of one owner.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SlotRun {
    /// The first slot.
    pub first: u16,
    /// The last slot.
    pub last: u16,
    /// An index into [`Topology::nodes`].
    pub owner: u16,
}

/// A snapshot of the nodes, slot owners and cluster state, which the data plane serves from.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Topology {
    /// Incremented for each topology that this process publishes.
    pub generation: u64,
    /// `cluster_current_epoch`.
    pub current_epoch: u64,
    /// All nodes: this node first, then the others by ID.
    pub nodes: Vec<NodeView>,
    /// The owner of each slot, as an index into `nodes`, or [`UNASSIGNED`].
    pub owners: Arc<[u16]>,
    /// The same for the assigned slots, in their order, without the cost of scanning all slots.
    pub runs: Arc<[SlotRun]>,
    /// The migrating and importing slots; `None` if no slot is open.
    pub moving: Option<Box<SlotMigrations>>,
    /// The slots that this node has released, each with its target, until that claims them.
    pub released: Vec<(u16, NodeId)>,
    /// `cluster_state:ok`.
    pub ok: bool,
    /// This node is a restarted primary whose data may be stale, so no replica may sync from it.
    pub recovering: bool,
    /// No node is known to be a Redis or Valkey node, so all nodes accept the winner of an
    /// external election that the control plane has not requested.
    pub has_only_holdfast_nodes: bool,
    /// The nodes that have been heard from, and do not support atomic slot migration.
    pub key_by_key_nodes: Vec<NodeId>,
    /// The last save of nodes.conf has failed, so this node can neither vote nor be elected.
    pub is_unsaved: bool,
    /// `cluster_size`: primaries with slots.
    pub size: usize,
    /// `cluster_stats_messages_*`.
    pub traffic: BusStats,
}

impl Topology {
    /// This node.
    pub fn me(&self) -> &NodeView {
        &self.nodes[0]
    }

    /// Looks up a node by ID.
    pub fn node(&self, id: NodeId) -> Option<&NodeView> {
        self.nodes.iter().find(|node| node.id == id)
    }

    /// The owner of a slot.
    pub fn owner(&self, slot: u16) -> Option<&NodeView> {
        self.nodes.get(usize::from(*self.owners.get(usize::from(slot))?))
    }

    /// The primaries that own slots, and their replicas.
    pub fn owners_and_replicas(&self) -> BTreeSet<NodeId> {
        let owners = self.runs.iter().filter_map(|run| self.owner(run.first));
        let owners: BTreeSet<NodeId> = owners.map(|owner| owner.id).collect();
        let is_in_their_shards = |node: &&NodeView| {
            owners.contains(&node.id) || node.primary.is_some_and(|id| owners.contains(&id))
        };
        self.nodes.iter().filter(is_in_their_shards).map(|node| node.id).collect()
    }

    /// Whether this node itself owns a slot.
    #[inline]
    pub fn is_mine(&self, slot: u16) -> bool {
        self.owners[usize::from(slot)] == 0
    }

    /// The slots that this node serves and that are not open. Ignores the lease.
    pub fn stable_slots(&self) -> SlotSet {
        if !self.ok {
            return SlotSet::default();
        }
        let mut plain = SlotSet::of(|slot| self.owners[slot] == 0);
        if let Some(moving) = &self.moving {
            for slot in moving.to.keys().chain(moving.from.keys()) {
                plain.remove(*slot);
            }
        }
        plain
    }

    /// The slots of this node or, on a replica, of its primary.
    pub fn shard_slots(&self) -> SlotSet {
        let primary = self.me().primary.unwrap_or(self.me().id);
        let index = self.nodes.iter().position(|node| node.id == primary);
        index.map(|index| SlotSet::of(|slot| self.owners[slot] == index as u16)).unwrap_or_default()
    }

    /// The slots that this node is importing key by key.
    pub fn importing_slots(&self) -> SlotSet {
        self.moving.iter().flat_map(|moving| moving.from.keys().copied()).collect()
    }

    /// Whether any of these slots is migrating or importing key by key.
    pub fn has_open(&self, slots: &SlotSet) -> bool {
        let mut open =
            self.moving.iter().flat_map(|moving| moving.to.keys().chain(moving.from.keys()));
        open.any(|slot| slots.contains(*slot))
    }

    /// Whether this node is a primary that serves or imports slots, the lease apart.
    pub fn serves(&self) -> bool {
        let imports = self.moving.as_ref().is_some_and(|moving| !moving.from.is_empty());
        self.ok && (self.owners.contains(&0) || imports && self.me().primary.is_none())
    }

    /// A node's slots, as inclusive ranges.
    pub fn ranges(&self, id: NodeId) -> Vec<(u16, u16)> {
        let is_own = |run: &&SlotRun| self.owner(run.first).is_some_and(|owner| owner.id == id);
        self.runs.iter().filter(is_own).map(|run| (run.first, run.last)).collect()
    }

    /// The replicas of a primary.
    pub fn replicas(&self, primary: NodeId) -> impl Iterator<Item = &NodeView> {
        self.nodes.iter().filter(move |node| node.primary == Some(primary))
    }
}

/// The time until which a primary may execute writes; see [`crate::message::ToNode::Lease`].
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct Lease(pub Option<Instant>);

impl Lease {
    /// Whether a write may run at `now`.
    #[inline]
    pub fn allows(self, now: Instant) -> bool {
        self.0.is_some_and(|until| now < until)
    }
}
