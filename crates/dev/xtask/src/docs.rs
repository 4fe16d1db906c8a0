//! `cargo xtask docs`: regenerates the configuration reference.

use anyhow::{Result, ensure};
use std::process::Command;
use testkit::tree;

/// Writes `docs/reference/configuration.md`.
pub(crate) fn run() -> Result<()> {
    let output = Command::new(tree::cargo())
        .args(["run", "-q", "-p", "holdfast", "--", "server", "--list-directives"])
        .current_dir(tree::root())
        .output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    std::fs::create_dir_all(tree::root().join("docs/reference"))?;
    std::fs::write(tree::root().join("docs/reference/configuration.md"), output.stdout)?;
    Ok(())
}
