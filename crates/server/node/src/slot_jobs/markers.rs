//! The shard's ownership markers: their parsed form, and what the control plane knows of them.
//!
//! The keyspace holds their text, so that they are saved, loaded and replaced with the data.

use cluster::NodeId;
use cluster::markers::{Job, Markers};
use cluster::message::{MigrationReport, ToCluster};
use store::keyspace::Keyspace;
use wire::bus::SlotSet;

/// The markers of this node's data.
#[derive(Default)]
pub(crate) struct ShardMarkers {
    markers: Markers,
    /// The text that `markers` was parsed from, and the keyspace's count of flushes at that time.
    text: String,
    flushes: u64,
    /// A GIVE from nodes.conf, which the loaded data may lack.
    resumed: Option<Job>,
    /// Slots for which END is to be written.
    ending: Option<SlotSet>,
    /// The scan position in the first dropped slot.
    purge_position: u64,
    reported: MigrationReport,
    is_report_due: bool,
    /// The numbers of the last report that was sent, applied and saved.
    sent: u64,
    applied: u64,
    saved: u64,
    /// The config epoch in which the last one was applied.
    applied_in: u64,
}

impl ShardMarkers {
    pub(crate) fn get(&self) -> &Markers {
        &self.markers
    }

    /// Whether no slot has a marker.
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.text.is_empty() && self.resumed.is_none()
    }

    pub(crate) fn has_imports(&self) -> bool {
        self.markers.importing.is_some() || !self.markers.taken.is_empty()
    }

    /// Whether [`ShardMarkers::refresh`] or [`ShardMarkers::report`] has work.
    #[inline]
    pub(crate) fn is_stale(&self, keyspace: &Keyspace) -> bool {
        self.is_report_due || self.differs_from(keyspace)
    }

    #[inline]
    fn differs_from(&self, keyspace: &Keyspace) -> bool {
        self.flushes != keyspace.migration.flushes || self.text != keyspace.migration.markers
    }

    /// Reads the markers again if the data has been replaced.
    pub(crate) fn refresh(&mut self, keyspace: &mut Keyspace) {
        if self.differs_from(keyspace) {
            self.markers = Markers::default();
            self.markers.apply(&keyspace.migration.markers);
            self.store(keyspace);
        }
    }

    /// Applies the text of markers.
    pub(crate) fn apply(&mut self, text: &str, keyspace: &mut Keyspace) {
        self.refresh(keyspace);
        self.markers.apply(text);
        self.store(keyspace);
    }

    fn store(&mut self, keyspace: &mut Keyspace) {
        (self.text, self.flushes) = (self.markers.to_string(), keyspace.migration.flushes);
        keyspace.migration.markers.clone_from(&self.text);
        keyspace.hide(self.markers.foreign_slots());
        keyspace.migration.given =
            self.markers.given.as_ref().map(|job| job.slots.clone()).unwrap_or_default();
        (self.is_report_due, self.purge_position) = (true, 0);
    }

    /// The job whose slots the shard has given away.
    pub(crate) fn given(&self) -> Option<&Job> {
        self.resumed.as_ref().or(self.markers.given.as_ref())
    }

    /// Records the GIVE that the control plane has loaded.
    pub(crate) fn resume(&mut self, job: Job) {
        self.reported.given = Some(job.clone());
        self.resumed = Some(job);
    }

    pub(crate) fn take_resumed(&mut self) -> Option<Job> {
        self.is_report_due |= self.resumed.is_some();
        self.resumed.take()
    }

    pub(crate) fn request_end(&mut self, slot: u16) {
        self.ending.get_or_insert_default().insert(slot);
    }

    pub(crate) fn take_ending(&mut self) -> Option<SlotSet> {
        self.ending.take()
    }

    pub(crate) fn purge_position(&mut self) -> &mut u64 {
        &mut self.purge_position
    }
}

/// Reports to the control plane.
impl ShardMarkers {
    pub(crate) fn request_report(&mut self) {
        self.is_report_due = true;
    }

    /// Returns the message for the control plane, if there is news. `export` names the outgoing
    /// job.
    pub(crate) fn report(&mut self, export: Option<NodeId>) -> Option<ToCluster> {
        self.is_report_due = false;
        let import = self.markers.importing.as_ref().or(self.markers.taken.last());
        let report = MigrationReport {
            given: self.given().cloned(),
            export,
            import: import.map(|job| job.name),
        };
        (report != self.reported).then(|| {
            (self.reported, self.sent) = (report.clone(), self.sent + 1);
            ToCluster::Migration { number: self.sent, report: Box::new(report) }
        })
    }

    pub(crate) fn on_applied(&mut self, number: u64, is_saved: bool, epoch: u64) {
        self.applied_in = self.applied_in.max(epoch);
        self.applied = self.applied.max(number);
        self.saved = self.saved.max(if is_saved { number } else { 0 });
    }

    /// Whether this node's claim follows the current markers.
    pub(crate) fn is_applied(&self) -> bool {
        !self.is_report_due && self.applied == self.sent
    }

    /// The config epoch since which it does.
    pub(crate) fn applied_in(&self) -> Option<u64> {
        self.is_applied().then_some(self.applied_in)
    }

    /// Whether nodes.conf follows them too.
    pub(crate) fn is_saved(&self) -> bool {
        !self.is_report_due && self.saved == self.sent
    }
}
