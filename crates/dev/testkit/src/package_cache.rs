//! A cache of third-party packages, which are downloaded on first use.

use anyhow::{Context, Result, ensure};
use std::fs;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::path::{Path, PathBuf};
use std::process::Command;

/// The subdirectory of `cache` with these packages. `install` returns the command that fills it.
pub(crate) fn cached(
    cache: &Path,
    packages: &[&str],
    install: impl FnOnce(&Path) -> Command,
) -> Result<PathBuf> {
    // The package names together would be too long for a directory name.
    let digest = BuildHasherDefault::<DefaultHasher>::default().hash_one(packages);
    let installed = cache.join(format!("packages-{digest:016x}"));
    if !installed.exists() {
        fs::create_dir_all(cache)?;
        // The directory is renamed once it is complete.
        let dir = tempfile::tempdir_in(cache)?;
        crate::run_checked(&mut install(dir.path())).context("installing from the registry")?;
        let renamed = fs::rename(dir.path(), &installed);
        // Another test may have been quicker.
        ensure!(installed.exists(), "creating the package directory: {renamed:?}");
    }
    Ok(installed)
}
