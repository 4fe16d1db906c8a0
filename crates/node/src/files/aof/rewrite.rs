//! AOF rewrite: a snapshot becomes the new base file, and the files that it replaces are removed.
//!
//! A new incremental file is created first. The snapshot starts at the moment writes switch to that
//! file. Until the new base file is complete, a restart loads the old files.

use super::chain::{Chain, Step};
use super::finding::Finding;
use super::writer::Writer;
use super::{Aim, Aof, Deed, Stage, make_increment};
use crate::config;
use crate::file_owner::FileOwner;
use crate::files::FileIds;
use crate::stream::Stream;
use machine::{
    FileError, FileId, FileOp, FileOutput, Instant, Level, Now, OpenMode, Out, Span, Ticket,
};
use store::aof::Manifest;

/// Automatic rewrites back off after this many consecutive failures.
const PATIENT: u32 = 3;
/// The initial and maximum backoff. It doubles with each failure.
const REST: (Span, Span) = (Span::secs(60), Span::secs(3600));
/// The retry delay when there is no valid base file, so that nothing can be appended.
const SOON: Span = Span::secs(1);

/// The state of a rewrite.
#[derive(Default)]
pub(super) enum Rewrite {
    #[default]
    None,
    /// A rewrite starts as soon as possible, but not before this time.
    Wanted(Instant),
    /// A new incremental file is being created.
    Opening(Chain, FileId, Manifest),
    /// The incremental file, if needed, exists. The snapshot starts when no other one is running.
    Ready(Option<FileId>, Manifest),
    /// The new base file is being written. Holds the manifest that will follow.
    Saving(Manifest),
    /// The manifest is being replaced.
    Ending(Chain, Manifest),
    /// The old files are being removed. Holds the size of the new base file.
    Clearing(Chain, Manifest, u64),
}

/// The state of a rewrite as commands and INFO report it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Progress {
    None,
    Scheduled,
    Running,
}

/// Rewrite statistics and backoff.
#[derive(Default)]
pub(super) struct Rewrites {
    pub(super) count: u64,
    /// Consecutive failures.
    pub(super) failures: u32,
    pub(super) last_failed: bool,
    /// When the running one began, and how many seconds the last one took.
    pub(super) began: Option<Instant>,
    pub(super) took: Option<u64>,
    /// No automatic rewrite starts before this time.
    rests_until: Instant,
}

impl Aof {
    /// Returns the rewrite status. `busy` means that another snapshot is running, which delays it.
    pub(crate) fn progress(&self, busy: bool, now: Instant) -> Progress {
        match (&self.rewrite, &self.stage) {
            (Rewrite::Wanted(at), _) if *at > now => Progress::Scheduled,
            (Rewrite::Wanted(_), _) | (_, Stage::Surveying(..)) if busy => Progress::Scheduled,
            (Rewrite::None, Stage::Surveying(..)) => Progress::Running,
            (Rewrite::None, _) => Progress::None,
            _ => Progress::Running,
        }
    }

    /// Whether a rewrite is running or scheduled.
    pub(crate) fn has_rewrite(&self) -> bool {
        !matches!(self.rewrite, Rewrite::None)
    }

    /// Schedules a rewrite.
    pub(crate) fn rewrite_soon(&mut self) {
        if let Rewrite::None | Rewrite::Wanted(_) = self.rewrite {
            self.rewrite = Rewrite::Wanted(Instant::default());
        }
    }

    /// Returns the growth in percent if an automatic rewrite is due.
    pub(crate) fn is_overgrown(&self, config: &config::Aof, now: Instant) -> Option<u64> {
        let size = self.size();
        let idle = matches!((&self.stage, &self.rewrite), (Stage::On, Rewrite::None));
        if !idle
            || config.growth == 0
            || size <= config.least_size
            || now < self.rewrites.rests_until
        {
            return None;
        }
        let base = self.size_after_rewrite.max(1);
        let growth = (size.saturating_sub(base)).saturating_mul(100) / base;
        (growth >= config.growth).then_some(growth)
    }

    /// Starts a scheduled rewrite. Called at the end of an event-loop iteration when no snapshot or
    /// load is running. Returns whether [`Aof::begin_base`] can be called now.
    #[inline]
    pub(crate) fn advance(
        &mut self,
        config: &config::Aof,
        ids: &mut FileIds,
        now: Now,
        out: &mut Out,
    ) -> bool {
        match &self.rewrite {
            Rewrite::Wanted(at) if *at <= now.mono && !self.is_starting() => {
                self.open_increment(config, ids, now, out);
                false
            }
            Rewrite::Ready(..) => self.writer.as_mut().is_none_or(Writer::may_turn),
            _ => false,
        }
    }

