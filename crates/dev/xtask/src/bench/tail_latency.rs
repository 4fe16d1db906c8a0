//! Open-loop latency of SET at rest, and during BGSAVE, a full sync and an AOF rewrite.

use super::deployed::Row;
use super::load::Load;
use super::measure::preload;
use super::options::Shape;
use super::scheduled_writer::ScheduledWriter;
use super::{batch, cpu, peers};
use anyhow::{Result, ensure};
use hdrhistogram::Histogram;
use std::io::{BufRead, BufReader, Read, Write};
use std::thread;
use std::time::Duration;
use testkit::measured::{CommandLine, connect, median};
use testkit::replication::wait_for_replica;
use testkit::{Server, cores, try_wait_until, with_load};

const KEYS: u64 = 3_000_000;

/// Runs a background operation on a server until it ends. Returns any server that it has started.
type Activity = fn(&Server, &CommandLine) -> Result<Option<Server>>;

const ACTIVITIES: [(&str, Activity); 5] = [
    ("At rest", rest),
    ("BGSAVE", save),
    ("Full sync, discarded", discarded_sync),
    ("Full sync, local replica", full_sync),
    ("AOF rewrite", rewrite),
];

/// The median p99.9 and maximum of each activity, in milliseconds.
pub(crate) fn measure(shape: &Shape, programs: &[CommandLine; 3]) -> Result<Vec<Row>> {
    let configure = |line| peers::for_replication(line).with("--auto-aof-rewrite-percentage 0");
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
                    wait_for_info(server, "persistence", "aof_rewrite_in_progress", "0")?;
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
            let millis = |round: &Histogram<u64>| round.value_at_quantile(quantile) as f64 / 1e6;
            let metrics = rounds.each_ref().map(|rounds| median(rounds.iter().map(millis)));
            rows.push(Row { name: format!("{name}: {statistic} latency"), unit: "ms", metrics });
        }
    }
    Ok(rows)
}

/// Polls a section of INFO rarely, since that delays the measured requests.
fn wait_for_info(server: &Server, section: &str, field: &str, value: &str) -> Result<()> {
    let mut connection = server.connect()?;
    try_wait_until(field, || {
        thread::sleep(Duration::from_millis(50));
        Ok(connection.info_in(section, field)?.as_deref() == Some(value))
    })
}

fn rest(_: &Server, _: &CommandLine) -> Result<Option<Server>> {
    thread::sleep(Duration::from_secs(2));
    Ok(None)
}

fn save(server: &Server, _: &CommandLine) -> Result<Option<Server>> {
    server.connect()?.query("BGSAVE")?;
    wait_for_info(server, "persistence", "rdb_bgsave_in_progress", "0").map(|()| None)
}

fn rewrite(server: &Server, _: &CommandLine) -> Result<Option<Server>> {
    server.connect()?.query("BGREWRITEAOF")?;
    wait_for_info(server, "persistence", "aof_rewrite_in_progress", "0").map(|()| None)
}

/// A full sync to a connection that only reads, which leaves the cores to the primary as a replica
/// on another host would.
fn discarded_sync(server: &Server, _: &CommandLine) -> Result<Option<Server>> {
    let mut stream = BufReader::new(connect(server.port)?);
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
    wait_for_info(&replica, "replication", "master_link_status", "up")?;
    wait_for_replica(server, &replica).map(|()| Some(replica))
}

/// The latencies of SETs while `work` runs.
fn under_load<T>(
    port: u16,
    value: &[u8],
    work: impl FnOnce() -> Result<T>,
) -> Result<Histogram<u64>> {
    let key = |number| format!("key:{:012}", batch::below(&mut (number as u64), KEYS));
    let period = Duration::from_micros(250);
    let writer = ScheduledWriter { ports: &[port], rate: 20_000, period, key: &key, value };
    Ok(with_load(|is_done| writer.run(is_done), work)?.0)
}
