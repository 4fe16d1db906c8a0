//! Measures client latency and memory overhead during an AOF rewrite, BGSAVE and SAVE. Compares
//! with Valkey if it is built. Holdfast must do these and a full sync without a fork.

use super::{Options, StringWriter, is_idle, ours, poll, print_longest_pause};
use anyhow::{Context, Result, ensure};
use std::fs;
use std::thread;
use std::time::{Duration, Instant};
use testkit::measured::CommandLine;
use testkit::peers::cached_valkey;
use testkit::replication::wait_for_replica;
use testkit::{Program, Server};

/// The maximum client latency, in microseconds.
const LONGEST: u128 = 5000;
/// The maximum memory growth, in percent.
const MOST: u64 = 10;
/// Writes per batch.
const TOGETHER: u64 = 20;
const VALUE: usize = 256;
/// The commands, and the fields of INFO with their progress and their result.
const SAVES: [[&str; 3]; 3] = [
    ["BGREWRITEAOF", "aof_rewrite_in_progress", "aof_last_bgrewrite_status"],
    ["BGSAVE", "rdb_bgsave_in_progress", "rdb_last_bgsave_status"],
    ["SAVE", "rdb_bgsave_in_progress", "rdb_last_bgsave_status"],
];

/// `--keys` keys are written to `--rate` times a second, at rest and during each command.
pub(crate) fn run(options: &Options) -> Result<()> {
    let valkey = cached_valkey(false)?.map(|path| CommandLine::server(Program::Valkey, path));
    println!("{} keys of {VALUE} bytes, {} written a second", options.keys, options.rate);
    println!("longest wait in µs:");
    println!("{:<22} {:>8} {:>10} {:>8} {:>14}", "", "at rest", "saving", "seconds", "memory");
    let mut missed = Vec::from(SAVES.map(|[command, ..]| command));
    for _ in 0..options.rounds {
        let within_limits = measure(&ours(options), options)?;
        missed.retain(|command| !within_limits.contains(command));
        if let Some(valkey) = &valkey {
            measure(valkey, options)?;
        }
        print_longest_pause(Duration::from_secs(2))?;
    }
    ensure!(missed.is_empty(), "over {LONGEST} µs or {MOST} % in every round: {missed:?}");
    Ok(())
}

/// Prints a row for each command, and returns those that stayed within the limits.
fn measure(program: &CommandLine, options: &Options) -> Result<Vec<&'static str>> {
    let server = program.with("--appendonly yes --auto-aof-rewrite-percentage 0").start()?;
    let mut writer = StringWriter::fill(server.port, options, VALUE)?;
    let (mut client, mut within_limits) = (server.connect()?, Vec::new());
    let (at_rest, ()) = writer.during(TOGETHER, || {
        thread::sleep(Duration::from_secs(3));
        Ok(())
    })?;
    let filled = server.resident();
    for [command, progress, status] in SAVES {
        let (before, began) = (resident(&server)?, Instant::now());
        let mut most = before;
        let (saving, ()) = writer.during(TOGETHER, || {
            client.query(command)?;
            poll(&format!("{command} does not end"), || {
                most = most.max(resident(&server)?);
                is_idle(&mut client, progress)
            })
        })?;
        let (name, took) = (format!("{} {command}", program.name), began.elapsed().as_secs_f64());
        ensure!(client.info(status)? == "ok", "{name} has failed");
        let growth = (most - before) * 100 / before;
        let [at_rest, saving] = [&at_rest, &saving].map(|paced| paced.longest.as_micros());
        println!("{name:<22} {at_rest:>8} {saving:>10} {took:>8.1} {growth:>12} %");
        within_limits.extend((saving <= LONGEST && growth <= MOST).then_some(command));
    }
    if program.name == Program::Holdfast.name() {
        let replica = program.with(&format!("--replicaof 127.0.0.1 {}", server.port)).start()?;
        writer.during(TOGETHER, || wait_for_replica(&server, &replica))?;
        let (peak, log) = (server.peak_mebibytes() << 20, server.dir.log().to_lowercase());
        ensure!(peak <= filled * 13 / 10, "the memory grew from {filled} to {peak} bytes");
        ensure!(client.info("total_forks")? == "0", "the server has forked");
        ensure!(!log.contains("overcommit") && !log.contains("cannot allocate"), "{log}");
    }
    Ok(within_limits)
}

/// The memory of a server and its forked children, in bytes, counting shared pages once.
fn resident(server: &Server) -> Result<u64> {
    let children = format!("/proc/{0}/task/{0}/children", server.pid());
    let children = fs::read_to_string(children).unwrap_or_default();
    let mut pids = vec![server.pid().to_string()];
    pids.extend(children.split_whitespace().map(str::to_string));
    let mut kib = 0;
    for pid in pids {
        // The proportional set size; zero for a process that has exited.
        let text = fs::read_to_string(format!("/proc/{pid}/smaps_rollup")).unwrap_or_default();
        let share = text.lines().find_map(|line| line.strip_prefix("Pss:"));
        kib += share
            .and_then(|line| line.trim().strip_suffix(" kB")?.parse::<u64>().ok())
            .unwrap_or(0);
    }
    (kib > 0).then_some(kib << 10).context("the server is gone")
}
