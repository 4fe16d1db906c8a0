//! The thread that works on files, one operation after the other. Logs have their own: see `logs`.
//!
//! Its messages are waited for, so it does not give way to the machine; instead it does in small
//! steps what would keep a processor busy for long.

use crate::allocator::counted;
use crate::courtesy::{rest, rest_shortly};
use crate::logs;
use crate::notes::{Note, Notifier};
use crate::offload::AbortOnPanic;
use crate::sys::{have_own_files, start_writing};
use machine::{FileError, FileErrorKind, FileId, FileOp, FileOutput, OpenMode, Ticket};
use rustix::fs::{Advice, FlockOperation, fadvise, flock};
use rustix::io::Errno;
use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::num::NonZeroU64;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread;

/// After so many bytes the thread rests.
const STRETCH: usize = 128 << 10;
/// For so many microseconds, about as long as it takes to write them: the thread takes a processor
/// from others when it wakes, and they shall have half of it.
const REST: u64 = 100;
/// The disk begins with what was written when it is so much; otherwise the next `Sync` would have
/// to prepare all of it.
const BATCH: usize = 1 << 20;

/// The driver's end.
pub(crate) struct Files {
    /// To the thread for all files, and to the one for logs.
    senders: Option<[Sender<(Ticket, FileOp)>; 2]>,
    /// The logs that are open.
    logs: BTreeSet<FileId>,
    /// Hangs up when the threads have done everything.
    done: Receiver<()>,
}

impl Files {
    /// Starts the thread; paths are relative to `folder`.
    pub(crate) fn new(folder: PathBuf, notifier: Notifier) -> io::Result<Self> {
        let (sender, receiver) = channel::<(Ticket, FileOp)>();
        let (for_logs, of_logs) = channel::<(Ticket, FileOp)>();
        let (working, done) = channel();
        let (beginning, begun) = channel::<()>();
        thread::Builder::new().name("files".into()).spawn(move || {
            let _guard = AbortOnPanic;
            // The system does not end a thread that waits for a disk. With files of its own it
            // holds no socket meanwhile, and the peers of a killed process hear of that at once.
            have_own_files();
            drop(beginning);
            rest_shortly();
            counted(move || {
                let work = logs::Work { open: logs::Open::default(), notifier, _working: working };
                let notifier = work.notifier.clone();
                let mut worker = Worker {
                    folder,
                    open: BTreeMap::new(),
                    logs: Some(of_logs),
                    work,
                    unrested: 0,
                    unbegun: 0,
                };
                for (ticket, op) in receiver {
                    let result = worker.perform(op).map_err(describe);
                    notifier.send(Note::FileDone(ticket, result));
                }
            });
        })?;
        // Nothing is ever sent: it ends when the thread has its files. What is opened later, such
        // as a socket, is not among them.
        let _ = begun.recv();
        Ok(Files { senders: Some([sender, for_logs]), logs: BTreeSet::new(), done })
    }

    /// Asks for an operation; its end is reported by a note.
    pub(crate) fn ask(&mut self, ticket: Ticket, op: FileOp) {
        let of_log = match &op {
            FileOp::Open { file, mode: OpenMode::Log, .. } => {
                self.logs.insert(*file);
                false
            }
            FileOp::Close { file } => self.logs.remove(file),
            FileOp::Append { file, .. } | FileOp::Sync { file } | FileOp::Truncate { file, .. } => {
                self.logs.contains(file)
            }
            _ => false,
        };
        let senders = self.senders.as_ref().expect("nothing is asked for after the end");
        let sent = senders[usize::from(of_log)].send((ticket, op));
        sent.expect("the thread lives as long as this end");
    }

    /// Waits until everything asked for is done.
    pub(crate) fn finish(&mut self) {
        self.senders = None;
        // Nothing is ever sent: it ends with an error, once the other end is gone. A panic over
        // there has aborted the process.
        let _ = self.done.recv();
    }
}

struct Worker {
    folder: PathBuf,
    open: BTreeMap<FileId, File>,
    /// What is asked of logs, until there is a first one and a thread for it.
    logs: Option<Receiver<(Ticket, FileOp)>>,
    work: logs::Work,
    /// Bytes written since the last rest.
    unrested: usize,
    /// Bytes written since the disk last began.
    unbegun: usize,
}

