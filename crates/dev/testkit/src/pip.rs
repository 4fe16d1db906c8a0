//! PyPI packages for the client programs that tests run.

use crate::package_cache::cached;
use anyhow::Result;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Installs packages with pinned versions in `cache`, and returns the value for `PYTHONPATH`.
pub fn packages(cache: &Path, packages: &[&str]) -> Result<PathBuf> {
    cached(cache, packages, |dir| {
        let mut pip = Command::new("timeout");
        pip.args(["300", "/usr/bin/python3", "-m", "pip", "install", "--quiet"]);
        pip.arg("--target").arg(dir).args(packages);
        pip
    })
}
