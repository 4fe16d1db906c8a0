//! What lossless mode needs to know when a server or its directory has moved.

use lossless::{StateFile, WitnessService};
use machine::Level;
use shell::LogSink;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::UNIX_EPOCH;

/// Gives the state of the server on port `old` to the one on port `new`, which has taken its data.
/// Without it, a primary would found a second shard.
///
/// # Errors
/// A file cannot be renamed.
pub(super) fn follow_port(
    dir: &Path,
    [old, new]: [u16; 2],
    log: &mut LogSink,
) -> Result<(), String> {
    let exists = |name: &str| dir.join(name).exists();
    if !exists(&StateFile::file_name(old)) || exists(&StateFile::file_name(new)) {
        return Ok(());
    }
    // The state file comes last, so that the next start completes an interrupted move.
    let names: [fn(u16) -> String; 3] =
        [node::restart_record_name, WitnessService::file_name, StateFile::file_name];
    for [from, to] in names.map(|name| [old, new].map(name)) {
        if exists(&from) && !exists(&to) {
            std::fs::rename(dir.join(&from), dir.join(&to))
                .map_err(|error| format!("Cannot rename '{from}' to '{to}': {error}"))?;
            log(Level::Notice, &format!("The port has changed: renamed '{from}' to '{to}'"));
        }
    }
    Ok(())
}

/// A number that differs between a directory and a copy of it. The root directories of two file
/// systems have the same inode number, but were created at different times.
pub(super) fn directory_id(dir: &Path) -> u64 {
    let Ok(metadata) = dir.metadata() else { return 0 };
    let created = metadata.created().ok().and_then(|time| time.duration_since(UNIX_EPOCH).ok());
    metadata.ino() ^ created.map_or(0, |since| since.as_nanos() as u64)
}
