//! Turns a new cluster into a self-managing one, and keeps the commands for manual clusters from
//! undoing its guarantee.

use super::Context;
use super::session::Session;
use crate::cluster::error::{Error, Result};
use crate::lossless::{Conversion, ServerCounts, Settings};
use client::info::Info;
use client::reply::field;
use planner::create::Plan;
use planner::{Address, Node, Topology, text};
use survey::Access;
use survey::lossless::Status;

/// Refuses a plan whose nodes could not form a deployment.
pub(super) fn check_plan(cx: &mut Context<'_>, plan: &Plan) -> Result<()> {
    for node in plan.addresses() {
        let info = Info(cx.session.query_text(node, &["INFO", "replication"])?);
        if Status::read(&info).is_none() {
            return Err(Error::Finding(format!(
                "[ERR] Node {} has no lossless mode. Replace it with this version of Holdfast.",
                text(node)
            )));
        }
    }
    let counts = ServerCounts {
        shards: plan.primaries.len(),
        with_data: plan.addresses().count(),
        most_replicas: plan.replicas.len(),
        witnesses_only: 0,
    };
    let advice = "Give --replicas 1 or more.";
    counts.replicas().map(drop).map_err(|error| Error::Finding(format!("[ERR] {error} {advice}")))
}

/// Enables lossless mode in a cluster that has just been created.
pub(super) fn enable(cx: &Context<'_>, seed: &Address) -> Result<()> {
    let report = |line: &str| {
        if line.starts_with('[') {
            cx.console.line(line)
        } else {
            cx.console.line(format!(">>> {line}"))
        }
    };
    let witnesses = cx.options.witnesses.clone().unwrap_or_default();
    let conversion = Conversion::new(seed, &Access::new(cx.session.connector(), None), &report);
    conversion.enable(&Settings { witnesses, ..Settings::default() }).map_err(|error| {
        Error::Finding(format!(
            "[ERR] {error}\n*** The cluster exists. The command to repeat is: holdfast lossless \
             enable {}",
            text(seed)
        ))
    })
}

/// Refuses to add a node to a lossless cluster, whose manager decides what each node does.
pub(super) fn check_addition(session: &mut Session, topology: &Topology) -> Result<()> {
    if statuses(session, topology)?.is_empty() {
        return Ok(());
    }
    Err(Error::finding(
        "[ERR] This cluster is in lossless mode, so its manager adds the nodes. Give the new node \
         the cluster's deployment-* directives, add it to deployment-peers on all nodes, and use \
         holdfast scale. If the cluster lacks these directives, first run \
         holdfast lossless enable.",
    ))
}

/// Refuses to remove a witness.
pub(super) fn check_removal(session: &mut Session, topology: &Topology, id: &str) -> Result<()> {
    let id = id.to_ascii_lowercase();
    let mut nodes = topology.nodes().chain(&topology.unreachable_nodes);
    let Some(node) = nodes.find(|node| node.id == id) else { return Ok(()) };
    let statuses = statuses(session, topology)?;
    let addresses = [node.address(), session.announced(&node.address())];
    let mut witnesses = statuses.iter().flat_map(Status::witness_addresses);
    if !witnesses.any(|witness| addresses.contains(&witness)) {
        return Ok(());
    }
    Err(Error::Finding(format!(
        "[ERR] {node} is a witness. Use holdfast scale, or replace it in deployment-peers. If the \
         cluster lacks that directive, first run holdfast lossless enable."
    )))
}

/// Refuses to move keys from a lossless shard to an asynchronous one.
pub(super) fn check_migration(session: &mut Session, from: &Node, to: &Node) -> Result<()> {
    if status(session, from)?.is_none() || status(session, to)?.is_some() {
        return Ok(());
    }
    // A primary without slots has only the directive.
    let reply = session.call(&to.address(), &[b"CONFIG", b"GET", b"lossless"], None)?;
    if field(&reply, "lossless").is_some_and(|value| value == "yes") {
        return Ok(());
    }
    Err(Error::Finding(format!(
        "[ERR] Node {from} is in lossless mode, but the target {to} is not. Run holdfast lossless \
         enable or disable first."
    )))
}

/// The status of each primary with slots that is in lossless mode.
fn statuses(session: &mut Session, topology: &Topology) -> Result<Vec<Status>> {
    let primaries = topology.primaries().filter(|primary| !primary.slots.is_empty());
    primaries.filter_map(|primary| status(session, primary).transpose()).collect()
}

/// `None` if lossless mode is off. A user or a server without INFO can still manage an asynchronous
/// cluster.
fn status(session: &mut Session, node: &Node) -> Result<Option<Status>> {
    let info = session.optional_info(&node.address(), "replication")?;
    Ok(info.as_ref().and_then(Status::read).filter(Status::is_on))
}
