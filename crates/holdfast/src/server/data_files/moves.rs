//! Renames the files of lossless mode when a server has moved to another port.

use driver::LogSink;
use lossless::{StateFile, WitnessService};
use machine::Level;
use std::path::Path;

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
    let names: [fn(u16) -> String; 4] = [
        node::restart_record_name,
        node::SharedSettings::file_name,
        WitnessService::file_name,
        StateFile::file_name,
    ];
    for [from, to] in names.map(|name| [old, new].map(name)) {
        if exists(&from) && !exists(&to) {
            std::fs::rename(dir.join(&from), dir.join(&to))
                .map_err(|error| format!("Cannot rename '{from}' to '{to}': {error}"))?;
            log(Level::Notice, &format!("The port has changed: renamed '{from}' to '{to}'"));
        }
    }
    Ok(())
}
