//! AOF rewrite: a snapshot becomes the new base file, and the files that it replaces are removed.
//!
//! A new incremental file is created first. The snapshot starts at the moment writes switch to that
//! file. Until the new base file is complete, a restart loads the old files.

use super::discovery::Discovery;
use super::op_sequence::{OpSequence, Step};
use super::writer::AofWriter;
use super::{Aof, AofAction, DiscoveryGoal, Stage, create_incr_file, write_manifest};

use crate::file_owner::{FileIds, FileOwner};
use crate::replication_stream::ReplicationStream;
use machine::{
    FileError, FileId, FileOp, FileOutput, Instant, Level, Now, OpenMode, Out, Span, Ticket,
};
use store::aof::Manifest;

/// Automatic rewrites back off after this many consecutive failures.
const FAILURES_BEFORE_BACKOFF: u32 = 3;
/// The initial and maximum backoff. It doubles with each failure.
const BACKOFF: (Span, Span) = (Span::secs(60), Span::secs(3600));
/// The retry delay when there is no valid base file, so that nothing can be appended.
const REQUIRED_BASE_RETRY: Span = Span::secs(1);

/// The state of a rewrite.
#[derive(Default)]
pub(super) enum Rewrite {
    #[default]
    None,
    /// A rewrite starts as soon as possible, but not before this time.
    Scheduled(Instant),
    /// A new incremental file is being created.
    Opening(OpSequence, FileId, Manifest),
    /// The incremental file, if needed, exists. The snapshot starts when no other one is running.
    Ready(Option<FileId>, Manifest),
    /// The new base file is being written. Holds the manifest that will follow.
    Saving(Manifest),
    /// The manifest is being replaced.
    Committing(OpSequence, Manifest),
    /// The old files are being removed. Holds the size of the new base file.
    RemovingHistory(OpSequence, Manifest, u64),
}

/// The state of a rewrite as commands and INFO report it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum RewriteStatus {
    None,
    Scheduled,
    Running,
}

/// Rewrite statistics and backoff.
#[derive(Default)]
pub(super) struct RewriteStats {
    pub(super) count: u64,
    /// Consecutive failures.
    pub(super) failures: u32,
    pub(super) last_failed: bool,
    /// When the running one began, and how many seconds the last one took.
    pub(super) began: Option<Instant>,
    pub(super) took: Option<u64>,
    /// No automatic rewrite starts before this time.
    backoff_until: Instant,
}

impl Aof {
    /// Returns the rewrite status. `busy` means that another snapshot is running, which delays it.
    pub(crate) fn progress(&self, busy: bool, now: Instant) -> RewriteStatus {
        match (&self.rewrite, &self.stage) {
            (Rewrite::Scheduled(at), _) if *at > now => RewriteStatus::Scheduled,
            (Rewrite::Scheduled(_), _) | (_, Stage::ReadingManifest(..)) if busy => {
                RewriteStatus::Scheduled
            }
            (Rewrite::None, Stage::ReadingManifest(..)) => RewriteStatus::Running,
            (Rewrite::None, _) => RewriteStatus::None,
            _ => RewriteStatus::Running,
        }
    }

    /// Whether a rewrite is running or scheduled.
    pub(crate) fn has_rewrite(&self) -> bool {
        !matches!(self.rewrite, Rewrite::None)
    }

    /// Schedules a rewrite.
    pub(crate) fn schedule_rewrite(&mut self) {
        if let Rewrite::None | Rewrite::Scheduled(_) = self.rewrite {
            self.rewrite = Rewrite::Scheduled(Instant::default());
        }
    }

