//! Ordering and latency of a process's file operations.
//!
//! Operations run one at a time. Log files have their own queue, and their fsyncs a third, so that
//! a log can grow during an fsync.

use crate::core::{Core, SimEvent};
use crate::disk::PendingSync;
use crate::process::{Incoming, Process};
use machine::{FileId, FileOp, OpenMode, Ticket};
use std::collections::BTreeSet;

/// The time at which each file queue becomes idle.
#[derive(Default)]
pub(crate) struct FileQueues {
    files: u64,
    logs: u64,
    syncs: u64,
    /// The logs that are open.
    open: BTreeSet<FileId>,
    /// Power fails after this many more operations complete.
    pub(crate) crash_after: Option<u64>,
}

impl FileQueues {
    /// Whether an operation belongs in the log queue.
    fn is_of_log(&mut self, op: &FileOp) -> bool {
        match op {
            FileOp::Open { file, mode: OpenMode::Log, .. } => {
                self.open.insert(*file);
                false
            }
            FileOp::Close { file } => self.open.remove(file),
            FileOp::Append { file, .. } | FileOp::Sync { file } | FileOp::Truncate { file, .. } => {
                self.open.contains(file)
            }
            _ => false,
        }
    }
}

/// A sync of a log.
pub(crate) enum LogSync {
    /// Earlier writes are done and the fsync starts: the file, and the duration.
    Begins(FileId, u64),
    Ends(PendingSync),
}

impl Process {
    /// Queues a file operation.
    pub(crate) fn file(&mut self, ticket: Ticket, op: FileOp, core: &mut Core) {
        let disk = &core.hosts[self.host.0].disk;
        let cost = match &op {
            FileOp::Sync { .. }
            | FileOp::Replace { .. }
            | FileOp::ReplaceSecret { .. }
            | FileOp::Overwrite { .. }
            | FileOp::Rename { .. } => core.rng.between(200_000, 5_000_000) + disk.sync_delay,
            FileOp::Append { range, .. } => 5_000 + range.len() as u64 / 2,
            FileOp::Read { len, .. } => 5_000 + *len as u64 / 4,
            _ => 20_000,
        };
        self.unfinished.insert(ticket);
        let cost = cost * (1 + disk.slower);
        let (process, life) = (self.id, self.incarnation);
        let of_log = self.file_queues.is_of_log(&op);
        let queue = if of_log { &mut self.file_queues.logs } else { &mut self.file_queues.files };
        *queue = (*queue).max(core.time).max(disk.stalled_until);
        if let (true, FileOp::Sync { file }) = (of_log, &op) {
            let sync = LogSync::Begins(*file, cost);
            let at = *queue;
            return core.schedule(at, SimEvent::LogSync { process, life, ticket, sync });
        }
        *queue += cost;
        let at = *queue;
        core.schedule(at, SimEvent::File { process, life, ticket, op });
    }

    /// An operation ends.
    pub(crate) fn file_ends(&mut self, ticket: Ticket, op: FileOp, core: &mut Core) {
        let disk = &mut core.hosts[self.host.0].disk;
        let result = disk.perform(op, self.id, &mut self.opens);
        self.count_file(core);
        self.receive(Incoming::FileDone(ticket, result), core);
    }

    /// A sync of a log begins or ends.
    pub(crate) fn log_sync(&mut self, ticket: Ticket, sync: LogSync, core: &mut Core) {
        let disk = &mut core.hosts[self.host.0].disk;
        let result = match sync {
            LogSync::Begins(file, cost) => match disk.begin_sync(&self.opens, file) {
                Ok(flush) => {
                    self.file_queues.syncs = self.file_queues.syncs.max(core.time) + cost;
                    let (process, life, sync) = (self.id, self.incarnation, LogSync::Ends(flush));
                    let what = SimEvent::LogSync { process, life, ticket, sync };
                    return core.schedule(self.file_queues.syncs, what);
                }
                Err(error) => Err(error),
            },
            LogSync::Ends(flush) => disk.end_sync(&flush),
        };
        self.count_file(core);
        self.receive(Incoming::FileDone(ticket, result), core);
    }

    fn count_file(&mut self, core: &mut Core) {
        if let Some(left) = &mut self.file_queues.crash_after {
            *left = left.saturating_sub(1);
            core.crash_pending |= *left == 0;
        }
    }

    /// Completes all pending operations before a clean exit.
    pub(crate) fn finish_files(&mut self, core: &mut Core) {
        let ours = |what: &SimEvent| match what {
            SimEvent::File { process, life, .. } | SimEvent::LogSync { process, life, .. } => {
                (*process, *life) == (self.id, self.incarnation)
            }
            _ => false,
        };
        let left = core.queue.extract(ours);
        let disk = &mut core.hosts[self.host.0].disk;
        for what in left {
            // The process has exited, so the result is irrelevant.
            let _ = match what {
                SimEvent::File { op, .. } => disk.perform(op, self.id, &mut self.opens),
                SimEvent::LogSync { sync: LogSync::Begins(file, _), .. } => {
                    disk.perform(FileOp::Sync { file }, self.id, &mut self.opens)
                }
                SimEvent::LogSync { sync: LogSync::Ends(flush), .. } => disk.end_sync(&flush),
                _ => continue,
            };
        }
    }

    /// Applies part of the log append that was in progress when the process died.
    pub(crate) fn interrupt_log(&mut self, core: &mut Core) {
        if self.file_queues.open.is_empty() {
            return;
        }
        let ours = |process: u32, life: u32| (process, life) == (self.id, self.incarnation);
        let under_way = core.queue.find_map(|what| match what {
            SimEvent::File { process, life, op: FileOp::Append { file, data, range }, .. }
                if ours(*process, *life) && self.file_queues.open.contains(file) =>
            {
                Some((*file, &data[range.clone()]))
            }
            _ => None,
        });
        if let Some((file, data)) = under_way {
            core.hosts[self.host.0].disk.interrupt(&self.opens, file, data);
        }
    }
}
