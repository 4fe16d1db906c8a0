//! Replaces the nodes of a cluster one by one with another implementation while clients write: the
//! migration and rollback of `docs/from-redis/migrate.md`.

use super::cluster::Cluster;
use anyhow::{Result, ensure};
use testkit::{Program, try_wait_until};

/// The cluster must have three primaries with a replica each.
pub(super) fn all_nodes(cluster: &mut Cluster, new: Program) -> Result<()> {
    let leaving: Vec<[String; 2]> =
        (0..3).map(|shard| [0, 3].map(|first| cluster.nodes[first + shard].id.clone())).collect();
    for [primary, replica] in &leaving {
        let heir = join(cluster, new, primary)?;
        cluster.fail_over(cluster.index(&heir)?)?;
        join(cluster, new, &heir)?;
        for gone in [primary, replica] {
            leave(cluster, &heir, gone)?;
        }
    }
    for node in 0..cluster.nodes.len() {
        let text = cluster.ask(node, "CLUSTER NODES")?;
        let known = text.lines().count();
        let removed = leaving.iter().flatten().find(|id| text.contains(id.as_str()));
        ensure!(known == 6 && removed.is_none(), "not only new nodes are left: {text}");
    }
    Ok(())
}

/// A new node follows this primary, and has its data; its id.
fn join(cluster: &mut Cluster, program: Program, primary: &str) -> Result<String> {
    let node = cluster.add(program)?;
    let (new, known) = (cluster.address(node), cluster.address(cluster.index(primary)?));
    cluster
        .tool(&format!("add-node {new} {known} --cluster-slave --cluster-master-id {primary}"))?;
    cluster.nodes[node].server.try_wait_for_info("master_link_status", "up")?;
    cluster.settle()?;
    Ok(cluster.nodes[node].id.clone())
}

/// A node without slots leaves, and ends.
fn leave(cluster: &mut Cluster, known: &str, gone: &str) -> Result<()> {
    cluster.tool(&format!("del-node {} {gone}", cluster.address(cluster.index(known)?)))?;
    // The removed node still runs, and must not mislead clients or other nodes.
    let left = cluster.index(gone)?;
    try_wait_until("it is alone", || Ok(cluster.ask(left, "CLUSTER NODES")?.lines().count() == 1))?;
    cluster.nodes.remove(left);
    cluster.settle()
}
