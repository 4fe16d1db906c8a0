//! Founds a deployment or adopts an existing one, and admits further servers.

use super::{Layout, Next, Planned, step, witnesses};
use crate::observation::{Node, Observation};
use crate::order::Order;
use crate::rule::Rule;

/// The node ID that this server votes for as the manager. Without a lease, only the agreement of
/// all peers rules out a second manager.
pub(crate) fn candidate<'o>(seen: &Observation<'o>) -> Option<&'o str> {
    let is_unanimous = seen.absent.is_empty() && seen.disagreement().is_none();
    let node = match is_founded(seen) {
        _ if !is_unanimous || seen.nodes.iter().any(|node| node.activity.is_leader) => None,
        true => seen.members().find(|node| node.entry.is_some()),
        false => founder(seen).ok(),
    };
    node.map(|node| node.report.node.as_str())
}

fn is_founded(seen: &Observation<'_>) -> bool {
    seen.members().any(|node| node.has_founded())
}

/// A sentence about too few servers.
pub(super) fn shortage(seen: &Observation<'_>) -> Option<String> {
    let (shape, all) = (seen.own.directives.shape, seen.declared().count());
    let with_data = seen.declared().filter(|node| !node.directives.is_witness_only).count();
    let needed = shape.data_nodes();
    let text = if with_data < needed {
        format!("{needed} servers with data ({shape}), and deployment-peers has {with_data}")
    } else {
        format!("3 servers as witnesses, and deployment-peers has {all}")
    };
    (with_data < needed || all < 3).then(|| format!("The deployment needs {text}"))
}

pub(super) fn found(seen: &Observation<'_>) -> Planned {
    if is_founded(seen) {
        return Ok(());
    }
    let problem = seen.absent.first().map(|absent| absent.why.clone());
    let problem = problem.or_else(|| seen.disagreement()).or_else(|| shortage(seen));
    if let Some(why) = problem.filter(|_| Rule::Unanimity.applies()) {
        return Err(Next::Problem(why));
    }
    if let Some(node) = seen.nodes.iter().find(|node| node.activity.is_starting) {
        return Err(Next::Wait(format!("Waiting for {node} to start")));
    }
    let has_data = seen.declared().any(|node| node.replication.has_data && !node.is_member());
    let witness = seen.members().find(|node| node.as_witness.has_records && !has_data);
    if let Some(node) = witness.filter(|_| Rule::LostData.applies()) {
        return Err(Next::Problem(format!(
            "Every copy of this deployment's data is gone. Restore a server's directory. To start \
             with no data instead, send LOSSLESS FORGET to {node}"
        )));
    }
    let founder = founder(seen)?;
    Rule::Unanimity.assert(seen.absent.is_empty());
    let shards = seen.nodes.iter().filter(|node| !node.cluster.slots.is_empty()).count();
    if founder.run == seen.own.run {
        check_cluster(seen, founder, shards)?;
    }
    let witnesses = witnesses::choose(seen.declared(), &Layout::new(seen), &[]);
    let order = Order::Join {
        deployment: seen.deployment.unwrap_or(seen.new_id),
        is_founder: true,
        balanced_for: shards as u16,
        witnesses: witnesses.iter().map(|node| node.address().clone()).collect(),
    };
    let verb =
        if founder.has_history() { "Adopting the data of" } else { "Founding the deployment on" };
    step(founder, order, format!("{verb} {founder}"))
}

