//! The append-only file: what changes the data is there before anybody hears of it.
//!
//! ```text
//! off ─► finding ─► (loading) ─► opening ─► on ─► rewriting ─► on
//!                                            └──► broken ─► rewriting ─► on
//! ```
//!
//! It is one more reader of the stream. A rewrite takes a snapshot as the new base; what comes
//! meanwhile goes to a new increment. After a failed write the file is never trusted again: writes
//! are refused until a new base holds everything.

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

/// See the module's documentation.
#[derive(Default)]
pub(crate) struct Aof {
    stage: Stage,
    manifest: Manifest,
    writer: Option<Writer>,
    /// How many batches earlier writers have handed over.
    batches: u64,
    /// Replies that wait for this batch, or an earlier one, may leave.
    safe: u64,
    recent: Recent,
    /// Nobody may see what is not on the disk: `appendfsync always`.
    strict: bool,
    /// Why nothing can be written.
    broken: Option<String>,
    rewrite: Rewrite,
    rewrites: Rewrites,
    /// Bytes of the base and of increments that are complete.
    size_before: u64,
    /// All bytes after the last rewrite, or at the start.
    size_after_rewrite: u64,
    /// The manifest may have been replaced since this was last taken.
    manifest_touched: bool,
    pressure: Pressure,
}

#[derive(Default)]
enum Stage {
    /// There is none.
    #[default]
    Off,
    Finding(Finding),
    /// Its parts, or a dump, are being loaded.
    Loading,
    /// The single file of Redis before 7 is being loaded. It is moved only if that succeeds.
    LoadingSingle,
    /// Its end is made ready to be written to.
    Opening(Chain, FileId),
    On,
    /// Which names are taken by files of earlier times? Then it will be on, or it stays off and
    /// gets a base all the same.
    Surveying(Finding, Aim),
    /// Nothing counts that is there: it will be on when there is a new base.
    Joining,
    /// It is off, and gets a base because somebody asked for one.
    Apart,
}

/// What new files are for.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Aim {
    On,
    Base,
}

/// What the node is to do.
pub(crate) enum Deed {
    /// The file operation was none of ours.
    Foreign,
    Wait,
    /// Load these files, or the dump if there are none.
    Load(Vec<String>),
    /// The data is known, and every change from here on is written.
    Serve,
    /// The server cannot go on.
    Fail(String),
    /// What replies wait for will not come.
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

/// Empty, since one of an attempt that came to nothing may stand there; and durable before a
/// manifest names it.
fn make_increment(path: String) -> FileOp {
    FileOp::Replace { path, data: Vec::new() }
}

/// Its beginning.
impl Aof {
    /// Looks for the data at the start.
    pub(crate) fn begin(&mut self, config: &config::Aof, ids: &mut FileIds, out: &mut Out) {
        self.stage = Stage::Finding(Finding::new(ids.next(), config, out));
    }

    /// It is turned on while the server runs.
    pub(crate) fn join(&mut self, config: &config::Aof, ids: &mut FileIds, out: &mut Out) {
        self.rewrite = Rewrite::None;
        self.stage = Stage::Surveying(Finding::names(ids.next(), config, out), Aim::On);
    }

    /// Whether it is not known yet which data there is, or not possible yet to write.
    pub(crate) fn is_starting(&self) -> bool {
        matches!(
            self.stage,
            Stage::Finding(_) | Stage::Loading | Stage::LoadingSingle | Stage::Opening(..)
        )
    }

    /// Whether changes are written.
    #[inline]
    pub(crate) fn is_on(&self) -> bool {
        matches!(self.stage, Stage::On)
    }

    /// The data is here: makes ready to write. `dump`: the file that it came from, if that is none
    /// of ours; `empty`: the first base, if there is no data.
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
            let text = format_args!("Moving the append-only file {from} into the folder {folder}");
            out.log(Level::Notice, text);
            ops.push(config.write_manifest(&found));
            ops.push(FileOp::Rename { to: config.path(&from), from });
        }
        // The process before may have been killed: what could be read need not be on the disk.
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
        // What the manifest names has to be there.
        ops.push(FileOp::Open { file, path, mode: OpenMode::Log });
        ops.push(if self.manifest == found {
            // Syncs the folder, also on a disk that is full.
            let path = config.path(&config.manifest_name());
            FileOp::Rename { from: path.clone(), to: path }
        } else {
            config.write_manifest(&self.manifest)
        });
        self.stage = Stage::Opening(Chain::new(FileOwner::Aof, ops, out), file);
    }
}

