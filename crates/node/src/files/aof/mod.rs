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

mod chain;
mod finding;
pub(crate) mod place;
mod pressure;
mod recent;
mod report;
mod rewrite;
mod trial;
mod writer;

use super::{FileIds, Sizes, Torn};
use crate::config;
use crate::file_owner::FileOwner;
use crate::stream::Stream;
use chain::{Chain, Step};
use finding::{Finding, Found};
use machine::{
    FileError, FileErrorKind, FileId, FileOp, FileOutput, Level, Now, OpenMode, Out, Ticket,
};
use pressure::Pressure;
use recent::Recent;
pub(crate) use rewrite::Progress;
use rewrite::{Rewrite, Rewrites};
use store::aof::Manifest;
use store::table::Hash;
pub(crate) use trial::{Trials, Tried};
use writer::{Ended, Policy, Writer};

/// The state of the AOF: its manifest, writer and rewrite.
#[derive(Default)]
pub(crate) struct Aof {
    stage: Stage,
    manifest: Manifest,
    writer: Option<Writer>,
    /// The number of batches submitted by previous writers.
    batches: u64,
    /// Replies that wait for this batch or an earlier one may be sent.
    safe: u64,
    recent: Recent,
    /// `appendfsync always`: no reply may reveal data that is not fsynced.
    strict: bool,
    /// The error that keeps the AOF from being written.
    broken: Option<String>,
    rewrite: Rewrite,
    rewrites: Rewrites,
    /// Bytes in the base file and in finished incremental files.
    size_before: u64,
    /// The total size after the last rewrite, or at startup.
    size_after_rewrite: u64,
    /// The manifest may have been replaced since this was last taken.
    manifest_touched: bool,
    pressure: Pressure,
}

#[derive(Default)]
enum Stage {
    /// The AOF is disabled.
    #[default]
    Off,
    Finding(Finding),
    /// The AOF files or an RDB file are being loaded.
    Loading,
    /// A pre-7.0 single-file AOF is being loaded. It is moved only if that succeeds.
    LoadingSingle,
    /// The last incremental file is being prepared for appending.
    Opening(Chain, FileId),
    On,
    /// Reading the manifest to avoid file names in use, before enabling the AOF or writing only a
    /// base file.
    Surveying(Finding, Aim),
    /// The existing files are obsolete. The AOF is on once a new base file is complete.
    Joining,
    /// The AOF is disabled, but BGREWRITEAOF is writing a base file.
    Apart,
}

/// Why the manifest is read: to enable the AOF, or only to write a base file.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Aim {
    On,
    Base,
}

/// What the node must do after an AOF file operation.
pub(crate) enum Deed {
    /// The file operation does not belong to the AOF.
    Foreign,
    Wait,
    /// Load these files, or the RDB file if there are none.
    Load(Vec<String>),
    /// Start serving: the data is loaded and the AOF is set up.
    Serve,
    /// A fatal error.
    Fail(String),
    /// A write failed, so the batches that replies wait for will never complete.
    Refuse,
}

impl config::Aof {
    fn path(&self, name: &str) -> String {
        format!("{}/{name}", self.folder)
    }

    fn manifest_name(&self) -> String {
        format!("{}.manifest", self.filename)
    }

    /// The path of the manifest.
    pub(crate) fn manifest(&self) -> String {
        self.path(&self.manifest_name())
    }

    fn write_manifest(&self, manifest: &Manifest) -> FileOp {
        let path = self.manifest();
        FileOp::Replace { path, data: manifest.to_string().into_bytes() }
    }

    fn policy(&self) -> Policy {
        match self.fsync.as_str() {
            "always" => Policy::Always,
            "no" => Policy::No,
            _ => Policy::EverySecond,
        }
    }
}

/// Creates or truncates an incremental file (a failed attempt may have left one), durably, before a
/// manifest lists it.
fn make_increment(path: String) -> FileOp {
    FileOp::Replace { path, data: Vec::new() }
}

/// Startup.
impl Aof {
    /// Starts looking for the AOF files at startup.
    pub(crate) fn begin(&mut self, config: &config::Aof, ids: &mut FileIds, out: &mut Out) {
        self.stage = Stage::Finding(Finding::new(ids.next(), config, out));
    }

    /// Enables the AOF at runtime.
    pub(crate) fn join(&mut self, config: &config::Aof, ids: &mut FileIds, out: &mut Out) {
        self.rewrite = Rewrite::None;
        self.stage = Stage::Surveying(Finding::names(ids.next(), config, out), Aim::On);
    }

