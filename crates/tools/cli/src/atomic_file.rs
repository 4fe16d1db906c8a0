//! Atomic file replacement: an interrupted backup keeps the previous one and leaves no partial
//! file.

use rustix::fs::{AtFlags, CWD, Mode, OFlags, linkat, openat};
use std::fs::{self, File, OpenOptions, Permissions};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt, fchown};
use std::path::{Path, PathBuf};

/// The file has all the data, so other users get no access to a new one.
const MODE: u32 = 0o660;

/// A file that replaces its destination only when it is complete.
pub(super) struct AtomicFile {
    pub(super) file: File,
    /// The destination; `None` if the file is written in place.
    path: Option<PathBuf>,
}

impl AtomicFile {
    /// Starts a file, keeping the owner and permissions of an existing one. Writes in place if
    /// `path` is a special file, such as a pipe, or its directory is not writable.
    pub(super) fn create(path: &Path) -> io::Result<Self> {
        let path = path.canonicalize().unwrap_or_else(|_| path.to_path_buf());
        let before = fs::metadata(&path).ok();
        if before.as_ref().is_none_or(fs::Metadata::is_file)
            && let Ok(file) = nameless(&path)
        {
            if let Some(before) = before {
                // Only root can change the owner.
                let _ = fchown(&file, Some(before.uid()), Some(before.gid()));
                file.set_permissions(Permissions::from_mode(before.mode() & 0o777))?;
            }
            return Ok(AtomicFile { file, path: Some(path) });
        }
        let file =
            OpenOptions::new().write(true).create(true).truncate(true).mode(MODE).open(&path)?;
        Ok(AtomicFile { file, path: None })
    }

    /// Moves the complete file to its destination.
    pub(super) fn commit(self) -> io::Result<()> {
        let Some(path) = self.path else { return Ok(()) };
        self.file.sync_all()?;
        let mut temp_path = path.clone().into_os_string();
        temp_path.push(format!(".{}.part", std::process::id()));
        let own = format!("/proc/self/fd/{}", self.file.as_raw_fd());
        linkat(CWD, own, CWD, &temp_path, AtFlags::SYMLINK_FOLLOW)?;
        fs::rename(&temp_path, &path).inspect_err(|_| {
            let _ = fs::remove_file(&temp_path);
        })
    }
}

/// Creates an unnamed file in the directory of `path`; it disappears if the process exits.
fn nameless(path: &Path) -> io::Result<File> {
    let dir = path.parent().filter(|dir| !dir.as_os_str().is_empty());
    let flags = OFlags::TMPFILE | OFlags::WRONLY | OFlags::CLOEXEC;
    let mode = Mode::from_raw_mode(MODE);
    Ok(File::from(openat(CWD, dir.unwrap_or(Path::new(".")), flags, mode)?))
}
