//! `cargo systest durability/deployments`: servers with the `deployment-*` directives go through
//! random events under `holdfast check`. They get no command but the changes of their declaration.
//!
//! A replica set and a cluster run concurrently, each with half of the rounds.

mod hosts;
pub(crate) mod saturation;
pub(crate) mod sick_hosts;

use super::Options;
use super::rng::Rng;
use crate::lan::Lan;
use anyhow::{Context, Result, ensure};
use hosts::{NamedHosts, Shape};
use rustix::process::Signal;
use std::thread;
use std::time::{Duration, Instant};
use testkit::{eventually, in_parallel};

const KEYS: usize = 100_000;
/// The limit for the time from the start of the last server to the first write.
const FOUNDING: Duration = Duration::from_secs(3);

/// The smaller and the larger shape of each topology.
const TOPOLOGIES: [(&str, [Shape; 2]); 2] = [
    ("replica set", [Shape { shards: 1, replicas: 2 }, Shape { shards: 1, replicas: 3 }]),
    ("cluster", [Shape { shards: 3, replicas: 1 }, Shape { shards: 4, replicas: 1 }]),
];

#[derive(Clone, Copy, Debug)]
enum Event {
    /// A host falls silent. An empty one gets its name, at another address.
    ReplaceHost,
    /// One host after the other restarts at another address.
    RollingRestart,
    /// All servers get this signal, and the hosts return at each other's addresses.
    RestartAll(Signal),
    Scale(Shape),
}

pub(crate) fn run(options: &Options) -> Result<()> {
    let mut rng = Rng::new(options.seed);
    let selected = TOPOLOGIES.into_iter().filter(|(name, _)| name.contains(&options.only));
    let selected: Vec<_> = selected.map(|topology| (topology, rng.fork())).collect();
    ensure!(!selected.is_empty(), "there is no such topology");
    let rounds = options.rounds.div_ceil(selected.len() as u32);
    let run =
        |((name, shapes), rng)| run_topology(options, name, shapes, rounds, rng).context(name);
    in_parallel(selected, run).map(drop)
}

fn run_topology(
    options: &Options,
    name: &str,
    shapes: [Shape; 2],
    rounds: u32,
    mut rng: Rng,
) -> Result<()> {
    let lan = Lan::of(&hosts::ALL)?;
    let mut hosts = NamedHosts::new(&lan, &options.ours, shapes[0])?;
    lan.inside(hosts::CLIENT, || {
        let elapsed = found(&mut hosts)?;
        println!("{name}: the first write succeeded after {elapsed:.2?}");
        ensure!(elapsed < FOUNDING || hosts.shape.shards > 1, "that is more than {FOUNDING:?}");
        let keys = populate(&hosts)?;
        let check = hosts.start_check()?;
        for round in 1..=rounds {
            let event = match rng.below(8) {
                0 | 1 => Event::ReplaceHost,
                2 | 3 => Event::RollingRestart,
                4 => Event::RestartAll(Signal::TERM),
                5 => Event::RestartAll(Signal::KILL),
                _ => Event::Scale(shapes[usize::from(hosts.shape == shapes[0])]),
            };
            let began = Instant::now();
            let result = apply(event, &mut hosts, &mut rng).and_then(|()| verify(&hosts, &keys));
            result.with_context(|| format!("round {round}, {event:?}\n{}", hosts.logs()))?;
            println!(
                "  {name}: round {round}, {event:?}: as declared after {:.1?}",
                began.elapsed()
            );
        }
        let report = check.stop()?;
        println!("{name}: {report:?}");
        ensure!(report.is_success, "holdfast check has failed");
        Ok(())
    })
}

/// Starts the servers, and returns the time until the first write.
fn found(hosts: &mut NamedHosts<'_>) -> Result<Duration> {
    (0..hosts::COUNT).try_for_each(|host| hosts.start(host))?;
    let began = Instant::now();
    eventually("the first write", || hosts.proxy()?.query("SET first 1").map(drop))?;
    Ok(began.elapsed())
}

/// Returns the keys that it has written.
fn populate(hosts: &NamedHosts<'_>) -> Result<Vec<String>> {
    hosts.settle()?;
    let keys: Vec<String> = (0..KEYS).map(|number| format!("key:{number}")).collect();
    let mut proxy = hosts.proxy()?;
    for some in keys.chunks(1000) {
        proxy.query(&format!("MSET {} value", some.join(" value ")))?;
    }
    Ok(keys)
}

fn apply(event: Event, hosts: &mut NamedHosts<'_>, rng: &mut Rng) -> Result<()> {
    match event {
        Event::ReplaceHost => {
            let host = rng.below(hosts::COUNT);
            hosts.destroy(host)?;
            thread::sleep(Duration::from_millis([0, 500, 3000, 12_000][rng.below(4)]));
            hosts.renumber(host)?;
            hosts.start(host)
        }
        Event::RollingRestart => (0..hosts::COUNT).try_for_each(|host| {
            hosts.stop(|other| other == host, Signal::TERM)?;
            hosts.renumber(host)?;
            hosts.start(host)?;
            hosts.wait_until_ready()
        }),
        Event::RestartAll(signal) => {
            hosts.stop(|_| true, signal)?;
            hosts.swap_addresses()?;
            (0..hosts::COUNT).try_for_each(|host| hosts.start(host))
        }
        Event::Scale(shape) => hosts.scale(shape),
    }
}

fn verify(hosts: &NamedHosts<'_>, keys: &[String]) -> Result<()> {
    hosts.settle()?;
    let missing = eventually("all keys can be read", || hosts.proxy()?.count_missing(keys))?;
    ensure!(missing == 0, "{missing} keys are missing");
    Ok(())
}
