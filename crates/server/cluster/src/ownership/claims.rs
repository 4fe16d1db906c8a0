//! How another primary's claim changes the slot table.

use super::Slots;
use crate::NodeId;
use crate::members::{MemberKey, Members};
use crate::rule::{Mark, Rule, Rules};
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use wire::bus::{Header, SlotSet};

/// The slots that a primary announces as its own, with its config epoch.
#[derive(Clone, Copy)]
pub(crate) struct Claim<'a> {
    pub(crate) sender: MemberKey,
    pub(crate) epoch: u64,
    pub(crate) slots: &'a SlotSet,
}

/// What a claim has changed.
#[derive(Default)]
pub(crate) struct ClaimOutcome {
    /// The sender had no slots before.
    pub(crate) is_first: bool,
    /// The former owner of each run of slots that it has won, and their number.
    losses: Vec<(Option<MemberKey>, usize)>,
    /// This node needs a higher epoch to keep slots that the sender has given to it.
    pub(crate) needs_epoch: bool,
    /// It has taken slots of this shard that were not migrating to it.
    pub(crate) is_unexpected: bool,
    /// This replica leaves it to its primary to follow the sender.
    pub(super) awaits_primary: bool,
}

impl ClaimOutcome {
    /// The former owner of each run of slots that the sender has won.
    pub(crate) fn losers(&self) -> impl Iterator<Item = Option<MemberKey>> {
        self.losses.iter().map(|(owner, _)| *owner)
    }

    /// The one that has lost the most slots; `None` if the sender has won nothing.
    pub(crate) fn main_loser(&self) -> Option<Option<MemberKey>> {
        let mut totals: BTreeMap<Option<MemberKey>, usize> = BTreeMap::new();
        self.losses.iter().for_each(|(owner, count)| *totals.entry(*owner).or_default() += count);
        totals.into_iter().max_by_key(|(_, count)| *count).map(|(owner, _)| owner)
    }

    pub(super) fn lost_by(&self, key: MemberKey) -> usize {
        self.losses.iter().filter(|(owner, _)| *owner == Some(key)).map(|(_, count)| count).sum()
    }
}

impl Slots {
    /// Applies a claim. Without a lease, this node cannot know who owns its slots now.
    pub(crate) fn apply_claim(
        &mut self,
        claim: Claim<'_>,
        has_lease: bool,
        members: &mut Members,
        rules: &Rules,
    ) -> ClaimOutcome {
        let (sender, shard) = (claim.sender, members.shard_primary());
        let owned = self.of(sender);
        if sender == shard {
            self.note_withdrawn(claim, members);
        }
        self.claimed_by(sender);
        self.unclaim(&owned.without(claim.slots));
        let mut outcome = ClaimOutcome {
            is_first: owned.is_empty(),
            awaits_primary: self.awaits_primary(claim, members),
            ..ClaimOutcome::default()
        };
        let is_own_shard =
            members.share_shard(sender, members.my_key()) && rules.applies(Rule::OpenSlotsStay);
        let contested = Claim { slots: &claim.slots.without(&owned), ..claim };
        for (first, last) in self.contest(contested, has_lease, &mut outcome, members, rules) {
            let owner = self.owner(first);
            outcome.losses.push((owner, usize::from(last - first) + 1));
            outcome.is_unexpected |= owner == Some(shard)
                && !self.open.is_migrating_to(first, members.known(sender).id())
                && self.atomic.given_in(first).is_none();
            if let Some(old) = owner.filter(|old| members.share_shard(sender, *old)) {
                members.on_replaced(old, claim.epoch);
            }
            self.set_run((first, last), Some(sender), members);
            if is_own_shard {
                self.open.claimed_in_shard(first);
            } else {
                self.open.claimed(first);
            }
        }
        outcome
    }

    /// Which runs of slots a claim wins, if none of them is the sender's yet.
    fn contest(
        &mut self,
        claim: Claim<'_>,
        has_lease: bool,
        outcome: &mut ClaimOutcome,
        members: &Members,
        rules: &Rules,
    ) -> Vec<(u16, u16)> {
        let mut runs = self.runs_by_claimant(claim.slots);
        // A sender that has missed a failover or a migration does not know where its other slots
        // have gone either. It gets none that is between two owners.
        let is_outdated =
            runs.iter().any(|(slot, _)| self.newer_claimant(*slot, claim.epoch, members).is_some())
                && rules.applies(Rule::OutdatedClaim);
        runs.retain(|&(slot, _)| {
            if is_outdated && self.claimant(slot).is_none()
                || self.keeps_importing(slot, claim.sender, members)
            {
                false
            } else if has_lease
                && self.has_given(slot, claim.sender, members)
                && rules.applies(Rule::Outbid)
            {
                outcome.needs_epoch |= members.me().config_epoch() <= claim.epoch;
                false
            } else {
                self.may_take(claim, slot, members, rules)
            }
        });
        let is_lost = |(slot, _): &(u16, u16)| {
            // Slots that the shard has given away are compared with the epoch of that migration.
            self.atomic.given_in(*slot).is_none()
                && self.newer_claimant(*slot, claim.epoch, members).is_some()
        };
        rules.assert(Rule::HigherEpoch, || !runs.iter().any(is_lost));
        rules.assert(Rule::OutdatedClaim, || {
            let is_newer = |slot| self.newer_claimant(slot, claim.epoch, members).is_some();
            runs.iter().all(|(slot, _)| self.claimant(*slot).is_some())
                || !claim.slots.iter().any(is_newer)
        });
        rules.assert(Rule::Outbid, || {
            let mut won = runs.iter().flat_map(|(first, last)| *first..=*last);
            !has_lease || !won.any(|slot| self.has_given(slot, claim.sender, members))
        });
        runs
    }

