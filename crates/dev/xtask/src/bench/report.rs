//! Prints the results and checks the targets.
//!
//! The targets are ratios to Valkey in the same run, since absolute results depend on the machine.

use anyhow::{Result, bail, ensure};

use super::measure::Metrics;
use super::options::{Case, MANY_KEYS, Operation, Options, Shape};

/// Prints one line per case and server.
pub(crate) fn print(cases: &[Case], metrics: &[Metrics]) {
    let head = ["case", "server", "commands/s", "CPU µs", "to valkey", "to redis"];
    let mut rows = vec![head.map(str::to_string).to_vec()];
    for (index, case) in cases.iter().enumerate() {
        for metric in metrics {
            let sample = metric.median(index);
            let ratio = |peer| {
                ratio(metrics, metric, peer, index).map_or("-".into(), |r| format!("{r:.2}"))
            };
            let throughput = format!("{:.0}", sample.throughput);
            let cpu = format!("{:.3}", sample.cpu);
            let (valkey, redis) = (ratio("valkey"), ratio("redis"));
            rows.push(vec![case.name(), metric.server.clone(), throughput, cpu, valkey, redis]);
        }
    }
    table(&rows);
}

/// Lists the cases that have missed their target. With `--gate`, they are an error.
pub(crate) fn check_targets(options: &Options, missed: &[String]) -> Result<()> {
    if !missed.is_empty() {
        println!("missed: {}", missed.join(", "));
        ensure!(!options.gate, "{} targets missed", missed.len());
    }
    Ok(())
}

/// The CPU time of this server over that of a peer.
fn ratio(all: &[Metrics], metric: &Metrics, peer: &str, case: usize) -> Option<f64> {
    let peer = all.iter().find(|metric| metric.server == peer)?;
    Some(metric.median(case).cpu / peer.median(case).cpu)
}

/// Prints the CPU time of two servers in each case, their `ratio` and its `target`.
/// With `--gate`, a missed target is an error.
pub(crate) fn compare_cpu(
    options: &Options,
    cases: &[Case],
    metrics: &[Metrics],
    [first, second]: [&str; 2],
    ratio: fn([f64; 2]) -> f64,
    target: fn(&Case) -> f64,
) -> Result<()> {
    let mut rows = vec![["case", first, second, "ratio", "target"].map(str::to_string).to_vec()];
    let mut missed = Vec::new();
    for (index, case) in cases.iter().enumerate() {
        let times = [0, 1].map(|n: usize| metrics[n].median(index).cpu);
        let (ratio, target) = (ratio(times), target(case));
        missed.extend((ratio > target).then(|| case.name()));
        let mut row = vec![case.name()];
        row.extend(times.map(|cpu| format!("{cpu:.3}")));
        row.extend([format!("{ratio:.2}"), format!("{target:.2}")]);
        rows.push(row);
    }
    table(&rows);
    check_targets(options, &missed)
}

/// Prints rows in aligned columns: words to the left, numbers to the right.
pub(crate) fn table(rows: &[Vec<String>]) {
    let columns = rows.iter().map(Vec::len).max().unwrap_or(0);
    let width = |column: usize| {
        rows.iter().filter_map(|row| row.get(column)).map(|cell| cell.chars().count()).max()
    };
    let widths: Vec<usize> = (0..columns).map(|column| width(column).unwrap_or(0)).collect();
    for row in rows {
        let mut line = String::new();
        for (column, (cell, width)) in row.iter().zip(&widths).enumerate() {
            let words = rows.last().is_some_and(|row| {
                row.get(column).is_some_and(|cell| cell.starts_with(char::is_alphabetic))
            });
            let padding = " ".repeat(width - cell.chars().count());
            let (before, after) = if words { ("", &*padding) } else { (&*padding, "") };
            line += &format!("{before}{cell}{after}  ");
        }
        println!("{}", line.trim_end());
    }
}

/// Fails if Holdfast misses a target against Valkey.
pub(crate) fn gate(options: &Options, cases: &[Case], metrics: &[Metrics]) -> Result<()> {
    ensure!(options.shape.size == 256, "the targets are for values of 256 bytes");
    let mut missed = Vec::new();
    for (index, case) in cases.iter().enumerate() {
        let Some(ratio) = ratio(metrics, &metrics[0], "valkey", index) else {
            bail!("--gate needs results for Valkey: pass --build-peers or --valkey PATH");
        };
        let target = target(&options.shape, *case);
        if ratio > target {
            missed.push(format!("{} ({ratio:.3} of Valkey's CPU, limit {target})", case.name()));
        }
    }
    check_targets(options, &missed)?;
    println!("all {} targets met", cases.len());
    Ok(())
}

/// The maximum CPU time per command, as a fraction of Valkey's.
fn target(shape: &Shape, case: Case) -> f64 {
    match (case.operation, case.depth) {
        (_, 1) if shape.is_secured() => 0.95,
        _ if shape.is_secured() => 0.8,
        // The dataset exceeds the CPU caches, so both servers wait for memory.
        (_, 64) if shape.keys >= MANY_KEYS => 0.52,
        (Operation::Set, 1) => 0.8,
        (_, 1) => 0.9,
        (Operation::Set, 16) => 0.55,
        (_, 16) => 0.6,
        (Operation::Set, _) => 0.36,
        _ => 0.4,
    }
}
