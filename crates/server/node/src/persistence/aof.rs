//! The append-only file (AOF). A write reaches the AOF before its reply is sent.
//!
//! ```text
//! off ─► discovering ─► (loading) ─► opening ─► on ─► rewriting ─► on
//!                                                └──► write error ─► rewriting ─► on
//! ```
//!
//! The AOF is a consumer of the replication stream. A rewrite saves a snapshot as the new base
//! file, while new writes go to a new incremental file. After a failed write the current files are
//! never trusted again: writes are rejected until a new base file holds the whole dataset.

mod backpressure;
mod checksums;
mod dir_check;
mod discovery;
mod huge_batches;
mod info;
pub(crate) mod offset_annotation;
mod op_sequence;
mod rewrite;
mod write_back;
mod writer;

use super::{Sizes, TruncatedFile};

use crate::file_owner::{FileIds, FileOwner};
use crate::recent_writes::RecentWrites;
use crate::replication_stream::ReplicationStream;
use backpressure::Pressure;
pub(crate) use dir_check::{DirCheckResult, DirChecks};
use discovery::{Discovered, Discovery};
use machine::{
    FileError, FileErrorKind, FileId, FileOp, FileOutput, Level, LogWait, Now, OpenMode, Out,
    Ticket,
};
use op_sequence::{OpSequence, Step};
pub(crate) use rewrite::RewriteStatus;
use rewrite::{Rewrite, RewriteStats};
use store::aof::Manifest;
use store::table::Hash;
pub(crate) use write_back::LoadedChunk;
use write_back::WriteBack;
use writer::{AofWriter, FsyncPolicy, WriteOutcome};

/// What the server is doing, as far as that decides when the AOF is written and fsynced.
#[derive(Clone, Copy)]
pub(crate) struct ServerActivity {
    /// A snapshot is being written.
    pub(crate) is_saving: bool,
    /// Its clients may write, so their replies may wait for the AOF.
    pub(crate) accepts_writes: bool,
}

/// The state of the AOF: its manifest, writer and rewrite.
#[derive(Default)]
pub(crate) struct Aof {
    stage: Stage,
    manifest: Manifest,
    writer: Option<AofWriter>,
    /// The number of batches submitted by previous writers.
    batches: u64,
    /// Replies that wait for this batch or an earlier one may be sent.
    released_batch: u64,
    recent: RecentWrites,
    /// `appendfsync always`: no reply may reveal data that is not fsynced.
    fsync_always: bool,
    /// The error that keeps the AOF from being written.
    write_error: Option<String>,
    write_back: WriteBack,
    /// The fsync that a shutdown or its restart record waits for.
    final_sync: Option<Ticket>,
    /// The files were found without a manifest, which has yet to be written.
    is_unlisted: bool,
    rewrite: Rewrite,
    rewrites: RewriteStats,
    /// Bytes in the base file and in finished incremental files.
    size_before: u64,
    /// Bytes of commands that were loaded from the files before the last incremental one.
    loaded_earlier: u64,
    /// The total size after the last rewrite, or at startup.
    size_after_rewrite: u64,
    /// The manifest may have been replaced since this was last taken.
    manifest_touched: bool,
    pressure: Pressure,
    /// A shutdown waits for the manifest, which names the files to fsync.
    exit_deferred: bool,
}

#[derive(Default)]
enum Stage {
    /// The AOF is disabled.
    #[default]
    Off,
    Discovering(Discovery),
    /// The AOF files or an RDB file are being loaded.
    Loading,
    /// A pre-7.0 single-file AOF is being loaded. It is moved only if that succeeds.
    LoadingSingle,
    /// The last incremental file is being prepared for appending.
    Opening(OpSequence, FileId),
    On,
    /// Reading the manifest to avoid file names in use, before enabling the AOF or writing only a
    /// base file.
    ReadingManifest(Discovery, DiscoveryGoal),
    /// The existing files are obsolete. The AOF is on once a new base file is complete.
    AwaitingBase,
    /// The AOF is disabled, but BGREWRITEAOF is writing a base file.
    BaseOnly,
}

/// Why the manifest is read: to enable the AOF, or only to write a base file.
#[derive(Clone, Copy, PartialEq, Eq)]
enum DiscoveryGoal {
    On,
    Base,
}

