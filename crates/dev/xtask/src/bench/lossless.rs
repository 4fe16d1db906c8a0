//! `--lossless`: the cost of lossless mode, compared with asynchronous replication and with WAIT.
//!
//! Every primary has one replica. The replicas and the third witness share the primaries' core,
//! because the load generator never yields its own. Throughput therefore includes their work, and
//! the CPU time is the primary's alone.

use anyhow::{Result, bail, ensure};

use super::load::Load;
use super::measure::{self, Metrics, Sample};
use super::options::{Case, Options};
use super::{peers, replicas, report};
use testkit::measured::{self, CommandLine};
use testkit::replication::wait_for_replica;
use testkit::{Server, lossless, try_until};

/// The names of the primaries, and their indexes.
const NAMES: [&str; 4] = ["holdfast", "holdfast lossless", "valkey", "valkey WAIT 1"];
const ASYNCHRONOUS: usize = 0;
const LOSSLESS: usize = 1;
const VALKEY: usize = 2;
const VALKEY_WAIT: usize = 3;

/// What a target compares. More is better.
#[derive(Clone, Copy)]
enum Metric {
    Throughput,
    /// The load generator limits the throughput of reads, which could hide their cost.
    CommandsPerCpuSecond,
}

/// The case, the metric, the other server, and the minimum ratio of lossless mode to it.
const TARGETS: [(&str, Metric, usize, f64); 7] = [
    ("set-1", Metric::Throughput, VALKEY_WAIT, 1.2),
    ("set-16", Metric::Throughput, ASYNCHRONOUS, 0.8),
    ("set-16", Metric::Throughput, VALKEY, 1.0),
    ("get-1", Metric::Throughput, ASYNCHRONOUS, 0.95),
    ("get-1", Metric::CommandsPerCpuSecond, ASYNCHRONOUS, 0.95),
    ("get-16", Metric::Throughput, ASYNCHRONOUS, 0.95),
    ("get-16", Metric::CommandsPerCpuSecond, ASYNCHRONOUS, 0.95),
];

/// Measures all four, prints them, and with `--gate` fails when a target is missed.
pub(crate) fn run(options: &Options, cases: &[Case]) -> Result<()> {
    let (ours, valkey) = (peers::ours(options)?, peers::any_valkey(options)?);
    let programs = [&ours, &ours, &valkey, &valkey].into_iter().zip(NAMES);
    let programs: Vec<CommandLine> = programs
        .map(|(line, name)| CommandLine { name: name.into(), ..replicas::configured(line) })
        .collect();
    let mut primaries = measured::start_all(&programs)?;
    let replicas = measured::start_all(&programs)?;
    let witness = measured::start_all(&programs[..1])?;
    for (primary, replica) in primaries.iter().zip(&replicas) {
        replica.connect()?.query(&format!("REPLICAOF 127.0.0.1 {}", primary.port))?;
        wait_for_replica(primary, replica)?;
    }
    enable_lossless([&primaries[LOSSLESS], &replicas[LOSSLESS], &witness[0]])?;

    let prepare = |index: usize, load: &mut Load| load.waits_for_replica = index == VALKEY_WAIT;
    // A lagging replica would take CPU time from the next sample.
    let settle = |index: usize, primary: &Server| {
        ensure!(index != LOSSLESS || is_lossless(primary)?, "the replica has left the in-sync set");
        wait_for_replica(primary, &replicas[index])
    };
    let metrics = measure::rounds_with(&options.shape, cases, &mut primaries, prepare, settle)?;
    print_results(cases, &metrics);
    if let Some(path) = &options.json {
        std::fs::write(path, report::json(options, cases, &metrics))?;
    }
    let missed = print_targets(cases, &metrics);
    if options.gate && missed > 0 {
        bail!("{missed} targets missed");
    }
    Ok(())
}

/// Enables the mode on the first of the witnesses, and waits until its replica is in sync.
fn enable_lossless(witnesses: [&Server; 3]) -> Result<()> {
    lossless::enable(witnesses[0], witnesses)?;
    try_until("the replica is in sync", || Ok(is_lossless(witnesses[0])?.then_some(())))
}

/// Whether a primary waits for a replica before it replies.
fn is_lossless(primary: &Server) -> Result<bool> {
    Ok(primary.connect()?.info_in("replication", "lossless")?.as_deref() == Some("ok"))
}

fn print_results(cases: &[Case], metrics: &[Metrics]) {
    let head = ["case", "server", "commands/s", "primary CPU µs"];
    let mut rows = vec![head.map(str::to_string).to_vec()];
    for (index, case) in cases.iter().enumerate() {
        for metric in metrics {
            let Sample { throughput, cpu } = metric.median(index);
            let (throughput, cpu) = (format!("{throughput:.0}"), format!("{cpu:.3}"));
            rows.push(vec![case.name(), metric.server.clone(), throughput, cpu]);
        }
    }
    report::table(&rows);
}

/// Prints a line per target, and returns the number of missed ones.
fn print_targets(cases: &[Case], metrics: &[Metrics]) -> usize {
    let head = ["case", "metric", "lossless to", "ratio", "at least", "result"];
    let mut rows = vec![head.map(str::to_string).to_vec()];
    let mut missed = 0;
    for (case, metric, other, minimum) in TARGETS {
        let Some(index) = cases.iter().position(|run| run.name() == case) else { continue };
        let [ours, theirs] = [LOSSLESS, other].map(|server| metrics[server].median(index));
        let (metric, ratio) = match metric {
            Metric::Throughput => ("commands/s", ours.throughput / theirs.throughput),
            Metric::CommandsPerCpuSecond => ("commands/CPU s", theirs.cpu / ours.cpu),
        };
        missed += usize::from(ratio < minimum);
        let mut row = [case, metric, NAMES[other]].map(str::to_string).to_vec();
        row.extend([ratio, minimum].map(|number| format!("{number:.2}")));
        row.push(String::from(if ratio < minimum { "missed" } else { "met" }));
        rows.push(row);
    }
    println!();
    report::table(&rows);
    missed
}
