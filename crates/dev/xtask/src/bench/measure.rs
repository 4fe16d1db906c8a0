//! Runs every case on every server, in rounds.
//!
//! Rounds are interleaved so that a temporary slowdown of the machine affects all servers equally.

use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::batch::{self, Keys};
use super::cpu;
use super::load::{Load, Work};
use super::options::{Case, Operation, Shape};
use testkit::client::requests;
use testkit::connection::Connection;
use testkit::measured::median;
use testkit::{Certificates, Server};

/// The scheduler updates the CPU time when a thread goes to sleep, which a server does shortly
/// after its last reply.
const SETTLING_TIME: Duration = Duration::from_millis(2);

/// One case on one server, in one round.
#[derive(Clone, Copy)]
pub(crate) struct Sample {
    /// Commands a second.
    pub(crate) throughput: f64,
    /// The server's CPU time per command, in microseconds.
    pub(crate) cpu: f64,
}

/// All rounds of one server, by case.
pub(crate) struct Metrics {
    /// The server's name.
    pub(crate) server: String,
    samples: Vec<Vec<Sample>>,
}

impl Metrics {
    /// The medians of this case.
    pub(crate) fn median(&self, case: usize) -> Sample {
        let middle = |of: fn(&Sample) -> f64| median(self.samples[case].iter().map(of));
        Sample { throughput: middle(|sample| sample.throughput), cpu: middle(|sample| sample.cpu) }
    }
}

/// Loads every server, then runs all rounds.
pub(crate) fn rounds(
    shape: &Shape,
    cases: &[Case],
    servers: &mut [Server],
) -> Result<Vec<Metrics>> {
    rounds_with(shape, cases, servers, |_, _| {}, |_, _| Ok(()))
}

/// Like [`rounds`]. `prepare` adjusts a server's load, and `settle` runs whenever that load has
/// ended. Both get the server's index.
pub(crate) fn rounds_with(
    shape: &Shape,
    cases: &[Case],
    servers: &mut [Server],
    prepare: impl Fn(usize, &mut Load),
    settle: impl Fn(usize, &Server) -> Result<()>,
) -> Result<Vec<Metrics>> {
    let value = batch::value(shape.size);
    let mut loads = Vec::new();
    let mut metrics: Vec<Metrics> = Vec::new();
    let tls = shape.tls.then(|| Certificates::shared().client());
    for (index, server) in servers.iter().enumerate() {
        let mut load = Load::connect(server.port, shape.connections, tls.as_ref())
            .with_context(|| server.name.clone())?;
        if shape.acl {
            load.log_in_restricted().with_context(|| server.name.clone())?;
        }
        prepare(index, &mut load);
        preload(&mut load, shape.keys, &value).with_context(|| server.name.clone())?;
        settle(index, server).with_context(|| server.name.clone())?;
        loads.push(load);
        let samples = cases.iter().map(|_| Vec::new()).collect();
        metrics.push(Metrics { server: server.name.clone(), samples });
    }
    for round in 0..shape.rounds {
        eprintln!("round {} of {}", round + 1, shape.rounds);
        for (index, (server, load)) in servers.iter().zip(&mut loads).enumerate() {
            for (case, samples) in cases.iter().zip(&mut metrics[index].samples) {
                let sample = sample(shape, *case, &value, std::slice::from_ref(server), load)
                    .and_then(|sample| settle(index, server).map(|()| sample))
                    .with_context(|| format!("{} in {}", server.name, case.name()))?;
                samples.push(sample);
            }
        }
    }
    Ok(metrics)
}

/// Sets every key once.
pub(crate) fn preload(load: &mut Load, keys: u64, value: &[u8]) -> Result<()> {
    let depth = ((256 << 10) / value.len().max(1)).clamp(1, 64);
    let case = Case { operation: Operation::Set, depth };
    let mut work = Work { case, value, keys: &mut Keys::each(keys) };
    load.verify(&mut work)?;
    load.run(&mut work, keys)?;
    Ok(())
}

/// Sends lines in pipelines. An error reply is an error.
pub(crate) fn send_all(client: &mut Connection, lines: impl Iterator<Item = String>) -> Result<()> {
    send_encoded(client, lines.map(|line| requests([line.as_str()])))
}

/// The same for encoded requests.
pub(crate) fn send_encoded(
    client: &mut Connection,
    requests: impl IntoIterator<Item = impl AsRef<[u8]>>,
) -> Result<()> {
    const PIPELINE_BYTES: usize = 32 << 10;
    let mut requests = requests.into_iter().peekable();
    while requests.peek().is_some() {
        let (mut pipeline, mut count) = (Vec::new(), 0);
        while pipeline.len() < PIPELINE_BYTES
            && let Some(request) = requests.next()
        {
            pipeline.extend_from_slice(request.as_ref());
            count += 1;
        }
        client.write_bytes(&pipeline)?;
        for _ in 0..count {
            let reply = client.raw_reply()?.context("the server closed the connection")?;
            ensure!(reply[0] != b'-', "a command failed: {}", reply.escape_ascii());
        }
    }
    Ok(())
}

/// Runs a case once. The CPU time is that of all these servers.
pub(crate) fn sample(
    shape: &Shape,
    case: Case,
    value: &[u8],
    servers: &[Server],
    load: &mut Load,
) -> Result<Sample> {
    let mut keys = Keys::random(shape.keys, u64::from(servers[0].port));
    let mut work = Work { case, value, keys: &mut keys };
    let requests = case.requests(shape.seconds);
    load.verify(&mut work)?;
    // Warms up the caches with 5% of the requests, which are not measured.
    load.run(&mut work, requests / 20)?;
    sample_during(servers, || load.run(&mut work, requests))
}

/// Measures these servers during `run`, which returns its commands and their duration.
pub(crate) fn sample_during(
    servers: &[Server],
    run: impl FnOnce() -> Result<(u64, Duration)>,
) -> Result<Sample> {
    let cpu_time = || servers.iter().map(|own| cpu::used_by(own.pid())).sum::<Result<Duration>>();
    let before = cpu_time()?;
    let (commands, elapsed) = run()?;
    std::thread::sleep(SETTLING_TIME);
    let used = cpu_time()?.saturating_sub(before);
    Ok(Sample {
        throughput: commands as f64 / elapsed.as_secs_f64(),
        cpu: used.as_secs_f64() * 1e6 / commands as f64,
    })
}

/// Returns the CPU time after a pause.
pub(crate) fn settled(pid: u32) -> Result<Duration> {
    std::thread::sleep(SETTLING_TIME);
    cpu::used_by(pid)
}
