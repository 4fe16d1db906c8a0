//! Atomic slot migration in each event-loop iteration, and what both ends share: writing and
//! applying markers, deleting dropped slots, and closing slots to clients.

mod source;
mod target;

use crate::node::Node;
use crate::slot_jobs::{JobEnd, Phase};
use crate::stream_note::StreamNote;
use authority::access::Operation::WriteMarker;
use authority::discard::Proof;
use authority::mode::Requirement;
use cluster::markers::Marker;
use cluster::message::ToCluster;
use cluster::{NodeId, Topology};
use machine::{Level, Now, Out, Span};
use session::Awaited;
use store::events::Event;
use store::keyspace::DbSlot;
use wire::bus::SlotSet;
use wire::request::encode;

/// The keys that one step of a purge deletes, roughly.
const PURGE_KEYS: usize = 256;
/// The most such steps in one event-loop iteration.
const MAX_PURGE_STEPS: u32 = 8;
/// The least time after which a silent peer is given up, however short `cluster-node-timeout` is.
const MIN_TIMEOUT: Span = Span::secs(3);

impl Node {
    /// Whether this node has an atomic slot migration, or the markers or waiting clients of one.
    #[inline]
    pub fn has_slot_jobs(&self) -> bool {
        !self.slot_markers.is_empty() || self.is_migrating_slots()
    }

    /// The same, without the markers that outlast a successful migration.
    pub(crate) fn is_migrating_slots(&self) -> bool {
        let markers = self.slot_markers.get();
        markers.given.is_some()
            || markers.importing.is_some()
            || !markers.dropped.is_empty()
            || self.slot_export.is_some()
            || self.slot_import.is_some()
            || !self.slot_jobs.is_idle()
            || self.slot_pause.is_on()
            || self.slot_pause.waiting() > 0
    }

    /// Whether a migration keeps this node from serving a slot that the topology assigns to it.
    pub fn is_slot_closed(&self, slot: u16) -> bool {
        self.slot_pause.is_closed(slot)
    }

    /// The number of keys that this primary holds in slots that it neither serves nor is migrating.
    pub(crate) fn unowned_keys(&self) -> usize {
        let topology = self.clustering.as_ref().and_then(|clustering| clustering.topology());
        let Some(topology) = topology.filter(|topology| topology.me().primary.is_none()) else {
            return 0;
        };
        let arriving = topology.importing_slots().union(&self.slot_markers.get().taken_slots());
        let is_unowned = |slot| !topology.is_mine(slot) && !arriving.contains(slot);
        let keyspace = &self.data.keyspace;
        let tables = (0..keyspace.databases()).flat_map(|db| keyspace.visible_tables(db));
        tables.filter(|(at, _)| is_unowned(at.slot())).map(|(_, table)| table.len()).sum()
    }

    /// Logs such keys, at startup.
    pub(crate) fn report_unowned_keys(&self, out: &mut Out) {
        if let count @ 1.. = self.unowned_keys() {
            let text = format_args!(
                "This node has loaded {count} keys in slots that it does not own, and does not \
                 serve them. List the slots with 'holdfast cluster check --search-multiple-owners'."
            );
            out.log(Level::Warning, text);
        }
    }

    /// Advances the jobs and the commits that they and key-by-key migrations wait for.
    #[inline]
    pub(crate) fn advance_slot_migration(&mut self, units: u32, now: Now, out: &mut Out) {
        if !self.has_slot_jobs() {
            return self.advance_notes(now, out);
        }
        // A step may request a commit, whose outcome may allow the next step at once.
        for units in [units, 0] {
            self.advance_slot_jobs(units, now, out);
            self.advance_notes(now, out);
        }
        self.advance_slot_jobs(0, now, out);
        if self.clustering.as_ref().is_some_and(|clustering| clustering.is_commit_requested()) {
            out.more_work(50);
        }
    }

