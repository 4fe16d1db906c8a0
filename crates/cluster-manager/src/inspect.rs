//! `info` and `check`: print a cluster's layout and its problems.

use super::{Context, SETTLE_TIMEOUT};
use crate::error::Result;
use admin::{Address, Node, Slots, Topology, fix, json, text};
use std::collections::BTreeMap;

/// Prints each primary with its numbers of keys, slots and replicas.
pub(super) fn info(desk: &mut Context<'_>, seed: &Address) -> Result<bool> {
    let picture = desk.session.topology(seed)?;
    show_unreachable(desk, &picture);
    show_primaries(desk, &picture)?;
    desk.result(|| json::topology(&picture, &[]));
    Ok(true)
}

/// Prints and checks all nodes. Returns whether there is no problem.
pub(super) fn check(desk: &mut Context<'_>, seed: &Address) -> Result<bool> {
    // After a change nodes may differ for a moment.
    let picture = desk.session.settled_topology(seed, SETTLE_TIMEOUT / 4)?;
    show_unreachable(desk, &picture);
    show_primaries(desk, &picture)?;
    let mut problems = examine(desk, &picture, false);
    if desk.options.search_owners {
        desk.console.line(">>> Check for multiple slot owners...");
        let keys = keys(desk, &picture, &Slots::all())?;
        problems.extend(show_owners(desk, &picture, &keys));
    }
    desk.result(|| json::topology(&picture, &problems));
    Ok(problems.is_empty())
}

/// Prints the unreachable nodes, and replicas of unknown primaries.
pub(super) fn show_unreachable(desk: &Context<'_>, picture: &Topology) {
    for node in &picture.unreachable_nodes {
        desk.console.line(format!("Could not connect to Redis at {}", text(&node.address())));
    }
    for node in picture.nodes() {
        if let Some(id) = node.primary.as_deref().filter(|id| picture.find(id).is_none()) {
            let at = text(&node.address());
            desk.console
                .line(format!("*** WARNING: {at} claims to be slave of unknown node ID {id}."));
        }
    }
}

pub(super) fn show_primaries(desk: &mut Context<'_>, picture: &Topology) -> Result<()> {
    let (mut all, mut masters) = (0, 0);
    for node in picture.primaries() {
        let keys = desk.session.query_text(&node.address(), &["DBSIZE"])?;
        desk.console.line(format!(
            "{} ({}...) -> {keys} keys | {} slots | {} slaves.",
            text(&node.address()),
            &node.id[..8.min(node.id.len())],
            node.slots.len(),
            picture.replicas(&node.id)
        ));
        all += keys.parse::<u64>().unwrap_or(0);
        masters += 1;
    }
    desk.console.line(format!("[OK] {all} keys in {masters} masters."));
    desk.console.line(format!("{:.2} keys per slot on average.", all as f64 / 16384.0));
    Ok(())
}

/// Checks agreement, open slots and coverage. Prints the findings and returns the problems.
pub(super) fn examine(desk: &Context<'_>, picture: &Topology, quiet: bool) -> Vec<String> {
    let talk = &desk.console;
    let mut problems = Vec::new();
    let mut problem = |line: String| {
        talk.line(&line);
        problems.push(line);
    };
    let Some(first) = picture.nodes().next() else { return problems };
    let at = text(&first.address());
    talk.line(format!(">>> Performing Cluster Check (using node {at})"));
    if !quiet {
        picture.nodes().for_each(|node| talk.line(format_node(picture, node, "")));
    }
    if picture.agrees() {
        talk.line("[OK] All nodes agree about slots configuration.");
    } else {
        problem("[ERR] Nodes don't agree about configuration!".into());
        for group in picture.agreeing_groups() {
            talk.line(format!("    agree with each other: {}", group.join(", ")));
        }
    }
    talk.line(">>> Check for open slots...");
    for node in picture.primaries() {
        let at = text(&node.address());
        for (state, slots) in [("migrating", &node.migrating), ("importing", &node.importing)] {
            if !slots.is_empty() {
                let list = list(slots.keys());
                problem(format!("[WARNING] Node {at} has slots in {state} state {list}."));
            }
        }
    }
    let open = picture.open();
    if !open.is_empty() {
        talk.line(format!("[WARNING] The following slots are open: {}.", list(open.iter())));
    }
    for (epoch, nodes) in picture.shared_epochs() {
        let nodes = nodes.join(", ");
        talk.line(format!("[WARNING] The config epoch {epoch} is shared by {nodes}."));
    }
    talk.line(">>> Check slots coverage...");
    let covered = picture.covered();
    if covered == Slots::all() {
        talk.line("[OK] All 16384 slots covered.");
    } else {
        problem("[ERR] Not all 16384 slots are covered by nodes.\n".into());
    }
    problems
}

fn list<'s>(slots: impl Iterator<Item = &'s u16>) -> String {
    slots.map(u16::to_string).collect::<Vec<_>>().join(",")
}

/// Formats a node as redis-cli does.
pub(super) fn format_node(picture: &Topology, node: &Node, indent: &str) -> String {
    let role = if node.is_primary() { "M" } else { "S" };
    let mut out = format!(
        "{indent}{role}: {} {}\n{indent}   slots:{} ({} slots) {}",
        node.id,
        text(&node.address()),
        if node.slots.is_empty() { String::from(" ") } else { node.slots.to_string() }.trim_end(),
        node.slots.len(),
        node.flags.join(",")
    );
    let replicas = picture.replicas(&node.id);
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
    desk: &mut Context<'_>,
    picture: &Topology,
    slots: &Slots,
) -> Result<BTreeMap<u16, fix::KeyCounts>> {
    let slots: Vec<u16> = slots.iter().collect();
    let mut out: BTreeMap<u16, fix::KeyCounts> = BTreeMap::new();
    for node in picture.primaries() {
        let counts = desk.session.counts(&node.address(), &slots)?;
        for (slot, count) in slots.iter().zip(counts).filter(|(_, count)| *count > 0) {
            out.entry(*slot).or_default().insert(node.id.clone(), count);
        }
    }
    Ok(out)
}

/// Prints the slots with several owners, and returns one problem for each.
pub(super) fn show_owners(
    desk: &Context<'_>,
    picture: &Topology,
    keys: &BTreeMap<u16, fix::KeyCounts>,
) -> Vec<String> {
    let many = fix::multiple_owners(picture, keys);
    if many.is_empty() {
        desk.console.line("[OK] No multiple owners found.");
    }
    many.iter()
        .map(|(slot, owners)| {
            let problem = format!("[WARNING] Slot {slot} has {} owners:", owners.len());
            desk.console.line(&problem);
            for owner in owners {
                desk.console.line(format!("    {}", text(&owner.address())));
            }
            problem
        })
        .collect()
}
