//! `add-node` and `del-node`.

use super::arguments::address;
use super::create::{JOIN_TIMEOUT, must_be_empty, reset, wait_joined};
use super::executor::Progress;
use super::session::{refused, resolved};
use super::{
    Context, SERVING_TIMEOUT, SETTLE_TIMEOUT, fix, inspect, last_copy, lossless, rebalance, roles,
};
use crate::cluster::error::{Error, Result};
use client::reply::info_field;
use client::{Code, ErrorReply, wait_until};
use planner::members::{self, Role};
use planner::{Address, Node, Step, Topology, text};
use serde::Serialize;
use std::time::{Duration, Instant};
use transfer::discard::Proof;
use wire::value::Value;

/// How long gossip should take to spread a new node, unless nodes are ignoring it.
const GOSSIP_TIMEOUT: Duration = Duration::from_secs(4);
/// A drained node that has clients is reset after this long without a redirect. The proxy reads the
/// slot map as often.
const QUIET_TIME: Duration = Duration::from_secs(10);
/// Some clients follow redirects and never update their slot map.
const MAX_REDIRECT_TIME: Duration = Duration::from_secs(60);
/// The reply to FUNCTION DUMP without libraries: the RDB version and the checksum.
const EMPTY_DUMP_LEN: usize = 10;

/// Adds an empty node, as a primary without slots or as a replica.
pub(super) fn add(cx: &mut Context<'_>, [new, existing]: [&str; 2]) -> Result<bool> {
    let (new, seed) = (address(new)?, address(existing)?);
    let (new_text, seed_text) = (text(&new), text(&seed));
    cx.console.line(format!(">>> Adding node {new_text} to cluster {seed_text}"));
    let topology = match inspect::load_checked(cx, &seed, "adding nodes") {
        Err(_) if forget_if_reset(cx, &seed, &new)? => {
            inspect::load_checked(cx, &seed, "adding nodes")?
        }
        result => result?,
    };
    let role = match (&cx.options.master_id, cx.options.slave) {
        (Some(id), _) => Role::ReplicaOf(id.clone()),
        (None, true) => Role::Replica,
        (None, false) => Role::Primary,
    };
    let primary = members::primary_for(&topology, &role).map_err(Error::Finding)?;
    if let (Some(node), Role::Replica) = (primary, &role) {
        cx.console.line(format!("Automatically selected master {node}"));
    }
    let member = cx.session.seed_member(&new).map_err(|error| match error {
        Error::Request(client::Error::Connect(..)) => {
            eprintln!("{error}");
            Error::Finding(format!("[ERR] Sorry, can't connect to node {new_text}"))
        }
        _ => error,
    })?;
    let proof = must_be_empty(&mut cx.session, &new, &member)?;
    lossless::check_addition(&mut cx.session, &topology)?;
    if cx.options.output.dry_run {
        cx.result(|| added(&member.node, primary));
        return Ok(true);
    }
    if primary.is_none() {
        functions(cx, &seed, &new)?;
    }
    cx.console
        .line(format!(">>> Send CLUSTER MEET to node {new_text} to make it join the cluster."));
    join(cx, &topology, &new, primary)
        .inspect_err(|_| undo_join(cx, &topology, &new, &member.node.id, &proof))?;
    // Until then it would refuse keys.
    if !wait_until(SERVING_TIMEOUT, || matches!(cx.session.is_serving(&new), Ok(true))) {
        cx.console.line(format!("[WARNING] {new_text} does not report cluster_state:ok yet."));
    }
    cx.console.line("[OK] New node added correctly.");
    cx.result(|| added(&member.node, primary));
    Ok(true)
}

