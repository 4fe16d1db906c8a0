//! DEBUG CLUSTERLINK KILL: closes cluster bus links, as a network failure would.

use crate::node::Node;
use cluster::NodeId;
use cluster::message::ToCluster;
use machine::Out;
use wire::reply::Reply;

impl Node {
    pub(super) fn kill_link(
        &self,
        direction: &[u8],
        name: &[u8],
        reply: &mut Reply<'_>,
        out: &mut Out,
    ) {
        let Some(clustering) = &self.clustering else {
            return reply.error("ERR Debug option only available for cluster mode enabled setup!");
        };
        let topology = clustering.topology();
        let known = |id: &NodeId| topology.is_some_and(|topology| topology.node(*id).is_some());
        let Some(id) = NodeId::parse(name).filter(known) else {
            return reply.error(&format!("ERR Unknown node {}", String::from_utf8_lossy(name)));
        };
        let (to, from) = match direction.to_ascii_lowercase().as_slice() {
            b"to" => (true, false),
            b"from" => (false, true),
            b"all" => (true, true),
            _ => {
                let direction = String::from_utf8_lossy(direction);
                return reply.error(&format!("ERR Unknown direction {direction}"));
            }
        };
        clustering.send_to_control_plane(ToCluster::Unlink { id, to, from }, out);
        reply.ok();
    }
}
