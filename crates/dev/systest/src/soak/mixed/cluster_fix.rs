//! Interrupts a slot migration at a random time and repairs it with `holdfast cluster fix`, while
//! clients write to the slots. No acknowledged write may be lost.
//!
//! The fault kills the tool, the source or the target, clears the target's importing state, or
//! closes all connections to both; `--only links` selects one fault. The repair is sometimes killed
//! and rerun too. The seed determines the faults and their times, but not process timing.

use super::super::Options;
use super::super::rng::Rng;
use super::cluster::Cluster;
use super::counters::{Counts, KEYS, SLOTS};
use anyhow::{Context, Result, ensure};
use std::collections::BTreeMap;
use std::process::{Child, Stdio};
use std::sync::atomic::Ordering::Relaxed;
use std::thread::sleep;
use std::time::{Duration, Instant};
use testkit::{holdfast_command, try_wait_until};

/// `cluster-node-timeout`, in milliseconds.
const NODE_TIMEOUT: u16 = 2000;
/// A move that nobody interrupts takes about this long, in milliseconds.
const MOVE: u64 = 100;

/// How long a killed node stays away: long enough to be replaced.
const AWAY: Duration = Duration::from_secs(2);

/// What interrupts a move.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Fault {
    Tool,
    Links,
    /// The tool is killed, and the target loses its importing state, as in a crash before saving
    /// it.
    Forgotten,
    Source,
    Target,
}

/// What became of the rounds with one fault.
#[derive(Default)]
struct Totals {
    rounds: u32,
    /// Rounds that left a slot open.
    open: u32,
    lost: u64,
    slowest: Duration,
}

/// Runs `--rounds` rounds.
pub(crate) fn run(options: &Options) -> Result<()> {
    let mut rng = Rng::new(options.seed);
    let mut cluster = Cluster::of_holdfast(NODE_TIMEOUT)?;
    let counts = Counts::default();
    let nodes = cluster.addresses();
    let all_totals =
        counts.meanwhile(&nodes, || rounds(options, &mut cluster, &mut rng, &counts))?;
    println!("fault      rounds  left open  lost  slowest fix");
    for (fault, Totals { rounds, open, lost, slowest }) in &all_totals {
        let (fault, slowest) = (format!("{fault:?}"), slowest.as_secs_f64());
        println!("{fault:<9}  {rounds:>6}  {open:>9}  {lost:>4}  {slowest:>9.1} s");
    }
    counts.report()
}

fn rounds(
    options: &Options,
    cluster: &mut Cluster,
    rng: &mut Rng,
    counts: &Counts,
) -> Result<BTreeMap<Fault, Totals>> {
    let mut all_totals: BTreeMap<Fault, Totals> = BTreeMap::new();
    let mut faults =
        vec![Fault::Tool, Fault::Links, Fault::Forgotten, Fault::Source, Fault::Target];
    faults.retain(|fault| format!("{fault:?}").to_lowercase().contains(&options.only));
    ensure!(!faults.is_empty(), "there is no such fault");
    for round in 1..=options.rounds {
        let fault = faults[rng.below(faults.len())];
        let after = Duration::from_millis(rng.below(MOVE as usize) as u64);
        counts.wait_for_writes(2000)?;
        let lost = counts.lost.load(Relaxed);
        let (open, took) = play(cluster, rng, fault, after)
            .with_context(|| format!("round {round}: {fault:?} after {after:?}"))?;
        // Every counter is looked at before the next round.
        counts.wait_for_writes(usize::from(SLOTS) * KEYS * 2)?;
        let lost = counts.lost.load(Relaxed) - lost;
        if lost > 0 {
            println!("round {round}: {fault:?} after {after:?}: {lost} lost");
        }
        let totals = all_totals.entry(fault).or_default();
        totals.rounds += 1;
        totals.open += u32::from(open);
        totals.lost += lost;
        totals.slowest = totals.slowest.max(took);
    }
    Ok(all_totals)
}

