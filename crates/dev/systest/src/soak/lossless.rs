//! `cargo systest durability/lossless`: faults on the primary of a lossless shard.
//!
//! Hosts are network namespaces, and every server has clients on its own host, so that a partition
//! has clients on both sides. The rounds are divided among the topologies, which run concurrently,
//! and rotate over the faults. The test fails if an acknowledged write or a value that was read is
//! lost, if a primary serves a stale read, or if a deployment does not recover unaided.
//!
//! A control repeats the partitions with `lossless no`, and must lose writes in each of them.

mod clients;
pub(crate) mod downtime;
mod faults;
mod shard;

use super::Options;
use super::rng::Rng;
use anyhow::{Context, Result, ensure};
use clients::Outcome;
use faults::Fault;
use shard::{Layout, TestedShard, Timing, Topology};
use testkit::in_parallel;
use testkit::measured::median;

/// The rounds of one deployment.
struct Series {
    layout: Layout,
    rows: Vec<Row>,
    rounds: u32,
    rng: Rng,
}

/// The rounds of one fault in a series.
struct Row {
    name: String,
    fault: Fault,
    outcomes: Vec<Outcome>,
}

/// Runs the rows that match `--only`, and prints them.
pub(crate) fn run(options: &Options) -> Result<()> {
    let mut rng = Rng::new(options.seed);
    let [mut lossless, mut control] = [true, false].map(|mode| plan(options, mode, &mut rng));
    ensure!(!lossless.is_empty() || !control.is_empty(), "there is no such row");
    let mut failures = Vec::new();
    for all in [&mut lossless, &mut control] {
        let errors = in_parallel(all.iter_mut(), |series| {
            let result = TestedShard::run(series.layout, |shard| series.run_rounds(shard));
            Ok(result.err().map(|error| format!("{}: {error:#}", series.layout.name())))
        })?;
        print_table(all);
        failures.extend(errors.into_iter().flatten());
        failures.extend(all.iter().flat_map(Series::violations));
    }
    super::report(&failures)
}

/// A series for each topology that has selected rows. The control runs each row once.
fn plan(options: &Options, lossless: bool, rng: &mut Rng) -> Vec<Series> {
    let mut all = Vec::new();
    for topology in Topology::WITH_CONTROL {
        let layout = Layout { topology, timing: Timing::Short, lossless, tls: options.tls };
        let row = |fault: Fault| {
            let name = format!("{}: {}", layout.name(), fault.name());
            Row { name, fault, outcomes: Vec::new() }
        };
        let faults = Fault::all_for(layout).into_iter();
        let rows: Vec<Row> =
            faults.map(row).filter(|row| row.name.contains(&options.only)).collect();
        // Forked for every topology, so that `--only` does not change the others' numbers.
        let rng = rng.fork();
        if !rows.is_empty() {
            all.push(Series { layout, rounds: rows.len() as u32, rows, rng });
        }
    }
    if lossless {
        let count = all.len() as u32;
        for series in &mut all {
            series.rounds = options.rounds.div_ceil(count);
        }
    }
    all
}

impl Series {
    fn run_rounds(&mut self, shard: &mut TestedShard<'_>) -> Result<()> {
        for round in 1..=self.rounds {
            let index = (round as usize - 1) % self.rows.len();
            let row = &mut self.rows[index];
            let context = format!("round {round} ({})", row.fault.name());
            let outcome = faults::run_round(shard, row.fault, round, &mut self.rng);
            let outcome = outcome.with_context(|| context.clone())?;
            row.outcomes.push(outcome);
            // Later rounds would push the cause out of the logs that are printed.
            ensure!(!self.layout.lossless || outcome.is_clean(), "{context}: {outcome:?}");
            if round.is_multiple_of(10) {
                println!("  {}: {round} of {} rounds", self.layout.name(), self.rounds);
            }
        }
        Ok(())
    }

    /// The rows of a control that lost nothing. A lossless series ends at its first violation.
    fn violations(&self) -> Vec<String> {
        let lost_nothing = |row: &&Row| row.outcomes.iter().all(|outcome| outcome.lost == 0);
        let rows = self.rows.iter().filter(|_| !self.layout.lossless).filter(lost_nothing);
        rows.map(|row| format!("{}: the control lost no write", row.name)).collect()
    }
}

/// Prints a line per row, and the totals. Outages include the time that a fault is held for.
fn print_table(all: &[Series]) {
    let rows = all.iter().flat_map(|series| &series.rows);
    let rows: Vec<&Row> = rows.filter(|row| !row.outcomes.is_empty()).collect();
    let Some(width) = rows.iter().map(|row| row.name.len()).max() else { return };
    let columns = "rounds  writes   lost  read, then lost  stale reads  median outage  max outage";
    println!("\n{:<width$}  {columns}", "fault");
    let mut total = Vec::new();
    for row in rows {
        println!("{:<width$}  {}", row.name, cells(&row.outcomes));
        total.extend_from_slice(&row.outcomes);
    }
    println!("{:<width$}  {}", "total", cells(&total));
}

fn cells(outcomes: &[Outcome]) -> String {
    let sum = |of: fn(&Outcome) -> usize| outcomes.iter().map(of).sum::<usize>();
    let (writes, lost) = (sum(|round| round.writes), sum(|round| round.lost));
    let (read, stale) = (sum(|round| round.read_then_lost), sum(|round| round.stale_reads));
    let outages = outcomes.iter().map(|round| round.outage.as_secs_f64());
    let (rounds, median, max) =
        (outages.len(), median(outages.clone()), outages.fold(0.0, f64::max));
    let counts = format!("{rounds:>6}  {writes:>6}  {lost:>5}  {read:>15}  {stale:>11}");
    format!("{counts}  {median:>11.3} s  {max:>8.3} s")
}
