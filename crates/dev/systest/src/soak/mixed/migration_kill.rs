//! Migrates a slot step by step, as older tools do, and kills the source or target at a random time
//! while clients write to the slot. After the failover the migration is completed. No acknowledged
//! write may be lost.
//!
//! `--only source` and `--only target` select the node to kill. It restarts either at once or after
//! the failover.

use super::super::Options;
use super::super::rng::Rng;
use super::cluster::Cluster;
use super::counters::{Counts, KEYS, SLOTS};
use anyhow::{Context, Result, bail, ensure};
use std::sync::atomic::Ordering::Relaxed;
use std::thread::{scope, sleep};
use std::time::Duration;
use testkit::connection::text;
use testkit::eventually;
use wire::value::Value;

/// `cluster-node-timeout`, in milliseconds.
const NODE_TIMEOUT: u16 = 2000;
/// A move takes about this long, in microseconds.
const MOVE: usize = 60_000;
/// The downtime of a killed node that does not restart at once.
const AWAY: Duration = Duration::from_secs(2);

/// What became of the rounds in which one end was killed.
#[derive(Default)]
struct Totals {
    rounds: u32,
    /// In so many the move was cut short.
    cut: u32,
    lost: u64,
}

/// Runs `--rounds` rounds each for the source and the target.
pub(crate) fn run(options: &Options) -> Result<()> {
    let mut rng = Rng::new(options.seed);
    let mut cluster = Cluster::of_holdfast(NODE_TIMEOUT)?;
    let (counts, nodes) = (Counts::default(), cluster.addresses());
    println!("killed   rounds  cut short  lost");
    let ends = ["source", "target"].into_iter().filter(|end| end.contains(&options.only));
    counts.meanwhile(&nodes, || {
        for end in ends {
            let mut totals = Totals::default();
            for round in 1..=options.rounds {
                play(&mut cluster, &mut rng, &counts, end == "source", &mut totals)
                    .with_context(|| format!("round {round}, {end} killed"))?;
            }
            let Totals { rounds, cut, lost } = totals;
            println!("{end:<7}  {rounds:>6}  {cut:>9}  {lost:>4}");
        }
        anyhow::Ok(())
    })?;
    counts.report()
}

fn play(
    cluster: &mut Cluster,
    rng: &mut Rng,
    counts: &Counts,
    source_dies: bool,
    totals: &mut Totals,
) -> Result<()> {
    let before = counts.lost.load(Relaxed);
    let slot = rng.below(usize::from(SLOTS)) as u16;
    let source = holder(cluster, slot)?.context("nobody has the slot")?;
    let others: Vec<usize> = primaries(cluster)?.into_iter().filter(|n| *n != source).collect();
    let target = others[rng.below(others.len())];
    let after = Duration::from_micros(rng.below(MOVE) as u64);
    let victim = if source_dies { source } else { target };
    let pid = cluster.nodes[victim].server.process.pid();
    let moved = scope(|scope| {
        let killer = scope.spawn(move || {
            sleep(after);
            rustix::process::kill_process(pid, rustix::process::Signal::KILL)
        });
        let moved = carry(cluster, slot, source, target);
        killer.join().map(|_| moved)
    });
    let moved = moved.map_err(|_| anyhow::anyhow!("nobody was killed"))?;
    cluster.nodes[victim].server.process.kill();
    if rng.below(2) == 0 {
        sleep(AWAY);
    }
    cluster.restart(victim)?;
    totals.rounds += 1;
    totals.cut += u32::from(moved.is_err());
    // Retries the migration with the promoted nodes.
    eventually("the move is finished", || finish(cluster, slot, shard_of(cluster, target)?))
        .with_context(|| views(cluster))?;
    cluster.settle().with_context(|| views(cluster))?;
    // Every counter is looked at before the next round.
    counts.wait_for_writes(usize::from(SLOTS) * KEYS * 2)?;
    totals.lost += counts.lost.load(Relaxed) - before;
    Ok(())
}

