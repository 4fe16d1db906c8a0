//! `--replica-work`: what reads on replicas cost the primary, and what a comparison of the copies
//! costs each server.

use super::batch;
use super::load::Load;
use super::options::{Case, Operation, Options, Shape};
use super::{measure, peers, report};
use anyhow::{Result, ensure};
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};
use testkit::connection::Connection;
use testkit::deployment::{self, Deployment};
use testkit::measured::median;
use testkit::{Server, TestDir, cores, eventually};

const CASE: Case = Case { operation: Operation::Get, depth: 1 };
/// The most that a replica's read may cost the primary, as a share of a read that it serves.
const READ_TARGET: f64 = 0.2;
/// The most that a comparison may take of a core, in percent, on average over the default interval.
const COMPARISON_TARGET: f64 = 2.0;
const DEFAULT_INTERVAL: Duration = Duration::from_hours(1);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Starts `holdfast proxy --deployment`, and waits until it serves.
pub(super) fn start_proxy(executable: &Path, set: &Deployment, options: &[&str]) -> Result<Server> {
    let proxy = Server::try_run(TestDir::new(), |_, port| {
        let mut command = Command::new(executable);
        command.args(["proxy", "--deployment", &deployment::peers(set.first, 3)]);
        command.args(["--port", &port.to_string()]).args(options);
        command
    })?;
    eventually("a proxy that serves", || Connection::open(proxy.port)?.query("DBSIZE"))?;
    Ok(proxy)
}

/// The primary's CPU time per read in µs, the reads per second, and their median latency in µs.
fn read(shape: &Shape, primary: &Server, port: u16) -> Result<[f64; 3]> {
    let mut load = Load::connect(port, shape.connections, None)?;
    load.latencies = Some(hdrhistogram::Histogram::new(3)?);
    let value = batch::value(shape.size);
    let sample = measure::sample(shape, CASE, &value, std::slice::from_ref(primary), &mut load)?;
    let latency = load.latencies.map_or(0, |latencies| latencies.value_at_quantile(0.5));
    Ok([sample.cpu, sample.throughput, latency as f64 / 1000.0])
}

/// Prints a row for each way to read. Returns those that miss the target.
fn measure_reads(shape: &Shape, executable: &Path, set: &Deployment) -> Result<Vec<String>> {
    let index = set.try_primary()?;
    let (primary, replica) = (&set.servers[index], &set.servers[(index + 1) % 3]);
    let plain = cores::on_server_core(|| start_proxy(executable, set, &[]))?;
    let reading =
        cores::on_server_core(|| start_proxy(executable, set, &["--read-from-replicas"]))?;
    let entries = [("direct", [primary.port, replica.port]), ("proxy", [plain.port, reading.port])];
    let head = ["", "primary µs", "on replicas", "GET/s", "on replicas", "p50 µs", "on replicas"];
    let mut table = vec![Vec::from_iter(head.into_iter().chain(["CPU ratio"]).map(String::from))];
    let mut missed = Vec::new();
    for (name, [served, offloaded]) in entries {
        let pair = |_| Ok([read(shape, primary, served)?, read(shape, primary, offloaded)?]);
        let pairs = (0..shape.rounds).map(pair).collect::<Result<Vec<_>>>()?;
        let ratio = median(pairs.iter().map(|[served, offloaded]| offloaded[0] / served[0]));
        let mut row = vec![name.to_string()];
        for (column, digits) in [2, 0, 0].into_iter().enumerate() {
            let medians = [0, 1].map(|side| median(pairs.iter().map(|pair| pair[side][column])));
            row.extend(medians.map(|number| format!("{number:.digits$}")));
        }
        row.push(format!("{ratio:.2}"));
        table.push(row);
        missed.extend((ratio > READ_TARGET).then(|| name.to_string()));
    }
    report::table(&table);
    Ok(missed)
}

/// Prints the cost of one comparison for each server. Returns whether all meet the target.
fn measure_comparison(set: &Deployment) -> Result<bool> {
    let index = set.try_primary()?;
    let mut primary = Connection::open(set.servers[index].port)?;
    let cpu_times = || set.servers.iter().map(|own| measure::settled(own.pid())).collect();
    let (before, start): (Result<Vec<Duration>>, _) = (cpu_times(), Instant::now());
    let completed = primary.info("lossless_comparisons")?;
    primary.query("LOSSLESS COMPARE")?;
    while primary.info("lossless_comparisons")? == completed {
        ensure!(start.elapsed() < DEFAULT_INTERVAL, "the comparison does not end");
        std::thread::sleep(POLL_INTERVAL);
    }
    let (after, seconds) = (cpu_times(), start.elapsed().as_secs_f64());
    ensure!(primary.info("lossless_differences")? == "0", "the copies differ");
    let head = ["comparison", "seconds", "CPU ms", "% of a core", "% on average"];
    let (mut table, mut is_met) = (vec![Vec::from_iter(head.map(String::from))], true);
    for (server, (before, after)) in before?.into_iter().zip(after?).enumerate() {
        let used = after.saturating_sub(before).as_secs_f64();
        let average = 100.0 * used / (seconds + DEFAULT_INTERVAL.as_secs_f64());
        is_met &= average < COMPARISON_TARGET;
        table.push(vec![
            if server == index { "primary" } else { "replica" }.to_string(),
            format!("{seconds:.1}"),
            format!("{:.0}", used * 1000.0),
            format!("{:.2}", 100.0 * used / seconds),
            format!("{average:.3}"),
        ]);
    }
    report::table(&table);
    Ok(is_met)
}

pub(crate) fn run(options: &Options) -> Result<()> {
    let (ours, shape) = (peers::ours(options)?, &options.shape);
    let executable = Path::new(&ours.command[0]);
    let set = cores::on_server_core(|| Deployment::start_for_measurement(executable, ""))?;
    let mut load = Load::connect(set.servers[set.try_primary()?].port, shape.connections, None)?;
    measure::preload(&mut load, shape.keys, &batch::value(shape.size))?;
    let mut missed = measure_reads(shape, executable, &set)?;
    missed.extend((!measure_comparison(&set)?).then(|| "comparison".to_string()));
    report::check_targets(options, &missed)
}