/// What the node must do after an AOF file operation.
pub(crate) enum AofAction {
    /// The file operation does not belong to the AOF.
    Foreign,
    Wait,
    /// Load these files, or the RDB file if there are none.
    Load(Vec<String>),
    /// Start serving: the data is loaded and the AOF is set up.
    Serve,
    /// Nothing can be loaded, because the manifest is invalid.
    Damaged(String),
    /// A fatal error.
    Fail(String),
    /// A write failed, so the batches that replies wait for will never complete.
    RejectWrites,
    /// The fsync that the exit has waited for has ended.
    Exit,
}

fn write_manifest(config: &config::Aof, manifest: &Manifest) -> FileOp {
    FileOp::Replace { path: config.manifest(), data: manifest.to_string().into_bytes() }
}

fn fsync_policy(config: &config::Aof) -> FsyncPolicy {
    match config.fsync.as_str() {
        "always" => FsyncPolicy::Always,
        "no" => FsyncPolicy::No,
        _ => FsyncPolicy::EverySecond,
    }
}

/// Creates or truncates an incremental file (a failed attempt may have left one), durably, before a
/// manifest lists it.
fn create_incr_file(path: String) -> FileOp {
    FileOp::Replace { path, data: Vec::new() }
}

/// Startup.
impl Aof {
    /// Starts looking for the AOF files at startup.
    pub(crate) fn begin(&mut self, config: &config::Aof, ids: &mut FileIds, out: &mut Out) {
        self.stage = Stage::Discovering(Discovery::new(ids.next(), config, out));
    }

    /// Enables the AOF at runtime.
    pub(crate) fn enable(&mut self, config: &config::Aof, ids: &mut FileIds, out: &mut Out) {
        self.rewrite = Rewrite::None;
        self.stage =
            Stage::ReadingManifest(Discovery::names(ids.next(), config, out), DiscoveryGoal::On);
    }

    /// Whether the AOF is still being located, loaded or opened.
    pub(crate) fn is_starting(&self) -> bool {
        matches!(
            self.stage,
            Stage::Discovering(_) | Stage::Loading | Stage::LoadingSingle | Stage::Opening(..)
        )
    }

    /// Whether writes are appended to a valid AOF.
    #[inline]
    pub(crate) fn is_on(&self) -> bool {
        matches!(self.stage, Stage::On)
    }

    /// Forgets the files that were found at startup, because they have been renamed.
    pub(crate) fn forget_files(&mut self) {
        (self.manifest, self.is_unlisted) = (Manifest::default(), false);
    }

    /// Takes a chunk that is being loaded, to [write it back](write_back). `was_closed`: the
    /// previous process has fsynced the files in a clean shutdown.
    pub(crate) fn on_chunk_loaded(
        &mut self,
        chunk: &LoadedChunk<'_>,
        was_closed: bool,
        config: &config::Aof,
        out: &mut Out,
    ) {
        if self.is_starting() && !self.manifest.is_empty() {
            let mut increments = self.manifest.increments.iter();
            let is_base = increments.all(|file| config.path(&file.name) != chunk.path);
            self.write_back.add(chunk, is_base || was_closed, out);
        }
    }

    /// Prepares the AOF for appending after loading. Without an existing AOF, the first base file
    /// is a copy of `dump` (the RDB file that was loaded), or else the bytes in `empty`.
    pub(crate) fn open(
        &mut self,
        config: &config::Aof,
        dump: Option<String>,
        empty: Vec<u8>,
        torn: Option<TruncatedFile>,
        ids: &mut FileIds,
        out: &mut Out,
    ) {
        let mut ops = vec![FileOp::CreateDir { path: config.dirname.clone() }];
        let found = self.manifest.clone();
        if self.manifest.is_empty() {
            let preamble = config.preamble || dump.is_some();
            let to = config.path(self.manifest.add_base(&config.filename, preamble));
            ops.push(match dump {
                // A hard link would change with a backup that is copied over the dump.
                Some(from) => FileOp::Copy { from, to },
                None => FileOp::Replace { path: to, data: empty },
            });
        }
        let file = ids.next();
        if let Some(TruncatedFile { path, valid_len: whole }) = torn {
            ops.push(FileOp::Open { file, path, mode: OpenMode::Append });
            ops.push(FileOp::Truncate { file, len: whole });
            ops.push(FileOp::Close { file });
        }
        if let Stage::LoadingSingle = self.stage {
            let (from, dir) = (config.filename.clone(), &config.dirname);
            let text = format_args!("Moving the append-only file {from} into directory {dir}");
            out.log(Level::Notice, text);
            ops.push(write_manifest(config, &found));
            ops.push(FileOp::Rename { to: config.path(&from), from });
        }
        // If the previous process was killed, data that was readable may not be fsynced yet.
        if !found.is_empty() {
            let paths = found.parts().map(|part| config.path(&part.name)).collect();
            ops.extend(write_back::fsync_files(paths, file, config));
        }
        if self.manifest.increments.is_empty() {
            let path = config.path(self.manifest.add_increment(&config.filename));
            ops.push(create_incr_file(path));
        }
        let last = self.manifest.increments.last().map_or("", |last| &last.name);
        let path = config.path(last);
        // Every file that the manifest lists must exist.
        ops.push(FileOp::Open { file, path, mode: OpenMode::Log });
        ops.push(if self.manifest == found && !self.is_unlisted {
            // Fsyncs the directory, and works on a full disk.
            let path = config.path(&config.manifest_name());
            FileOp::Rename { from: path.clone(), to: path }
        } else {
            write_manifest(config, &self.manifest)
        });
        self.stage = Stage::Opening(OpSequence::new(FileOwner::Aof, ops, out), file);
    }
}