/// Migrates a slot as older tools do: they send SETSLOT NODE to the source first.
fn carry(cluster: &Cluster, slot: u16, source: usize, target: usize) -> Result<()> {
    let (from, to) = (&cluster.nodes[source].id, &cluster.nodes[target].id);
    cluster.must(target, &format!("CLUSTER SETSLOT {slot} IMPORTING {from}"))?;
    cluster.must(source, &format!("CLUSTER SETSLOT {slot} MIGRATING {to}"))?;
    loop {
        let keys = keys(cluster, source, slot)?;
        if keys.is_empty() {
            break;
        }
        let (port, keys) = (cluster.port(target), keys.join(" "));
        let line = format!("MIGRATE 127.0.0.1 {port}  0 5000 REPLACE KEYS {keys}");
        let reply = cluster.ask(source, &line)?;
        ensure!(["OK", "NOKEY"].contains(&reply.as_str()), "MIGRATE: {reply}");
    }
    cluster.must(source, &format!("CLUSTER SETSLOT {slot} NODE {to}"))?;
    cluster.must(target, &format!("CLUSTER SETSLOT {slot} NODE {to}"))
}

/// Ends a move that was cut short.
fn finish(cluster: &Cluster, slot: u16, target: usize) -> Result<()> {
    let to = &cluster.nodes[target].id;
    match holder(cluster, slot)? {
        Some(owner) if owner == target => {
            cluster.must(target, &format!("CLUSTER SETSLOT {slot} STABLE"))
        }
        Some(owner) => carry(cluster, slot, owner, target),
        // The source has released the slot, but the target has not received SETSLOT NODE.
        None => cluster.must(target, &format!("CLUSTER SETSLOT {slot} NODE {to}")),
    }
}

/// Each node's view of itself, for diagnosing disagreements.
pub(super) fn views(cluster: &Cluster) -> String {
    let mut text = String::from("each says of itself:");
    for node in 0..cluster.nodes.len() {
        let nodes = cluster.ask(node, "CLUSTER NODES").unwrap_or_default();
        let mine = nodes.lines().find(|line| line.contains("myself")).unwrap_or("nothing");
        let info = cluster.ask(node, "CLUSTER INFO").unwrap_or_default();
        let state = info.lines().next().unwrap_or_default();
        let log = cluster.nodes[node].server.dir.log();
        let lines: Vec<&str> = log.lines().collect();
        let end = lines[lines.len().saturating_sub(30)..].join("\n  ");
        text.push_str(&format!("\n{mine} {state}\n  {end}"));
    }
    text
}

/// Ten keys of a slot.
fn keys(cluster: &Cluster, node: usize, slot: u16) -> Result<Vec<String>> {
    let line = format!("CLUSTER GETKEYSINSLOT {slot} 10");
    match cluster.nodes[node].server.connect()?.call(&line)? {
        Value::Array(keys) => Ok(keys.iter().map(text).collect()),
        other => bail!("GETKEYSINSLOT: {other:?}"),
    }
}

/// The nodes that say of themselves that they are primaries.
pub(super) fn primaries(cluster: &Cluster) -> Result<Vec<usize>> {
    let mut found = Vec::new();
    for node in 0..cluster.nodes.len() {
        if cluster.role(node)? == "master" {
            found.push(node);
        }
    }
    Ok(found)
}

/// The node that claims a slot.
pub(super) fn holder(cluster: &Cluster, slot: u16) -> Result<Option<usize>> {
    for node in 0..cluster.nodes.len() {
        let view = cluster.view(node)?;
        if view.iter().any(|it| it.is("myself") && it.is("master") && it.has(slot.into())) {
            return Ok(Some(node));
        }
    }
    Ok(None)
}

/// The primary of the shard that a node is of.
fn shard_of(cluster: &Cluster, node: usize) -> Result<usize> {
    let mine = cluster.view(node)?.into_iter().find(|it| it.is("myself")).context("not itself")?;
    Ok(cluster.index(&mine.primary).unwrap_or(node))
}
