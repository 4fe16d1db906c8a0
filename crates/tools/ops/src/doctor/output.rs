//! Formats a report as text or JSON.

mod clients;
mod keys;
mod lossless;
mod overview;

pub use clients::{ClientJson, clients_json};
pub(crate) use keys::keys_json;
pub use lossless::{LosslessJson, lossless_json, lossless_table, shards_json};
pub use overview::Overview;

use crate::doctor::checks::{Risk, Severity};
use crate::doctor::history::Failover;
use crate::doctor::keys::Rankings;
use client::table::{self, align, plural};
use keys::RankingsJson;
pub use lossless::ShardJson;
use serde::Serialize;
use survey::units::{date, name, size};
use survey::{Deployment, Node, Reading, Role};

/// How many failovers the text shows.
const SHOWN_FAILOVERS: usize = 10;

#[derive(Serialize)]
struct ReportJson<'r> {
    kind: &'static str,
    overview: Overview,
    nodes: Vec<NodeJson>,
    shards: Vec<ShardJson>,
    clients: Vec<ClientJson>,
    risks: Vec<RiskJson>,
    failovers: Vec<FailoverJson>,
    #[serde(skip_serializing_if = "Option::is_none")]
    keys: Option<RankingsJson<'r>>,
}

/// A node, for `doctor --json` and the dashboard.
#[derive(Serialize)]
pub struct NodeJson {
    address: String,
    host: String,
    id: Option<String>,
    role: &'static str,
    primary: Option<String>,
    server: Option<String>,
    error: Option<String>,
    link: Option<&'static str>,
    lag_bytes: Option<u64>,
    in_sync: Option<bool>,
    keys: Option<u64>,
    used_memory: Option<u64>,
    maxmemory: Option<u64>,
    clients: Option<u64>,
    ops_per_sec: Option<u64>,
    ping_us: Option<u64>,
    uptime_s: Option<u64>,
}

/// A risk, for `doctor --json` and the dashboard.
#[derive(Serialize)]
pub struct RiskJson {
    check: &'static str,
    severity: &'static str,
    message: String,
    remedy: String,
}

/// A failover, for `doctor --json` and the dashboard.
#[derive(Serialize)]
pub struct FailoverJson {
    time: u64,
    shard: Option<String>,
    old_primary: Option<String>,
    new_primary: Option<String>,
    cause: Option<String>,
    explanation: String,
    epoch: Option<u64>,
    votes: Option<u64>,
    quorum: Option<u64>,
    downtime_ms: Option<u64>,
    lossless: bool,
    discarded_bytes: Option<u64>,
    discarded_is_minimum: Option<bool>,
}

pub(crate) fn json(
    deployment: &Deployment,
    risks: &[Risk],
    failovers: &[Failover],
    keys: Option<&Rankings>,
) -> String {
    client::json::pretty(&ReportJson {
        kind: deployment.kind.name(),
        overview: Overview::of(deployment),
        nodes: deployment.nodes.iter().map(|node| node_json(deployment, node)).collect(),
        shards: shards_json(deployment),
        clients: clients_json(deployment),
        risks: risks.iter().map(risk_json).collect(),
        failovers: failovers.iter().map(failover_json).collect(),
        keys: keys.map(keys_json),
    })
}

/// A node of `doctor --json`.
pub fn node_json(deployment: &Deployment, node: &Node) -> NodeJson {
    let reading = node.reading();
    let server = reading.filter(|_| node.role != Role::Sentinel);
    let number = |field| reading.and_then(|reading| reading.info.number(field));
    let keys = server
        .map(|reading| reading.info.databases().map(|db| db.keys).fold(0, u64::saturating_add));
    NodeJson {
        address: node.name(),
        host: node.host.clone(),
        id: node.id.clone(),
        role: node.role.name(),
        primary: node.primary.map(|primary| deployment.nodes[primary].name()),
        server: product(node),
        error: node.error.clone(),
        link: reading.and_then(Reading::link),
        lag_bytes: deployment.lag(node),
        in_sync: in_sync(deployment, node),
        keys,
        used_memory: number("used_memory"),
        maxmemory: number("maxmemory"),
        clients: number("connected_clients"),
        ops_per_sec: server.and_then(|reading| Some(reading.load?.commands.round() as u64)),
        ping_us: reading.map(|reading| reading.ping.as_micros() as u64),
        uptime_s: number("uptime_in_seconds"),
    }
}

/// Whether a server is in its shard's in-sync set; `None` if it never can be.
fn in_sync(deployment: &Deployment, node: &Node) -> Option<bool> {
    let index = deployment.find(&node.address)?;
    let shard = deployment.shard_of(index)?;
    let status = deployment.lossless(shard)?;
    let is_eligible =
        index == shard.primary || deployment.lossless_replicas(shard).contains(&index);
    is_eligible.then(|| deployment.is_in_sync(node, &status))
}

/// A risk of `doctor --json`.
pub fn risk_json(risk: &Risk) -> RiskJson {
    let Risk { check, severity, message, remedy } = risk.clone();
    RiskJson { check, severity: severity.name(), message, remedy }
}

