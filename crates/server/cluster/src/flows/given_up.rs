//! The nodes that a recovery has removed from the cluster for good.
//!
//! Such a node may return with a higher epoch than the successor in its shard. So no packet of it
//! is processed, and each of its PINGs is answered with a flag that makes it leave the bus.

use crate::NodeId;
use crate::announcer::Deferred;
use crate::cluster::Cluster;
use crate::message::ToNode;
use alloc::vec::Vec;
use machine::{ConnId, Now, Out};
use wire::bus::{Body, Header, HeartbeatKind, own_flag};

impl Cluster {
    /// Gives up these nodes. This node is given up exactly if it is among them, so that a recovery
    /// can take it back.
    pub(crate) fn give_up(&mut self, nodes: &[NodeId]) {
        self.forgotten.give_up(nodes.iter().copied(), self.members.me().id());
        self.storage.dirty = true;
        self.after_save(Deferred::Notify(self.given_up_message()));
    }

    pub(crate) fn given_up_message(&self) -> ToNode {
        ToNode::GivenUp(self.forgotten.given_up().iter().copied().collect())
    }

    /// Whether this node has been given up, and therefore sends and processes no packet.
    pub(crate) fn is_given_up(&self) -> bool {
        self.forgotten.given_up().contains(&self.members.me().id())
    }

    /// Removes the members that have been given up. A replica keeps its primary until that has been
    /// replaced, because the successor takes its slots.
    pub(crate) fn drop_given_up_members(&mut self, out: &mut Out) {
        let known = self.forgotten.given_up().iter().filter_map(|id| self.members.key(*id));
        let is_needed = |key| key == self.members.my_key() || self.members.is_my_primary(key);
        let gone: Vec<_> = known.filter(|key| !is_needed(*key)).collect();
        for key in gone {
            self.drop_member(key, out);
        }
    }

    /// Handles a packet if its sender or this node has been given up. Returns whether it has.
    pub(crate) fn intercept_given_up(
        &mut self,
        now: Now,
        conn: ConnId,
        (header, body): (&Header, &Body),
        out: &mut Out,
    ) -> bool {
        let sender = NodeId(header.sender);
        if self.is_given_up() {
            return true;
        }
        if self.forgotten.given_up().contains(&sender) {
            if matches!(body, Body::Touch { touch: HeartbeatKind::Ping | HeartbeatKind::Meet, .. })
            {
                let flags = own_flag::GIVEN_UP | own_flag::WITHHELD;
                self.send_heartbeat(now, conn, HeartbeatKind::Pong, flags, out);
            }
            return true;
        }
        if header.has_own_flag(own_flag::GIVEN_UP) && self.members.key(sender).is_some() {
            self.give_up(&[self.members.me().id()]);
            return true;
        }
        false
    }
}
