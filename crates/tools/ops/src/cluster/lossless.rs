//! Keeps a cluster in lossless mode while it is created and changed, so that no shard is
//! asynchronous without the operator knowing.

use super::Context;
use super::session::Session;
use crate::cluster::error::{Error, Result};
use crate::lossless::{Manager, Settings};
use client::info::Info;
use client::reply::field;
use planner::{Address, Node, Topology, text};
use survey::Access;
use survey::lossless::Status;

/// What a new node needs, in the order in which it is set.
const DIRECTIVES: [&str; 4] =
    ["lossless-witness-user", "lossless-witness-password", "lossless-witnesses", "lossless"];

/// The directive that is copied only if it has another value, as older nodes lack it.
const DEFAULT_LEASE: (&str, &str) = ("lossless-lease", "1000");

/// Directives and their values.
pub(super) type Directives = Vec<(&'static str, String)>;

/// Refuses a node that has no lossless mode.
pub(super) fn must_support(session: &mut Session, node: &Address) -> Result<()> {
    let unsupported = || {
        Error::Finding(format!(
            "[ERR] Node {} has no lossless mode. Replace it with this version of Holdfast.",
            text(node)
        ))
    };
    status(session, node)?.map(drop).ok_or_else(unsupported)
}

/// Enables lossless mode in a cluster that has just been created.
pub(super) fn enable(cx: &Context<'_>, seed: &Address) -> Result<()> {
    let settings = Settings { witnesses: cx.options.witnesses.clone(), credentials: None };
    with_manager(cx, seed, |manager| manager.enable(&settings)).map_err(|error| {
        error.followed_by(format!(
            "\n*** The cluster exists. The command to repeat is: holdfast lossless enable {}",
            text(seed)
        ))
    })
}

/// The directives for a node that joins as a replica of `primary`, or as a primary. There are none
/// if that shard, or the whole cluster, is asynchronous.
pub(super) fn directives_for(
    session: &mut Session,
    topology: &Topology,
    new: &Address,
    primary: Option<&Node>,
) -> Result<Directives> {
    let model = match primary.filter(|primary| !primary.slots.is_empty()) {
        Some(primary) => is_on(session, primary)?.then(|| primary.address()),
        None => lossless_primary(session, topology)?,
    };
    let Some(model) = model else { return Ok(Vec::new()) };
    must_support(session, new)?;
    let reply = session.call(&model, &[b"CONFIG", b"GET", b"lossless*"], None)?;
    let pair = |name| Some((name, field(&reply, name)?));
    let directives: Option<Directives> = DIRECTIVES.into_iter().map(pair).collect();
    let mut directives = directives.ok_or_else(|| super::session::refused(&model, &reply))?;
    directives.retain(|(_, value)| !value.is_empty());
    directives.extend(pair(DEFAULT_LEASE.0).filter(|(_, value)| value != DEFAULT_LEASE.1));
    Ok(directives)
}

/// Sets and saves the directives on a node that is about to join.
pub(super) fn configure(
    cx: &mut Context<'_>,
    new: &Address,
    directives: &Directives,
) -> Result<()> {
    if directives.is_empty() {
        return Ok(());
    }
    let at = text(new);
    cx.console.line(format!(">>> Enabling lossless mode on node {at}"));
    let pairs = directives.iter().flat_map(|(name, value)| [*name, value]);
    cx.session.query_text(new, &["CONFIG", "SET"].into_iter().chain(pairs).collect::<Vec<_>>())?;
    if !crate::lossless::save_configuration(cx.session.connector(), cx.session.endpoint(new))? {
        cx.console.line(format!(
            "[WARNING] {at} has no configuration file. Add the options lossless and \
             lossless-witnesses to its command line."
        ));
    }
    Ok(())
}

/// Replaces a node that is about to be removed wherever it is a witness. Returns whether the
/// cluster has a lossless shard.
pub(super) fn replace_witness(cx: &mut Context<'_>, topology: &Topology, id: &str) -> Result<bool> {
    let Some(seed) = lossless_primary(&mut cx.session, topology)? else { return Ok(false) };
    let (id, dry_run) = (id.to_ascii_lowercase(), cx.options.output.dry_run);
    with_manager(cx, &seed, |manager| manager.replace_witness(&id, dry_run)).map(|()| true)
}

/// Makes a removed node leave its shard, so that it can be reused.
pub(super) fn release(session: &mut Session, node: &Address) -> Result<()> {
    if status(session, node)?.is_some() {
        session.query_text(node, &["LOSSLESS", "FORGET"])?;
        crate::lossless::save_configuration(session.connector(), session.endpoint(node))?;
    }
    Ok(())
}

/// Refuses to move keys from a lossless shard to an asynchronous one.
pub(super) fn check_migration(session: &mut Session, from: &Node, to: &Node) -> Result<()> {
    if !is_on(session, from)? || is_on(session, to)? {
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

fn with_manager(
    cx: &Context<'_>,
    seed: &Address,
    change: impl FnOnce(&Manager<'_>) -> Result<(), crate::lossless::Error>,
) -> Result<()> {
    let report = |line: &str| {
        if line.starts_with('[') {
            cx.console.line(line)
        } else {
            cx.console.line(format!(">>> {line}"))
        }
    };
    let manager = Manager::new(seed, &Access::new(cx.session.connector(), None), &report);
    change(&manager).map_err(|error| Error::Finding(format!("[ERR] {error}")))
}

/// The first primary with slots that is in lossless mode.
fn lossless_primary(session: &mut Session, topology: &Topology) -> Result<Option<Address>> {
    for primary in topology.primaries().filter(|primary| !primary.slots.is_empty()) {
        if is_on(session, primary)? {
            return Ok(Some(primary.address()));
        }
    }
    Ok(None)
}

/// A user or a server without INFO can still manage an asynchronous cluster.
fn is_on(session: &mut Session, node: &Node) -> Result<bool> {
    let info = session.optional_info(&node.address(), "replication")?;
    Ok(info.as_ref().and_then(Status::read).is_some_and(|status| status.is_on()))
}

fn status(session: &mut Session, node: &Address) -> Result<Option<Status>> {
    Ok(Status::read(&Info(session.query_text(node, &["INFO", "replication"])?)))
}
