//! Gives every shard its replicas, and takes data off the servers that should have none.

use super::layout::{Layout, Shard, Stage, crowding};
use super::{Next, Planned, exchange, step, when_calm};
use crate::observation::{Node, Observation};
use crate::order::Order;
use crate::rule::Rule;
use machine::Span;
use std::cmp::Reverse;

/// For how long a cluster node that is not among the peers may be restarting.
const RESTART_TIME: Span = Span::secs(10);

/// Adds a replica to a shard that has too few copies.
pub(super) fn repair(layout: &Layout<'_>) -> Planned {
    add_replica(layout, |shard| shard.nodes().count())
}

/// Gives a replica to a shard that cannot do without its stopping servers. Without a spare, another
/// shard has to give up a replica: one that it can do without, or any if data would be lost.
pub(super) fn rescue<'o>(seen: &Observation<'o>, layout: &Layout<'o>) -> Planned {
    let staying = |shard: &Shard<'o>| {
        shard.nodes().filter(|node| !node.activity.lifecycle.is_stopping()).count()
    };
    let short = layout.shards.iter().filter_map(|shard| {
        let waiting = shard.nodes().find(|node| node.activity.lifecycle.is_retained())?;
        (staying(shard) < shard.primary.copies_to_stay()).then_some((shard, waiting))
    });
    let Some((shard, waiting)) = short.min_by_key(|(shard, _)| staying(shard)) else {
        return Ok(());
    };
    let stays = |node: &Node<'o>| {
        !node.activity.lifecycle.is_stopping() && !node.directives.is_witness_only
    };
    if let Some(node) =
        layout.free.iter().copied().find(|node| stays(node) && !node.activity.is_starting)
    {
        return attach(node, shard.primary);
    }
    // A replica that has just been removed is not free until it has saved its data.
    if let Some(node) = seen.members().find(|node| stays(node) && layout.shard_of(*node).is_none())
    {
        return Err(Next::Wait(format!("Waiting for {node} to replace {waiting}")));
    }
    let may_give = |donor: &&Shard<'o>| {
        let in_sync = donor.nodes().filter(|node| stays(node) && donor.is_in_sync(*node));
        let has_surplus = in_sync.count() > donor.primary.copies_to_stay();
        stays(&donor.primary) && (has_surplus || staying(shard) == 0)
    };
    let donors = layout.shards.iter().filter(may_give);
    let replicas = donors.map(|donor| Vec::from_iter(donor.replicas.iter().copied().filter(stays)));
    let Some(node) = replicas.max_by_key(Vec::len).and_then(|mut replicas| replicas.pop()) else {
        let text = "waits to stop, but its shard needs its copy, and no server can replace it";
        return Err(Next::Problem(format!("{waiting} {text}. Add a server")));
    };
    let text = format!(
        "Taking the replica {node} from its shard, because too many copies of the shard of {} are \
         stopping",
        shard.primary
    );
    step(node, Order::Release, text)
}

fn add_replica<'o>(layout: &Layout<'o>, copies: impl Fn(&Shard<'o>) -> usize) -> Planned {
    let is_short = |shard: &&Shard<'o>| {
        shard.stage != Stage::Draining && copies(shard) <= layout.shape.replicas
    };
    let short = layout.shards.iter().filter(is_short);
    let Some(shard) = short.clone().min_by_key(|shard| (shard.stage == Stage::New, copies(shard)))
    else {
        return Ok(());
    };
    let free = layout
        .free
        .iter()
        .copied()
        .filter(|node| layout.keeps(*node) && !node.activity.is_starting);
    let best = free.clone().min_by_key(|node| {
        // A server that suits few other shards goes first, or the last shard may get a bad one.
        let rivals = free.clone().chain(short.clone().flat_map(Shard::nodes));
        (crowding(*node, shard.nodes()), Reverse(crowding(*node, rivals)))
    });
    best.map_or(Ok(()), |node| attach(node, shard.primary))
}

/// Makes a free server a replica.
pub(super) fn attach(node: Node<'_>, primary: Node<'_>) -> Planned {
    clear(node)?;
    let order = Order::Replicate(primary.node.clone(), primary.address().clone());
    step(node, order, format!("Making {node} a replica of {primary}"))
}

/// Makes a free server an empty spare.
pub(super) fn clear(node: Node<'_>) -> Planned {
    if !node.replication.has_data && !node.replication.is_replica && node.lossless.shard.is_none() {
        Ok(())
    } else if node.activity.is_busy {
        Err(Next::Wait(format!("Waiting for {node}, which is saving its data or stopping")))
    } else {
        assert!(node.cluster.slots.is_empty(), "a node with slots is never emptied");
        step(node, Order::Release, format!("Emptying {node}, which is in no shard"))
    }
}

