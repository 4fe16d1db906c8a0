//! Open-loop latency of SET during BGSAVE, a full sync and an AOF rewrite.
//!
//! Requests are sent on a fixed schedule, and a latency counts from the time at which its request
//! was due. A stall therefore affects every request that falls into it.

use super::batch::{self, Batch, Keys};
use super::deployed::Row;
use super::load::Load;
use super::measure::{median, preload};
use super::options::{Operation, Shape};
use super::{cpu, replicas};
use anyhow::{Result, ensure};
use hdrhistogram::Histogram;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::process::setpriority_process;
use std::io::{BufRead, BufReader, ErrorKind, Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread;
use std::time::{Duration, Instant};
use testkit::measured::CommandLine;
use testkit::replication::wait_for_replica;
use testkit::{Server, cores, try_wait_until, with_load};

const KEYS: u64 = 3_000_000;
/// Five SETs every 250 µs are 20,000 per second.
const BURST: usize = 5;
const PERIOD: Duration = Duration::from_micros(250);

/// Runs a background operation on a server until it ends. Returns any server that it has started.
type Activity = fn(&Server, &CommandLine) -> Result<Option<Server>>;

const ACTIVITIES: [(&str, Activity); 4] = [
    ("BGSAVE", save),
    ("Full sync, discarded", discarded_sync),
    ("Full sync, local replica", full_sync),
    ("AOF rewrite", rewrite),
];

/// The median p99.9 and maximum of each activity, in milliseconds.
pub(crate) fn measure(shape: &Shape, programs: &[CommandLine; 3]) -> Result<Vec<Row>> {
    let configure = |it| replicas::configured(it).with("--auto-aof-rewrite-percentage 0");
    let (programs, value) = (programs.each_ref().map(configure), batch::value(shape.size));
    // A child process or a background thread can use the second core.
    let servers: Vec<Server> =
        cores::on_all_cores(|| programs.iter().map(CommandLine::start).collect())?;
    for server in &servers {
        preload(&mut Load::connect(server.port, shape.connections, None)?, KEYS, &value)?;
    }
    let mut rows = Vec::new();
    for (name, activity) in ACTIVITIES {
        let mut rounds: [Vec<Histogram<u64>>; 3] = Default::default();
        for round in 1..=shape.rounds {
            eprintln!("{name}: round {round} of {}", shape.rounds);
            for ((server, program), rounds) in servers.iter().zip(&programs).zip(&mut rounds) {
                if name == "AOF rewrite" {
                    server.connect()?.query("CONFIG SET appendonly yes")?;
                    wait_until_zero(server, "aof_rewrite_in_progress")?;
                }
                // The previous server's files would otherwise be written during this round.
                rustix::fs::sync();
                let before = cpu::stolen()?;
                rounds.push(under_load(server.port, &value, || activity(server, program))?);
                let stolen = cpu::stolen()? - before;
                if !stolen.is_zero() {
                    eprintln!("  {}: the hypervisor withheld {stolen:?} of CPU time", server.name);
                }
            }
        }
        for (statistic, quantile) in [("p99.9", 0.999), ("maximum", 1.0)] {
            let millis = |it: &Histogram<u64>| it.value_at_quantile(quantile) as f64 / 1e6;
            let metrics = rounds.each_ref().map(|it| median(it.iter().map(millis).collect()));
            rows.push(Row { name: format!("{name}: {statistic} latency"), unit: "ms", metrics });
        }
    }
    Ok(rows)
}

fn wait_until_zero(server: &Server, field: &str) -> Result<()> {
    let mut connection = server.connect()?;
    try_wait_until(field, || {
        thread::sleep(Duration::from_millis(50));
        Ok(connection.info_in("persistence", field)?.as_deref() == Some("0"))
    })
}

fn save(server: &Server, _: &CommandLine) -> Result<Option<Server>> {
    server.connect()?.query("BGSAVE")?;
    wait_until_zero(server, "rdb_bgsave_in_progress").map(|()| None)
}

fn rewrite(server: &Server, _: &CommandLine) -> Result<Option<Server>> {
    server.connect()?.query("BGREWRITEAOF")?;
    wait_until_zero(server, "aof_rewrite_in_progress").map(|()| None)
}

/// A full sync to a connection that only reads, which leaves the cores to the primary as a replica
/// on another host would.
fn discarded_sync(server: &Server, _: &CommandLine) -> Result<Option<Server>> {
    let mut stream = BufReader::new(TcpStream::connect((Ipv4Addr::LOCALHOST, server.port))?);
    stream.get_ref().set_read_timeout(Some(testkit::TIMEOUT))?;
    let mut line = String::new();
    for (request, reply) in [("REPLCONF capa eof\r\n", "+OK"), ("PSYNC ? -1\r\n", "$EOF:")] {
        stream.get_mut().write_all(request.as_bytes())?;
        while !line.starts_with(reply) {
            line.clear();
            ensure!(stream.read_line(&mut line)? > 0 && !line.starts_with('-'), "{request}{line}");
        }
    }
    // The primary sends nothing after the mark until the replica acknowledges.
    let mark = line["$EOF:".len()..].trim_end().as_bytes();
    let (mut buffer, mut last) = (vec![0; 256 << 10], Vec::new());
    while last != mark {
        let len = stream.read(&mut buffer)?;
        ensure!(len > 0, "{} has closed the replication link", server.name);
        last.extend_from_slice(&buffer[len.saturating_sub(mark.len())..len]);
        last.drain(..last.len().saturating_sub(mark.len()));
    }
    Ok(None)
}

/// The replica has the lowest priority, because in production it has a host of its own.
fn full_sync(server: &Server, program: &CommandLine) -> Result<Option<Server>> {
    let mut program = program.with(&format!("--replicaof 127.0.0.1 {}", server.port));
    program.command.splice(..0, ["nice", "-n", "19"].map(String::from));
    let replica = cores::on_all_cores(|| program.start())?;
    let mut connection = replica.connect()?;
    try_wait_until("the full sync ends", || {
        thread::sleep(Duration::from_millis(50));
        let status = connection.info_in("replication", "master_link_status")?;
        Ok(status.as_deref() == Some("up"))
    })?;
    wait_for_replica(server, &replica).map(|()| Some(replica))
}

/// The latencies of SETs while `work` runs.
fn under_load<T>(
    port: u16,
    value: &[u8],
    work: impl FnOnce() -> Result<T>,
) -> Result<Histogram<u64>> {
    let stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
    stream.set_nodelay(true)?;
    stream.set_nonblocking(true)?;
    Ok(with_load(|is_done| write_on_schedule(stream, value, is_done), work)?.0)
}

fn write_on_schedule(
    mut stream: TcpStream,
    value: &[u8],
    is_done: &AtomicBool,
) -> Result<Histogram<u64>> {
    // Without this priority, which needs root, the generator's own delays add to the latencies.
    let _ = setpriority_process(None, -20);
    let (mut batch, mut keys) =
        (Batch::new(Operation::Set, BURST, value, 0), Keys::random(KEYS, 1));
    let mut latencies = Histogram::new_with_bounds(1_000, 60_000_000_000, 3)?;
    let (began, mut unsent, mut buffer) = (Instant::now(), Vec::new(), vec![0; 64 << 10]);
    let due = |burst: usize| began + PERIOD * burst as u32;
    let (mut bursts, mut reply_bytes, mut replies) = (0, 0, 0);
    while !is_done.load(Relaxed) || replies < bursts * BURST {
        while !is_done.load(Relaxed) && due(bursts) <= Instant::now() {
            batch.draw(&mut keys);
            unsent.extend_from_slice(batch.bytes());
            bursts += 1;
        }
        if !unsent.is_empty() {
            let written = unless_blocked(stream.write(&unsent))?.unwrap_or(0);
            unsent.drain(..written);
        }
        let timeout = Timespec::try_from(due(bursts).saturating_duration_since(Instant::now()))?;
        poll(&mut [PollFd::new(&stream, PollFlags::IN)], Some(&timeout))?;
        if let Some(len) = unless_blocked(stream.read(&mut buffer))? {
            ensure!(len > 0 && !buffer[..len].contains(&b'-'), "a SET failed");
            reply_bytes += len;
        }
        while replies < reply_bytes / "+OK\r\n".len() {
            latencies.saturating_record(due(replies / BURST).elapsed().as_nanos() as u64);
            replies += 1;
        }
        ensure!(due(replies / BURST).elapsed() < testkit::TIMEOUT, "the server does not reply");
    }
    Ok(latencies)
}

pub(crate) fn unless_blocked(result: std::io::Result<usize>) -> Result<Option<usize>> {
    match result {
        Err(error) if error.kind() == ErrorKind::WouldBlock => Ok(None),
        result => Ok(Some(result?)),
    }
}
