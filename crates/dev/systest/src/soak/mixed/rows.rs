//! The cluster scenarios and the maximum slot outage of each.

use super::super::servers::FullSync;
use super::cluster::{Cluster, NODE_TIMEOUT};
use super::replace;
use anyhow::{Result, ensure};
use rustix::process::Signal;
use testkit::{CheckReport, ConsistencyCheck, Program, holdfast_command, try_until};

/// See the module's documentation.
pub(super) struct Row {
    /// `THEIRS` stands for Redis or Valkey.
    title: &'static str,
    theirs: Program,
    /// A slot may be unserved for so many seconds.
    pub(super) within: f64,
    /// So many acknowledged writes may be lost.
    may_lose: u64,
    pub(super) run: Box<dyn Fn(FullSync) -> Result<CheckReport>>,
}

/// The maximum outage after a process exits, if another Holdfast node confirms the failure.
const AT_ONCE: f64 = 1.0;
/// The maximum outage after a hang: detection, election, and a margin for a busy machine.
const SILENCE: f64 = NODE_TIMEOUT as f64 / 1000.0 + 3.0;
/// The maximum client wait during a manual failover.
const HANDOVER: f64 = 1.0;
/// The maximum client wait for a migrating key.
const MOVE: f64 = 1.0;

/// Redis and Valkey reply to clients before they write to replicas, so a kill may lose the last
/// write of each client.
const LAST_WORDS: u64 = 4;
/// When they resume after a pause, they accept writes until they learn of the failover.
const BEFORE_IT_HEARS: u64 = 50;

/// All scenarios with nodes of this program.
pub(super) fn of(theirs: Program) -> Vec<Row> {
    let row = |title: &'static str, within, run: fn(FullSync, Program) -> Result<CheckReport>| {
        let may_lose = match title {
            _ if title.starts_with("ours replaces a killed") => LAST_WORDS,
            "ours replaces a hung THEIRS" => BEFORE_IT_HEARS,
            _ => 0,
        };
        Row { title, theirs, within, may_lose, run: Box::new(move |sync| run(sync, theirs)) }
    };
    vec![
        row("ours replaces a killed THEIRS", AT_ONCE, |sync, theirs| {
            replaced(sync, [theirs, Program::Holdfast, theirs], Program::Holdfast, Signal::KILL)
        }),
        row("ours replaces a killed THEIRS, all others THEIRS", SILENCE, |sync, theirs| {
            replaced(sync, [theirs; 3], Program::Holdfast, Signal::KILL)
        }),
        row("ours replaces a hung THEIRS", SILENCE, |sync, theirs| {
            replaced(sync, [theirs, Program::Holdfast, theirs], Program::Holdfast, Signal::STOP)
        }),
        row("THEIRS replaces a killed one of ours", SILENCE, |sync, theirs| {
            replaced(sync, [Program::Holdfast, theirs, Program::Holdfast], theirs, Signal::KILL)
        }),
        row("THEIRS replaces the only one of ours, killed", SILENCE, |sync, theirs| {
            replaced(sync, [Program::Holdfast, theirs, theirs], theirs, Signal::KILL)
        }),
        row("THEIRS replaces a hung one of ours", SILENCE, |sync, theirs| {
            replaced(sync, [Program::Holdfast, theirs, Program::Holdfast], theirs, Signal::STOP)
        }),
        row("THEIRS hands over to ours", HANDOVER, |sync, theirs| {
            handed_over(sync, [theirs, Program::Holdfast, theirs], Program::Holdfast)
        }),
        row("ours hands over to THEIRS", HANDOVER, |sync, theirs| {
            handed_over(sync, [Program::Holdfast, theirs, Program::Holdfast], theirs)
        }),
        row("slots go from THEIRS to ours", MOVE, |sync, theirs| {
            moved(sync, [theirs, Program::Holdfast, theirs])
        }),
        row("slots go from ours to THEIRS", MOVE, |sync, theirs| {
            moved(sync, [Program::Holdfast, theirs, Program::Holdfast])
        }),
        row("a cluster of THEIRS becomes ours", HANDOVER, |sync, theirs| {
            replace::play(sync, theirs, Program::Holdfast)
        }),
        row("a cluster of ours becomes THEIRS", HANDOVER, |sync, theirs| {
            replace::play(sync, Program::Holdfast, theirs)
        }),
    ]
}

