//! Which primary has replaced which.
//!
//! A primary's announcement that it has become a replica and its successor's claim arrive over
//! different links, in either order. If the former primary lost its slots at once, this node would
//! answer CLUSTERDOWN until the claim came. So it stays listed as their owner for a moment: it
//! redirects clients to its successor, and any claim takes the slots from it.

use super::{Member, MemberKey, Members};
use crate::NodeId;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use machine::{Instant, Span};

/// How long the successor's claim is waited for.
const CLAIM_TIMEOUT: Span = Span::secs(1);

/// How far the replacement of a primary has come. It ends when that node is listed as a replica.
#[derive(Clone, Copy, Debug)]
enum Succession {
    /// A successor has claimed its slots in this epoch. It may not know that yet.
    Replaced { epoch: u64 },
    /// It has announced that it is a replica, and is still listed with slots.
    SteppingDown { successor: NodeId, since: Instant, replaced_in: Option<u64> },
}

/// The successions in progress. A node can be in two: after a second failure, a successor is
/// replaced before its own predecessor has conceded.
#[derive(Debug, Default)]
pub(super) struct Successions {
    /// By the primary that is being replaced.
    leaving: BTreeMap<MemberKey, Succession>,
    /// By successor: the primary that it was a replica of, until that one concedes.
    predecessors: BTreeMap<MemberKey, MemberKey>,
}

/// The successor's side.
impl Members {
    /// Records that `new` has been promoted in the place of `old`, if that is known.
    pub(crate) fn set_predecessor(&mut self, new: MemberKey, old: Option<MemberKey>) {
        match old {
            Some(old) => self.successions.predecessors.insert(new, old),
            None => self.successions.predecessors.remove(&new),
        };
    }

    /// The primary that `new` has replaced, until that one concedes.
    pub(crate) fn predecessor(&self, new: MemberKey) -> Option<MemberKey> {
        self.successions.predecessors.get(&new).copied()
    }

    /// Whether `new` was elected in the place of `old`, which has not conceded yet.
    pub(crate) fn succeeds(&self, new: MemberKey, old: MemberKey) -> bool {
        self.predecessor(new) == Some(old) && self.get(new).is_some_and(Member::is_primary)
    }

    /// `old` no longer competes with its successors.
    pub(crate) fn on_conceded(&mut self, old: MemberKey) {
        self.successions.predecessors.retain(|_, predecessor| *predecessor != old);
    }

    /// The former primaries that have a higher epoch than their successors. They have outlived the
    /// failover with other slots, so slots that pass between the two are migrated, not taken over.
    pub(crate) fn outlived_predecessors(&self) -> Vec<MemberKey> {
        let primary = |key: &MemberKey| self.get(*key).filter(|member| member.is_primary());
        let outlived = self.successions.predecessors.iter().filter_map(|(new, old)| {
            (primary(old)?.config_epoch() > primary(new)?.config_epoch()).then_some(*old)
        });
        outlived.collect()
    }

    /// The replica that was elected in place of a primary without slots. No claim would show that.
    pub(crate) fn successor_of_empty(&self, old: MemberKey) -> Option<&Member> {
        let epoch =
            self.get(old).filter(|old| old.is_primary() && old.slots() == 0)?.config_epoch();
        let elected = |new: &&MemberKey| self.succeeds(**new, old) && self.share_shard(**new, old);
        let successors = self.successions.predecessors.keys().filter(elected);
        successors.filter_map(|new| self.get(*new)).find(|new| new.config_epoch() > epoch)
    }
}

/// The side of the primary that is being replaced.
impl Members {
    /// Records that a successor has taken the slots of `old` in this epoch.
    pub(crate) fn on_replaced(&mut self, old: MemberKey, epoch: u64) {
        match self.successions.leaving.get_mut(&old) {
            Some(Succession::SteppingDown { replaced_in, .. }) => *replaced_in = Some(epoch),
            _ => _ = self.successions.leaving.insert(old, Succession::Replaced { epoch }),
        }
    }

    /// A primary announces that it is a replica of `successor`. Returns whether that is news.
    pub(crate) fn on_stepdown(&mut self, old: MemberKey, successor: NodeId, now: Instant) -> bool {
        let earlier = self.stepdown(old).map(|(_, since)| since);
        let (since, replaced_in) = (earlier.unwrap_or(now), self.replaced_in(old));
        self.successions
            .leaving
            .insert(old, Succession::SteppingDown { successor, since, replaced_in });
        earlier.is_none()
    }

    /// A member announces that it is a primary, which withdraws a stepdown.
    pub(crate) fn on_primary_role(&mut self, key: MemberKey) {
        match self.replaced_in(key) {
            Some(epoch) => self.successions.leaving.insert(key, Succession::Replaced { epoch }),
            None => self.successions.leaving.remove(&key),
        };
    }

    /// A member is now listed as a replica.
    pub(crate) fn end_succession(&mut self, old: MemberKey) {
        self.successions.leaving.remove(&old);
    }

    /// Forgets both sides of a member's successions.
    pub(crate) fn forget_successions(&mut self, key: MemberKey) {
        self.end_succession(key);
        self.set_predecessor(key, None);
    }

    /// The stepdowns whose slots have been claimed or whose wait is over, each with its successor.
    pub(crate) fn finished_stepdowns(&self, now: Instant) -> Vec<(MemberKey, NodeId)> {
        let finished = self.successions.leaving.iter().filter_map(|(old, succession)| {
            let Succession::SteppingDown { successor, since, .. } = *succession else {
                return None;
            };
            let is_over = self.get(*old)?.slots() == 0 || now.since(since) >= CLAIM_TIMEOUT;
            is_over.then_some((*old, successor))
        });
        finished.collect()
    }

    pub(crate) fn is_stepping_down(&self, key: MemberKey) -> bool {
        self.stepdown(key).is_some()
    }

    /// The primary that a member last announced, even if it is still listed as a primary.
    pub(crate) fn announced_primary(&self, key: MemberKey) -> Option<NodeId> {
        self.stepdown(key).map(|(successor, _)| successor).or_else(|| self.get(key)?.primary())
    }

    /// Whether a claim with this epoch is from before the election of the sender's successor.
    pub(crate) fn is_from_before_failover(&self, sender: MemberKey, epoch: u64) -> bool {
        self.replaced_in(sender).is_some_and(|newer| epoch <= newer)
    }

    fn stepdown(&self, key: MemberKey) -> Option<(NodeId, Instant)> {
        match *self.successions.leaving.get(&key)? {
            Succession::SteppingDown { successor, since, .. } => Some((successor, since)),
            Succession::Replaced { .. } => None,
        }
    }

    fn replaced_in(&self, key: MemberKey) -> Option<u64> {
        match *self.successions.leaving.get(&key)? {
            Succession::Replaced { epoch } => Some(epoch),
            Succession::SteppingDown { replaced_in, .. } => replaced_in,
        }
    }
}