    #[cold]
    fn advance_slot_jobs(&mut self, units: u32, now: Now, out: &mut Out) {
        self.sync_markers(now, out);
        let Some(topology) =
            self.clustering.as_ref().and_then(|cluster| cluster.topology().cloned())
        else {
            return;
        };
        if topology.me().primary.is_some() {
            self.slot_markers.take_resumed();
            self.slot_markers.take_ending();
            self.slot_claims.reset();
        }
        self.advance_export(&topology, units, now, out);
        self.advance_import(&topology, now, out);
        if self.may(WriteMarker) {
            self.purge_dropped_slots(units, now, out);
            self.abort_peer_imports(&topology, units, now, out);
        }
        self.sync_markers(now, out);
        self.update_slot_pause(now);
        for held in self.slot_pause.take_requests() {
            self.run_held(&held, Awaited::Slot, now, out);
        }
    }

    /// After this time, the cluster has noticed the failure of a peer, or spread a claim.
    fn migration_timeout(&self) -> Span {
        Span::millis(self.config.cluster.node_timeout.saturating_mul(2)).max(MIN_TIMEOUT)
    }

    pub(crate) fn finish_slot_job(&mut self, name: NodeId, end: JobEnd, now: Now, out: &mut Out) {
        self.slot_jobs.finish(name, end, self.config.cluster.limits.migration_log, now, out);
    }
}

/// Markers.
impl Node {
    fn write_marker(&mut self, marker: &Marker, now: Now, out: &mut Out) {
        let text = marker.to_string();
        self.stream.append_raw(&StreamNote::Migration(text.as_bytes()).command());
        self.data.changes += 1;
        self.slot_markers.apply(&text, &mut self.data.keyspace);
        self.sync_markers(now, out);
    }

    /// Ends every marker, also on the replicas and in the AOF, when this node leaves its shard.
    pub(super) fn end_all_markers(&mut self, now: Now, out: &mut Out) {
        if !self.slot_markers.is_empty() {
            self.write_marker(&Marker::End(SlotSet::of(|_| true)), now, out);
        }
    }

    /// Applies the text of markers that comes from the primary or the AOF.
    pub(super) fn apply_marker_text(&mut self, text: &str, now: Now, out: &mut Out) {
        let Some(clustering) = &mut self.clustering else { return };
        let given = self.slot_markers.given().map(|job| job.slots.clone()).unwrap_or_default();
        let taken = self.slot_markers.get().taken_slots();
        self.slot_markers.apply(text, &mut self.data.keyspace);
        self.stream.note_change(!self.files.is_loading());
        self.data.changes += 1;
        // The next marker may undo this one before the event, or the load of the AOF, ends.
        let markers = self.slot_markers.get();
        let passed_on = Box::new(given.intersection(&markers.dropped));
        let taken = Box::new(markers.taken_slots().without(&taken));
        clustering.note_ownership(&passed_on, &taken);
        clustering.send_to_control_plane(ToCluster::Ownership { passed_on, taken }, out);
        self.sync_markers(now, out);
    }

    /// The commands that restore the markers, for an AOF base without an RDB preamble.
    pub(super) fn marker_commands(&self) -> String {
        let markers = self.data.keyspace.migration.markers.as_bytes();
        if markers.is_empty() {
            return String::new();
        }
        String::from_utf8_lossy(&StreamNote::Migration(markers).command()).into_owned()
    }

    /// Follows a change of the markers. Runs after every event except client input, so the control
    /// plane has the markers before it learns of the offset that an election is based on.
    #[inline]
    pub(crate) fn sync_markers(&mut self, now: Now, out: &mut Out) {
        if self.slot_markers.is_stale(&self.data.keyspace) {
            self.report_markers(now, out);
        }
    }

    #[cold]
    fn report_markers(&mut self, now: Now, out: &mut Out) {
        self.slot_markers.refresh(&mut self.data.keyspace);
        self.update_slot_pause(now);
        let Some(clustering) = &self.clustering else {
            self.slot_markers.report(None);
            return;
        };
        if clustering.topology().is_none() || self.files.is_loading() {
            return;
        }
        let export = self.slot_export.as_ref().map(|export| export.job().name);
        if let Some(report) = self.slot_markers.report(export) {
            clustering.send_to_control_plane(report, out);
            if self.requirement() == Requirement::Shard {
                self.member.wake_shard();
            }
        }
    }

