//! Loads files into the keyspace: the RDB file or multi-part AOF at startup, or the RDB file of a
//! full resync.
//!
//! AOF commands are returned to the node, which executes them.

use super::RecentStream;
use super::aof::LoadedChunk;
use super::aof_gaps::GapCheck;
use super::aof_replay::{AofReplay, FileEnd};
use super::load_error::{LoadFailure, RejectedCommand};
use super::rdb_parser::{Chunk, Parsed, RdbParser};
use crate::file_owner::FileOwner;
use crate::repl_info::SavedReplInfo;
use crate::replica::CommandSink;
use config::Rdb;
use machine::{
    AnyMessage, FileError, FileErrorKind, FileId, FileOp, FileOutput, Instant, Level, OpenMode,
    Out, Ticket,
};
use std::collections::VecDeque;
use store::keyspace::Keyspace;
use store::rdb::{Item, LoadOptions, Loader, Read, Settings, is_future_version, is_snapshot};

/// How much of a file is read at a time: half a millisecond of work with small values.
const CHUNK: usize = 128 * 1024;

/// The read size while `key-load-delay` is set.
const THROTTLED_CHUNK: usize = 16 * 1024;

/// The number of chunks in flight, so that loading does not wait for the disk.
const READ_AHEAD: usize = 4;

/// What is loaded.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum LoadSource {
    /// The RDB file.
    Dump,
    /// The AOF files. `lenient` is `aof-load-truncated`.
    Aof { lenient: bool },
    /// The RDB file of a full resync.
    FullSync,
}

/// The format of the current file.
enum Format {
    /// Not yet detected from its first bytes.
    Unknown,
    Snapshot(Box<RdbParser>),
    Commands(Box<AofReplay>),
}

/// An AOF file that ends in an incomplete command or transaction.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct TruncatedFile {
    pub(crate) path: String,
    /// The length of its valid part.
    pub(crate) valid_len: u64,
}

/// The file being read.
struct CurrentFile {
    path: String,
    format: Format,
    /// Bytes read from earlier files.
    before: u64,
    /// All of it has been read.
    read: bool,
}

/// A load in progress.
pub(crate) struct Loading {
    source: LoadSource,
    file: FileId,
    /// Pending operations in order, with the requested lengths.
    tickets: VecDeque<(Ticket, usize)>,
    /// The maximum number of reads in flight, and the size of each.
    pace: (usize, usize),
    part: CurrentFile,
    /// The files after it.
    parts: VecDeque<String>,
    settings: Settings,
    loader: Loader,
    origin: SavedReplInfo,
    recent: RecentStream,
    torn: Option<TruncatedFile>,
    gaps: GapCheck,
    /// Expired keys that a primary skipped since this was last taken. Its replicas may still have
    /// them.
    expired_keys: Vec<(u32, Vec<u8>)>,
    expired_before: Option<u64>,
    since: Instant,
    /// Paused by `key-load-delay`.
    throttled: bool,
    sizes: Sizes,
}

/// Byte counts of the files being loaded.
#[derive(Clone, Copy, Default)]
pub(crate) struct Sizes {
    /// The size of the first file.
    pub(crate) first: u64,
    /// The size of all files opened so far.
    pub(crate) total: u64,
    /// Bytes read.
    pub(crate) read: u64,
    /// Bytes read that were RDB data.
    snapshots: u64,
}

/// The outcome of a loading step.
pub(crate) enum LoadStep {
    /// The file operation does not belong to the load.
    Foreign,
    /// Loading continues.
    Pending,
    /// These are commands, to be applied by [`Loading::replay`].
    Commands(Vec<u8>),
    /// There is no file.
    Missing,
    /// Loading is complete. Holds the numbers of keys loaded and skipped as expired.
    Complete((u64, u64)),
    /// A file is damaged, or cannot be read.
    Failed(LoadFailure),
    /// An AOF file is missing or unreadable.
    Absent(String),
}

impl Loading {
    /// Begins to load these files, of which there is at least one.
    pub(super) fn new(
        source: LoadSource,
        file: FileId,
        mut parts: VecDeque<String>,
        (settings, recent): (Settings, RecentStream),
        options: LoadOptions,
        since: Instant,
        out: &mut Out,
    ) -> Self {
        let path = parts.pop_front().unwrap_or_default();
        let op = FileOp::Open { file, path: path.clone(), mode: OpenMode::Read };
        let format = match source {
            LoadSource::Aof { .. } => Format::Unknown,
            _ => Format::Snapshot(Box::new(RdbParser::new(settings.clone(), false))),
        };
        Loading {
            source,
            file,
            tickets: VecDeque::from([(FileOwner::Loading.submit(op, out), 0)]),
            pace: (1, CHUNK),
            part: CurrentFile { path, format, before: 0, read: false },
            parts,
            settings,
            expired_before: options.expired_before,
            loader: Loader::new(options),
            origin: SavedReplInfo::default(),
            recent,
            torn: None,
            gaps: GapCheck::default(),
            expired_keys: Vec::new(),
            since,
            throttled: false,
            sizes: Sizes::default(),
        }
    }

