//! `reshard`: moves a number of slots to one primary.

use super::console::Console;
use super::executor::Progress;
use super::slot_mover::Mover;
use super::{Context, inspect};
use crate::cluster::error::{Error, Result};
use planner::{Address, Node, Topology, reshard};
use serde::{Deserialize, Serialize};
use wire::slot::SLOTS;

/// How many times a prompt is repeated after an invalid answer.
const TRIES: usize = 100;
const PROBLEMS: &str = "*** Please fix your cluster problems before resharding";

/// Runs `reshard`. Returns false if the operator declines the plan.
pub(super) fn run(cx: &mut Context<'_>, seed: &Address) -> Result<bool> {
    let topology = inspect::load(cx, seed)?;
    if !inspect::examine(cx, &topology, false).is_empty() {
        return Err(PROBLEMS.into());
    }
    let count = match cx.options.transfer.slots {
        Some(count) => count,
        None => ask_count(cx)?,
    };
    let target = match &cx.options.transfer.to {
        Some(id) => reshard::primary(&topology, id).map_err(Error::Finding)?,
        None => ask_target(cx, &topology)?,
    };
    let sources = match &cx.options.transfer.from {
        Some(ids) => named_sources(cx, &topology, target, ids)?,
        None => ask_sources(cx, &topology, target)?,
    };
    if sources.is_empty() {
        return Err(Error::from("*** No source nodes given, operation aborted."));
    }
    let moves = reshard::plan(&sources, count);
    show(cx, &topology, &sources, target, &moves, count);
    if cx.options.output.dry_run {
        cx.result(|| plan_json(&moves, target));
        return Ok(true);
    }
    let question = "Do you want to proceed with the proposed reshard plan (yes/no)? ";
    if !cx.console.confirm(question)? {
        return Ok(false);
    }
    let nodes: Vec<Node> = topology.nodes().cloned().collect();
    let mut progress = Progress::new(&cx.console, moves.len())?;
    let moved = move_slots(cx, &mut progress, &moves, target, &nodes);
    cx.settle(seed);
    let keys = moved?;
    cx.result(|| ResultJson { moved_slots: progress.done, moved_keys: keys, to: &target.id });
    Ok(true)
}

/// Migrates the slots. Returns the number of keys moved.
fn move_slots(
    cx: &mut Context<'_>,
    progress: &mut Progress,
    moves: &[reshard::Move<'_>],
    target: &Node,
    nodes: &[Node],
) -> Result<u64> {
    let draws = cx.console.can_draw_progress();
    let begin = |console: &Console, (slot, from): &reshard::Move<'_>| {
        if !draws {
            console.part(&format!("Moving slot {slot} from {from} to {target}: "));
        }
    };
    let end = |console: &Console| {
        if !draws {
            console.part("\n")
        }
    };
    let mut executor = cx.executor();
    executor.dots = !draws;
    let mover = Mover { to: target, nodes, begin: &begin, end: &end };
    mover.run(&mut executor, progress, moves)?;
    Ok(executor.keys)
}

fn show(
    cx: &Context<'_>,
    topology: &Topology,
    sources: &[&Node],
    target: &Node,
    moves: &[reshard::Move<'_>],
    count: usize,
) {
    let console = &cx.console;
    console.line(format!("\nReady to move {count} slots."));
    console.line("  Source nodes:");
    for node in sources {
        console.line(inspect::format_node(topology, node, "    "));
    }
    console.line("  Destination node:");
    console.line(inspect::format_node(topology, target, "    "));
    // An observer gets the plan as the result of a dry run.
    if console.observer.is_some() {
        return;
    }
    console.line("  Resharding plan:");
    let line =
        |(slot, from): &reshard::Move<'_>| format!("    Moving slot {slot} from {}\n", from.id);
    console.part(&moves.iter().map(line).collect::<String>());
    if moves.len() < count {
        console.line(format!("*** The source nodes have only {} slots.", moves.len()));
    }
}

/// The output of `--cluster-json`.
#[derive(Serialize)]
struct ResultJson<'r> {
    moved_slots: usize,
    moved_keys: u64,
    to: &'r str,
}

