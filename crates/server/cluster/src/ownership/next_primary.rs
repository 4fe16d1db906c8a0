//! Which primary this node replicates from once its shard has a new one, or has lost its slots.

use super::Slots;
use super::claims::{Claim, ClaimOutcome};
use crate::NodeId;
use crate::members::{Member, MemberKey, Members};

impl Slots {
    /// The new primary, if this claim has taken the shard's last slots. `may_change_shard`:
    /// `cluster-allow-replica-migration`.
    pub(crate) fn primary_after_claim(
        &mut self,
        claim: Claim<'_>,
        outcome: &ClaimOutcome,
        may_change_shard: bool,
        members: &Members,
    ) -> Option<NodeId> {
        let (sender, shard) = (claim.sender, members.shard_primary());
        let is_same_shard = members.share_shard(sender, shard);
        // A shard that has given its last slot away stays while it imports another.
        if outcome.awaits_primary
            || !outcome.is_unexpected && !self.open.importing.is_empty()
            || self.has_atomic_import() && !is_same_shard
        {
            if outcome.is_unexpected && may_change_shard {
                // The markers of a primary that has been replaced end soon, and its keys are stale.
                self.next_primary = Some(sender);
            }
            return None;
        }
        let lost = outcome.lost_by(shard);
        let may_follow = may_change_shard || is_same_shard || lost == claim.slots.len();
        (lost > 0 && may_follow && members.known(shard).slots() == 0).then(|| heir(sender, members))
    }

    /// The node that got this primary's last slot, once no migration depends on its role. Peers
    /// free a replica's slots for any claim, so the released ones must be claimed first.
    pub(crate) fn take_next_primary(&mut self, members: &Members) -> Option<NodeId> {
        let (next, me) = (self.next_primary?, members.me());
        let will_claim =
            |target: &NodeId| members.by_id(*target).is_some_and(|member| member.boot.is_some());
        let stays = !me.is_primary() || me.slots() > 0 || !self.open.importing.is_empty();
        if !stays && (self.has_atomic_import() || self.open.released.values().any(will_claim)) {
            return None;
        }
        self.next_primary = None;
        let id = members
            .get(next)
            .filter(|_| !stays)
            .map(|member| member.primary().unwrap_or(member.id()));
        id.filter(|id| *id != me.id() && members.key(*id).is_some())
    }

    /// Whether `sender` is the newer primary of this shard, whose old one has no slots to lose.
    ///
    /// A primary that missed its successor's election may have lost them to other shards; it stays
    /// if it has keys that exist nowhere else. A replica may have been down when they were gained.
    pub(crate) fn is_newer_primary(&self, sender: MemberKey, members: &Members) -> bool {
        let (old, other) = (members.known(members.shard_primary()), members.known(sender));
        let is_newer = if members.me().is_primary() {
            !self.has_imported_keys() && other.config_epoch() > old.config_epoch()
        } else {
            other.slots() > 0
        };
        is_newer && is_alternative(sender, members)
    }

    /// Whether `sender` has the shard's slots, while this primary has none and is importing none.
    pub(crate) fn has_slots_of_shard(&self, sender: MemberKey, members: &Members) -> bool {
        members.me().is_primary()
            && !self.has_imported_keys()
            && !self.has_atomic_import()
            && members.known(sender).slots() > 0
            && is_alternative(sender, members)
    }
}

/// Whether this shard's primary has no slots, and `sender` is another primary of the shard.
fn is_alternative(sender: MemberKey, members: &Members) -> bool {
    members.known(members.shard_primary()).slots() == 0
        && members.known(sender).is_primary()
        && !members.is_stepping_down(sender)
        && members.share_shard(sender, members.my_key())
}

/// The new primary of a shard whose last slots `taker` has taken. A successor goes first: it has
/// the keys that the shard has imported.
pub(super) fn heir(taker: MemberKey, members: &Members) -> NodeId {
    members.successor_of_empty(members.shard_primary()).unwrap_or(members.known(taker)).id()
}

/// If this node's primary is itself a replica, that node's primary.
pub(crate) fn grand_primary(members: &Members) -> Option<NodeId> {
    let grand = members.my_primary().map(|(_, primary)| primary).and_then(Member::primary);
    grand.filter(|id| *id != members.me().id() && members.key(*id).is_some())
}
