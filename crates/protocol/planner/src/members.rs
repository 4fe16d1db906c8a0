//! Plans for adding and removing nodes.

use crate::{Node, Step, Topology};

/// The role of a new node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Role {
    /// A primary without slots.
    Primary,
    /// A replica of the primary with the fewest replicas.
    Replica,
    /// A replica of the primary with this ID.
    ReplicaOf(String),
}

/// The primary that a new node will replicate from, if any.
pub fn primary_for<'p>(topology: &'p Topology, role: &Role) -> Result<Option<&'p Node>, String> {
    match role {
        Role::Primary => Ok(None),
        Role::Replica => {
            let node = topology.fewest_replicas("");
            node.map(Some).ok_or_else(|| String::from("[ERR] There is no master to replicate."))
        }
        Role::ReplicaOf(id) => {
            let node = topology.find(id).filter(|node| node.is_primary());
            node.map(Some).ok_or_else(|| format!("[ERR] No such master ID {id}"))
        }
    }
}

/// Plans removing a node: its replicas move to other primaries, all nodes forget it, and it is
/// reset.
pub fn remove(topology: &Topology, id: &str) -> Result<Vec<Step>, String> {
    // An unreachable node can be forgotten too; it just cannot be reset.
    let silent = || topology.unreachable_nodes.iter().find(|node| node.id.eq_ignore_ascii_case(id));
    let node = topology.find(id).or_else(silent);
    let node = node.ok_or_else(|| format!("[ERR] No such node ID {id}"))?;
    if !node.slots.is_empty() {
        return Err(format!("[ERR] Node {node} is not empty! Reshard data away and try again."));
    }
    if topology.members.len() == 1 && topology.find(id).is_some() {
        return Err(String::from("[ERR] Cannot remove the only node that can be reached."));
    }
    let mut steps =
        vec![Step::Print(">>> Sending CLUSTER FORGET messages to the cluster...".into())];
    let others = || topology.nodes().filter(|other| other.id != node.id);
    // Track each reassignment, so that the replicas are spread over the primaries.
    let mut topology = topology.clone();
    let orphans: Vec<Node> =
        others().filter(|other| other.primary.as_deref() == Some(&node.id)).cloned().collect();
    for orphan in orphans {
        let next = topology.fewest_replicas(&node.id).cloned();
        let next = next.ok_or("[ERR] No other master is left to take its replicas.")?;
        steps.push(Step::Print(format!(">>> {orphan} as replica of {next}")));
        steps.push(Step::command(&orphan, &format!("CLUSTER REPLICATE {}", next.id)));
        for member in topology.members.iter_mut().filter(|member| member.node.id == orphan.id) {
            member.node.primary = Some(next.id.clone());
        }
    }
    steps
        .extend(others().map(|other| Step::command(other, &format!("CLUSTER FORGET {}", node.id))));
    if topology.find(id).is_none() {
        steps.push(Step::Print(
            "*** The node does not answer: if it comes back, send it CLUSTER RESET.".into(),
        ));
        return Ok(steps);
    }
    steps.push(Step::Print(">>> Sending CLUSTER RESET SOFT to the deleted node.".into()));
    steps.push(Step::command(node, "CLUSTER RESET SOFT"));
    Ok(steps)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::topology::tests::cluster;

    #[test]
    fn a_node_with_slots_stays() {
        let topology = cluster(&["0-8000", "8001-16383", ""]);
        let id = |i: usize| topology.members[i].node.id.clone();
        let error = remove(&topology, &id(1)).unwrap_err();
        assert_eq!(error, "[ERR] Node h:7001 is not empty! Reshard data away and try again.");
        assert_eq!(remove(&topology, "x").unwrap_err(), "[ERR] No such node ID x");
        let steps = remove(&topology, &id(2)).unwrap();
        let forget = format!("CLUSTER FORGET {}", id(2));
        for at in [0, 1] {
            assert!(steps.contains(&Step::command(&topology.members[at].node, &forget)));
        }
        assert!(!steps.contains(&Step::command(&topology.members[2].node, &forget)));
        let reset = Step::command(&topology.members[2].node, "CLUSTER RESET SOFT");
        assert_eq!(steps.last(), Some(&reset));
    }

    #[test]
    fn replicas_of_a_removed_node_move_to_the_primary_with_the_fewest() {
        let mut topology = cluster(&["0-8000", "8001-16383", "", "", ""]);
        for replica in [3, 4] {
            topology.members[replica].node.primary = Some(topology.members[2].node.id.clone());
        }
        let steps = remove(&topology, &topology.members[2].node.id).unwrap();
        let told: Vec<&str> = steps
            .iter()
            .filter_map(|step| match step {
                Step::Print(text) => text.strip_prefix(">>> h:"),
                _ => None,
            })
            .collect();
        assert_eq!(told, ["7003 as replica of h:7000", "7004 as replica of h:7001"]);
    }

    #[test]
    fn a_node_that_does_not_answer_is_forgotten_all_the_same() {
        let mut topology = cluster(&["0-8000", "8001-16383", ""]);
        let gone = topology.members.pop().unwrap().node;
        topology.unreachable_nodes.push(gone.clone());
        let steps = remove(&topology, &gone.id).unwrap();
        let told = |step: &&Step| matches!(step, Step::Command((_, port), _) if *port == gone.port);
        assert!(steps.len() > 2 && steps.iter().find(told).is_none(), "{steps:?}");
    }

    #[test]
    fn the_primary_is_chosen_according_to_the_requested_role() {
        let mut topology = cluster(&["0-8000", "8001-16383", ""]);
        topology.members[2].node.primary = Some(topology.members[0].node.id.clone());
        let port = |role| primary_for(&topology, &role).map(|node| node.map(|node| node.port));
        assert_eq!(port(Role::Primary), Ok(None));
        assert_eq!(port(Role::Replica), Ok(Some(7001)));
        let id = topology.members[0].node.id.clone();
        assert_eq!(port(Role::ReplicaOf(id)), Ok(Some(7000)));
        let replica = topology.members[2].node.id.clone();
        let wrong = port(Role::ReplicaOf(replica.clone())).unwrap_err();
        assert_eq!(wrong, format!("[ERR] No such master ID {replica}"));
    }
}
