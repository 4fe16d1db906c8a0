//! Interrupts slot migrations at random times, while clients write to the slots. No acknowledged
//! write may be lost.
//!
//! The rounds rotate over the faults that `--only` selects. The seed determines the times of the
//! faults, but not process timing.

use super::cluster::{Cluster, Settings};
use super::counters::{self, KEYS, SLOTS, tag};
use crate::options::Options;
use crate::soak::rng::Rng;
use anyhow::{Context, Result, bail, ensure};
use rustix::process::Signal;
use std::thread::sleep;
use std::time::{Duration, Instant};
use testkit::connection::text;
use testkit::{Process, Program, eventually, holdfast_command, try_wait_until, with_load};
use wire::value::Value;

/// Keys in each slot that never change, and make an atomic migration take some time.
const CONSTANT_KEYS: usize = 500;

/// What interrupts a migration.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Fault {
    Source,
    Target,
    Tool,
    Links,
    /// The tool is killed, and the target loses its importing state, as in a crash before saving
    /// it.
    Forgotten,
}

/// A way to migrate slots.
struct Method {
    faults: &'static [Fault],
    /// Runs before the first round, and returns how long an undisturbed migration takes.
    prepare: fn(&mut Run) -> Result<Duration>,
    /// Returns whether the fault has hit an unfinished migration.
    play: fn(&mut Run, &Round, Fault, Duration) -> Result<bool>,
}

/// Migrates a slot step by step, as older tools do, and completes that after the failover.
pub(crate) fn by_hand(options: &Options) -> Result<()> {
    let faults = &[Fault::Source, Fault::Target];
    let method = Method { faults, prepare: |_| Ok(Duration::from_millis(60)), play: Run::by_hand };
    run(options, &method, Settings { node_timeout: 2000, ..Settings::DEFAULT }, options.rounds)
}

/// Repairs a migration key by key with `holdfast cluster fix`, which is sometimes killed too.
pub(crate) fn with_fix(options: &Options) -> Result<()> {
    let faults = &[Fault::Tool, Fault::Links, Fault::Forgotten, Fault::Source, Fault::Target];
    let method = Method { faults, prepare: |_| Ok(Duration::from_millis(100)), play: Run::fix };
    run(options, &method, Settings { node_timeout: 2000, ..Settings::DEFAULT }, options.rounds)
}

/// After an atomic migration, one shard must own the slots and have each key once, without any
/// repair. Half of the rounds run in lossless mode.
pub(crate) fn atomic(options: &Options) -> Result<()> {
    let faults = &[Fault::Source, Fault::Target, Fault::Tool, Fault::Links];
    let method = Method { faults, prepare: Run::prepare_atomic, play: Run::atomic };
    for lossless in [false, true] {
        println!("lossless {}", if lossless { "yes" } else { "no" });
        let settings = Settings { node_timeout: 1000, lossless, ..Settings::DEFAULT };
        run(options, &method, settings, options.rounds.div_ceil(2))?;
    }
    Ok(())
}

fn run(options: &Options, method: &Method, settings: Settings, rounds: u32) -> Result<()> {
    let mut faults = method.faults.to_vec();
    faults.retain(|fault| format!("{fault:?}").to_lowercase().contains(&options.only));
    ensure!(!faults.is_empty(), "--only matches none of {:?}", method.faults);
    let cluster = Cluster::start(settings, &[Program::Holdfast; 3], &[Program::Holdfast; 3], None)?;
    let nodes = cluster.addresses();
    let mut run = Run { cluster, rng: Rng::new(options.seed) };
    let (history, ()) = counters::writers(&nodes).during(|history| {
        counters::check(history)?;
        let duration = (method.prepare)(&mut run)?;
        for (number, fault) in (1..=rounds).zip(faults.into_iter().cycle()) {
            let delay = duration.mul_f64(run.rng.below(1100) as f64 / 1000.0);
            let (round, began) = (run.plan()?, Instant::now());
            let name = format!("round {number}, {fault:?} after {delay:.1?}");
            let is_hit = (method.play)(&mut run, &round, fault, delay);
            let is_hit = is_hit.with_context(|| format!("{name}\n{}", run.diagnostics()))?;
            let state = if is_hit { "interrupted" } else { "not interrupted" };
            println!("  {name}: {state}, settled after {:.1?}", began.elapsed());
            counters::check(history).context(name)?;
        }
        Ok(())
    })?;
    println!("{} acknowledged writes, none lost", history.count());
    Ok(())
}

