//! Builds a release from the Git history.

use anyhow::{Context, Result};
use std::fs;
use std::path::PathBuf;
use std::process::Command;
use testkit::{run_checked, tree};

/// The commit of version 0.4.0. A rolling upgrade works only from the previous release.
pub(super) const PREVIOUS: &str = "e6e559fb";

/// Returns the release's executable, which is built once and kept in the target directory.
pub(super) fn build(commit: &str) -> Result<PathBuf> {
    let executable = tree::target_dir().join(format!("holdfast-{commit}"));
    if executable.exists() {
        return Ok(executable);
    }
    // Outside this tree, whose `.cargo/config.toml` would otherwise apply to the build.
    let scratch = testkit::TestDir::new();
    let (archive, source) = (scratch.path("source.tar"), scratch.data());
    let mut git = Command::new("git");
    git.args(["archive", commit, "--output"]).arg(&archive).current_dir(tree::root());
    run_checked(&mut git)
        .context("this needs the full Git history; otherwise use --release PATH")?;
    run_checked(Command::new("tar").arg("-xf").arg(&archive).current_dir(&source))?;
    println!("Building the release at {commit}");
    let mut cargo = Command::new(tree::cargo());
    cargo.args(["build", "--locked", "--bin", "holdfast", "--target-dir", "target"]);
    run_checked(cargo.current_dir(&source))?;
    // An interrupted copy must not pass for the executable.
    let partial = executable.with_extension("partial");
    fs::create_dir_all(tree::target_dir())?;
    fs::copy(source.join("target/debug/holdfast"), &partial)?;
    fs::rename(&partial, &executable)?;
    Ok(executable)
}
