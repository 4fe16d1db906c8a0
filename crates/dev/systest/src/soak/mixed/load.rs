//! Runs `holdfast check` against a cluster, and parses its counters.

use super::security::Security;
use anyhow::{Context, Result, ensure};
use rustix::process::Signal;
use std::process::Stdio;
use testkit::connection::Address;
use testkit::{Process, holdfast_command};

/// A check that runs; killed when dropped.
pub(super) struct Load(Process);

/// What a check counted.
pub(super) struct Metrics {
    /// The longest time for which a group of slots was not served, in seconds.
    pub(super) gap: f64,
    /// The longest that an acknowledged write took, in seconds.
    pub(super) slowest: f64,
    /// Acknowledged, and not there any more.
    pub(super) lost: u64,
    /// There without having been acknowledged.
    pub(super) unacknowledged: u64,
    /// Reads and writes that failed.
    pub(super) errors: u64,
    /// The causes of the errors.
    pub(super) causes: String,
    /// Writes that were acknowledged.
    pub(super) writes: u64,
}

impl Load {
    /// Starts it with these nodes to begin with.
    pub(super) fn start(nodes: &[Address], security: Option<&Security>) -> Result<Self> {
        let mut command = holdfast_command(&["check", "--json"]);
        command.args(security.map(Security::load_args).unwrap_or_default());
        for Address(at) in nodes {
            command.args([at.ip().to_string(), at.port().to_string()]);
        }
        Ok(Self(Process::spawn(command.stdin(Stdio::null()).stdout(Stdio::piped()))?))
    }

    /// Ends it; what it counted.
    pub(super) fn end(self) -> Result<Metrics> {
        self.0.signal(Signal::TERM);
        let text = String::from_utf8(self.0.try_output()?.stdout)?;
        let report: serde_json::Value = serde_json::from_str(&text).context(text)?;
        let metric = |name: &str| report[name].as_f64().with_context(|| format!("no {name}"));
        let count = |name: &str| metric(name).map(|n| n as u64);
        let metrics = Metrics {
            causes: report["errors"].to_string().trim_matches(['{', '}']).to_string(),
            gap: metric("longest_unavailability_s")?,
            slowest: metric("slowest_write_s")?,
            lost: count("lost")?,
            unacknowledged: count("unacknowledged")?,
            errors: count("read_errors")? + count("write_errors")?,
            writes: count("writes")?,
        };
        ensure!(metrics.writes >= 1000, "only {} writes: that proves nothing", metrics.writes);
        Ok(metrics)
    }
}