/// Makes the cluster forget `new` if it lists that node without slots, and the node knows no other.
/// A handshake can complete after [`undo_join`] has reset the node. Returns whether it has done so.
fn forget_if_reset(cx: &mut Context<'_>, seed: &Address, new: &Address) -> Result<bool> {
    // If either cannot be read, the caller reports the failure of its check.
    let (Ok(cluster), Ok(own)) = (cx.session.member(seed), cx.session.member(new)) else {
        return Ok(false);
    };
    let id = &own.node.id;
    let is_unused = |node: &Node| node.id == *id && node.is_primary() && node.slots.is_empty();
    if cx.options.output.dry_run || !own.others.is_empty() || !cluster.others.iter().any(is_unused)
    {
        return Ok(false);
    }
    cx.console.line(format!(">>> {} has been reset. Removing its earlier entry.", text(new)));
    let others = cluster.others.iter().filter(|node| node.id != *id).map(Node::address);
    for node in others.chain([seed.clone()]) {
        match cx.session.query_text(&node, &["CLUSTER", "FORGET", id]) {
            Ok(_) => {}
            // Gossip may not have reached that node, or may have spread the ban already.
            Err(Error::Request(error)) if error.is(Code::UnknownNode) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(true)
}

/// The result of `add-node` in JSON.
#[derive(Serialize)]
struct AddedJson<'n> {
    added: &'n str,
    replicates: Option<&'n str>,
}

/// The result of `del-node` in JSON.
#[derive(Serialize)]
struct RemovedJson {
    removed: String,
}

fn added<'n>(node: &'n Node, primary: Option<&'n Node>) -> AddedJson<'n> {
    AddedJson { added: &node.id, replicates: primary.map(|node| node.id.as_str()) }
}

/// Copies the cluster's function libraries to a new primary; slot migration does not.
fn functions(cx: &mut Context<'_>, seed: &Address, new: &Address) -> Result<()> {
    cx.console.line(">>> Getting functions from cluster");
    let dump = match cx.session.call_for_data(seed, &[b"FUNCTION", b"DUMP"], None)? {
        Value::Bulk(dump) => dump,
        other => {
            let error = refused(seed, &other);
            let Some(why) = ErrorReply::of(&other) else { return Err(error) };
            if !may_skip_functions(cx, seed, &why)? {
                return Err(error);
            }
            cx.console.line(format!(
                ">>> Failed retrieving Functions from the cluster, skip this step as Redis version \
                 do not support function command (error = '{why}')"
            ));
            return Ok(());
        }
    };
    let at = text(new);
    cx.console
        .line(format!(">>> Send FUNCTION LIST to {at} to verify there is no functions in it"));
    match cx.session.call(new, &[b"FUNCTION", b"LIST"], None)? {
        Value::Array(list) if list.is_empty() => {}
        Value::Error(error) => {
            let error = String::from_utf8_lossy(&error);
            let line = format!(">>> Failed on FUNCTION LIST (error = '{error}')");
            // The node may not support functions, which matters only if the cluster has any.
            if dump.len() > EMPTY_DUMP_LEN {
                return Err(Error::Finding(line));
            }
            cx.console.line(line);
            return Ok(());
        }
        _ => {
            return Err(Error::finding(
                ">>> New node already contains functions and can not be added to the cluster. Use \
                 FUNCTION FLUSH and try again.",
            ));
        }
    }
    cx.console.line(format!(">>> Send FUNCTION RESTORE to {at}"));
    match cx.session.call(new, &[b"FUNCTION", b"RESTORE", &dump], None)? {
        // A node with `min-replicas-to-write` refuses the command until it has replicas.
        Value::Error(_) if dump.len() == EMPTY_DUMP_LEN => Ok(()),
        Value::Error(error) => Err(Error::Finding(format!(
            ">>> Failed loading functions to the new node (error = '{}')",
            String::from_utf8_lossy(&error)
        ))),
        _ => Ok(()),
    }
}

/// Whether a node on which FUNCTION DUMP has failed has no libraries. If INFO cannot tell either, a
/// server or user without that command has to do without them.
fn may_skip_functions(cx: &mut Context<'_>, node: &Address, error: &ErrorReply) -> Result<bool> {
    let info = cx.session.optional_info(node, "memory")?;
    Ok(match info.and_then(|info| info.number("number_of_libraries")) {
        Some(count) => count == 0,
        None => matches!(error.code(), Code::UnknownCommand | Code::NoPerm),
    })
}

fn join(
    cx: &mut Context<'_>,
    topology: &Topology,
    new: &Address,
    primary: Option<&Node>,
) -> Result<()> {
    let first = topology.nodes().next().ok_or("no node answers")?;
    let at = cx.session.announced(&first.address());
    let (host, port) = (resolved(&at)?, at.1.to_string());
    let bus = first.bus_port.to_string();
    let mut words = vec!["CLUSTER", "MEET", &host, &port];
    if ![0, at.1.wrapping_add(10_000)].contains(&first.bus_port) {
        words.push(&bus);
    }
    cx.session.query_text(new, &words)?;
    let mut nodes: Vec<Address> = topology.nodes().map(Node::address).collect();
    nodes.push(new.clone());
    cx.console.line("Waiting for the cluster to join");
    if wait_joined(&mut cx.session, &nodes, &topology.unreachable_nodes, GOSSIP_TIMEOUT).is_err() {
        introduce(cx, topology, new)?;
        wait_joined(&mut cx.session, &nodes, &topology.unreachable_nodes, JOIN_TIMEOUT)?;
    }
    if let Some(primary) = primary {
        cx.console.line(format!(">>> Configure node as replica of {primary}."));
        cx.session.query_text(new, &["CLUSTER", "REPLICATE", &primary.id])?;
        let replicas = [(cx.session.member(new)?.node.id, primary.id.clone())];
        if let Some(warning) = roles::wait_until_known(&mut cx.session, &nodes, &replicas) {
            cx.console.line(warning);
        }
    }
    Ok(())
}

/// Sends CLUSTER MEET to the nodes that do not know the new one: after CLUSTER FORGET they ignore
/// gossip about it for a minute.
fn introduce(cx: &mut Context<'_>, topology: &Topology, new: &Address) -> Result<()> {
    let node = cx.session.member(new)?.node;
    let (host, port, bus) = (resolved(new)?, new.1.to_string(), node.bus_port.to_string());
    for old in topology.nodes() {
        let knows = cx.session.member(&old.address()).is_ok_and(|m| m.known.contains(&node.id));
        if !knows {
            let words = ["CLUSTER", "MEET", &host, &port, &bus];
            let count = if node.bus_port == 0 { 4 } else { 5 };
            cx.session.query_text(&old.address(), &words[..count])?;
        }
    }
    Ok(())
}

/// Rolls back a failed join.
fn undo_join(cx: &mut Context<'_>, topology: &Topology, new: &Address, id: &str, proof: &Proof) {
    for node in topology.nodes() {
        // Most of them do not know the node.
        let _ = cx.session.query_text(&node.address(), &["CLUSTER", "FORGET", id]);
    }
    if let Err(warning) = reset(&mut cx.session, new, proof) {
        cx.console.line(warning);
    }
}

/// Migrates all slots of a node to the other primaries, and returns the resulting topology.
fn drain(
    cx: &mut Context<'_>,
    seed: &Address,
    mut topology: Topology,
    id: &str,
) -> Result<Topology> {
    let Some(node) = topology.find(id).filter(|node| !node.slots.is_empty()).cloned() else {
        return Ok(topology);
    };
    if !inspect::examine(cx, &topology, true).is_empty() {
        return Err(Error::finding("*** Please fix your cluster problems before draining a node"));
    }
    let transfers = planner::rebalance::drain(&topology, &node).map_err(Error::Finding)?;
    let (dry_run, mut progress) = (cx.options.output.dry_run, Progress::new(&cx.console, 0)?);
    rebalance::run_transfers(cx, (seed, &topology), &transfers, dry_run, &mut progress)?;
    if !dry_run {
        wait_for_clients(cx, &node.address());
        return cx.session.settled_topology(seed, SETTLE_TIMEOUT);
    }
    let members = topology.members.iter_mut().filter(|member| member.node.id == node.id);
    members.for_each(|member| member.node.slots = planner::Slots::default());
    Ok(topology)
}

/// Lets a drained node redirect the clients that have an older slot map. After its reset they would
/// get CLUSTERDOWN, which does not make every client read the map again.
fn wait_for_clients(cx: &mut Context<'_>, node: &Address) {
    let (mut redirects, mut last_redirect, mut has_told) = (None, Instant::now(), false);
    wait_until(MAX_REDIRECT_TIME, || {
        let Ok(info) = cx.session.query_text(node, &["INFO"]) else { return true };
        let count = info_field(&info, "errorstat_MOVED").map(String::from);
        if count != redirects {
            (redirects, last_redirect) = (count, Instant::now());
        }
        // This tool is one of them.
        let has_clients = info_field(&info, "connected_clients") != Some("1");
        if has_clients && !std::mem::replace(&mut has_told, true) {
            let at = text(node);
            cx.console.line(format!(">>> Waiting while {at} still redirects clients"));
        }
        last_redirect.elapsed() > if has_clients { QUIET_TIME } else { QUIET_TIME / 10 }
    });
}

/// Runs the steps that reset a node and reassign its replicas, which deletes their keys.
fn run_removal(cx: &mut Context<'_>, steps: &[Step], _proofs: &[Proof]) -> Result<()> {
    cx.executor().run(steps)
}

/// Removes a node from the cluster.
pub(super) fn remove(cx: &mut Context<'_>, [seed, id]: [&str; 2]) -> Result<bool> {
    let seed = address(seed)?;
    cx.console.line(format!(">>> Removing node {id} from cluster {}", text(&seed)));
    let mut topology = inspect::load(cx, &seed)?;
    lossless::check_removal(&mut cx.session, &topology, id)?;
    if cx.options.drain {
        topology = drain(cx, &seed, topology, id)?;
    }
    let steps = members::remove(&topology, id).map_err(Error::Finding)?;
    let proofs = last_copy::prove_removable(cx, &topology, id)?;
    if cx.options.output.dry_run {
        for step in &steps {
            cx.console.line(fix::described(step));
        }
    } else {
        run_removal(cx, &steps, &proofs)?;
    }
    cx.result(|| RemovedJson { removed: id.to_ascii_lowercase() });
    Ok(true)
}
