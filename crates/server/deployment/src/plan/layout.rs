//! Which servers are in which shard, and which should hold data.

use super::witnesses;
use crate::declaration::Shape;
use crate::observation::{Node, Observation};
use crate::rule::Rule;
use lossless::Address;
use std::cmp::Reverse;
use std::collections::BTreeSet;
use wire::slot::SLOTS;

pub(super) struct Layout<'o> {
    /// The declared shape. While the servers disagree, the largest that any declares.
    pub(super) shape: Shape,
    /// The shards whose primaries answer.
    pub(super) shards: Vec<Shard<'o>>,
    /// The members that are in none of these, and have nothing that another shard may need.
    pub(super) free: Vec<Node<'o>>,
    /// The servers that should hold data: the first in `deployment-peers`.
    kept: Vec<Node<'o>>,
    /// Every key has a serving primary.
    pub(super) is_whole: bool,
}

pub(super) struct Shard<'o> {
    pub(super) primary: Node<'o>,
    pub(super) replicas: Vec<Node<'o>>,
    pub(super) stage: Stage,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    /// It is to get its first slots.
    New,
    Regular,
    /// Its slots are to go to the other shards.
    Draining,
}

impl<'o> Shard<'o> {
    pub(super) fn nodes(&self) -> impl Iterator<Item = Node<'o>> + Clone {
        [self.primary].into_iter().chain(self.replicas.iter().copied())
    }

    pub(super) fn is_in_sync(&self, node: Node<'_>) -> bool {
        match self.stage {
            _ if node == self.primary => self.stage == Stage::New || node.lossless.is_serving,
            Stage::New => node.replication.is_linked,
            _ => {
                node.replication.is_linked
                    && node.lossless.is_in_sync
                    && self.primary.lossless.copies.contains(&node.node)
            }
        }
    }

    /// A server that is about to exit. It may count on each of the other copies.
    pub(super) fn stopping(&self) -> Option<Node<'o>> {
        self.nodes()
            .find(|node| node.activity.lifecycle.is_stopping() && Rule::KeepSuccessor.applies())
    }

    /// A server that is not in sync yet.
    pub(super) fn syncing(&self) -> Option<Node<'o>> {
        self.nodes().find(|node| !self.is_in_sync(*node))
    }
}

/// How many of `others` share a zone with `node`, and how many its host.
pub(super) fn crowding<'o>(
    node: Node<'_>,
    others: impl Iterator<Item = Node<'o>> + Clone,
) -> (usize, usize) {
    let in_zone =
        others.clone().filter(|other| other.directives.zone == node.directives.zone).count();
    (in_zone, others.filter(|other| other.host() == node.host()).count())
}

impl<'o> Layout<'o> {
    pub(super) fn new(seen: &Observation<'o>) -> Self {
        let shape = seen.declared().fold(seen.own.directives.shape, |shape, node| Shape {
            shards: shape.shards.max(node.directives.shape.shards),
            replicas: shape.replicas.max(node.directives.shape.replicas),
            ..shape
        });
        let (shards, free) = (Vec::new(), Vec::new());
        let mut layout = Layout { shape, shards, free, kept: kept(seen, shape), is_whole: false };
        if shape.is_cluster {
            layout.add_cluster(seen);
        } else if let Some(primary) = seen
            .members()
            .filter(|node| node.lossless.is_serving)
            .max_by_key(|node| node.lossless.term)
        {
            let others = seen.members().filter(|node| *node != primary);
            let (replicas, free) = others
                .partition(|node| node.replication.is_replica || node.lossless.shard.is_some());
            (layout.free, layout.is_whole) = (free, true);
            layout.shards.push(Shard { primary, replicas, stage: Stage::Regular });
        }
        layout
    }

