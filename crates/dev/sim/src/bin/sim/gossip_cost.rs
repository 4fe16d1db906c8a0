//! `--crowd`: measures the gossip traffic of a large idle cluster, and checks leases and failover
//! at that size.

use crate::deployment::{Deployment, DeploymentSpec, Outcome};
use machine::Span;
use std::io::{IsTerminal, Write};

/// `cluster-node-timeout` as Redis has it by default.
const TIMEOUT: u64 = 15_000;
/// How often each shard is checked for a writable primary.
const CHECK_INTERVAL: Span = Span::millis(500);
/// How long after a death the slots may be without a writer.
const FAILOVER_LIMIT: Span = Span::millis(1000);
/// A packet of the bus without its gossip section, and an entry of that, in bytes.
const HEADER: f64 = 2256.0;
const ENTRY: f64 = 104.0;

/// A cluster with default timeouts and without clients, in which each primary has a replica.
pub(crate) fn shape(primaries: usize) -> DeploymentSpec {
    let mut shape =
        DeploymentSpec { primaries, clients: 0, latency: Span::millis(1), ..Default::default() };
    shape.settings.node_timeout = TIMEOUT;
    shape.settings.full_coverage = true;
    shape.settings.backlog = 16 << 10;
    shape
}

/// Runs so many nodes, idle for `seconds` of virtual time.
pub(crate) fn run(nodes: usize, seconds: u64) -> Outcome<()> {
    let mut deployment = Deployment::new(1, shape(nodes.div_ceil(2).max(1)));
    let outcome = measure(&mut deployment, seconds);
    outcome.inspect_err(|why| {
        println!("FAILED at {:.3} s: {why}", deployment.world.time() as f64 / 1e9)
    })
}

fn measure(d: &mut Deployment, seconds: u64) -> Outcome<()> {
    d.form()?;
    d.stop_polling();
    d.run(Span::secs(30))?;
    let hosts = d.hosts();
    let before: Vec<u64> = hosts.iter().map(|host| d.world.sent(*host)).collect();
    let (begun, end) = (d.world.time(), d.world.time() + seconds * 1_000_000_000);
    while d.world.time() < end {
        d.run(CHECK_INTERVAL)?;
        let idle = d.shards().into_iter().filter(|slot| d.writer(*slot).is_none()).count();
        if idle > 0 {
            return Err(format!("{idle} of {} shards have no writer at rest", d.shards().len()));
        }
        progress(d.world.time() - begun, end - begun);
    }
    let sent = hosts.iter().zip(before).map(|(host, before)| d.world.sent(*host) - before);
    let sent: Vec<u64> = sent.collect();
    let slot = d.shards()[0];
    d.kill(d.writer(slot).unwrap_or_default());
    let back =
        d.wait("the dead primary is replaced", FAILOVER_LIMIT, |d| d.writer(slot).is_some())?;
    print_results(&sent, seconds as f64, back);
    Ok(())
}

/// `sent` has the bytes that each node has sent to other hosts.
fn print_results(sent: &[u64], seconds: f64, failover: Span) {
    if std::io::stderr().is_terminal() {
        eprint!("\r\x1b[K");
    }
    let nodes = sent.len() as f64;
    // Each PINGs every other one each half node-timeout, and answers as many PINGs; gossip
    // tells of a tenth of the nodes, and of three at least. What one learns from others of
    // third nodes spares some of the PINGs.
    let packets = 2.0 * (nodes - 1.0) / (TIMEOUT as f64 / 2000.0);
    let formula = packets * (HEADER + ENTRY * (nodes / 10.0).floor().max(3.0));
    let measured = sent.iter().sum::<u64>() as f64 / nodes / seconds;
    let busiest = sent.iter().copied().max().unwrap_or(0) as f64 / seconds;
    println!("nodes                          {:>10}", sent.len());
    println!("virtual seconds at rest        {seconds:>10.0}");
    println!("sent per node and second       {measured:>10.0} bytes");
    println!("the same, busiest node         {busiest:>10.0} bytes");
    println!("Redis, at most (2(N-1)/(T/2))  {formula:>10.0} bytes");
    println!("ratio                          {:>10.2}", measured / formula);
    println!("a killed primary's slots back  {:>10} ms", failover.as_millis());
}

fn progress(passed: u64, whole: u64) {
    if std::io::stderr().is_terminal() {
        // Progress output is best effort.
        let _ = write!(std::io::stderr(), "\r\x1b[K{:3} %", passed * 100 / whole.max(1));
    }
}