    /// Whether the AOF is still being located, loaded or opened.
    pub(crate) fn is_starting(&self) -> bool {
        matches!(
            self.stage,
            Stage::Finding(_) | Stage::Loading | Stage::LoadingSingle | Stage::Opening(..)
        )
    }

    /// Whether writes are appended to a valid AOF.
    #[inline]
    pub(crate) fn is_on(&self) -> bool {
        matches!(self.stage, Stage::On)
    }

    /// Prepares the AOF for appending after loading. Without an existing AOF, the first base file
    /// is a copy of `dump` (the RDB file that was loaded), or else the bytes in `empty`.
    pub(crate) fn open(
        &mut self,
        config: &config::Aof,
        (dump, empty): (Option<String>, Vec<u8>),
        torn: Option<Torn>,
        ids: &mut FileIds,
        out: &mut Out,
    ) {
        let mut ops = vec![FileOp::MakeFolder { path: config.folder.clone() }];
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
        if let Some(Torn { path, whole }) = torn {
            ops.push(FileOp::Open { file, path, mode: OpenMode::Append });
            ops.push(FileOp::Truncate { file, len: whole });
            ops.push(FileOp::Close { file });
        }
        if let Stage::LoadingSingle = self.stage {
            let (from, folder) = (config.filename.clone(), &config.folder);
            let text = format_args!("Moving the append-only file {from} into directory {folder}");
            out.log(Level::Notice, text);
            ops.push(config.write_manifest(&found));
            ops.push(FileOp::Rename { to: config.path(&from), from });
        }
        // If the previous process was killed, data that was readable may not be fsynced yet.
        for part in found.parts() {
            let path = config.path(&part.name);
            ops.push(FileOp::Open { file, path, mode: OpenMode::Append });
            ops.push(FileOp::Sync { file });
            ops.push(FileOp::Close { file });
        }
        if self.manifest.increments.is_empty() {
            let path = config.path(self.manifest.add_increment(&config.filename));
            ops.push(make_increment(path));
        }
        let last = self.manifest.increments.last().map_or("", |last| &last.name);
        let path = config.path(last);
        // Every file that the manifest lists must exist.
        ops.push(FileOp::Open { file, path, mode: OpenMode::Log });
        ops.push(if self.manifest == found {
            // Fsyncs the directory, and works on a full disk.
            let path = config.path(&config.manifest_name());
            FileOp::Rename { from: path.clone(), to: path }
        } else {
            config.write_manifest(&self.manifest)
        });
        self.stage = Stage::Opening(Chain::new(FileOwner::Aof, ops, out), file);
    }
}

