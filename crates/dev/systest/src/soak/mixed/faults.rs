//! What happens to a cluster under `holdfast check`, and the checks that follow.

use super::cluster::Cluster;
use super::{Row, replace};
use crate::lan::{Host, Lan};
use anyhow::{Context, Result, ensure};
use rustix::process::Signal;
use std::sync::Arc;
use std::thread::sleep;
use std::time::{Duration, Instant};
use testkit::connection::Connection;
use testkit::{CheckReport, ConsistencyCheck, Program, holdfast_command};
use testkit::{Writers, try_wait_until};

/// So many times in a row the roles of a primary and its replica are exchanged.
const HANDOVERS: usize = 50;
/// For how long the hosts are cut off at the least.
const CUT: Duration = Duration::from_secs(6);

/// What happens, usually to the first primary.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Fault {
    /// So many primaries are killed at once, and restart after their failovers.
    Kill(usize),
    /// It is killed, and restarts as soon as a supervisor would start it.
    Restart,
    /// It is stopped until the failover.
    Hang,
    /// Its host is isolated. The other host has the replicas that the failover needs.
    Partition,
    /// A manual failover.
    Handover,
    /// Manual failovers pause writes instead of rejecting them, so this measures latency.
    ManyHandovers,
    /// Some of its slots go to the second primary.
    MoveSlots,
    /// All nodes are replaced by nodes of this program.
    Replace(Program),
}

/// Starts the row's cluster, and injects its fault under load.
pub(super) fn play(row: &Row) -> Result<CheckReport> {
    if row.fault != Fault::Partition {
        return play_on(row, None);
    }
    // The test's clients run on the majority side.
    let lan = Arc::new(Lan::of(&[Host::A, Host::B])?);
    lan.inside(Host::A, || play_on(row, Some(lan.clone())))
}

fn play_on(row: &Row, lan: Option<Arc<Lan>>) -> Result<CheckReport> {
    let mut cluster = Cluster::start(row.settings, &row.primaries, &row.replicas, lan)?;
    let load = start_load(&cluster)?;
    let former_primaries = inject(&mut cluster, row.fault)?;
    cluster.settle()?;
    let mut report = load.stop()?;
    ensure!(report.writes >= 1000, "only {} writes: that proves nothing", report.writes);
    for node in former_primaries {
        ensure!(cluster.nodes[node].server.has_role("slave"), "node {node} is not a replica");
    }
    cluster.compare()?;
    if !row.settings.tls {
        cluster.check()?;
    }
    if row.fault == Fault::ManyHandovers {
        ensure!(report.errors == 0, "{} requests failed: {}", report.errors, report.causes);
        report.gap = report.gap.max(report.slowest);
    }
    Ok(report)
}

/// Returns once the check writes everywhere, and its writes reach the replicas.
fn start_load(cluster: &Cluster) -> Result<ConsistencyCheck> {
    let mut command = holdfast_command(&["check"]);
    if let Some(security) = &cluster.security {
        command.args(security.load_args());
    }
    command.args(cluster.addresses().iter().map(|address| address.0.to_string()));
    let load = ConsistencyCheck::start(&mut command)?;
    try_wait_until("the check writes", || {
        let mut keys = 0;
        for node in 0..cluster.shards {
            keys += cluster.ask(node, "DBSIZE")?.parse::<u32>().unwrap_or(0);
        }
        Ok(keys >= 900)
    })?;
    // Redis starts the replication stream up to a second after the snapshot is loaded.
    for replica in &cluster.nodes[cluster.shards..] {
        let offset = || replica.server.connect()?.info("slave_repl_offset");
        let before = offset()?;
        try_wait_until("the replica receives writes", || Ok(offset()? != before))?;
    }
    Ok(load)
}

/// Injects and repairs a fault. Returns the nodes that must have become replicas.
fn inject(cluster: &mut Cluster, fault: Fault) -> Result<Vec<usize>> {
    let replica = cluster.shards;
    match fault {
        Fault::Kill(count) => {
            for node in &cluster.nodes[..count] {
                node.server.process.signal(Signal::KILL);
            }
            for node in 0..count {
                cluster.promoted(replica + node)?;
                cluster.restart(node)?;
            }
            return Ok((0..count).collect());
        }
        Fault::Restart => {
            cluster.nodes[0].server.process.kill();
            sleep(Duration::from_millis(100));
            cluster.restart(0)?;
            cluster.promoted(replica)?;
        }
        Fault::Hang => {
            cluster.nodes[0].server.process.signal(Signal::STOP);
            cluster.promoted(replica)?;
            cluster.nodes[0].server.process.signal(Signal::CONT);
        }
        Fault::Partition => partition(cluster)?,
        Fault::Handover => cluster.fail_over(replica)?,
        Fault::ManyHandovers => {
            for successor in [replica, 0].into_iter().cycle().take(HANDOVERS) {
                cluster.fail_over(successor)?;
            }
            return Ok(vec![replica]);
        }
        Fault::MoveSlots => {
            let (from, to) = (&cluster.nodes[0].id, &cluster.nodes[1].id);
            let slots = format!("--cluster-from {from} --cluster-to {to} --cluster-slots 400");
            cluster.tool(&format!("reshard {} {slots} --cluster-yes", cluster.address(0)))?;
            return Ok(Vec::new());
        }
        Fault::Replace(program) => {
            return replace::all_nodes(cluster, program).map(|()| Vec::new());
        }
    }
    Ok(vec![0])
}

/// Isolates the first primary's host until the failover. That primary may acknowledge writes only
/// for the node timeout.
fn partition(cluster: &Cluster) -> Result<()> {
    let lan = cluster.lan.as_ref().context("the cluster has no hosts")?;
    let (primary, cut) = (cluster.nodes[0].server.address(), Instant::now());
    // The key is in slot 866.
    let writers = Writers::new(|_| lan.inside(Host::B, || Connection::open(primary)))
        .increment(["hello"])
        .stay_after_error_reply();
    let (history, ()) = writers.during(|_| {
        lan.unplug(Host::B)?;
        cluster.promoted(cluster.shards)?;
        sleep(CUT.saturating_sub(cut.elapsed()));
        Ok(())
    })?;
    let failures = history.failures();
    ensure!(failures.connects + failures.disconnects == 0, "the client was cut off: {failures:?}");
    let last = history.last_write();
    let last = last.context("no write was acknowledged after the cut: that proves nothing")? - cut;
    println!("  the host that was cut off acknowledged its last write after {last:.2?}");
    let lease = Duration::from_millis(cluster.settings.node_timeout.into());
    ensure!(last <= lease, "a write was acknowledged {last:.2?} after the cut");
    lan.plug(Host::B)
}
