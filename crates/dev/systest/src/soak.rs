//! The long-running tests, and helpers for those that measure latency.

pub(crate) mod aof_kill;
pub(crate) mod aof_load;
pub(crate) mod aof_rewrite;
pub(crate) mod applications;
pub(crate) mod backups;
mod chain;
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
pub(crate) mod replication_chains;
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
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread;
use std::time::{Duration, Instant};
use testkit::Program;
use testkit::connection::Connection;
use testkit::cores::on_server_core;
use testkit::measured::CommandLine;

/// The maximum duration of an event-loop iteration, in microseconds.
const LONGEST: u64 = 2000;
/// The general timeout.
const TIMEOUT: Duration = Duration::from_secs(120);

/// Holdfast's command line.
fn ours(options: &Options) -> CommandLine {
    CommandLine::server(Program::Holdfast, options.ours.clone())
}

/// Sets keys in one pipeline and takes the replies.
fn write(stream: &mut TcpStream, keys: std::ops::Range<u64>, all: u64) -> Result<()> {
    let mut bytes = Vec::new();
    let count = keys.end - keys.start;
    for n in keys {
        let key = n.wrapping_mul(7919) % all;
        write!(bytes, "*3\r\n$3\r\nSET\r\n$11\r\nkey:{key:07}\r\n$32\r\n{n:032}\r\n")?;
    }
    stream.write_all(&bytes)?;
    let mut replies = vec![0; count as usize * 5];
    stream.read_exact(&mut replies)?;
    Ok(())
}

/// Writes at `--rate` in 10 ms batches, and returns the number of writes.
fn pace(stream: &mut TcpStream, options: &Options, stop: &AtomicBool) -> Result<u64> {
    let began = Instant::now();
    let portion = options.rate / 100;
    let mut written = 0;
    while !stop.load(Relaxed) {
        write(stream, written..written + portion, options.keys)?;
        written += portion;
        let due = began + Duration::from_nanos(written * 1_000_000_000 / options.rate);
        thread::sleep(due.saturating_duration_since(Instant::now()));
    }
    Ok(written)
}

/// The longest scheduling pause of a thread that only reads the clock.
fn longest_pause(time: Duration) -> Duration {
    on_server_core(|| {
        let began = Instant::now();
        let (mut last, mut longest) = (began, Duration::ZERO);
        while last < began + time {
            let now = Instant::now();
            longest = longest.max(now - last);
            last = now;
        }
        Ok(longest)
    })
    .unwrap_or_default()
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

fn longest(client: &mut Connection) -> Result<u64> {
    let text = client.info_in("stats", "max_turn_us")?.context("INFO has no max_turn_us")?;
    Ok(text.parse()?)
}