/// Size accounting.
impl Aof {
    /// Records the sizes of the loaded files.
    pub(super) fn loaded(&mut self, sizes: Sizes) {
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
    ) -> Deed {
        if let Some(writer) = &mut self.writer {
            match writer.step(ticket, result, out) {
                Ended::Foreign => {}
                Ended::Done => return Deed::Wait,
                Ended::Failed(why) => return self.fail(why, out),
            }
        }
        match &mut self.stage {
            Stage::Finding(finding) => match finding.step(ticket, result, config, out) {
                Found::Foreign => Deed::Foreign,
                Found::Going => Deed::Wait,
                Found::Failed(why) => Deed::Fail(why),
                Found::Nothing => self.load(Manifest::default(), config),
                Found::Parts(manifest) => self.load(manifest, config),
                Found::Single(manifest) => {
                    (self.stage, self.manifest) = (Stage::LoadingSingle, manifest);
                    Deed::Load(vec![config.filename.clone()])
                }
            },
            Stage::Surveying(finding, aim) => {
                let aim = *aim;
                match finding.step(ticket, result, config, out) {
                    Found::Foreign => return Deed::Foreign,
                    Found::Going => return Deed::Wait,
                    Found::Parts(manifest) | Found::Single(manifest) => self.manifest = manifest,
                    // A damaged manifest lists nothing worth preserving.
                    Found::Nothing | Found::Failed(_) => {}
                }
                match aim {
                    Aim::On => self.begin_anew(out),
                    Aim::Base => {
                        self.stage = Stage::Apart;
                        self.rewrite = Rewrite::Ready(None, self.manifest.clone());
                    }
                }
                Deed::Wait
            }
            Stage::Opening(chain, file) => {
                let (file, step) = (*file, chain.step(ticket, result, out));
                self.manifest_touched |= matches!(step, Step::Done(_) | Step::Failed(_));
                match step {
                    Step::Foreign => Deed::Foreign,
                    Step::Going => Deed::Wait,
                    Step::Failed(why) => self.open_failed(why, file, result, out),
                    Step::Done(size) => {
                        self.size_before = self.size_before.saturating_sub(size);
                        self.writer = Some(Writer::new(file, size, self.batches, now.mono));
                        self.stage = Stage::On;
                        Deed::Serve
                    }
                }
            }
            Stage::On | Stage::Joining | Stage::Apart => {
                let deed = self.rewrite_step((ticket, result), config, now, out);
                self.manifest_touched |= !matches!(deed, Deed::Foreign);
                deed
            }
            Stage::Off | Stage::Loading | Stage::LoadingSingle => Deed::Foreign,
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
    ) -> Deed {
        if result.as_ref().is_err_and(|error| error.kind == FileErrorKind::Denied) {
            return Deed::Fail(why);
        }
        FileOwner::Aof.submit(FileOp::Close { file }, out);
        self.fail(why, out);
        Deed::Serve
    }

    fn load(&mut self, manifest: Manifest, config: &config::Aof) -> Deed {
        self.stage = Stage::Loading;
        self.manifest = manifest;
        Deed::Load(self.parts(config))
    }

    /// Handles a write or fsync error. Recent writes cannot be trusted, even if a later fsync
    /// succeeds.
    fn fail(&mut self, why: String, out: &mut Out) -> Deed {
        if self.broken.is_none() {
            out.log(
                Level::Warning,
                format_args!(
                    "Error writing to the AOF file: {why}. Writes are refused until an AOF \
                     rewrite succeeds; check the disk and its free space."
                ),
            );
        }
        self.broken = Some(why);
        self.begin_anew(out);
        Deed::Refuse
    }

    /// Treats the existing files as obsolete and schedules a rewrite.
    pub(crate) fn begin_anew(&mut self, out: &mut Out) {
        self.drop_writer(out);
        self.stage = Stage::Joining;
        self.renounce_increment(out);
        self.rewrite_soon();
    }

    fn drop_writer(&mut self, out: &mut Out) {
        if let Some(writer) = self.writer.take() {
            self.batches = writer.next() - 1;
            writer.close(out);
        }
    }

    /// Returns the total size of the AOF files in bytes.
    fn size(&self) -> u64 {
        self.size_before + self.writer.as_ref().map_or(0, Writer::size)
    }

    /// Returns the AOF error for which writes are rejected, if any.
    pub(crate) fn broken(&self) -> Option<&str> {
        self.broken.as_deref()
    }
}

/// Appending and delaying replies.
impl Aof {
    /// Records a write to one key, or to any (`None`). Returns the batch that the reply must wait
    /// for.
    #[inline]
    pub(crate) fn wrote(&mut self, key: Option<Hash>) -> u64 {
        let batch = self.writer.as_ref().map_or(0, Writer::next);
        self.recent.note(key, batch);
        batch
    }

    /// Takes commands of a replica that are for the file but not in the replication stream.
    pub(crate) fn write_local(&mut self, commands: &[u8]) {
        self.writer.iter_mut().for_each(|writer| writer.write_local(commands));
    }

    /// Submits local commands before the replication stream continues, to preserve their order.
    #[inline]
    pub(crate) fn flush_local(&mut self, stream: &Stream, out: &mut Out) {
        if let Some(writer) = self.writer.as_mut().filter(|writer| writer.has_local()) {
            writer.write(stream, None, out);
        }
    }

    /// Whether replies to reads may have to wait for an fsync.
    #[inline]
    pub(crate) fn guards_reads(&self) -> bool {
        self.strict && self.recent.batch(None) > self.safe
    }

    /// Returns the batch that must be fsynced before any earlier write is revealed, or `None` if it
    /// already is or `appendfsync` is not `always`.
    pub(crate) fn unsafe_batch(&self, stream: &Stream) -> Option<u64> {
        let writer = self.writer.as_ref().filter(|_| self.strict)?;
        let last = writer.next() - u64::from(!writer.is_behind(stream));
        (last > self.safe).then_some(last)
    }

