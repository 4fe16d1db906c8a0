//! What the survey has found: the servers that belong to the deployment, and the peers that are
//! missing from it.

use crate::declaration::Declaration;
use crate::peers::{Entry, Peers};
use crate::report::Report;
use crate::rule::Rule;
use authority::capacity::MemoryUse;
use lossless::{Address, DeploymentId};
use machine::{Instant, Span};
use std::collections::BTreeMap;
use std::fmt;
use std::ops::Deref;

/// The input of the planner.
pub(crate) struct Observation<'o> {
    pub(crate) declaration: &'o Declaration,
    pub(crate) own: &'o Report,
    /// This server's deployment, or else that of the first peer that has one.
    pub(crate) deployment: Option<DeploymentId>,
    /// Its members and the servers that may join it, in the order in which they get data.
    pub(crate) nodes: Vec<Node<'o>>,
    pub(crate) absent: Vec<Absent<'o>>,
    /// The other nodes in this server's cluster, each with for how long it has not reported.
    pub(crate) cluster: Vec<(&'o ClusterNode, Span)>,
    /// No server has come or gone lately.
    pub(crate) is_calm: bool,
    /// That has held for `deployment-replace-after`.
    pub(crate) is_stable: bool,
    /// The IDs of the cluster nodes that are primaries, or have just been.
    pub(crate) recent_primaries: Vec<String>,
    /// The ID to give a new deployment.
    pub(crate) new_id: DeploymentId,
}

/// A node as this server's cluster view has it.
#[derive(Clone, Debug)]
pub struct ClusterNode {
    /// Its node ID.
    pub id: String,
    /// Its client port.
    pub address: Option<Address>,
    /// It owns slots.
    pub has_slots: bool,
}

/// A server that answers.
#[derive(Clone, Copy)]
pub(crate) struct Node<'o> {
    pub(crate) report: &'o Report,
    /// Where it was polled.
    pub(crate) polled_at: &'o Address,
    /// The index of its entry in `deployment-peers`.
    pub(crate) entry: Option<usize>,
}

/// A declared peer that does not answer, or cannot be part of the deployment.
pub(crate) struct Absent<'o> {
    pub(crate) entry: usize,
    /// From its last report; empty if there was none.
    pub(crate) hostname: &'o str,
    /// A sentence that names it and the cause.
    pub(crate) why: String,
    pub(crate) duration: Span,
}

/// Orders servers by their entry, and then so that `db-9` precedes `db-10`.
pub(crate) type Rank<'o> = (usize, usize, &'o str);

impl Absent<'_> {
    pub(crate) fn rank(&self) -> Rank<'_> {
        (self.entry, self.hostname.len(), self.hostname)
    }
}

impl<'o> Node<'o> {
    pub(crate) fn rank(&self) -> Rank<'o> {
        (self.entry.unwrap_or(usize::MAX), self.report.hostname.len(), &self.report.hostname)
    }

    /// Where the other servers reach it.
    pub(crate) fn address(&self) -> &'o Address {
        self.report.address.as_ref().unwrap_or(self.polled_at)
    }

    pub(crate) fn host(&self) -> &'o str {
        if self.directives.host.is_empty() {
            self.address().host()
        } else {
            &self.report.directives.host
        }
    }

    pub(crate) fn is_member(&self) -> bool {
        self.deployment.is_some()
    }

    /// Whether this member shows that the deployment has been founded.
    pub(crate) fn has_founded(&self) -> bool {
        self.lossless.shard.is_some() || self.directives.shape.is_cluster
    }

    /// Whether it has anything from before it was given the directives.
    pub(crate) fn has_history(&self) -> bool {
        self.replication.has_data
            || self.lossless.shard.is_some()
            || !self.cluster.slots.is_empty()
            || self.cluster.neighbour.is_some()
    }

    pub(crate) fn memory(&self) -> MemoryUse {
        MemoryUse { used: self.memory.used_memory, limit: self.memory.max_memory }
    }

    /// Whether the manager may make this replica the successor of `primary`.
    pub(crate) fn may_succeed(&self, primary: Node<'_>) -> bool {
        self.replication.is_electable
            && self.lossless.sickness.is_none()
            && !primary.memory().is_too_much_for(self.memory.max_memory)
    }

    /// Whether it has the same data as `other`, by replication.
    pub(crate) fn is_copy_of(&self, other: &Report) -> bool {
        let id = self.replication.replication_ids.first().filter(|_| self.replication.is_replica);
        id.is_some_and(|id| other.replication.replication_ids.contains(id))
            || self.lossless.shard.is_some() && self.lossless.shard == other.lossless.shard
    }
}

