//! `holdfast preflight`: reports what would block a migration from Redis or Valkey.
//!
//! `inspect` finds the nodes and runs the checks on each. The checks add findings to a `Report`,
//! which `output` prints. What Holdfast supports is read from the server's own command and
//! directive tables, so the checks follow the product.
//!
//! The only commands sent are AUTH, INFO, CLUSTER NODES, CONFIG GET, ACL LIST, SELECT, SCAN and
//! TYPE. A check that cannot run is a finding too: it never counts as passed.
#![forbid(unsafe_code)]

mod commands;
mod cross_slot;
mod indexes;
mod inspect;
mod keys;
mod output;
mod report;
mod settings;
mod users;

use client::{Address, ConnectionOptions, address};
use report::Verdict;
use std::error::Error;
use std::time::Duration;

/// The limit for connecting, and for each reply.
const TIMEOUT: Duration = Duration::from_secs(10);

/// The arguments of `holdfast preflight`.
#[derive(clap::Args)]
pub struct Options {
    /// A Redis or Valkey server, or any node of a cluster
    #[arg(value_name = "HOST:PORT", required_unless_present = "uri")]
    #[arg(value_parser = |word: &str| address::parse_or(word, 6379))]
    server: Option<Address>,
    /// Examine at most N keys in each database of each primary, instead of all keys
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    sample: Option<u64>,
    /// Print the report as JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    connection: ConnectionOptions,
}

/// Prints the report, and returns whether the deployment is ready to migrate.
///
/// # Errors
/// The URI has no valid address, or the password prompt failed.
pub fn run(options: &Options) -> Result<bool, Box<dyn Error>> {
    let seed = match &options.server {
        Some(server) => server.clone(),
        None => options.connection.address()?.ok_or(client::Error::NoAddress)?,
    };
    let connector = options.connection.connector(TIMEOUT)?;
    let report = inspect::deployment(&connector, &seed, options.sample);
    if options.json {
        println!("{}", output::json(&report))
    } else {
        print!("{}", output::text(&report))
    }
    Ok(report.verdict() == Verdict::Ready)
}

/// Inspects the data and the commands of a source whose configuration files are not reused.
/// `into_cluster`: its keys are about to be spread over slots.
///
/// # Errors
/// The report, if it has a blocker.
pub fn check_source(
    connector: &client::Connector,
    primary: &Address,
    into_cluster: bool,
) -> Result<(), String> {
    let mut report = inspect::deployment(connector, primary, None);
    report.findings.retain(|finding, _| finding.check != report::Check::Settings);
    if into_cluster {
        cross_slot::check(connector, primary, &mut report);
    }
    if report.verdict() == Verdict::Blocked { Err(output::text(&report)) } else { Ok(()) }
}
