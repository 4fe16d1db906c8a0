//! Starts and advances snapshots to files (RDB saves and AOF bases), and handles their results.

use crate::node::Node;
use crate::persistence::RecentStream;
use crate::persistence::aof::offset_annotation;
use crate::recovery::DataFile;
use crate::repl_info::SavedReplInfo;
use crate::snapshot::{Outcome, PressureLimits, Saved, SnapshotFormat};
use machine::{AnyMessage, FileError, FileOutput, Level, Now, Out, Span, Ticket};
use store::keyspace::{MARKERS_FIELD, OPEN_SLOTS_FIELD};
use store::rdb::Format;
use store::value::Extensions;

impl Node {
    /// Begins to save the data into `dbfilename`.
    pub(crate) fn start_save(&mut self, now: Now, out: &mut Out) {
        self.files.began(now.wall.secs());
        let temporary = self.config.temporary_dump("", self.metrics.pid);
        let form = self.rdb_format(false, now);
        self.start_file(temporary, self.config.dbfilename.clone(), form, now, out);
        self.snapshot.set_incremental_fsync(self.config.rdb.incremental_fsync);
        out.log(Level::Notice, format_args!("Background saving started without a child process"));
    }

    /// Begins to write a new base of the append-only file.
    pub(super) fn start_base(&mut self, path: String, now: Now, out: &mut Out) {
        // In the same directory as the base: it is this node's alone, and may be on another disk.
        let temporary = format!("{path}.{}.tmp", self.metrics.pid);
        let form = self.aof_base_format(now);
        self.start_file(temporary, path, form, now, out);
        self.snapshot.mark_aof_base();
        self.snapshot.set_incremental_fsync(self.config.aof.incremental_fsync);
        out.log(
            self.files.aof().log_level(Level::Notice),
            format_args!("Background append only file rewriting started without a child process"),
        );
    }

    pub(super) fn start_file(
        &mut self,
        temporary: String,
        path: String,
        form: SnapshotFormat,
        now: Now,
        out: &mut Out,
    ) {
        let paths = (self.file_ids.next(), temporary, path);
        self.snapshot.begin_file(
            &mut self.data.keyspace,
            form,
            self.data.changes,
            paths,
            now.mono,
            out,
        );
        self.snapshot.request_background_time(&mut self.data.keyspace, out);
    }

    /// Returns the RDB format for a full snapshot. `base`: the file is an AOF base.
    pub(super) fn rdb_format(&self, base: bool, now: Now) -> SnapshotFormat {
        let mut origin = SavedReplInfo::fields(&self.stream, self.role.is_replicating());
        // Any member may be the primary that a backup finds after the restart.
        let may_have_backup = self.is_member()
            || self.replica_links.replicas().has_served_backup()
            || self.stream.backlog().is_some_and(replication::Backlog::reaches_previous_process);
        if self.shutdown.is_saving() && may_have_backup && !self.config.aof.on {
            origin.extend(RecentStream::field(&self.stream));
        }
        self.form_with(origin, base, self.data.keyspace.extensions(), now)
    }

    /// The dump that FLUSHALL writes. The replication stream does not have that command yet, and a
    /// replica at the same offset has all keys: another ID prevents a partial resync.
    pub(super) fn flushed_dump(&self, now: Now) -> Vec<u8> {
        let mut origin = SavedReplInfo::fields(&self.stream, self.role.is_replicating());
        if let Some((_, id)) = origin.iter_mut().find(|(name, _)| *name == "repl-id") {
            *id = self.stream.identity().id.flushed().to_string();
        }
        self.form_with(origin, false, Extensions::default(), now).without_keys()
    }