    /// Returns the batch that a reply must wait for after reading one key, or any (`None`).
    #[inline]
    pub(crate) fn read(&self, key: Option<Hash>) -> u64 {
        self.recent.batch(key)
    }

    /// Returns the last batch whose replies may be sent.
    #[inline]
    pub(crate) fn safe(&self) -> u64 {
        self.safe
    }

    /// Returns the replication offset that would survive a power failure, or `None` while there is
    /// no complete AOF.
    pub(crate) fn synced(&self) -> Option<u64> {
        self.writer.as_ref().filter(|_| self.is_on()).map(Writer::synced)
    }

    /// Writes and fsyncs everything at shutdown.
    pub(crate) fn finish(&mut self, stream: &Stream, out: &mut Out) {
        if let Some(writer) = &mut self.writer {
            out.log(Level::Notice, format_args!("Calling fsync() on the AOF file."));
            writer.finish(stream, FileOwner::Unawaited, out);
        }
    }

    /// Writes and syncs everything, if the file holds every write then. The restart record waits
    /// for the returned ticket.
    pub(crate) fn sync_all(&mut self, stream: &Stream, out: &mut Out) -> Option<Ticket> {
        let on = self.is_on();
        self.writer
            .as_mut()
            .filter(|_| on)
            .map(|writer| writer.finish(stream, FileOwner::Recovery, out))
    }

    /// Disables the AOF and leaves its files in place.
    pub(crate) fn stop(&mut self, stream: &Stream, out: &mut Out) {
        if let Some(writer) = &mut self.writer {
            writer.finish(stream, FileOwner::Unawaited, out);
        }
        self.drop_writer(out);
        match std::mem::take(&mut self.rewrite) {
            Rewrite::Opening(_, file, _) | Rewrite::Ready(Some(file), _) => {
                FileOwner::Aof.submit(FileOp::Close { file }, out);
            }
            Rewrite::Ending(_, manifest) => self.manifest = manifest,
            _ => {}
        }
        // Release the replies that wait for the last batches.
        self.safe = self.batches;
        out.acknowledged(self.safe);
        self.stage = Stage::Off;
        self.broken = None;
    }

    /// Whether the AOF is disabled and no rewrite is pending.
    #[inline]
    pub(crate) fn is_off(&self) -> bool {
        matches!((&self.stage, &self.rewrite), (Stage::Off, Rewrite::None))
    }

    /// Whether the AOF is on or being turned on (`aof_enabled`).
    pub(crate) fn is_enabled(&self) -> bool {
        !matches!(self.stage, Stage::Off | Stage::Apart | Stage::Surveying(_, Aim::Base))
    }

    /// The paths of the files that make up the data.
    pub(crate) fn parts(&self, config: &config::Aof) -> Vec<String> {
        self.manifest.parts().map(|part| config.path(&part.name)).collect()
    }

    /// Whether there is something to write.
    pub(crate) fn is_behind(&self, stream: &Stream) -> bool {
        self.writer.as_ref().is_some_and(|writer| writer.is_behind(stream))
    }

    /// Whether all submitted batches have been written to the kernel.
    pub(crate) fn is_written(&self) -> bool {
        self.writer.as_ref().is_none_or(Writer::is_written)
    }

    /// Starts appending at the current end of the replication stream. `db` is the database that the
    /// stream has selected and will not select again.
    pub(crate) fn written_from(&mut self, stream: &Stream, db: Option<u32>) {
        if let Some(writer) = &mut self.writer {
            writer.begin(stream, db);
        }
    }

    /// At the end of an event-loop iteration, submits new writes, fsyncs according to `appendfsync`
    /// and releases the replies that no longer have to wait.
    pub(crate) fn write(
        &mut self,
        stream: &Stream,
        config: &config::Aof,
        saving: bool,
        now: Now,
        out: &mut Out,
    ) {
        let Some(writer) = &mut self.writer else { return };
        writer.write(stream, config.timestamps.then(|| now.wall.secs()), out);
        let policy = if saving && config.rests_on_rewrite { Policy::No } else { config.policy() };
        self.strict = policy == Policy::Always;
        let is_late = policy == Policy::EverySecond && writer.sync_is_late(now.mono);
        self.pressure.delayed_syncs += u64::from(is_late);
        writer.sync(policy, now.mono, out);
        if let Stage::On = self.stage {
            self.safe = self.safe.max(writer.safe(policy));
            out.acknowledged(self.safe);
        }
    }
}