    /// Whether a claim wins over the owner's. An elected node wins over its predecessor, also for
    /// slots passed on to a node that has not claimed them yet. On equal epochs, a migration target
    /// wins over this node.
    fn may_take(&self, claim: Claim<'_>, slot: u16, members: &Members, rules: &Rules) -> bool {
        let Claim { sender, epoch, .. } = claim;
        let Some(owner) = self.owner(slot) else { return true };
        let is_mine = owner == members.my_key();
        if let Some(given) = self.atomic.given_in(slot).filter(|_| is_mine) {
            return epoch > given || epoch == given && members.succeeds(sender, owner);
        }
        if self.claimant(slot).is_none() {
            // The successor may have given all slots away since, and left the shard.
            let is_replaced =
                members.succeeds(owner, sender) || members.is_from_before_failover(sender, epoch);
            return !(is_replaced && rules.applies(Rule::OutdatedClaim));
        }
        let is_target = is_mine && self.open.is_migrating_to(slot, members.known(sender).id());
        let is_favoured = is_target || members.succeeds(sender, owner);
        let held_in = members.known(owner).config_epoch();
        held_in < epoch || held_in == epoch && is_favoured || !rules.applies(Rule::HigherEpoch)
    }

    /// The node that claims a slot with an epoch above `epoch`.
    fn newer_claimant(&self, slot: u16, epoch: u64, members: &Members) -> Option<MemberKey> {
        self.claimant(slot).filter(|owner| members.known(*owner).config_epoch() > epoch)
    }

    /// A node that owns a slot of this claim with a higher epoch.
    pub(crate) fn newer_owner(&self, claim: Claim<'_>, members: &Members) -> Option<MemberKey> {
        let foreign = self.foreign(claim.sender, claim.slots);
        foreign.iter().find_map(|slot| self.newer_claimant(slot, claim.epoch, members))
    }

    /// Whether another shard claims one of the slots in a heartbeat with a higher epoch. `owner` is
    /// the node that has these slots according to the heartbeat, unless that node is unknown.
    pub(crate) fn disputes(
        &self,
        owner: Option<MemberKey>,
        header: &Header,
        members: &Members,
    ) -> bool {
        let slots = &header.slots;
        let foreign = owner.map_or_else(|| slots.clone(), |owner| self.foreign(owner, slots));
        let newer = |slot| self.newer_claimant(slot, header.config_epoch, members);
        let is_other_shard = |key| owner.is_none_or(|owner| !members.share_shard(owner, key));
        foreign.iter().filter_map(newer).any(is_other_shard)
    }

    /// Whether to ignore `sender`'s claim to a slot that this node is importing: only SETSLOT ends
    /// an import. A successor of the source becomes the new source.
    fn keeps_importing(&mut self, slot: u16, sender: MemberKey, members: &Members) -> bool {
        let from = self.open.importing.get(&slot).copied();
        // A replica only records its primary's imports.
        let Some(from) = from.filter(|_| members.me().is_primary()) else { return false };
        // So does any claimant, once the source no longer claims the slot.
        let succeeds = self.claimant(slot).is_none() || stands_for(sender, from, members);
        if succeeds {
            self.open.importing.insert(slot, members.known(sender).id());
        }
        !succeeds
    }

    /// Whether `sender` or its predecessor has migrated this slot to this node.
    fn has_given(&self, slot: u16, sender: MemberKey, members: &Members) -> bool {
        let is_source = |from: &NodeId| {
            *from == members.known(sender).id() || stands_for(sender, *from, members)
        };
        self.owner(slot) == Some(members.my_key())
            && self.open.imported.get(&slot).is_some_and(is_source)
    }

    /// Ends the migrations that a primary's claim shows to be complete: it no longer claims the
    /// slots that it gave to this node, or now claims those released to it. Returns whether the
    /// claim agrees with the table.
    pub(crate) fn confirm_claim(&mut self, claim: Claim<'_>, members: &Members) -> bool {
        let Claim { sender, slots, .. } = claim;
        let id = members.known(sender).id();
        self.open.released.retain(|slot, to| to != id || !slots.contains(slot));
        if members.me().is_primary() {
            self.open.imported.retain(|slot, from| from != id || slots.contains(slot));
        }
        let agrees = self.owns_exactly(sender, slots);
        if agrees {
            self.claimed_by(sender);
        }
        agrees
    }

    /// Another node has taken slots of this one. If it is a replica that took over while this node
    /// `was_away`, it has taken over the whole shard: slots that it does not claim, it has moved
    /// elsewhere.
    pub(crate) fn yield_to(
        &mut self,
        sender: MemberKey,
        was_away: bool,
        members: &mut Members,
        rules: &Rules,
    ) {
        let me = members.my_key();
        let is_successor = members.succeeds(sender, me);
        // The successor has the TAKE for any slots that this node has claimed since the election.
        let has_taken = is_successor && self.has_atomic_import();
        if members.me().slots() > 0
            && (has_taken || was_away && (is_successor || members.share_shard(sender, me)))
        {
            rules.mark(Mark::Yielded);
            self.transfer_all(me, sender, members);
        }
    }
}

/// Whether `new` has taken the place of `old`.
fn stands_for(new: MemberKey, old: NodeId, members: &Members) -> bool {
    let Some(old) = members.key(old) else { return false };
    members.succeeds(new, old) || members.known(old).primary() == Some(members.known(new).id())
}
