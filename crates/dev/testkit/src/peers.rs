//! Finds the programs that Holdfast is compared with.

use anyhow::{Context, Result, ensure};
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Command;

const BUILD_VALKEY: &str = include_str!("valkey.sh");

/// The directory in which downloaded programs and test suites are kept.
pub fn cache_dir() -> Result<PathBuf> {
    let home = std::env::var_os("HOME").context("HOME is not set")?;
    Ok(Path::new(&home).join(".cache/holdfast-peers"))
}

/// The server of a conda-forge package, such as `redis-server` 7.2. The package is installed in
/// the user's cache on first use.
pub fn conda_server(package: &str, version: &str) -> Result<PathBuf> {
    conda_program(package, version, package)
}

/// The same for a program that is not named after its package.
pub fn conda_program(package: &str, version: &str, program: &str) -> Result<PathBuf> {
    let cache = cache_dir()?;
    let prefix = cache.join(format!("{package}-{version}"));
    std::fs::create_dir_all(&cache)?;
    // Tests run in parallel, in several processes.
    let lock = File::create(cache.join("conda.lock"))?;
    lock.lock()?;
    let path = prefix.join("bin").join(program);
    if !path.exists() {
        let mut command = Command::new("micromamba");
        command.args(["create", "-y", "-q", "-c", "conda-forge", "-p"]).arg(&prefix);
        crate::run_checked(command.arg(format!("{package}={version}")))?;
    }
    Ok(path)
}

/// The Valkey that benchmarks use, built with its makers' compiler options. If it is missing and
/// `build` is set, it is built first.
pub fn cached_valkey(build: bool) -> Result<Option<PathBuf>> {
    let cache = cache_dir()?;
    let path = cache.join("valkey/valkey-server");
    if !path.exists() && build {
        eprintln!("building Valkey in {}", cache.display());
        let status = Command::new("bash").args(["-c", BUILD_VALKEY, "peers"]).arg(&cache).status();
        ensure!(status?.success(), "Valkey does not build");
    }
    Ok(path.exists().then_some(path))
}

/// Looks up a program in `PATH`.
pub fn on_path(program: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH")?;
    std::env::split_paths(&path).map(|dir| dir.join(program)).find(|file| file.is_file())
}
