//! `create`: turns empty nodes into a cluster, or leaves them as they were.

use super::arguments::{WRONG_COUNT, address};
use super::session::{Session, resolved};
use super::{Context, inspect, lossless, roles};
use crate::cluster::error::{Error, Result};
use client::wait_until;
use planner::create::Plan;
use planner::{Address, Member, Slots, Topology, text};
use serde::Serialize;
use std::time::Duration;
use transfer::discard::Proof;

/// How long the nodes may take to discover each other.
pub(super) const JOIN_TIMEOUT: Duration = Duration::from_secs(20);
/// How long they may take to agree on slot ownership.
const AGREE_TIMEOUT: Duration = Duration::from_secs(30);

/// Creates a cluster from the given addresses. Returns whether it passes the final check.
pub(super) fn run(cx: &mut Context<'_>, words: &[String]) -> Result<bool> {
    if words.len() < 2 {
        return Err(WRONG_COUNT.into());
    }
    let wrong = |word: &String| Error::Other(format!("Invalid address format: {word}"));
    let nodes = words.iter().map(|word| address(word).map_err(|_| wrong(word)));
    let nodes: Vec<Address> = nodes.collect::<Result<_>>()?;
    let plan = Plan::new(&nodes, cx.options.replicas).map_err(Error::Finding)?;
    let (topology, proof) = read_empty_nodes(&mut cx.session, &nodes)?;
    if cx.options.lossless {
        lossless::check_plan(cx, &plan)?;
    }
    show(cx, &plan, topology);
    if cx.options.output.dry_run {
        cx.result(|| plan_json(&plan));
        return Ok(true);
    }
    if !cx.console.accept("Can I set the above configuration?")? {
        return Err(Error::from("Nothing was changed."));
    }
    let console = &cx.console;
    form(&mut cx.session, &plan, &proof, |line| console.line(line))?;
    if cx.options.lossless {
        lossless::enable(cx, &plan.primaries[0].0)?;
    }
    let topology = cx.session.settled_topology(&plan.primaries[0].0, AGREE_TIMEOUT)?;
    let problems = inspect::examine(cx, &topology, false);
    cx.result(|| planner::json::topology(&topology, &problems));
    Ok(problems.is_empty())
}

/// Shows the plan; `topology` has the nodes as they are now.
fn show(cx: &Context<'_>, plan: &Plan, mut topology: Topology) {
    let console = &cx.console;
    let count = topology.members.len();
    console.line(format!(">>> Performing hash slots allocation on {count} nodes..."));
    for (i, (_, (first, last))) in plan.primaries.iter().enumerate() {
        console.line(format!("Master[{i}] -> Slots {first} - {last}"));
    }
    let wanted = plan.replicas.len() - plan.extra;
    for (i, (node, index)) in plan.replicas.iter().enumerate() {
        if i == wanted {
            console.line("Adding extra replicas...");
        }
        let primary = text(&plan.primaries[*index].0);
        console.line(format!("Adding replica {} to {primary}", text(node)));
    }
    plan.warnings().iter().for_each(|warning| console.line(warning));
    let ids: Vec<(Address, String)> =
        topology.nodes().map(|node| (node.address(), node.id.clone())).collect();
    for member in &mut topology.members {
        let at = member.node.address();
        if let Some((_, (first, last))) = plan.primaries.iter().find(|(node, _)| *node == at) {
            member.node.slots = (*first..=*last).collect();
        }
        let replica = plan.replicas.iter().find(|(node, _)| *node == at);
        if let Some((_, index)) = replica {
            let primary = &plan.primaries[*index].0;
            let id = ids.iter().find(|(node, _)| node == primary).map(|(_, id)| id.clone());
            console.line(format!("S: {} {}", member.node.id, text(&at)));
            console.line(format!("   replicates {}", id.unwrap_or_default()));
            continue;
        }
        console.line(inspect::format_node(&Topology::default(), &member.node, ""));
    }
}

