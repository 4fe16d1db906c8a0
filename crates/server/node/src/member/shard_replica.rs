//! A replica in lossless mode: how it joins and leaves its primary's shard, and when it may give up
//! its copy for a full resync.

use crate::lossless_mode::LosslessMode;
use crate::node::Node;
use crate::recovery::Purpose;
use authority::mode::ModeChange;
use lossless::{Address, Record, ReplacementRequest};
use machine::{Level, Now, Out};
use replication::{Link, Target};

/// Joining and leaving a shard.
impl Node {
    /// This node is about to replicate from `target`, whose node ID is `node_id` in a cluster.
    pub(crate) fn follow_in_lossless(&mut self, target: &Target, node_id: Option<&str>) {
        if self.member.is_absent() || node_id == Some(self.member.get().lossless.upstream().name())
        {
            return;
        }
        let was_primary = self.has_served_as_primary();
        if was_primary && self.member.is_enrolled() {
            self.break_watches();
        }
        // In a cluster, a primary leaves for another shard when it has no slots left.
        let tenure = self.member.get().lossless.tenure().filter(|_| self.clustering.is_some());
        let is_leaving = tenure.zip(node_id).is_some_and(|(tenure, id)| !tenure.names(id));
        match self.member.get_mut().lossless.tenure_mut() {
            Some(tenure) if is_leaving => tenure.disable(),
            _ => self.member.get_mut().lossless.step_down(),
        }
        self.member.get_mut().lossless.stop_announcing();
        self.member
            .get_mut()
            .lossless
            .upstream_mut()
            .follow(primary_name(target, node_id), is_leaving);
    }

    /// The link is up: takes the record that the primary has sent in the handshake.
    pub(crate) fn take_handshake_record(&mut self, out: &mut Out) {
        if self.member.is_absent() {
            return;
        }
        self.member.get_mut().reply_table.close_all(self.turn_began);
        self.member.get_mut().lossless.upstream_mut().take_declined();
        let Some(link) = self.primary_link.link().filter(|_| !self.role.is_copying()) else {
            return;
        };
        match primary_record(link) {
            Some(record) => self.take_record(record, out),
            None if self.member.is_enrolled() => {
                self.member.get_mut().lossless.upstream_mut().on_missing_record()
            }
            None => {}
        }
    }

    fn take_record(&mut self, record: Record, out: &mut Out) {
        if self.accepts_generation_of(&record, out) {
            self.member.get_mut().lossless.offer(record);
        }
    }

    /// Handles the record that the primary has announced.
    pub(crate) fn apply_record_note(&mut self, text: &[u8], now: Now, out: &mut Out) {
        let note = LosslessMode::parse_note(text).filter(|_| !self.role.is_copying());
        let Some(record) = note else { return };
        match record {
            Some(record) => {
                // Even a replica outside the deployment has to know that it must not be promoted.
                self.ensure_member();
                self.take_record(record, out);
            }
            None if self.member.is_absent() => {}
            None if self.member.is_enrolled() => {
                self.member.get_mut().lossless.forget();
                // A former primary that is leaving its own shard is to join the new primary's.
                if !self.member.get().lossless.upstream().is_departing() {
                    self.change_mode(ModeChange::DropLossless);
                }
                self.end_lossless(now, out);
            }
            None => drop(self.member.get_mut().lossless.upstream_mut().take_declined()),
        }
    }

    /// Handles the request of a sick primary to replace it.
    pub(crate) fn apply_replacement_request(&mut self, request: ReplacementRequest, now: Now) {
        if !self.member.is_absent() {
            self.member.get_mut().lossless.apply_replacement_request(request, now.mono);
        }
    }

    /// Leaves a shard that does not need this replica of an asynchronous primary, and repeats a
    /// declined full resync once the witnesses allow it.
    pub(super) fn check_primary_shard(&mut self, now: Now, out: &mut Out) {
        let is_asynchronous = self.member.get().lossless.upstream().is_asynchronous();
        if is_asynchronous && self.primary_link.is_up() && !self.member.is_in_sync() {
            self.member.get_mut().lossless.forget();
            // In a cluster, the primary may have the directives and wait for its first slot.
            if self.clustering.is_none() {
                self.change_mode(ModeChange::DropLossless);
            }
            self.end_lossless(now, out);
        }
        if self.member.get().lossless.upstream().awaits_resync() && self.may_discard_copy() {
            self.member.get_mut().lossless.upstream_mut().set_awaits_resync(false);
            self.primary_link.retry_now(now.mono);
        }
    }
}

