//! A simulated disk: the state that processes see, and the state that survives a power failure.

mod content;
mod directory;

use crate::rng::SimRng;
use content::Content;
use directory::DirEntries;
use machine::{FileError, FileErrorKind, FileId, FileOp, FileOutput, OpenMode};
use std::collections::BTreeMap;

/// The files of a host.
pub(crate) struct Disk {
    names: DirEntries,
    files: BTreeMap<u64, Content>,
    next: u64,
    /// Who holds which lock: path, process.
    locks: BTreeMap<String, u32>,
    /// Free space in bytes; `None` is unlimited.
    pub(crate) free_bytes: Option<u64>,
    /// Operations that must reach stable storage fail.
    pub(crate) failing: bool,
    /// How many times longer everything takes, beyond the usual.
    pub(crate) slower: u64,
    /// The nanoseconds that are added to each operation that must reach stable storage.
    pub(crate) sync_delay: u64,
    /// No operation begins before this time.
    pub(crate) stalled_until: u64,
    /// How often the files have been copied to a new directory, which changes their times.
    pub(crate) copies: u64,
    /// A separate RNG, so that disk faults do not shift other random choices.
    rng: SimRng,
}

/// A file that a process has open.
pub(crate) struct OpenFile {
    node: u64,
    at: usize,
    mode: OpenMode,
    lock: Option<String>,
}

pub(crate) type OpenFiles = BTreeMap<FileId, OpenFile>;

/// An fsync in progress: the file, and its length when the fsync began.
pub(crate) struct PendingSync {
    node: u64,
    len: usize,
}

type Done = Result<FileOutput, FileError>;

fn error(kind: FileErrorKind) -> FileError {
    let text = match kind {
        FileErrorKind::NotFound => "No such file or directory",
        FileErrorKind::Denied => "Permission denied",
        FileErrorKind::Full => "No space left on device",
        FileErrorKind::Locked => "Resource temporarily unavailable",
        FileErrorKind::Other => "Bad file descriptor",
    };
    FileError { kind, text: text.into() }
}

fn refused() -> FileError {
    FileError { kind: FileErrorKind::Other, text: "Input/output error".into() }
}

/// File operations.
impl Disk {
    pub(crate) fn new(seed: u64) -> Self {
        Disk {
            names: DirEntries::default(),
            files: BTreeMap::new(),
            next: 0,
            locks: BTreeMap::new(),
            free_bytes: None,
            failing: false,
            slower: 0,
            sync_delay: 0,
            stalled_until: 0,
            copies: 0,
            rng: SimRng::new(seed),
        }
    }

    /// Carries out an operation of process `process`, whose open files are `opens`.
    pub(crate) fn perform(&mut self, op: FileOp, process: u32, opens: &mut OpenFiles) -> Done {
        match op {
            FileOp::Open { file, path, mode } => {
                let node = self.open(&path, mode)?;
                let len = self.files[&node].bytes().len() as u64;
                opens.insert(file, OpenFile { node, at: 0, mode, lock: None });
                return Ok(FileOutput::Opened { len });
            }
            FileOp::Read { file, len } => return self.read(opens, file, len),
            FileOp::Append { file, data, range } => {
                let node = Self::writable(opens, file)?;
                return self.append(node, &data[range]);
            }
            FileOp::Sync { file } => {
                let flush = self.begin_sync(opens, file)?;
                return self.end_sync(&flush);
            }
            FileOp::Truncate { file, len } => {
                let node = Self::writable(opens, file)?;
                self.files.entry(node).or_default().resize(len as usize);
            }
            FileOp::WriteAt { path, offset, data } => {
                let node = self.open(&path, OpenMode::Read)?;
                self.files.entry(node).or_default().write_at(offset as usize, &data);
            }
            FileOp::Close { file } => {
                let open = opens.remove(&file).ok_or_else(|| error(FileErrorKind::Other))?;
                if let Some(path) = open.lock {
                    self.locks.remove(&path);
                }
                self.sweep(open.node, opens);
            }
            FileOp::Lock { file, path } => {
                if self.locks.contains_key(&path) {
                    return Err(error(FileErrorKind::Locked));
                }
                let node = self.open(&path, OpenMode::Append)?;
                self.locks.insert(path.clone(), process);
                opens.insert(
                    file,
                    OpenFile { node, at: 0, mode: OpenMode::Append, lock: Some(path) },
                );
            }
            FileOp::Remove { path } => {
                self.names.take(&path).ok_or_else(|| error(FileErrorKind::NotFound))?;
            }
            FileOp::List { path } => {
                let paths = self.names.within(&path).into_iter();
                let names = paths.map(|file| file[path.len() + 1..].to_owned());
                return Ok(FileOutput::Names(names.collect()));
            }
            FileOp::Stat { path } if path == "." => {
                return Ok(FileOutput::Metadata { len: 0, modified_ns: 0, identity: self.copies });
            }
            FileOp::Stat { path } => {
                let node = self.open(&path, OpenMode::Read)?;
                // Replacing a file makes a new node, so its number serves as the time.
                let len = self.files[&node].bytes().len() as u64;
                return Ok(FileOutput::Metadata {
                    len,
                    modified_ns: node + (self.copies << 32),
                    identity: node,
                });
            }
            durable => return self.perform_durably(durable),
        }
        Ok(FileOutput::Done)
    }

