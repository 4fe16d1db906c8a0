//! Folders of packages for programs that tests run: fetched the first time, never committed.

use anyhow::{Context, Result, ensure};
use std::fs;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::path::{Path, PathBuf};
use std::process::Command;

/// A folder in this one with these packages, each with its version; `install` gives what puts them
/// there.
pub(crate) fn cached(
    cache: &Path,
    packages: &[&str],
    install: impl FnOnce(&Path) -> Command,
) -> Result<PathBuf> {
    // All their names together are longer than that of a folder may be.
    let digest = BuildHasherDefault::<DefaultHasher>::default().hash_one(packages);
    let home = cache.join(format!("packages-{digest:016x}"));
    if !home.exists() {
        fs::create_dir_all(cache)?;
        // It gets its name when it is complete.
        let folder = tempfile::tempdir_in(cache)?;
        let mut command = install(folder.path());
        let output = command.output().context("no coreutils")?;
        let (status, said) = (output.status, String::from_utf8_lossy(&output.stderr));
        ensure!(status.success(), "this needs {command:?} and its registry: {status}: {said}");
        let renamed = fs::rename(folder.path(), &home);
        // Another test may have been quicker.
        ensure!(home.exists(), "a folder for packages: {renamed:?}");
    }
    Ok(home)
}