/// Size accounting.
impl Aof {
    /// Records the sizes of the loaded files.
    pub(super) fn loaded(&mut self, sizes: Sizes, earlier: u64) {
        self.loaded_earlier = earlier;
        (self.size_before, self.size_after_rewrite) = (sizes.total, sizes.first);
    }
}

/// Completion of file operations.
impl Aof {
    /// Handles a completed file operation.
    pub(crate) fn step(
        &mut self,
        ticket: Ticket,
        result: &Result<FileOutput, FileError>,
        config: &config::Aof,
        now: Now,
        out: &mut Out,
    ) -> AofAction {
        if self.write_back.step(ticket, result) {
            return AofAction::Wait;
        } else if self.final_sync == Some(ticket) {
            return AofAction::Exit;
        } else if self.final_sync.is_some() && self.is_starting() {
            // A server that began to serve now would replace the record of its last shutdown.
            return AofAction::Wait;
        }
        if let Some(writer) = &mut self.writer {
            match writer.step(ticket, result, out) {
                WriteOutcome::Foreign => {}
                WriteOutcome::Done => return AofAction::Wait,
                WriteOutcome::Failed(why) => return self.fail(why, out),
            }
        }
        match &mut self.stage {
            Stage::Discovering(finding) => match finding.step(ticket, result, config, out) {
                Discovered::Foreign => AofAction::Foreign,
                Discovered::Pending => AofAction::Wait,
                Discovered::Listed(write_back) => {
                    self.write_back = write_back;
                    AofAction::Wait
                }
                Discovered::Unlisted(manifest) => {
                    self.is_unlisted = true;
                    self.load(manifest, config)
                }
                Discovered::Failed(why) => AofAction::Fail(why),
                Discovered::Damaged(why) => {
                    self.stage = Stage::Loading;
                    AofAction::Damaged(why)
                }
                Discovered::Nothing => self.load(Manifest::default(), config),
                Discovered::Parts(manifest) => self.load(manifest, config),
                Discovered::Single(manifest) => {
                    (self.stage, self.manifest) = (Stage::LoadingSingle, manifest);
                    AofAction::Load(vec![config.filename.clone()])
                }
            },
            Stage::ReadingManifest(finding, aim) => {
                let aim = *aim;
                match finding.step(ticket, result, config, out) {
                    Discovered::Foreign => return AofAction::Foreign,
                    Discovered::Pending | Discovered::Listed(_) => return AofAction::Wait,
                    Discovered::Parts(manifest)
                    | Discovered::Single(manifest)
                    | Discovered::Unlisted(manifest) => self.manifest = manifest,
                    // A damaged manifest lists nothing worth preserving.
                    Discovered::Nothing | Discovered::Damaged(_) | Discovered::Failed(_) => {}
                }
                match aim {
                    DiscoveryGoal::On => self.require_new_base(out),
                    DiscoveryGoal::Base => {
                        self.stage = Stage::BaseOnly;
                        self.rewrite = Rewrite::Ready(None, self.manifest.clone());
                    }
                }
                AofAction::Wait
            }
            Stage::Opening(chain, file) => {
                let file = *file;
                // File operations complete in order, so every chunk has been written by now.
                if let Some(error) = self.write_back.error().cloned() {
                    let why = format!("cannot write the loaded data back: {error}");
                    return self.open_failed(why, file, &Err(error), out);
                }
                let step = chain.step(ticket, result, out);
                self.manifest_touched |= matches!(step, Step::Done(_) | Step::Failed(_));
                match step {
                    Step::Foreign => AofAction::Foreign,
                    Step::Pending => AofAction::Wait,
                    Step::Failed(why) => self.open_failed(why, file, result, out),
                    Step::Done(size) => {
                        self.size_before = self.size_before.saturating_sub(size);
                        let writer = AofWriter::new(file, size, self.batches, now.mono);
                        self.writer.insert(writer).set_earlier_size(self.loaded_earlier);
                        self.stage = Stage::On;
                        AofAction::Serve
                    }
                }
            }
            Stage::On | Stage::AwaitingBase | Stage::BaseOnly => {
                let action = self.rewrite_step(ticket, result, config, now, out);
                self.manifest_touched |= !matches!(action, AofAction::Foreign);
                action
            }
            Stage::Off | Stage::Loading | Stage::LoadingSingle => AofAction::Foreign,
        }
    }

