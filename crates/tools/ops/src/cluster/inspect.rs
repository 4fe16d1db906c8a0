//! `info` and `check`: print a cluster's layout and its problems.

use super::{Context, SETTLE_TIMEOUT};
use crate::cluster::error::{Error, Result};
use planner::{Address, Node, Slots, Topology, fix, json};
use std::collections::BTreeMap;

/// Prints each primary with its numbers of keys, slots and replicas.
pub(super) fn info(cx: &mut Context<'_>, seed: &Address) -> Result<bool> {
    let topology = cx.session.topology(seed)?;
    show_unreachable(cx, &topology);
    show_primaries(cx, &topology)?;
    cx.result(|| json::topology(&topology, &[]));
    Ok(true)
}

/// Prints and checks all nodes. Returns whether there is no problem.
pub(super) fn check(cx: &mut Context<'_>, seed: &Address) -> Result<bool> {
    let topology = load(cx, seed)?;
    show_primaries(cx, &topology)?;
    let mut problems = examine(cx, &topology, false);
    if cx.options.search_owners {
        cx.console.line(">>> Check for multiple slot owners...");
        let keys = keys(cx, &topology, &Slots::all())?;
        problems.extend(show_owners(cx, &topology, &keys));
    }
    cx.result(|| json::topology(&topology, &problems));
    Ok(problems.is_empty())
}

/// Loads the topology, and prints the unreachable nodes.
pub(super) fn load(cx: &mut Context<'_>, seed: &Address) -> Result<Topology> {
    // After a change nodes may differ for a moment.
    let topology = cx.session.settled_topology(seed, SETTLE_TIMEOUT / 4)?;
    show_unreachable(cx, &topology);
    Ok(topology)
}

/// As [`load`], but fails if the check finds a problem. `action` is what that prevents.
pub(super) fn load_checked(cx: &mut Context<'_>, seed: &Address, action: &str) -> Result<Topology> {
    let topology = load(cx, seed)?;
    if !examine(cx, &topology, false).is_empty() {
        return Err(Error::Finding(format!(
            "*** Please fix your cluster problems before {action}"
        )));
    }
    Ok(topology)
}

/// Prints the unreachable nodes, and replicas of unknown primaries.
pub(super) fn show_unreachable(cx: &Context<'_>, topology: &Topology) {
    for node in &topology.unreachable_nodes {
        cx.console.line(format!("Could not connect to Redis at {node}"));
    }
    for node in topology.nodes() {
        if let Some(id) = node.primary.as_deref().filter(|id| topology.find(id).is_none()) {
            cx.console
                .line(format!("*** WARNING: {node} claims to be slave of unknown node ID {id}."));
        }
    }
}

pub(super) fn show_primaries(cx: &mut Context<'_>, topology: &Topology) -> Result<()> {
    let (mut all, mut masters) = (0, 0);
    for node in topology.primaries() {
        let keys = cx.session.keys(&node.address())?;
        cx.console.line(format!(
            "{node} ({}...) -> {keys} keys | {} slots | {} slaves.",
            &node.id[..8.min(node.id.len())],
            node.slots.len(),
            topology.replicas(&node.id)
        ));
        all += keys;
        masters += 1;
    }
    cx.console.line(format!("[OK] {all} keys in {masters} masters."));
    cx.console.line(format!("{:.2} keys per slot on average.", all as f64 / 16384.0));
    Ok(())
}

/// Checks agreement, open slots and coverage. Prints the findings and returns the problems.
pub(super) fn examine(cx: &Context<'_>, topology: &Topology, quiet: bool) -> Vec<String> {
    let console = &cx.console;
    let mut problems = Vec::new();
    let mut problem = |line: String| {
        console.line(&line);
        problems.push(line);
    };
    let Some(first) = topology.nodes().next() else { return problems };
    console.line(format!(">>> Performing Cluster Check (using node {first})"));
    if !quiet {
        topology.nodes().for_each(|node| console.line(format_node(topology, node, "")));
    }
    if topology.agrees() {
        console.line("[OK] All nodes agree about slots configuration.");
    } else {
        problem("[ERR] Nodes don't agree about configuration!".into());
        for group in topology.agreeing_groups() {
            console.line(format!("    agree with each other: {}", group.join(", ")));
        }
    }
    console.line(">>> Check for open slots...");
    for node in topology.primaries() {
        for (state, slots) in [("migrating", &node.migrating), ("importing", &node.importing)] {
            if !slots.is_empty() {
                let list = list(slots.keys());
                problem(format!("[WARNING] Node {node} has slots in {state} state {list}."));
            }
        }
    }
    let open = topology.open();
    if !open.is_empty() {
        console.line(format!("[WARNING] The following slots are open: {}.", list(open.iter())));
    }
    for (epoch, nodes) in topology.shared_epochs() {
        let nodes = nodes.join(", ");
        console.line(format!("[WARNING] The config epoch {epoch} is shared by {nodes}."));
    }
    console.line(">>> Check slots coverage...");
    let covered = topology.covered();
    if covered == Slots::all() {
        console.line("[OK] All 16384 slots covered.");
    } else {
        problem("[ERR] Not all 16384 slots are covered by nodes.\n".into());
    }
    problems
}

fn list<'s>(slots: impl Iterator<Item = &'s u16>) -> String {
    slots.map(u16::to_string).collect::<Vec<_>>().join(",")
}

/// Formats a node as redis-cli does.
pub(super) fn format_node(topology: &Topology, node: &Node, indent: &str) -> String {
    let role = if node.is_primary() { "M" } else { "S" };
    let mut out = format!(
        "{indent}{role}: {} {node}\n{indent}   slots:{} ({} slots) {}",
        node.id,
        if node.slots.is_empty() { String::from(" ") } else { node.slots.to_string() }.trim_end(),
        node.slots.len(),
        node.flags.join(",")
    );
    let replicas = topology.replicas(&node.id);
    match &node.primary {
        Some(id) => out.push_str(&format!("\n{indent}   replicates {id}")),
        None if replicas > 0 => {
            out.push_str(&format!("\n{indent}   {replicas} additional replica(s)"));
        }
        None => {}
    }
    out
}

/// How many keys each primary has in each of these slots; slots without any are left out.
pub(super) fn keys(
    cx: &mut Context<'_>,
    topology: &Topology,
    slots: &Slots,
) -> Result<BTreeMap<u16, fix::KeyCounts>> {
    let slots: Vec<u16> = slots.iter().collect();
    let mut out: BTreeMap<u16, fix::KeyCounts> = BTreeMap::new();
    for node in topology.primaries() {
        let counts = cx.session.counts(&node.address(), &slots)?;
        for (slot, count) in slots.iter().zip(counts).filter(|(_, count)| *count > 0) {
            out.entry(*slot).or_default().insert(node.id.clone(), count);
        }
    }
    Ok(out)
}

/// Prints the slots with several owners, and returns one problem for each.
pub(super) fn show_owners(
    cx: &Context<'_>,
    topology: &Topology,
    keys: &BTreeMap<u16, fix::KeyCounts>,
) -> Vec<String> {
    let many = fix::multiple_owners(topology, keys);
    if many.is_empty() {
        cx.console.line("[OK] No multiple owners found.");
    }
    many.iter()
        .map(|(slot, owners)| {
            let problem = format!("[WARNING] Slot {slot} has {} owners:", owners.len());
            cx.console.line(&problem);
            for owner in owners {
                cx.console.line(format!("    {owner}"));
            }
            problem
        })
        .collect()
}
