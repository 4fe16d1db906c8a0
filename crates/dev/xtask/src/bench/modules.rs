//! `--modules`: JSON against valkey-json, search against RediSearch, and vectors against Redis 8.8.

mod json;
mod text;
mod vectors;

use super::options::Options;
use super::{measure, peers, report};
use anyhow::{Result, ensure};
use std::path::Path;
use testkit::connection::Connection;
use testkit::measured::{self, CommandLine, median};
use testkit::{Program, Server};

/// A row of the table: a quantity of Holdfast and of its peer, and the highest allowed ratio.
struct Row {
    name: String,
    values: [f64; 2],
    target: f64,
}

/// Holdfast and one peer, each with a connection.
struct Pair {
    servers: Vec<Server>,
    connections: [Connection; 2],
}

impl Pair {
    fn start(options: &Options, peer: CommandLine) -> Result<Self> {
        let servers = measured::start_all(&[peers::ours(options)?, peer])?;
        let connections = [Connection::open(servers[0].port)?, Connection::open(servers[1].port)?];
        Ok(Pair { servers, connections })
    }

    /// The CPU time that one server needs for `work`, in µs.
    fn cpu(
        &mut self,
        side: usize,
        work: impl FnOnce(&mut Connection) -> Result<()>,
    ) -> Result<f64> {
        let before = measure::settled(self.servers[side].pid())?;
        work(&mut self.connections[side])?;
        Ok((measure::settled(self.servers[side].pid())? - before).as_secs_f64() * 1e6)
    }

    /// The median CPU time of each server per request, in µs, in interleaved rounds.
    fn cpu_per_request(
        &mut self,
        requests: [&[Vec<u8>]; 2],
        depth: usize,
        rounds: usize,
    ) -> Result<[f64; 2]> {
        let mut samples = [Vec::new(), Vec::new()];
        for side in (0..2 * rounds).map(|round| round % 2) {
            let cpu = self.cpu(side, |connection| send(connection, requests[side], depth))?;
            samples[side].push(cpu / requests[side].len() as f64);
        }
        Ok(samples.map(median))
    }

    fn used_memory(&mut self, side: usize) -> Result<f64> {
        Ok(self.connections[side].info("used_memory")?.parse()?)
    }
}

/// Sends requests in pipelines of this depth. None of them may fail.
fn send(connection: &mut Connection, requests: &[Vec<u8>], depth: usize) -> Result<()> {
    for pipeline in requests.chunks(depth) {
        connection.write_bytes(&pipeline.concat())?;
        for _ in pipeline {
            let reply = connection.raw_reply()?.unwrap_or(b"-the connection has ended");
            ensure!(!reply.starts_with(b"-"), "{}", reply.escape_ascii());
        }
    }
    Ok(())
}

fn with_module(server: CommandLine, module: &Path) -> Result<CommandLine> {
    Ok(server.with(&format!("--loadmodule {}", module.canonicalize()?.display())))
}

pub(crate) fn run(options: &Options) -> Result<()> {
    let (mut rows, rounds) = (Vec::new(), options.shape.rounds);
    let is_wanted = |name: &str| name.contains(&options.only);
    if let Some(module) = options.json_module.as_ref().filter(|_| is_wanted("json")) {
        let peer = with_module(peers::any_valkey(options)?, module)?;
        rows.extend(json::measure(&mut Pair::start(options, peer)?, rounds)?);
    }
    if let Some(module) = options.search_module.as_ref().filter(|_| is_wanted("text")) {
        let redis = CommandLine::server(Program::Redis, Program::Redis.locate()?);
        let mut pair = Pair::start(options, with_module(redis, module)?)?;
        rows.extend(text::measure(&mut pair, 10 * options.shape.keys, rounds)?);
    }
    if is_wanted("vectors") {
        let redis = CommandLine::server(Program::Redis88, Program::Redis88.locate()?);
        rows.extend(vectors::measure(
            &mut Pair::start(options, redis)?,
            options.shape.keys,
            rounds,
        )?);
    }
    let mut table = vec![Vec::from(["", "Holdfast", "peer", "ratio", "target"].map(String::from))];
    let mut missed = Vec::new();
    for Row { name, values: [ours, peer], target } in rows {
        missed.extend((ours / peer > target).then(|| name.clone()));
        let numbers = [ours, peer, ours / peer, target].map(|number| format!("{number:.2}"));
        table.push([name].into_iter().chain(numbers).collect());
    }
    report::table(&table);
    report::check_targets(options, &missed)
}
