//! What the servers of a tutorial report about the cluster and about replication.

use super::sandbox::{Sandbox, until};
use crate::cluster_nodes::{Node, read};
use anyhow::{Context, Result};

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

/// Waits until the node at a port knows of a replica of its own, and of no other.
pub(crate) fn only_replica(sandbox: &Sandbox, port: u16) -> Result<u16> {
    let mut all = Vec::new();
    until(&format!("{port} has one replica"), || {
        all = replicas(sandbox, port)?;
        Ok(all.len() == 1)
    })?;
    Ok(all[0])
}

/// Waits until the replica at a port has its primary's data and follows the stream.
pub(crate) fn linked(sandbox: &Sandbox, port: u16) -> Result<()> {
    until(&format!("{port} follows"), || {
        let said = sandbox.query(port, "info replication")?;
        Ok(said.contains("role:slave") && said.contains("master_link_status:up"))
    })
}
