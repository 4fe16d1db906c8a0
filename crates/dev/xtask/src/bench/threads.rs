//! `--threads N`: the cost of I/O threads, compared with one thread and with Valkey's threads.

use super::measure::{self, Metrics};
use super::options::{Case, Operation, Options, Shape};
use super::{cpu, peers, report};
use anyhow::Result;
use std::time::Duration;
use testkit::measured::CommandLine;
use testkit::{Server, cores};

const IDLE_PERIOD: Duration = Duration::from_secs(5);

/// Prints the CPU time per command, the round trip of a single client, and the CPU time at rest.
pub(crate) fn run(options: &Options, cases: &[Case], threads: u8) -> Result<()> {
    let programs = [peers::ours(options)?, peers::any_valkey(options)?];
    let programs = programs.iter().flat_map(|line| [1, threads].map(|n| with_threads(line, n)));
    let programs: Vec<CommandLine> = programs.collect();
    let mut servers: Vec<Server> =
        cores::on_all_cores(|| programs.iter().map(CommandLine::start).collect())?;

    let mut rows = vec![vec!["measurement".to_string()]];
    rows[0].extend(programs.iter().map(|program| program.name.clone()));
    rows[0].extend(["to one thread", "to valkey"].map(String::from));
    let metrics = measure::rounds(&options.shape, cases, &mut servers)?;
    for (index, case) in cases.iter().enumerate() {
        let cpu = metrics.iter().map(|server| server.median(index).cpu);
        rows.push(row(&format!("{}: CPU µs", case.name()), cpu.collect()));
    }

    let seconds = options.shape.seconds / 5.0;
    let alone = Shape { connections: 1, seconds, ..options.shape.clone() };
    let case = Case { operation: Operation::Get, depth: 1 };
    let round_trip = |metrics: &Metrics| 1e6 / metrics.median(0).throughput;
    let metrics = measure::rounds(&alone, &[case], &mut servers)?;
    rows.push(row("one client: round trip µs", metrics.iter().map(round_trip).collect()));
    rows.push(row("idle: % of a core", idle(&servers)?));
    report::table(&rows);
    Ok(())
}

fn with_threads(program: &CommandLine, count: u8) -> CommandLine {
    let name = format!("{} {count}", program.name);
    CommandLine { name, ..program.with(&format!("--io-threads {count}")) }
}

fn idle(servers: &[Server]) -> Result<Vec<f64>> {
    let used = || -> Result<Vec<Duration>> {
        servers.iter().map(|server| cpu::used_by(server.pid())).collect()
    };
    let before = used()?;
    std::thread::sleep(IDLE_PERIOD);
    let spent = used()?.into_iter().zip(before).map(|(after, before)| after - before);
    Ok(spent.map(|time| time.div_duration_f64(IDLE_PERIOD) * 100.0).collect())
}

/// The results of Holdfast and Valkey, each with one thread and with several, and two ratios.
fn row(name: &str, mut metrics: Vec<f64>) -> Vec<String> {
    metrics.extend([metrics[1] / metrics[0], metrics[1] / metrics[3]]);
    [name.to_string()].into_iter().chain(metrics.iter().map(|n| format!("{n:.2}"))).collect()
}
