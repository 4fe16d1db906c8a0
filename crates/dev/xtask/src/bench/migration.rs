//! `--migration`: CLUSTER MIGRATESLOTS under load, compared with Valkey 9.1.

use super::measure::send_all;
use super::options::Options;
use super::scheduled_writer::ScheduledWriter;
use super::{batch, peers, report};
use anyhow::{Result, ensure};
use std::thread;
use std::time::{Duration, Instant};
use testkit::client::request;
use testkit::connection::{Connection, text};
use testkit::measured::{CommandLine, median};
use testkit::{Server, cluster, cores, with_load};
use wire::slot::slot;
use wire::value::Value;

const SLOTS: u16 = 4096;
const KEYS: usize = 250_000;
/// A prime, so that successive SETs have keys in different slots.
const STRIDE: usize = 104_729;
/// The load runs this long before and after the migration.
const MARGIN: Duration = Duration::from_millis(500);
/// A migration that takes longer counts as failed.
const TIME_LIMIT: Duration = Duration::from_secs(60);

/// Adds a large value under this key.
type Extra = fn(&mut Connection, &str) -> Result<()>;

/// The name, the SETs per second, and any further data.
const CASES: [(&str, u32, Option<Extra>); 4] = [
    ("10,000 writes/s", 10_000, None),
    ("100,000 writes/s", 100_000, None),
    ("10,000 writes/s, hash of 10 M fields", 10_000, Some(large_hash)),
    ("10,000 writes/s, string of 300 MB", 10_000, Some(large_string)),
];

/// One migration.
struct Sample {
    is_complete: bool,
    seconds: f64,
    longest_wait_ms: f64,
}

/// Prints the medians of each case that `--only` selects.
pub(crate) fn run(options: &Options) -> Result<()> {
    let programs = [peers::ours(options)?, peers::any_valkey(options)?];
    let keys = (0..).map(|number| format!("key:{number:012}"));
    let keys: Vec<String> = keys.filter(|key| slot(key.as_bytes()) < SLOTS).take(KEYS).collect();
    let (value, rounds) = (batch::value(options.shape.size), options.shape.rounds);
    let head = ["case", "server", "completed", "seconds", "longest wait ms"];
    let mut table = vec![head.map(String::from).to_vec()];
    for (name, rate, extra) in CASES.into_iter().filter(|(name, ..)| name.contains(&options.only)) {
        let mut samples: [Vec<Sample>; 2] = Default::default();
        for round in 1..=rounds {
            eprintln!("{name}: round {round} of {rounds}");
            for (program, samples) in programs.iter().zip(&mut samples) {
                samples.push(cores::on_all_cores(|| sample(program, &keys, &value, rate, extra))?);
            }
        }
        for (program, samples) in programs.iter().zip(samples) {
            let completed = samples.iter().filter(|sample| sample.is_complete).count();
            let mid = |field: fn(&Sample) -> f64| median(samples.iter().map(field));
            table.push(vec![
                name.into(),
                program.name.clone(),
                format!("{completed} of {rounds}"),
                format!("{:.2}", mid(|sample| sample.seconds)),
                format!("{:.1}", mid(|sample| sample.longest_wait_ms)),
            ]);
        }
    }
    ensure!(table.len() > 1, "--only matches no case; try writes, hash or string");
    report::table(&table);
    Ok(())
}

fn sample(
    program: &CommandLine,
    keys: &[String],
    value: &[u8],
    rate: u32,
    extra: Option<Extra>,
) -> Result<Sample> {
    let program = program.with("--cluster-enabled yes --cluster-port {bus}");
    let (source, target) = (program.start()?, program.start()?);
    cluster::form(&[&source, &target], 2)?;
    let (mut connection, text) = (source.connect()?, str::from_utf8(value)?);
    send_all(&mut connection, keys.iter().map(|key| format!("SET {key} {text}")))?;
    if let Some(add) = extra {
        add(&mut connection, &format!("{{{}}}large", keys[0]))?;
    }
    let key = |number: usize| keys[number * STRIDE % KEYS].clone();
    let (ports, period) = (&[source.port, target.port], Duration::from_micros(500));
    let writer = ScheduledWriter { ports, rate, period, key: &key, value };
    let work = || {
        thread::sleep(MARGIN);
        let migrated = migrate(&mut connection, &target);
        thread::sleep(MARGIN);
        migrated
    };
    let (waits, (is_complete, took)) = with_load(|is_done| writer.run(is_done), work)?;
    let owner = if is_complete { &target } else { &source };
    let count = KEYS + usize::from(extra.is_some());
    ensure!(owner.connect()?.query("DBSIZE")? == count.to_string(), "keys are missing");
    let longest_wait_ms = waits.max() as f64 / 1e6;
    Ok(Sample { is_complete, seconds: took.as_secs_f64(), longest_wait_ms })
}

/// Returns whether the job has succeeded, and how long it has run.
fn migrate(source: &mut Connection, target: &Server) -> Result<(bool, Duration)> {
    let id = target.connect()?.query("CLUSTER MYID")?;
    let started = Instant::now();
    source.query(&format!("CLUSTER MIGRATESLOTS SLOTSRANGE 0 {} NODE {id}", SLOTS - 1))?;
    while started.elapsed() < TIME_LIMIT {
        thread::sleep(Duration::from_millis(5));
        let Value::Array(jobs) = source.call("CLUSTER GETSLOTMIGRATIONS")? else { break };
        let Some(Value::Array(fields)) = jobs.first() else { break };
        let state =
            fields.chunks(2).find(|pair| text(&pair[0]) == "state").map(|pair| text(&pair[1]));
        if let Some(state @ ("success" | "failed")) = state.as_deref() {
            return Ok((state == "success", started.elapsed()));
        }
    }
    source.query("CLUSTER CANCELSLOTMIGRATIONS")?;
    Ok((false, started.elapsed()))
}

fn large_hash(connection: &mut Connection, key: &str) -> Result<()> {
    for first in (0..10_000_000).step_by(10_000) {
        let pairs: String = (first..first + 10_000).map(|n| format!(" field:{n} {n}")).collect();
        connection.query(&format!("HSET {key}{pairs}"))?;
    }
    Ok(())
}

fn large_string(connection: &mut Connection, key: &str) -> Result<()> {
    connection.write_bytes(&request(&[b"SET", key.as_bytes(), &batch::value(300_000_000)]))?;
    ensure!(text(&connection.reply()?) == "OK", "the large string was rejected");
    Ok(())
}
