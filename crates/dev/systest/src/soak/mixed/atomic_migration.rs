//! Kills the source, the target, the tool or the link during an atomic slot migration, while
//! clients write to the slots. Without any repair, one shard must own the slots and have each key
//! once, and no acknowledged write may be lost.
//!
//! Half of the rounds run in lossless mode, where a node is sometimes paused instead of killed.
//! `--only link` selects one fault. The seed determines the faults and their times, but not process
//! timing.

use super::super::Options;
use super::super::rng::Rng;
use super::cluster::Cluster;
use super::counters::{Counts, KEYS, SLOTS};
use super::migration_kill::{holder, primaries, views};
use anyhow::{Context, Result, ensure};
use rustix::process::Signal;
use std::collections::BTreeMap;
use std::process::Command;
use std::sync::atomic::Ordering::Relaxed;
use std::thread::sleep;
use std::time::{Duration, Instant};
use testkit::{Process, holdfast, try_wait_until};
use wire::slot::slot;

/// `cluster-node-timeout`, in milliseconds.
const NODE_TIMEOUT: u16 = 1000;
/// Keys in each slot that never change, and make the copy take some time.
const CONSTANT_KEYS: usize = 500;
/// How long a node stays away if it is to be replaced.
const AWAY: Duration = Duration::from_millis(1500);

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Fault {
    Source,
    Target,
    Tool,
    Link,
}

/// The results of the rounds with one fault.
#[derive(Default)]
struct Totals {
    rounds: u32,
    /// Rounds in which the source listed a running job just before the fault.
    during_job: u32,
    /// Rounds after which the target's shard had the slots.
    moved: u32,
}

/// The state of a run in one mode.
struct Run<'r> {
    cluster: Cluster,
    rng: &'r mut Rng,
    counts: &'r Counts,
    is_lossless: bool,
}

/// Runs `--rounds` rounds.
pub(crate) fn run(options: &Options) -> Result<()> {
    let mut rng = Rng::new(options.seed);
    let faults = [Fault::Source, Fault::Target, Fault::Tool, Fault::Link].into_iter();
    let faults: Vec<Fault> =
        faults.filter(|it| format!("{it:?}").to_lowercase().contains(&options.only)).collect();
    ensure!(!faults.is_empty(), "--only takes source, target, tool or link");
    for is_lossless in [false, true] {
        let (mut cluster, counts) = (Cluster::of_holdfast(NODE_TIMEOUT)?, Counts::default());
        if is_lossless {
            cluster.enable_lossless()?;
        }
        let nodes = cluster.addresses();
        let mut run = Run { cluster, rng: &mut rng, counts: &counts, is_lossless };
        let rounds = faults.iter().copied().cycle().take(options.rounds.div_ceil(2) as usize);
        let totals = counts.meanwhile(&nodes, || run.rounds(rounds))?;
        println!("lossless {}", if is_lossless { "yes" } else { "no" });
        println!("fault   rounds  during the job  moved");
        for (fault, Totals { rounds, during_job, moved }) in totals {
            println!("{:<6}  {rounds:>6}  {during_job:>14}  {moved:>5}", format!("{fault:?}"));
        }
        println!("{} acknowledged writes, none lost", counts.writes.load(Relaxed));
    }
    Ok(())
}

