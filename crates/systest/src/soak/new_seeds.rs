//! The property tests once, then the simulator, with seeds that no earlier run has used.

use crate::options::Options;
use anyhow::{Result, bail};
use std::process::Command;

/// Derives the seeds from the time, so that each run differs.
pub(crate) fn run(options: &Options) -> Result<()> {
    let now = std::time::SystemTime::UNIX_EPOCH.elapsed()?.as_secs();
    let (first, minutes) = (now * 1000, (options.hours * 60.0).ceil().max(1.0));
    let mut properties = Command::new("cargo");
    properties.args(["test", "-q", "-p", "store", "-p", "wire"]);
    properties.env("PROPTEST_RNG_SEED", first.to_string());
    if !properties.status()?.success() {
        bail!("a property test failed; PROPTEST_RNG_SEED was {first}");
    }
    // The usual faults, with and without subscribers, streams and proxies; outages of servers with
    // AOF; and servers that Sentinels monitor.
    for (mode, share) in [
        (None, 0.3),
        (Some("--proxies"), 0.15),
        (Some("--listeners"), 0.15),
        (Some("--streams"), 0.1),
        (Some("--outages"), 0.2),
        (Some("--sentinels"), 0.1),
    ] {
        let seconds = (minutes * 60.0 * share).ceil();
        let mut command = Command::new("cargo");
        command.args(["run", "--release", "-q", "-p", "sim", "--bin", "sim", "--"]).args(mode);
        command.args(["--for", &format!("{seconds}s"), "--seed", &first.to_string()]);
        if !command.status()?.success() {
            bail!("a simulation failed");
        }
    }
    Ok(())
}
