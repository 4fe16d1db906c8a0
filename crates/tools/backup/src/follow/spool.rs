//! The segments that wait for the location, as files in `TMPDIR`. The servers' backlogs may no
//! longer have their writes, so the files outlast the process, and the next process uploads them.

use super::note;
use crate::archive::Archive;
use crate::manifest::hex;
use crate::segment::{Header, StoredSegment};
use crate::{Error, Result};
use client::table::plural;
use object_storage::SpillBuffer;
use sha2::{Digest, Sha256};
use std::fs::{self, DirBuilder, File, TryLockError};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Beyond this size, the files leave a tenth of their disk free. A server may use it too.
const SMALL_SPOOL: u64 = 64 << 20;
/// The directory for temporary files that outlast a reboot.
const LASTING_TMPDIR: &str = "/var/tmp";

/// A directory with one file for each segment, which is named by its number.
pub(super) struct Spool {
    path: PathBuf,
    /// The directory, which is locked against a second process.
    directory: File,
    /// The size of the files that this process has written.
    bytes: u64,
}

impl Spool {
    /// Creates the directory for this log of a location, or opens it.
    pub(super) fn open(archive: &Archive, log: u32) -> io::Result<Self> {
        let path = path_of(archive, log);
        DirBuilder::new().recursive(true).mode(0o700).create(&path)?;
        // Other users can write to /tmp, and must not add writes to the log.
        let metadata = fs::symlink_metadata(&path)?;
        if !metadata.is_dir() || metadata.uid() != rustix::process::geteuid().as_raw() {
            return Err(io::Error::new(ErrorKind::PermissionDenied, "it belongs to another user"));
        }
        let directory = File::open(&path)?;
        directory.try_lock().map_err(|error| match error {
            TryLockError::WouldBlock => ErrorKind::WouldBlock.into(),
            TryLockError::Error(error) => error,
        })?;
        Ok(Spool { path, directory, bytes: 0 })
    }

    /// Writes a segment durably, and returns its file.
    pub(super) fn add(&mut self, number: u64, bytes: &[u8]) -> io::Result<PathBuf> {
        let disk = rustix::fs::fstatvfs(&self.directory)?;
        if self.bytes > SMALL_SPOOL && disk.f_bavail < disk.f_blocks / 10 {
            return Err(io::Error::other("less than a tenth of its disk is free"));
        }
        let path = self.file(number);
        let mut file = File::create(&path)?;
        file.write_all(bytes)?;
        file.sync_data()?;
        self.directory.sync_all()?;
        self.bytes += bytes.len() as u64;
        Ok(path)
    }

    /// Removes a segment that the location has. The next process ignores one that remains.
    pub(super) fn remove(&self, number: u64) {
        let _ = fs::remove_file(self.file(number));
    }

    /// Removes the directory, once no segment in it is needed.
    pub(super) fn close(self) {
        let _ = fs::remove_dir_all(&self.path);
    }

    fn file(&self, number: u64) -> PathBuf {
        self.path.join(number.to_string())
    }

    /// In ascending order.
    fn numbers(&self) -> io::Result<Vec<u64>> {
        let mut numbers = Vec::new();
        for entry in fs::read_dir(&self.path)? {
            numbers.extend(entry?.file_name().to_str().and_then(|name| name.parse::<u64>().ok()));
        }
        numbers.sort_unstable();
        Ok(numbers)
    }
}

/// A copy of a location has the same log ID, so the name also depends on the location.
fn path_of(archive: &Archive, log: u32) -> PathBuf {
    let location = hex(Sha256::new_with_prefix(archive.location()));
    parent_directory().join(format!("holdfast-spool-{log:08x}-{}", &location[..8]))
}

/// `TMPDIR`, unless that is /tmp, which most systems empty when they boot. A container may have no
/// other writable directory.
fn parent_directory() -> PathBuf {
    let temporary = std::env::temp_dir();
    let has_lasting = || rustix::fs::access(LASTING_TMPDIR, rustix::fs::Access::WRITE_OK).is_ok();
    if temporary == Path::new("/tmp") && has_lasting() { LASTING_TMPDIR.into() } else { temporary }
}

pub(super) fn read(path: &Path) -> io::Result<SpillBuffer> {
    let mut bytes = SpillBuffer::default();
    io::copy(&mut File::open(path)?, &mut bytes)?;
    Ok(bytes)
}

/// Uploads the segments that an earlier process has left, if they continue the location's `last`
/// segment. Returns the last segment afterwards.
pub(super) fn upload_left_over(archive: &Archive, mut last: Header) -> Result<Header> {
    let path = path_of(archive, last.log);
    if !path.exists() {
        return Ok(last);
    }
    let failed = |error: io::Error| match error.kind() {
        ErrorKind::WouldBlock => archive.other_writer(),
        _ => Error::File(path.display().to_string(), error),
    };
    let (spool, mut uploaded) = (Spool::open(archive, last.log).map_err(failed)?, 0);
    for number in spool.numbers().map_err(failed)? {
        let bytes = read(&spool.file(number)).map_err(failed)?;
        let header = match StoredSegment::read(&bytes[..], number) {
            Ok(segment) => segment.header().clone(),
            // The process was killed while it wrote this file.
            Err(error) if error.kind() != ErrorKind::Unsupported => break,
            Err(error) => return Err(failed(error)),
        };
        if number == last.number + 1 && !last.cursors.is_empty() {
            archive.add_segment(&header, Arc::new(bytes))?;
            (last, uploaded) = (header, uploaded + 1);
        } else if archive.tail(number, number)?.is_none_or(|tail| tail.header != header) {
            // A process on another host has continued the log meanwhile, or the log is damaged.
            let path = path.display();
            note(format_args!("The segments in {path} no longer fit the log, and are deleted"));
            break;
        }
    }
    if uploaded > 0 {
        note(format_args!("Stored {} that had waited in TMPDIR", plural(uploaded, "segment")));
    }
    spool.close();
    Ok(last)
}
