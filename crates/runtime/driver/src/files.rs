//! The file I/O thread, which performs operations sequentially. The AOF has its own: `aof_writer`.
//!
//! The state machine waits for its results, so it keeps normal priority and splits CPU-heavy work
//! into small steps instead.

use crate::affinity::{self, Group};
use crate::allocator::counted;
use crate::aof_writer;
use crate::file_removal;
use crate::notifications::{Notification, Notifier};
use crate::offload::AbortOnPanic;
use crate::scheduling::{reduce_timer_slack, sleep_micros};
use crate::sys::{start_writeback, unshare_fd_table};
use machine::{FileError, FileErrorKind, FileId, FileOp, FileOutput, LogWait, OpenMode, Ticket};
use rustix::fs::{Advice, FlockOperation, fadvise, flock};
use rustix::io::Errno;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, DirBuilder, File, OpenOptions, Permissions};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::num::NonZeroU64;
use std::os::unix::fs::MetadataExt;
use std::os::unix::fs::{DirBuilderExt, FileExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread;
use tempfile::TempPath;

/// The thread sleeps after writing this many bytes.
const STRETCH: usize = 128 << 10;
/// Sleep time in microseconds, about the time to write them: the thread preempts others when it
/// wakes, and this leaves them half the CPU.
const REST: u64 = 100;
/// Writeback starts after this many bytes, so that the next `Sync` does not have to do it all.
const BATCH: usize = 1 << 20;
/// No password protects the data in the files, so other users get no access. The umask decides
/// about the group.
const FILE_MODE: u32 = 0o660;
const DIRECTORY_MODE: u32 = 0o770;

/// The driver's handle to the file threads.
pub(crate) struct Files {
    /// Channels to the general file thread and to the AOF thread.
    senders: Option<(Sender<(Ticket, FileOp)>, aof_writer::Queue)>,
    /// The files opened with `OpenMode::Log`.
    logs: BTreeSet<FileId>,
    /// Disconnects when the threads have finished.
    done: Receiver<()>,
}

impl Files {
    /// Starts the thread; paths are relative to `dir`.
    pub(crate) fn new(dir: Option<PathBuf>, notifier: Notifier) -> io::Result<Self> {
        let Some(dir) = dir else {
            return Ok(Files { senders: None, logs: BTreeSet::new(), done: channel().1 });
        };
        let (sender, receiver) = channel::<(Ticket, FileOp)>();
        let (for_logs, of_logs) = aof_writer::queue();
        let (working, done) = channel();
        let (beginning, begun) = channel::<()>();
        thread::Builder::new().name("files".into()).spawn(move || {
            let _guard = AbortOnPanic;
            affinity::join(Group::Background);
            // A thread blocked on disk cannot be killed. With its own descriptor table it holds no
            // sockets, so peers notice a killed process at once.
            unshare_fd_table();
            drop(beginning);
            reduce_timer_slack();
            counted(move || {
                let work = aof_writer::Work {
                    open: aof_writer::Open::default(),
                    notifier,
                    _working: working,
                };
                let notifier = work.notifier.clone();
                let mut worker = Worker {
                    dir,
                    open: BTreeMap::new(),
                    logs: Some(of_logs),
                    work,
                    unrested: 0,
                    unbegun: 0,
                };
                for (ticket, op) in receiver {
                    let result = worker.perform(op).map_err(describe);
                    notifier.send(Notification::FileDone(ticket, result));
                }
            });
        })?;
        // Nothing is sent: this returns once the thread has its own descriptor table, which then
        // excludes sockets opened later.
        let _ = begun.recv();
        Ok(Files { senders: Some((sender, for_logs)), logs: BTreeSet::new(), done })
    }

    /// Submits an operation; its completion arrives as a `Notification`.
    pub(crate) fn submit(&mut self, ticket: Ticket, op: FileOp) {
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
        let (sender, log) = self.senders.as_mut().expect("the file thread is running");
        if of_log {
            log.push(ticket, op);
        } else {
            sender.send((ticket, op)).expect("the thread lives as long as this end");
        }
    }

    /// Passes the operations that one call has submitted for the AOF to its thread, together.
    pub(crate) fn send_log_operations(&mut self, wait: LogWait) {
        if let Some((_, log)) = &mut self.senders {
            log.send(wait);
        }
    }

    /// Waits for all submitted operations.
    pub(crate) fn finish(&mut self) {
        self.senders = None;
        // Nothing is ever sent: it ends with an error, once the other end is gone. A panic over
        // there has aborted the process.
        let _ = self.done.recv();
    }
}

struct Worker {
    dir: PathBuf,
    open: BTreeMap<FileId, File>,
    /// Operations for the AOF thread, which starts when the first such file is opened.
    logs: Option<aof_writer::Requests>,
    work: aof_writer::Work,
    /// Bytes written since the last sleep.
    unrested: usize,
    /// Bytes written since writeback was last started.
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
            FileOp::Replace { path, data } => replace(&self.dir.join(path), &data, None)?,
            FileOp::ReplaceSecret { path, data } => {
                replace(&self.dir.join(path), &data, Some(0o600))?;
            }
            FileOp::Overwrite { path, data } => overwrite(&self.dir.join(path), &data)?,
            FileOp::WriteAt { path, offset, data } => self.write_at(&path, offset, &data)?,
            FileOp::Rename { from, to } => {
                let to = self.dir.join(to);
                evict_page_cache(&to);
                fs::rename(self.dir.join(from), &to)?;
                sync_parent_dir(&to)?;
            }
            FileOp::Remove { path } => file_removal::remove(&self.dir.join(path))?,
            FileOp::List { path } => {
                let mut names = Vec::new();
                for entry in fs::read_dir(self.dir.join(path))? {
                    names.push(entry?.file_name().to_string_lossy().into_owned());
                }
                names.sort();
                return Ok(FileOutput::Names(names));
            }
            FileOp::Stat { path } => {
                let metadata = fs::metadata(self.dir.join(path))?;
                let modified = metadata.modified()?.duration_since(std::time::UNIX_EPOCH);
                let modified_ns = modified.map_or(0, |since| since.as_nanos() as u64);
                // The roots of two file systems have the same inode number.
                let created = metadata
                    .created()
                    .ok()
                    .and_then(|time| time.duration_since(std::time::UNIX_EPOCH).ok());
                let identity = metadata.ino() ^ created.map_or(0, |since| since.as_nanos() as u64);
                return Ok(FileOutput::Metadata { len: metadata.len(), modified_ns, identity });
            }
            FileOp::CreateDir { path } => {
                let path = self.dir.join(path);
                if !path.is_dir() {
                    DirBuilder::new().mode(DIRECTORY_MODE).create(&path)?;
                    sync_parent_dir(&path)?;
                }
            }
            FileOp::ChangeDir { path } => std::env::set_current_dir(self.dir.join(path))?,
            FileOp::Copy { from, to } => self.duplicate(&from, &to, false)?,
            FileOp::Link { from, to } => self.duplicate(&from, &to, true)?,
        }
        Ok(FileOutput::Done)
    }

    /// Hard-links a file if `may_link` and linking works; otherwise copies it.
    fn duplicate(&self, from: &str, to: &str, may_link: bool) -> io::Result<()> {
        let (from, to) = (self.dir.join(from), self.dir.join(to));
        // An existing file is left over from a failed attempt.
        let _ = fs::remove_file(&to);
        if !may_link || fs::hard_link(&from, &to).is_err() {
            fs::copy(&from, &to)?;
        }
        File::open(&to)?.sync_all()?;
        sync_parent_dir(&to)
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
                sleep_micros(REST);
            }
        }
        if self.is_writeback_due(data.len()) {
            start_writeback(self.file(file)?);
        }
        Ok(())
    }

    fn write_at(&mut self, path: &str, offset: u64, data: &[u8]) -> io::Result<()> {
        let file = OpenOptions::new().write(true).open(self.dir.join(path))?;
        file.write_all_at(data, offset)?;
        if self.is_writeback_due(data.len()) {
            start_writeback(&file);
        }
        Ok(())
    }

    /// Counts written bytes, and returns whether they complete a [`BATCH`].
    fn is_writeback_due(&mut self, written: usize) -> bool {
        self.unbegun += written;
        let is_due = self.unbegun >= BATCH;
        if is_due {
            self.unbegun = 0;
        }
        is_due
    }

    fn open(&mut self, id: FileId, path: &str, mode: OpenMode) -> io::Result<FileOutput> {
        let mut options = OpenOptions::new();
        match mode {
            OpenMode::Read => options.read(true),
            OpenMode::Append | OpenMode::Log => options.read(true).append(true).create(true),
            OpenMode::Create => options.write(true).create(true).truncate(true),
        };
        let file = options.mode(FILE_MODE).open(self.dir.join(path))?;
        let len = file.metadata()?.len();
        if mode == OpenMode::Log {
            if let Some(asked) = self.logs.take() {
                aof_writer::start(asked, self.work.clone())?;
            }
            self.work.put(id, Arc::new(file));
        } else {
            self.open.insert(id, file);
        }
        Ok(FileOutput::Opened { len })
    }

    fn lock(&mut self, id: FileId, path: &str) -> io::Result<()> {
        let path = self.dir.join(path);
        let file = OpenOptions::new().append(true).create(true).open(path)?;
        flock(&file, FlockOperation::NonBlockingLockExclusive)?;
        self.open.insert(id, file);
        Ok(())
    }
}