    fn add_cluster(&mut self, seen: &Observation<'o>) {
        let replicas =
            |of: Node<'o>| seen.members().filter(move |node| is_replica_of(seen, *node, of));
        let shard =
            |primary, stage| Shard { primary, replicas: replicas(primary).collect(), stage };
        let owners = seen
            .members()
            .filter(|node| node.lossless.is_serving && !node.cluster.slots.is_empty());
        self.shards = owners.map(|primary| shard(primary, Stage::Regular)).collect();
        let served: usize = self.shards.iter().map(|shard| shard.primary.cluster.slots.len()).sum();
        self.is_whole = served == SLOTS;
        let may_scale = self.is_whole && seen.disagreement().is_none();
        while may_scale && self.shards.len() < self.shape.shards {
            let is_unused =
                |node: &Node<'o>| !node.replication.is_replica && self.shard_of(*node).is_none();
            let candidates = self.kept.iter().copied().filter(is_unused);
            let primaries = self.shards.iter().map(|shard| shard.primary);
            let best = candidates.min_by_key(|node| {
                (
                    !node.activity.is_busy,
                    Reverse(replicas(*node).count()),
                    crowding(*node, primaries.clone()),
                )
            });
            let Some(primary) = best else { break };
            self.shards.push(shard(primary, Stage::New));
        }
        if may_scale {
            self.mark_surplus_shards();
        }
        let is_free = |node: &Node<'o>| {
            let is_empty = !node.replication.has_data
                && !node.replication.is_replica
                && node.lossless.shard.is_none();
            self.shard_of(*node).is_none()
                && node.cluster.slots.is_empty()
                && (self.is_whole || is_empty || !Rule::ServedSlots.applies())
                && !node.activity.is_busy
                && replicas(*node).next().is_none()
        };
        self.free = seen.members().filter(is_free).collect();
    }

    /// Prefers a shard that has begun to drain, and then one whose servers are leaving anyway.
    fn mark_surplus_shards(&mut self) {
        let largest =
            self.shards.iter().map(|shard| shard.primary.cluster.slots.len()).max().unwrap_or(0);
        for _ in self.shape.shards..self.shards.len() {
            let regular =
                self.shards.iter().enumerate().filter(|(_, shard)| shard.stage == Stage::Regular);
            let surplus = regular.rev().min_by_key(|(_, shard)| {
                let has_begun = shard.primary.cluster.slots.len() * 100 < largest * 97;
                (
                    if has_begun { shard.primary.cluster.slots.len() } else { SLOTS },
                    self.kept_in(shard),
                )
            });
            if let Some((index, _)) = surplus {
                self.shards[index].stage = Stage::Draining;
            }
        }
    }

    pub(super) fn keeps(&self, node: Node<'_>) -> bool {
        self.kept.iter().any(|kept| kept.run == node.run)
    }

    pub(super) fn kept_in(&self, shard: &Shard<'_>) -> usize {
        shard.nodes().filter(|node| self.keeps(*node)).count()
    }

    /// A shard with slots that has too few replicas.
    pub(super) fn short_shard(&self) -> Option<&Shard<'o>> {
        let mut regular = self.shards.iter().filter(|shard| shard.stage == Stage::Regular);
        regular.find(|shard| shard.replicas.len() < self.shape.replicas)
    }

    pub(super) fn lacks_nodes(&self) -> bool {
        self.kept.len() < self.shape.data_nodes()
    }

    pub(super) fn shard_of(&self, node: Node<'_>) -> Option<&Shard<'o>> {
        self.shards.iter().find(|shard| shard.nodes().any(|member| member.run == node.run))
    }

    /// A sentence about keys that are not served.
    pub(super) fn outage(&self, seen: &Observation<'_>) -> Option<String> {
        // During a failover, a server that is out of sync cannot tell that another will be elected.
        let has_copy =
            |shard| seen.members().any(|n| n.lossless.is_in_sync && n.lossless.shard == shard);
        let is_lost =
            |node: &Node<'_>| node.lossless.service.is_lost() && !has_copy(node.lossless.shard);
        let text = match seen.members().find(is_lost) {
            Some(node) => format!(
                "No in-sync copy of the shard of {node} is left among the running servers. Start \
                 any others, or run holdfast lossless recover"
            ),
            None if self.shape.is_cluster => "Some slots have no serving primary".into(),
            None => "No primary is serving. If that lasts, see holdfast lossless status".into(),
        };
        (!self.is_whole).then(|| text + &removed_servers(seen).unwrap_or_default())
    }
}

/// Further sentences about the owners of slots and the witnesses that `deployment-peers` no longer
/// leads to, as after a StatefulSet has been scaled in too early.
fn removed_servers(seen: &Observation<'_>) -> Option<String> {
    let owners = seen.cluster.iter().map(|(node, _)| node);
    let owners = owners.filter(|node| node.has_slots && seen.find(&node.id).is_none());
    let addresses = owners.filter_map(|node| node.address.as_ref());
    let addresses: BTreeSet<&Address> = addresses.chain(witnesses::lost_majority(seen)).collect();
    let names = Vec::from_iter(addresses.iter().map(ToString::to_string)).join(", ");
    (seen.absent.is_empty() && !addresses.is_empty()).then(|| {
        format!(
            ". Waiting for the servers that were at {names}, which deployment-peers no longer \
             leads to. If they were removed, start them again with their directories"
        )
    })
}

/// After a failover, the lossless shard shows this before a server has heard of its new primary.
fn is_replica_of(seen: &Observation<'_>, node: Node<'_>, primary: Node<'_>) -> bool {
    let is_in_shard = |server: Node<'_>| {
        server.lossless.shard.is_some() && server.lossless.shard == primary.lossless.shard
    };
    match &node.replication.primary {
        Some(id) if *id == primary.node => true,
        _ if !is_in_shard(node) || !primary.lossless.is_serving || node == primary => false,
        Some(id) => seen.find(id).is_none_or(is_in_shard),
        None => !node.lossless.is_serving && !node.cluster.slots.is_empty(),
    }
}

/// A missing peer keeps its place for `deployment-replace-after`.
fn kept<'o>(seen: &Observation<'o>, shape: Shape) -> Vec<Node<'o>> {
    let awaited = seen.absent.iter().filter(|peer| peer.duration < seen.declaration.replace_after);
    let present = seen.declared().filter(|node| !node.directives.is_witness_only);
    let mut places: Vec<_> = awaited.map(|absent| (absent.rank(), None)).collect();
    places.extend(present.map(|node| (node.rank(), Some(node))));
    places.sort_by_key(|(rank, _)| *rank);
    places.into_iter().take(shape.data_nodes()).filter_map(|(_, node)| node).collect()
}
