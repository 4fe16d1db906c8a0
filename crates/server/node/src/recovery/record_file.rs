//! Reads and writes the restart record, and tracks the versions of the data files for it.
//!
//! File operations complete in the order in which they were requested. The record and the versions
//! are therefore known before a load that is requested later has ended.

use super::record::{DataFile, FileVersion, Record, Stamp};
use crate::file_owner::FileOwner;
use authority::restart::Shutdown;
use config::Config;
use machine::{FileError, FileErrorKind, FileId, FileOp, FileOutput, Level, OpenMode, Out, Ticket};
use replication::ReplicationId;

/// A record is shorter than this.
const MAX_LEN: usize = 64 << 10;

/// A file operation in progress.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Operation {
    Open,
    Read,
    StatDirectory,
    /// The version of a data file as it was found at startup.
    FirstStat(DataFile),
    Stat(DataFile),
    Write,
    /// The last sync of the AOF before a shutdown.
    SyncAof,
}

/// The restart record and the pending I/O on its file.
#[derive(Default)]
pub(super) struct RecordFile {
    /// The desired contents of the file.
    pub(super) record: Record,
    /// Whether the node keeps a record. One that never replicated needs none.
    pub(super) wanted: bool,
    /// This process has written the RDB file since the record was last updated.
    pub(super) has_new_dump: bool,
    /// The AOF ends before the offset of the last clean shutdown.
    pub(super) is_aof_truncated: bool,
    /// There was a record at startup.
    found: bool,
    /// This process has written one.
    is_saved: bool,
    /// How the previous process ended, if cleanly: its complete files.
    previous_shutdown: Option<Vec<DataFile>>,
    /// By [`DataFile`]: it was at startup as the previous process left it.
    unchanged: [bool; 2],
    /// The directory is a copy of the one that the previous process used.
    is_copy: bool,
    /// By [`DataFile`]: its label at startup.
    labels: [String; 2],
    /// What was last written, or is being written.
    written: Option<Record>,
    /// The file's path. It changes when the port does.
    path: String,
    file: Option<FileId>,
    pending: Vec<(Ticket, Operation)>,
    /// The last write failed.
    failed: bool,
    /// No write is attempted before [`RecordFile::allow_retry`].
    retry_blocked: bool,
}

/// The name of the restart record of the server that listens on `port`.
pub fn restart_record_name(port: u16) -> String {
    format!("replicas-{port}.conf")
}

fn stat(file: DataFile, config: &Config) -> FileOp {
    FileOp::Stat { path: file.path(config) }
}

impl RecordFile {
    /// Requests everything that is needed at startup.
    pub(super) fn begin(&mut self, file: FileId, config: &Config, out: &mut Out) {
        (self.path, self.file) = (restart_record_name(config.main_port()), Some(file));
        let open = FileOp::Open { file, path: self.path.clone(), mode: OpenMode::Read };
        self.request(open, Operation::Open, out);
        self.request(FileOp::Read { file, len: MAX_LEN }, Operation::Read, out);
        FileOwner::Recovery.submit(FileOp::Close { file }, out);
        self.request(FileOp::Stat { path: ".".into() }, Operation::StatDirectory, out);
        self.labels = DataFile::ALL.map(|file| file.label(config));
        for file in DataFile::ALL {
            self.request(stat(file, config), Operation::FirstStat(file), out);
        }
    }

    fn request(&mut self, op: FileOp, operation: Operation, out: &mut Out) {
        self.pending.push((FileOwner::Recovery.submit(op, out), operation));
    }

    /// The name of the record.
    pub(super) fn path(&self) -> &str {
        &self.path
    }

    /// Whether there was a record at startup.
    pub(super) fn was_found(&self) -> bool {
        self.found
    }

    /// Whether the next process would find a record.
    pub(super) fn exists(&self) -> bool {
        self.found || self.is_saved
    }

    /// Whether the previous process's record has been read, or found to be missing.
    pub(super) fn is_read(&self) -> bool {
        !self.pending.iter().any(|(_, operation)| matches!(operation, Operation::Read))
    }

    pub(super) fn is_copy(&self) -> bool {
        self.is_copy
    }