/// Moves copies to the servers that should have them, by adding one before it removes one.
pub(super) fn relocate<'o>(seen: &Observation<'o>, layout: &Layout<'o>) -> Planned {
    layout.free.iter().copied().try_for_each(clear)?;
    when_calm(seen, add_replica(layout, |shard| layout.kept_in(shard)))?;
    let regular = layout.shards.iter().filter(|shard| shard.stage != Stage::Draining);
    let has_enough = |shard: &&Shard<'o>| layout.kept_in(shard) > layout.shape.replicas;
    for shard in regular.filter(|shard| has_enough(shard) || !Rule::AddFirst.applies()) {
        let removal = remove_copy(layout, shard);
        // In an exchange, the other shard needs the surplus replica, even during a rolling update.
        let is_urgent = layout.short_shard().is_some() && layout.keeps(shard.primary);
        if is_urgent { removal } else { when_calm(seen, removal) }?;
    }
    Ok(())
}

/// The shard has enough copies on servers that stay, and all are in sync.
fn remove_copy<'o>(layout: &Layout<'o>, shard: &Shard<'o>) -> Planned {
    let (primary, replicas) = (shard.primary, shard.replicas.iter().copied());
    if !layout.keeps(primary) {
        return match replicas.clone().find(|node| layout.keeps(*node) && node.may_succeed(primary))
        {
            Some(replica) => fail_over(primary, replica),
            None => Err(Next::Problem(format!(
                "{primary} should hold no data, but the configuration of its replicas lets none \
                 replace it"
            ))),
        };
    }
    let short = layout.short_shard();
    let worst = replicas.max_by_key(|node| {
        let suitability = short.map(|short| exchange::suitability(*node, shard, short));
        (!layout.keeps(*node), suitability, crowding(*node, shard.nodes()))
    });
    match worst.filter(|_| shard.replicas.len() > layout.shape.replicas) {
        Some(_) if let Some(node) = shard.stopping() => {
            Err(Next::Wait(format!("Waiting for {node}, which is stopping")))
        }
        Some(node) => {
            Rule::KeepSuccessor
                .assert(shard.nodes().all(|node| !node.activity.lifecycle.is_stopping()));
            Rule::Healthy.assert(layout.is_whole && shard.syncing().is_none());
            Rule::AddFirst.assert(layout.kept_in(shard) > layout.shape.replicas);
            step(node, Order::Release, format!("Removing the surplus replica {node} of {primary}"))
        }
        None => Ok(()),
    }
}

/// Takes the role from a primary whose `maxmemory` is too low, for as long as it keeps its keys.
pub(super) fn relieve_small_primaries(layout: &Layout<'_>) -> Planned {
    for shard in layout.shards.iter().filter(|shard| shard.primary.memory.has_raised_limit) {
        let primary = shard.primary;
        let candidates = shard.replicas.iter().copied().filter(|node| {
            node.replication.is_electable
                && !node.activity.is_busy
                && shard.is_in_sync(*node)
                && primary.memory().fits_better_in(node.memory.max_memory)
        });
        let largest =
            candidates.max_by_key(|node| (node.memory.max_memory == 0, node.memory.max_memory));
        if let Some(replica) = largest.filter(|_| !primary.activity.is_busy) {
            return fail_over(primary, replica);
        }
    }
    Ok(())
}

pub(super) fn fail_over(primary: Node<'_>, replica: Node<'_>) -> Planned {
    let text = format!("Failing over from {primary} to {replica}");
    if primary.directives.shape.is_cluster {
        step(replica, Order::cluster("FAILOVER"), text)
    } else {
        step(primary, Order::Failover(replica.address().clone()), text)
    }
}

/// Removes from the cluster a node that is gone. Every shard has its copies without it.
pub(super) fn forget(seen: &Observation<'_>) -> Planned {
    let gone =
        seen.cluster.iter().filter(|(known, _)| !known.has_slots && seen.find(&known.id).is_none());
    let (Some((node, silence)), Some(manager)) =
        (gone.max_by_key(|(_, silence)| *silence), seen.find(&seen.own.node))
    else {
        return forget_on_members(seen);
    };
    if *silence < RESTART_TIME {
        return Err(Next::Wait(format!("Waiting for the cluster node {} to return", node.id)));
    }
    let text = format!("Forgetting the cluster node {}, which is gone", node.id);
    step(manager, Order::cluster(&format!("FORGET {}", node.id)), text)
}

/// Removes a node that the manager no longer knows from a member that still does. The ban that
/// spreads CLUSTER FORGET lasts only a minute, and a new manager may never have known the node.
fn forget_on_members(seen: &Observation<'_>) -> Planned {
    let is_gone = |id: &&String| {
        seen.find(id).is_none() && seen.cluster.iter().all(|(node, _)| node.id != **id)
    };
    for member in seen.members() {
        if let Some(id) = member.cluster.failed_nodes.iter().find(is_gone) {
            let text = format!("Making {member} forget the cluster node {id}, which is gone");
            return step(member, Order::cluster(&format!("FORGET {id}")), text);
        }
    }
    Ok(())
}
