//! The nodes that CLUSTER FORGET has removed.

use crate::NodeId;
use alloc::collections::BTreeMap;
use machine::{Instant, Span};

/// How long gossip cannot add a forgotten node back, in seconds.
const BAN_SECONDS: u64 = 60;
/// How much later than on this node the ban of a forgotten node may end on its peers.
const BAN_SPREAD: Span = Span::secs(5);

/// The bans that keep gossip from adding nodes back.
#[derive(Debug, Default)]
pub(crate) struct Forgotten {
    /// When each ban ends.
    banned: BTreeMap<NodeId, Instant>,
    /// The nodes that CLUSTER MEET has added back, and until when peers may gossip the old ban.
    readmitted: BTreeMap<NodeId, Instant>,
}

impl Forgotten {
    pub(crate) fn ban(&mut self, id: NodeId, now: Instant) {
        self.banned.insert(id, now + Span::secs(BAN_SECONDS));
    }

    /// Takes over a peer's ban. Returns false if the node has been added back since it began.
    pub(crate) fn adopt_ban(&mut self, id: NodeId, seconds: u64, now: Instant) -> bool {
        let until = now + Span::secs(seconds.min(BAN_SECONDS));
        let is_current = self.readmitted.get(&id).is_none_or(|old| until > *old);
        self.banned.extend(is_current.then_some((id, until)));
        is_current
    }

    /// A handshake with the node has succeeded.
    pub(crate) fn readmit(&mut self, id: NodeId) {
        self.readmitted.extend(self.banned.remove(&id).map(|until| (id, until + BAN_SPREAD)));
    }

    pub(crate) fn contains(&self, id: NodeId, now: Instant) -> bool {
        self.banned.get(&id).is_some_and(|until| now < *until)
    }

    /// The banned nodes, each with the seconds that are left.
    pub(crate) fn bans(&self, now: Instant) -> impl Iterator<Item = (NodeId, u64)> {
        let current = self.banned.iter().filter(move |(_, until)| now < **until);
        current.map(move |(id, until)| (*id, until.since(now).0.div_ceil(Span::secs(1).0)))
    }

    pub(crate) fn expire(&mut self, now: Instant) {
        self.banned.retain(|_, until| now < *until);
        self.readmitted.retain(|_, until| now < *until);
    }
}
