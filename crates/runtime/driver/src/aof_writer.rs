//! The threads that write the AOF, or any other `OpenMode::Log` file that replies wait for.
//!
//! One thread appends in order. The other runs fsync, which can be slow and so does not block
//! appends. Both share the descriptor table of the thread that opened the files.
//!
//! Waking a thread costs more than a small write. So appends that no reply waits for are collected
//! and written together, and the first thread runs an fsync itself if all replies wait for that.

mod queue;
#[cfg(test)]
mod tests;

pub(crate) use queue::{Queue, Requests, queue};

use crate::affinity::{self, Group};
use crate::allocator::counted;
use crate::files::describe;
use crate::notifications::{Notification, Notifier};
use crate::offload::AbortOnPanic;
use machine::{FileError, FileId, FileOp, FileOutput, LogWait, Ticket};
use queue::Operations;
use rustix::io::Errno;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Seek, SeekFrom, Write};
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;

/// Appends are copied into one write up to this size, in bytes.
const MAX_COMBINED: usize = 32 << 10;

/// The open files. A file is inserted before its open is reported.
pub(crate) type Open = Arc<Mutex<BTreeMap<FileId, Arc<File>>>>;

/// State shared by both threads. `_working` disconnects when they exit.
#[derive(Clone)]
pub(crate) struct Work {
    pub(crate) open: Open,
    pub(crate) notifier: Notifier,
    pub(crate) _working: Sender<()>,
}

/// Starts both threads.
pub(crate) fn start(requests: Requests, work: Work) -> io::Result<()> {
    let ((syncer, syncs), running_syncs) = (channel(), Arc::<AtomicUsize>::default());
    let (other, running) = (work.clone(), Arc::clone(&running_syncs));
    run("log-sync", move || sync(&syncs, &running, &other))?;
    let mut writer = Writer { work, syncer, running_syncs, buffer: Vec::new() };
    run("log", move || {
        while let Some((operations, wait)) = requests.next() {
            writer.perform(operations, wait);
        }
    })
}

fn run(name: &str, work: impl FnOnce() + Send + 'static) -> io::Result<()> {
    thread::Builder::new().name(name.into()).spawn(move || {
        let _guard = AbortOnPanic;
        affinity::join(Group::Background);
        counted(work);
    })?;
    Ok(())
}

struct Writer {
    work: Work,
    syncer: Sender<(Ticket, Arc<File>)>,
    /// The fsyncs that the other thread has yet to report.
    running_syncs: Arc<AtomicUsize>,
    /// The appends that are being combined.
    buffer: Vec<u8>,
}

impl Writer {
    /// Wakes the driver once, at the end.
    fn perform(&mut self, operations: Operations, wait: LogWait) {
        let (mut operations, mut tickets) = (operations.into_iter().peekable(), Vec::new());
        while let Some((ticket, op)) = operations.next() {
            tickets.push(ticket);
            let result = match op {
                FileOp::Append { file, data, range } => {
                    let bytes = &data[range];
                    let next_len = operations.peek().and_then(|(_, next)| append_len(next, file));
                    let len = self.buffer.len() + bytes.len();
                    if next_len.is_some_and(|next_len| len + next_len <= MAX_COMBINED) {
                        self.buffer.extend_from_slice(bytes);
                        continue;
                    }
                    self.append(file, bytes)
                }
                FileOp::Sync { file } if self.delegate_sync(ticket, file, wait) => {
                    tickets.clear();
                    continue;
                }
                op => self.work.perform(op),
            };
            let result = outcome(result);
            for ticket in tickets.drain(..) {
                self.work.notifier.send_lazily(Notification::FileDone(ticket, result.clone()));
            }
        }
        self.work.notifier.wake();
    }

    /// Passes an fsync to the other thread, unless this one should run it. Returns whether it has.
    fn delegate_sync(&self, ticket: Ticket, file: FileId, wait: LogWait) -> bool {
        // Fsyncs complete in their order, so none may overtake one on the other thread.
        let is_needed = wait != LogWait::Sync || self.running_syncs.load(SeqCst) > 0;
        let Some(file) = self.work.file(file).ok().filter(|_| is_needed) else { return false };
        self.running_syncs.fetch_add(1, SeqCst);
        self.syncer.send((ticket, file)).expect("the thread lives as long as this sender");
        true
    }

    /// Writes the buffer, and then these bytes.
    fn append(&mut self, file: FileId, bytes: &[u8]) -> io::Result<()> {
        let bytes = if self.buffer.is_empty() {
            bytes
        } else {
            self.buffer.extend_from_slice(bytes);
            &self.buffer
        };
        let result = self.work.file(file).and_then(|file| (&*file).write_all(bytes));
        self.buffer.clear();
        result
    }
}

/// The length of an operation if it appends to this file.
fn append_len(op: &FileOp, to: FileId) -> Option<usize> {
    match op {
        FileOp::Append { file, range, .. } if *file == to => Some(range.len()),
        _ => None,
    }
}

fn outcome(result: io::Result<()>) -> Result<FileOutput, FileError> {
    result.map(|()| FileOutput::Done).map_err(describe)
}

fn sync(syncs: &Receiver<(Ticket, Arc<File>)>, running: &AtomicUsize, work: &Work) {
    for (ticket, file) in syncs {
        work.notifier.send(Notification::FileDone(ticket, outcome(file.sync_data())));
        running.fetch_sub(1, SeqCst);
    }
}

impl Work {
    /// Registers an opened file.
    pub(crate) fn put(&self, id: FileId, file: Arc<File>) {
        self.open.lock().unwrap_or_else(PoisonError::into_inner).insert(id, file);
    }

    fn file(&self, id: FileId) -> io::Result<Arc<File>> {
        let open = self.open.lock().unwrap_or_else(PoisonError::into_inner);
        open.get(&id).cloned().ok_or_else(|| Errno::BADF.into())
    }

    fn perform(&self, op: FileOp) -> io::Result<()> {
        match op {
            FileOp::Sync { file } => self.file(file)?.sync_data(),
            FileOp::Truncate { file, len } => {
                let file = self.file(file)?;
                file.set_len(len)?;
                (&*file).seek(SeekFrom::End(0)).map(drop)
            }
            FileOp::Close { file } => {
                let mut open = self.open.lock().unwrap_or_else(PoisonError::into_inner);
                open.remove(&file).map(drop).ok_or_else(|| Errno::BADF.into())
            }
            _ => Err(Errno::INVAL.into()),
        }
    }
}
