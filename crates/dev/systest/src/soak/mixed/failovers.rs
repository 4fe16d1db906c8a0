//! Measures the failover time of clusters with only Holdfast nodes.

use super::super::servers::FullSync;
use super::cluster::{Cluster, Hosts};
use super::rows::{Row, load, stop_load};
use crate::lan::{Host, Lan};
use anyhow::{Context, Result, anyhow, ensure};
use rustix::process::Signal;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::thread::{self, sleep};
use std::time::{Duration, Instant};
use testkit::connection::{Address, Connection};
use testkit::{CheckReport, ConsistencyCheck, Program};

/// `cluster-node-timeout` as it is by default, and a short one, in milliseconds.
const USUAL: u16 = 15_000;
const SHORT: u16 = 2000;
/// So many times in a row the roles of a primary and its replica are exchanged.
const HANDOVERS: usize = 50;
/// How soon a supervisor starts a process again.
const AT_ONCE: Duration = Duration::from_millis(100);

/// The settings of a cluster.
#[derive(Clone, Copy)]
pub(super) struct Mode {
    /// It uses TLS and ACL users.
    pub(super) tls: bool,
    pub(super) lossless: bool,
}

/// All rows.
pub(super) fn rows(mode: Mode) -> Vec<Row> {
    // In lossless mode, the successor of a hung primary also waits for its read lease to expire.
    let (after_kill, after_hang) = if mode.lossless { (0.3, 4.0) } else { (1.0, 3.0) };
    let mut rows = vec![
        Row::of_ours("kill -9 (15 s)", after_kill, move |sync| died(sync, mode, None)),
        Row::of_ours("kill -9, back without data after 100 ms (15 s)", 1.0, move |sync| {
            died(sync, mode, Some(AT_ONCE))
        }),
        Row::of_ours("SIGSTOP, then SIGCONT (2 s)", after_hang, move |sync| hung(sync, mode)),
        Row::of_ours("4 of 10 primaries killed at once (15 s)", 3.0, move |sync| four(sync, mode)),
        Row::of_ours("50 handovers, slowest write (15 s)", 0.05, move |sync| {
            handed_over(sync, mode)
        }),
    ];
    // This row measures how long a partitioned primary acknowledges writes. A lossless one does
    // not, as durability/lossless checks.
    if !mode.lossless {
        let title = "host cut off in network namespaces (2 s)";
        rows.insert(3, Row::of_ours(title, 3.5, move |sync| cut_off(sync, mode.tls)));
    }
    rows
}

/// So many primaries, each with a replica.
fn start(sync: FullSync, mode: Mode, timeout: u16, shards: usize) -> Result<Cluster> {
    let replicas: Vec<_> = (0..shards).map(|primary| (Program::Holdfast, primary)).collect();
    let primaries = vec![Program::Holdfast; shards];
    let mut cluster =
        Cluster::start_on(sync, timeout, &primaries, &replicas, Hosts::This, mode.tls)?;
    if mode.lossless {
        cluster.enable_lossless()?;
    }
    Ok(cluster)
}

/// Nothing is lost where a replica was left, whatever the load counted.
fn ended(cluster: &Cluster, load: ConsistencyCheck, former: &[usize]) -> Result<CheckReport> {
    cluster.settle()?;
    let metrics = stop_load(load)?;
    for node in former {
        let role = cluster.role(*node)?;
        ensure!(role == "slave", "the old primary {node} is not a replica: {role}");
    }
    cluster.compare()?;
    Ok(metrics)
}

/// The killed primary restarts after this time, or else after the failover.
fn died(sync: FullSync, mode: Mode, restart_after: Option<Duration>) -> Result<CheckReport> {
    let mut cluster = start(sync, mode, USUAL, 3)?;
    let load = load(&cluster)?;
    cluster.nodes[0].server.process.kill();
    if let Some(time) = restart_after {
        sleep(time);
        cluster.restart(0)?;
    }
    cluster.promoted(3)?;
    if restart_after.is_none() {
        cluster.restart(0)?;
    }
    ended(&cluster, load, &[0])
}

fn hung(sync: FullSync, mode: Mode) -> Result<CheckReport> {
    let cluster = start(sync, mode, SHORT, 3)?;
    let load = load(&cluster)?;
    cluster.nodes[0].server.process.signal(Signal::STOP);
    cluster.promoted(3)?;
    cluster.nodes[0].server.process.signal(Signal::CONT);
    ended(&cluster, load, &[0])
}