    /// Switches writes to the new incremental file. Returns the path to which the caller must now
    /// save a snapshot. `db` is as for [`Aof::written_from`].
    pub(crate) fn begin_base(
        &mut self,
        config: &config::Aof,
        stream: &Stream,
        db: Option<u32>,
        now: Now,
    ) -> Option<String> {
        let Rewrite::Ready(file, manifest) = std::mem::take(&mut self.rewrite) else { return None };
        if let Some(file) = file {
            match &mut self.writer {
                Some(writer) => {
                    self.size_before += writer.size();
                    writer.turn_to(file);
                }
                None => self.writer = Some(Writer::new(file, 0, self.batches, now.mono)),
            }
            self.written_from(stream, db);
        }
        let mut next = manifest.clone();
        let path = config.path(next.add_base(&config.filename, config.preamble));
        next.retire_increments(usize::from(file.is_some()));
        // While the existing files are obsolete, no manifest lists the incremental file. If this
        // rewrite fails, the next one recreates it.
        if !matches!(self.stage, Stage::Joining) {
            self.manifest = manifest;
        }
        self.rewrite = Rewrite::Saving(next);
        Some(path)
    }

    /// Stops using an incremental file that was prepared for a rewrite. The manifest lists it, so a
    /// restart would load it on top of obsolete files; later writes need another file.
    pub(super) fn renounce_increment(&mut self, out: &mut Out) {
        match std::mem::take(&mut self.rewrite) {
            Rewrite::Opening(_, file, manifest) | Rewrite::Ready(Some(file), manifest) => {
                FileOwner::Aof.submit(FileOp::Close { file }, out);
                self.manifest = manifest;
            }
            Rewrite::Ready(None, _) => {}
            other => self.rewrite = other,
        }
    }

    fn open_increment(&mut self, config: &config::Aof, ids: &mut FileIds, now: Now, out: &mut Out) {
        self.rewrites.began = Some(now.mono);
        self.rewrites.count += 1;
        if let Stage::Off = self.stage {
            self.rewrite = Rewrite::None;
            // If this fails, so does the next operation in the directory.
            FileOwner::Aof.submit(FileOp::MakeFolder { path: config.folder.clone() }, out);
            let finding = Finding::names(ids.next(), config, out);
            self.stage = Stage::Surveying(finding, Aim::Base);
            return;
        }
        let mut manifest = self.manifest.clone();
        let path = config.path(manifest.add_increment(&config.filename));
        let file = ids.next();
        out.log(
            self.tone(Level::Notice),
            format_args!("Creating AOF incr file {path} on background rewrite"),
        );
        let mut ops = vec![
            FileOp::MakeFolder { path: config.folder.clone() },
            make_increment(path.clone()),
            FileOp::Open { file, path, mode: OpenMode::Log },
        ];
        if let Stage::On = self.stage {
            ops.push(config.write_manifest(&manifest));
        }
        self.rewrite = Rewrite::Opening(Chain::new(FileOwner::Aof, ops, out), file, manifest);
    }

    /// Commits the manifest after the new base file has been written.
    pub(crate) fn base_saved(&mut self, config: &config::Aof, ids: &mut FileIds, out: &mut Out) {
        let Rewrite::Saving(next) = std::mem::take(&mut self.rewrite) else { return };
        let file = ids.next();
        let path = next.base.as_ref().map_or_else(String::new, |base| config.path(&base.name));
        let ops = [
            FileOp::Open { file, path, mode: OpenMode::Read },
            FileOp::Close { file },
            config.write_manifest(&next),
        ];
        self.rewrite = Rewrite::Ending(Chain::new(FileOwner::Aof, ops, out), next);
    }

    /// Removes the files that the new base file replaces. The rewrite has succeeded even if this
    /// fails.
    fn clear(&mut self, config: &config::Aof, size: u64, out: &mut Out) {
        let mut next = self.manifest.clone();
        let mut ops = Vec::new();
        for part in next.history.drain(..) {
            out.log(Level::Notice, format_args!("Removing the history file {}", part.name));
            ops.push(FileOp::Remove { path: config.path(&part.name) });
        }
        ops.push(config.write_manifest(&next));
        self.rewrite =
            Rewrite::Clearing(Chain::new(FileOwner::Aof, ops, out).leniently(), next, size);
    }

