//! Rewriting: a snapshot becomes the new base, and what it replaces is removed.
//!
//! First a new increment is made. From the moment when changes go there on, the snapshot holds what
//! was before. Until it is whole the old files are what a start would load.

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

/// After so many rewrites in a row that failed, the next one has to wait.
const PATIENT: u32 = 3;
/// For how long at first, and at the most: it is doubled each time.
const REST: (Span, Span) = (Span::secs(60), Span::secs(3600));
/// Without a base nothing can be written: that is tried again before long.
const SOON: Span = Span::secs(1);

/// How far a rewrite is.
#[derive(Default)]
pub(super) enum Rewrite {
    #[default]
    None,
    /// One is to begin, as soon as it can and not before this.
    Wanted(Instant),
    /// A new increment is made.
    Opening(Chain, FileId, Manifest),
    /// That is there, if one is needed: the next moment without another snapshot is where it
    /// begins.
    Ready(Option<FileId>, Manifest),
    /// The new base is written; then this is what there is.
    Saving(Manifest),
    /// The manifest is changed.
    Ending(Chain, Manifest),
    /// That is done, and the base is so long: old files are removed.
    Clearing(Chain, Manifest, u64),
}

/// The same for who asks.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Progress {
    None,
    Scheduled,
    Running,
}

/// What is told of rewrites.
#[derive(Default)]
pub(super) struct Rewrites {
    pub(super) count: u64,
    /// That failed in a row.
    pub(super) failures: u32,
    pub(super) last_failed: bool,
    /// When the running one began, and how many seconds the last one took.
    pub(super) began: Option<Instant>,
    pub(super) took: Option<u64>,
    /// None begins by itself before this.
    rests_until: Instant,
}

impl Aof {
    /// How far one is. `busy`: a snapshot for something else runs, which it waits for.
    pub(crate) fn progress(&self, busy: bool, now: Instant) -> Progress {
        match (&self.rewrite, &self.stage) {
            (Rewrite::Wanted(at), _) if *at > now => Progress::Scheduled,
            (Rewrite::Wanted(_), _) | (_, Stage::Surveying(..)) if busy => Progress::Scheduled,
            (Rewrite::None, Stage::Surveying(..)) => Progress::Running,
            (Rewrite::None, _) => Progress::None,
            _ => Progress::Running,
        }
    }

    /// Whether there is one, or one is wanted.
    pub(crate) fn has_rewrite(&self) -> bool {
        !matches!(self.rewrite, Rewrite::None)
    }

    /// One is asked for.
    pub(crate) fn rewrite_soon(&mut self) {
        if let Rewrite::None | Rewrite::Wanted(_) = self.rewrite {
            self.rewrite = Rewrite::Wanted(Instant::default());
        }
    }

    /// The file has grown enough for one; by how many per cent.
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

    /// At a turn's end, with no other snapshot running and nothing being loaded: begins what is
    /// wanted. Whether a new base can be begun now, by [`Aof::begin_base`].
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

    /// Changes go to the new increment from here on, and the data is to be saved as it is now: the
    /// path for that. `db` is as for [`Aof::written_from`].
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
        // As long as nothing counts that is there, no manifest names the increment: if this fails,
        // the next attempt makes it anew.
        if !matches!(self.stage, Stage::Joining) {
            self.manifest = manifest;
        }
        self.rewrite = Rewrite::Saving(next);
        Some(path)
    }

    /// An increment that was made for a rewrite is named by the manifest: a start would load it
    /// behind what does not count any more. What comes from here on needs another one.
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
            // If that fails, so does what needs it.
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

    /// The new base is written.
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

    /// The manifest names the new base: what that replaces can go. Whatever becomes of this, the
    /// rewrite has succeeded.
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

    /// The new base could not be written, or is not wanted.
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

    /// How grave a line about a rewrite is: what is tried every second is not told every time.
    pub(crate) fn tone(&self, usual: Level) -> Level {
        let again = matches!(self.stage, Stage::Joining) && self.rewrites.failures >= PATIENT;
        if again { Level::Verbose } else { usual }
    }

    /// The new base was given up for something more urgent: another one follows.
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

    /// Takes the end of a file operation, if it is one of a rewrite.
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
                    // The manifest may be there all the same. The increment is, and stays empty.
                    self.manifest = manifest;
                }
                self.base_failed(&why, now.mono, out);
            }
            (Rewrite::Ending(_, manifest), Step::Done(size)) => {
                self.manifest = manifest;
                self.clear(config, size, out);
            }
            (Rewrite::Ending(_, manifest), Step::Failed(why)) => {
                // Which manifest is there now is not known. All files of both are, and the next
                // attempt must not use their names again.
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
            // Nothing counts any more since it began.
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
