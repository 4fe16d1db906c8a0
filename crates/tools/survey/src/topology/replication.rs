//! The topology of primaries and replicas, with or without Sentinels.

use super::{Samples, node};
use crate::deployment::{Deployment, Kind, Node, Role, Shard};
use crate::reading::{Group, Reading};
use client::Address;
use client::info::address;
use std::collections::BTreeMap;

/// The addresses that a server or Sentinel names.
pub(super) fn peers(reading: &Reading) -> Vec<Address> {
    let mut peers: Vec<Address> = reading.replicas().map(|(address, _)| address).collect();
    peers.extend(reading.primary().into_iter().chain(reading.waiting_replicas()));
    peers.extend(
        reading.info.with_prefix("deployment_member").filter_map(|(_, line)| address(line)),
    );
    for group in &reading.groups {
        peers.extend(group.primary.ip_and_port());
        peers.extend(group.replicas.iter().chain(&group.sentinels).cloned());
    }
    // A client that reads the replication stream, such as `redis-cli --rdb`, has no port.
    peers.retain(|(_, port)| *port != 0);
    peers
}

pub(super) fn assemble(kind: Kind, seed: &Address, samples: &Samples) -> Deployment {
    let nodes = distinct(seed, samples);
    let mut deployment = Deployment { kind, nodes, ..Deployment::default() };
    let relations: Vec<_> =
        deployment.nodes.iter().map(|node| relation(&deployment, node)).collect();
    for (node, relation) in deployment.nodes.iter_mut().zip(relations) {
        (node.role, node.primary) = relation;
    }
    deployment.shards = match kind {
        Kind::Sentinel => groups(&mut deployment),
        _ => chains(&deployment.nodes),
    };
    if kind == Kind::Replication {
        name_replica_set(&mut deployment);
    }
    deployment
}

/// The shard of a replica set keeps its name in a failover.
fn name_replica_set(deployment: &mut Deployment) {
    let serving = Vec::from_iter(deployment.serving().map(|shard| shard.primary));
    if let ([primary], Some(name)) = (&serving[..], deployment.name().map(String::from))
        && let Some(shard) = deployment.shards.iter_mut().find(|shard| shard.primary == *primary)
    {
        shard.name = name;
    }
}

/// One node for each process, however many addresses it has.
fn distinct(seed: &Address, samples: &Samples) -> Vec<Node> {
    let mut nodes: Vec<Node> = Vec::new();
    let mut indexes: BTreeMap<String, usize> = BTreeMap::new();
    for address in std::iter::once(seed).chain(samples.keys().filter(|address| *address != seed)) {
        let mut new = node(address, samples);
        let run_id = new
            .latest
            .as_deref()
            .and_then(|reading| reading.info.field("run_id"))
            .map(String::from);
        let keys = [Some(format!("{}:{}", new.host, address.1)), run_id];
        let known = keys.iter().flatten().find_map(|key| indexes.get(key).copied());
        indexes.extend(keys.into_iter().flatten().map(|key| (key, known.unwrap_or(nodes.len()))));
        let Some(known) = known.map(|index| &mut nodes[index]) else {
            nodes.push(new);
            continue;
        };
        if new.error.is_none()
            && (known.error.is_some() || is_proxy_port(known) && !is_proxy_port(&new))
        {
            std::mem::swap(known, &mut new);
        }
        known.aliases.extend(new.aliases.into_iter().chain([new.address]));
    }
    nodes.sort_by(|a, b| a.address.cmp(&b.address));
    nodes
}

/// Whether a proxy has led to this reading. A proxy port is no address for its primary: changes
/// that are sent there apply to all servers, and it closes when its own server leaves.
fn is_proxy_port(node: &Node) -> bool {
    node.reading().is_some_and(|reading| reading.info.field("deployment_proxied") == Some("1"))
}

