//! The threads that write the AOF, or any other `OpenMode::Log` file that replies wait for.
//!
//! One thread appends in order. The other runs fsync, which can be slow and so does not block
//! appends. Both share the descriptor table of the thread that opened the files.

use crate::affinity::{self, Group};
use crate::allocator::counted;
use crate::files::describe;
use crate::notifications::{Notification, Notifier};
use crate::offload::AbortOnPanic;
use machine::{FileId, FileOp, FileOutput, Ticket};
use rustix::io::Errno;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Seek, SeekFrom, Write};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;

/// The open files. A file is inserted before its open is reported.
pub(crate) type Open = Arc<Mutex<BTreeMap<FileId, Arc<File>>>>;

/// State shared by both threads. `_working` disconnects when they exit.
#[derive(Clone)]
pub(crate) struct Work {
    pub(crate) open: Open,
    pub(crate) notifier: Notifier,
    pub(crate) _working: Sender<()>,
}

/// Starts both threads; the writer receives the operations from `asked`.
pub(crate) fn start(asked: Receiver<(Ticket, FileOp)>, work: Work) -> io::Result<()> {
    let (syncer, syncs) = channel();
    let other = work.clone();
    run("log-sync", move || sync(&syncs, &other))?;
    run("log", move || write(&asked, &syncer, &work))
}

fn run(name: &str, work: impl FnOnce() + Send + 'static) -> io::Result<()> {
    thread::Builder::new().name(name.into()).spawn(move || {
        let _guard = AbortOnPanic;
        affinity::join(Group::Background);
        counted(work);
    })?;
    Ok(())
}

fn write(asked: &Receiver<(Ticket, FileOp)>, syncer: &Sender<(Ticket, Arc<File>)>, work: &Work) {
    for (ticket, op) in asked {
        let FileOp::Sync { file } = op else {
            work.report(ticket, work.perform(op));
            continue;
        };
        match work.file(file) {
            // The fsync thread reports the completion; it lives as long as this sender.
            Ok(file) => drop(syncer.send((ticket, file))),
            Err(error) => work.report(ticket, Err(error)),
        }
    }
}

fn sync(syncs: &Receiver<(Ticket, Arc<File>)>, work: &Work) {
    for (ticket, file) in syncs {
        work.report(ticket, file.sync_data());
    }
}

impl Work {
    fn report(&self, ticket: Ticket, result: io::Result<()>) {
        let result = result.map(|()| FileOutput::Done).map_err(describe);
        self.notifier.send(Notification::FileDone(ticket, result));
    }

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
            FileOp::Append { file, data, range } => (&*self.file(file)?).write_all(&data[range]),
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