/// A failover of `doctor --json`.
pub fn failover_json(failover: &Failover) -> FailoverJson {
    FailoverJson {
        time: failover.time,
        shard: failover.shard.clone(),
        old_primary: failover.old_primary.as_ref().map(name),
        new_primary: failover.new_primary.as_ref().map(name),
        cause: failover.cause.clone(),
        explanation: failover.explanation(),
        epoch: failover.epoch,
        votes: failover.votes,
        quorum: failover.quorum,
        downtime_ms: failover.downtime_ms,
        lossless: failover.is_lossless,
        discarded_bytes: failover.discarded.map(|loss| loss.bytes),
        discarded_is_minimum: failover.discarded.map(|loss| loss.is_minimum),
    }
}

fn product(node: &Node) -> Option<String> {
    let (product, version) = node.latest.as_ref()?.info.product();
    Some(format!("{product} {version}"))
}

pub(crate) fn text(
    deployment: &Deployment,
    risks: &[Risk],
    failovers: &[Failover],
    keys: Option<&Rankings>,
) -> String {
    let is_lossless = deployment.serving().any(|shard| deployment.lossless(shard).is_some());
    let mut sections = vec![
        ("Overview", Overview::of(deployment).lines(deployment)),
        ("Nodes", node_table(deployment)),
        ("Lossless mode", if is_lossless { lossless_table(deployment) } else { Vec::new() }),
        ("Busiest clients", clients::client_table(deployment)),
        ("Recent failovers", failover_lines(deployment, failovers)),
    ];
    sections.extend(keys.into_iter().flat_map(keys::key_sections));
    sections.push(("Risks", risk_lines(risks)));
    let out = table::sections(&sections);
    let count = |severity| risks.iter().filter(|risk| risk.severity == severity).count() as u64;
    out + &match (count(Severity::Critical), count(Severity::Warning)) {
        (0, 0) => String::from("No risks found.\n"),
        (critical, warnings) => {
            format!("{}, {}.\n", plural(critical, "critical risk"), plural(warnings, "warning"))
        }
    }
}

fn node_table(deployment: &Deployment) -> Vec<String> {
    let mut order: Vec<usize> = (0..deployment.nodes.len()).collect();
    let by_shard: Vec<usize> = deployment.shards.iter().flat_map(|shard| shard.servers()).collect();
    order.sort_by_key(|node| by_shard.iter().position(|other| other == node).unwrap_or(usize::MAX));
    let row = |index: usize| {
        let node = &deployment.nodes[index];
        let state = match (node.reading().map(|reading| reading.link()), deployment.lag(node)) {
            (None, _) if node.is_rejecting => String::from("replies with an error"),
            (None, _) => String::from("unreachable"),
            _ if node.reading().is_some_and(Reading::is_loading) => String::from("loading"),
            _ if node.reading().is_some_and(Reading::is_superseded) => String::from("superseded"),
            (Some(Some("up")), Some(lag @ 1..)) => format!("{} behind", size(lag)),
            (Some(Some("up") | None), _) => String::from("ok"),
            (Some(Some(link)), _) => format!("link {link}"),
        };
        let source = node.primary.map(|source| &deployment.nodes[source]);
        let chained = source.filter(|source| source.role == Role::Replica);
        let state = state
            + &chained.map(|primary| format!(", through {}", primary.name())).unwrap_or_default();
        let shard = deployment.shard_of(index).map_or("-", |shard| &shard.name);
        let product = product(node).unwrap_or_else(|| "-".into());
        let is_spare = node.reading().is_some_and(|reading| reading.is_spare());
        let (role, shard) = if is_spare { ("spare", "-") } else { (node.role.name(), shard) };
        [node.name(), role.into(), shard.into(), product, state]
    };
    let header = ["address", "role", "shard", "server", "state"].map(String::from);
    align(&std::iter::once(header).chain(order.into_iter().map(row)).collect::<Vec<_>>())
}

fn failover_lines(deployment: &Deployment, failovers: &[Failover]) -> Vec<String> {
    let mut lines = Vec::new();
    for failover in failovers.iter().take(SHOWN_FAILOVERS) {
        let old = failover.old_primary.as_ref().map_or_else(|| "a primary".into(), name);
        let outcome = match &failover.new_primary {
            Some(new) => format!("{} replaced {old}", name(new)),
            None => format!("{old} was not replaced"),
        };
        let shard = failover.shard.as_ref().map(|name| format!(" ({name})")).unwrap_or_default();
        lines.push(format!("{}  {outcome}{shard}", date(failover.time)));
        let details = [failover.explanation(), failover.consequences()];
        lines.extend(
            details.iter().filter(|detail| !detail.is_empty()).map(|detail| format!("  {detail}")),
        );
    }
    if failovers.len() > SHOWN_FAILOVERS {
        lines.push(format!("--json shows {} more.", failovers.len() - SHOWN_FAILOVERS));
    }
    let silent =
        deployment.nodes.iter().filter_map(Node::reading).filter(|reading| !reading.has_history());
    match silent.count() as u64 {
        0 if lines.is_empty() => lines.push(String::from("None recorded.")),
        0 => {}
        count => {
            lines.push(format!("No event history is available from {}.", plural(count, "node")))
        }
    }
    lines
}

/// Risks as text. Adjacent ones share the line for their remedy.
pub fn risk_lines(risks: &[Risk]) -> Vec<String> {
    let mut lines = Vec::new();
    for group in risks.chunk_by(|a, b| a.remedy == b.remedy) {
        lines.extend(
            group.iter().map(|risk| format!("{:<8}  {}", risk.severity.name(), risk.message)),
        );
        lines.push(format!("{:<8}  Remedy: {}", "", group[0].remedy));
    }
    lines
}
