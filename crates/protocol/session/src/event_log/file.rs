//! The file of the event history.
//!
//! Events are appended without an fsync, which would delay the operations that a failover waits
//! for on the same thread, such as saving a vote. When the file has grown or is damaged, it is
//! replaced atomically, some seconds after the event that showed the need.

use super::{CAPACITY, Entry, Submit};
use machine::{
    FileError, FileErrorKind, FileId, FileOp, FileOutput, Instant, Level, OpenMode, Out, Span,
    Ticket,
};

/// A file with more lines is replaced by the current history.
const COMPACT_LINES: usize = 2 * CAPACITY;
/// A file with this many lines is not appended to, and only this many are read.
const MAX_LINES: usize = 8 * CAPACITY;
/// The most bytes that are read.
const MAX_BYTES: usize = 4 << 20;
/// The delay before the file is replaced, and between attempts.
const REPLACE_DELAY: Span = Span::secs(10);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Operation {
    OpenToRead,
    Read,
    /// `expects_lines`: an empty file shows that it was deleted or rotated, or that `dir` changed.
    OpenToAppend {
        expects_lines: bool,
    },
    Append,
    Replace,
}

/// The state of the file, and the operations on it that are in progress.
#[derive(Debug)]
pub(super) struct HistoryFile {
    path: String,
    /// The path to remove once the file exists under its new one.
    old_path: Option<String>,
    id: FileId,
    submit: Submit,
    pending: Vec<(Ticket, Operation)>,
    is_loaded: bool,
    /// The number of lines; `None` if the file may end in a partial line and must be replaced.
    lines: Option<usize>,
    replace_at: Option<Instant>,
    /// A failure has been logged, and no write has succeeded since.
    is_failing: bool,
}

impl HistoryFile {
    /// Starts to read the file.
    pub(super) fn open(path: String, id: FileId, submit: Submit, out: &mut Out) -> Self {
        let open = FileOp::Open { file: id, path: path.clone(), mode: OpenMode::Read };
        let pending = vec![(submit(open, out), Operation::OpenToRead)];
        HistoryFile {
            path,
            old_path: None,
            id,
            submit,
            pending,
            is_loaded: false,
            lines: Some(0),
            replace_at: None,
            is_failing: false,
        }
    }

    pub(super) fn is_loaded(&self) -> bool {
        self.is_loaded
    }

    pub(super) fn set_path(&mut self, path: String) {
        if path != self.path {
            let old = std::mem::replace(&mut self.path, path);
            self.old_path = self.old_path.take().or(Some(old)).filter(|old| *old != self.path);
            (self.lines, self.replace_at) = (None, Some(Instant::default()));
        }
    }

    /// Appends the `new` entries, or replaces the file with `all` of them if that is due.
    pub(super) fn save(&mut self, all: &[Entry], new: &[Entry], now: Instant, out: &mut Out) {
        let is_replacing =
            self.pending.iter().any(|(_, operation)| *operation == Operation::Replace);
        if self.replace_at.take_if(|at| *at <= now && !is_replacing).is_some() {
            self.lines = Some(all.len());
            let replace = FileOp::Replace { path: self.path.clone(), data: encode(all) };
            return self.request(replace, Operation::Replace, out);
        }
        let Some(lines) = self.lines.filter(|lines| *lines < MAX_LINES && !new.is_empty()) else {
            return;
        };
        let (file, data) = (self.id, encode(new));
        let open = FileOp::Open { file, path: self.path.clone(), mode: OpenMode::Append };
        self.request(open, Operation::OpenToAppend { expects_lines: lines > 0 }, out);
        let append = FileOp::Append { file, range: 0..data.len(), data: data.into() };
        self.request(append, Operation::Append, out);
        (self.submit)(FileOp::Close { file }, out);
        self.lines = Some(lines + new.len());
        if lines + new.len() > COMPACT_LINES {
            self.replace_later(now);
        }
    }