struct Run {
    cluster: Cluster,
    rng: Rng,
}

/// The three primaries of a round.
struct Round {
    source: usize,
    target: usize,
    bystander: usize,
    /// The source's share of the slots that clients write to.
    slots: Vec<u16>,
}

impl Round {
    /// The node that a fault takes down.
    fn victim(&self, fault: Fault) -> Option<usize> {
        match fault {
            Fault::Source => Some(self.source),
            Fault::Target => Some(self.target),
            Fault::Tool | Fault::Links | Fault::Forgotten => None,
        }
    }
}

/// What the methods share.
impl Run {
    /// The source is the primary that has the most of the slots that clients write to.
    fn plan(&mut self) -> Result<Round> {
        self.cluster.settle()?;
        let mut primaries = Vec::new();
        for node in self.cluster.view(0)?.iter().filter(|node| node.is("master")) {
            let slots: Vec<u16> = (0..SLOTS).filter(|slot| node.has(usize::from(*slot))).collect();
            primaries.push((self.cluster.index(&node.id)?, slots));
        }
        primaries.sort_by_key(|(index, slots)| (slots.len(), *index));
        let (source, slots) = primaries.pop().context("there is no primary")?;
        primaries.rotate_left(self.rng.below(2));
        Ok(Round { source, target: primaries[0].0, bystander: primaries[1].0, slots })
    }

    /// Starts `holdfast cluster` with a node as its seed.
    fn tool(&self, subcommand: &str, node: usize, options: &str) -> Result<Process> {
        let mut command = holdfast_command(&["cluster", subcommand, &self.cluster.address(node)]);
        let log = self.cluster.nodes[node].server.dir.path("tool.log");
        Process::spawn_logged(command.args(options.split(' ')), &log)
    }

    /// Starts a reshard, and returns once the source is migrating or the tool has ended.
    fn reshard(&self, round: &Round, options: &str) -> Result<Process> {
        let [from, to] = [round.source, round.target].map(|node| &self.cluster.nodes[node].id);
        let options = format!("--from {from} --to {to} --slots {} {options}", round.slots.len());
        let mut tool = self.tool("reshard", round.target, &options)?;
        while tool.exit_status().is_none()
            && !self.has_job(round.source)?
            && !self.has_open_slot(round.source)
        {
            sleep(Duration::from_micros(200));
        }
        Ok(tool)
    }

    fn has_open_slot(&self, node: usize) -> bool {
        self.cluster.ask(node, "CLUSTER NODES").is_ok_and(|view| view.contains('['))
    }

    /// Long enough for a node to be replaced.
    fn failover_time(&self) -> Duration {
        Duration::from_millis(u64::from(self.cluster.settings.node_timeout) + 500)
    }

    /// Kills a node, and restarts it at once or after its failover.
    fn kill_and_restart(&mut self, node: usize) -> Result<()> {
        self.cluster.nodes[node].server.process.kill();
        if self.rng.below(2) == 0 {
            sleep(self.failover_time());
        }
        self.cluster.restart(node)
    }

    fn close_links(&self, node: usize) -> Result<()> {
        self.cluster.ask(node, "CLIENT KILL TYPE normal SKIPME yes").map(drop)
    }

    /// The node that claims a slot.
    fn owner(&self, slot: u16) -> Result<Option<usize>> {
        for index in 0..self.cluster.nodes.len() {
            let view = self.cluster.view(index)?;
            if view
                .iter()
                .any(|node| node.is("myself") && node.is("master") && node.has(slot.into()))
            {
                return Ok(Some(index));
            }
        }
        Ok(None)
    }

