//! Runs `holdfast check`, and parses its counters.

use crate::Process;
use anyhow::{Context, Result};
use rustix::process::Signal;
use std::process::{Command, Stdio};

/// A running `holdfast check`. It is killed when dropped.
pub struct ConsistencyCheck(Process);

/// What a check has counted.
#[derive(Debug)]
pub struct CheckReport {
    /// Whether it has exited with status 0.
    pub is_success: bool,
    /// The longest time for which a group of slots was not served, in seconds.
    pub gap: f64,
    /// The longest that an acknowledged write took, in seconds.
    pub slowest: f64,
    /// Acknowledged, and not there any more.
    pub lost: u64,
    /// There without having been acknowledged.
    pub unacknowledged: u64,
    /// Reads and writes that failed.
    pub errors: u64,
    /// The causes of the errors.
    pub causes: String,
    /// Writes that were acknowledged.
    pub writes: u64,
}

impl ConsistencyCheck {
    /// Starts a command line of `holdfast check`, with the options for a JSON report added.
    pub fn start(command: &mut Command) -> Result<Self> {
        command.args(["--json", "--no-auth-warning"]).stdin(Stdio::null()).stdout(Stdio::piped());
        Ok(Self(Process::spawn(command)?))
    }

    /// Stops the check, and returns its report.
    pub fn stop(self) -> Result<CheckReport> {
        self.0.signal(Signal::TERM);
        let output = self.0.try_output()?;
        let text = String::from_utf8(output.stdout)?;
        let report: serde_json::Value = serde_json::from_str(&text).context(text)?;
        let metric = |name: &str| report[name].as_f64().with_context(|| format!("no {name}"));
        let count = |name: &str| metric(name).map(|n| n as u64);
        Ok(CheckReport {
            is_success: output.status.success(),
            causes: report["errors"].to_string().trim_matches(['{', '}']).to_string(),
            gap: metric("longest_unavailability_s")?,
            slowest: metric("slowest_write_s")?,
            lost: count("lost")?,
            unacknowledged: count("unacknowledged")?,
            errors: count("read_errors")? + count("write_errors")?,
            writes: count("writes")?,
        })
    }
}
