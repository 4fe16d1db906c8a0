//! The consistency check must report when another client modifies its counters.

use super::checker::Check;
use super::sandbox::Sandbox;
use anyhow::{Result, ensure};

/// Runs a command from the tutorial's second terminal.
fn other_tab(sandbox: &Sandbox, line: &str) -> Result<String> {
    let said = sandbox.sh_ok(&format!("redis-cli -c -p 7000 {line}"))?;
    let value = said.lines().find(|line| !line.is_empty() && !line.starts_with("->"));
    Ok(value.unwrap_or_default().trim().to_string())
}

pub(super) fn run(sandbox: &mut Sandbox) -> Result<()> {
    sandbox.cluster()?;
    let mut check = Check::patient(sandbox)?;
    // Like `set key_217 0`, but returns the value that is lost.
    let before: u64 = other_tab(sandbox, "getset key_217 0")?.parse()?;
    let seen = check.until(|seen| seen.lost > 0)?;
    ensure!(before > 0 && seen.lost == before, "it was {before} before: {seen:?}");
    let (seen, _, code) = check.end()?;
    ensure!(code == 1, "rc {code}, {seen:?}");
    sandbox.fact("lost", "| K lost |, rc 1");

    let mut check = Check::patient(sandbox)?;
    other_tab(sandbox, "incrby key_217 1000")?;
    let seen = check.until(|seen| seen.noack > 0)?;
    ensure!(seen.noack == 1000, "{seen:?}");
    let (seen, _, code) = check.end()?;
    ensure!(code == 0 && seen.lost == 0, "rc {code}, {seen:?}");
    sandbox.fact("noack", "| K noack |, rc 0");
    Ok(())
}