    /// Executes an operation that is durable on completion. A failed one may still be visible.
    fn perform_durably(&mut self, op: FileOp) -> Done {
        // A path's directories are part of its name.
        if let FileOp::CreateDir { .. } = op {
            return Ok(FileOutput::Done);
        }
        if self.failing && self.rng.one_in(2) {
            return Err(refused());
        }
        let path = match op {
            FileOp::Replace { path, data }
            | FileOp::ReplaceSecret { path, data }
            | FileOp::Overwrite { path, data } => {
                if self.free_bytes.is_some_and(|room| data.len() as u64 >= room) {
                    return Err(error(FileErrorKind::Full));
                }
                let node = self.add(Content::durable(data));
                self.names.put(&path, node);
                path
            }
            FileOp::Rename { from, to } => {
                let node = self.names.take(&from).ok_or_else(|| error(FileErrorKind::NotFound))?;
                self.names.put(&to, node);
                to
            }
            FileOp::Copy { from, to } => {
                let node = self.names.get(&from).ok_or_else(|| error(FileErrorKind::NotFound))?;
                let copy = self.add(Content::durable(self.files[&node].bytes().to_vec()));
                self.names.put(&to, copy);
                to
            }
            FileOp::Link { from, to } => {
                let node = self.names.get(&from).ok_or_else(|| error(FileErrorKind::NotFound))?;
                self.names.put(&to, node);
                let len = self.files[&node].bytes().len();
                self.end_sync(&PendingSync { node, len })?;
                to
            }
            _ => return Ok(FileOutput::Done),
        };
        if self.failing {
            return Err(refused());
        }
        self.names.sync(&path);
        Ok(FileOutput::Done)
    }

    /// Appends as many bytes as fit on the disk.
    fn append(&mut self, node: u64, data: &[u8]) -> Done {
        let fits = self.free_bytes.map_or(data.len(), |room| data.len().min(room as usize));
        self.files.entry(node).or_default().append(&data[..fits]);
        self.free_bytes = self.free_bytes.map(|room| room - fits as u64);
        if fits < data.len() { Err(error(FileErrorKind::Full)) } else { Ok(FileOutput::Done) }
    }

    /// Starts an fsync, which covers the file's current contents.
    pub(crate) fn begin_sync(
        &self,
        opens: &OpenFiles,
        file: FileId,
    ) -> Result<PendingSync, FileError> {
        let node = opens.get(&file).ok_or_else(|| error(FileErrorKind::Other))?.node;
        let len = self.files.get(&node).map_or(0, |content| content.bytes().len());
        Ok(PendingSync { node, len })
    }

    /// Completes an fsync. Returns an error if the disk is failing.
    pub(crate) fn end_sync(&mut self, flush: &PendingSync) -> Done {
        let Some(content) = self.files.get_mut(&flush.node) else { return Ok(FileOutput::Done) };
        if self.failing {
            content.fail_sync();
            return Err(refused());
        }
        content.sync(flush.len);
        Ok(FileOutput::Done)
    }