    /// Whether the manifest may have been replaced since this was last asked.
    pub(crate) fn take_manifest_touched(&mut self) -> bool {
        std::mem::take(&mut self.manifest_touched)
    }

    /// Handles a failure to open the AOF. The data is loaded, so the node serves reads and rewrites
    /// the AOF once the disk allows it. A permission error is fatal, so that it is noticed at once.
    fn open_failed(
        &mut self,
        why: String,
        file: FileId,
        result: &Result<FileOutput, FileError>,
        out: &mut Out,
    ) -> AofAction {
        if result.as_ref().is_err_and(|error| error.kind == FileErrorKind::Denied) {
            return AofAction::Fail(why);
        }
        FileOwner::Aof.submit(FileOp::Close { file }, out);
        self.fail(why, out);
        AofAction::Serve
    }

    fn load(&mut self, manifest: Manifest, config: &config::Aof) -> AofAction {
        self.stage = Stage::Loading;
        self.manifest = manifest;
        AofAction::Load(self.parts(config))
    }

    /// Handles a write or fsync error. Recent writes cannot be trusted, even if a later fsync
    /// succeeds.
    fn fail(&mut self, why: String, out: &mut Out) -> AofAction {
        if self.write_error.is_none() {
            out.log(
                Level::Warning,
                format_args!(
                    "Error writing to the AOF file: {why}. Writes are refused until an AOF \
                     rewrite succeeds; check the disk and its free space."
                ),
            );
        }
        self.write_error = Some(why);
        self.require_new_base(out);
        AofAction::RejectWrites
    }

    /// Treats the existing files as obsolete and schedules a rewrite.
    pub(crate) fn require_new_base(&mut self, out: &mut Out) {
        self.drop_writer(out);
        self.stage = Stage::AwaitingBase;
        self.discard_prepared_incr_file(out);
        self.schedule_rewrite();
    }

    fn drop_writer(&mut self, out: &mut Out) {
        if let Some(writer) = self.writer.take() {
            self.batches = writer.next() - 1;
            writer.close(out);
        }
    }

    /// Returns the total size of the AOF files in bytes.
    fn size(&self) -> u64 {
        self.size_before + self.writer.as_ref().map_or(0, AofWriter::size)
    }

    /// Returns the AOF error for which writes are rejected, if any.
    pub(crate) fn write_error(&self) -> Option<&str> {
        self.write_error.as_deref()
    }
}

/// Appending and delaying replies.
impl Aof {
    /// Records a write to one key, or to any (`None`). Returns the batch that the reply must wait
    /// for.
    #[inline]
    pub(crate) fn record_write(&mut self, key: Option<Hash>) -> u64 {
        let batch = self.next_batch();
        self.recent.note(key, batch);
        batch
    }

    /// The batch that gets the writes of this event-loop iteration.
    #[inline]
    pub(crate) fn next_batch(&self) -> u64 {
        self.writer.as_ref().map_or(0, AofWriter::next)
    }

    /// Takes commands of a replica that are for the file but not in the replication stream.
    pub(crate) fn write_local(&mut self, commands: &[u8]) {
        if let Some(writer) = &mut self.writer {
            writer.write_local(commands);
        }
    }

