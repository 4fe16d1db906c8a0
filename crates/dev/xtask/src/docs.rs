//! `cargo xtask docs`: regenerates the configuration reference.

use anyhow::Result;
use std::process::Command;
use testkit::tree;

/// Writes `docs/reference/configuration.md`.
pub(crate) fn run() -> Result<()> {
    let mut cargo = Command::new(tree::cargo());
    cargo.args(["run", "-q", "-p", "holdfast", "--", "server", "--list-directives"]);
    let page = testkit::checked_output(cargo.current_dir(tree::root()))?;
    Ok(std::fs::write(tree::root().join("docs/reference/configuration.md"), page)?)
}