    /// How the previous process ended, with regard to the file that was loaded.
    pub(super) fn shutdown(&self, loaded: Option<DataFile>) -> Shutdown {
        match &self.previous_shutdown {
            None if self.found => Shutdown::Crash,
            None => Shutdown::Unrecorded,
            Some(complete) if loaded.is_some_and(|file| complete.contains(&file)) => {
                Shutdown::Saved
            }
            Some(_) => Shutdown::Unsaved,
        }
    }

    /// Whether a file was at startup as the previous process left it.
    pub(super) fn was_unchanged(&self, file: DataFile) -> bool {
        self.unchanged[file as usize]
    }

    /// Counts the loaded file as unchanged if it has the content that the previous process left,
    /// whatever its time. `position` is the replication ID and offset in it.
    pub(super) fn recognize(&mut self, file: DataFile, position: Option<(ReplicationId, u64)>) {
        let final_offset = self.record.final_offset.take();
        let has_every_write = |(id, offset)| {
            self.record.history.is_some_and(|history| history.shares(id, offset))
                && final_offset.is_some_and(|end| offset >= end)
        };
        if self.shutdown(Some(file)) != Shutdown::Saved {
            return;
        }
        if position.is_some_and(has_every_write) {
            self.unchanged[file as usize] = true;
            self.take_external(file);
        }
        // The version of an AOF is that of its manifest, which a truncation does not change.
        let loaded_offset = position.map_or(0, |(_, offset)| offset);
        self.is_aof_truncated = file == DataFile::Aof && final_offset > Some(loaded_offset);
    }

    /// Returns whether the operator supplied the file, and clears that flag.
    pub(super) fn take_external(&mut self, file: DataFile) -> bool {
        let version = self.record.files[file as usize].as_mut();
        version.is_some_and(|version| std::mem::take(&mut version.external))
    }

    /// The server has requested an operation that may replace a data file.
    pub(super) fn refresh(&mut self, file: DataFile, config: &Config, out: &mut Out) {
        self.request(stat(file, config), Operation::Stat(file), out);
    }

    /// The record must not call the AOF complete before this sync has succeeded.
    pub(super) fn await_aof_sync(&mut self, ticket: Ticket) {
        debug_assert_eq!(FileOwner::of(ticket), FileOwner::Recovery);
        self.pending.push((ticket, Operation::SyncAof));
    }

    /// Whether the record is on disk as it should be, or cannot be written.
    pub(super) fn is_settled(&self) -> bool {
        let current = !self.wanted || self.written.as_ref() == Some(&self.record);
        self.pending.is_empty() && (current || self.retry_blocked)
    }

    /// Lets the next [`RecordFile::write`] repeat one that has failed.
    pub(super) fn allow_retry(&mut self) {
        self.retry_blocked = false;
    }

    /// Writes the record if it has changed and nothing that it depends on is in progress.
    pub(super) fn write(&mut self, port: u16, out: &mut Out) {
        if !self.wanted || self.retry_blocked || !self.pending.is_empty() {
            return;
        }
        let old = std::mem::replace(&mut self.path, restart_record_name(port));
        if old == self.path && self.written.as_ref() == Some(&self.record) {
            return;
        }
        let data = self.record.to_string().into_bytes();
        self.request(FileOp::Replace { path: self.path.clone(), data }, Operation::Write, out);
        self.written = Some(self.record.clone());
        if old != self.path {
            FileOwner::Recovery.submit(FileOp::Remove { path: old }, out);
        }
    }

