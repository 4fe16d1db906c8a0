//! Fork-free snapshots for BGSAVE, AOF rewrites and full resyncs. At most one runs at a time.

mod backpressure;
mod export;
mod format;
mod shared_buffers;

use backpressure::Pressure;
pub(crate) use backpressure::PressureLimits;
use config::Config;
use export::{Export, Progress, leftover};
pub(crate) use format::SnapshotFormat;
use machine::{AnyMessage, ConnId, FileError, FileId, FileOutput, Instant, Out, Span, Ticket};
use shared_buffers::SharedBuffers;
use store::keyspace::Keyspace;
use store::rdb::Format;

/// The running snapshot, if any, and the memory that it retains.
#[derive(Default)]
pub(crate) struct Snapshot {
    export: Option<Export>,
    pressure: Pressure,
    /// Buffers of a finished snapshot that are still queued for replicas.
    leaving: SharedBuffers,
    /// The RDB format of the last snapshot to a file.
    file_format: Format,
}

/// RDB AUX fields.
pub(crate) type Aux = [(&'static str, String)];

/// The outcome of a snapshot step.
pub(crate) enum Outcome {
    /// The snapshot continues, or none is running.
    Pending,
    /// The file has been renamed to its final name.
    Saved(Saved),
    /// These replicas have been sent all of it.
    Sent(Vec<ConnId>),
    /// It failed.
    Failed(String),
}

/// A completed snapshot file.
pub(crate) struct Saved {
    pub(crate) took: Span,
    /// `rdb_changes_since_last_save` when it began.
    pub(crate) changes: u64,
    /// Its replication offset, if replicas are waiting for it.
    pub(crate) replica_offset: Option<u64>,
    /// It is an AOF base file.
    pub(crate) base: bool,
}

/// Starting and stopping.
impl Snapshot {
    /// Whether a snapshot is running.
    pub(crate) fn is_running(&self) -> bool {
        self.export.is_some()
    }

    /// Starts a snapshot to a file. `paths` holds the file ID, the temporary path and the final
    /// path.
    pub(crate) fn begin_file(
        &mut self,
        keyspace: &mut Keyspace,
        form: SnapshotFormat,
        changes: u64,
        paths: (FileId, String, String),
        now: Instant,
        out: &mut Out,
    ) {
        self.file_format = form.format;
        let mut export = Export::to_file(keyspace, form, paths, now, out);
        export.changes = changes;
        self.export = Some(export);
    }

    /// Starts a diskless transfer to replicas, terminated by the given EOF mark.
    pub(crate) fn begin_replicas(
        &mut self,
        keyspace: &mut Keyspace,
        form: SnapshotFormat,
        conns: Vec<ConnId>,
        mark: [u8; 40],
        now: Instant,
        out: &mut Out,
    ) {
        self.export = Some(Export::to_replicas(keyspace, form, conns, mark, now, out));
    }

    /// Enables or disables incremental fsync.
    pub(crate) fn set_incremental_fsync(&mut self, on: bool) {
        if let Some(export) = &mut self.export {
            export.set_incremental_fsync(on);
        }
    }

    /// Marks the running snapshot as an AOF base file.
    pub(crate) fn mark_aof_base(&mut self) {
        if let Some(export) = &mut self.export {
            export.base = true;
        }
    }

    /// Whether an AOF base file is being written.
    pub(crate) fn is_base(&self) -> bool {
        self.export.as_ref().is_some_and(|export| export.base)
    }

    /// Whether an RDB save is running, as opposed to an AOF rewrite or a diskless transfer.
    pub(crate) fn is_save(&self) -> bool {
        let save = |export: &Export| !export.base && !export.is_for_replicas();
        self.export.as_ref().is_some_and(save)
    }

    /// Records that replicas are waiting for the file, which is at this replication offset.
    pub(crate) fn set_replica_offset(&mut self, position: u64) {
        if let Some(export) = &mut self.export {
            export.replica_offset = Some(position);
        }
    }

    /// Returns the offset announced to the replicas that wait for the file.
    pub(crate) fn replica_offset(&self) -> Option<u64> {
        self.export.as_ref().and_then(|export| export.replica_offset)
    }

    /// The RDB format of the file that is being written.
    pub(crate) fn file_format(&self) -> Format {
        self.file_format
    }

    /// Records that no replica waits for the file any more. Returns whether one did.
    pub(crate) fn clear_replica_offset(&mut self) -> bool {
        self.export.as_mut().is_some_and(|export| export.replica_offset.take().is_some())
    }

    /// Removes a disconnected replica. Returns whether it was the last recipient.
    pub(crate) fn forget(&mut self, conn: ConnId) -> bool {
        self.export.as_mut().is_some_and(|export| export.is_for_replicas() && export.forget(conn))
    }

    /// Aborts the snapshot by removing its file or disconnecting its replicas. Call
    /// [`Snapshot::clear`] afterwards.
    pub(crate) fn abandon(&mut self, out: &mut Out) {
        if let Some(export) = &mut self.export {
            export.abandon(out).into_iter().for_each(|conn| out.close(conn));
        }
    }

    /// Releases the retained data for background threads to free. Returns its size in bytes.
    pub(crate) fn clear(&mut self, keyspace: &mut Keyspace) -> u64 {
        if let Some(export) = self.export.take() {
            export.release(keyspace);
        }
        keyspace.abort_snapshot();
        self.pressure.held() as u64
    }
}

/// Progress.
impl Snapshot {
    /// Does up to `units` of background work at the end of an event-loop iteration.
    ///
    /// # Errors
    /// The snapshot missed entries and was aborted.
    pub(crate) fn advance(
        &mut self,
        keyspace: &mut Keyspace,
        config: &Config,
        units: u32,
        now: Instant,
        out: &mut Out,
    ) -> Result<(), String> {
        let Some(export) = &mut self.export else { return Ok(()) };
        let delay = config.rdb.key_save_delay;
        export.pace(keyspace, delay, now);
        // With a per-key delay, scan one bucket at a time.
        let units = if delay == 0 { units } else { units.min(1) };
        if let Err(incomplete) = export.advance(keyspace, units, out) {
            export.abandon(out).into_iter().for_each(|conn| out.close(conn));
            return Err(format!(
                "internal error: the snapshot captured {} of {} entries; please report this bug",
                incomplete.taken, incomplete.expected
            ));
        }
        self.request_background_time(keyspace, out);
        Ok(())
    }

    /// Requests background time: 10%, rising to 50% as copy-on-write data accumulates.
    pub(crate) fn request_background_time(&self, keyspace: &mut Keyspace, out: &mut Out) {
        const PILE: usize = 64 << 20;
        let Some(export) = &self.export else { return };
        if export.wants_time(keyspace, out) {
            let held = keyspace.held_for_snapshot().min(PILE);
            out.more_work(10 + (40 * held / PILE) as u8);
        }
    }

    /// Returns when a snapshot paused by `rdb-key-save-delay` resumes.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.export.as_ref().and_then(|export| export.paced_until)
    }

    /// Handles a finished job. Also returns the bytes queued for replicas.
    pub(crate) fn job_done(
        &mut self,
        ticket: Ticket,
        result: AnyMessage,
        keyspace: &mut Keyspace,
        now: Instant,
        out: &mut Out,
    ) -> (Outcome, u64) {
        let Some(export) = self.export.as_mut().filter(|export| export.awaits(ticket)) else {
            // The job belongs to an aborted snapshot.
            if let Some(portion) = leftover(result) {
                keyspace.snapshot().discard(portion);
            }
            return (Outcome::Pending, 0);
        };
        let progress = export.job_done(result, keyspace, out);
        let sent = export.take_sent();
        (self.conclude(progress, keyspace, now, out), sent)
    }

    /// Handles a completed file operation, if it belongs to the snapshot.
    pub(crate) fn file_step(
        &mut self,
        ticket: Ticket,
        result: &Result<FileOutput, FileError>,
        keyspace: &mut Keyspace,
        now: Instant,
        out: &mut Out,
    ) -> Outcome {
        let Some(export) = &mut self.export else { return Outcome::Pending };
        let progress = export.file_done(ticket, result, out);
        self.conclude(progress, keyspace, now, out)
    }

    fn conclude(
        &mut self,
        progress: Progress,
        keyspace: &mut Keyspace,
        now: Instant,
        out: &mut Out,
    ) -> Outcome {
        match progress {
            Progress::Pending => self.request_background_time(keyspace, out),
            Progress::Failed(why) => return Outcome::Failed(why),
            Progress::Sent(conns) => {
                self.leaving =
                    self.export.take().map_or_else(SharedBuffers::default, |mut e| e.take_pages());
                return Outcome::Sent(conns);
            }
            Progress::Saved => {
                let Some(export) = self.export.take() else {
                    return Outcome::Pending;
                };
                self.pressure.note_saved();
                let Export { since, changes, replica_offset: promised, base, .. } = export;
                return Outcome::Saved(Saved {
                    took: now.since(since),
                    changes,
                    replica_offset: promised,
                    base,
                });
            }
        }
        Outcome::Pending
    }
}

/// Statistics.
impl Snapshot {
    /// Bytes taken from the data and not yet written or sent.
    pub(crate) fn waiting(&self, out: &Out) -> usize {
        self.leaving.bytes() + self.export.as_ref().map_or(0, |export| export.waiting(out))
    }

    /// Whether the snapshot is being sent to this connection.
    pub(crate) fn feeds(&self, conn: ConnId) -> bool {
        self.export.as_ref().is_some_and(|export| export.feeds(conn))
    }

    /// `rdb_current_bgsave_time_sec`.
    pub(crate) fn seconds(&self, now: Instant) -> i64 {
        let seconds = |export: &Export| (now.since(export.since).0 / 1_000_000_000) as i64;
        self.export.as_ref().map_or(-1, seconds)
    }

    /// Returns the current and peak retained bytes, and the peak of the last snapshot to a file.
    pub(crate) fn held(&self) -> [usize; 3] {
        self.pressure.held_bytes()
    }
}