    /// Submits local commands before the replication stream continues, to preserve their order.
    #[inline]
    pub(crate) fn flush_local(&mut self, stream: &ReplicationStream, out: &mut Out) {
        if let Some(writer) = self.writer.as_mut().filter(|writer| writer.has_local()) {
            writer.write(stream, None, out);
        }
    }

    /// Whether replies to reads may have to wait for an fsync.
    #[inline]
    pub(crate) fn reads_may_wait(&self) -> bool {
        self.fsync_always && self.recent.batch(None) > self.released_batch
    }

    /// Returns the batch that must be fsynced before any earlier write is revealed, or `None` if it
    /// already is or `appendfsync` is not `always`.
    pub(crate) fn unsynced_batch(&self, stream: &ReplicationStream) -> Option<u64> {
        let writer = self.writer.as_ref().filter(|_| self.fsync_always)?;
        let last = writer.next() - u64::from(!writer.is_behind(stream));
        (last > self.released_batch).then_some(last)
    }

    /// The batches of the last writes.
    pub(crate) fn recent(&self) -> &RecentWrites {
        &self.recent
    }

    /// Returns the last batch whose replies may be sent.
    #[inline]
    pub(crate) fn released_batch(&self) -> u64 {
        self.released_batch
    }

    /// Returns the replication offset that would survive a power failure, or `None` while there is
    /// no complete AOF.
    pub(crate) fn fsynced_offset(&self) -> Option<u64> {
        self.writer.as_ref().filter(|_| self.is_on()).map(AofWriter::synced)
    }

    /// Requests an fsync up to this replication offset, regardless of `appendfsync`. Returns
    /// whether it is done, or there is no AOF.
    pub(crate) fn fsync_up_to(&mut self, offset: u64) -> bool {
        let is_done = self.fsynced_offset().is_none_or(|fsynced| fsynced >= offset);
        self.pressure.is_fsync_requested |= !is_done;
        is_done
    }

    /// Returns whether a shutdown has to wait until the files are located, and records it if so.
    pub(crate) fn defer_exit(&mut self) -> bool {
        self.exit_deferred = matches!(self.stage, Stage::Discovering(_));
        self.exit_deferred
    }

    /// Whether a shutdown waits until the files are located.
    pub(crate) fn is_exit_deferred(&self) -> bool {
        self.exit_deferred
    }

    /// Starts the fsyncs that the exit has to wait for. Returns whether there was a need for any.
    pub(crate) fn sync_before_exit(
        &mut self,
        config: &config::Aof,
        stream: &ReplicationStream,
        ids: &mut FileIds,
        out: &mut Out,
    ) -> bool {
        if self.final_sync.is_some() {
            return false;
        }
        let is_dirty = |writer: &&mut AofWriter| !writer.is_synced() || writer.is_behind(stream);
        if let Some(writer) = self.writer.as_mut().filter(is_dirty) {
            self.final_sync = Some(writer.finish(stream, FileOwner::Aof, out));
        } else if self.is_starting() {
            self.sync_found_files(config, ids, out);
        }
        self.final_sync.is_some()
    }

    /// If the previous process was killed, its last writes may not be on disk yet.
    fn sync_found_files(&mut self, config: &config::Aof, ids: &mut FileIds, out: &mut Out) {
        for increment in &self.manifest.increments {
            let (file, path) = (ids.next(), config.path(&increment.name));
            // Opening it for appending would create a missing file.
            FileOwner::Unawaited.submit(FileOp::Open { file, path, mode: OpenMode::Read }, out);
            self.final_sync = Some(FileOwner::Aof.submit(FileOp::Sync { file }, out));
        }
    }

    /// Writes and fsyncs everything at shutdown.
    pub(crate) fn finish(&mut self, stream: &ReplicationStream, out: &mut Out) {
        if let Some(writer) = &mut self.writer {
            out.log(Level::Notice, format_args!("Calling fsync() on the AOF file."));
            writer.finish(stream, FileOwner::Unawaited, out);
        }
    }

    /// Writes and syncs everything, if the file holds every write then. The restart record waits
    /// for the returned ticket.
    pub(crate) fn sync_all(&mut self, stream: &ReplicationStream, out: &mut Out) -> Option<Ticket> {
        let on = self.is_on();
        let writer = self.writer.as_mut().filter(|_| on);
        self.final_sync = writer.map(|writer| writer.finish(stream, FileOwner::Recovery, out));
        self.final_sync
    }