    /// Handles a completed file operation. Returns whether it belonged to the record.
    pub(super) fn step(
        &mut self,
        ticket: Ticket,
        result: &Result<FileOutput, FileError>,
        out: &mut Out,
    ) -> bool {
        let Some(at) = self.pending.iter().position(|(pending, _)| *pending == ticket) else {
            return false;
        };
        match (self.pending.remove(at).1, result) {
            (Operation::Open, Err(error)) if error.kind == FileErrorKind::NotFound => {}
            (Operation::Open, _) => (self.found, self.wanted) = (true, true),
            (Operation::Read, _) if !self.found => {}
            (Operation::Read, Ok(FileOutput::Bytes(bytes))) => match Record::parse(bytes) {
                Ok(record) => {
                    self.record = record;
                    self.previous_shutdown = self.record.shutdown.take();
                }
                Err(error) => self.unreadable(&error, out),
            },
            (Operation::Read, _) => self.unreadable(&"it cannot be opened or read", out),
            (Operation::StatDirectory, Ok(FileOutput::Metadata { identity, .. })) => {
                let before = self.record.directory.replace(*identity);
                self.is_copy = before.is_some_and(|before| before != *identity);
            }
            (Operation::StatDirectory, _) => {}
            (Operation::FirstStat(file), _) => {
                let recorded = self.stamp(file);
                self.unchanged[file as usize] = self.note_version(file, result, true);
                self.record.dump_from_sync &= self.was_unchanged(DataFile::Rdb);
                self.note_loss(file, recorded);
            }
            (Operation::Stat(file), _) => {
                let is_unchanged = self.note_version(file, result, false);
                self.has_new_dump |= file == DataFile::Rdb && result.is_ok() && !is_unchanged;
            }
            (Operation::Write, Ok(_)) => (self.failed, self.is_saved) = (false, true),
            (Operation::Write, Err(error)) => self.write_failed(error, out),
            (Operation::SyncAof, Ok(_)) => {}
            (Operation::SyncAof, Err(_)) => self.aof_failed(),
        }
        true
    }

    /// The AOF is not complete after all.
    pub(super) fn aof_failed(&mut self) {
        if let Some(complete) = &mut self.record.shutdown {
            complete.retain(|file| *file != DataFile::Aof);
        }
    }

    /// Records the version of a data file. Returns whether it is unchanged.
    fn note_version(
        &mut self,
        file: DataFile,
        result: &Result<FileOutput, FileError>,
        external: bool,
    ) -> bool {
        // Nothing identifies the content of a dump that lacks writes. In a copied directory it is
        // taken for the same one, so that replicas with more data keep theirs.
        let is_incomplete = self.shutdown(Some(file)) == Shutdown::Unsaved;
        let ignores_time = external && self.is_copy && file == DataFile::Rdb && is_incomplete;
        let known = &mut self.record.files[file as usize];
        let Ok(FileOutput::Metadata { len, modified_ns, .. }) = *result else {
            *known = None;
            return false;
        };
        let stamp = Stamp { len, modified_ns };
        let same = known
            .filter(|version| version.stamp == stamp || ignores_time && version.stamp.len == len);
        *known = Some(FileVersion {
            stamp,
            external: same.map_or(external, |version| version.external),
        });
        same.is_some()
    }

    fn stamp(&self, file: DataFile) -> Option<Stamp> {
        self.record.files[file as usize].map(|version| version.stamp)
    }

    /// At startup, notes whether the file with the newest data has disappeared or returned. Another
    /// file under the same name is a restore. Under another name, it may be an outdated one.
    fn note_loss(&mut self, file: DataFile, recorded: Option<Stamp>) {
        let found = self.stamp(file);
        let is_renamed = self.record.newest_label != self.labels[file as usize];
        let is_missing = found.is_none() || is_renamed && found != recorded;
        if found.is_some() && found == self.record.lost_file {
            self.record.lost_file = None;
        } else if is_missing && self.record.newest == Some(file) {
            self.record.lost_file = self.record.lost_file.or(recorded);
        }
    }

    fn unreadable(&mut self, why: &dyn std::fmt::Display, out: &mut Out) {
        self.record = Record::unreadable();
        let path = &self.path;
        out.log(
            Level::Warning,
            format_args!("Cannot use '{path}': {why}. Assuming that the last process crashed."),
        );
    }

    fn write_failed(&mut self, error: &FileError, out: &mut Out) {
        (self.written, self.retry_blocked) = (None, true);
        if std::mem::replace(&mut self.failed, true) {
            return;
        }
        let path = self.path.clone();
        out.log(
            Level::Warning,
            format_args!(
                "Cannot write '{path}': {error}. Retrying; until that succeeds, a restart is \
                 treated as a crash."
            ),
        );
        // A stale record could pass a crash off as a clean shutdown. An empty one means a crash,
        // and truncating needs no free space.
        if let Some(file) = self.file {
            FileOwner::Recovery.submit(FileOp::Open { file, path, mode: OpenMode::Create }, out);
            FileOwner::Recovery.submit(FileOp::Close { file }, out);
        }
    }
}
