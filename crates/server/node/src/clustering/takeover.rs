//! SHUTDOWN FAILOVER: a primary asks one replica, through the replication stream, to take over.
//!
//! The request is the argument of a PING, which Redis and Valkey replicas ignore.

use super::ClusterState;
use crate::primary::ReplicaLinks;
use crate::stream_note::StreamNote;
use authority::capacity::MemoryUse;
use cluster::NodeId;
use cluster::message::{DataPlaneState, ToCluster};
use machine::Out;
use replication::ReplicaState;
use session::Sessions;

/// The command that asks replica `id` to take over.
pub(crate) fn takeover_request(id: NodeId) -> Vec<u8> {
    StreamNote::Takeover(id.to_string().as_bytes()).command()
}

impl ClusterState {
    /// The Holdfast replica that is best placed to take over, other than those already `asked`.
    pub(crate) fn successor(
        &self,
        links: &ReplicaLinks,
        sessions: &Sessions,
        memory: MemoryUse,
        is_asked: impl Fn(&str) -> bool,
    ) -> Option<NodeId> {
        let online = || {
            let replicas = links.replicas().iter().map(|(_, replica)| replica);
            replicas.filter(|replica| replica.stage == ReplicaState::Online && replica.holdfast)
        };
        let topology = self.topology.as_ref().filter(|_| online().next().is_some())?;
        let replicas =
            topology.replicas(topology.me().id).filter(|node| !is_asked(node.id.as_str()));
        let healthy = replicas.filter(|node| !node.fail && !node.pfail && node.linked);
        // A link does not have the node ID, and its port differs from an announced one.
        let best = healthy.max_by_key(|node| {
            let is_online = online().any(|replica| {
                [node.at.tcp_port, node.at.tls_port].contains(&replica.handshake.port)
            });
            let is_small = links.replicas().iter().any(|(conn, replica)| {
                let id = replica.handshake.copy.and_then(|copy| copy.node_id);
                let has_address = links.host(conn, sessions) == node.at.ip
                    && [node.at.tcp_port, node.at.tls_port].contains(&replica.handshake.port);
                id.map_or(has_address, |id| id == node.id.0)
                    && memory.is_too_much_for(replica.max_memory)
            });
            (is_online, !node.no_failover, !is_small, !node.data.loading, node.data.offset)
        });
        best.map(|node| node.id)
    }

    /// Starts a manual failover if the replica that the primary has asked to take over is this one.
    pub(crate) fn apply_takeover_request(&self, id: &[u8], out: &mut Out) {
        let me = self.topology.as_ref().map(|topology| topology.me().id);
        if NodeId::parse(id).is_some_and(|id| Some(id) == me) {
            let words = vec![b"FAILOVER".to_vec()];
            let held = DataPlaneState::default();
            self.send_to_control_plane(ToCluster::Command { number: 0, words, held }, out);
        }
    }
}
