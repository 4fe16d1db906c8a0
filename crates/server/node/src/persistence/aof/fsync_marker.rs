//! Remembers a failed fsync of the AOF across a restart.
//!
//! Linux marks the pages of a failed fsync as clean, and reports the error only once. The next
//! process would read the data from the page cache, fsync it successfully, and append to a file
//! that has a hole on the disk. An empty file tells that process to write a new base instead. The
//! marker needs no fsync itself: a reboot that loses it also empties the page cache.

use crate::file_owner::FileOwner;
use machine::{FileId, FileOp, OpenMode, Out, Ticket};

/// Whether the marker exists.
#[derive(Default)]
pub(super) struct FsyncMarker {
    is_set: bool,
    /// The running fsyncs whose results no writer examines.
    watched: Vec<Ticket>,
}

impl FsyncMarker {
    /// The marker as the AOF directory has it, whose files have these names.
    pub(super) fn among(names: &[String], config: &config::Aof) -> Self {
        FsyncMarker { is_set: names.contains(&name(config)), watched: Vec::new() }
    }

    pub(super) fn is_set(&self) -> bool {
        self.is_set
    }

    /// Makes the failure of this fsync set the marker.
    pub(super) fn watch(&mut self, fsync: Ticket) {
        self.watched.push(fsync);
    }

    /// Whether a completed file operation is such an fsync.
    pub(super) fn take_watched(&mut self, ticket: Ticket) -> bool {
        self.watched.extract_if(.., |fsync| *fsync == ticket).count() > 0
    }

    /// Creates the marker. `file` is an ID that is not in use.
    pub(super) fn set(&mut self, file: FileId, config: &config::Aof, out: &mut Out) {
        self.is_set = true;
        let (path, mode) = (config.path(&name(config)), OpenMode::Create);
        FileOwner::Aof.submit(FileOp::Open { file, path, mode }, out);
        FileOwner::Aof.submit(FileOp::Close { file }, out);
    }

    /// Removes the marker, because the manifest lists none of the affected files any more.
    pub(super) fn clear(&mut self, config: &config::Aof, out: &mut Out) {
        if std::mem::take(&mut self.is_set) {
            FileOwner::Aof.submit(FileOp::Remove { path: config.path(&name(config)) }, out);
        }
    }
}

fn name(config: &config::Aof) -> String {
    format!("{}.fsync-failed", config.filename)
}
