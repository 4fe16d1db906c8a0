//! Packages of npm for programs that tests run.

use crate::package_cache::cached;
use anyhow::Result;
use std::path::{Path, PathBuf};
use std::process::Command;

/// What `NODE_PATH` must say to find these packages, each with its version. They are kept in this
/// folder.
pub fn modules(cache: &Path, packages: &[&str]) -> Result<PathBuf> {
    let home = cached(cache, packages, |folder| {
        let mut npm = Command::new("timeout");
        npm.args(["120", "npm", "install", "--no-audit", "--no-fund"]).args(packages);
        npm.arg("--prefix").arg(folder);
        npm
    })?;
    Ok(home.join("node_modules"))
}
