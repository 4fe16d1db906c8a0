//! A file that takes its place when it is whole: a backup that breaks off does not cost the last
//! one, and leaves nothing behind.

use rustix::fs::{AtFlags, CWD, Mode, OFlags, linkat, openat};
use std::fs::{self, File, OpenOptions, Permissions};
use std::io::{self, Write};
use std::os::fd::AsRawFd;
use std::os::unix::fs::{MetadataExt, PermissionsExt, fchown};
use std::path::{Path, PathBuf};

/// See the module's documentation.
pub(super) struct WholeFile {
    file: File,
    /// Where it is to stand; none if it is written in place.
    path: Option<PathBuf>,
}

impl WholeFile {
    /// Begins a file. One that is there keeps its owner and who may read it. In place is written
    /// what is no ordinary file, such as a pipe, and what lies in a folder that takes no new ones.
    pub(super) fn create(path: &Path) -> io::Result<Self> {
        let path = path.canonicalize().unwrap_or_else(|_| path.to_path_buf());
        let before = fs::metadata(&path).ok();
        if before.as_ref().is_none_or(fs::Metadata::is_file)
            && let Ok(file) = nameless(&path)
        {
            if let Some(before) = before {
                // Only root may give a file away.
                let _ = fchown(&file, Some(before.uid()), Some(before.gid()));
                file.set_permissions(Permissions::from_mode(before.mode() & 0o777))?;
            }
            return Ok(WholeFile { file, path: Some(path) });
        }
        let file = OpenOptions::new().write(true).create(true).truncate(true).open(&path)?;
        Ok(WholeFile { file, path: None })
    }

    /// It is whole: it takes its place.
    pub(super) fn keep(self) -> io::Result<()> {
        let Some(path) = self.path else { return Ok(()) };
        self.file.sync_all()?;
        let mut beside = path.clone().into_os_string();
        beside.push(format!(".{}.part", std::process::id()));
        let own = format!("/proc/self/fd/{}", self.file.as_raw_fd());
        linkat(CWD, own, CWD, &beside, AtFlags::SYMLINK_FOLLOW)?;
        fs::rename(&beside, &path).inspect_err(|_| {
            let _ = fs::remove_file(&beside);
        })
    }
}

/// A file without a name in the folder of `path`: it goes with the process.
fn nameless(path: &Path) -> io::Result<File> {
    let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty());
    let flags = OFlags::TMPFILE | OFlags::WRONLY | OFlags::CLOEXEC;
    let mode = Mode::from_raw_mode(0o644);
    Ok(File::from(openat(CWD, folder.unwrap_or(Path::new(".")), flags, mode)?))
}

impl Write for WholeFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.file.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}
