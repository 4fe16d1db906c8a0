//! The paths of the source tree, the target directory and Cargo.
//!
//! Tasks work from any directory inside the tree.

use anyhow::{Context, Result, ensure};
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The root of the source tree: the one that Cargo is running in. It may differ from the one
/// that this code was compiled in, if several trees share a target directory.
pub fn root() -> PathBuf {
    let here = std::env::var_os("CARGO_MANIFEST_DIR");
    let here = here.map_or_else(|| PathBuf::from(env!("CARGO_MANIFEST_DIR")), PathBuf::from);
    let crates = here.ancestors().find(|dir| dir.ends_with("crates"));
    crates.and_then(Path::parent).expect("every crate is below crates/").to_path_buf()
}

/// Where Cargo puts what it builds.
pub fn target_dir() -> PathBuf {
    match std::env::var_os("CARGO_TARGET_DIR") {
        Some(dir) => root().join(dir),
        None => root().join("target"),
    }
}

/// The Cargo that runs this task.
pub fn cargo() -> OsString {
    std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into())
}

/// Builds `holdfast` with the `dist` profile, and returns its path.
pub fn build_dist() -> Result<PathBuf> {
    let mut cargo = Command::new(cargo());
    cargo.args(["build", "--profile=dist", "-p", "holdfast"]).current_dir(root());
    let status = cargo.status().context("starting cargo")?;
    ensure!(status.success(), "cannot build holdfast; pass --ours PATH to use an existing binary");
    Ok(target_dir().join("dist/holdfast"))
}
