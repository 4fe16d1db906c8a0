//! A small text file that is read once and then replaced durably whenever its content changes.

use crate::entries::with_checksum;
use machine::{
    FileError, FileErrorKind, FileId, FileOp, FileOutput, Instant, Level, OpenMode, Out, Span,
    Ticket,
};

/// Requests a file operation, such that its completion is routed back to the requester.
pub type Submit = fn(FileOp, &mut Out) -> Ticket;

/// The largest file that is read.
const MAX_LEN: u64 = 64 << 20;
/// The pause after a failed write.
const RETRY: Span = Span::millis(500);

/// The file and its pending operation.
#[derive(Debug)]
pub struct TextFile {
    path: String,
    submit: Submit,
    pending: Option<(Ticket, Operation)>,
    /// The revision of the content on disk.
    saved: u64,
    /// Why the last write failed, and when to try again.
    failure: Option<(String, Instant)>,
}

#[derive(Clone, Copy, Debug)]
enum Operation {
    Open(FileId),
    Read(FileId),
    Write(u64),
    Rename,
}

/// The result of reading: the content, `None` if there is no file, or why it cannot be read.
pub type Content = Result<Option<Vec<u8>>, String>;

impl TextFile {
    /// A file that the caller has read already.
    pub fn new(path: String, submit: Submit) -> Self {
        TextFile { path, submit, pending: None, saved: 0, failure: None }
    }

    /// Starts reading the file.
    pub(crate) fn open(path: String, file: FileId, submit: Submit, out: &mut Out) -> Self {
        let ticket = submit(FileOp::Open { file, path: path.clone(), mode: OpenMode::Read }, out);
        TextFile { pending: Some((ticket, Operation::Open(file))), ..TextFile::new(path, submit) }
    }

    /// The path of the file.
    pub fn path(&self) -> &str {
        &self.path
    }

    /// The revision of the content on disk.
    pub fn saved(&self) -> u64 {
        self.saved
    }

    /// Whether an operation is pending.
    pub fn is_busy(&self) -> bool {
        self.pending.is_some()
    }

    /// Why the last write failed.
    pub(crate) fn error(&self) -> Option<&str> {
        self.failure.as_ref().map(|(why, _)| why.as_str())
    }

    /// Ends the pause after a failed write.
    pub(crate) fn end_pause(&mut self) {
        if let Some((_, retry)) = &mut self.failure {
            *retry = Instant(0);
        }
    }

    /// Writes `content` unless this revision is on disk, or the file is busy.
    pub fn save(&mut self, revision: u64, content: &dyn ToString, now: Instant, out: &mut Out) {
        let is_paused = self.failure.as_ref().is_some_and(|(_, retry)| now < *retry);
        if revision > self.saved && self.pending.is_none() && !is_paused {
            let data = with_checksum(&content.to_string()).into();
            let op = FileOp::Replace { path: self.path.clone(), data };
            self.pending = Some(((self.submit)(op, out), Operation::Write(revision)));
        }
    }

    /// Renames the file that has been read. Reading then ends again, as if there were no file.
    pub(crate) fn rename(&mut self, to: String, out: &mut Out) {
        let ticket = (self.submit)(FileOp::Rename { from: self.path.clone(), to }, out);
        self.pending = Some((ticket, Operation::Rename));
    }

    /// Handles a completed file operation. Returns the content when reading ends.
    pub fn done(
        &mut self,
        ticket: Ticket,
        result: &Result<FileOutput, FileError>,
        now: Instant,
        out: &mut Out,
    ) -> Option<Content> {
        let (_, operation) = self.pending.take_if(|(pending, _)| *pending == ticket)?;
        match (operation, result) {
            (Operation::Open(file), Ok(FileOutput::Opened { len })) if *len <= MAX_LEN => {
                let ticket = (self.submit)(FileOp::Read { file, len: *len as usize + 1 }, out);
                self.pending = Some((ticket, Operation::Read(file)));
            }
            (Operation::Open(_), Err(error)) if error.kind == FileErrorKind::NotFound => {
                return Some(Ok(None));
            }
            (Operation::Rename, Ok(_)) => return Some(Ok(None)),
            (Operation::Open(_) | Operation::Rename, Err(error)) => {
                return Some(Err(error.to_string()));
            }
            (Operation::Open(file) | Operation::Read(file), _) => {
                (self.submit)(FileOp::Close { file }, out);
                return Some(match result {
                    Ok(FileOutput::Bytes(bytes)) => Ok(Some(bytes.clone())),
                    Ok(_) => Err("it is too large".into()),
                    Err(error) => Err(error.to_string()),
                });
            }
            (Operation::Write(revision), Ok(_)) => (self.saved, self.failure) = (revision, None),
            (Operation::Write(_), Err(error)) => {
                if self.failure.replace((error.to_string(), now + RETRY)).is_none() {
                    let path = &self.path;
                    let next = "The server depends on this file; check the disk. Retrying";
                    out.log(Level::Warning, format_args!("Cannot write '{path}': {error}. {next}"));
                }
            }
        }
        None
    }
}
