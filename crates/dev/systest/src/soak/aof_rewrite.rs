//! Measures client latency and memory overhead during an AOF rewrite. Compares with Valkey if it is
//! built.

use super::{Options, TIMEOUT, is_idle, longest_pause, ours, poll};
use anyhow::{Context, Result, ensure};
use std::fs;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread;
use std::time::{Duration, Instant};
use testkit::connection::Connection;
use testkit::measured::CommandLine;
use testkit::peers::cached_valkey;
use testkit::{Program, Server, with_load};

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
    for round in 0..options.rounds {
        for program in [Some(ours(options)), valkey.clone()].into_iter().flatten() {
            let name = &program.name;
            let Cost { at_rest, rewriting, took, growth } = measure(&program, options)?;
            println!(
                "{name:>10} {:>8} {:>10} {took:>8.1} {growth:>12} %",
                at_rest.as_micros(),
                rewriting.as_micros()
            );
            if name != "valkey" {
                missed &= rewriting.as_micros() > LONGEST || growth > MOST;
            }
        }
        let pause = longest_pause(Duration::from_secs(2)).as_micros();
        println!(
            "round {round}: a loop that does nothing was interrupted for up to {pause} just after"
        );
    }
    ensure!(!missed, "over {LONGEST} µs or {MOST} % in every round");
    Ok(())
}

struct Cost {
    at_rest: Duration,
    rewriting: Duration,
    took: f64,
    growth: u64,
}

fn measure(program: &CommandLine, options: &Options) -> Result<Cost> {
    let server = program.with("--appendonly yes --auto-aof-rewrite-percentage 0").start()?;
    let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, server.port))?;
    stream.set_nodelay(true)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    for from in (0..options.keys).step_by(1000) {
        write(&mut stream, from..options.keys.min(from + 1000), options.keys)?;
    }
    let mut asking = Connection::open(server.port)?;
    let at_rest = under_writes(&mut stream, options, || {
        thread::sleep(Duration::from_secs(3));
        Ok(())
    })?
    .0;
    let before = resident(&server)?;
    let began = Instant::now();
    let (rewriting, most) = under_writes(&mut stream, options, || {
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
    Ok(Cost { at_rest, rewriting, took: began.elapsed().as_secs_f64(), growth })
}

/// Writes at the rate asked for as long as `work` takes: the longest wait for an answer.
fn under_writes<T>(
    stream: &mut TcpStream,
    options: &Options,
    work: impl FnOnce() -> Result<T>,
) -> Result<(Duration, T)> {
    let writer = |stop: &AtomicBool| {
        let (began, mut written, mut longest) = (Instant::now(), 0, Duration::ZERO);
        while !stop.load(Relaxed) {
            let sent = Instant::now();
            write(stream, written..written + TOGETHER, options.keys)?;
            longest = longest.max(sent.elapsed());
            written += TOGETHER;
            let due = began + Duration::from_nanos(written * 1_000_000_000 / options.rate);
            thread::sleep(due.saturating_duration_since(Instant::now()));
        }
        Ok(longest)
    };
    with_load(writer, work)
}

fn write(stream: &mut TcpStream, numbers: std::ops::Range<u64>, all: u64) -> Result<()> {
    let (mut bytes, count) = (Vec::new(), numbers.end - numbers.start);
    for n in numbers {
        let key = n.wrapping_mul(7919) % all;
        write!(bytes, "*3\r\n$3\r\nSET\r\n$12\r\nkey:{key:08}\r\n${VALUE}\r\n{n:0VALUE$}\r\n")?;
    }
    stream.write_all(&bytes)?;
    stream.read_exact(&mut vec![0; count as usize * 5])?;
    Ok(())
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
