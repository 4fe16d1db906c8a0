//! Packages of PyPI for programs that tests run.

use crate::package_cache::cached;
use anyhow::Result;
use std::path::{Path, PathBuf};
use std::process::Command;

/// What `PYTHONPATH` must say for Debian's Python to find these packages, each with its version.
/// They are kept in this folder.
pub fn packages(cache: &Path, packages: &[&str]) -> Result<PathBuf> {
    cached(cache, packages, |folder| {
        let mut pip = Command::new("timeout");
        pip.args(["300", "/usr/bin/python3", "-m", "pip", "install", "--quiet"]);
        pip.arg("--target").arg(folder).args(packages);
        pip
    })
}