    /// Disables the AOF and leaves its files in place.
    pub(crate) fn stop(&mut self, stream: &ReplicationStream, out: &mut Out) {
        if let Some(writer) = &mut self.writer {
            writer.finish(stream, FileOwner::Aof, out);
        }
        self.drop_writer(out);
        match std::mem::take(&mut self.rewrite) {
            Rewrite::Opening(_, file, _) | Rewrite::Ready(Some(file), _) => {
                FileOwner::Aof.submit(FileOp::Close { file }, out);
            }
            Rewrite::Committing(_, manifest) => self.manifest = manifest,
            _ => {}
        }
        // Release the replies that wait for the last batches.
        self.released_batch = self.batches;
        out.acknowledged(self.released_batch);
        self.stage = Stage::Off;
        self.write_error = None;
    }

    /// Whether the AOF is disabled and no rewrite is pending.
    #[inline]
    pub(crate) fn is_off(&self) -> bool {
        matches!((&self.stage, &self.rewrite), (Stage::Off, Rewrite::None))
    }

    /// Whether the AOF is being turned on, so that its files do not have the data yet.
    pub(crate) fn lacks_base(&self) -> bool {
        matches!(self.stage, Stage::AwaitingBase | Stage::ReadingManifest(_, DiscoveryGoal::On))
    }

    /// Whether the last rewrite has failed.
    pub(crate) fn has_failed_rewrite(&self) -> bool {
        self.rewrites.failures > 0
    }

    /// Whether the AOF is on or being turned on (`aof_enabled`).
    pub(crate) fn is_enabled(&self) -> bool {
        !matches!(
            self.stage,
            Stage::Off | Stage::BaseOnly | Stage::ReadingManifest(_, DiscoveryGoal::Base)
        )
    }

    /// The paths of the files that make up the data.
    pub(crate) fn parts(&self, config: &config::Aof) -> Vec<String> {
        self.manifest.parts().map(|part| config.path(&part.name)).collect()
    }

    /// Whether there is something to write.
    pub(crate) fn is_behind(&self, stream: &ReplicationStream) -> bool {
        self.writer.as_ref().is_some_and(|writer| writer.is_behind(stream))
    }

    /// Whether all submitted batches have been written to the kernel.
    pub(crate) fn is_written(&self) -> bool {
        self.writer.as_ref().is_none_or(AofWriter::is_written)
    }

    /// Starts appending at the current end of the replication stream. `db` is the database that the
    /// stream has selected and will not select again.
    pub(crate) fn start_at_stream_end(&mut self, stream: &ReplicationStream, db: Option<u32>) {
        if let Some(writer) = &mut self.writer {
            writer.begin(stream, db);
        }
    }

    /// Submits the new writes.
    pub(crate) fn write(
        &mut self,
        stream: &ReplicationStream,
        config: &config::Aof,
        now: Now,
        out: &mut Out,
    ) {
        if let Some(writer) = &mut self.writer {
            writer.write(stream, config.timestamps.then(|| now.wall.secs()), out);
        }
    }

    /// At the end of an event-loop iteration, fsyncs according to `appendfsync` and releases the
    /// replies that no longer have to wait.
    pub(crate) fn sync(
        &mut self,
        config: &config::Aof,
        activity: ServerActivity,
        now: Now,
        out: &mut Out,
    ) {
        let Some(writer) = &mut self.writer else { return };
        let skips_fsync = activity.is_saving && config.no_fsync_on_rewrite;
        let policy = if skips_fsync { FsyncPolicy::No } else { fsync_policy(config) };
        self.fsync_always = policy == FsyncPolicy::Always;
        out.set_log_wait(match (self.fsync_always, activity.accepts_writes) {
            (true, _) => LogWait::Sync,
            (false, true) => LogWait::Append,
            (false, false) => LogWait::Nothing,
        });
        let is_late = policy == FsyncPolicy::EverySecond && writer.sync_is_late(now.mono);
        self.pressure.delayed_syncs += u64::from(is_late);
        writer.watch_progress(policy, now.mono);
        let is_requested = std::mem::take(&mut self.pressure.is_fsync_requested);
        writer.sync(if is_requested { FsyncPolicy::Always } else { policy }, now.mono, out);
        if let Stage::On = self.stage {
            self.released_batch = self.released_batch.max(writer.released_batch(policy));
            out.acknowledged(self.released_batch);
        }
    }
}