/// A node's role and primary: by its own last reading, or else by the server that lists it.
fn relation(deployment: &Deployment, node: &Node) -> (Role, Option<usize>) {
    let is_elected = |node: &Node| {
        node.reading().is_some_and(Reading::is_member)
            && node.lossless().is_some_and(|status| status.is_serving)
    };
    // In a replica set, a server that is down has been replaced, whatever it was before.
    let is_replaced =
        node.error.is_some() && !node.latest.as_deref().is_some_and(Reading::is_spare);
    let elected = deployment.nodes.iter().position(is_elected);
    if elected.is_some() && is_replaced {
        return (Role::Replica, elected);
    }
    let is_spare = |index: usize| deployment.nodes[index].reading().is_some_and(Reading::is_spare);
    match node.latest.as_deref() {
        Some(reading) if reading.is_sentinel() => (Role::Sentinel, None),
        Some(reading) => match reading.primary().map(|primary| deployment.find(&primary)) {
            // An empty server has taken the address of a member's primary.
            Some(Some(index)) if reading.is_member() && is_spare(index) => (Role::Replica, elected),
            Some(primary) => (Role::Replica, primary),
            None => (Role::Primary, None),
        },
        None => {
            let lists = |reading: &Reading| {
                let connected = reading.replicas().map(|(address, _)| address);
                connected.chain(reading.waiting_replicas()).any(|address| node.is_at(&address))
            };
            let mut others = deployment.nodes.iter();
            let primary = others.position(|other| other.latest.as_deref().is_some_and(lists));
            (if primary.is_some() { Role::Replica } else { Role::Primary }, primary)
        }
    }
}

/// One shard for each node at the top of a replication chain.
pub(super) fn chains(nodes: &[Node]) -> Vec<Shard> {
    let mut shards: BTreeMap<usize, Shard> = BTreeMap::new();
    for index in 0..nodes.len() {
        let mut chain = vec![index];
        let top = loop {
            let last = chain[chain.len() - 1];
            let Some(next) = nodes[last].primary else { break last };
            // Readings from before and after a failover can form a cycle.
            if let Some(start) = chain.iter().position(|member| *member == next) {
                break chain[start..].iter().fold(next, |lowest, member| lowest.min(*member));
            }
            chain.push(next);
        };
        let new = || Shard { name: nodes[top].name(), primary: top, ..Shard::default() };
        shards.entry(top).or_insert_with(new).replicas.extend((index != top).then_some(index));
    }
    shards.into_values().collect()
}

/// One shard for each primary that Sentinels monitor, as the most up-to-date of them sees it.
fn groups(deployment: &mut Deployment) -> Vec<Shard> {
    let mut views: BTreeMap<&str, Vec<(usize, &Group)>> = BTreeMap::new();
    for (index, node) in deployment.nodes.iter().enumerate() {
        for group in node.latest.iter().flat_map(|reading| &reading.groups) {
            let name = group.primary.text("name").unwrap_or_default();
            views.entry(name).or_default().push((index, group));
        }
    }
    let shards = views.into_iter().filter_map(|(name, views)| group(deployment, name, &views));
    let shards: Vec<Shard> = shards.collect();
    for shard in &shards {
        let roles =
            shard.replicas.iter().map(|&replica| (replica, Role::Replica, Some(shard.primary)));
        let roles =
            roles.chain(shard.sentinels.iter().map(|&sentinel| (sentinel, Role::Sentinel, None)));
        for (index, role, primary) in roles.chain([(shard.primary, Role::Primary, None)]) {
            let node = &mut deployment.nodes[index];
            if node.error.is_some() {
                (node.role, node.primary) = (role, primary);
            }
        }
    }
    shards
}

fn group(deployment: &Deployment, name: &str, views: &[(usize, &Group)]) -> Option<Shard> {
    let recency = |(index, group): &&(usize, &Group)| {
        (group.primary.number("config-epoch"), deployment.nodes[*index].error.is_none())
    };
    let (own, view) = views.iter().max_by_key(recency)?;
    let primary = deployment.find(&view.primary.ip_and_port()?)?;
    let indexes = |addresses: &[Address], own: Option<usize>| {
        let found = addresses.iter().filter_map(|address| deployment.find(address));
        let mut indexes: Vec<usize> = found.chain(own).filter(|index| *index != primary).collect();
        indexes.sort_unstable();
        indexes.dedup();
        indexes
    };
    Some(Shard {
        name: name.into(),
        primary,
        replicas: indexes(&view.replicas, None),
        sentinels: indexes(&view.sentinels, Some(*own)),
        quorum: view.primary.number("quorum").unwrap_or(0) as usize,
        ..Shard::default()
    })
}
