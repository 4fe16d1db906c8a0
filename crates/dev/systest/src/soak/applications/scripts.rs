//! Compares the Lua scripts of third-party packages with Redis: scripts.py finds them, runs them on
//! both servers, and reports differences.

use super::super::servers::server;
use super::{Packages, python};
use anyhow::{Context, Result, ensure};
use testkit::Program;

/// What the row is called.
pub(super) const NAME: &str = "scripts of packages";
/// Where Debian puts Sidekiq and php-redis.
const INSTALLED: [&str; 2] = ["/usr/share/rubygems-integration/all/gems", "/usr/lib/php"];

/// Compares a server of this kind with Redis's; the line of results.
pub(super) fn compare(program: Program, packages: &Packages) -> Result<String> {
    let redis = server(Program::Redis).try_start()?;
    let other = server(program).try_start()?;
    let mut command = python();
    command.arg(testkit::tree::root().join("crates/dev/systest/src/soak/applications/scripts.py"));
    command.args([&redis, &other].map(|server| server.port.to_string()));
    command.args([&packages.node, &packages.python]).args(INSTALLED);
    let output = command.output().context("Debian's Python")?;
    let said = String::from_utf8_lossy(&output.stdout);
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{said}{errors}");
    Ok(said.lines().last().unwrap_or_default().to_string())
}
