//! `cargo systest failover/lossless`: a lossless shard's downtime, with default timeouts.
//!
//! Each fault is measured by clients on the servers' hosts, by one behind a proxy port and, in a
//! cluster, by one of another shard. Disturbances that must not cause a failover are tried too.

use super::faults::{self, Fault};
use super::shard::{HASH_TAG, Layout, PASSWORD, TestedShard, Timing, Topology};
use crate::options::Options;
use crate::soak::rng::Rng;
use anyhow::{Context, Result, ensure};
use std::thread::sleep;
use std::time::{Duration, Instant};
use testkit::connection::{Address, Connection, check_field};
use testkit::{Writers, eventually};

const DEFAULT_LEASE_MS: u32 = 1000;
const SHORT_LEASE_MS: u32 = 300;
/// A key of the last shard of a cluster.
const OTHER_KEY: &str = "a";
/// The longest wait in another shard that can be due to scheduling alone, in seconds.
const UNAFFECTED: f64 = 0.15;
/// The faults for which the failovers are counted.
const DISTURBANCES: [Fault; 3] =
    [Fault::LongCommand, Fault::PartitionedReplica, Fault::FlappingLink];

/// Runs the rows that match `--only`, and prints them.
pub(crate) fn run(options: &Options) -> Result<()> {
    let mut rng = Rng::new(options.seed);
    let mut misses = Vec::new();
    println!("{:<42}  rounds  median   worst  proxy: median   worst  errors  other shard", "fault");
    for lease_ms in [DEFAULT_LEASE_MS, SHORT_LEASE_MS] {
        for topology in [Topology::ReplicaSet, Topology::Cluster, Topology::Sentinel] {
            let timing = Timing::Default { lease_ms };
            let layout = Layout { topology, timing, lossless: true, tls: options.tls };
            let mut faults = targets(lease_ms).into_iter().map(|row| row.0).chain(DISTURBANCES);
            if faults.any(|fault| row_name(layout, lease_ms, fault).contains(&options.only)) {
                misses.extend(TestedShard::run(layout, |shard| {
                    run_rows(shard, lease_ms, options, &mut rng)
                })?);
            }
        }
    }
    ensure!(misses.is_empty(), "over the target: {}", misses.join("; "));
    Ok(())
}

fn row_name(layout: Layout, lease_ms: u32, fault: Fault) -> String {
    format!("{}, {lease_ms} ms: {}", layout.name(), fault.name())
}

/// Returns the rows that have missed their target.
fn run_rows(
    shard: &mut TestedShard<'_>,
    lease_ms: u32,
    options: &Options,
    rng: &mut Rng,
) -> Result<Vec<String>> {
    let layout = shard.layout;
    let name =
        |fault| Some(row_name(layout, lease_ms, fault)).filter(|name| name.contains(&options.only));
    let (mut misses, mut number) = (Vec::new(), 0);
    for (fault, median, worst) in targets(lease_ms) {
        let Some(name) = name(fault) else { continue };
        let mut row = Row::default();
        for _ in 0..options.rounds {
            number += 1;
            row.measure(shard, fault, number, rng).with_context(|| name.clone())?;
        }
        println!("{name:<42}  {}", row.cells());
        if !row.meets(fault, median, worst) {
            misses.push(name);
        }
    }
    for fault in DISTURBANCES {
        let Some(name) = name(fault) else { continue };
        number += 1;
        let primary = settle(shard)?;
        let before = term(shard)?;
        let outcome = faults::observe(shard, fault, primary, number, rng).context(name.clone())?;
        ensure!(outcome.is_clean(), "{name}: {outcome:?}");
        let failovers = term(shard)? - before;
        println!("{name:<42}  failovers: {failovers}");
        if failovers > u64::from(fault == Fault::FlappingLink) {
            misses.push(name);
        }
    }
    Ok(misses)
}

/// The term of the current primary.
fn term(shard: &TestedShard<'_>) -> Result<u64> {
    Ok(shard.servers[shard.settle()?].connect()?.info("lossless_term")?.parse()?)
}

/// The faults, with the limits of the median and the worst downtime in seconds.
fn targets(lease_ms: u32) -> Vec<(Fault, f64, f64)> {
    let silent = [Fault::HostLoss, Fault::Stop, Fault::Partition];
    if lease_ms == SHORT_LEASE_MS {
        return silent.map(|fault| (fault, 0.5, 0.9)).into();
    }
    // A process that is killed with unread replies resets its connections, which ends no lease.
    let announced = [(Fault::Kill, 0.3, 1.6), (Fault::Terminate, 0.05, 0.3)];
    announced.into_iter().chain(silent.map(|fault| (fault, 1.3, 1.6))).collect()
}

