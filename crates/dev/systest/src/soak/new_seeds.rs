//! The property tests once, then the simulator, with seeds that no earlier run has used.

use crate::options::Options;
use anyhow::{Result, ensure};
use std::process::Command;

/// Derives the seeds from the time, so that each run differs.
pub(crate) fn run(options: &Options) -> Result<()> {
    let now = std::time::SystemTime::UNIX_EPOCH.elapsed()?.as_secs();
    let (first, minutes) = (now * 1000, (options.hours * 60.0).ceil().max(1.0));
    let mut properties = Command::new("cargo");
    properties.args(["test", "-q", "-p", "store", "-p", "wire"]);
    properties.env("PROPTEST_RNG_SEED", first.to_string());
    ensure!(
        properties.status()?.success(),
        "a property test failed with PROPTEST_RNG_SEED={first}"
    );
    for (_, mode, _, share) in testkit::simulations::MODES {
        let seconds = (minutes * 60.0 * share).ceil();
        let mut command = Command::new("cargo");
        command.arg("sim").args(mode.split_whitespace());
        command.args(["--for", &format!("{seconds}s"), "--seed", &first.to_string()]);
        ensure!(command.status()?.success(), "a simulation failed");
    }
    Ok(())
}