/// Evicts a file that is about to be replaced from the page cache in steps; the kernel would do it
/// all at once. Remaining readers get it from disk.
fn evict_page_cache(path: &Path) {
    /// Takes about as long as writing [`STRETCH`] bytes.
    const STEP: u64 = 2 << 20;
    // Opening a special file may block forever.
    let Ok(true) = fs::metadata(path).map(|metadata| metadata.is_file()) else { return };
    let Ok(file) = File::open(path) else { return };
    let len = file.metadata().map_or(0, |metadata| metadata.len());
    for at in (0..len).step_by(STEP as usize) {
        let _ = fadvise(&file, at, NonZeroU64::new(STEP), Advice::DontNeed);
        sleep_micros(REST);
    }
}

/// Overwrites a file in place. On failure, restores the old content, whose space is still
/// allocated.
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

/// Replaces a file atomically: a crash leaves the old or the new content. Keeps symlinks and does
/// not widen read permissions. `mode` overrides the permissions.
fn replace(path: &Path, data: &[u8], mode: Option<u32>) -> io::Result<()> {
    let target = fs::canonicalize(path);
    let path = target.as_deref().unwrap_or(path);
    // Running as root, a link to /dev/null would otherwise replace the device.
    if fs::metadata(path).is_ok_and(|metadata| !metadata.is_file() && !metadata.is_dir()) {
        return Err(io::Error::other("Not a regular file"));
    }
    let allowed = mode.map(Permissions::from_mode);
    let allowed = allowed.or_else(|| Some(fs::metadata(path).ok()?.permissions()));
    // The next server finds the file of a killed one by this name.
    let temporary = path.with_added_extension(format!("{}.tmp", std::process::id()));
    let temporary = TempPath::try_from_path(temporary)?;
    let mut options = OpenOptions::new();
    options.write(true).create(true).truncate(true).mode(mode.unwrap_or(FILE_MODE));
    let mut file = options.open(&temporary)?;
    if let Some(allowed) = allowed {
        file.set_permissions(allowed)?;
    }
    file.write_all(data)?;
    file.sync_all()?;
    temporary.persist(path)?;
    sync_parent_dir(path)
}

