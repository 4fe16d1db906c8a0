//! Mixed clusters of Holdfast and Redis 7.0 or Valkey 9.1 nodes under `holdfast check`: automatic
//! failover, manual failover, slot migration and rolling replacement, in both directions.
//!
//! A row shows the longest slot outage and the check's counters. It fails if the outage exceeds its
//! limit, if acknowledged writes were lost (except the last writes of a Redis or Valkey process
//! that died or hung), or if the cluster does not converge with replicas equal to their primaries.

pub(crate) mod atomic_migration;
pub(super) mod cluster;
pub(crate) mod cluster_fix;
mod counters;
mod failovers;
pub(crate) mod migration_kill;
mod replace;
mod rows;
mod security;

use super::Options;
use super::servers::FullSync;
use anyhow::{Result, ensure};
use rows::Row;
use testkit::{CheckReport, Program};

/// Clusters of Holdfast nodes alone.
pub(crate) fn failovers(options: &Options) -> Result<()> {
    let mode = failovers::Mode { tls: options.tls, lossless: options.lossless };
    let rows = (0..options.rounds).flat_map(|_| failovers::rows(mode)).collect();
    run(options, FullSync::Diskless, rows)
}

/// Clusters with Redis nodes, and clusters with Valkey nodes.
pub(crate) fn with_peers(options: &Options) -> Result<()> {
    let rows = [Program::Redis, Program::Valkey].into_iter().flat_map(rows::of).collect();
    run(options, FullSync::for_interop(options)?, rows)
}

/// Runs the rows that the options select.
fn run(options: &Options, sync: FullSync, rows: Vec<Row>) -> Result<()> {
    let wanted: Vec<Row> =
        rows.into_iter().filter(|row| row.name().contains(&options.only)).collect();
    ensure!(!wanted.is_empty(), "there is no such row");
    let width = wanted.iter().map(|row| row.name().len()).max().unwrap_or(0);
    println!("{:<width$}  back within  at most  lost  no ack  errors  writes", "row");
    let mut faults = Vec::new();
    for row in &wanted {
        let played = (row.run)(sync);
        match &played {
            Ok(metrics) => println!("{:<width$}  {}", row.name(), cells(metrics, row.within)),
            Err(_) => println!("{:<width$}  failed", row.name()),
        }
        let fault = played.and_then(|metrics| row.judge(&metrics)).err();
        faults.extend(fault.map(|fault| format!("{}: {fault:#}", row.name())));
    }
    faults.iter().for_each(|fault| println!("{fault}"));
    ensure!(faults.is_empty(), "{} of {} rows failed", faults.len(), wanted.len());
    println!("{} rows, all passed", wanted.len());
    Ok(())
}

fn cells(metrics: &CheckReport, within: f64) -> String {
    let CheckReport { gap, lost, unacknowledged, errors, writes, .. } = metrics;
    format!(
        "{gap:>9.3} s  {within:>5.1} s  {lost:>4}  {unacknowledged:>6}  {errors:>6}  {writes:>6}"
    )
}