/// Interrupts and repairs one migration. Returns whether a slot was left open, and the repair time.
fn play(
    cluster: &mut Cluster,
    rng: &mut Rng,
    fault: Fault,
    after: Duration,
) -> Result<(bool, Duration)> {
    let (source, slots, others) = ends(cluster)?;
    let target = others[rng.below(others.len())];
    let (from, to) = (cluster.nodes[source].id.clone(), cluster.nodes[target].id.clone());
    let slots = slots.to_string();
    let words =
        ["reshard", "--from", &from, "--to", &to, "--slots", &slots, "--yes", "--key-by-key"];
    let mut tool = tool(cluster, target, &words)?;
    sleep(after);
    match fault {
        Fault::Tool | Fault::Forgotten => tool.kill()?,
        Fault::Links => {
            for node in [source, target] {
                cluster.ask(node, "CLIENT KILL TYPE normal SKIPME yes")?;
            }
        }
        Fault::Source => cluster.nodes[source].server.process.kill(),
        Fault::Target => cluster.nodes[target].server.process.kill(),
    }
    tool.wait()?;
    if fault == Fault::Forgotten {
        for slot in imports(&cluster.ask(target, "CLUSTER NODES")?) {
            cluster.ask(target, &format!("CLUSTER SETSLOT {slot} STABLE"))?;
        }
    }
    let survivor = others.iter().copied().find(|node| *node != target).context("a third")?;
    let open = cluster.ask(survivor, "PING").is_ok() && is_open(cluster, source, target);
    if rng.below(3) == 0 {
        let mut first = self::tool(cluster, survivor, &["fix", "--yes"])?;
        sleep(Duration::from_millis(rng.below(MOVE as usize) as u64));
        first.kill()?;
        first.wait()?;
    }
    let began = Instant::now();
    let (mut said, mut back) = (String::new(), false);
    let repaired = try_wait_until("fix has repaired it", || {
        // `fix` refuses to start while an unreachable primary may still be failed over.
        let output = self::tool(cluster, survivor, &["fix", "--yes"])?.wait_with_output()?;
        said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        let killed = [(source, Fault::Source), (target, Fault::Target)];
        let killed = killed.into_iter().find(|(_, killed)| fault == *killed);
        if let Some((node, _)) = killed.filter(|_| !back && began.elapsed() > AWAY) {
            cluster.restart(node)?;
            back = true;
        }
        Ok(output.status.success() && (back || killed.is_none()))
    });
    repaired.with_context(|| said)?;
    let took = began.elapsed();
    cluster.settle()?;
    Ok((open, took))
}

/// The slots that a node is importing, by its own CLUSTER NODES.
fn imports(nodes: &str) -> Vec<&str> {
    let words = nodes.split_whitespace().filter_map(|word| word.strip_prefix('['));
    words.filter_map(|word| Some(word.split_once("-<-")?.0)).collect()
}

/// Whether one of the ends says that a slot is open.
fn is_open(cluster: &Cluster, source: usize, target: usize) -> bool {
    let says = |node| cluster.ask(node, "CLUSTER NODES").is_ok_and(|text| text.contains('['));
    says(source) || says(target)
}

/// The primary that has the most of the slots that clients write to, how many, and the other
/// primaries.
fn ends(cluster: &Cluster) -> Result<(usize, usize, Vec<usize>)> {
    let mut owners: Vec<(usize, usize)> = Vec::new();
    for node in cluster.view(0)?.iter().filter(|node| node.is("master")) {
        let slots = (0..usize::from(SLOTS)).filter(|slot| node.has(*slot)).count();
        owners.push((slots, cluster.index(&node.id)?));
    }
    owners.sort();
    let (slots, source) = owners.pop().context("there is no primary")?;
    Ok((source, slots, owners.into_iter().map(|(_, index)| index).collect()))
}

/// `holdfast cluster` with a node.
fn tool(cluster: &Cluster, node: usize, words: &[&str]) -> Result<Child> {
    let mut command =
        holdfast_command(&["cluster", words[0], &format!("127.0.0.1:{}", cluster.port(node))]);
    command.args(&words[1..]).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    command.spawn().context("holdfast cluster")
}
