//! The control plane's part of atomic slot migration: it keeps this node's claim in line with the
//! [markers](crate::markers) that the data plane reports.
//!
//! Slots that the shard has given away stay assigned to its primary until the target claims them,
//! so that the cluster is not down in between. But they are not part of any claim: with a later
//! epoch it would take them back.

use super::Slots;
use super::claims::Claim;
use super::next_primary::heir;
use crate::NodeId;
use crate::markers::Job;
use crate::members::{Member, MemberKey, Members};
use crate::message::MigrationReport;
use wire::bus::SlotSet;

/// The shard's atomic slot migrations.
#[derive(Debug, Default)]
pub(super) struct AtomicMigrations {
    report: MigrationReport,
    /// On a replica: the unclaimed slots of its primary for which no GIVE has arrived. That marker
    /// is not committed, so the slots still belong to the shard.
    withdrawn: SlotSet,
    /// On a replica: slots that the table assigns to its primary, although the replication stream
    /// says that another shard has them. Old packets can make them look claimed.
    passed_on: SlotSet,
    /// On a replica: the slots that are unclaimed only because of a GIVE. That marker may be from
    /// the backlog, and older than the primary's last packet.
    presumed_unclaimed: SlotSet,
}

impl AtomicMigrations {
    /// The slots that the shard has given away.
    pub(super) fn given_slots(&self) -> SlotSet {
        self.report.given.as_ref().map(|job| job.slots.clone()).unwrap_or_default()
    }

    /// The epoch that a claim to this slot must exceed, if the shard has given it away.
    pub(super) fn given_in(&self, slot: u16) -> Option<u64> {
        self.report.given.as_ref().filter(|job| job.slots.contains(slot)).map(|job| job.epoch)
    }

    /// These slots have been assigned, which settles what was doubtful about them.
    pub(super) fn on_assigned(&mut self, first: u16, last: u16) {
        self.withdrawn.set_run(first, last, false);
        self.passed_on.set_run(first, last, false);
        self.presumed_unclaimed.set_run(first, last, false);
    }

    /// The primary has run SETSLOT for this slot.
    pub(super) fn on_setslot(&mut self, slot: u16) {
        self.passed_on.set_run(slot, slot, false);
    }

    /// Whether a successor inherits this slot of its predecessor, if these migrations decide that.
    pub(super) fn is_inherited(&self, slot: u16) -> Option<bool> {
        let is_pending = self.given_in(slot).is_some() || self.withdrawn.contains(slot);
        if self.passed_on.contains(slot) { Some(false) } else { is_pending.then_some(true) }
    }
}

/// This node's own shard.
impl Slots {
    /// The job whose slots the shard has given away.
    pub(crate) fn given_job(&self) -> Option<&Job> {
        self.atomic.report.given.as_ref()
    }

    /// Takes that job from nodes.conf.
    pub(crate) fn restore_given_job(&mut self, job: Job) {
        self.atomic.report.given = Some(job);
    }

    pub(crate) fn given_slots(&self) -> SlotSet {
        self.atomic.given_slots()
    }

    /// Whether the shard is importing slots, or has just taken them.
    pub(crate) fn has_atomic_import(&self) -> bool {
        self.atomic.report.import.is_some()
    }

    /// Applies the data plane's report. Returns whether the shard has given further slots away.
    pub(crate) fn apply_report(&mut self, report: MigrationReport, members: &Members) -> bool {
        let before = self.given_slots();
        self.atomic.report = report;
        let given = self.given_slots();
        // The slots may be returning to the node that they came from.
        self.open.imported.retain(|slot, _| !given.contains(slot));
        if let Some((primary, _)) = members.my_primary() {
            // The packet in which the primary withdraws its claim may never arrive.
            let marked = before.union(&given);
            let presumed = self.claimed(primary).intersection(&marked);
            self.unclaim(&presumed);
            self.atomic.presumed_unclaimed = self.atomic.presumed_unclaimed.union(&presumed);
            self.atomic.withdrawn = self.atomic.withdrawn.without(&marked);
        }
        !given.without(&before).is_empty()
    }

    /// Handles [`ToCluster::Ownership`](crate::message::ToCluster::Ownership).
    pub(crate) fn follow_stream(
        &mut self,
        passed_on: &SlotSet,
        taken: &SlotSet,
        members: &Members,
    ) {
        if let Some((primary, _)) = members.my_primary() {
            self.open.imported.retain(|slot, _| !passed_on.contains(slot));
            self.open.importing.retain(|slot, _| !taken.contains(slot));
            // In the AOF, no claim follows the notes of the migration by which a slot had left.
            self.open.migrating.retain(|slot, _| !taken.contains(slot));
            let stale = self.of(primary).intersection(passed_on);
            self.atomic.passed_on = self.atomic.passed_on.union(&stale).without(taken);
            self.restore_claim(taken);
        }
    }