    /// Closes the slots that the topology lets this shard serve and the markers do not.
    pub(super) fn update_slot_pause(&mut self, now: Now) {
        let Some(clustering) = &self.clustering else { return };
        let is_primary =
            clustering.topology().is_none_or(|topology| topology.me().primary.is_none());
        let (mut closed, mut throttled) =
            (self.slot_markers.get().incomplete_slots(), SlotSet::default());
        let mut close = |slots: &SlotSet| closed = closed.union(slots);
        if is_primary {
            if let Some(job) = self.slot_markers.given() {
                close(&job.slots);
            }
            if let Some(slots) = self.slot_claims.pending() {
                close(slots);
            }
        }
        if let Some(export) = &mut self.slot_export {
            if matches!(export.phase(), Phase::Paused { .. }) {
                close(&export.job().slots);
            } else if export.sender_mut().is_some_and(|sender| sender.throttles(now.mono)) {
                throttled = export.job().slots.clone();
            }
        }
        let importing =
            clustering.topology().map(|topology| topology.importing_slots()).unwrap_or_default();
        let closed = closed.intersection(&importing.union(clustering.shard_slots()));
        self.slot_pause.update(closed, throttled, is_primary, now.mono);
    }
}

/// Deleting the keys of dropped slots.
impl Node {
    fn purge_dropped_slots(&mut self, units: u32, now: Now, out: &mut Out) {
        if self.slot_markers.get().dropped.is_empty() {
            return;
        }
        let dropped = self.slot_markers.get().dropped.clone();
        if self.purge(&dropped, units, out) {
            self.write_marker(&Marker::End(dropped), now, out);
        }
    }

    /// Aborts the imports of a Valkey or Redis primary that this node has replaced. The keys stay
    /// only in slots that the shard has gained meanwhile.
    fn abort_peer_imports(&mut self, topology: &Topology, units: u32, now: Now, out: &mut Out) {
        while let Some(import) = self.slot_markers.get().peer_imports.first().cloned() {
            let kept = topology.shard_slots().union(&topology.importing_slots());
            if !self.purge(&import.slots.without(&kept), units, out) {
                return;
            }
            if import.is_valkey {
                // Valkey replicas hide the slots until they get this.
                let words = ["CLUSTER", "SYNCSLOTS", "FINISH", "STATE", "failed", "NAME"];
                let mut command = Vec::new();
                encode(&[&words[..], &[&import.name.to_string()]].concat(), &mut command);
                self.stream.append_raw(&command);
            }
            self.write_marker(&Marker::Finish(import.name), now, out);
            let text = "of the previous primary, and deleted its keys in slots of other shards";
            out.log(Level::Warning, format_args!("Aborted slot import {} {text}", import.name));
        }
    }

    /// Deletes some keys of these slots, and returns whether none is left. The deletions are
    /// propagated, so that any reader of the stream or the AOF can follow them.
    fn purge(&mut self, slots: &SlotSet, units: u32, out: &mut Out) -> bool {
        let mut budget = units.min(MAX_PURGE_STEPS) as usize * PURGE_KEYS;
        for slot in slots.iter() {
            loop {
                let table = self.data.keyspace.tables_of(slot).find(|(_, table)| !table.is_empty());
                let Some((db, keys)) = table.map(|(db, table)| (db, table.len())) else { break };
                if budget == 0 {
                    out.more_work(25);
                    return false;
                } else if keys <= PURGE_KEYS {
                    // The table is freed in the background, with any huge strings.
                    self.delete_table(DbSlot::new(db, slot), &Proof::by_slot_marker());
                } else {
                    self.delete_some_keys(DbSlot::new(db, slot));
                }
                self.commit(db, &[], &[]);
                budget = budget.saturating_sub(keys.min(PURGE_KEYS));
            }
        }
        true
    }

    fn delete_some_keys(&mut self, db_slot: DbSlot) {
        let Some(table) = self.data.keyspace.table(db_slot) else { return };
        let (position, mut keys) = (self.slot_markers.purge_position(), Vec::new());
        while keys.len() < PURGE_KEYS {
            *position = table.scan(*position, |entry| keys.push(entry.key().to_vec()));
            if *position == 0 {
                break;
            }
        }
        let mut args = vec![&b"UNLINK"[..]];
        for key in &keys {
            self.data.keyspace.edit(db_slot, self.data.keyspace.hash(key), key).remove();
            self.data.effects.notify(Event::DEL, db_slot.db(), key);
            args.push(key);
        }
        if !keys.is_empty() {
            self.data.effects.command(keys.len() as u64, &args);
        }
    }
}