/// The result of `--dry-run` in JSON.
#[derive(Serialize)]
struct PlanJson {
    primaries: Vec<PrimaryJson>,
    replicas: Vec<ReplicaJson>,
    warnings: Vec<String>,
}

#[derive(Serialize)]
struct PrimaryJson {
    node: String,
    first_slot: u16,
    last_slot: u16,
}

#[derive(Serialize)]
struct ReplicaJson {
    node: String,
    replicates: String,
}

fn plan_json(plan: &Plan) -> PlanJson {
    let primary = |&(ref node, (first_slot, last_slot)): &(Address, (u16, u16))| PrimaryJson {
        node: text(node),
        first_slot,
        last_slot,
    };
    let replica = |(node, index): &(Address, usize)| ReplicaJson {
        node: text(node),
        replicates: text(&plan.primaries[*index].0),
    };
    PlanJson {
        primaries: plan.primaries.iter().map(primary).collect(),
        replicas: plan.replicas.iter().map(replica).collect(),
        warnings: plan.warnings(),
    }
}

/// Reads nodes that must be empty and distinct. They keep the addresses that the operator gave.
pub(super) fn read_empty_nodes<'a>(
    session: &mut Session,
    nodes: impl IntoIterator<Item = &'a Address>,
) -> Result<(Topology, Proof)> {
    let (mut topology, mut proof) = (Topology::default(), None);
    for node in nodes {
        let mut member = session.seed_member(node)?;
        proof = Some(must_be_empty(session, node, &member)?);
        if let Some(same) = topology.find(&member.node.id) {
            return Err(Error::Finding(format!(
                "[ERR] {same} and {} have the same node ID. Give each node's own address once.",
                text(node)
            )));
        }
        (member.node.host, member.node.port) = node.clone();
        topology.members.push(member);
    }
    Ok((topology, proof.ok_or(WRONG_COUNT)?))
}

/// Refuses a node that holds data or knows others.
pub(super) fn must_be_empty(
    session: &mut Session,
    node: &Address,
    member: &Member,
) -> Result<Proof> {
    let is_alone = member.others.is_empty() && member.node.slots.is_empty();
    Proof::empty(session.keys(node)?).filter(|_| is_alone).ok_or_else(|| {
        Error::Finding(format!(
            "[ERR] Node {} is not empty. Either the node already knows other nodes (check with \
             CLUSTER NODES) or contains some key in database 0.",
            text(node)
        ))
    })
}

/// Executes the plan, reporting progress to `report`. On failure, resets all nodes.
pub(super) fn form(
    session: &mut Session,
    plan: &Plan,
    proof: &Proof,
    mut report: impl FnMut(&str),
) -> Result<()> {
    let result = assemble(session, plan, &mut report);
    if result.is_err() {
        let warnings = plan.addresses().filter_map(|node| reset(session, node, proof).err());
        let warnings: Vec<String> = warnings.collect();
        for warning in &warnings {
            report(warning);
        }
        if warnings.is_empty() {
            report("*** The nodes are empty again.");
        }
    }
    result
}

/// Undoes the join of a node that was empty. The error is a warning for the operator.
pub(super) fn reset(session: &mut Session, node: &Address, _proof: &Proof) -> Result<(), String> {
    session.query_text(node, &["CLUSTER", "RESET", "SOFT"]).map(drop).map_err(|error| {
        let node = text(node);
        format!(
            "[WARNING] {node} was not reset: {error}\nSend it CLUSTER RESET before another attempt."
        )
    })
}

