//! `--deployed`: typical production settings, compared with Valkey 9.1 and Redis 8.8.

use super::measure::{self, Metrics};
use super::options::{Case, Operation, Options, Shape};
use super::{peers, report, tail_latency};
use anyhow::{Result, ensure};
use testkit::cluster;
use testkit::measured::{self, CommandLine};
use testkit::replication::wait_for_replica;

/// One result for Holdfast, Valkey and Redis. Lower is better.
pub(crate) struct Row {
    pub(crate) name: String,
    pub(crate) unit: &'static str,
    pub(crate) metrics: [f64; 3],
}

impl Row {
    /// Holdfast's result divided by that of the better peer.
    pub(crate) fn ratio(&self) -> f64 {
        self.metrics[0] / self.metrics[1].min(self.metrics[2])
    }
}

/// The name for `--only`, and how to measure its rows.
type Workload = (&'static str, fn(&Shape, &[CommandLine; 3]) -> Result<Vec<Row>>);

const WORKLOADS: [Workload; 4] =
    [("cluster", cluster), ("cache", cache), ("sizes", sizes), ("tail", tail_latency::measure)];

/// Prints the rows of each workload that `--only` selects.
pub(crate) fn run(options: &Options) -> Result<()> {
    let (programs, mut rows) = (peers::with_redis_8(options)?, Vec::new());
    for (name, measure) in WORKLOADS.iter().filter(|(name, _)| name.contains(&options.only)) {
        eprintln!("measuring {name}");
        rows.extend(measure(&options.shape, &programs)?);
    }
    ensure!(!rows.is_empty(), "--only matches none of cluster, cache, sizes and tail");
    let head = ["workload", "unit", "Holdfast", "Valkey", "Redis", "to the better"];
    let mut table = vec![head.map(String::from).to_vec()];
    for row in &rows {
        let numbers = row.metrics.into_iter().chain([row.ratio()]).map(|n| format!("{n:.2}"));
        table.push([row.name.clone(), row.unit.into()].into_iter().chain(numbers).collect());
    }
    report::table(&table);
    Ok(())
}

/// One row for each case.
fn cpu_rows(workload: &str, cases: &[Case], metrics: &[Metrics]) -> Vec<Row> {
    let row = |(index, case): (usize, &Case)| Row {
        name: format!("{workload}: {}, depth {}", case.operation.label(), case.depth),
        unit: "CPU µs",
        metrics: [0, 1, 2].map(|server| metrics[server].median(index).cpu),
    };
    cases.iter().enumerate().map(row).collect()
}

/// A cluster primary with an AOF and a replica. The CPU time is the primary's, without rewrites:
/// those of the peers would run in a child process, which is not measured.
fn cluster(shape: &Shape, programs: &[CommandLine; 3]) -> Result<Vec<Row>> {
    let directives = "--cluster-enabled yes --cluster-port {bus} --appendonly yes \
                      --auto-aof-rewrite-percentage 0";
    let programs = programs.each_ref().map(|line| peers::for_replication(line).with(directives));
    let mut primaries = measured::start_all(&programs)?;
    let replicas = measured::start_all(&programs)?;
    for (primary, replica) in primaries.iter().zip(&replicas) {
        cluster::form(&[primary, replica], 1)?;
        cluster::replicate(replica, primary)?;
        wait_for_replica(primary, replica)?;
    }
    let cases = Case::all(&[Operation::Set, Operation::Get], &[1, 16]);
    let shape = Shape { seconds: shape.seconds / 2.0, ..shape.clone() };
    let settle = |index: usize, primary: &_| wait_for_replica(primary, &replicas[index]);
    let metrics = measure::rounds_with(&shape, &cases, &mut primaries, |_, _| {}, settle)?;
    Ok(cpu_rows("Cluster, replica, AOF", &cases, &metrics))
}

/// A cache at `maxmemory` that holds less than half of the keys.
fn cache(shape: &Shape, programs: &[CommandLine; 3]) -> Result<Vec<Row>> {
    let directives = "--maxmemory 64mb --maxmemory-policy allkeys-lru";
    let mut servers = measured::start_all(&programs.each_ref().map(|line| line.with(directives)))?;
    let (shape, cases) =
        (Shape { keys: 500_000, ..shape.clone() }, Case::all(&[Operation::Mixed], &[1, 16]));
    let metrics = measure::rounds(&shape, &cases, &mut servers)?;
    for server in &servers {
        ensure!(server.connect()?.info("evicted_keys")? != "0", "{} did not evict", server.name);
    }
    Ok(cpu_rows("Cache at maxmemory", &cases, &metrics))
}

/// Values from 16 bytes to 1 MB, in at most 256 MB of data.
fn sizes(shape: &Shape, programs: &[CommandLine; 3]) -> Result<Vec<Row>> {
    // The name, the size, the depth, and the share of the usual number of requests.
    const SIZES: [(&str, usize, usize, f64); 5] = [
        ("16 B", 16, 16, 1.0),
        ("4 KB", 4 << 10, 16, 0.2),
        ("20 KB", 20_000, 1, 0.2),
        ("64 KB", 64 << 10, 1, 0.1),
        ("1 MB", 1 << 20, 1, 0.008),
    ];
    let mut rows = Vec::new();
    for (name, size, depth, share) in SIZES {
        let (keys, seconds) = (shape.keys.min((256 << 20) / size as u64), shape.seconds * share);
        let shape = Shape { size, keys, seconds, ..shape.clone() };
        let cases = Case::all(&[Operation::Set, Operation::Get], &[depth]);
        let metrics = measure::rounds(&shape, &cases, &mut measured::start_all(programs)?)?;
        rows.extend(cpu_rows(&format!("Values of {name}"), &cases, &metrics));
    }
    Ok(rows)
}