    /// Returns the growth in percent if an automatic rewrite is due.
    pub(crate) fn auto_rewrite_growth(&self, config: &config::Aof, now: Instant) -> Option<u64> {
        let size = self.size();
        let idle = matches!((&self.stage, &self.rewrite), (Stage::On, Rewrite::None));
        if !idle
            || config.growth == 0
            || size <= config.min_size
            || now < self.rewrites.backoff_until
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
            Rewrite::Scheduled(at) if *at <= now.mono && !self.is_starting() => {
                self.open_incr_file(config, ids, now, out);
                false
            }
            Rewrite::Ready(..) => self.writer.as_mut().is_none_or(AofWriter::may_switch),
            _ => false,
        }
    }

    /// Switches writes to the new incremental file. Returns the path to which the caller must now
    /// save a snapshot. `db` is as for [`Aof::start_at_stream_end`].
    pub(crate) fn begin_base(
        &mut self,
        config: &config::Aof,
        stream: &ReplicationStream,
        db: Option<u32>,
        now: Now,
        out: &mut Out,
    ) -> Option<String> {
        let Rewrite::Ready(file, manifest) = std::mem::take(&mut self.rewrite) else { return None };
        if let Some(file) = file {
            match &mut self.writer {
                Some(writer) => self.size_before += writer.switch_to(file, out),
                None => self.writer = Some(AofWriter::new(file, 0, self.batches, now.mono)),
            }
            self.start_at_stream_end(stream, db);
        }
        let mut next = manifest.clone();
        let path = config.path(next.add_base(&config.filename, config.preamble));
        next.retire_increments(usize::from(file.is_some()));
        // While the existing files are obsolete, no manifest lists the incremental file. If this
        // rewrite fails, the next one recreates it.
        if !matches!(self.stage, Stage::AwaitingBase) {
            self.manifest = manifest;
        }
        self.rewrite = Rewrite::Saving(next);
        Some(path)
    }

    /// Stops using an incremental file that was prepared for a rewrite. The manifest lists it, so a
    /// restart would load it on top of obsolete files; later writes need another file.
    pub(super) fn discard_prepared_incr_file(&mut self, out: &mut Out) {
        match std::mem::take(&mut self.rewrite) {
            Rewrite::Opening(_, file, manifest) | Rewrite::Ready(Some(file), manifest) => {
                FileOwner::Aof.submit(FileOp::Close { file }, out);
                self.manifest = manifest;
            }
            Rewrite::Ready(None, _) => {}
            other => self.rewrite = other,
        }
    }

    fn open_incr_file(&mut self, config: &config::Aof, ids: &mut FileIds, now: Now, out: &mut Out) {
        self.rewrites.began = Some(now.mono);
        self.rewrites.count += 1;
        if let Stage::Off = self.stage {
            self.rewrite = Rewrite::None;
            // If this fails, so does the next operation in the directory.
            FileOwner::Aof.submit(FileOp::CreateDir { path: config.dirname.clone() }, out);
            let finding = Discovery::names(ids.next(), config, out);
            self.stage = Stage::ReadingManifest(finding, DiscoveryGoal::Base);
            return;
        }
        let mut manifest = self.manifest.clone();
        let path = config.path(manifest.add_increment(&config.filename));
        let file = ids.next();
        out.log(
            self.log_level(Level::Notice),
            format_args!("Creating AOF incr file {path} on background rewrite"),
        );
        let mut ops = vec![
            FileOp::CreateDir { path: config.dirname.clone() },
            create_incr_file(path.clone()),
            FileOp::Open { file, path, mode: OpenMode::Log },
        ];
        if let Stage::On = self.stage {
            ops.push(write_manifest(config, &manifest));
        }
        self.rewrite = Rewrite::Opening(OpSequence::new(FileOwner::Aof, ops, out), file, manifest);
    }

    /// Commits the manifest after the new base file has been written.
    pub(crate) fn base_saved(&mut self, config: &config::Aof, ids: &mut FileIds, out: &mut Out) {
        let Rewrite::Saving(next) = std::mem::take(&mut self.rewrite) else { return };
        let file = ids.next();
        let path = next.base.as_ref().map_or_else(String::new, |base| config.path(&base.name));
        let ops = [
            FileOp::Open { file, path, mode: OpenMode::Read },
            FileOp::Close { file },
            write_manifest(config, &next),
        ];
        self.rewrite = Rewrite::Committing(OpSequence::new(FileOwner::Aof, ops, out), next);
    }

    /// Removes the files that the new base file replaces. The rewrite has succeeded even if this
    /// fails.
    fn clear(&mut self, config: &config::Aof, size: u64, out: &mut Out) {
        let mut next = self.manifest.clone();
        let has_commands = next.base.as_ref().is_some_and(|base| base.name.ends_with(".aof"));
        if let Some(writer) = self.writer.as_mut().filter(|_| has_commands) {
            writer.set_earlier_size(size);
        }
        let mut ops = Vec::new();
        for part in next.history.drain(..) {
            out.log(Level::Notice, format_args!("Removing the history file {}", part.name));
            ops.push(FileOp::Remove { path: config.path(&part.name) });
        }
        ops.push(write_manifest(config, &next));
        self.rewrite = Rewrite::RemovingHistory(
            OpSequence::new(FileOwner::Aof, ops, out).ignore_missing(),
            next,
            size,
        );
    }

    /// Handles a failed or cancelled rewrite, and schedules a retry or backs off.
    pub(crate) fn base_failed(&mut self, why: &str, now: Instant, out: &mut Out) {
        out.log(
            self.log_level(Level::Warning),
            format_args!("Background AOF rewrite failed: {why}"),
        );
        let rewrites = &mut self.rewrites;
        rewrites.failures += 1;
        rewrites.last_failed = true;
        self.end_rewrite(now);
        if let Stage::AwaitingBase = self.stage {
            self.drop_writer(out);
            self.rewrite = Rewrite::Scheduled(now + REQUIRED_BASE_RETRY);
        } else if let Some(times) = self.rewrites.failures.checked_sub(FAILURES_BEFORE_BACKOFF) {
            let rest = Span(BACKOFF.0.0 << times.min(6)).min(BACKOFF.1);
            self.rewrites.backoff_until = now + rest;
            out.log(
                Level::Warning,
                format_args!(
                    "Background AOF rewrite has repeatedly failed and triggered the limit, will \
                     retry in {} minutes",
                    rest.0 / BACKOFF.0.0
                ),
            );
        }
        if let Stage::BaseOnly = self.stage {
            self.stage = Stage::Off;
        }
    }

    /// Returns the log level for rewrite messages. It is lowered while a rewrite is retried every
    /// second.
    pub(crate) fn log_level(&self, usual: Level) -> Level {
        let again = matches!(self.stage, Stage::AwaitingBase)
            && self.rewrites.failures >= FAILURES_BEFORE_BACKOFF;
        if again { Level::Verbose } else { usual }
    }

    /// Reschedules a rewrite that was aborted for a more urgent snapshot.
    pub(crate) fn base_aborted(&mut self) {
        if let Stage::BaseOnly = self.stage {
            self.stage = Stage::Off;
        }
        self.rewrite = Rewrite::Scheduled(Instant::default());
    }

    fn end_rewrite(&mut self, now: Instant) {
        let began = self.rewrites.began.take();
        self.rewrites.took = began.map(|began| now.since(began).0 / 1_000_000_000);
        self.rewrite = Rewrite::None;
    }

    /// Handles a completed file operation, if it belongs to the rewrite.
    pub(super) fn rewrite_step(
        &mut self,
        ticket: Ticket,
        result: &Result<FileOutput, FileError>,
        config: &config::Aof,
        now: Now,
        out: &mut Out,
    ) -> AofAction {
        let (Rewrite::Opening(chain, ..)
        | Rewrite::Committing(chain, _)
        | Rewrite::RemovingHistory(chain, ..)) = &mut self.rewrite
        else {
            return AofAction::Foreign;
        };
        let step = chain.step(ticket, result, out);
        match step {
            Step::Foreign => return AofAction::Foreign,
            Step::Pending => return AofAction::Wait,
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
            (Rewrite::Committing(_, manifest), Step::Done(size)) => {
                self.manifest = manifest;
                self.clear(config, size, out);
            }
            (Rewrite::Committing(_, manifest), Step::Failed(why)) => {
                // Either manifest may be on disk now. The files of both exist, and the next attempt
                // must not reuse their names.
                self.manifest = manifest;
                self.base_failed(&why, now.mono, out);
            }
            (Rewrite::RemovingHistory(_, cleared, size), step) => {
                if let Step::Done(_) = step {
                    self.manifest = cleared;
                }
                self.rewritten(size, now.mono, out);
            }
            (other, _) => self.rewrite = other,
        }
        AofAction::Wait
    }

    fn rewritten(&mut self, base: u64, now: Instant, out: &mut Out) {
        self.size_before = base;
        self.size_after_rewrite = self.size();
        self.rewrites.failures = 0;
        self.rewrites.last_failed = false;
        self.end_rewrite(now);
        if let Stage::BaseOnly = self.stage {
            self.stage = Stage::Off;
        } else if self.writer.is_none() {
            // The files became obsolete again during this rewrite.
            return self.schedule_rewrite();
        } else {
            self.stage = Stage::On;
        }
        if self.write_error.take().is_some() {
            let text = "AOF write error looks solved, the server can write again.";
            out.log(Level::Warning, format_args!("{text}"));
        }
        out.log(Level::Notice, format_args!("Background AOF rewrite finished successfully"));
    }
}
