//! Assigns and moves a cluster's slots and primaries, with the planners of `holdfast cluster`.

use super::layout::{Layout, Shard, Stage, crowding};
use super::{Next, Planned, copies, founding, step, when_calm};
use crate::observation::{Node, Observation};
use crate::order::Order;
use crate::rule::Rule;
use planner::rebalance::{self, RebalanceOptions};
use planner::{Member, Slots, Topology};
use std::collections::{BTreeMap, BTreeSet};
use wire::slot::SLOTS;

/// The most slots of one migration, which starts again from the beginning if it fails.
const BATCH: usize = 512;
/// By how many percent a shard may miss its share of the slots.
const THRESHOLD: f32 = 1.0;

/// Gives a new cluster its slots, in ascending order.
pub(super) fn assign<'o>(seen: &Observation<'o>, layout: &Layout<'o>) -> Planned {
    let owners = seen.members().filter(|node| !node.cluster.slots.is_empty());
    let first = owners
        .clone()
        .filter_map(|node| Some(usize::from(node.cluster.slots.runs().last()?.1) + 1))
        .max();
    let first = first.unwrap_or(0);
    let is_new =
        seen.members().all(|node| node.cluster.balanced_for == 0 && !node.replication.is_replica);
    if !layout.shape.is_cluster || !is_new || first == SLOTS {
        return Ok(());
    }
    // A node that does not answer may have been given these slots.
    let problem = seen.absent.first().map(|peer| peer.why.clone()).or_else(|| seen.disagreement());
    problem.map_or(Ok(()), |why| Err(Next::Problem(why)))?;
    if seen.cluster.iter().any(|(node, _)| node.has_slots && seen.find(&node.id).is_none()) {
        return Ok(());
    }
    // The new shards would be empty, and would replace the server that has the data.
    let with_keys =
        seen.members().find(|node| node.replication.has_data && node.cluster.slots.is_empty());
    if let Some(node) = with_keys.filter(|_| Rule::StrayKeys.applies()) {
        return Err(Next::Problem(founding::keys_without_slots(node)));
    }
    let free = layout.free.iter().copied().filter(|node| layout.keeps(*node));
    let Some(node) = free.min_by_key(|node| crowding(*node, owners.clone())) else {
        return Err(Next::Wait("Waiting for a server that can take slots".into()));
    };
    let remaining = layout.shape.shards.saturating_sub(owners.count()).max(1);
    let last = first + (SLOTS - first).div_ceil(remaining) - 1;
    let order = Order::cluster(&format!("ADDSLOTSRANGE {first} {last}"));
    step(node, order, format!("Assigning slots {first}-{last} to {node}"))
}

/// Moves slots after the number of shards has changed. Other imbalances are the operator's.
pub(super) fn scale<'o>(seen: &Observation<'o>, layout: &Layout<'o>) -> Planned {
    let Layout { shape, shards, .. } = layout;
    let outdated =
        seen.members().find(|node| usize::from(node.cluster.balanced_for) != shape.shards);
    let is_changing = shards.iter().any(|shard| shard.stage != Stage::Regular);
    if !shape.is_cluster || outdated.is_none() && !is_changing {
        return Ok(());
    }
    let new = shards.iter().filter(|shard| shard.stage == Stage::New);
    // Other steps have to free servers first.
    if shards.len() < shape.shards || new.clone().any(|shard| shard.replicas.len() < shape.replicas)
    {
        return Ok(());
    }
    when_calm(seen, record_missing_shard(seen, layout))?;
    when_calm(seen, migrate(layout))?;
    let Some(node) = outdated else { return Ok(()) };
    let text = format!("Recording on {node} that the slots are balanced");
    step(node, Order::Balanced(shape.shards as u16), text)
}

/// The slots of a lost shard have gone to the others, so they are no longer balanced. Without a
/// record of that, the shard that replaces it would look complete after its first migration.
fn record_missing_shard(seen: &Observation<'_>, layout: &Layout<'_>) -> Planned {
    let owners = layout.shards.iter().filter(|shard| shard.stage != Stage::New).count();
    let unaware =
        seen.members().find(|node| usize::from(node.cluster.balanced_for) == layout.shape.shards);
    let Some(node) = unaware.filter(|_| (1..layout.shape.shards).contains(&owners)) else {
        return Ok(());
    };
    let text = format!("Recording on {node} that a shard has no slots");
    step(node, Order::Balanced(owners as u16), text)
}

