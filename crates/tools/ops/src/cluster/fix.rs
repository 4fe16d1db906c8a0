//! `fix`: closes open slots, covers slots without an owner, and leaves each slot one owner.

use super::{Context, SETTLE_TIMEOUT, inspect};
use crate::cluster::error::{Error, Result};
use planner::{Address, Slots, Step, Topology, fix, json};
use std::collections::BTreeMap;

/// Repairs the cluster. Returns whether no problem remains.
pub(super) fn run(cx: &mut Context<'_>, seed: &Address) -> Result<bool> {
    let topology = inspect::load(cx, seed)?;
    inspect::show_primaries(cx, &topology)?;
    inspect::examine(cx, &topology, false);
    let mut changed = open_slots(cx, &topology)?;
    let topology = after(cx, seed, topology, changed)?;
    let covered = coverage(cx, &topology)?;
    changed |= covered;
    let topology = after(cx, seed, topology, covered)?;
    if cx.options.search_owners {
        changed |= owners(cx, &topology)?;
    }
    if cx.options.output.dry_run {
        cx.result(|| json::topology(&topology, &[]));
        return Ok(true);
    }
    let topology = after(cx, seed, topology, changed)?;
    let mut problems =
        if changed { inspect::examine(cx, &topology, true) } else { problems(&topology) };
    problems.extend(left_over(cx));
    cx.result(|| json::topology(&topology, &problems));
    Ok(problems.is_empty())
}

/// Reports the keys that could not be moved to their slot's owner, as one problem.
fn left_over(cx: &Context<'_>) -> Option<String> {
    let problem = format!(
        "[WARNING] {} key(s) on non-owner nodes differ from the slot owner's:",
        cx.left.len()
    );
    if cx.left.is_empty() {
        return None;
    }
    cx.console.line(&problem);
    cx.left.iter().for_each(|key| cx.console.line(format!("    - {key}")));
    cx.console.line(
        "They were left where they are. 'fix --cluster-search-multiple-owners --cluster-replace' \
         puts them in place of the owner's.",
    );
    Some(problem)
}

/// Reloads the topology if anything was changed.
fn after(
    cx: &mut Context<'_>,
    seed: &Address,
    before: Topology,
    changed: bool,
) -> Result<Topology> {
    if changed && !cx.options.output.dry_run {
        cx.session.settled_topology(seed, SETTLE_TIMEOUT)
    } else {
        Ok(before)
    }
}

/// Checks the topology without printing anything.
fn problems(topology: &Topology) -> Vec<String> {
    let whole =
        topology.agrees() && topology.open().is_empty() && topology.covered() == Slots::all();
    if whole { Vec::new() } else { vec![String::from("[ERR] The cluster is not in order.")] }
}

/// Refuses a repair that unreachable primaries make dangerous, unless the operator overrides.
fn guard(
    cx: &Context<'_>,
    topology: &Topology,
    what: &str,
    keys: &BTreeMap<u16, fix::KeyCounts>,
) -> Result<()> {
    match fix::unreachable_warning(topology, what, keys) {
        Some(why) if !cx.options.fix_with_unreachable => Err(Error::Finding(why)),
        _ => Ok(()),
    }
}

fn execute(cx: &mut Context<'_>, steps: &[Step]) -> Result<()> {
    if cx.options.output.dry_run {
        for step in steps {
            cx.console.line(described(step));
        }
        return Ok(());
    }
    let mut executor = cx.executor();
    executor.dots = true;
    let result = executor.run(steps);
    if executor.keys > 0 {
        executor.console.part("\n");
    }
    result
}

/// Describes a step for a dry run.
pub(super) fn described(step: &Step) -> String {
    match step {
        Step::Print(line) => line.clone(),
        Step::Command(node, words) | Step::Try(node, words) => {
            format!("    {}: {}", planner::text(node), words.join(" "))
        }
        Step::Pipeline { node, commands, .. } | Step::Transaction(node, commands) => {
            let lines = commands.iter().filter(|words| words[1] != "DELSLOTS");
            let at = planner::text(node);
            lines
                .map(|words| format!("    {at}: {}", words.join(" ")))
                .collect::<Vec<_>>()
                .join("\n")
        }
        Step::MoveKeys { slot, from, to, .. } => {
            let (from, to) = (planner::text(from), planner::text(to));
            format!("    keys of slot {slot} from {from} to {to}")
        }
    }
}

