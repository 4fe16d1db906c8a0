//! Keeps a deployment's server with a relative `dir` from starting empty only because it has
//! another working directory than before. If all servers did, they would found a new deployment.

use crate::process::path_of;
use config::Config;
use lossless::StateFile;
use std::path::{Path, PathBuf};
use std::{env, fs, io};

/// The directory that has the server's files.
#[derive(Debug, thiserror::Error)]
#[error(
    "'dir' is relative to the working directory, where this server has no files. Its files are in \
     '{}'. Nothing was changed. Start the server as before, or set 'dir' to an absolute path.",
    .0.display()
)]
pub(super) struct FilesElsewhere(PathBuf);

/// Looks for the server's files in its last working directory, and in that of its configuration
/// file. Then records the present one.
pub(super) fn check(config: &Config) -> Result<(), FilesElsewhere> {
    let dir = path_of(&config.process.dir);
    let Ok(file) = std::path::absolute(&config.process.source.path) else { return Ok(()) };
    if !config.is_declared() || dir.is_absolute() {
        return Ok(());
    }
    let link = link_path(&file, config.main_port());
    let last = link.as_ref().and_then(|link| fs::read_link(link).ok());
    let has_state = |dir: &Path| dir.join(StateFile::file_name(config.main_port())).exists();
    let mut candidates =
        last.as_deref().into_iter().chain(file.parent()).map(|base| base.join(dir));
    if !has_state(dir)
        && let Some(earlier) = candidates.find(|earlier| has_state(earlier))
    {
        return Err(FilesElsewhere(earlier.components().collect()));
    }
    // A service or a container may have no home directory that it can write to. Its working
    // directory does not change.
    let _ = link.as_deref().map(record);
    Ok(())
}

/// The symbolic link to the last working directory of the server with this file and port.
fn link_path(file: &Path, port: u16) -> Option<PathBuf> {
    let links = env::home_dir()?.join(".local/state/holdfast");
    let names = file.iter().filter(|name| *name != "/" && *name != "..");
    Some(links.join(PathBuf::from_iter(names)).join(port.to_string()))
}

fn record(link: &Path) -> io::Result<()> {
    link.parent().map(fs::create_dir_all).transpose()?;
    if link.is_symlink() {
        fs::remove_file(link)?;
    }
    std::os::unix::fs::symlink(env::current_dir()?, link)
}
