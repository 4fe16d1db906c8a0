//! What `holdfast lossless enable` checks before it changes any server.

use crate::lossless::conversion::{Conversion, declared_name, read_failure};
use crate::lossless::error::{Error, Result};
use client::reply::text;
use client::{Address, Credentials};
use survey::{Deployment, Kind, Node, Reading, Role, name};
use wire::value::Value;

/// What the user needs as which the servers of a deployment connect to each other.
const PEER_RULES: &str = "+deployment +psync +replconf +ping +cluster|syncslots %W~*";

/// Checks that the servers can form a deployment. If they are one, removes from the list those that
/// cannot be read, because the manager takes care of them.
pub(super) fn check(conversion: &Conversion<'_>, servers: &mut Vec<&Node>) -> Result<()> {
    let is_founded = servers.iter().any(|node| node.reading().is_some_and(Reading::is_member));
    for problem in servers.iter().filter_map(|node| read_failure(node)) {
        if !is_founded {
            return Err(Error::Refused(format!("{problem} Restore or remove it first.")));
        }
        conversion.warn(&problem);
    }
    servers.retain(|node| node.error.is_none());
    if let Some(node) =
        servers.iter().find(|node| node.reading().is_some_and(Reading::pauses_manager))
    {
        return Err(Error::Refused(format!(
            "{} has deployment-paused yes. If holdfast lossless disable was interrupted, run that \
             again first. Otherwise set deployment-paused no.",
            node.name()
        )));
    }
    check_products(&conversion.deployment)?;
    if is_founded { Ok(()) } else { check_sentinels(&conversion.deployment) }
}

/// Refuses a Redis or Valkey server that is a primary or could become one. A self-managing cluster
/// has none at all.
fn check_products(deployment: &Deployment) -> Result<()> {
    let is_foreign = |node: &&Node| node.reading().is_some() && node.lossless().is_none();
    let (found, advice): (Vec<&Node>, _) = if deployment.kind == Kind::Cluster {
        (deployment.nodes.iter().filter(is_foreign).collect(), "")
    } else {
        let candidates =
            deployment.shards.iter().flat_map(|shard| deployment.asynchronous_candidates(shard));
        let advice = " A replica may stay if it has replica-priority 0.";
        (candidates.map(|index| &deployment.nodes[index]).collect(), advice)
    };
    let describe = |node: &Node| {
        let (product, version) = node.reading()?.info.product();
        Some(format!("{} ({product} {version})", node.name()))
    };
    let found = Vec::from_iter(found.into_iter().filter_map(describe));
    if found.is_empty() {
        return Ok(());
    }
    Err(Error::Refused(format!(
        "These servers have no lossless mode: {}. Replace them with this version of \
         Holdfast.{advice}",
        found.join(", ")
    )))
}

/// Refuses to begin if Sentinels could promote a replica that the survey has not found.
fn check_sentinels(deployment: &Deployment) -> Result<()> {
    for node in &deployment.nodes {
        if let Some(error) = node.reading().and_then(|own| own.failure_of("SENTINEL REPLICAS")) {
            return Err(Error::Refused(format!("{}: {error}", node.name())));
        }
    }
    let is_monitored = |node: &Node| node.reading().is_some_and(|reading| reading.has_sentinels);
    if deployment.kind == Kind::Replication && deployment.nodes.iter().any(is_monitored) {
        let text = "Sentinels monitor these servers, and may know replicas that are down. Give the \
                    address of a Sentinel.";
        return Err(Error::Refused(text.into()));
    }
    Ok(())
}

/// Reads the servers at these addresses, other than the `known` ones.
pub(super) fn further_witnesses(
    conversion: &Conversion<'_>,
    known: &[&Node],
    addresses: &[Address],
) -> Result<Vec<Node>> {
    let mut witnesses: Vec<Node> = Vec::new();
    for address in addresses.iter().filter(|at| !known.iter().any(|node| node.is_at(at))) {
        let found = survey::survey(address, &conversion.access);
        let Some(node) = found.find(address).map(|index| &found.nodes[index]) else {
            return Err(Error::Refused(format!("{} cannot be read.", name(address))));
        };
        let is_same = |other: &Node| run_id(node).is_some() && run_id(other) == run_id(node);
        if known.iter().copied().chain(&witnesses).any(is_same) {
            continue;
        }
        if let Some(problem) = witness_problem(conversion, &found, node) {
            return Err(Error::Refused(format!(
                "{problem} For each further witness, start an empty Holdfast server with the same \
                 password, and name that in --witnesses."
            )));
        }
        witnesses.push(node.clone());
    }
    Ok(witnesses)
}

fn run_id(node: &Node) -> Option<&str> {
    node.reading()?.info.field("run_id")
}

/// A sentence on why a server cannot join as a witness. `found` is what that server leads to.
fn witness_problem(conversion: &Conversion<'_>, found: &Deployment, node: &Node) -> Option<String> {
    let Some(reading) = node.reading() else { return read_failure(node) };
    let is_clustered = conversion.deployment.kind == Kind::Cluster;
    let problem = match declared_name(node) {
        // An interrupted run has declared it.
        Some(name) if Some(name) == conversion.declared_name() => return None,
        Some(_) => "is in another deployment",
        None if node.role == Role::Sentinel => "is a Sentinel, which cannot be a witness",
        None if node.lossless().is_none() => "is not a Holdfast server",
        None if found.nodes.len() > 1 => "is in use with other servers",
        None if reading.info.databases().any(|database| database.keys > 0) => "has keys",
        None if is_clustered && found.kind != Kind::Cluster => "lacks 'cluster-enabled yes'",
        None if !is_clustered && found.kind == Kind::Cluster => "is a cluster node",
        None => return None,
    };
    Some(format!("{} {problem}.", node.name()))
}

/// Refuses a user for replication that the manager could not use. `given` replaces that user.
pub(super) fn check_permissions(
    conversion: &Conversion<'_>,
    servers: &[&Node],
    given: Option<&Credentials>,
) -> Result<()> {
    let given = given.and_then(|credentials| credentials.user.as_deref());
    for node in servers.iter().filter(|node| declared_name(node).is_none()) {
        let own = node.reading().and_then(|reading| reading.config.text("masteruser"));
        let Some(user) = given.or(own.map(str::as_bytes)).filter(|user| !user.is_empty()) else {
            continue;
        };
        let words: [&[u8]; 5] = [b"ACL", b"DRYRUN", user, b"DEPLOYMENT", b"REPORT"];
        // An error means that the operator may not ask. The manager then names the problem.
        let reply = conversion.access.servers.connect(node.endpoint())?.request(&words)?;
        if let Some(denial) = text(&reply).filter(|_| matches!(reply, Value::Bulk(_))) {
            return Err(Error::Refused(format!(
                "{}: {denial}. The servers of a deployment need more permissions for each other. \
                 Send every server: ACL SETUSER {} {PEER_RULES}",
                node.name(),
                String::from_utf8_lossy(user)
            )));
        }
    }
    Ok(())
}