/// The rounds of one fault. Times are the longest wait of each round, in seconds.
#[derive(Default)]
struct Row {
    direct: Vec<f64>,
    proxied: Vec<f64>,
    proxy_errors: usize,
    other_shard: Option<Probe>,
}

impl Row {
    fn measure(
        &mut self,
        shard: &mut TestedShard<'_>,
        fault: Fault,
        number: u32,
        rng: &mut Rng,
    ) -> Result<()> {
        let primary = settle(shard)?;
        let (proxy, other) = (shard.proxy_port(primary), shard.other_shard());
        let key = format!("{HASH_TAG}proxied");
        let round = || faults::observe(shard, fault, primary, number, rng);
        let round = || Probe::during(proxy, &key, round);
        let (proxied, outcome) = match other {
            Some(address) => {
                let (other, results) = Probe::during(address, OTHER_KEY, round)?;
                let all = self.other_shard.get_or_insert_default();
                all.wait = all.wait.max(other.wait);
                all.errors += other.errors;
                results
            }
            None => round()?,
        };
        ensure!(outcome.is_clean(), "{outcome:?}");
        self.direct.push(outcome.outage.as_secs_f64());
        self.proxied.push(proxied.wait);
        self.proxy_errors += proxied.errors;
        Ok(())
    }

    fn meets(&self, fault: Fault, median: f64, worst: f64) -> bool {
        let is_quick =
            |times: &[f64]| quantile(times, 0.5) <= median && quantile(times, 1.0) <= worst;
        let is_planned = fault == Fault::Terminate;
        // A proxy waits for a write that it has sent, so a short lease does not help it.
        is_quick(if is_planned { &self.proxied } else { &self.direct })
            && (!is_planned || self.proxy_errors == 0)
            && self.other_shard.is_none_or(|other| other.errors == 0 && other.wait <= UNAFFECTED)
    }

    fn cells(&self) -> String {
        let times = |of: &[f64]| format!("{:>6.3}  {:>6.3}", quantile(of, 0.5), quantile(of, 1.0));
        let (direct, proxied) = (times(&self.direct), times(&self.proxied));
        let show = |other: Probe| format!("{:.3}, {} errors", other.wait, other.errors);
        let other = self.other_shard.map(show).unwrap_or_default();
        let (rounds, errors) = (self.direct.len(), self.proxy_errors);
        format!("{rounds:>6}  {direct}         {proxied}  {errors:>6}  {other}")
    }
}

fn quantile(times: &[f64], share: f64) -> f64 {
    let mut times = times.to_vec();
    times.sort_by(f64::total_cmp);
    times[((times.len() - 1) as f64 * share).round() as usize]
}

/// Waits until the next failure is a single one, and returns the primary's index.
fn settle(shard: &TestedShard<'_>) -> Result<usize> {
    let primary = shard.settle()?;
    for server in &shard.servers {
        eventually("the witnesses can replace the primary", || {
            check_field(&server.query("INFO replication")?, "lossless_witness_failover", "1")
        })?;
    }
    // A witness that has just returned does not count for a second.
    sleep(Duration::from_millis(1200));
    Ok(primary)
}

/// What a client has met that writes to one address.
#[derive(Clone, Copy, Default)]
struct Probe {
    wait: f64,
    /// Error replies and lost connections.
    errors: usize,
}

impl Probe {
    /// Increments a key at this address while `action` runs.
    fn during<T>(
        address: Address,
        key: &str,
        action: impl FnOnce() -> Result<T>,
    ) -> Result<(Self, T)> {
        let connect = |_| {
            let mut connection = Connection::with_timeout(Duration::from_secs(10), address)?;
            connection.expect_ok(&["AUTH", PASSWORD])?;
            Ok(connection)
        };
        let writers = Writers::new(connect).increment([key]).stay_after_error_reply();
        let began = Instant::now();
        let (history, result) = writers.pause(Duration::from_millis(2)).during(|_| action())?;
        let wait = history.longest_outage(began..Instant::now()).as_secs_f64();
        Ok((Probe { wait, errors: history.failures().total() }, result))
    }
}