impl Run<'_> {
    fn rounds(&mut self, faults: impl Iterator<Item = Fault>) -> Result<BTreeMap<Fault, Totals>> {
        self.write_constant_keys()?;
        self.await_writes()?;
        // The first migration is not disturbed, and shows how long a job takes.
        let (source, target) = self.ends()?;
        let mut tool = self.reshard(source, target)?;
        let started = self.await_job(source, &mut tool)?;
        try_wait_until("the job ends", || Ok(!self.has_job(source)?))?;
        let duration = started.elapsed();
        ensure!(tool.try_wait()?.success(), "reshard has failed: {}", tool.log());
        let mut all: BTreeMap<Fault, Totals> = BTreeMap::new();
        for (round, fault) in faults.enumerate() {
            let delay = duration.mul_f64(self.rng.below(1100) as f64 / 1000.0);
            self.round(fault, delay, all.entry(fault).or_default())
                .with_context(|| views(&self.cluster))
                .with_context(|| format!("round {}, {fault:?} after {delay:?}", round + 1))?;
        }
        Ok(all)
    }

    fn round(&mut self, fault: Fault, delay: Duration, totals: &mut Totals) -> Result<()> {
        let (source, target) = self.ends()?;
        let mut tool = self.reshard(source, target)?;
        sleep(delay.saturating_sub(self.await_job(source, &mut tool)?.elapsed()));
        totals.rounds += 1;
        totals.during_job += u32::from(self.has_job(source)?);
        match fault {
            Fault::Source => self.interrupt(source)?,
            Fault::Target => self.interrupt(target)?,
            Fault::Tool => tool.kill(),
            Fault::Link => drop(self.cluster.ask(target, "CLIENT KILL TYPE normal SKIPME yes")?),
        }
        // The tool continues after a failover.
        ensure!(fault == Fault::Tool || tool.try_wait()?.success(), "reshard: {}", tool.log());
        let nodes = 0..self.cluster.nodes.len();
        try_wait_until("all jobs end", || {
            Ok(nodes.clone().all(|node| self.has_job(node).is_ok_and(|it| !it)))
        })?;
        self.cluster.settle()?;
        self.cluster.check()?;
        let owner = holder(&self.cluster, 0)?.context("slot 0 has no owner")?;
        let is_moved = self.shard(owner)? == self.shard(target)?;
        ensure!(is_moved || fault == Fault::Tool, "reshard has succeeded without moving the slots");
        totals.moved += u32::from(is_moved);
        self.await_writes()?;
        self.check_keys(owner)
    }

    /// Kills or pauses a node, and brings it back at once or after its failover.
    fn interrupt(&mut self, node: usize) -> Result<()> {
        let process = &mut self.cluster.nodes[node].server.process;
        if self.is_lossless && self.rng.below(4) == 0 {
            process.signal(Signal::STOP);
            sleep(2 * AWAY);
            process.signal(Signal::CONT);
            return Ok(());
        }
        process.kill();
        if self.rng.below(2) == 0 {
            sleep(AWAY);
        }
        self.cluster.restart(node)
    }

    /// The owner of the slots, and another primary.
    fn ends(&mut self) -> Result<(usize, usize)> {
        self.cluster.settle()?;
        let source = holder(&self.cluster, 0)?.context("slot 0 has no owner")?;
        let mut others = primaries(&self.cluster)?;
        others.retain(|node| *node != source);
        Ok((source, others[self.rng.below(others.len())]))
    }

    fn reshard(&self, source: usize, target: usize) -> Result<Process> {
        let [from, to] = [source, target].map(|node| &self.cluster.nodes[node]);
        let line = format!(
            "cluster reshard 127.0.0.1:{} --from {} --to {} --slots {SLOTS} --yes",
            to.server.port, from.id, to.id
        );
        let log = from.server.dir.path("reshard.log");
        Process::spawn_logged(Command::new(holdfast()).args(line.split(' ')), &log)
    }

    /// Returns the time at which the job was first seen, or the tool ended.
    fn await_job(&self, source: usize, tool: &mut Process) -> Result<Instant> {
        while tool.exit_status().is_none() && !self.has_job(source)? {
            sleep(Duration::from_micros(200));
        }
        Ok(Instant::now())
    }

    fn has_job(&self, node: usize) -> Result<bool> {
        let jobs = self.cluster.nodes[node].server.connect()?.show("CLUSTER GETSLOTMIGRATIONS")?;
        let is_finished = |rest: &str| ["success", "failed"].iter().any(|it| rest.starts_with(it));
        Ok(!jobs.split(" state ").skip(1).all(is_finished))
    }

    fn shard(&self, node: usize) -> Result<String> {
        self.cluster.ask(node, "CLUSTER MYSHARDID")
    }

    fn write_constant_keys(&self) -> Result<()> {
        let mut connection = self.cluster.nodes[0].server.connect()?;
        for wanted in 0..SLOTS {
            let tag = (0u32..).find(|tag| slot(tag.to_string().as_bytes()) == wanted).unwrap_or(0);
            let pairs = (0..CONSTANT_KEYS).map(|n| format!(" {{{tag}}}constant:{n} {n:x<500}"));
            connection.query(&format!("MSET{}", pairs.collect::<String>()))?;
        }
        Ok(())
    }

    /// Waits until the clients have had time to increment every counter, and checks for losses.
    fn await_writes(&self) -> Result<()> {
        self.counts.wait_for_writes(usize::from(SLOTS) * KEYS * 4)?;
        let lost = self.counts.lost.load(Relaxed);
        ensure!(lost == 0, "{lost} acknowledged writes are lost");
        Ok(())
    }

    /// Each node of the owner's shard has all keys, and no other node has any.
    fn check_keys(&self, owner: usize) -> Result<()> {
        for node in 0..self.cluster.nodes.len() {
            let is_owner = self.shard(node)? == self.shard(owner)?;
            let expected = if is_owner { usize::from(SLOTS) * (KEYS + CONSTANT_KEYS) } else { 0 };
            let (port, mut keys) = (self.cluster.port(node), String::new());
            try_wait_until("each key is in one shard", || {
                keys = self.cluster.ask(node, "DBSIZE")?;
                Ok(keys == expected.to_string())
            })
            .with_context(|| format!("port {port} has {keys} keys, not {expected}"))?;
        }
        Ok(())
    }
}
