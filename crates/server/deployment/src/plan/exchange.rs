//! Exchanges the replicas of two shards, so that fewer copies of a shard share a host or a zone.
//!
//! No spare is needed, so the first shard lacks a copy meanwhile:
//!
//! 1. [`begin`] empties its crowded replica.
//! 2. [`proceed`] makes that server an additional replica of the second shard.
//! 3. The second shard loses its surplus replica, which is the one that suits the first best.
//! 4. That server is added to the first shard, like any missing replica.
//!
//! If a server comes or goes before step 2, the emptied server returns to its shard. The later
//! steps wait only until all copies are in sync. Each exchange lowers the number of crowded pairs,
//! so exchanges end.

use super::layout::{Layout, Shard, Stage, crowding};
use super::{Planned, check_health, copies, step};
use crate::observation::{Node, Observation};
use crate::order::Order;
use crate::rule::Rule;

pub(super) fn begin<'o>(seen: &Observation<'o>, layout: &Layout<'o>) -> Planned {
    if !is_allowed(seen, layout) || !layout.shards.iter().all(|shard| is_full(layout, shard)) {
        return Ok(());
    }
    for shard in &layout.shards {
        let mut replicas = shard.replicas.iter().copied();
        if let Some(node) = replicas.find(|node| partner(layout, shard, *node).is_some()) {
            Rule::Healthy.assert(layout.is_whole && shard.syncing().is_none());
            let text = format!(
                "Exchanging the replica {node} of {}, because it shares a host or zone with \
                 another copy of that shard",
                shard.primary
            );
            return step(node, Order::Release, text);
        }
    }
    Ok(())
}

pub(super) fn proceed<'o>(seen: &Observation<'o>, layout: &Layout<'o>) -> Planned {
    let mut others = layout.shards.iter().filter(|shard| !is_full(layout, shard));
    let mut free = layout.free.iter().copied().filter(|node| layout.keeps(*node));
    if let (Some(shard), None, Some(node), None) =
        (others.next(), others.next(), free.next(), free.next())
        && shard.replicas.len() + 1 == layout.shape.replicas
        && is_allowed(seen, layout)
        && check_health(seen, layout).is_ok()
        && let Some(partner) = partner(layout, shard, node)
    {
        return copies::attach(node, partner.primary);
    }
    Ok(())
}

/// How well `replica` of the shard `from` suits the shard `to`, compared with its own.
pub(super) fn suitability(replica: Node<'_>, from: &Shard<'_>, to: &Shard<'_>) -> (bool, isize) {
    (replica.may_succeed(to.primary), cost(replica, from, replica) - cost(replica, to, replica))
}

/// An exchange must not begin during a rolling update or a drain.
fn is_allowed(seen: &Observation<'_>, layout: &Layout<'_>) -> bool {
    seen.is_stable
        && seen.absent.is_empty()
        && layout.shards.iter().all(|own| own.stage == Stage::Regular && own.stopping().is_none())
}

fn is_full(layout: &Layout<'_>, shard: &Shard<'_>) -> bool {
    shard.replicas.len() == layout.shape.replicas
}

/// The shard in which `node` should take the place of a replica that suits `shard` better.
fn partner<'l, 'o>(
    layout: &'l Layout<'o>,
    shard: &Shard<'o>,
    node: Node<'o>,
) -> Option<&'l Shard<'o>> {
    if cost(node, shard, node) == 0 || !can_spare(shard, node) && Rule::KeepWritable.applies() {
        return None;
    }
    let others = layout.shards.iter().filter(|other| other.primary != shard.primary);
    let pairs = others.flat_map(|other| other.replicas.iter().map(move |own| (other, *own)));
    let gains = pairs
        .filter(|(other, own)| node.may_succeed(other.primary) && own.may_succeed(shard.primary))
        .map(|(other, own)| {
            let before = cost(node, shard, node) + cost(own, other, own);
            (other, before - cost(own, shard, node) - cost(node, other, own))
        });
    gains.filter(|(_, gain)| *gain > 0).max_by_key(|(_, gain)| *gain).map(|(other, _)| other)
}

/// Whether a shard can do without `node` for a while. One copy suffices only if the loss of its
/// host would have taken `node` too.
fn can_spare(shard: &Shard<'_>, node: Node<'_>) -> bool {
    let remaining = shard.nodes().filter(|own| *own != node).count();
    remaining >= usize::from(shard.primary.lossless.needed_copies)
        && (remaining > 1 || node.host() == shard.primary.host())
}

/// How many zones and hosts `node` shares with the servers of a shard, except with `leaving`.
fn cost(node: Node<'_>, shard: &Shard<'_>, leaving: Node<'_>) -> isize {
    let (in_zone, on_host) = crowding(node, shard.nodes().filter(|own| *own != leaving));
    (in_zone + on_host) as isize
}
