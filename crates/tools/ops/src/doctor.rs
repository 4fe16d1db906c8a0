//! `holdfast doctor`: reports the risks of a deployment and explains its recent failovers.
//!
//! [`risks`] and [`failovers`] are pure functions of a [`survey::Deployment`]. The dashboard shows
//! the same three things.
//!
//! Nothing here changes a server's data or configuration.

mod checks;
#[cfg(test)]
mod fixtures;
mod history;
pub(crate) mod keys;
mod loss;
mod output;

pub use checks::{Risk, Severity, risks, risks_with_options};
pub use history::{Failover, failovers};
pub use loss::Loss;
pub(crate) use output::keys_json;
pub use output::{
    ClientJson, FailoverJson, LosslessJson, NodeJson, Overview, RiskJson, ShardJson, clients_json,
    failover_json, lossless_json, lossless_table, node_json, risk_json, risk_lines, shards_json,
};

use std::error::Error;
use std::time::Duration;
use survey::{SURVEY_TIMEOUT, Surveyor, Target};

/// The time between the two readings that give the write rate.
const RATE_INTERVAL: Duration = Duration::from_secs(1);

/// The arguments of `holdfast doctor`.
#[derive(clap::Args)]
pub struct Options {
    /// Print the report as JSON
    #[arg(long)]
    json: bool,
    /// Also find the hottest and largest keys and slots. This scans each primary for at most 10 s
    #[arg(long, value_name = "SECONDS", require_equals = true)]
    keys: Option<Option<u64>>,
    #[command(flatten)]
    target: Target,
}

/// Prints the report, and returns whether it has no critical risk.
///
/// # Errors
/// The arguments are invalid, or the given node cannot be read.
pub fn run(options: &Options) -> Result<bool, Box<dyn Error>> {
    let (seed, access) = options.target.resolve()?;
    let mut surveyor = Surveyor::new(seed, access.clone());
    surveyor.survey(SURVEY_TIMEOUT);
    std::thread::sleep(RATE_INTERVAL);
    let deployment = surveyor.survey(SURVEY_TIMEOUT);
    let risks = risks_with_options(&deployment, &options.target.connection().to_args());
    let failovers = failovers(&deployment);
    let limit =
        options.keys.map(|seconds| Duration::from_secs(seconds.unwrap_or(keys::SCAN_SECONDS)));
    let keys = limit.map(|limit| keys::Rankings::measure(&deployment, &access, limit));
    if options.json {
        println!("{}", output::json(&deployment, &risks, &failovers, keys.as_ref()));
    } else {
        print!("{}", output::text(&deployment, &risks, &failovers, keys.as_ref()));
    }
    Ok(risks.iter().all(|risk| risk.severity != Severity::Critical))
}
