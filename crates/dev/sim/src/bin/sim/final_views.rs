//! The end of a failed run's transcript: how each server sees the cluster.

use crate::counter_client::{TAGS, slot_of};
use crate::deployment::Deployment;
use cluster::{NodeId, NodeView, Topology};

impl Deployment {
    /// Writes one line for each node in each server's topology.
    pub(crate) fn note_final_views(&mut self) {
        let ids: Vec<_> = self.servers.iter().map(|server| server.view.borrow().id()).collect();
        let name = |id: NodeId| match ids.iter().position(|other| *other == Some(id)) {
            Some(number) => format!("s{number}"),
            None => format!("{id:?}"),
        };
        for (number, server) in self.servers.iter().enumerate() {
            let Some(topology) = server.view.borrow().topology.clone() else { continue };
            for node in &topology.nodes {
                let role = match node.primary {
                    Some(primary) => format!("replica of {}", name(primary)),
                    None => describe_primary(&topology, node),
                };
                let (subject, id) = (name(node.id), node.id);
                self.world.note(&format!("s{number} sees {subject} ({id:?}) as {role}"));
            }
        }
    }
}

fn describe_primary(topology: &Topology, node: &NodeView) -> String {
    let owns = |slot: &u16| topology.owner(*slot).is_some_and(|owner| owner.id == node.id);
    let slots: Vec<u16> = (0..TAGS).map(slot_of).filter(owns).collect();
    let NodeView { shard, config_epoch, fail, .. } = node;
    let state = if *fail { "failed " } else { "" };
    format!("{state}primary of shard {shard:?} in epoch {config_epoch}, with counters in {slots:?}")
}
