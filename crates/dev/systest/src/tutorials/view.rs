//! What the servers of a tutorial report about the cluster and about replication.

use super::sandbox::{Sandbox, until};
use crate::cluster_nodes::{Node, read};
use anyhow::{Context, Result, ensure};
use std::ops::Range;

/// What the node at a port of this host sees.
pub(crate) fn nodes(sandbox: &Sandbox, port: u16) -> Result<Vec<Node>> {
    let text = sandbox.query(port, "cluster nodes")?;
    read(&text).with_context(|| format!("CLUSTER NODES at {port}: {text:?}"))
}

/// The node at a port, as another sees it.
pub(crate) fn node(sandbox: &Sandbox, at: u16, port: u16) -> Result<Node> {
    let found = nodes(sandbox, at)?.into_iter().find(|node| node.port == port);
    found.with_context(|| format!("{at} does not know {port}"))
}

/// The ports of those that follow the node at a port, as it sees them itself.
pub(crate) fn replicas(sandbox: &Sandbox, port: u16) -> Result<Vec<u16>> {
    let id = sandbox.query(port, "cluster myid")?;
    let nodes = nodes(sandbox, port)?;
    Ok(nodes.iter().filter(|node| node.primary == id).map(|node| node.port).collect())
}

/// The one replica of the node at a port.
pub(crate) fn only_replica(sandbox: &Sandbox, port: u16) -> Result<u16> {
    let all = replicas(sandbox, port)?;
    ensure!(all.len() == 1, "{port} has the replicas {all:?}");
    Ok(all[0])
}

/// The port of the primary that has a key's slot, as a node sees it.
pub(crate) fn owner(sandbox: &Sandbox, at: u16, key: &str) -> Result<u16> {
    let slot = usize::from(wire::slot::slot(key.as_bytes()));
    let owner = nodes(sandbox, at)?.into_iter().find(|node| node.has(slot));
    Ok(owner.with_context(|| format!("{at} knows no owner of slot {slot}"))?.port)
}

/// The address and the slots of each primary, as a node sees them.
pub(crate) fn primaries(sandbox: &Sandbox, at: u16) -> Result<String> {
    let primaries = nodes(sandbox, at)?.into_iter().filter(|node| node.is("master"));
    let mut all: Vec<String> =
        primaries.map(|node| format!("{} {}", node.address, node.slots.join(" "))).collect();
    all.sort();
    Ok(all.join(", "))
}

/// Waits until each of the `observers` shows these flags for the node at a port.
pub(crate) fn flagged(sandbox: &Sandbox, observers: &[u16], port: u16, flags: &str) -> Result<()> {
    observers.iter().try_for_each(|at| {
        let what = format!("{at} sees {port} as {flags}");
        until(&what, || Ok(node(sandbox, *at, port)?.flags == flags))
    })
}

/// Waits until each node serves, and sees three healthy primaries with a replica each.
pub(crate) fn whole(sandbox: &Sandbox, mut ports: Range<u16>) -> Result<()> {
    let is_healthy = |node: &Node| {
        let roles = ["master", "slave", "myself,master", "myself,slave"];
        roles.contains(&node.flags.as_str()) && node.link == "connected"
    };
    ports.try_for_each(|port| {
        until(&format!("{port} sees a whole cluster"), || {
            let (nodes, info) = (nodes(sandbox, port)?, sandbox.query(port, "cluster info")?);
            let fields = ["state:ok", "slots_ok:16384", "known_nodes:6", "size:3"];
            Ok(nodes.iter().all(is_healthy)
                && nodes.iter().filter(|node| node.primary != "-").count() == 3
                && fields.iter().all(|field| info.contains(&format!("cluster_{field}")))
                && sandbox.field(port, "master_link_status")? != "down")
        })
    })
}

/// Waits until the replica at a port has its primary's data and follows the stream.
pub(crate) fn linked(sandbox: &Sandbox, port: u16) -> Result<()> {
    until(&format!("{port} follows"), || {
        let said = sandbox.query(port, "info replication")?;
        Ok(said.contains("role:slave") && said.contains("master_link_status:up"))
    })
}
