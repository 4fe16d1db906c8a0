//! `fix`: closes open slots, covers slots without an owner, and leaves each slot one owner.

use super::{Context, SETTLE_TIMEOUT, inspect};
use crate::error::{Error, Result};
use admin::{Address, Slots, Step, Topology, fix, json};
use std::collections::BTreeMap;

/// Repairs the cluster. Returns whether no problem remains.
pub(super) fn run(desk: &mut Context<'_>, seed: &Address) -> Result<bool> {
    let picture = desk.session.settled_topology(seed, SETTLE_TIMEOUT / 4)?;
    inspect::show_unreachable(desk, &picture);
    inspect::show_primaries(desk, &picture)?;
    inspect::examine(desk, &picture, false);
    let mut changed = open_slots(desk, &picture)?;
    let picture = after(desk, seed, picture, changed)?;
    let covered = coverage(desk, &picture)?;
    changed |= covered;
    let picture = after(desk, seed, picture, covered)?;
    if desk.options.search_owners {
        let separated = owners(desk, &picture)?;
        changed |= separated;
    }
    if desk.options.output.dry_run {
        desk.result(|| json::topology(&picture, &[]));
        return Ok(true);
    }
    let picture = after(desk, seed, picture, changed)?;
    let mut problems = match changed {
        true => inspect::examine(desk, &picture, true),
        false => problems(&picture),
    };
    problems.extend(left_over(desk));
    desk.result(|| json::topology(&picture, &problems));
    Ok(problems.is_empty())
}

/// Reports the keys that could not be moved to their slot's owner, as one problem.
fn left_over(desk: &Context<'_>) -> Option<String> {
    let problem = format!(
        "[WARNING] {} key(s) on non-owner nodes differ from the slot owner's:",
        desk.left.len()
    );
    if desk.left.is_empty() {
        return None;
    }
    desk.console.line(&problem);
    desk.left.iter().for_each(|key| desk.console.line(format!("    - {key}")));
    desk.console.line(
        "They were left where they are. 'fix --cluster-search-multiple-owners --cluster-replace' \
         puts them in place of the owner's.",
    );
    Some(problem)
}

/// Reloads the topology if anything was changed.
fn after(
    desk: &mut Context<'_>,
    seed: &Address,
    before: Topology,
    changed: bool,
) -> Result<Topology> {
    match changed && !desk.options.output.dry_run {
        true => desk.session.settled_topology(seed, SETTLE_TIMEOUT),
        false => Ok(before),
    }
}

/// Checks the topology without printing anything.
fn problems(picture: &Topology) -> Vec<String> {
    let whole = picture.agrees() && picture.open().is_empty() && picture.covered() == Slots::all();
    if whole { Vec::new() } else { vec![String::from("[ERR] The cluster is not in order.")] }
}

/// Refuses a repair that unreachable primaries make dangerous, unless the operator overrides.
fn guard(
    desk: &Context<'_>,
    picture: &Topology,
    what: &str,
    keys: &BTreeMap<u16, fix::KeyCounts>,
) -> Result<()> {
    match fix::unreachable_warning(picture, what, keys) {
        Some(why) if !desk.options.fix_with_unreachable => Err(Error::Finding(why)),
        _ => Ok(()),
    }
}

fn execute(desk: &mut Context<'_>, steps: &[Step]) -> Result<()> {
    if desk.options.output.dry_run {
        steps.iter().for_each(|step| desk.console.line(described(step)));
        return Ok(());
    }
    let mut carrier = desk.executor();
    carrier.dots = true;
    let result = carrier.run(steps);
    if carrier.keys > 0 {
        carrier.talk.part("\n");
    }
    result
}

/// Describes a step for a dry run.
pub(super) fn described(step: &Step) -> String {
    match step {
        Step::Print(line) => line.clone(),
        Step::Command(node, words) | Step::Try(node, words) => {
            format!("    {}: {}", admin::text(node), words.join(" "))
        }
        Step::Pipeline { node, commands, .. } | Step::Transaction(node, commands) => {
            let lines = commands.iter().filter(|words| words[1] != "DELSLOTS");
            let at = admin::text(node);
            lines
                .map(|words| format!("    {at}: {}", words.join(" ")))
                .collect::<Vec<_>>()
                .join("\n")
        }
        Step::MoveKeys { slot, from, to, .. } => {
            let (from, to) = (admin::text(from), admin::text(to));
            format!("    keys of slot {slot} from {from} to {to}")
        }
    }
}

fn open_slots(desk: &mut Context<'_>, picture: &Topology) -> Result<bool> {
    let open = picture.open();
    if open.is_empty() {
        return Ok(false);
    }
    let keys = inspect::keys(desk, picture, &open.iter().copied().collect())?;
    guard(desk, picture, "open slots", &keys)?;
    for slot in open {
        let none = fix::KeyCounts::new();
        let steps = fix::open_slot(picture, slot, keys.get(&slot).unwrap_or(&none))
            .map_err(Error::Finding)?;
        execute(desk, &steps)?;
    }
    Ok(true)
}

fn coverage(desk: &mut Context<'_>, picture: &Topology) -> Result<bool> {
    let missing = Slots::all().without(&picture.covered());
    if missing.is_empty() {
        return Ok(false);
    }
    let keys = inspect::keys(desk, picture, &missing)?;
    guard(desk, picture, "slots coverage", &keys)?;
    desk.console.line(">>> Fixing slots coverage...");
    let found = fix::uncovered(picture, &keys);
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
        desk.console.line(which);
        desk.console.line(slots.to_string());
        if desk.options.output.dry_run || desk.console.accept(question)? {
            let steps = fix::cover(picture, slots, &keys).map_err(Error::Finding)?;
            execute(desk, &steps)?;
            changed = true;
        }
    }
    Ok(changed)
}

fn owners(desk: &mut Context<'_>, picture: &Topology) -> Result<bool> {
    desk.console.line(">>> Check for multiple slot owners...");
    let keys = inspect::keys(desk, picture, &Slots::all())?;
    inspect::show_owners(desk, picture, &keys);
    let many: Vec<u16> = fix::multiple_owners(picture, &keys).into_keys().collect();
    for slot in &many {
        let none = fix::KeyCounts::new();
        let steps = fix::reduce_to_one_owner(picture, *slot, keys.get(slot).unwrap_or(&none))
            .map_err(Error::Finding)?;
        execute(desk, &steps)?;
    }
    Ok(!many.is_empty())
}
