//! Makes the AOF that is loaded at startup durable, even if an earlier fsync of it has failed.
//!
//! Linux marks the pages of a failed fsync as clean, and reports the error only once. A process can
//! die before it has recorded that error. The next one would read the data from the page cache,
//! fsync it successfully, and append to a file that has a hole on the disk.
//!
//! So the server writes each chunk that it loads back to the same offset, which makes the fsync at
//! the end of the startup cover that chunk. It skips only the files that are proven to be durable:
//!
//! - A base is fsynced before a manifest lists it.
//! - A clean shutdown is recorded only after the incremental files have been fsynced.
//!
//! Neither holds for files that an operator has copied there, whose first fsync is the one at
//! startup. A marker file exists while that fsync runs, and a process that finds the marker writes
//! all files back. The marker needs no fsync: a reboot that loses it also empties the page cache.

use crate::file_owner::FileOwner;
use machine::{FileError, FileId, FileOp, FileOutput, OpenMode, Out, Ticket};
use std::collections::VecDeque;

/// A part of an AOF file that has been read for loading.
pub(crate) struct LoadedChunk<'a> {
    pub(crate) path: &'a str,
    pub(crate) offset: u64,
    pub(crate) bytes: &'a [u8],
}

/// The writes of loaded chunks, and their outcome.
#[derive(Default)]
pub(super) struct WriteBack {
    /// The previous process has not seen its fsync at startup succeed.
    has_found_marker: bool,
    pending: VecDeque<Ticket>,
    /// The first error.
    error: Option<FileError>,
}

impl WriteBack {
    /// Begins with the names of the files in the AOF directory.
    pub(super) fn new(names: &[String], config: &config::Aof) -> Self {
        WriteBack { has_found_marker: names.contains(&marker_name(config)), ..WriteBack::default() }
    }

    /// Writes a chunk back. `is_fsynced`: a previous process has fsynced its file.
    pub(super) fn add(&mut self, chunk: &LoadedChunk<'_>, is_fsynced: bool, out: &mut Out) {
        let is_durable = is_fsynced && !self.has_found_marker;
        if is_durable || chunk.bytes.is_empty() || self.error.is_some() {
            return;
        }
        let (path, data) = (chunk.path.into(), chunk.bytes.to_vec());
        let write = FileOp::WriteAt { path, offset: chunk.offset, data };
        self.pending.push_back(FileOwner::Aof.submit(write, out));
    }

    /// Handles a completed file operation. Returns whether it was the write of a chunk.
    pub(super) fn step(&mut self, ticket: Ticket, result: &Result<FileOutput, FileError>) -> bool {
        let is_chunk = self.pending.pop_front_if(|first| *first == ticket).is_some();
        if is_chunk && self.error.is_none() {
            self.error = result.as_ref().err().cloned();
        }
        is_chunk
    }

    /// Why a chunk could not be written, so that no fsync makes the files durable.
    pub(super) fn error(&self) -> Option<&FileError> {
        self.error.as_ref()
    }
}

/// The operations that fsync the loaded files. `file` is an ID that is not in use.
pub(super) fn fsync_files(paths: Vec<String>, file: FileId, config: &config::Aof) -> Vec<FileOp> {
    let marker = config.path(&marker_name(config));
    let mut ops = vec![
        FileOp::Open { file, path: marker.clone(), mode: OpenMode::Create },
        FileOp::Close { file },
    ];
    for path in paths {
        ops.push(FileOp::Open { file, path, mode: OpenMode::Append });
        ops.push(FileOp::Sync { file });
        ops.push(FileOp::Close { file });
    }
    ops.push(FileOp::Remove { path: marker });
    ops
}

fn marker_name(config: &config::Aof) -> String {
    format!("{}.fsync-pending", config.filename)
}