impl Worker {
    fn perform(&mut self, op: FileOp) -> io::Result<FileOutput> {
        match op {
            FileOp::Open { file, path, mode } => return self.open(file, &path, mode),
            FileOp::Append { file, data, range } => self.append(file, &data[range])?,
            FileOp::Sync { file } => self.file(file)?.sync_data()?,
            FileOp::Truncate { file, len } => {
                let file = self.file(file)?;
                file.set_len(len)?;
                file.seek(SeekFrom::End(0))?;
            }
            FileOp::Read { file, len } => {
                let mut bytes = Vec::new();
                self.file(file)?.take(len as u64).read_to_end(&mut bytes)?;
                return Ok(FileOutput::Bytes(bytes));
            }
            FileOp::Close { file } => {
                self.open.remove(&file).ok_or(Errno::BADF)?;
            }
            FileOp::Lock { file, path } => self.lock(file, &path)?,
            FileOp::Replace { path, data } => replace(&self.folder.join(path), &data)?,
            FileOp::Overwrite { path, data } => overwrite(&self.folder.join(path), &data)?,
            FileOp::Rename { from, to } => {
                let to = self.folder.join(to);
                forget(&to);
                fs::rename(self.folder.join(from), &to)?;
                sync_folder_of(&to)?;
            }
            FileOp::Remove { path } => fs::remove_file(self.folder.join(path))?,
            FileOp::Stat { path } => {
                let metadata = fs::metadata(self.folder.join(path))?;
                let modified = metadata.modified()?.duration_since(std::time::UNIX_EPOCH);
                let modified_ns = modified.map_or(0, |since| since.as_nanos() as u64);
                return Ok(FileOutput::Metadata { len: metadata.len(), modified_ns });
            }
            FileOp::MakeFolder { path } => {
                let path = self.folder.join(path);
                if !path.is_dir() {
                    fs::create_dir(&path)?;
                    sync_folder_of(&path)?;
                }
            }
            FileOp::EnterFolder { path } => std::env::set_current_dir(self.folder.join(path))?,
            FileOp::Copy { from, to } => self.duplicate(&from, &to, false)?,
            FileOp::Link { from, to } => self.duplicate(&from, &to, true)?,
        }
        Ok(FileOutput::Done)
    }

    /// Copies a file, or gives it a second name if `may_link` and that is possible.
    fn duplicate(&self, from: &str, to: &str, may_link: bool) -> io::Result<()> {
        let (from, to) = (self.folder.join(from), self.folder.join(to));
        // What stands there is of an attempt that came to nothing.
        let _ = fs::remove_file(&to);
        if !may_link || fs::hard_link(&from, &to).is_err() {
            fs::copy(&from, &to)?;
        }
        File::open(&to)?.sync_all()?;
        sync_folder_of(&to)
    }

    fn file(&mut self, id: FileId) -> io::Result<&mut File> {
        self.open.get_mut(&id).ok_or_else(|| Errno::BADF.into())
    }

    fn append(&mut self, file: FileId, data: &[u8]) -> io::Result<()> {
        for piece in data.chunks(STRETCH) {
            self.file(file)?.write_all(piece)?;
            self.unrested += piece.len();
            if self.unrested >= STRETCH {
                self.unrested = 0;
                rest(REST);
            }
        }
        self.unbegun += data.len();
        if self.unbegun >= BATCH {
            self.unbegun = 0;
            start_writing(self.file(file)?);
        }
        Ok(())
    }

    fn open(&mut self, id: FileId, path: &str, mode: OpenMode) -> io::Result<FileOutput> {
        let mut options = OpenOptions::new();
        match mode {
            OpenMode::Read => options.read(true),
            OpenMode::Append | OpenMode::Log => options.read(true).append(true).create(true),
            OpenMode::Create => options.write(true).create(true).truncate(true),
        };
        let file = options.open(self.folder.join(path))?;
        let len = file.metadata()?.len();
        if mode == OpenMode::Log {
            if let Some(asked) = self.logs.take() {
                logs::start(asked, self.work.clone())?;
            }
            self.work.put(id, Arc::new(file));
        } else {
            self.open.insert(id, file);
        }
        Ok(FileOutput::Opened { len })
    }

