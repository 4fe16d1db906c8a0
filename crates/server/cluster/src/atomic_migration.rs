//! The control plane's part of atomic slot migration: it keeps this node's claim in line with the
//! [markers](crate::markers) that the data plane reports.
//!
//! Slots that the shard has given away stay assigned to its primary until the target claims them,
//! so that the cluster is not down in between. But they are not part of any claim: with a later
//! epoch it would take them back.

use crate::announce::Deferred;
use crate::cluster::Cluster;
use crate::markers::Job;
use crate::members::{Member, MemberKey};
use crate::message::{Lossless, MigrationReport, ToNode};
use machine::{Level, Now, Out};
use wire::bus::{SlotSet, flag};

impl MigrationReport {
    /// The slots that the shard has given away.
    pub(crate) fn given_slots(&self) -> SlotSet {
        self.given.as_ref().map(|job| job.slots.clone()).unwrap_or_default()
    }

    /// The epoch that a claim to this slot must exceed, if the shard has given it away.
    pub(crate) fn given_in(&self, slot: u16) -> Option<u64> {
        self.given.as_ref().filter(|job| job.slots.contains(slot)).map(|job| job.epoch)
    }
}

impl Cluster {
    /// Applies and saves a report. A new job changes nothing in nodes.conf, but the save shows that
    /// the cutover will not have to wait for a full disk.
    pub(crate) fn migration_reported(
        &mut self,
        now: Now,
        (number, report): (u64, MigrationReport),
        out: &mut Out,
    ) {
        let before = core::mem::replace(&mut self.slots.atomic, report).given_slots();
        let given = self.slots.atomic.given_slots();
        self.announcer.withdraw(&given);
        // The slots may be returning to the node that they came from.
        self.slots.open.imported.retain(|slot, _| !given.contains(slot));
        if let Some((primary, _)) = self.members.my_primary() {
            // The packet in which the primary withdraws its claim may never arrive.
            let marked = before.union(&given);
            self.slots.unclaim(&self.slots.of(primary).intersection(&marked));
            self.slots.withdrawn = self.slots.withdrawn.without(&marked);
        } else if !given.without(&before).is_empty() {
            self.broadcast_pong(now, out);
        }
        self.config_store.dirty = true;
        let epoch = self.members.me().config_epoch();
        let answer = |is_saved| ToNode::MigrationApplied { number, is_saved, epoch };
        self.send_to_data_plane(answer(false), out);
        self.after_save(Deferred::Notify(answer(true)));
    }

    /// Claims the slots of a committed TAKE marker, except those that another shard has claimed
    /// since.
    pub(crate) fn claim_imported(
        &mut self,
        now: Now,
        (number, job, is_offered): (u64, Job, bool),
        out: &mut Out,
    ) {
        let me = self.members.me();
        let is_decided = me.is_primary()
            && me.failover.provisional.is_none()
            && self.grants.has_lease(now.mono)
            && self.data.lossless != Lossless::OutOfSync
            && !self.config_store.failing;
        let me = self.members.my_key();
        let foreign = self.slots.foreign(me, &job.slots);
        let slots: SlotSet =
            foreign.iter().filter(|slot| self.is_free(*slot, &job, is_offered)).collect();
        if is_decided && !slots.is_empty() {
            if self.members.me().slots() == 0 {
                self.drop_unchecked_lease(now, out);
            }
            for slot in slots.iter() {
                // A SETSLOT IMPORTING may have arrived together with the offer.
                self.slots.open.importing.remove(slot);
                if let Some(from) = self.slots.owner(slot) {
                    self.slots.open.imported.insert(slot, from);
                }
            }
            self.slots.set_all(&slots, Some(me), &mut self.members);
            let current = &mut self.config_store.epochs.current;
            *current = job.epoch.max(*current);
            if !self.bump_config_epoch(out) && self.members.me().config_epoch() == job.epoch {
                self.config_store.epochs.current += 1;
                self.members.me_mut().set_config_epoch(job.epoch + 1);
            }
            let (count, epoch) = (slots.len(), self.members.me().config_epoch());
            out.log(
                Level::Notice,
                format_args!("Claiming {count} imported slots in epoch {epoch}"),
            );
        }
        // A slot that no node claims may yet be offered again.
        let is_decided = is_decided
            && foreign.without(&slots).iter().all(|slot| self.slots.claimant(slot).is_some());
        self.after_apply_and_save(Deferred::Notify(ToNode::Claimed { number, is_decided }));
    }

    /// A successor without slots gets its lease without waiting for that of its predecessor, which
    /// may have claimed the same import. The voters make it wait once they see its first claim.
    /// Called when that claim is made, and again when it is announced.
    pub(crate) fn drop_unchecked_lease(&mut self, now: Now, out: &mut Out) {
        if self.members.me().failover.successor_of.is_some() {
            self.grants.reset(now.mono);
            self.revoke_lease(out);
        }
    }