/// Full resyncs.
impl Node {
    /// Replaces the data of a tainted replica, once it can get no further local writes.
    pub(super) fn resync_if_tainted(&mut self, now: Now, out: &mut Out) {
        let is_read_only = self.config.replica.read_only && self.config.memory.replica_ignores;
        if self.member.is_enrolled()
            && let Some(cause) = self.member.get().lossless.taint_cause()
            && is_read_only
            && self.primary_link.is_up()
        {
            let text = "Requesting a full resync to join the in-sync set, because this replica";
            out.log(Level::Notice, format_args!("{text} {}", cause.description()));
            self.drop_link(now, out);
            self.stream.mark_unsynced();
        }
    }

    fn may_discard_copy(&self) -> bool {
        let since = self.primary_link.link().and_then(|link| link.down_since());
        since.is_some_and(|since| {
            self.member.get().lossless.may_discard(self.clustering.is_some(), since)
        })
    }

    /// Gives up this node's copy for a full resync. Returns false if that is not allowed yet.
    pub(crate) fn discard_copy(&mut self, out: &mut Out) -> bool {
        if !self.member.is_absent() && !self.role.is_copying() && !self.prepare_discarding(out) {
            return false;
        }
        self.member.renew_copy();
        true
    }

    /// Starts whatever has to precede the full resync. Returns whether nothing has to.
    fn prepare_discarding(&mut self, out: &mut Out) -> bool {
        let offered = self.primary_link.link().and_then(primary_record);
        let is_other_generation =
            offered.as_ref().is_some_and(|record| !self.accepts_generation_of(record, out));
        if is_other_generation || self.is_superseded() {
            let text = "Refusing to resync from a primary of another generation";
            out.log(Level::Warning, format_args!("{text}. See holdfast lossless status"));
            return false;
        }
        if self.member.is_engaged() && !self.may_discard_copy() {
            self.member.get_mut().lossless.upstream_mut().set_awaits_resync(true);
            // The witnesses that this node knows may all have been replaced.
            let own_shard = self.member.record().map(|record| record.shard);
            if let Some(record) = offered.filter(|record| Some(record.shard) == own_shard) {
                self.member.get_mut().lossless.learn(record);
            }
            let text = "Delaying the full resync until the witnesses confirm that this copy is not \
                        in the in-sync set. If the shard no longer exists, send LOSSLESS FORGET";
            out.log(Level::Warning, format_args!("{text}"));
            return false;
        }
        if offered.is_some_and(|record| self.must_keep_data_from(&record)) {
            let text = "The primary may lack acknowledged writes that this server has";
            out.log(
                Level::Warning,
                format_args!("{text}. Saving them to a file before the resync"),
            );
            self.rescue.request(Purpose::Overruled);
            return false;
        }
        true
    }

    /// Whether this server may have the last copy of writes that the primary's shard has lost.
    fn must_keep_data_from(&self, primary: &Record) -> bool {
        let offset = self.last_write_offset();
        self.stream.term().is_some_and(|term| primary.may_lack_writes_of(term, offset))
            && self.data.has_data()
            && !self.rescue.has_kept(self.data_version())
            && !self.config.replica.accept_empty_primary
    }
}

/// The [name](lossless::Identity::name) of the primary at `target`.
pub(super) fn primary_name(target: &Target, node_id: Option<&str>) -> String {
    let address = Address::new(&target.host, target.port).map(|address| address.to_string());
    node_id.map(String::from).or(address).unwrap_or_default()
}

/// The record that the primary has sent in the handshake.
fn primary_record(link: &Link) -> Option<Record> {
    Record::parse(str::from_utf8(&link.shard().record).ok()?)
}