    /// The primary of a node's shard.
    fn primary_of(&self, node: usize) -> Result<usize> {
        let own = self.cluster.view(node)?.into_iter().find(|line| line.is("myself"));
        Ok(self.cluster.index(&own.context("the node is loading")?.primary).unwrap_or(node))
    }

    /// Each node's view of the cluster, and the end of its log.
    fn diagnostics(&self) -> String {
        let servers = self.cluster.nodes.iter().map(|node| &node.server);
        let reports = servers.map(|server| {
            let view = server.query("CLUSTER NODES").unwrap_or_default();
            format!("--- port {}\n{view}{}\n", server.port, server.process.log_tail())
        });
        reports.collect()
    }
}

/// Migration by hand.
impl Run {
    fn by_hand(&mut self, round: &Round, fault: Fault, delay: Duration) -> Result<bool> {
        let slot = round.slots[self.rng.below(round.slots.len())];
        let victim = round.victim(fault).context("the fault needs a tool")?;
        let migration = |_: &_| Ok(self.migrate(slot, round.source, round.target).is_err());
        let (is_hit, ()) = with_load(migration, || {
            sleep(delay);
            self.cluster.nodes[victim].server.process.signal(Signal::KILL);
            Ok(())
        })?;
        self.kill_and_restart(victim)?;
        // Retries the migration with the promoted nodes.
        eventually("the migration ends", || self.finish(slot, self.primary_of(round.target)?))?;
        self.cluster.settle()?;
        Ok(is_hit)
    }

    /// Older tools send SETSLOT NODE to the source first.
    fn migrate(&self, slot: u16, source: usize, target: usize) -> Result<()> {
        let cluster = &self.cluster;
        let (from, to) = (&cluster.nodes[source].id, &cluster.nodes[target].id);
        cluster.must(target, &format!("CLUSTER SETSLOT {slot} IMPORTING {from}"))?;
        cluster.must(source, &format!("CLUSTER SETSLOT {slot} MIGRATING {to}"))?;
        loop {
            let mut connection = cluster.nodes[source].server.connect()?;
            let reply = connection.call(&format!("CLUSTER GETKEYSINSLOT {slot} 10"))?;
            let Value::Array(keys) = reply else { bail!("GETKEYSINSLOT: {reply:?}") };
            if keys.is_empty() {
                break;
            }
            let (port, keys) =
                (cluster.port(target), Vec::from_iter(keys.iter().map(text)).join(" "));
            connection.query(&format!("MIGRATE 127.0.0.1 {port}  0 5000 REPLACE KEYS {keys}"))?;
        }
        cluster.must(source, &format!("CLUSTER SETSLOT {slot} NODE {to}"))?;
        cluster.must(target, &format!("CLUSTER SETSLOT {slot} NODE {to}"))
    }

    fn finish(&self, slot: u16, target: usize) -> Result<()> {
        let state = match self.owner(slot)? {
            Some(owner) if owner == target => String::from("STABLE"),
            Some(owner) => return self.migrate(slot, owner, target),
            // The source has released the slot, but the target has not received SETSLOT NODE.
            None => format!("NODE {}", self.cluster.nodes[target].id),
        };
        self.cluster.must(target, &format!("CLUSTER SETSLOT {slot} {state}"))
    }
}