    /// Whether a slot has had no other owner since the job's GIVE. An owner that does not claim it
    /// may be waiting for this node, or for the target of a later job; only an offer tells which.
    fn is_free(&self, slot: u16, job: &Job, is_offered: bool) -> bool {
        let Some(owner) = self.slots.owner(slot) else { return true };
        let me = self.members.my_key();
        let epoch = self.members.get(owner).map_or(0, Member::config_epoch);
        let has_left = |owner: &Member| is_down(owner) || owner.failover.stepping_down.is_some();
        let is_predecessor = self.members.succeeds(me, owner)
            || self.members.share_shard(me, owner) && self.members.get(owner).is_some_and(has_left);
        is_predecessor || epoch <= job.epoch || is_offered && self.slots.claimant(slot).is_none()
    }

    /// The slots that the shard has given away and that no node has claimed since. A replica that
    /// has missed bus packets may list them under an owner from before its shard took them.
    pub(crate) fn given_without_claim(&self) -> SlotSet {
        let Some(job) = &self.slots.atomic.given else { return SlotSet::default() };
        let claimant = |slot: u16| self.slots.claimant(slot).and_then(|key| self.members.get(key));
        let is_unclaimed =
            |slot: &u16| claimant(*slot).is_none_or(|it| it.config_epoch() < job.epoch);
        job.slots.iter().filter(is_unclaimed).collect()
    }

    /// Handles [`ToCluster::Ownership`](crate::message::ToCluster::Ownership).
    pub(crate) fn follow_ownership(&mut self, passed_on: &SlotSet, taken: &SlotSet) {
        if let Some((primary, _)) = self.members.my_primary() {
            self.slots.open.imported.retain(|slot, _| !passed_on.contains(slot));
            self.slots.open.importing.retain(|slot, _| !taken.contains(slot));
            let stale = self.slots.of(primary).intersection(passed_on);
            self.slots.passed_on = self.slots.passed_on.union(&stale).without(taken);
        }
    }

    /// Whether this replica leaves it to its primary to follow the target of the shard's last
    /// slots. The primary may have begun an import that this node does not know of yet.
    pub(crate) fn awaits_primary(&self, target: MemberKey, claimed: &SlotSet) -> bool {
        let Some((key, primary)) = self.members.my_primary() else { return false };
        let given = self.slots.atomic.given_slots().union(&self.slots.passed_on);
        !is_down(primary)
            && !self.members.share_shard(target, key)
            && !given.union(&self.slots.withdrawn).intersection(claimed).is_empty()
    }

    /// Records the slots that this replica's primary no longer claims.
    pub(crate) fn note_withdrawn(&mut self, primary: MemberKey, claimed: &SlotSet) {
        if self.members.get(primary).is_some_and(|it| !it.failover.lacks_atomic_migration) {
            let omitted = self.slots.claimed(primary).without(claimed);
            self.slots.withdrawn = self.slots.withdrawn.union(&omitted);
        }
    }

    /// Handles a primary's [`GIVING`](wire::bus::own_flag::GIVING) flag.
    pub(crate) fn follow_giving(
        &mut self,
        now: Now,
        sender: MemberKey,
        is_set: bool,
        out: &mut Out,
    ) {
        let my_primary = self.members.my_primary().map_or(self.members.my_key(), |(key, _)| key);
        if is_set {
            self.pass_given_slots(now, sender, my_primary, out);
        } else if sender == my_primary {
            self.slots.withdrawn = SlotSet::default();
        }
    }

    /// A successor does not claim the slots that its shard has given away. They are assigned to it
    /// all the same, so that no other replica is elected for them.
    fn pass_given_slots(
        &mut self,
        now: Now,
        heir: MemberKey,
        my_primary: MemberKey,
        out: &mut Out,
    ) {
        let Some(new) = self.members.get(heir) else { return };
        let old = new.failover.replaces.filter(|old| self.members.share_shard(*old, heir));
        let Some((old, member)) = old.and_then(|old| Some((old, self.members.get(old)?))) else {
            return;
        };
        let claimed = match old == self.members.my_key() {
            true => self.slots.of(old).without(&self.slots.atomic.given_slots()),
            false => self.slots.claimed(old),
        };
        let count = member.slots();
        if count > 0
            && member.config_epoch() < new.config_epoch()
            && (claimed.is_empty() || is_down(member))
        {
            self.slots.transfer_all(old, heir, &mut self.members);
            self.slot_moved(now);
            if old == my_primary {
                self.follow_slots(now, heir, old, (count, count), out);
            }
        }
    }
}

fn is_down(member: &Member) -> bool {
    member.is(flag::FAIL) || member.exit_evidence.is_held()
}