    /// The replication stream shows that these slots have returned to the shard.
    pub(super) fn restore_claim(&mut self, returned: &SlotSet) {
        let presumed = &mut self.atomic.presumed_unclaimed;
        self.unclaimed = self.unclaimed.without(&presumed.intersection(returned));
        *presumed = presumed.without(returned);
    }

    /// The slots of a committed TAKE marker that have had no other owner since the job's GIVE. An
    /// owner that does not claim one may be waiting for this node, or for the target of a later
    /// job; only an offer tells which.
    pub(crate) fn free_imports(&self, job: &Job, is_offered: bool, members: &Members) -> SlotSet {
        let me = members.my_key();
        let is_free = |slot: &u16| {
            self.owner(*slot).is_none_or(|key| {
                let owner = members.known(key);
                let has_left = owner.is_down() || members.is_stepping_down(key);
                members.succeeds(me, key)
                    || members.share_shard(me, key) && has_left
                    || owner.config_epoch() <= job.epoch
                    || is_offered && self.claimant(*slot).is_none()
            })
        };
        self.foreign(me, &job.slots).iter().filter(is_free).collect()
    }

    /// Assigns imported slots to this node.
    pub(crate) fn take_imports(&mut self, slots: &SlotSet, members: &mut Members) {
        for slot in slots.iter() {
            // A SETSLOT IMPORTING may have arrived together with the offer.
            self.open.importing.remove(slot);
            if let Some(from) = self.owner_id(slot, members) {
                self.open.imported.insert(slot, from);
            }
        }
        self.set_all(slots, Some(members.my_key()), members);
    }

    /// The slots that the shard has given away and that no node has claimed since. A replica that
    /// has missed bus packets may list them under an owner from before its shard took them.
    pub(super) fn given_without_claim(&self, members: &Members) -> SlotSet {
        let Some(job) = self.given_job() else { return SlotSet::default() };
        let is_older = |owner| members.known(owner).config_epoch() < job.epoch;
        job.slots.iter().filter(|slot| self.claimant(*slot).is_none_or(is_older)).collect()
    }
}

/// The claims of other nodes.
impl Slots {
    /// Whether this replica leaves it to its primary to follow the target of the shard's last
    /// slots. The primary may have begun an import that this node does not know of yet.
    pub(super) fn awaits_primary(&self, claim: Claim<'_>, members: &Members) -> bool {
        let Some((key, primary)) = members.my_primary() else { return false };
        let given = self.given_slots().union(&self.atomic.passed_on).union(&self.atomic.withdrawn);
        !primary.is_down()
            && !members.share_shard(claim.sender, key)
            && !given.intersection(claim.slots).is_empty()
    }

    /// Records the slots that this replica's primary no longer claims.
    pub(super) fn note_withdrawn(&mut self, claim: Claim<'_>, members: &Members) {
        self.atomic.presumed_unclaimed = SlotSet::default();
        if !members.known(claim.sender).status.is_foreign {
            let omitted = self.claimed(claim.sender).without(claim.slots);
            self.atomic.withdrawn = self.atomic.withdrawn.union(&omitted);
        }
    }

    /// This replica's primary no longer has the flag [`GIVING`](wire::bus::own_flag::GIVING).
    pub(crate) fn end_giving(&mut self) {
        self.atomic.withdrawn = SlotSet::default();
    }

    /// A successor with that flag does not claim the slots that its shard has given away. They are
    /// assigned to it all the same, so that no other replica is elected for them. Returns the
    /// predecessor if it has had any, and the shard's primary now.
    pub(crate) fn pass_given_slots(
        &mut self,
        new: MemberKey,
        members: &mut Members,
    ) -> Option<(MemberKey, NodeId)> {
        let key = members.predecessor(new).filter(|old| members.share_shard(*old, new))?;
        let claimed = if key == members.my_key() {
            self.of(key).without(&self.given_slots())
        } else {
            self.claimed(key)
        };
        let is_replaced = |old: &&Member| old.config_epoch() < members.known(new).config_epoch();
        let old = members.get(key).filter(is_replaced)?;
        (old.slots() > 0 && (claimed.is_empty() || old.is_down())).then(|| {
            self.transfer_all(key, new, members);
            (key, heir(new, members))
        })
    }
}
