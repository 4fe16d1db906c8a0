//! `holdfast doctor`: reports the risks of a deployment and explains its recent failovers.
//!
//! A [`Surveyor`] finds the nodes and takes a [`Reading`] of each, and the readings are assembled
//! into a [`Deployment`]. [`risks`] and [`failovers`] are pure functions of it. The dashboard shows
//! the same three things.
//!
//! Nothing here changes a server's data or configuration.

mod access_rules;
mod checks;
mod deployment;
#[cfg(test)]
mod fixtures;
mod history;
pub(crate) mod keys;
mod loss;
pub mod lossless;
mod output;
mod probe;
mod reading;
mod record;
mod surveyor;
mod topology;
pub(crate) mod units;

pub use checks::{Risk, Severity, risks};
pub use deployment::{Deployment, Kind, Node, OpenSlot, Role, Shard};
pub use history::{Failover, failovers};
pub use loss::Loss;
pub(crate) use output::keys_json;
pub use output::{
    failover_json, lossless_json, lossless_table, node_json, risk_json, risk_lines, shards_json,
};
pub use probe::Access;
pub use reading::{Load, Reading, SlowCommand};
pub use surveyor::Surveyor;
pub use units::name;

use client::{Address, Code, ConnectionOptions, Credentials, address};
use std::error::Error;
use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;
use std::time::Duration;

/// The limit for connecting, and for each reply.
const TIMEOUT: Duration = Duration::from_secs(2);
/// How long `doctor` waits for a round of readings. Name resolution has no timeout of its own.
const SURVEY_TIMEOUT: Duration = Duration::from_secs(10);
/// The time between the two readings that give the write rate.
const RATE_INTERVAL: Duration = Duration::from_secs(1);

/// The arguments that name a deployment and give access to it.
#[derive(clap::Args)]
#[command(about = None, long_about = None)]
pub struct Target {
    /// Any node of a cluster, a Sentinel, a primary or a replica
    #[arg(value_name = "HOST:PORT", required_unless_present = "uri")]
    #[arg(value_parser = |word: &str| address::parse_or(word, 6379))]
    node: Option<Address>,
    #[command(flatten)]
    sentinels: SentinelLogin,
    #[command(flatten)]
    connection: ConnectionOptions,
}

/// The arguments that give access to Sentinels.
#[derive(clap::Args)]
#[command(about = None, long_about = None)]
pub(crate) struct SentinelLogin {
    /// Password of the Sentinels, if it differs from that of the servers
    #[arg(long, value_name = "PASSWORD", allow_hyphen_values = true)]
    sentinel_pass: Option<OsString>,
    /// User to authenticate as on the Sentinels
    #[arg(long, value_name = "NAME", requires = "sentinel_pass")]
    sentinel_user: Option<OsString>,
}

impl SentinelLogin {
    pub(crate) fn credentials(&self) -> Option<Credentials> {
        self.sentinel_pass.clone().map(|password| Credentials {
            user: self.sentinel_user.clone().map(OsString::into_vec),
            password: password.into_vec(),
        })
    }
}

impl Target {
    /// The first node, and how to connect to it and the others.
    ///
    /// # Errors
    /// The URI has no valid address, a TLS file is invalid, the password prompt failed, or the
    /// node cannot be read.
    pub fn resolve(&self) -> Result<(Address, Access), Box<dyn Error>> {
        let seed = match &self.node {
            Some(node) => node.clone(),
            None => self.connection.address()?.ok_or(client::Error::NoAddress)?,
        };
        let sentinel = self.sentinels.credentials();
        let access = Access::new(&self.connection.connector(TIMEOUT)?, sentinel);
        let unreadable = |error| format!("cannot read {}: {}", name(&seed), probe::explain(&error));
        let mut connection = access.connect(&seed).map_err(unreadable)?;
        // A proxy answers INFO with that of one of its servers.
        if connection.query(&["EVENTLOG", "GET", "1"]).is_err_and(|it| it.is(Code::NotThroughProxy))
        {
            return Err(format!("{} is a proxy; give the address of a node", name(&seed)).into());
        }
        Ok((seed, access))
    }
}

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

/// Reads a deployment once.
pub fn survey(seed: &Address, access: &Access) -> Deployment {
    Surveyor::new(seed.clone(), access.clone()).survey(SURVEY_TIMEOUT)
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
    let (risks, failovers) = (risks(&deployment), failovers(&deployment));
    let limit = options.keys.map(|it| Duration::from_secs(it.unwrap_or(keys::SCAN_SECONDS)));
    let keys = limit.map(|limit| keys::Rankings::measure(&deployment, &access, limit));
    match options.json {
        true => println!("{:#}", output::json(&deployment, &risks, &failovers, keys.as_ref())),
        false => print!("{}", output::text(&deployment, &risks, &failovers, keys.as_ref())),
    }
    Ok(risks.iter().all(|risk| risk.severity != Severity::Critical))
}