fn four(sync: FullSync, mode: Mode) -> Result<CheckReport> {
    let mut cluster = start(sync, mode, USUAL, 10)?;
    let load = load(&cluster)?;
    for node in 0..4 {
        cluster.nodes[node].server.process.signal(Signal::KILL);
    }
    for node in 0..4 {
        cluster.promoted(10 + node)?;
        cluster.nodes[node].server.process.kill();
        cluster.restart(node)?;
    }
    ended(&cluster, load, &[0, 1, 2, 3])
}

/// Manual failovers pause writes instead of rejecting them, so this measures latency.
fn handed_over(sync: FullSync, mode: Mode) -> Result<CheckReport> {
    let cluster = start(sync, mode, USUAL, 3)?;
    let load = load(&cluster)?;
    for successor in [3, 0].into_iter().cycle().take(HANDOVERS) {
        cluster.must(successor, "CLUSTER FAILOVER")?;
        cluster.promoted(successor)?;
        cluster.settle()?;
    }
    let metrics = ended(&cluster, load, &[3])?;
    ensure!(metrics.errors == 0, "{} requests failed: {}", metrics.errors, metrics.causes);
    Ok(CheckReport { gap: metrics.slowest.max(metrics.gap), ..metrics })
}

/// How long after a cut the last write may be acknowledged on the side of the minority.
const LEASE: Duration = Duration::from_millis(SHORT as u64);
/// For how long the hosts are cut off at the least.
const CUT: Duration = Duration::from_secs(6);

/// A partition whose majority side has two of three primaries and the replicas needed for failover.
fn cut_off(sync: FullSync, tls: bool) -> Result<CheckReport> {
    let lan = Arc::new(Lan::new());
    ensure!(lan.is_wired(), "this takes network namespaces");
    // The test's clients run on the majority side.
    lan.inside(Host::A, || {
        let hosts = [Host::B, Host::A, Host::A, Host::A, Host::B, Host::A];
        let replicas = [0, 1, 2].map(|primary| (Program::Holdfast, primary));
        let hosts = Hosts::Lan(lan.clone(), hosts.to_vec());
        let cluster =
            Cluster::start_on(sync, SHORT, &[Program::Holdfast; 3], &replicas, hosts, tls)?;
        let load = load(&cluster)?;
        let last = pull(&cluster, &lan)?;
        println!("  the host that was cut off acknowledged its last write after {last:.2?}");
        ensure!(last > Duration::ZERO, "nobody wrote there after the cut: that proves nothing");
        ensure!(last <= LEASE, "a write was acknowledged {last:.2?} after the cut");
        ended(&cluster, load, &[0])
    })
}

/// Isolates the first primary's host until the failover. Returns the time from the partition to its
/// last acknowledged write.
fn pull(cluster: &Cluster, lan: &Lan) -> Result<Duration> {
    let (at, stop) = (cluster.nodes[0].server.address(), AtomicBool::new(false));
    let (cut, writes) = thread::scope(|scope| {
        let writer = scope.spawn(|| lan.inside(Host::B, || last_write(at, &stop)));
        let cut = Instant::now();
        let replaced = lan.unplug(Host::B).and_then(|()| cluster.promoted(3));
        sleep(CUT.saturating_sub(cut.elapsed()));
        stop.store(true, SeqCst);
        let writes = writer.join().map_err(|_| anyhow!("the writer panicked"))?;
        let plugged = lan.plug(Host::B);
        replaced.and(plugged).map(|()| (cut, writes))
    })?;
    Ok(writes?.saturating_duration_since(cut))
}

/// Writes to a node, one key after the other, until it is told to stop; when the last write was
/// acknowledged.
fn last_write(at: Address, stop: &AtomicBool) -> Result<Instant> {
    let own = |n: &u64| wire::slot::slot(format!("cut:{n}").as_bytes()) < 5461;
    let key = (0..).find(own).context("a key of its slots")?;
    let mut connection = Connection::open(at)?;
    let mut last = Instant::now();
    while !stop.load(SeqCst) {
        if connection.ask(&format!("SET cut:{key} 1"))? == "OK" {
            last = Instant::now();
        } else {
            sleep(Duration::from_millis(1));
        }
    }
    Ok(last)
}