fn open_slots(cx: &mut Context<'_>, topology: &Topology) -> Result<bool> {
    let open = topology.open();
    if open.is_empty() {
        return Ok(false);
    }
    let keys = inspect::keys(cx, topology, &open.iter().copied().collect())?;
    guard(cx, topology, "open slots", &keys)?;
    for slot in open {
        let none = fix::KeyCounts::new();
        let steps = fix::open_slot(topology, slot, keys.get(&slot).unwrap_or(&none))
            .map_err(Error::Finding)?;
        execute(cx, &steps)?;
    }
    Ok(true)
}

fn coverage(cx: &mut Context<'_>, topology: &Topology) -> Result<bool> {
    let missing = Slots::all().without(&topology.covered());
    if missing.is_empty() {
        return Ok(false);
    }
    let keys = inspect::keys(cx, topology, &missing)?;
    guard(cx, topology, "slots coverage", &keys)?;
    cx.console.line(">>> Fixing slots coverage...");
    let found = fix::uncovered(topology, &keys);
    let eligible = without_spares(cx, topology, &keys)?;
    let mut changed = false;
    for (slots, which, question) in [
        (
            &found.none,
            "The following uncovered slots have no keys across the cluster:",
            "Fix these slots by covering with a random node?",
        ),
        (
            &found.single,
            "The following uncovered slots have keys in just one node:",
            "Fix these slots by covering with those nodes?",
        ),
        (
            &found.multiple,
            "The following uncovered slots have keys in multiple nodes:",
            "Fix these slots by moving keys into a single node?",
        ),
    ] {
        if slots.is_empty() {
            continue;
        }
        cx.console.line(which);
        cx.console.line(slots.to_string());
        if cx.options.output.dry_run || cx.console.accept(question)? {
            let steps = fix::cover(&eligible, slots, &keys).map_err(Error::Finding)?;
            execute(cx, &steps)?;
            changed = true;
        }
    }
    Ok(changed)
}

/// Leaves out the empty spares of a self-managing cluster, whose manager may make them replicas.
fn without_spares(
    cx: &mut Context<'_>,
    topology: &Topology,
    keys: &BTreeMap<u16, fix::KeyCounts>,
) -> Result<Topology> {
    // If no node has slots, one of the spares has to take them all.
    let Some(first) = topology.primaries().min_by_key(|node| node.slots.is_empty()) else {
        return Ok(topology.clone());
    };
    let info = cx.session.optional_info(&first.address(), "deployment")?;
    let is_declared = info.is_some_and(|info| info.field("deployment_name").is_some());
    let has_keys =
        |id: &str| keys.values().any(|counts| counts.get(id).is_some_and(|count| *count > 0));
    let mut eligible = topology.clone();
    eligible.members.retain(|member| {
        let node = &member.node;
        !is_declared || node.id == first.id || !node.slots.is_empty() || has_keys(&node.id)
    });
    Ok(eligible)
}

fn owners(cx: &mut Context<'_>, topology: &Topology) -> Result<bool> {
    cx.console.line(">>> Check for multiple slot owners...");
    let keys = inspect::keys(cx, topology, &Slots::all())?;
    inspect::show_owners(cx, topology, &keys);
    let many: Vec<u16> = fix::multiple_owners(topology, &keys).into_keys().collect();
    for slot in &many {
        let none = fix::KeyCounts::new();
        let steps = fix::reduce_to_one_owner(topology, *slot, keys.get(slot).unwrap_or(&none))
            .map_err(Error::Finding)?;
        execute(cx, &steps)?;
    }
    Ok(!many.is_empty())
}