/// What is known of its size.
impl Aof {
    /// Its parts have been loaded.
    pub(super) fn loaded(&mut self, sizes: Sizes) {
        (self.size_before, self.size_after_rewrite) = (sizes.total, sizes.first);
    }
}

/// What comes of file operations.
impl Aof {
    /// Takes the end of a file operation.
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
                    // A damaged one names nothing that could be kept.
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

    /// The data is known: it can be read, and is written anew when the disk allows it. But who may
    /// not write there has to hear of it at once.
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

    /// Nothing that was written last can be relied on: not even what a later sync says.
    fn fail(&mut self, why: String, out: &mut Out) -> Deed {
        if self.broken.is_none() {
            out.log(
                Level::Warning,
                format_args!(
                    "Error writing to the AOF file: {why}. Writes are refused until a new base \
                     holds all data."
                ),
            );
        }
        self.broken = Some(why);
        self.begin_anew(out);
        Deed::Refuse
    }

    /// Nothing that is there counts any more: there will be a new base.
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

    /// Bytes of all its parts.
    fn size(&self) -> u64 {
        self.size_before + self.writer.as_ref().map_or(0, Writer::size)
    }

    /// Why writes are refused, if they are.
    pub(crate) fn broken(&self) -> Option<&str> {
        self.broken.as_deref()
    }
}

/// What clients do.
impl Aof {
    /// A key was written to, or several: the batch that the reply waits for.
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

    /// Hands those over before the replication stream continues, to keep their place in it.
    #[inline]
    pub(crate) fn flush_local(&mut self, stream: &Stream, out: &mut Out) {
        if let Some(writer) = self.writer.as_mut().filter(|writer| writer.has_local()) {
            writer.write(stream, None, out);
        }
    }

    /// Whether who reads may have to wait.
    #[inline]
    pub(crate) fn guards_reads(&self) -> bool {
        self.strict && self.recent.batch(None) > self.safe
    }

    /// The batch that has to be safe before anybody may hear of what was done so far; none where
    /// that is safe, or nobody waits for the disk.
    pub(crate) fn unsafe_batch(&self, stream: &Stream) -> Option<u64> {
        let writer = self.writer.as_ref().filter(|_| self.strict)?;
        let last = writer.next() - u64::from(!writer.is_behind(stream));
        (last > self.safe).then_some(last)
    }

    /// A key was read, or any: the batch that the reply waits for.
    #[inline]
    pub(crate) fn read(&self, key: Option<Hash>) -> u64 {
        self.recent.batch(key)
    }

    /// Replies that wait for this batch, or an earlier one, may leave.
    #[inline]
    pub(crate) fn safe(&self) -> u64 {
        self.safe
    }

    /// The position of the stream up to which a start would find everything, whatever becomes of
    /// the machine; none as long as there is no whole file.
    pub(crate) fn synced(&self) -> Option<u64> {
        self.writer.as_ref().filter(|_| self.is_on()).map(Writer::synced)
    }

    /// The process ends: everything is to be on the disk.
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

    /// It is not wanted any more. What is there stays.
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
        // Whoever waits for what was written last waits no longer.
        self.safe = self.batches;
        out.acknowledged(self.safe);
        self.stage = Stage::Off;
        self.broken = None;
    }

    /// Nothing is written, and nothing will be.
    #[inline]
    pub(crate) fn is_off(&self) -> bool {
        matches!((&self.stage, &self.rewrite), (Stage::Off, Rewrite::None))
    }

    /// Changes are written, or will be.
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

    /// Whether they hold all changes up to the last turn.
    pub(crate) fn is_written(&self) -> bool {
        self.writer.as_ref().is_none_or(Writer::is_written)
    }

    /// Changes from the stream's end on are to be written. `db`: what it has selected there and
    /// will not say again.
    pub(crate) fn written_from(&mut self, stream: &Stream, db: Option<u32>) {
        if let Some(writer) = &mut self.writer {
            writer.begin(stream, db);
        }
    }

    /// At a turn's end: hands over what has changed, and lets go replies that need wait no longer.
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