impl Deref for Node<'_> {
    type Target = Report;

    fn deref(&self) -> &Report {
        self.report
    }
}

impl PartialEq for Node<'_> {
    fn eq(&self, other: &Self) -> bool {
        self.run == other.run
    }
}

impl fmt::Display for Node<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.address().fmt(f)
    }
}

impl<'o> Observation<'o> {
    /// Sorts the results of the survey into `nodes` and `absent`.
    pub(crate) fn add_peers(&mut self, peers: &'o Peers, now: Instant) {
        let mut entry_of = BTreeMap::new();
        for (index, entry) in peers.entries().iter().enumerate().rev() {
            entry_of.extend(entry.addresses.iter().map(|address| (address, index)));
        }
        let answering = peers.iter().filter_map(|(polled_at, peer)| {
            Some(Node {
                report: peer.current()?,
                polled_at,
                entry: entry_of.get(polled_at).copied(),
            })
        });
        let mut nodes: Vec<Node<'o>> = answering.collect();
        // One server may answer at several addresses.
        nodes.sort_by_key(|node| (&node.report.run, node.rank()));
        nodes.dedup();
        nodes.sort_by_key(|node| (node.rank(), node.address()));
        self.add_answering(&nodes, |entry, address| label(&peers.entries()[entry], address));
        (0..peers.entries().len()).for_each(|entry| self.add_silent(entry, peers, now));
    }

    /// Sorts the servers that answer. `label` names the server at an address of an entry.
    pub(crate) fn add_answering(
        &mut self,
        nodes: &[Node<'o>],
        label: impl Fn(usize, &Address) -> String,
    ) {
        let current = nodes.iter().filter(|node| !is_superseded(node, nodes));
        let mut own_name = current.filter(|node| node.name == self.declaration.name);
        self.deployment = self.own.deployment.or_else(|| own_name.find_map(|node| node.deployment));
        for node in nodes {
            match (self.objection(node, nodes), node.entry) {
                (None, _) => self.nodes.push(*node),
                (Some(why), Some(entry)) => {
                    let why = format!("{} {why}", label(entry, node.polled_at));
                    let hostname = &node.report.hostname;
                    self.absent.push(Absent { entry, hostname, why, duration: Span(u64::MAX) });
                }
                (Some(_), None) => {}
            }
        }
    }

    fn add_silent(&mut self, index: usize, peers: &'o Peers, now: Instant) {
        let entry = &peers.entries()[index];
        if let Some(since) = entry.unresolved_since {
            let why =
                format!("The name {} in deployment-peers does not resolve", entry.name.host());
            self.absent.push(Absent {
                entry: index,
                hostname: "",
                why,
                duration: now.since(since),
            });
        }
        let is_ipv6 = |address: &Address| address.host().contains(':');
        let answers =
            |address: &&Address| peers.get(address).is_some_and(|peer| peer.failure.is_none());
        let families: Vec<bool> = entry.addresses.iter().filter(answers).map(is_ipv6).collect();
        // A host may have an address of each IP version, and listen on only one.
        let is_used =
            |address: &&Address| families.is_empty() || families.contains(&is_ipv6(address));
        for address in entry.addresses.iter().filter(is_used) {
            let Some(peer) = peers.get(address) else { continue };
            let Some((why, since)) = &peer.failure else { continue };
            self.absent.push(Absent {
                entry: index,
                hostname: peer.report.as_ref().map_or("", |report| &report.hostname),
                why: format!("{} {why}", label(entry, address)),
                duration: now.since(*since),
            });
        }
    }

    /// Why a server that answers cannot be part of this deployment.
    fn objection(&self, node: &Node<'o>, all: &[Node<'o>]) -> Option<String> {
        let is_ours = |other: &&Node<'o>| other.is_member() && other.deployment == self.deployment;
        if is_superseded(node, all) {
            Some("has been superseded, and keeps its files. See lossless_reason in its INFO".into())
        } else if node.name != self.declaration.name && !is_ours(&node) {
            Some(format!("belongs to the deployment '{}'. Correct deployment-peers", node.name))
        } else if !is_ours(&node)
            && node.former_ids.iter().any(|id| self.own.former_ids.contains(id))
        {
            let why = "has been recovered separately, and is never merged. Restart the servers \
                       whose data is not needed in empty directories";
            Some(why.into())
        } else if node.is_member() && !is_ours(&node) {
            Some("belongs to another deployment of the same name. Correct deployment-peers".into())
        } else if !node.is_member()
            && !node.directives.peers.iter().any(|peer| self.own.directives.peers.contains(peer))
        {
            // It may be a new server of another deployment, at an address from an old lookup.
            Some("has entirely different deployment-peers. Give all servers the same".into())
        } else if node.is_member()
            || !node.has_history()
            || !all.iter().filter(is_ours).any(|member| member.has_founded())
        {
            // Beside members that have no shard, its data may be all that there is.
            None
        } else {
            self.data_objection(node, &all.iter().filter(is_ours).copied().collect::<Vec<_>>())
        }
    }

