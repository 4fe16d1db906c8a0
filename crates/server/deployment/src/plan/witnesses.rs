//! Gives all shards the same witnesses: three or five members, spread over zones and hosts.

use super::layout::{Layout, crowding};
use super::{Next, Planned, step, when_calm};
use crate::observation::{Node, Observation};
use crate::order::Order;
use lossless::{Address, WitnessId, WitnessRef};
use machine::Span;
use std::collections::BTreeSet;

/// How long a witness may be restarting. Replacing it moves no data, and lets the deployment
/// survive another failure.
pub(super) const PATIENCE: Span = Span::secs(10);

/// The witnesses of the manager's shard, or else of any.
pub(super) fn current<'o>(seen: &Observation<'o>) -> &'o [WitnessRef] {
    let named = seen.members().filter(|node| !node.lossless.witnesses.is_empty());
    let best = named.min_by_key(|node| {
        (!node.activity.is_leader, !node.lossless.is_serving, node.lossless.shard.is_none())
    });
    best.map_or(&[], |node| &node.report.lossless.witnesses)
}

/// The witnesses that a new member uses if it founds a shard. A list needs three different
/// addresses, which the current witnesses lack after a recovery, or if one has moved to the address
/// of a lost one.
pub(super) fn for_new_member(seen: &Observation<'_>) -> Vec<Address> {
    let addresses: Vec<Address> = current(seen).iter().map(|named| named.address.clone()).collect();
    let distinct = addresses.iter().collect::<BTreeSet<_>>().len();
    if distinct == addresses.len() && distinct >= 3 {
        return addresses;
    }
    let chosen = choose(seen.declared(), &Layout::new(seen), current(seen));
    chosen.iter().map(|node| node.address().clone()).collect()
}

/// Whether `node` is this witness. One that is only configured has no ID yet.
fn is_witness(node: Node<'_>, witness: &WitnessRef) -> bool {
    match witness.id {
        WitnessId(0) => *node.address() == witness.address,
        id => node.as_witness.witness == Some(id),
    }
}

/// The addresses of the witnesses that are gone, if the others are no majority.
pub(super) fn lost_majority<'o>(seen: &Observation<'o>) -> Vec<&'o Address> {
    let is_gone = |witness: &&WitnessRef| !seen.members().any(|node| is_witness(node, witness));
    let gone = Vec::from_iter(current(seen).iter().filter(is_gone).map(|witness| &witness.address));
    if 2 * gone.len() >= current(seen).len() { gone } else { Vec::new() }
}

/// Whether a witness is gone, and `node` is not one itself, so that it may have to replace that.
pub(super) fn may_need(seen: &Observation<'_>, node: Node<'_>) -> bool {
    let is_gone = |witness| !seen.members().any(|node| is_witness(node, witness));
    let is_short = current(seen).len() == 1 || current(seen).iter().any(is_gone);
    is_short && !current(seen).iter().any(|witness| is_witness(node, witness))
}

/// The best witnesses among `nodes`, with as few changes to `current` as that allows.
pub(super) fn choose<'o>(
    nodes: impl Iterator<Item = Node<'o>>,
    layout: &Layout<'o>,
    current: &[WitnessRef],
) -> Vec<Node<'o>> {
    let mut rest: Vec<Node<'o>> = nodes.filter(|node| node.as_witness.witness.is_some()).collect();
    let hosts = rest.iter().map(Node::host).collect::<BTreeSet<_>>().len();
    // A spare may be about to be removed by scaling in, which begins with the last.
    let is_spare = |node: Node<'o>| !layout.keeps(node) && !node.directives.is_witness_only;
    let staying = rest.iter().filter(|node| !is_spare(**node)).count();
    let mut chosen = Vec::new();
    while chosen.len() < if hosts.min(staying) >= 5 { 5 } else { 3 } {
        let best = rest.iter().copied().enumerate().min_by_key(|(_, node)| {
            let (in_zone, on_host) = crowding(*node, chosen.iter().copied());
            let is_new = !current.iter().any(|witness| is_witness(*node, witness));
            let spare_rank = is_spare(*node).then(|| node.rank());
            // A rolling update may stop another witness while such a spare is being removed.
            (
                spare_rank.filter(|_| node.activity.expects_removal),
                in_zone,
                on_host,
                spare_rank,
                is_new,
            )
        });
        let Some((index, _)) = best else { break };
        chosen.push(rest.remove(index));
    }
    chosen
}