/// Migration key by key, and its repair.
impl Run {
    fn fix(&mut self, round: &Round, fault: Fault, delay: Duration) -> Result<bool> {
        let ends = [round.source, round.target];
        let mut tool = self.reshard(round, "--yes --key-by-key")?;
        sleep(delay);
        let mut victim = round.victim(fault);
        match victim {
            Some(node) => self.cluster.nodes[node].server.process.kill(),
            None if fault == Fault::Links => {
                ends.iter().try_for_each(|end| self.close_links(*end))?
            }
            None => tool.kill(),
        }
        tool.try_wait()?;
        if fault == Fault::Forgotten {
            for word in self.cluster.ask(round.target, "CLUSTER NODES")?.split('[') {
                if let Some((slot, _)) = word.split_once("-<-") {
                    self.cluster.ask(round.target, &format!("CLUSTER SETSLOT {slot} STABLE"))?;
                }
            }
        }
        let is_hit = ends.iter().any(|end| self.has_open_slot(*end));
        if self.rng.below(3) == 0 {
            let mut first = self.tool("fix", round.bystander, "--yes")?;
            sleep(Duration::from_millis(self.rng.below(100) as u64));
            first.kill();
        }
        let began = Instant::now();
        eventually("fix repairs the cluster", || {
            // `fix` refuses to start while an unreachable primary may still be failed over.
            let mut fix = self.tool("fix", round.bystander, "--yes")?;
            let status = fix.try_wait()?;
            if let Some(node) = victim.filter(|_| began.elapsed() > self.failover_time()) {
                self.cluster.restart(node)?;
                victim = None;
            }
            ensure!(status.success() && victim.is_none(), "{}", fix.log());
            Ok(())
        })?;
        self.cluster.settle()?;
        Ok(is_hit)
    }
}

/// Atomic migration.
impl Run {
    /// The first migration is not disturbed, and shows how long a job takes.
    fn prepare_atomic(&mut self) -> Result<Duration> {
        for tag in (0..SLOTS).map(tag) {
            let pairs = (0..CONSTANT_KEYS).map(|n| format!(" {{{tag}}}constant:{n} {n:x<500}"));
            self.cluster.must(0, &format!("MSET{}", pairs.collect::<String>()))?;
        }
        let round = self.plan()?;
        let (mut tool, started) = (self.reshard(&round, "--yes")?, Instant::now());
        try_wait_until("the job ends", || Ok(!self.has_job(round.source)?))?;
        let duration = started.elapsed();
        ensure!(tool.try_wait()?.success(), "reshard has failed: {}", tool.log());
        Ok(duration)
    }

    fn atomic(&mut self, round: &Round, fault: Fault, delay: Duration) -> Result<bool> {
        let mut tool = self.reshard(round, "--yes")?;
        sleep(delay);
        let is_hit = self.has_job(round.source)?;
        match round.victim(fault) {
            // In lossless mode, a node is sometimes paused instead.
            Some(node) if self.cluster.settings.lossless && self.rng.below(4) == 0 => {
                self.cluster.nodes[node].server.process.signal(Signal::STOP);
                sleep(2 * self.failover_time());
                self.cluster.nodes[node].server.process.signal(Signal::CONT);
            }
            Some(node) => self.kill_and_restart(node)?,
            None if fault == Fault::Links => self.close_links(round.target)?,
            None => tool.kill(),
        }
        // The tool continues after a failover.
        ensure!(fault == Fault::Tool || tool.try_wait()?.success(), "reshard: {}", tool.log());
        let nodes = 0..self.cluster.nodes.len();
        try_wait_until("all jobs end", || {
            Ok(nodes.clone().all(|node| matches!(self.has_job(node), Ok(false))))
        })?;
        self.cluster.settle()?;
        self.cluster.check()?;
        let owner = self.owner(0)?.context("slot 0 has no owner")?;
        let is_moved = owner == self.primary_of(round.target)?;
        ensure!(is_moved || fault == Fault::Tool, "reshard has succeeded without moving the slots");
        for node in nodes {
            let is_owner = self.primary_of(node)? == owner;
            let expected = if is_owner { usize::from(SLOTS) * (KEYS + CONSTANT_KEYS) } else { 0 };
            eventually("each key is in one shard", || {
                let keys = self.cluster.ask(node, "DBSIZE")?;
                ensure!(keys == expected.to_string(), "node {node} has {keys} of {expected} keys");
                Ok(())
            })?;
        }
        Ok(is_hit)
    }

    fn has_job(&self, node: usize) -> Result<bool> {
        let jobs = self.cluster.nodes[node].server.connect()?.show("CLUSTER GETSLOTMIGRATIONS")?;
        let is_finished = |state: &str| state.starts_with("success") || state.starts_with("failed");
        Ok(!jobs.split(" state ").skip(1).all(is_finished))
    }
}
