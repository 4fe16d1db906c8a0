//! npm packages for the client programs that tests run.

use crate::package_cache::cached;
use anyhow::Result;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Installs packages with pinned versions in `cache`, and returns the value for `NODE_PATH`.
pub fn modules(cache: &Path, packages: &[&str]) -> Result<PathBuf> {
    let installed = cached(cache, packages, |dir| {
        let mut npm = Command::new("timeout");
        npm.args(["120", "npm", "install", "--no-audit", "--no-fund"]).args(packages);
        npm.arg("--prefix").arg(dir);
        npm
    })?;
    Ok(installed.join("node_modules"))
}
