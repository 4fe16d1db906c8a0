//! Removes a large file without stalling the fsyncs of other files.
//!
//! The file system frees all blocks of a deleted file in one transaction of its journal, for which
//! the next fsync of the AOF waits, and with it every write. So the blocks are freed in steps.

use crate::scheduling::sleep_micros;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::thread;

/// A smaller file is freed at once.
const LARGE_BYTES: u64 = 16 << 20;
/// Together these free 400 MiB per second.
const STEP_BYTES: u64 = 4 << 20;
const PAUSE_MICROS: u64 = 10_000;

/// Removes the file's name. The blocks of a large file are freed on another thread.
pub(crate) fn remove(path: &Path) -> io::Result<()> {
    if let Some(file) = unlink(path)? {
        // Without the thread, the file is closed and so freed at once.
        let _ = thread::Builder::new().name("removal".into()).spawn(move || shrink(&file));
    }
    Ok(())
}

/// Returns the file if it is large, and nothing else can read it any more. An operator may be
/// copying it, or have made a hard link as a backup.
fn unlink(path: &Path) -> io::Result<Option<File>> {
    let metadata = fs::symlink_metadata(path)?;
    let is_large = metadata.is_file() && metadata.len() >= LARGE_BYTES;
    let file = is_large.then(|| File::options().write(true).open(path).ok()).flatten();
    fs::remove_file(path)?;
    let has_no_name = |file: &File| file.metadata().is_ok_and(|metadata| metadata.nlink() == 0);
    Ok(file.filter(|file| has_no_name(file) && is_only_handle(file)))
}

/// The kernel grants a write lease only on a file that is not open elsewhere.
#[cfg(target_os = "linux")]
fn is_only_handle(file: &File) -> bool {
    use std::os::fd::AsRawFd;
    /// The crate `libc` lacks this command for most targets.
    const F_SETSIG: libc::c_int = 10;
    // SAFETY: the descriptor is open, and both commands take an integer.
    let set =
        |command, value: libc::c_int| unsafe { libc::fcntl(file.as_raw_fd(), command, value) };
    // If another process opens the file meanwhile, this one gets a signal. SIGIO would be fatal.
    set(F_SETSIG, libc::SIGURG) == 0
        && set(libc::F_SETLEASE, libc::F_WRLCK) == 0
        && set(libc::F_SETLEASE, libc::F_UNLCK) == 0
}

#[cfg(not(target_os = "linux"))]
fn is_only_handle(_: &File) -> bool {
    false
}

fn shrink(file: &File) -> io::Result<()> {
    let mut len = file.metadata()?.len();
    while len > 0 {
        len = len.saturating_sub(STEP_BYTES);
        file.set_len(len)?;
        sleep_micros(PAUSE_MICROS);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_file_that_nothing_else_can_read_is_shrunk() {
        let dir = tempfile::tempdir().unwrap();
        let (path, link) = (dir.path().join("old.aof"), dir.path().join("link"));
        let create = |len| File::create(&path).unwrap().set_len(len).unwrap();

        create(LARGE_BYTES);
        let file = unlink(&path).unwrap().expect("an unused file");
        shrink(&file).unwrap();
        assert!(!path.exists() && file.metadata().unwrap().len() == 0);

        create(LARGE_BYTES);
        let _reader = File::open(&path).unwrap();
        assert!(unlink(&path).unwrap().is_none() && !path.exists());

        create(LARGE_BYTES);
        fs::hard_link(&path, &link).unwrap();
        assert!(unlink(&path).unwrap().is_none());

        std::os::unix::fs::symlink(&link, &path).unwrap();
        assert!(unlink(&path).unwrap().is_none() && link.exists());
    }
}
