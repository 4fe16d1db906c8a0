//! The long-running tests, and helpers for those that measure latency.

pub(crate) mod aof_kill;
pub(crate) mod aof_load;
pub(crate) mod aof_rewrite;
pub(crate) mod applications;
pub(crate) mod backups;
pub(crate) mod chain;
pub(crate) mod clients;
pub(crate) mod collections;
mod compare;
pub(crate) mod deployments;
mod disk;
pub(crate) mod disk_faults;
pub(crate) mod full_sync;
pub(crate) mod layouts;
mod ledger;
pub(crate) mod lossless;
pub(crate) mod many_clients;
pub(crate) mod mixed;
pub(crate) mod new_seeds;
pub(crate) mod primary_restart;
pub(crate) mod proxy_load;
pub(crate) mod reply_logs;
mod rng;
pub(crate) mod sentinels;
mod servers;
pub(crate) mod slow_backup;
pub(crate) mod twemproxy;
pub(crate) mod upgrade;
mod writer;

use crate::options::Options;
use anyhow::{Context, Result, ensure};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread;
use std::time::{Duration, Instant};
use testkit::connection::Connection;
use testkit::cores::on_server_core;
use testkit::measured::{CommandLine, connect};
use testkit::{Program, with_load};

/// The maximum duration of an event-loop iteration, in microseconds.
const LONGEST: u64 = 2000;
/// Process statistics are updated ten times a second.
const REPORTED: Duration = Duration::from_millis(250);
/// The general timeout.
const TIMEOUT: Duration = Duration::from_secs(120);

/// Holdfast's command line.
fn ours(options: &Options) -> CommandLine {
    CommandLine::server(Program::Holdfast, options.ours.clone())
}

/// A client that overwrites `--keys` strings in a scattered order.
struct StringWriter<'a> {
    stream: TcpStream,
    options: &'a Options,
    value_size: usize,
}

impl<'a> StringWriter<'a> {
    /// Connects, and sets every key once.
    fn fill(port: u16, options: &'a Options, value_size: usize) -> Result<Self> {
        let mut writer = StringWriter { stream: connect(port)?, options, value_size };
        for first in (0..options.keys).step_by(1000) {
            writer.write(first..options.keys.min(first + 1000))?;
        }
        Ok(writer)
    }

    /// Writes at `--rate`, in pipelines of `depth` commands, while `work` runs.
    fn during<T>(&mut self, depth: u64, work: impl FnOnce() -> Result<T>) -> Result<(Paced, T)> {
        let rate = self.options.rate;
        with_load(|stop| pace(rate, depth, stop, |first| self.write(first..first + depth)), work)
    }

    fn write(&mut self, numbers: Range<u64>) -> Result<()> {
        let (mut bytes, size) = (Vec::new(), self.value_size);
        for n in numbers.clone() {
            let key = n.wrapping_mul(7919) % self.options.keys;
            write!(bytes, "*3\r\n$3\r\nSET\r\n$12\r\nkey:{key:08}\r\n${size}\r\n{n:0size$}\r\n")?;
        }
        self.stream.write_all(&bytes)?;
        Ok(self.stream.read_exact(&mut vec![0; numbers.count() * "+OK\r\n".len()])?)
    }
}

/// What [`pace`] has done.
struct Paced {
    writes: u64,
    /// The longest time that a batch took.
    longest: Duration,
}

/// Makes `rate` writes per second until `stop` is set. `write` makes `batch` of them, and gets the
/// number of the first.
fn pace(
    rate: u64,
    batch: u64,
    stop: &AtomicBool,
    mut write: impl FnMut(u64) -> Result<()>,
) -> Result<Paced> {
    let (began, mut writes, mut longest) = (Instant::now(), 0, Duration::ZERO);
    while !stop.load(Relaxed) {
        let sent = Instant::now();
        write(writes)?;
        longest = longest.max(sent.elapsed());
        writes += batch;
        let due = began + Duration::from_nanos(writes * 1_000_000_000 / rate);
        thread::sleep(due.saturating_duration_since(Instant::now()));
    }
    Ok(Paced { writes, longest })
}

/// Prints the longest scheduling pause of a thread that only reads the clock, which is a lower
/// bound for any latency on this machine.
fn print_longest_pause(time: Duration) -> Result<()> {
    on_server_core(|| {
        let began = Instant::now();
        let (mut last, mut longest) = (began, Duration::ZERO);
        while last < began + time {
            let now = Instant::now();
            longest = longest.max(now - last);
            last = now;
        }
        println!("a loop that does nothing was interrupted for up to {longest:.0?} just after");
        Ok(())
    })
}

/// Prints the failures of a test, and fails if there are any.
fn report(failures: &[String]) -> Result<()> {
    for failure in failures {
        println!("{failure}");
    }
    ensure!(failures.is_empty(), "{} checks failed", failures.len());
    Ok(())
}

/// Polls every 20 ms, which adds little load to a measured server. Fails with `error` after
/// [`TIMEOUT`].
fn poll(error: &str, mut is_done: impl FnMut() -> Result<bool>) -> Result<()> {
    let began = Instant::now();
    while !is_done()? {
        ensure!(began.elapsed() <= TIMEOUT, "{error}");
        thread::sleep(Duration::from_millis(20));
    }
    Ok(())
}

/// Whether the `persistence` section of INFO shows that a save or a rewrite is not running.
fn is_idle(client: &mut Connection, field: &str) -> Result<bool> {
    Ok(client.info_in("persistence", field)?.as_deref() == Some("0"))
}

/// Runs `work`, and returns the server's longest event-loop iteration during it, in microseconds.
fn longest_during(
    client: &mut Connection,
    work: impl FnOnce(&mut Connection) -> Result<()>,
) -> Result<u64> {
    thread::sleep(REPORTED);
    client.query("CONFIG RESETSTAT")?;
    work(client)?;
    thread::sleep(REPORTED);
    let text = client.info_in("stats", "max_turn_us")?.context("INFO has no max_turn_us")?;
    Ok(text.parse()?)
}