/// The primary of the existing data, or else the first server.
fn founder<'o>(seen: &Observation<'o>) -> Planned<Node<'o>> {
    let problem = |text: String| Err(Next::Problem(text));
    let primaries = seen
        .declared()
        .filter(|node| !node.replication.is_replica && !node.directives.is_witness_only);
    let is_source =
        |node: &Node<'o>| seen.nodes.iter().any(|other| other != node && other.is_copy_of(node));
    let best = primaries.min_by_key(|node| {
        let lowest_slot = node.cluster.slots.iter().next().unwrap_or(u16::MAX);
        (
            lowest_slot,
            !node.lossless.is_serving,
            !node.has_history(),
            !is_source(node),
            !node.is_member(),
        )
    });
    let Some(founder) = best else {
        return problem("No server in deployment-peers is a primary. Add the primary".into());
    };
    let is_unrelated = |node: &&Node<'o>| {
        if node.directives.shape.is_cluster {
            node.replication.has_data
                && !node.replication.is_replica
                && node.cluster.slots.is_empty()
        } else {
            **node != founder && node.has_history() && !node.is_copy_of(&founder)
        }
    };
    match seen.nodes.iter().find(is_unrelated).filter(|_| Rule::OneDataset.applies()) {
        Some(node) if node.replication.is_replica => problem(format!(
            "{node} is a replica, but not of {founder}. Add its primary to deployment-peers, or \
             restart it in an empty directory"
        )),
        Some(node) if node.directives.shape.is_cluster => problem(keys_without_slots(*node)),
        Some(node) => problem(format!(
            "{founder} and {node} each have their own data. Restart the one whose data is not \
             needed in an empty directory"
        )),
        None if founder.lossless.shard.is_some() && !founder.lossless.is_serving => {
            problem(format!("The lossless shard of {founder} is not serving"))
        }
        None => Ok(founder),
    }
}

/// A sentence about a server with data from before it was a cluster node.
pub(super) fn keys_without_slots(node: Node<'_>) -> String {
    format!(
        "{node} has keys, but no slots. Restart it in an empty directory, and move the keys with \
         holdfast cluster import"
    )
}

/// Checks that an existing cluster, as this founder sees it, is what the directives describe.
fn check_cluster(seen: &Observation<'_>, founder: Node<'_>, shards: usize) -> Planned {
    let is_known = |node: &Node<'_>| seen.cluster.iter().any(|(known, _)| known.id == node.node);
    let is_foreign = |node: &&Node<'_>| **node != founder && node.has_history() && !is_known(node);
    let missing =
        seen.cluster.iter().find(|(known, _)| !seen.declared().any(|node| node.node == known.id));
    let declared = seen.own.directives.shape.shards;
    Err(Next::Problem(match (seen.nodes.iter().find(is_foreign), missing) {
        _ if !founder.directives.shape.is_cluster => return Ok(()),
        (Some(node), _) => format!(
            "{founder} and {node} are in different clusters. Restart one of them in an empty \
             directory"
        ),
        (_, Some((node, _))) => format!(
            "The cluster node {} is not in deployment-peers. Add it, or remove it with CLUSTER \
             FORGET",
            node.id
        ),
        _ if shards != 0 && shards != declared => format!(
            "The existing cluster has {shards} shards, and deployment-shards is {declared}. Set it \
             to {shards} until the cluster is adopted"
        ),
        _ => return Ok(()),
    }))
}

pub(super) fn admit(seen: &Observation<'_>) -> Planned {
    let is_waiting = |node: &&Node<'_>| !node.is_member() && !node.activity.is_starting;
    let may_join = |node: &&Node<'_>| {
        node.directives.shape.is_cluster == seen.own.directives.shape.is_cluster
            && (node.entry.is_some() || node.has_history())
    };
    let node = seen.nodes.iter().filter(is_waiting).find(may_join);
    let (Some(node), Some(deployment)) = (node, seen.deployment) else { return Ok(()) };
    let witnesses = witnesses::for_new_member(seen);
    if witnesses.len() < 3 {
        // The steps that need no new member go on until enough servers answer.
        return Ok(());
    }
    // Without a majority of members, the change would in turn wait for the new ones.
    let members = seen.nodes.iter().filter(|node| node.is_member()).count();
    if seen.own.shared.is_sharing_users && 2 * members > seen.nodes.len() + seen.absent.len() {
        return Err(Next::Wait(format!("Sharing the users, which {node} needs")));
    }
    let balanced_for = seen.own.cluster.balanced_for;
    let order = Order::Join { deployment, is_founder: false, balanced_for, witnesses };
    step(*node, order, format!("Admitting {node}"))
}
