//! Finds the programs that Holdfast is compared with.

use anyhow::{Context, Result, bail};
use std::path::{Path, PathBuf};
use std::process::Command;

const BUILD_VALKEY: &str = include_str!("valkey.sh");

/// The Valkey in the user's cache. If it is missing and `build` is set, it is built first.
pub fn cached_valkey(build: bool) -> Result<Option<PathBuf>> {
    let home = std::env::var_os("HOME").context("HOME is not set")?;
    let cache = Path::new(&home).join(".cache/holdfast-peers");
    let path = cache.join("valkey/valkey-server");
    if !path.exists() && build {
        eprintln!("building Valkey in {}", cache.display());
        let status = Command::new("bash").args(["-c", BUILD_VALKEY, "peers"]).arg(&cache).status();
        if !status?.success() {
            bail!("Valkey does not build");
        }
    }
    Ok(path.exists().then_some(path))
}

/// Looks up a program in `PATH`.
pub fn on_path(program: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH")?;
    std::env::split_paths(&path).map(|dir| dir.join(program)).find(|file| file.is_file())
}
