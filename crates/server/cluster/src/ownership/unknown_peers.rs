//! Migration peers that this node does not know in another shard yet.
//!
//! A note can reach a replica before the news of the node that it names. The slot is open all the
//! same, also after a promotion or a restart, so its peer gets a provisional key.

use crate::NodeId;
use crate::members::{MemberKey, Members};
use alloc::vec::Vec;

/// The node IDs of the provisional keys. These count down from `u32::MAX`, so no member has one.
#[derive(Debug, Default)]
pub(super) struct UnknownPeers(Vec<NodeId>);

impl UnknownPeers {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The provisional key for a node.
    pub(super) fn key(&mut self, id: NodeId) -> MemberKey {
        let index = self.0.iter().position(|known| *known == id).unwrap_or_else(|| {
            self.0.push(id);
            self.0.len() - 1
        });
        MemberKey(u32::MAX - index as u32)
    }

    /// The node that a key stands for, if the key is provisional.
    pub(super) fn id(&self, key: MemberKey) -> Option<NodeId> {
        self.0.get((u32::MAX - key.0) as usize).copied()
    }

    /// The member that replaces a provisional key. It may be listed as a replica, if this node has
    /// missed its promotion, but not as a sibling: this node has then missed its departure.
    pub(super) fn resolve(&self, key: MemberKey, members: &Members) -> Option<MemberKey> {
        let (peer, me) = (members.key(self.id(key)?)?, members.my_key());
        let predecessor = || Some(members.get(members.predecessor(me)?)?.id());
        let shard = members.me().primary().or_else(predecessor);
        let is_sibling = peer != me && shard.is_some() && members.known(peer).primary() == shard;
        (!is_sibling).then_some(peer)
    }
}