    fn add(&mut self, content: Content) -> u64 {
        self.next += 1;
        self.files.insert(self.next, content);
        self.next
    }

    fn open(&mut self, path: &str, mode: OpenMode) -> Result<u64, FileError> {
        let node = match self.names.get(path) {
            Some(node) => node,
            None if mode == OpenMode::Read => return Err(error(FileErrorKind::NotFound)),
            None => {
                let node = self.add(Content::default());
                self.names.put(path, node);
                node
            }
        };
        if mode == OpenMode::Create
            && let Some(content) = self.files.get_mut(&node)
        {
            content.resize(0);
        }
        Ok(node)
    }

    fn writable(opens: &OpenFiles, file: FileId) -> Result<u64, FileError> {
        let open = opens.get(&file).filter(|o| o.mode != OpenMode::Read);
        open.map(|open| open.node).ok_or_else(|| error(FileErrorKind::Other))
    }

    fn read(&self, opens: &mut OpenFiles, file: FileId, len: usize) -> Done {
        let open = opens.get_mut(&file).ok_or_else(|| error(FileErrorKind::Other))?;
        let content = self.files[&open.node].bytes();
        let from = open.at.min(content.len());
        let to = from.saturating_add(len).min(content.len());
        open.at = to;
        Ok(FileOutput::Bytes(content[from..to].to_vec()))
    }

    /// Frees a file that no name and no open file of this process refers to.
    fn sweep(&mut self, node: u64, opens: &OpenFiles) {
        if !self.names.may_be_linked(node) && !opens.values().any(|o| o.node == node) {
            self.files.remove(&node);
        }
    }
}

/// Fault injection.
impl Disk {
    /// A process is gone: the kernel closes its files, and loses nothing.
    pub(crate) fn release(&mut self, process: u32, opens: &mut OpenFiles) {
        self.locks.retain(|_, holder| *holder != process);
        let nodes: Vec<u64> = opens.values().map(|o| o.node).collect();
        opens.clear();
        for node in nodes {
            self.sweep(node, opens);
        }
    }

    /// Applies a random prefix of an append whose process died during the write.
    pub(crate) fn interrupt(&mut self, opens: &OpenFiles, file: FileId, data: &[u8]) {
        let taken = self.rng.between(0, data.len() as u64 + 1) as usize;
        if let Ok(node) = Self::writable(opens, file) {
            // The process is dead, so the result is irrelevant.
            let _ = self.append(node, &data[..taken]);
        }
    }

    /// The host lost power: of what was not synced some is gone and some may be torn.
    pub(crate) fn crash(&mut self, rng: &mut SimRng) {
        self.locks.clear();
        let names = &self.names;
        self.files.retain(|node, _| names.may_be_linked(*node));
        for (node, content) in &mut self.files {
            let seen = self.names.is_linked(*node);
            content.crash(if seen { &mut *rng } else { &mut self.rng });
        }
        self.names.crash(&mut self.rng);
        let names = &self.names;
        self.files.retain(|node, _| names.is_linked(*node));
    }

    /// Replaces all files with those of another disk.
    pub(crate) fn copy_from(&mut self, other: &Disk) {
        (self.names, self.files, self.next) =
            (other.names.clone(), other.files.clone(), other.next);
    }

    /// Removes a file durably, if it exists.
    pub(crate) fn remove(&mut self, path: &str) {
        self.names.take(path);
        self.names.sync(path);
    }

    /// The paths of the files in a directory.
    pub(crate) fn files_in(&self, directory: &str) -> Vec<String> {
        self.names.within(directory)
    }

    /// Removes the files of a directory durably.
    pub(crate) fn remove_directory(&mut self, directory: &str) {
        for path in self.names.within(directory) {
            self.remove(&path);
        }
    }

    /// The contents of a file that exists.
    pub(crate) fn content_mut(&mut self, path: &str) -> &mut Content {
        self.files.entry(self.names.get(path).expect("the file exists")).or_default()
    }

    /// What a program would read at `path`.
    pub(crate) fn content(&self, path: &str) -> Option<&[u8]> {
        Some(self.files.get(&self.names.get(path)?)?.bytes())
    }
}