    /// Why a server cannot join these members with the data or cluster state that it has.
    fn data_objection(&self, node: &Node<'o>, members: &[Node<'o>]) -> Option<String> {
        let is_member = |id: &String| members.iter().any(|member| member.node == *id);
        let is_copy = members.iter().any(|member| node.is_copy_of(member));
        let is_known = |id: &String| {
            *id == self.own.node
                || is_member(id)
                || self.cluster.iter().any(|entry| entry.0.id == *id)
        };
        let has_stray_keys = node.replication.has_data
            && !node.replication.is_replica
            && node.cluster.slots.is_empty();
        let is_related = if node.directives.shape.is_cluster {
            node.cluster.neighbour.as_ref().is_some_and(is_known) && !has_stray_keys
        } else {
            is_copy
        };
        let why = "has data or cluster state that is not this deployment's. If that is not needed, \
                   restart it in an empty directory";
        (!is_related).then(|| why.into())
    }

    pub(crate) fn members(&self) -> impl Iterator<Item = Node<'o>> + Clone {
        self.nodes.iter().copied().filter(Node::is_member)
    }

    /// The servers that `deployment-peers` names.
    pub(crate) fn declared(&self) -> impl Iterator<Item = Node<'o>> + Clone {
        self.nodes.iter().copied().filter(|node| node.entry.is_some())
    }

    pub(crate) fn find(&self, id: &str) -> Option<Node<'o>> {
        self.nodes.iter().copied().find(|node| node.node == id)
    }

    /// A sentence about a server whose directives differ from this one's.
    pub(crate) fn disagreement(&self) -> Option<String> {
        let own = self.own;
        self.declared().find_map(|node| {
            let difference = if node.directives.shape != own.directives.shape {
                format!("{}, instead of {}", node.directives.shape, own.directives.shape)
            } else if node.directives.peers != own.directives.peers {
                "other deployment-peers".into()
            } else if node.name != own.name {
                format!("deployment-name {}, instead of {}", node.name, own.name)
            } else {
                return None;
            };
            Some(format!("{node} declares {difference}. Give all servers the same directives"))
        })
    }
}

/// Whether a server has stopped for good, or is about to because of one of `all`.
fn is_superseded(node: &Node<'_>, all: &[Node<'_>]) -> bool {
    let has_successor = || all.iter().any(|other| other.supersedes(node));
    (node.is_superseded || has_successor()) && Rule::CurrentGeneration.applies()
}

fn label(entry: &Entry, address: &Address) -> String {
    if entry.name == *address {
        address.to_string()
    } else {
        format!("{} ({address})", entry.name.host())
    }
}
