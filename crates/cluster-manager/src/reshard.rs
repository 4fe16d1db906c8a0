//! `reshard`: moves a number of slots to one primary.

use super::console::Console;
use super::executor::Progress;
use super::slot_mover::Mover;
use super::{Context, SETTLE_TIMEOUT, inspect};
use crate::error::{Error, Result};
use admin::{Address, Node, Topology, reshard, text};
use serde_json::{Value, json};

/// How many times a prompt is repeated after an invalid answer.
const TRIES: usize = 100;
const SLOTS: usize = 16384;
const PROBLEMS: &str = "*** Please fix your cluster problems before resharding";

/// Runs `reshard`. Returns false if the operator declines the plan.
pub(super) fn run(desk: &mut Context<'_>, seed: &Address) -> Result<bool> {
    let picture = desk.session.settled_topology(seed, SETTLE_TIMEOUT / 4)?;
    inspect::show_unreachable(desk, &picture);
    if !inspect::examine(desk, &picture, false).is_empty() {
        return Err(PROBLEMS.into());
    }
    let count = match desk.options.transfer.slots {
        Some(count) => count,
        None => ask_count(desk)?,
    };
    let target = match &desk.options.transfer.to {
        Some(id) => reshard::primary(&picture, id).map_err(Error::Finding)?,
        None => ask_target(desk, &picture)?,
    };
    let sources = match &desk.options.transfer.from {
        Some(ids) => named_sources(desk, &picture, target, ids)?,
        None => ask_sources(desk, &picture, target)?,
    };
    if sources.is_empty() {
        return Err(Error::from("*** No source nodes given, operation aborted."));
    }
    let moves = reshard::plan(&sources, count);
    show(desk, &picture, &sources, target, &moves, count);
    if desk.options.output.dry_run {
        desk.result(|| plan_json(&moves, target));
        return Ok(true);
    }
    let question = "Do you want to proceed with the proposed reshard plan (yes/no)? ";
    if !desk.console.confirm(question)? {
        return Ok(false);
    }
    let nodes: Vec<Node> = picture.nodes().cloned().collect();
    let mut progress = Progress::new(moves.len())?;
    let moved = move_slots(desk, &mut progress, &moves, target, &nodes);
    desk.settle(seed);
    let keys = moved?;
    desk.result(|| json!({ "moved_slots": progress.done, "moved_keys": keys, "to": target.id }));
    Ok(true)
}

/// Migrates the slots. Returns the number of keys moved.
fn move_slots(
    desk: &mut Context<'_>,
    progress: &mut Progress,
    moves: &[reshard::Move<'_>],
    target: &Node,
    nodes: &[Node],
) -> Result<u64> {
    let draws = desk.console.can_draw_progress();
    let begin = |talk: &Console, (slot, from): &reshard::Move<'_>| {
        if !draws {
            let (from, to) = (text(&from.address()), text(&target.address()));
            talk.part(&format!("Moving slot {slot} from {from} to {to}: "));
        }
    };
    let end = |talk: &Console| {
        if !draws {
            talk.part("\n")
        }
    };
    let mut carrier = desk.executor();
    carrier.dots = !draws;
    let mover = Mover { to: target, nodes, begin: &begin, end: &end };
    mover.run(&mut carrier, progress, moves)?;
    Ok(carrier.keys)
}

fn show(
    desk: &Context<'_>,
    picture: &Topology,
    sources: &[&Node],
    target: &Node,
    moves: &[reshard::Move<'_>],
    count: usize,
) {
    let talk = &desk.console;
    talk.line(format!("\nReady to move {count} slots."));
    talk.line("  Source nodes:");
    sources.iter().for_each(|node| talk.line(inspect::format_node(picture, node, "    ")));
    talk.line("  Destination node:");
    talk.line(inspect::format_node(picture, target, "    "));
    talk.line("  Resharding plan:");
    let line =
        |(slot, from): &reshard::Move<'_>| format!("    Moving slot {slot} from {}\n", from.id);
    talk.part(&moves.iter().map(line).collect::<String>());
    if moves.len() < count {
        talk.line(format!("*** The source nodes have only {} slots.", moves.len()));
    }
}

fn plan_json(moves: &[reshard::Move<'_>], target: &Node) -> Value {
    let one = |(slot, from): &reshard::Move<'_>| {
        let (from, to) = (&from.id, &target.id);
        json!({ "slot": slot, "from": from, "to": to })
    };
    json!({ "moves": moves.iter().map(one).collect::<Value>() })
}

fn ask_count(desk: &Context<'_>) -> Result<usize> {
    for _ in 0..TRIES {
        let question = format!("How many slots do you want to move (from 1 to {SLOTS})? ");
        let count = desk.console.ask(&question)?.parse().unwrap_or(0);
        if (1..=SLOTS).contains(&count) {
            return Ok(count);
        }
    }
    Err(Error::finding("*** No number was given, operation aborted."))
}

fn ask_target<'p>(desk: &Context<'_>, picture: &'p Topology) -> Result<&'p Node> {
    for _ in 0..TRIES {
        let id = desk.console.ask("What is the receiving node ID? ")?;
        match reshard::primary(picture, &id) {
            Ok(node) => return Ok(node),
            Err(_) if id.is_empty() => {}
            Err(error) => desk.console.line(error),
        }
    }
    Err(Error::finding("*** No receiving node was given, operation aborted."))
}

fn all<'p>(picture: &'p Topology, target: &Node) -> Vec<&'p Node> {
    picture.primaries().filter(|node| node.id != target.id).collect()
}

fn named_sources<'p>(
    desk: &Context<'_>,
    picture: &'p Topology,
    target: &Node,
    ids: &str,
) -> Result<Vec<&'p Node>> {
    let ids: Vec<&str> = ids.split(',').filter(|id| !id.is_empty()).collect();
    if ids.contains(&"all") {
        return Ok(all(picture, target));
    }
    let mut sources: Vec<&Node> = Vec::new();
    for id in ids {
        match reshard::source(picture, id, target) {
            Ok(node) if sources.iter().any(|other| other.id == node.id) => {}
            Ok(node) => sources.push(node),
            // Skip the target, and keep the other sources.
            Err(error) if reshard::primary(picture, id).is_ok() => desk.console.line(error),
            Err(error) => return Err(Error::Finding(error)),
        }
    }
    Ok(sources)
}

fn ask_sources<'p>(
    desk: &Context<'_>,
    picture: &'p Topology,
    target: &Node,
) -> Result<Vec<&'p Node>> {
    desk.console.line("Please enter all the source node IDs.");
    desk.console.line(
        "  Type 'all' to use all the nodes as source nodes for the hash slots.\n  Type 'done' once \
         you entered all the source nodes IDs.",
    );
    let mut sources: Vec<&Node> = Vec::new();
    for _ in 0..TRIES {
        let answer = desk.console.ask(&format!("Source node #{}: ", sources.len() + 1))?;
        match answer.as_str() {
            "" => continue,
            "done" => return Ok(sources),
            "all" => return Ok(all(picture, target)),
            id => match reshard::source(picture, id, target) {
                Ok(node) if sources.iter().any(|other| other.id == node.id) => {
                    desk.console.line("*** This node is a source already.");
                }
                Ok(node) => sources.push(node),
                Err(error) => desk.console.line(error),
            },
        }
    }
    Err(Error::from("*** No source nodes given, operation aborted."))
}
