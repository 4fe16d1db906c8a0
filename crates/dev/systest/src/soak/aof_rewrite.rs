//! Measures client latency and memory overhead during an AOF rewrite. Compares with Valkey if it is
//! built.

use super::{Options, StringWriter, is_idle, ours, poll, print_longest_pause};
use anyhow::{Context, Result, ensure};
use std::fs;
use std::thread;
use std::time::{Duration, Instant};
use testkit::connection::Connection;
use testkit::measured::CommandLine;
use testkit::peers::cached_valkey;
use testkit::{Program, Server};

/// The maximum client latency, in microseconds.
const LONGEST: u128 = 5000;
/// The maximum memory growth, in percent.
const MOST: u64 = 10;
/// Writes per batch.
const TOGETHER: u64 = 20;
const VALUE: usize = 256;

/// `--keys` keys are written to `--rate` times a second, at rest and while the file is rewritten.
pub(crate) fn run(options: &Options) -> Result<()> {
    let valkey = cached_valkey(false)?.map(|path| CommandLine::server(Program::Valkey, path));
    println!("{} keys of {VALUE} bytes, {} written a second", options.keys, options.rate);
    println!("longest wait in µs:");
    println!("{:>10} {:>8} {:>10} {:>8} {:>14}", "", "at rest", "rewriting", "seconds", "memory");
    let mut missed = true;
    for _ in 0..options.rounds {
        for program in [Some(ours(options)), valkey.clone()].into_iter().flatten() {
            missed &= !measure(&program, options)? || program.name == "valkey";
        }
        print_longest_pause(Duration::from_secs(2))?;
    }
    ensure!(!missed, "over {LONGEST} µs or {MOST} % in every round");
    Ok(())
}

/// Prints a row, and returns whether the rewrite stayed within the limits.
fn measure(program: &CommandLine, options: &Options) -> Result<bool> {
    let server = program.with("--appendonly yes --auto-aof-rewrite-percentage 0").start()?;
    let mut writer = StringWriter::fill(server.port, options, VALUE)?;
    let mut asking = Connection::open(server.port)?;
    let (at_rest, ()) = writer.during(TOGETHER, || {
        thread::sleep(Duration::from_secs(3));
        Ok(())
    })?;
    let before = resident(&server)?;
    let began = Instant::now();
    let (rewriting, most) = writer.during(TOGETHER, || {
        let mut most = before;
        asking.query("BGREWRITEAOF")?;
        poll("the rewrite does not end", || {
            if is_idle(&mut asking, "aof_rewrite_in_progress")? {
                return Ok(true);
            }
            most = most.max(resident(&server)?);
            Ok(false)
        })?;
        Ok(most)
    })?;
    let growth = (most - before) * 100 / before;
    let [at_rest, rewriting] = [at_rest, rewriting].map(|paced| paced.longest.as_micros());
    let (name, took) = (&program.name, began.elapsed().as_secs_f64());
    println!("{name:>10} {at_rest:>8} {rewriting:>10} {took:>8.1} {growth:>12} %");
    Ok(rewriting <= LONGEST && growth <= MOST)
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