    /// What is loaded.
    pub(crate) fn source(&self) -> LoadSource {
        self.source
    }

    /// Returns the path of the current file.
    pub(crate) fn path(&self) -> &str {
        &self.part.path
    }

    /// Returns the replication ID and offset of the data read so far.
    pub(crate) fn origin(&self) -> SavedReplInfo {
        if self.gap().is_some() { SavedReplInfo::default() } else { self.origin }
    }

    pub(crate) fn take_recent_stream(&mut self) -> RecentStream {
        std::mem::take(&mut self.recent)
    }

    /// Where data is missing from the middle of the AOF or has changed, if anywhere.
    pub(crate) fn gap(&self) -> Option<&str> {
        self.gaps.gap()
    }

    /// The length of the commands in the AOF files before the last incremental one.
    pub(super) fn earlier_size(&self) -> u64 {
        self.gaps.earlier_len()
    }

    /// Takes the AOF file that was found truncated, if any.
    pub(crate) fn take_truncated(&mut self) -> Option<TruncatedFile> {
        self.torn.take()
    }

    /// Returns the byte counts.
    pub(crate) fn sizes(&self) -> Sizes {
        self.sizes
    }

    /// Takes the keys skipped as expired since the last call.
    pub(crate) fn take_expired_keys(&mut self) -> Vec<(u32, Vec<u8>)> {
        std::mem::take(&mut self.expired_keys)
    }

    /// Returns when a throttled load resumes, under the current `key-load-delay`.
    pub(super) fn deadline(&self, rdb: &Rdb) -> Option<Instant> {
        self.throttled.then(|| rdb.load_until(self.since, &self.loader))
    }

    /// Ends any throttling pause and submits more reads.
    pub(super) fn read_more(&mut self, out: &mut Out) {
        self.throttled = false;
        let waiting = match &self.part.format {
            Format::Snapshot(parsing) => parsing.waiting(),
            _ => 0,
        };
        let (ahead, len) = self.pace;
        while self.tickets.len() + waiting < ahead {
            self.tickets.push_back((
                FileOwner::Loading.submit(FileOp::Read { file: self.file, len }, out),
                len,
            ));
        }
    }