/// Joins the nodes first, which is the step likely to fail, and then assigns slots.
fn assemble(session: &mut Session, plan: &Plan, report: &mut dyn FnMut(&str)) -> Result<()> {
    let all: Vec<Address> = plan.addresses().cloned().collect();
    report(">>> Assign a different config epoch to each node");
    for (i, node) in all.iter().enumerate() {
        // An error reply means that it has one already, from an earlier cluster.
        let epoch = (i + 1).to_string();
        session.call(node, &[b"CLUSTER", b"SET-CONFIG-EPOCH", epoch.as_bytes()], None)?;
    }
    report(">>> Sending CLUSTER MEET messages to join the cluster");
    let first = session.member(&all[0])?.node;
    let (host, port) = (resolved(&all[0])?, all[0].1.to_string());
    let bus = first.bus_port.to_string();
    let mut words = vec!["CLUSTER", "MEET", &host, &port];
    if ![0, first.port.wrapping_add(10_000)].contains(&first.bus_port) {
        words.push(&bus);
    }
    for node in &all[1..] {
        session.query_text(node, &words)?;
    }
    report("Waiting for the cluster to join");
    wait_joined(session, &all, &[], JOIN_TIMEOUT)?;
    for (node, (first, last)) in &plan.primaries {
        let slots: Vec<String> = (*first..=*last).map(|slot| slot.to_string()).collect();
        let words = ["CLUSTER", "ADDSLOTS"].into_iter().chain(slots.iter().map(String::as_str));
        session.query_text(node, &words.collect::<Vec<_>>())?;
    }
    let mut replicas = Vec::new();
    for (node, index) in &plan.replicas {
        let id = session.query_text(&plan.primaries[*index].0, &["CLUSTER", "MYID"])?;
        session.query_text(node, &["CLUSTER", "REPLICATE", &id])?;
        replicas.push((session.query_text(node, &["CLUSTER", "MYID"])?, id));
    }
    report(">>> Nodes configuration updated");
    let mut last = String::new();
    let agreed = wait_until(AGREE_TIMEOUT, || {
        let ready = serving(session, &all);
        last = ready.as_ref().err().map(Error::to_string).unwrap_or_default();
        matches!(ready, Ok(true))
    });
    if !agreed {
        let message = format!("[ERR] The nodes do not agree on slot ownership. {last}");
        return Err(Error::Finding(message));
    }
    if let Some(warning) = roles::wait_until_known(session, &all, &replicas) {
        report(&warning);
    }
    Ok(())
}

/// Whether all nodes agree on slot ownership and report `cluster_state:ok`.
fn serving(session: &mut Session, nodes: &[Address]) -> Result<bool> {
    let topology = session.topology(&nodes[0])?;
    let whole = topology.members.len() == nodes.len() && topology.covered() == Slots::all();
    if !whole || !topology.agrees() {
        return Ok(false);
    }
    for node in nodes {
        if !session.is_serving(node)? {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Waits until all nodes know one another. Links to the nodes that are `down` are not expected.
pub(super) fn wait_joined(
    session: &mut Session,
    nodes: &[Address],
    down: &[planner::Node],
    timeout: Duration,
) -> Result<()> {
    let mut seen: Result<Topology> = Err(Error::from("no node was asked"));
    let done = wait_until(timeout, || {
        seen = nodes
            .iter()
            .map(|node| session.member(node).map(|member| member.without(down)))
            .collect::<Result<_>>()
            .map(|members: Vec<Member>| Topology { members, unreachable_nodes: Vec::new() });
        matches!(&seen, Ok(topology) if topology.joined())
    });
    if done {
        return Ok(());
    }
    let seen = seen?;
    let missed = seen.unreachable();
    let mut error = format!(
        "[ERR] The nodes did not join within {} s. Warning: {} node(s) may be unreachable",
        timeout.as_secs(),
        missed.len()
    );
    for ((node, bus), from) in missed {
        let from = from.join("\n   ");
        let (host, port) = &node;
        error.push_str(&format!(
            "\n - The port {bus} of node {host} ({host}:{port}) may be unreachable from:\n   {from}"
        ));
    }
    error.push_str(
        "\nCluster bus ports must be reachable by every node.\nRemember that cluster bus ports are \
         different from standard instance ports.",
    );
    Err(Error::Finding(error))
}