impl Row {
    /// A scenario with only Holdfast nodes, which may lose no writes.
    pub(super) fn of_ours(
        title: &'static str,
        within: f64,
        run: impl Fn(FullSync) -> Result<CheckReport> + 'static,
    ) -> Self {
        Row { title, theirs: Program::Holdfast, within, may_lose: 0, run: Box::new(run) }
    }

    /// What the table calls it.
    pub(super) fn name(&self) -> String {
        self.title.replace("THEIRS", self.theirs.name())
    }

    /// Checks the metrics against the limits.
    pub(super) fn judge(&self, metrics: &CheckReport) -> Result<()> {
        let lost = metrics.lost;
        ensure!(lost <= self.may_lose, "{lost} acknowledged writes are lost");
        ensure!(metrics.gap <= self.within, "slots went unserved for {} s", metrics.gap);
        Ok(())
    }
}

/// The first of three primaries, and its replica.
const PRIMARY: usize = 0;
const REPLICA: usize = 3;

/// The load, once it writes everywhere and its writes reach the replicas.
pub(super) fn load(cluster: &Cluster) -> Result<ConsistencyCheck> {
    let mut command = holdfast_command(&["check"]);
    if let Some(security) = &cluster.security {
        command.args(security.load_args());
    }
    command.args(cluster.addresses().iter().map(|address| address.0.to_string()));
    let load = ConsistencyCheck::start(&mut command)?;
    try_until("the check writes", || {
        let mut keys = 0;
        for node in 0..cluster.shards {
            keys += cluster.ask(node, "DBSIZE")?.parse::<u32>().unwrap_or(0);
        }
        Ok((keys >= 900).then_some(()))
    })?;
    cluster.streaming()?;
    Ok(load)
}

/// Ends the load, which must have written enough for its report to count.
pub(super) fn stop_load(load: ConsistencyCheck) -> Result<CheckReport> {
    let report = load.stop()?;
    ensure!(report.writes >= 1000, "only {} writes: that proves nothing", report.writes);
    Ok(report)
}

/// Ends the load, and checks the data and the topology.
pub(super) fn finish(cluster: &Cluster, load: ConsistencyCheck) -> Result<CheckReport> {
    let metrics = stop_load(load)?;
    cluster.compare()?;
    cluster.check()?;
    Ok(metrics)
}

/// The first primary is killed, or stopped until it has been replaced. It comes back as a replica.
fn replaced(
    sync: FullSync,
    primaries: [Program; 3],
    replica: Program,
    signal: Signal,
) -> Result<CheckReport> {
    let mut cluster = Cluster::start(sync, &primaries, &[(replica, PRIMARY)])?;
    let load = load(&cluster)?;
    cluster.nodes[PRIMARY].server.process.signal(signal);
    cluster.promoted(REPLICA)?;
    if signal == Signal::KILL {
        cluster.nodes[PRIMARY].server.process.kill();
        cluster.restart(PRIMARY)?;
    } else {
        cluster.nodes[PRIMARY].server.process.signal(Signal::CONT);
    }
    cluster.settle()?;
    let metrics = stop_load(load)?;
    let role = cluster.role(PRIMARY)?;
    ensure!(role == "slave", "the old primary is not a replica: {role}");
    cluster.compare()?;
    cluster.check()?;
    Ok(metrics)
}

/// A manual failover.
fn handed_over(sync: FullSync, primaries: [Program; 3], replica: Program) -> Result<CheckReport> {
    let cluster = Cluster::start(sync, &primaries, &[(replica, PRIMARY)])?;
    let load = load(&cluster)?;
    cluster.must(REPLICA, "CLUSTER FAILOVER")?;
    cluster.promoted(REPLICA)?;
    cluster.settle()?;
    finish(&cluster, load)
}

/// Some slots of the first primary go to the second one.
fn moved(sync: FullSync, primaries: [Program; 3]) -> Result<CheckReport> {
    let cluster = Cluster::start(sync, &primaries, &[(primaries[1], 0), (primaries[0], 1)])?;
    let load = load(&cluster)?;
    let (from, to) = (&cluster.nodes[0].id, &cluster.nodes[1].id);
    let words =
        ["--cluster-from", from, "--cluster-to", to, "--cluster-slots", "400", "--cluster-yes"];
    cluster.tool(0, "reshard", &words)?;
    cluster.settle()?;
    finish(&cluster, load)
}
