//! The nodes that CLUSTER FORGET or a recovery has removed.

use crate::NodeId;
use alloc::collections::{BTreeMap, BTreeSet};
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
    /// The nodes that have been added back, and until when peers may gossip the old ban.
    readmitted: BTreeMap<NodeId, Instant>,
    /// The nodes that a recovery has given up. Their ban never ends, and is saved in nodes.conf.
    given_up: BTreeSet<NodeId>,
}

impl Forgotten {
    pub(crate) fn given_up(&self) -> &BTreeSet<NodeId> {
        &self.given_up
    }

    /// Gives up these nodes. `myself` is given up afterwards exactly if it is among them.
    pub(crate) fn give_up(&mut self, nodes: impl IntoIterator<Item = NodeId>, myself: NodeId) {
        self.given_up.remove(&myself);
        self.given_up.extend(nodes);
    }

    pub(crate) fn ban(&mut self, id: NodeId, now: Instant) {
        self.banned.insert(id, now + Span::secs(BAN_SECONDS));
        self.readmitted.remove(&id);
    }

    /// Takes over a peer's ban. Returns false if the node has been added back since it began.
    pub(crate) fn adopt_ban(&mut self, id: NodeId, seconds: u64, now: Instant) -> bool {
        let until = now + Span::secs(seconds.min(BAN_SECONDS));
        let is_current = self.readmitted.get(&id).is_none_or(|old| until > *old);
        if is_current {
            self.banned.insert(id, until);
            self.readmitted.remove(&id);
        }
        is_current
    }

    /// The node has been added by a handshake or by its deployment. Returns whether it was banned.
    pub(crate) fn readmit(&mut self, id: NodeId) -> bool {
        let Some(until) = self.banned.remove(&id) else { return false };
        self.readmitted.insert(id, until + BAN_SPREAD);
        true
    }

    /// A peer has added the node back. Otherwise only that peer would know it, and would be unable
    /// to pass it on if it failed.
    pub(crate) fn adopt_readmission(&mut self, id: NodeId, seconds: u64, now: Instant) {
        let latest = now + Span::secs(seconds.min(2 * BAN_SECONDS));
        if self.banned.get(&id).is_some_and(|until| *until <= latest) {
            self.readmit(id);
        }
    }

    pub(crate) fn contains(&self, id: NodeId, now: Instant) -> bool {
        self.given_up.contains(&id) || self.banned.get(&id).is_some_and(|until| now < *until)
    }

    /// The banned nodes, each with the seconds that are left.
    pub(crate) fn bans(&self, now: Instant) -> impl Iterator<Item = (NodeId, u64)> {
        seconds_left(&self.banned, now)
    }

    /// The nodes that have been added back, each with the most seconds that an old ban has left.
    pub(crate) fn readmissions(&self, now: Instant) -> impl Iterator<Item = (NodeId, u64)> {
        seconds_left(&self.readmitted, now)
    }

    pub(crate) fn expire(&mut self, now: Instant) {
        self.banned.retain(|_, until| now < *until);
        self.readmitted.retain(|_, until| now < *until);
    }
}

fn seconds_left(
    ends: &BTreeMap<NodeId, Instant>,
    now: Instant,
) -> impl Iterator<Item = (NodeId, u64)> {
    let current = ends.iter().filter(move |(_, until)| now < **until);
    current.map(move |(id, until)| (*id, until.since(now).0.div_ceil(Span::secs(1).0)))
}