    fn request(&mut self, op: FileOp, operation: Operation, out: &mut Out) {
        self.pending.push(((self.submit)(op, out), operation));
    }

    fn replace_later(&mut self, now: Instant) {
        self.replace_at.get_or_insert(now + REPLACE_DELAY);
    }

    /// Handles a completed operation. Returns the file's entries when they have been read.
    pub(super) fn step(
        &mut self,
        ticket: Ticket,
        result: &Result<FileOutput, FileError>,
        now: Instant,
        out: &mut Out,
    ) -> Option<Vec<Entry>> {
        let at = self.pending.iter().position(|(own, _)| *own == ticket)?;
        match (self.pending.remove(at).1, result) {
            (Operation::OpenToRead, Ok(FileOutput::Opened { len })) => {
                let (file, len) = (self.id, MAX_BYTES.min(*len as usize));
                self.request(FileOp::Read { file, len }, Operation::Read, out);
                (self.submit)(FileOp::Close { file }, out);
            }
            (Operation::Read, Ok(FileOutput::Bytes(bytes))) => {
                return Some(self.load(bytes, now, out));
            }
            (Operation::OpenToRead | Operation::Read, Err(error)) => self.read_failed(error, out),
            (_, Err(error)) => self.write_failed(error, now, out),
            (
                Operation::OpenToAppend { expects_lines: true },
                Ok(FileOutput::Opened { len: 0 }),
            ) => {
                self.replace_later(now);
            }
            (Operation::Replace, Ok(_)) => {
                self.is_failing = false;
                if let Some(path) = self.old_path.take() {
                    (self.submit)(FileOp::Remove { path }, out);
                }
            }
            (_, Ok(_)) => {}
        }
        None
    }

    fn load(&mut self, bytes: &[u8], now: Instant, out: &mut Out) -> Vec<Entry> {
        let lines = bytes.split_inclusive(|byte| *byte == b'\n');
        let lines = lines.filter(|line| !line.trim_ascii().is_empty());
        // A line without its ending was cut off, perhaps within a number.
        let parse = |line: &[u8]| Entry::parse(line.strip_suffix(b"\n")?);
        let parsed: Vec<Option<Entry>> = lines.rev().take(MAX_LINES).map(parse).collect();
        let damaged = parsed.iter().filter(|entry| entry.is_none()).count();
        if damaged > 0 {
            let path = &self.path;
            let text =
                format_args!("Dropping the damaged lines of event history '{path}' ({damaged})");
            out.log(Level::Warning, text);
        }
        (self.is_loaded, self.lines) = (true, Some(parsed.len()));
        // Not later: in a restart loop that time would never come.
        if damaged > 0 || parsed.len() > COMPACT_LINES || bytes.len() >= MAX_BYTES {
            (self.lines, self.replace_at) = (None, Some(now));
        }
        parsed.into_iter().rev().flatten().collect()
    }

    fn read_failed(&mut self, error: &FileError, out: &mut Out) {
        self.is_loaded = true;
        if error.kind != FileErrorKind::NotFound {
            let path = &self.path;
            let text = format_args!(
                "Cannot read event history '{path}': {error}. EVENTLOG GET lacks earlier events."
            );
            out.log(Level::Warning, text);
        }
    }

    fn write_failed(&mut self, error: &FileError, now: Instant, out: &mut Out) {
        self.lines = None;
        self.replace_later(now);
        if !std::mem::replace(&mut self.is_failing, true) {
            let path = &self.path;
            let text = format_args!(
                "Cannot write event history '{path}': {error}. Retrying; until that succeeds, a \
                 restart loses the new events."
            );
            out.log(Level::Warning, text);
        }
    }
}

fn encode(entries: &[Entry]) -> Vec<u8> {
    let mut text = Vec::new();
    for entry in entries {
        entry.write(&mut text);
    }
    text
}
