//! Deletes the stored copy IDs of lossless mode before an AOF is truncated.
//!
//! A server that kept its copy ID would count as in sync although it lacks acknowledged writes.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, fchown};
use std::path::Path;
use tempfile::NamedTempFile;

/// Durably removes the `copy` line of every `lossless-*.conf` in the directory above that of `aof`.
/// Servers can share a directory, and deleting the ID of another one only costs it a resync.
pub(super) fn delete_stored(aof: &Path) -> Result<(), String> {
    let failed = |path: &Path, error: io::Error| {
        format!("Cannot delete the lossless copy ID in {}: {error}, aborting...", path.display())
    };
    let parent = aof.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let absolute = std::path::absolute(parent).map_err(|error| failed(parent, error))?;
    // They differ if appendonlydir is a symbolic link.
    let resolved = absolute.join("..");
    for dir in absolute.parent().into_iter().chain([resolved.as_path()]) {
        let entries = match fs::read_dir(dir) {
            // The AOF may be a copy in a home directory.
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
                eprintln!("Cannot look for lossless-PORT.conf in {}: {error}", dir.display());
                continue;
            }
            entries => entries.map_err(|error| failed(dir, error))?,
        };
        for entry in entries {
            let path = entry.map_err(|error| failed(dir, error))?.path();
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            if name.starts_with("lossless-") && name.ends_with(".conf") {
                remove_line(dir, &path).map_err(|error| failed(&path, error))?;
            }
        }
    }
    Ok(())
}

fn remove_line(dir: &Path, path: &Path) -> io::Result<()> {
    let text = fs::read_to_string(path)?;
    let is_copy = |line: &str| line.split_whitespace().next() == Some("copy");
    if !text.lines().any(is_copy) {
        return Ok(());
    }
    // The server accepts a file without a checksum, and adds one at its next save.
    let is_kept = |line: &&str| !is_copy(line) && !line.contains("#+ checksum");
    let kept: String = text.split_inclusive('\n').filter(is_kept).collect();
    let (original, temporary) = (fs::metadata(path)?, NamedTempFile::new_in(dir)?);
    let mut file = temporary.as_file();
    // The server must still be able to read the file after root has run this tool.
    if file.metadata()?.uid() != original.uid() {
        fchown(file, Some(original.uid()), Some(original.gid()))?;
    }
    file.set_permissions(original.permissions())?;
    file.write_all(kept.as_bytes())?;
    file.sync_all()?;
    temporary.persist(path)?;
    File::open(dir)?.sync_all()?;
    eprintln!(
        "Deleted the lossless copy ID in {}: this copy is no longer in sync.",
        path.display()
    );
    Ok(())
}