    /// Handles a failed or cancelled rewrite, and schedules a retry or backs off.
    pub(crate) fn base_failed(&mut self, why: &str, now: Instant, out: &mut Out) {
        out.log(self.tone(Level::Warning), format_args!("Background AOF rewrite failed: {why}"));
        let rewrites = &mut self.rewrites;
        rewrites.failures += 1;
        rewrites.last_failed = true;
        self.end_rewrite(now);
        if let Stage::Joining = self.stage {
            self.drop_writer(out);
            self.rewrite = Rewrite::Wanted(now + SOON);
        } else if let Some(times) = self.rewrites.failures.checked_sub(PATIENT) {
            let rest = Span(REST.0.0 << times.min(6)).min(REST.1);
            self.rewrites.rests_until = now + rest;
            out.log(
                Level::Warning,
                format_args!(
                    "Background AOF rewrite has repeatedly failed and triggered the limit, will \
                     retry in {} minutes",
                    rest.0 / REST.0.0
                ),
            );
        }
        if let Stage::Apart = self.stage {
            self.stage = Stage::Off;
        }
    }

    /// Returns the log level for rewrite messages. It is lowered while a rewrite is retried every
    /// second.
    pub(crate) fn tone(&self, usual: Level) -> Level {
        let again = matches!(self.stage, Stage::Joining) && self.rewrites.failures >= PATIENT;
        if again { Level::Verbose } else { usual }
    }

    /// Reschedules a rewrite that was aborted for a more urgent snapshot.
    pub(crate) fn base_given_up(&mut self) {
        if let Stage::Apart = self.stage {
            self.stage = Stage::Off;
        }
        self.rewrite = Rewrite::Wanted(Instant::default());
    }

    fn end_rewrite(&mut self, now: Instant) {
        let began = self.rewrites.began.take();
        self.rewrites.took = began.map(|began| now.since(began).0 / 1_000_000_000);
        self.rewrite = Rewrite::None;
    }

    /// Handles a completed file operation, if it belongs to the rewrite.
    pub(super) fn rewrite_step(
        &mut self,
        (ticket, result): (Ticket, &Result<FileOutput, FileError>),
        config: &config::Aof,
        now: Now,
        out: &mut Out,
    ) -> Deed {
        let (Rewrite::Opening(chain, ..)
        | Rewrite::Ending(chain, _)
        | Rewrite::Clearing(chain, ..)) = &mut self.rewrite
        else {
            return Deed::Foreign;
        };
        let step = chain.step(ticket, result, out);
        match step {
            Step::Foreign => return Deed::Foreign,
            Step::Going => return Deed::Wait,
            _ => {}
        }
        match (std::mem::take(&mut self.rewrite), step) {
            (Rewrite::Opening(_, file, manifest), Step::Done(_)) => {
                self.rewrite = Rewrite::Ready(Some(file), manifest);
            }
            (Rewrite::Opening(chain, file, manifest), Step::Failed(why)) => {
                FileOwner::Aof.submit(FileOp::Close { file }, out);
                if chain.is_at_end() {
                    // The manifest may have been written despite the error. The incremental file
                    // exists and stays empty.
                    self.manifest = manifest;
                }
                self.base_failed(&why, now.mono, out);
            }
            (Rewrite::Ending(_, manifest), Step::Done(size)) => {
                self.manifest = manifest;
                self.clear(config, size, out);
            }
            (Rewrite::Ending(_, manifest), Step::Failed(why)) => {
                // Either manifest may be on disk now. The files of both exist, and the next attempt
                // must not reuse their names.
                self.manifest = manifest;
                self.base_failed(&why, now.mono, out);
            }
            (Rewrite::Clearing(_, cleared, size), step) => {
                if let Step::Done(_) = step {
                    self.manifest = cleared;
                }
                self.rewritten(size, now.mono, out);
            }
            (other, _) => self.rewrite = other,
        }
        Deed::Wait
    }

    fn rewritten(&mut self, base: u64, now: Instant, out: &mut Out) {
        self.size_before = base;
        self.size_after_rewrite = self.size();
        self.rewrites.failures = 0;
        self.rewrites.last_failed = false;
        self.end_rewrite(now);
        if let Stage::Apart = self.stage {
            self.stage = Stage::Off;
        } else if self.writer.is_none() {
            // The files became obsolete again during this rewrite.
            return self.rewrite_soon();
        } else {
            self.stage = Stage::On;
        }
        if self.broken.take().is_some() {
            let text = "AOF write error looks solved, the server can write again.";
            out.log(Level::Warning, format_args!("{text}"));
        }
        out.log(Level::Notice, format_args!("Background AOF rewrite finished successfully"));
    }
}