    fn form_with(
        &self,
        origin: Vec<(&'static str, String)>,
        base: bool,
        extensions: Extensions,
        now: Now,
    ) -> SnapshotFormat {
        let mut aux = vec![
            ("redis-ver", crate::REDIS_VERSION.to_string()),
            ("redis-bits", "64".to_string()),
            ("ctime", now.wall.secs().to_string()),
            ("used-mem", self.metrics.memory_allocated.to_string()),
        ];
        aux.extend(origin);
        aux.extend(self.migration_fields());
        aux.extend(self.script_fields());
        aux.push(("aof-base", u8::from(base).to_string()));
        let format = Format { extensions, vendor: self.config.memory.thresholds.rdb.vendor };
        SnapshotFormat::rdb(self.config.rdb_options(now), format, &aux, &self.data.keyspace)
    }

    /// The AUX fields with the shard's slot markers and a primary's open slots, if there are any.
    pub(super) fn migration_fields(&self) -> impl Iterator<Item = (&'static str, String)> {
        let markers = &self.data.keyspace.migration.markers;
        let markers = (!markers.is_empty()).then(|| (MARKERS_FIELD, markers.clone()));
        let clustering = self.clustering.as_ref().filter(|_| !self.role.is_replicating());
        let open = clustering.filter(|state| state.has_open_slots());
        markers.into_iter().chain(open.map(|state| (OPEN_SLOTS_FIELD, state.open_slots())))
    }

    /// Returns the format of a new AOF base.
    pub(super) fn aof_base_format(&self, now: Now) -> SnapshotFormat {
        if self.config.aof.preamble {
            return self.rdb_format(true, now);
        }
        let time = self.config.aof.timestamps.then(|| format!("#TS:{}\r\n", now.wall.secs()));
        let last = offset_annotation::base_trailer(&self.stream, self.role.is_replicating());
        let first = time.unwrap_or_default() + &self.marker_commands() + &self.script_commands();
        // Without replication, the file begins as that of Redis does.
        let encoder = store::aof::Encoder::new(last);
        let encoder = if self.stream.was_synced() { encoder.with_checksum() } else { encoder };
        SnapshotFormat::commands(&first, encoder, &self.data.keyspace)
    }

    /// Starts a save when a save point is reached.
    pub(crate) fn check_save_points(&mut self, now: Now, out: &mut Out) {
        if self.snapshot.is_running() || self.recovery.is_undecided() || self.recovery.is_closing()
        {
            return;
        }
        let due = self.files.due_save_point(&self.config, self.data.changes, now.wall.secs());
        if let Some((after, changes)) = due {
            out.log(Level::Notice, format_args!("{changes} changes in {after} seconds. Saving..."));
            self.start_save(now, out);
        }
    }

    /// Gives the running snapshot its work units and checks how much memory it retains.
    pub(crate) fn advance_snapshot(&mut self, units: u32, now: Now, out: &mut Out) {
        self.files.empty_dumps().note_changes(self.data.changes);
        // Nothing can be saved while the dataset is being replaced.
        if self.files.is_scheduled() && !self.snapshot.is_running() && !self.files.is_loading() {
            self.start_save(now, out);
        }
        let keyspace = &mut self.data.keyspace;
        if let Err(why) = self.snapshot.advance(keyspace, &self.config, units, now.mono, out) {
            self.save_failed(&why, now, out);
        }
        let circumstances = PressureLimits {
            total: self.metrics.capacity.usable(),
            replica: self.role.is_replicating(),
            timeout: Span::secs(self.config.repl_timeout),
        };
        let (keyspace, sessions) = (&mut self.data.keyspace, &mut self.sessions);
        if self.snapshot.update_backpressure(keyspace, &circumstances, sessions, now.mono, out) {
            self.save_failed("the disk cannot keep up with incoming writes", now, out);
        }
    }

    /// Passes the result of a background job to the component that submitted it.
    pub(crate) fn job_done(&mut self, ticket: Ticket, result: AnyMessage, now: Now, out: &mut Out) {
        if self.certificates.awaits(ticket) {
            return self.certificates_loaded(ticket, result, now, out);
        }
        let keyspace = &mut self.data.keyspace;
        let Some(result) = self.files.job_done(ticket, result) else { return };
        let Some(result) = self.memory.freed(ticket, result, keyspace) else { return };
        let Some(result) = self.migrations.encoded(ticket, result, keyspace, now, out) else {
            return;
        };
        let (outcome, sent) = self.snapshot.job_done(ticket, result, keyspace, now.mono, out);
        self.statistics.traffic.repl_output += sent;
        self.handle_snapshot_outcome(outcome, now, out);
    }

    /// Handles the completion of a snapshot's file operation.
    pub(crate) fn save_step(
        &mut self,
        ticket: Ticket,
        result: &Result<FileOutput, FileError>,
        now: Now,
        out: &mut Out,
    ) {
        let keyspace = &mut self.data.keyspace;
        let outcome = self.snapshot.file_step(ticket, result, keyspace, now.mono, out);
        self.handle_snapshot_outcome(outcome, now, out);
    }

    fn handle_snapshot_outcome(&mut self, outcome: Outcome, now: Now, out: &mut Out) {
        match outcome {
            Outcome::Pending => {}
            Outcome::Failed(why) => self.save_failed(&why, now, out),
            Outcome::Sent(conns) => self.replica_links.sent(&conns, true, now.mono, out),
            Outcome::Saved(Saved { base: true, .. }) => {
                let (config, ids) = (&self.config.aof, &mut self.file_ids);
                self.files.aof_mut().base_saved(config, ids, out);
            }
            Outcome::Saved(_) if self.rescue.is_running() => self.rescue_saved(now, out),
            Outcome::Saved(Saved { took, changes, replica_offset: promised, .. }) => {
                self.recovery.file_replaced(DataFile::Rdb, &self.config, out);
                self.data.changes = self.data.changes.saturating_sub(changes);
                self.files.saved(took, now.wall.secs());
                out.log(Level::Notice, format_args!("DB saved on disk"));
                out.log(Level::Notice, format_args!("Background saving terminated with success"));
                let (path, ids) = (&self.config.dbfilename, &mut self.file_ids);
                self.replica_links.send_files(promised, path, ids, now.mono, out);
                self.finish_save(true, now, out);
            }
        }
    }

    fn save_failed(&mut self, why: &str, now: Now, out: &mut Out) {
        if self.rescue.is_running() {
            self.rescue.failed(why, now.mono, out);
            self.drop_snapshot();
            if self.primary_link.may_switch() {
                self.switch_data(now, out);
            }
            return;
        }
        if self.snapshot.is_base() {
            self.drop_snapshot();
            return self.files.aof_mut().base_failed(why, now.mono, out);
        }
        self.drop_snapshot();
        self.files.failed(self.shutdown.is_saving(), now.wall.secs());
        out.log(Level::Warning, format_args!("Background saving error: {why}"));
        if self.files.is_misconfigured(&self.config) {
            out.log(
                Level::Warning,
                format_args!(
                    "Rejecting writes with MISCONF until a save succeeds: fix the cause and run \
                     BGSAVE, or set stop-writes-on-bgsave-error to no"
                ),
            );
        }
        self.replica_links.drop_awaiting_file(out);
        self.finish_save(false, now, out);
    }

    /// Aborts a running save or diskless sync, and fails the clients waiting for it.
    pub(crate) fn abort_save(&mut self, out: &mut Out) {
        let awaited = !self.snapshot.is_base() && !self.rescue.is_running();
        if self.abandon_snapshot(out) && awaited {
            self.files.reply_to_save_clients(false, &mut self.sessions, out);
            self.last_save_failed(out);
        }
    }

    /// Aborts the running snapshot without replying to clients. Returns whether there was one.
    pub(super) fn abandon_snapshot(&mut self, out: &mut Out) -> bool {
        let running = self.snapshot.is_running();
        if running {
            if self.snapshot.is_save() && !self.rescue.is_running() {
                // Its last step, which replaces the dump, may have been requested already.
                self.recovery.file_replaced(DataFile::Rdb, &self.config, out);
            }
            self.snapshot.abandon(out);
            if self.snapshot.is_base() {
                self.files.aof_mut().base_aborted();
            }
            self.drop_snapshot();
        }
        running
    }

    /// Releases the memory that a finished or aborted snapshot retained.
    pub(super) fn drop_snapshot(&mut self) {
        self.rescue.interrupt();
        let held = self.snapshot.clear(&mut self.data.keyspace);
        self.memory.settle(held);
    }

    /// Replies to the clients waiting for the save, and continues a shutdown that waited for it.
    fn finish_save(&mut self, ok: bool, now: Now, out: &mut Out) {
        self.files.reply_to_save_clients(ok, &mut self.sessions, out);
        if !ok {
            self.last_save_failed(out);
        } else if let Some(exit) = self.shutdown.take_saving()
            && self.await_initial_aof(exit, out).is_none()
        {
            self.record_shutdown(true, now, out);
        }
    }
}
