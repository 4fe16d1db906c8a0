//! `--lossless`: the cost of lossless mode, compared with asynchronous replication and with WAIT.
//!
//! Every primary has one replica. The replicas and the third witness share the primaries' core,
//! because the load generator never yields its own. Throughput therefore includes their work, and
//! the CPU time is the primary's alone.

use anyhow::{Result, ensure};

use super::load::{Load, Wait};
use super::measure::{self, Metrics};
use super::options::{Case, Options};
use super::{peers, report};
use testkit::measured::{self, CommandLine};
use testkit::replication::wait_for_replica;
use testkit::{Server, lossless, try_wait_until};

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
        .map(|(line, name)| CommandLine { name: name.into(), ..peers::for_replication(line) })
        .collect();
    let mut primaries = measured::start_all(&programs)?;
    let replicas = measured::start_all(&programs)?;
    let witness = measured::start_all(&programs[..1])?;
    for (primary, replica) in primaries.iter().zip(&replicas) {
        replica.connect()?.query(&format!("REPLICAOF 127.0.0.1 {}", primary.port))?;
        wait_for_replica(primary, replica)?;
    }
    let primary = &primaries[LOSSLESS];
    lossless::enable("bench", 1, &[primary, &replicas[LOSSLESS]], &[&witness[0]])?;
    try_wait_until("the replica is in sync", || is_lossless(primary))?;

    let prepare = |index: usize, load: &mut Load| {
        load.wait = (index == VALKEY_WAIT).then_some(Wait::ONE_REPLICA)
    };
    // A lagging replica would take CPU time from the next sample.
    let settle = |index: usize, primary: &Server| {
        ensure!(index != LOSSLESS || is_lossless(primary)?, "the replica has left the in-sync set");
        wait_for_replica(primary, &replicas[index])
    };
    let metrics = measure::rounds_with(&options.shape, cases, &mut primaries, prepare, settle)?;
    report::print(cases, &metrics);
    report::check_targets(options, &print_targets(cases, &metrics))
}

/// Whether a primary waits for a replica before it replies.
fn is_lossless(primary: &Server) -> Result<bool> {
    Ok(primary.connect()?.info_in("replication", "lossless")?.as_deref() == Some("ok"))
}

/// Prints a line per target, and returns the cases that have missed one.
fn print_targets(cases: &[Case], metrics: &[Metrics]) -> Vec<String> {
    let head = ["case", "metric", "lossless to", "ratio", "at least"];
    let mut rows = vec![head.map(str::to_string).to_vec()];
    let mut missed = Vec::new();
    for (case, metric, other, minimum) in TARGETS {
        let Some(index) = cases.iter().position(|run| run.name() == case) else { continue };
        let [ours, theirs] = [LOSSLESS, other].map(|server| metrics[server].median(index));
        let (metric, ratio) = match metric {
            Metric::Throughput => ("commands/s", ours.throughput / theirs.throughput),
            Metric::CommandsPerCpuSecond => ("commands/CPU s", theirs.cpu / ours.cpu),
        };
        missed.extend((ratio < minimum).then(|| format!("{case} ({metric})")));
        let mut row = [case, metric, NAMES[other]].map(str::to_string).to_vec();
        row.extend([ratio, minimum].map(|number| format!("{number:.2}")));
        rows.push(row);
    }
    println!();
    report::table(&rows);
    missed
}
