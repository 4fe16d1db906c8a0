//! The topology of a cluster. One node's view gives the members; a reachable member speaks for
//! itself, because only it knows its open slots and it learns first of its new role.

use super::{Samples, node};
use crate::deployment::{Deployment, Kind, Node, OpenSlot, Role, Shard};
use crate::reading::Reading;
use client::Address;
use planner::{Node as Line, Slots};
use std::cmp::Reverse;
use std::collections::BTreeSet;

pub(super) fn named(seed: &Address, samples: &Samples) -> Vec<Address> {
    let members = members(seed, samples).into_iter();
    members.map(|(address, _)| address).filter(|(_, port)| *port != 0).collect()
}

/// Each member with the address at which to read it.
fn members(seed: &Address, samples: &Samples) -> Vec<(Address, Line)> {
    let Some((host, text)) = best_view(seed, samples) else { return Vec::new() };
    // The seed may be reachable only at the address that was given.
    let seed_id =
        samples.get(seed).and_then(|reading| reading.latest.as_deref()?.own_line(&seed.0));
    let address = |line: &Line| match &seed_id {
        Some(own) if own.id == line.id => seed.clone(),
        // Its host is unknown too.
        _ if line.port == 0 => (line.id.chars().take(8).collect(), 0),
        _ => line.address(),
    };
    let lines = text.lines().filter_map(|line| Line::read(line, host));
    let mut members: Vec<_> =
        lines.filter(|line| !line.is("handshake")).map(|line| (address(&line), line)).collect();
    members.sort_by(|a, b| (&a.0, &a.1.id).cmp(&(&b.0, &b.1.id)));
    members
}

/// The CLUSTER NODES that gives the members, with the host that has sent it. It is the largest,
/// because a node that has been removed knows only itself.
fn best_view<'s>(seed: &Address, samples: &'s Samples) -> Option<(&'s str, &'s str)> {
    let mut views: Vec<_> = samples
        .iter()
        .filter_map(|(address, sample)| Some((address, sample, sample.latest.as_deref()?)))
        .collect();
    views.sort_by_cached_key(|(address, sample, reading)| {
        let size = reading.cluster_nodes.lines().count();
        (size > 1 && sample.error.is_none(), size, *address == seed)
    });
    // A node of another cluster may have taken a member's address. No member knows its ID.
    let is_known = |address: &Address, reading: &Reading| {
        let Some(own) = reading.own_line(&address.0) else { return false };
        views.iter().any(|(at, _, other)| *at != address && other.cluster_nodes.contains(&own.id))
    };
    let mut best_first = views.iter().rev();
    let (address, _, reading) =
        best_first.find(|(address, _, reading)| *address == seed || is_known(address, reading))?;
    Some((&address.0, &reading.cluster_nodes))
}

pub(super) fn assemble(seed: &Address, samples: &Samples) -> Deployment {
    let members = members(seed, samples).into_iter();
    let (mut nodes, lines): (Vec<Node>, Vec<Line>) =
        members.map(|(address, line)| member(&address, line, samples)).unzip();
    let index = |id: &str| lines.iter().position(|line| line.id == id);
    let mut open_slots = BTreeSet::new();
    for (own, (node, line)) in nodes.iter_mut().zip(&lines).enumerate() {
        node.role = if line.is_primary() { Role::Primary } else { Role::Replica };
        node.primary = line.primary.as_deref().and_then(index);
        // A replica repeats the open slots of its primary.
        if node.role == Role::Replica {
            continue;
        }
        for (&slot, to) in &line.migrating {
            open_slots.insert(OpenSlot { slot, from: Some(own), to: index(to) });
        }
        for (&slot, from) in &line.importing {
            open_slots.insert(OpenSlot { slot, from: index(from), to: Some(own) });
        }
    }
    let mut shards = super::replication::chains(&nodes);
    assign_slots(&mut shards, &lines);
    Deployment { kind: Kind::Cluster, nodes, shards, open_slots: open_slots.into_iter().collect() }
}

/// A member, and its own line if it is reachable.
fn member(address: &Address, line: Line, samples: &Samples) -> (Node, Line) {
    let mut node = node(address, samples);
    node.id = Some(line.id.clone());
    node.aliases.push(line.address());
    let own = node.reading().and_then(|reading| reading.own_line(&address.0));
    match own {
        Some(own) if own.id == line.id => return (node, own),
        Some(own) => {
            node.error = Some(format!("{} now has another node ID, {}", node.name(), own.id));
            node.latest = None;
        }
        None if address.1 == 0 => node.error = Some(format!("Node {} has no address", line.id)),
        None => {}
    }
    (node, line)
}

/// Gives each slot to the claimant with the highest epoch, and names and sorts the shards by them.
fn assign_slots(shards: &mut [Shard], lines: &[Line]) {
    shards.sort_by_key(|shard| Reverse(lines[shard.primary].epoch));
    let mut is_taken = vec![false; wire::slot::SLOTS];
    for shard in shards.iter_mut() {
        let take = |slot: &u16| !std::mem::replace(&mut is_taken[usize::from(*slot)], true);
        shard.slots = lines[shard.primary].slots.iter().filter(take).collect();
        if !shard.slots.is_empty() {
            shard.name = short(&shard.slots);
        }
    }
    shards.sort_by_key(|shard| (shard.slots.is_empty(), shard.slots.iter().next(), shard.primary));
}

/// The first ranges of a set of slots.
pub fn short(slots: &Slots) -> String {
    const SHOWN: usize = 3;
    let text = slots.plain();
    match text.match_indices(',').nth(SHOWN - 1) {
        Some((end, _)) => format!("{} and {} more", &text[..end], slots.runs().len() - SHOWN),
        None => text,
    }
}