    fn lock(&mut self, id: FileId, path: &str) -> io::Result<()> {
        let path = self.folder.join(path);
        let file = OpenOptions::new().append(true).create(true).open(path)?;
        flock(&file, FlockOperation::NonBlockingLockExclusive)?;
        self.open.insert(id, file);
        Ok(())
    }
}

/// Drops from memory, in steps, what the system keeps there of a file that is about to be replaced:
/// it would do so at one go. Whoever still reads the file gets it from the disk.
fn forget(path: &Path) {
    /// Takes about as long as writing [`STRETCH`] bytes.
    const STEP: u64 = 2 << 20;
    // To open what is no file may take for ever.
    let Ok(true) = fs::metadata(path).map(|metadata| metadata.is_file()) else { return };
    let Ok(file) = File::open(path) else { return };
    let len = file.metadata().map_or(0, |metadata| metadata.len());
    for at in (0..len).step_by(STEP as usize) {
        let _ = fadvise(&file, at, NonZeroU64::new(STEP), Advice::DontNeed);
        rest(REST);
    }
}

/// Writes over a file; if that fails, what was there is written back, for which there is room.
fn overwrite(path: &Path, data: &[u8]) -> io::Result<()> {
    let old = fs::read(path)?;
    let write = |data: &[u8]| {
        let mut file = OpenOptions::new().write(true).open(path)?;
        file.write_all(data)?;
        file.set_len(data.len() as u64)?;
        file.sync_all()
    };
    write(data).inspect_err(|_| drop(write(&old)))
}

/// Replaces a file as a whole: at any moment a crash leaves the old or the new content. Where a
/// link leads to it, the link stays; whoever could not read the old one cannot read the new one.
fn replace(path: &Path, data: &[u8]) -> io::Result<()> {
    let target = fs::canonicalize(path);
    let path = target.as_deref().unwrap_or(path);
    let allowed = fs::metadata(path).map(|metadata| metadata.permissions());
    let mut name: OsString = path.as_os_str().into();
    name.push(format!(".{}.tmp", std::process::id()));
    let temporary = PathBuf::from(name);
    let written = (|| {
        let mut file = File::create(&temporary)?;
        if let Ok(allowed) = allowed {
            file.set_permissions(allowed)?;
        }
        file.write_all(data)?;
        file.sync_all()?;
        fs::rename(&temporary, path)
    })();
    if written.is_err() {
        // What went wrong matters more than what is left of it.
        let _ = fs::remove_file(&temporary);
    }
    written.and_then(|()| sync_folder_of(path))
}

fn sync_folder_of(path: &Path) -> io::Result<()> {
    let folder = match path.parent() {
        Some(folder) if !folder.as_os_str().is_empty() => folder,
        _ => Path::new("."),
    };
    match File::open(folder)?.sync_all() {
        // Some network and FUSE file systems have no such thing for folders.
        Err(error) if matches!(Errno::from_io_error(&error), Some(Errno::INVAL | Errno::BADF)) => {
            Ok(())
        }
        synced => synced,
    }
}

pub(crate) fn describe(error: io::Error) -> FileError {
    use io::ErrorKind;
    let kind = match error.kind() {
        ErrorKind::NotFound => FileErrorKind::NotFound,
        ErrorKind::PermissionDenied | ErrorKind::ReadOnlyFilesystem => FileErrorKind::Denied,
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded => FileErrorKind::Full,
        ErrorKind::WouldBlock => FileErrorKind::Locked,
        _ => FileErrorKind::Other,
    };
    // The library appends the error number; Redis logs the system's words alone.
    let mut text = error.to_string();
    if let Some(end) = text.find(" (os error") {
        text.truncate(end);
    }
    FileError { kind, text }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[cfg(target_os = "linux")]
    fn a_folder_that_cannot_be_synced_is_no_reason_to_fail() {
        // The system refuses it with "Invalid argument", as some file systems do.
        assert!(File::open("/proc").expect("a folder").sync_all().is_err());
        assert!(sync_folder_of(Path::new("/proc/version")).is_ok());
        assert!(sync_folder_of(Path::new("/no such folder/file")).is_err());
    }
}
