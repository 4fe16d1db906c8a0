//! What comes with twemproxy: its tests, its sample file, its init script.

use anyhow::{Context, Result};
use std::path::PathBuf;
use std::process::Command;

const OBTAIN: &str = include_str!("twemproxy.sh");

/// The directory with `tests`, `conf` and `scripts`, downloaded unless it is there.
pub(crate) fn obtain() -> Result<PathBuf> {
    let dir = testkit::peers::cache_dir()?.join("twemproxy-0.5");
    testkit::run_checked(Command::new("bash").args(["-c", OBTAIN, "twemproxy"]).arg(&dir))
        .context("downloading twemproxy's source")?;
    Ok(dir)
}

/// Runs a script where ports, processes and mounts are its own, for ten minutes at most: what comes
/// with twemproxy has fixed ports and paths, and ends processes by name. Nothing outlives it.
pub(crate) fn apart(script: &str) -> Command {
    let mut command = Command::new("timeout");
    command.args(["--foreground", "--signal=KILL", "600", "unshare"]);
    if !rustix::process::geteuid().is_root() {
        command.arg("--map-root-user");
    }
    command.args(["--net", "--pid", "--mount-proc", "--kill-child", "bash", "-ec"]);
    // The shell stays to the end: as the first process, it has to collect daemons that have ended.
    command.arg(format!("ip link set lo up\n{script}\nexit")).arg("apart");
    command
}
