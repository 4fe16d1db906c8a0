//! The property tests once, then the simulator, with seeds that no earlier run has used.

use crate::options::Options;
use anyhow::{Result, bail, ensure};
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
    // AOF; servers that Sentinels monitor; and lossless mode.
    for (mode, share) in [
        ("", 0.05),
        ("--mixed", 0.05),
        ("--migrations", 0.05),
        ("--lossless --migrations", 0.05),
        ("--operator", 0.05),
        ("--proxies", 0.05),
        ("--pubsub", 0.05),
        ("--deployments", 0.05),
        ("--streams", 0.1),
        ("--outages", 0.1),
        ("--sentinels", 0.05),
        ("--mixed --sentinels", 0.05),
        ("--lossless", 0.05),
        ("--lossless --mixed", 0.05),
        ("--lossless --mixed --sentinels", 0.05),
        ("--lossless --outages", 0.05),
        ("--lossless --sentinels", 0.05),
        ("--lossless --replication", 0.05),
    ] {
        let seconds = (minutes * 60.0 * share).ceil();
        let mut command = Command::new("cargo");
        command.args(["sim"]);
        command.args(mode.split_whitespace());
        command.args(["--for", &format!("{seconds}s"), "--seed", &first.to_string()]);
        ensure!(command.status()?.success(), "a simulation failed");
    }
    Ok(())
}