    /// The bytes that a completed file operation has read, if the next step loads them.
    pub(crate) fn chunk<'a>(
        &'a self,
        ticket: Ticket,
        result: &'a Result<FileOutput, FileError>,
    ) -> Option<LoadedChunk<'a>> {
        let Ok(FileOutput::Bytes(bytes)) = result else { return None };
        let is_next = self.tickets.front().is_some_and(|(first, _)| *first == ticket);
        let offset = self.sizes.read - self.part.before;
        is_next.then_some(LoadedChunk { path: &self.part.path, offset, bytes })
    }

    /// Handles a completed file operation.
    pub(crate) fn step(
        &mut self,
        ticket: Ticket,
        result: &Result<FileOutput, FileError>,
        rdb: &Rdb,
        out: &mut Out,
    ) -> LoadStep {
        // Ignore leftover reads past the end of a previous file.
        let Some((_, len)) = self.tickets.pop_front_if(|(first, _)| *first == ticket) else {
            return LoadStep::Foreign;
        };
        // A throttled load reads in small steps.
        self.pace =
            if rdb.key_load_delay == 0 { (READ_AHEAD, CHUNK) } else { (1, THROTTLED_CHUNK) };
        match result {
            Ok(FileOutput::Opened { len }) => {
                if self.sizes.total == 0 {
                    self.sizes.first = *len;
                }
                self.sizes.total += *len;
                self.loader.expect(*len);
            }
            Ok(FileOutput::Bytes(bytes)) => return self.feed(bytes, bytes.len() < len, out),
            Ok(FileOutput::Done | FileOutput::Names(_) | FileOutput::Metadata { .. }) => {}
            Err(error)
                if error.kind == FileErrorKind::NotFound && self.source == LoadSource::Dump =>
            {
                return LoadStep::Missing;
            }
            Err(error)
                if self.source == LoadSource::Dump || self.source == LoadSource::FullSync =>
            {
                return LoadStep::Failed(LoadFailure::of_snapshot(error.to_string()));
            }
            Err(error) => {
                let path = &self.part.path;
                return LoadStep::Absent(format!("Cannot open {path} for reading: {error}"));
            }
        }
        self.read_more(out);
        LoadStep::Pending
    }

    fn feed(&mut self, bytes: &[u8], last: bool, out: &mut Out) -> LoadStep {
        if matches!(self.part.format, Format::Unknown) {
            let leads = matches!(self.source, LoadSource::Aof { .. });
            self.part.format = if is_snapshot(bytes) {
                self.gaps.add_snapshot();
                Format::Snapshot(Box::new(RdbParser::new(self.settings.clone(), leads)))
            } else {
                self.recent.seek(self.origin);
                Format::Commands(Box::default())
            };
        }
        self.sizes.read += bytes.len() as u64;
        let Format::Snapshot(parsing) = &mut self.part.format else {
            self.part.read = last;
            return LoadStep::Commands(bytes.to_vec());
        };
        self.sizes.snapshots += bytes.len() as u64;
        parsing.add(Chunk { bytes: bytes.to_vec(), last }, out);
        if !last {
            self.read_more(out);
        }
        LoadStep::Pending
    }

    /// Handles a finished background job. Returns the result if it does not belong to the load.
    pub(crate) fn job_done(&mut self, ticket: Ticket, result: AnyMessage) -> Option<AnyMessage> {
        match &mut self.part.format {
            Format::Snapshot(parsing) => parsing.done(ticket, result),
            _ => Some(result),
        }
    }

    /// Whether there is something for [`Loading::insert_parsed`].
    pub(crate) fn is_ready(&self) -> bool {
        matches!(&self.part.format, Format::Snapshot(parsing) if parsing.is_ready())
    }

    /// Inserts parsed RDB items into the keyspace, at the end of an event-loop iteration.
    pub(crate) fn insert_parsed(
        &mut self,
        keyspace: &mut Keyspace,
        rdb: &Rdb,
        now: Instant,
        out: &mut Out,
    ) -> LoadStep {
        let Format::Snapshot(parsing) = &mut self.part.format else { return LoadStep::Pending };
        let Some(Parsed { items, rest, last, error: flaw, miscounted_streams }) = parsing.take()
        else {
            return LoadStep::Pending;
        };
        if miscounted_streams > 0 {
            let (path, text) =
                (&self.part.path, "have a wrong stored length, which was recomputed");
            out.log(Level::Warning, format_args!("{miscounted_streams} streams in {path} {text}"));
        }
        for item in items.iter() {
            match item {
                Read::Key(key) if key.expires.zip(self.expired_before).is_some_and(is_past) => {
                    self.expired_keys.push((key.db, key.key.to_vec()));
                }
                Read::Key(_) => {}
                Read::Item(item) => {
                    warn_of(item, &self.part.path, out);
                    self.origin.note(item);
                    self.recent.note(item, self.origin);
                    // In a lossless shard, only an elected primary may delete keys.
                    if self.origin.term.is_some() {
                        self.expired_before = None;
                        self.loader.keep_expired();
                    }
                }
            }
        }
        if let Err(error) = self.loader.load_all(&items, keyspace) {
            return self.failed(error.into());
        }
        if let Some(error) = flaw {
            return self.failed(error.into());
        }
        if let Some(rest) = rest {
            return self.switch_to_commands(rest, last);
        }
        self.throttled = !last && rdb.load_until(self.since, &self.loader) > now;
        self.advance(last, now, out)
    }

    /// Reports an RDB error, adding the path if it is one of several AOF files.
    fn failed(&self, mut fault: LoadFailure) -> LoadStep {
        if let LoadSource::Aof { .. } = self.source {
            fault.why = format!("Cannot load the snapshot in {}: {}", self.part.path, fault.why);
        }
        LoadStep::Failed(fault)
    }

    /// Switches from an RDB preamble to the commands after it, in a pre-7.0 AOF.
    fn switch_to_commands(&mut self, bytes: Vec<u8>, last: bool) -> LoadStep {
        let at = self.sizes.read - self.part.before - bytes.len() as u64;
        self.part.format = Format::Commands(Box::new(AofReplay::from(at)));
        self.part.read = last;
        LoadStep::Commands(bytes)
    }

    /// Applies commands that have been read. Call [`Loading::replayed`] afterwards.
    pub(crate) fn replay(&mut self, bytes: &[u8], to: &mut dyn CommandSink) {
        if let Format::Commands(replay) = &mut self.part.format
            && self.torn.is_none()
        {
            let is_recent = self.recent.needs(self.sizes.total.saturating_sub(self.sizes.read));
            if !is_recent {
                self.recent.clear();
            }
            replay.take(bytes, to, is_recent.then_some(&mut self.recent));
            self.part.read |= replay.is_corrupt();
        }
    }

    /// Fails the load because a command was rejected.
    pub(crate) fn refuse(&self, refused: RejectedCommand) -> LoadStep {
        let at = match &self.part.format {
            Format::Commands(replay) => replay.valid_len(),
            _ => 0,
        };
        LoadStep::Failed(LoadFailure::of_command(refused, &self.part.path, at))
    }

    /// Continues after the commands have been applied.
    pub(crate) fn replayed(&mut self, now: Instant, out: &mut Out) -> LoadStep {
        if let Some(TruncatedFile { path, valid_len: whole }) = &self.torn
            && self.sizes.read > self.part.before
        {
            let why = format!(
                "The truncated file is not the last file: {path} ends within the command at \
                 offset {whole}"
            );
            self.part.path.clone_from(path);
            return LoadStep::Failed(LoadFailure::of_commands(why, false));
        }
        if self.part.read
            && let Err(why) = self.end_commands()
        {
            return LoadStep::Failed(why);
        }
        self.advance(self.part.read, now, out)
    }

    fn end_commands(&mut self) -> Result<(), LoadFailure> {
        let Format::Commands(replay) = &self.part.format else { return Ok(()) };
        if let Some(origin) = replay.origin() {
            self.origin = origin.in_term(self.origin.term);
        }
        self.origin.restore = replay.annotations().restore;
        let len = self.sizes.read - self.part.before;
        self.gaps.add_commands(&self.part.path, len, replay);
        let lenient = matches!(self.source, LoadSource::Aof { lenient: true });
        let (path, last) = (&self.part.path, self.parts.is_empty());
        let why = match replay.end() {
            FileEnd::Complete => return Ok(()),
            FileEnd::Truncated(_) if replay.ends_in_annotation() && !last => return Ok(()),
            FileEnd::Truncated(whole) if lenient || replay.ends_in_annotation() => {
                self.torn = Some(TruncatedFile { path: path.clone(), valid_len: whole });
                return Ok(());
            }
            FileEnd::Truncated(whole) => format!(
                "Unexpected end of file reading the append only file {path}: the command at \
                 offset {whole} is incomplete{}",
                if last { ". With 'aof-load-truncated yes' it is discarded" } else { "" }
            ),
            FileEnd::Damaged(at) => format!(
                "Bad file format reading the append only file {path}: the data at offset {at} \
                 is not a valid command"
            ),
        };
        Err(LoadFailure::of_commands(why, last))
    }

    /// Continues reading unless throttled: this file or, after its `last` bytes, the next one.
    fn advance(&mut self, last: bool, now: Instant, out: &mut Out) -> LoadStep {
        if !last {
            if !self.throttled {
                self.read_more(out);
            }
            return LoadStep::Pending;
        }
        self.close(out);
        if let Some(path) = self.parts.pop_front() {
            let (before, format) = (self.sizes.read, Format::Unknown);
            self.part = CurrentFile { path: path.clone(), format, before, read: false };
            let op = FileOp::Open { file: self.file, path, mode: OpenMode::Read };
            self.tickets = VecDeque::from([(FileOwner::Loading.submit(op, out), 0)]);
            return LoadStep::Pending;
        }
        let (loaded, expired) = (self.loader.keys_loaded(), self.loader.keys_expired());
        let done = format!("Done loading RDB, keys loaded: {loaded}, keys expired: {expired}");
        match self.loader.keys_empty() {
            // Keys created by AOF commands are not counted.
            _ if self.sizes.snapshots == 0 => {}
            0 => out.log(Level::Notice, format_args!("{done}.")),
            empty => out.log(Level::Warning, format_args!("{done}, empty keys skipped: {empty}.")),
        }
        let seconds = now.since(self.since).0 as f64 / 1e9;
        let log = matches!(self.source, LoadSource::Aof { .. });
        let from = if log { "append only file" } else { "disk" };
        out.log(Level::Notice, format_args!("DB loaded from {from}: {seconds:.3} seconds"));
        LoadStep::Complete((loaded, expired))
    }

    /// Closes the current file.
    pub(crate) fn close(&self, out: &mut Out) {
        FileOwner::Loading.submit(FileOp::Close { file: self.file }, out);
    }
}

fn is_past((expires, before): (u64, u64)) -> bool {
    expires < before
}

fn warn_of(item: &Item, path: &str, out: &mut Out) {
    let text = match item {
        Item::Header { version } if is_future_version(*version) => format!(
            "has RDB version {version}, which is newer than this release. Loading fails if it has \
             an unknown type"
        ),
        Item::ModuleAux { module } => format!(
            "has auxiliary data of the module type {module}, such as search index definitions. \
             It is not loaded: create any indexes again with FT.CREATE"
        ),
        _ => return,
    };
    out.log(Level::Warning, format_args!("{path} {text}"));
}