fn sync_parent_dir(path: &Path) -> io::Result<()> {
    let dir = match path.parent() {
        Some(dir) if !dir.as_os_str().is_empty() => dir,
        _ => Path::new("."),
    };
    match File::open(dir)?.sync_all() {
        // Some network and FUSE file systems cannot fsync a directory.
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
    // `io::Error` appends the error number; Redis logs only the text.
    let mut text = error.to_string();
    if let Some(end) = text.find(" (os error") {
        text.truncate(end);
    }
    FileError { kind, text }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::{FileTypeExt, symlink};
    use std::os::unix::net::UnixListener;

    #[test]
    fn a_special_file_behind_a_link_is_not_replaced() {
        let dir = tempfile::tempdir().unwrap();
        let (socket, link) = (dir.path().join("socket"), dir.path().join("link"));
        let _listener = UnixListener::bind(&socket).unwrap();
        symlink(&socket, &link).unwrap();
        assert_eq!(replace(&link, b"text", None).unwrap_err().to_string(), "Not a regular file");
        assert!(fs::metadata(&socket).unwrap().file_type().is_socket());
    }

    #[test]
    fn a_replacement_keeps_the_mode_and_leaves_no_temporary_file() {
        let dir = tempfile::tempdir().unwrap();
        let (file, directory) = (dir.path().join("a.conf"), dir.path().join("directory"));
        replace(&file, b"old", Some(0o600)).unwrap();
        replace(&file, b"new", None).unwrap();
        assert_eq!(fs::read(&file).unwrap(), b"new");
        assert_eq!(fs::metadata(&file).unwrap().mode() & 0o777, 0o600);
        fs::create_dir(&directory).unwrap();
        assert!(replace(&directory, b"text", None).is_err());
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 2);
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn a_directory_that_cannot_be_synced_is_no_reason_to_fail() {
        // The system refuses it with "Invalid argument", as some file systems do.
        assert!(File::open("/proc").expect("a directory").sync_all().is_err());
        assert!(sync_parent_dir(Path::new("/proc/version")).is_ok());
        assert!(sync_parent_dir(Path::new("/no such directory/file")).is_err());
    }
}