fn migrate(layout: &Layout<'_>) -> Planned {
    let draining = layout.shards.iter().filter(|shard| shard.stage == Stage::Draining);
    let weights = draining.map(|shard| (shard.primary.node.clone(), 0.0)).collect();
    let topology = topology(&layout.shards);
    let options = RebalanceOptions { weights, use_empty: true, threshold: THRESHOLD };
    let transfers = rebalance::plan(&topology, &options).map_err(Next::Problem)?.transfers;
    let Some(transfer) = transfers.first() else { return Ok(()) };
    let find =
        |id: &str| layout.shards.iter().map(|shard| shard.primary).find(|node| node.node == id);
    let (Some(from), Some(to)) = (find(&transfer.from.id), find(&transfer.to.id)) else {
        return Ok(());
    };
    if to.cluster.slots.is_empty() && to.replication.has_data {
        return copies::clear(to);
    }
    check_room(from, to, transfer.slots.len())?;
    let slots: Slots = transfer.slots.iter().copied().take(BATCH).collect();
    let ranges: String =
        slots.runs().iter().map(|(first, last)| format!(" {first} {last}")).collect();
    let order = Order::cluster(&format!("MIGRATESLOTS SLOTSRANGE{ranges} NODE {}", to.node));
    let text = format!(
        "Migrating {} slots from {from} to {to}, starting at {}",
        slots.len(),
        transfer.slots[0]
    );
    step(from, order, text)
}

/// Holds back slots whose keys would make their new shard evict keys or reject writes. A cache that
/// evicts keys anyway is always full, and could otherwise never be scaled.
fn check_room(from: Node<'_>, to: Node<'_>, slots: usize) -> Planned {
    let incoming = from.memory.used_memory / from.cluster.slots.len().max(1) as u64 * slots as u64;
    let needed = to.memory.used_memory.saturating_add(incoming);
    if to.memory.max_memory == 0
        || needed <= to.memory.max_memory
        || from.memory.has_evicted
        || to.memory.has_evicted
    {
        return Ok(());
    }
    Err(Next::Problem(format!(
        "The maxmemory of {to} is too low for {slots} slots of {from}. Raise it in that shard to \
         at least {}mb, or change deployment-shards",
        needed.div_ceil(1 << 20)
    )))
}

/// Evens out the primaries over zones and hosts.
pub(super) fn spread_primaries<'o>(seen: &Observation<'o>, layout: &Layout<'o>) -> Planned {
    let eligible = layout.shards.iter().flat_map(Shard::nodes).filter(|node| layout.keeps(*node));
    let zones: BTreeMap<_, _> =
        eligible.map(|node| (node.node.clone(), node.directives.zone.clone())).collect();
    let topology = topology(&layout.shards);
    let failovers = planner::primaries::plan(&topology, &zones);
    let first = failovers
        .first()
        .and_then(|failover| seen.find(&failover.from.id).zip(seen.find(&failover.to.id)));
    let Some((primary, replica)) = first else { return Ok(()) };
    // An outage that is too short for the manager to notice can still cost a primary its role.
    if seen.recent_primaries.contains(&replica.node) {
        return Err(Next::Wait(format!("Waiting before {replica} becomes a primary again")));
    }
    when_calm(seen, copies::fail_over(primary, replica))
}

fn topology(shards: &[Shard<'_>]) -> Topology {
    let member = |(node, primary): (Node<'_>, Node<'_>)| Member {
        node: planner::Node {
            id: node.node.clone(),
            host: node.host().into(),
            flags: (!node.may_succeed(primary)).then(|| "nofailover".into()).into_iter().collect(),
            primary: node.replication.primary.clone(),
            slots: node.cluster.slots.clone(),
            ..planner::Node::default()
        },
        view: String::new(),
        known: BTreeSet::new(),
        unlinked: Vec::new(),
        others: Vec::new(),
    };
    let nodes = shards.iter().flat_map(|shard| shard.nodes().map(|node| (node, shard.primary)));
    let members = nodes.map(member).collect();
    Topology { members, unreachable_nodes: Vec::new() }
}
