//! Follows the data plane's atomic slot migrations: withdraws given slots from this node's claim,
//! and claims imported ones.

use crate::announcer::Deferred;
use crate::cluster::Cluster;
use crate::markers::Job;
use crate::message::{ExternalElection, MigrationReport, ToNode};
use machine::{Level, Now, Out};
use wire::bus::SlotSet;

impl Cluster {
    /// Applies and saves a report. A new job changes nothing in nodes.conf, but the save shows that
    /// the cutover will not have to wait for a full disk.
    pub(crate) fn migration_reported(
        &mut self,
        now: Now,
        number: u64,
        report: MigrationReport,
        out: &mut Out,
    ) {
        let has_given = self.slots.apply_report(report, &self.members);
        self.announcer.withdraw(&self.slots.given_slots());
        if has_given && self.members.my_primary().is_none() {
            self.broadcast_pong(now, out);
        }
        self.storage.dirty = true;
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
        number: u64,
        job: &Job,
        is_offered: bool,
        out: &mut Out,
    ) {
        let may_claim = self.members.me().is_primary()
            && self.takeover.is_none()
            && self.is_leased(now)
            && self.data.external_election != ExternalElection::Ineligible
            && !self.storage.failing;
        let free = self.slots.free_imports(job, is_offered, &self.members);
        if may_claim && !free.is_empty() {
            self.take_imports(now, &free, job.epoch, out);
        }
        // A slot that no node claims may yet be offered again.
        let foreign = self.slots.foreign(self.members.my_key(), &job.slots);
        let is_decided =
            may_claim && foreign.iter().all(|slot| self.slots.claimant(slot).is_some());
        self.after_apply_and_save(Deferred::Notify(ToNode::Claimed { number, is_decided }));
    }

    /// Claims slots with an epoch above `given_in`.
    fn take_imports(&mut self, now: Now, slots: &SlotSet, given_in: u64, out: &mut Out) {
        if self.members.me().slots() == 0 {
            self.drop_unchecked_lease(now, out);
        }
        self.slots.take_imports(slots, &mut self.members);
        self.epochs.observe(given_in);
        if !self.epochs.bump(&mut self.members, out) && self.members.me().config_epoch() == given_in
        {
            self.members.me_mut().set_config_epoch(self.epochs.next());
        }
        let (count, epoch) = (slots.len(), self.members.me().config_epoch());
        out.log(Level::Notice, format_args!("Claiming {count} imported slots in epoch {epoch}"));
    }
}
