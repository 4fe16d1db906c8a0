//! Replaces the nodes of a cluster one by one with another implementation while clients write: the
//! migration and rollback of `docs/operate/migrate.md`.

use super::super::servers::FullSync;
use super::cluster::Cluster;
use super::rows::{finish, load};
use anyhow::{Result, ensure};
use testkit::{CheckReport, Program, try_wait_until};

/// Three primaries, a replica each.
pub(super) fn play(sync: FullSync, old: Program, new: Program) -> Result<CheckReport> {
    let replicas = [(old, 0), (old, 1), (old, 2)];
    let mut cluster = Cluster::start(sync, &[old; 3], &replicas)?;
    let leaving: Vec<[String; 2]> =
        (0..3).map(|shard| [0, 3].map(|first| cluster.nodes[first + shard].id.clone())).collect();
    let load = load(&cluster)?;
    for [primary, replica] in &leaving {
        let heir = join(&mut cluster, new, primary)?;
        cluster.must(cluster.index(&heir)?, "CLUSTER FAILOVER")?;
        cluster.promoted(cluster.index(&heir)?)?;
        cluster.settle()?;
        join(&mut cluster, new, &heir)?;
        for gone in [primary, replica] {
            leave(&mut cluster, &heir, gone)?;
        }
    }
    let metrics = finish(&cluster, load)?;
    for node in 0..cluster.nodes.len() {
        let text = cluster.ask(node, "CLUSTER NODES")?;
        let known = text.lines().count();
        let removed = leaving.iter().flatten().find(|id| text.contains(id.as_str()));
        ensure!(known == 6 && removed.is_none(), "not only new nodes are left: {text}");
    }
    Ok(metrics)
}

/// A new node follows this primary, and has its data; its id.
fn join(cluster: &mut Cluster, program: Program, primary: &str) -> Result<String> {
    let node = cluster.add(program)?;
    let new = format!("127.0.0.1:{}", cluster.port(node));
    let known = cluster.index(primary)?;
    let words = [&new, "--cluster-slave", "--cluster-master-id", primary];
    cluster.tool(known, "add-node", &words)?;
    cluster.nodes[node].server.try_wait_for_info("master_link_status", "up")?;
    cluster.settle()?;
    Ok(cluster.nodes[node].id.clone())
}

/// A node without slots leaves, and ends.
fn leave(cluster: &mut Cluster, known: &str, gone: &str) -> Result<()> {
    cluster.tool(cluster.index(known)?, "del-node", &[gone])?;
    // The removed node still runs, and must not mislead clients or other nodes.
    let left = cluster.index(gone)?;
    try_wait_until("it is alone", || Ok(cluster.ask(left, "CLUSTER NODES")?.lines().count() == 1))?;
    cluster.nodes.remove(left);
    cluster.settle()
}