fn best<'o>(seen: &Observation<'o>, layout: &Layout<'o>) -> Vec<Node<'o>> {
    let candidates = seen
        .members()
        .filter(|node| node.entry.is_some() && !node.activity.lifecycle.is_stopping());
    choose(candidates, layout, current(seen))
}

/// Replaces witnesses that are gone, unless a peer has been missing for less than `patience`.
/// A witness that waits to stop is replaced at once.
pub(super) fn repair<'o>(seen: &Observation<'o>, layout: &Layout<'o>, patience: Span) -> Planned {
    let find = |witness| seen.members().find(|node| is_witness(*node, witness));
    let is_expected = seen.absent.iter().any(|absent| absent.duration < patience)
        || patience > Span(0) && seen.nodes.iter().any(|node| node.as_witness.witness.is_none());
    if current(seen).iter().filter_map(find).any(|node| node.activity.lifecycle.is_retained()) {
        let staying = best(seen, layout);
        if staying.len() >= 3 || current(seen).iter().all(|witness| find(witness).is_some()) {
            return apply(seen, &staying);
        }
        // No server can replace it, but it may stop once a witness that is gone has a successor.
        let members = seen.members().filter(|node| node.entry.is_some());
        return apply(seen, &choose(members, layout, current(seen)));
    }
    match current(seen).iter().map(find).collect::<Option<Vec<_>>>() {
        // After a recovery, the primary is its only witness.
        Some(witnesses) if witnesses.len() == 1 => apply(seen, &best(seen, layout)),
        Some(witnesses) => apply(seen, &witnesses),
        None if is_expected => Ok(()),
        None => apply(seen, &best(seen, layout)),
    }
}

/// Names a witness that waits to stop in vain.
pub(super) fn check_successors(seen: &Observation<'_>) -> Planned {
    let staying = seen.members().filter(|node| !node.activity.lifecycle.is_stopping()).count();
    match seen.members().find(|node| node.activity.lifecycle.is_retained()).filter(|_| staying < 3)
    {
        Some(node) => Err(Next::Problem(format!(
            "{node} waits to stop, but fewer than three servers remain as witnesses. Add a server"
        ))),
        None => Ok(()),
    }
}

pub(super) fn spread<'o>(seen: &Observation<'o>, layout: &Layout<'o>) -> Planned {
    when_calm(seen, apply(seen, &best(seen, layout)))
}

/// Changes the first server that has other witnesses. The manager is first, as [`current`] reads
/// its own.
fn apply(seen: &Observation<'_>, witnesses: &[Node<'_>]) -> Planned {
    let has_them = |node: &Node<'_>| {
        let is_named = |chosen: &Node<'_>| {
            node.lossless
                .witnesses
                .iter()
                .any(|named| is_witness(*chosen, named) && named.address == *chosen.address())
        };
        node.lossless.witnesses.len() == witnesses.len() && witnesses.iter().all(is_named)
    };
    // A cluster node without a shard needs them for the day that it gets a slot.
    let decides = |node: &Node<'_>| {
        node.lossless.is_serving
            || node.lossless.shard.is_none() && node.directives.shape.is_cluster
    };
    let outdated = seen
        .members()
        .filter(|node| decides(node) && !node.activity.is_starting && !has_them(node));
    match outdated.min_by_key(|node| !node.activity.is_leader) {
        Some(node) if witnesses.len() >= 3 && !node.lossless.is_changing_witnesses => {
            let names: Vec<String> = witnesses.iter().map(Node::to_string).collect();
            let order =
                Order::Witnesses(witnesses.iter().map(|node| node.address().clone()).collect());
            step(node, order, format!("Making {} the witnesses of {node}", names.join(", ")))
        }
        _ => Ok(()),
    }
}