/// The output of `--cluster-json` in a dry run.
#[derive(Serialize)]
struct PlanJson {
    moves: Vec<MoveJson>,
}

/// A slot that moves between the nodes with these IDs.
#[derive(Serialize, Deserialize)]
pub(crate) struct MoveJson {
    pub(crate) slot: u16,
    from: String,
    to: String,
}

fn plan_json(moves: &[reshard::Move<'_>], target: &Node) -> PlanJson {
    let one = |(slot, from): &reshard::Move<'_>| MoveJson {
        slot: *slot,
        from: from.id.clone(),
        to: target.id.clone(),
    };
    PlanJson { moves: moves.iter().map(one).collect() }
}

fn ask_count(cx: &Context<'_>) -> Result<usize> {
    for _ in 0..TRIES {
        let question = format!("How many slots do you want to move (from 1 to {SLOTS})? ");
        let count = cx.console.ask(&question)?.parse().unwrap_or(0);
        if (1..=SLOTS).contains(&count) {
            return Ok(count);
        }
    }
    Err(Error::finding("*** No number was given, operation aborted."))
}

fn ask_target<'p>(cx: &Context<'_>, topology: &'p Topology) -> Result<&'p Node> {
    for _ in 0..TRIES {
        let id = cx.console.ask("What is the receiving node ID? ")?;
        match reshard::primary(topology, &id) {
            Ok(node) => return Ok(node),
            Err(_) if id.is_empty() => {}
            Err(error) => cx.console.line(error),
        }
    }
    Err(Error::finding("*** No receiving node was given, operation aborted."))
}

fn all<'p>(topology: &'p Topology, target: &Node) -> Vec<&'p Node> {
    topology.primaries().filter(|node| node.id != target.id).collect()
}

fn named_sources<'p>(
    cx: &Context<'_>,
    topology: &'p Topology,
    target: &Node,
    ids: &str,
) -> Result<Vec<&'p Node>> {
    let ids: Vec<&str> = ids.split(',').filter(|id| !id.is_empty()).collect();
    if ids.contains(&"all") {
        return Ok(all(topology, target));
    }
    let mut sources: Vec<&Node> = Vec::new();
    for id in ids {
        match reshard::source(topology, id, target) {
            Ok(node) if sources.iter().any(|other| other.id == node.id) => {}
            Ok(node) => sources.push(node),
            // Skip the target, and keep the other sources.
            Err(error) if reshard::primary(topology, id).is_ok() => cx.console.line(error),
            Err(error) => return Err(Error::Finding(error)),
        }
    }
    Ok(sources)
}

fn ask_sources<'p>(
    cx: &Context<'_>,
    topology: &'p Topology,
    target: &Node,
) -> Result<Vec<&'p Node>> {
    cx.console.line("Please enter all the source node IDs.");
    cx.console.line(
        "  Type 'all' to use all the nodes as source nodes for the hash slots.\n  Type 'done' once \
         you entered all the source nodes IDs.",
    );
    let mut sources: Vec<&Node> = Vec::new();
    for _ in 0..TRIES {
        let answer = cx.console.ask(&format!("Source node #{}: ", sources.len() + 1))?;
        match answer.as_str() {
            "" => continue,
            "done" => return Ok(sources),
            "all" => return Ok(all(topology, target)),
            id => match reshard::source(topology, id, target) {
                Ok(node) if sources.iter().any(|other| other.id == node.id) => {
                    cx.console.line("*** This node is a source already.");
                }
                Ok(node) => sources.push(node),
                Err(error) => cx.console.line(error),
            },
        }
    }
    Err(Error::from("*** No source nodes given, operation aborted."))
}
