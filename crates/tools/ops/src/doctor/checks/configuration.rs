//! Directives that fail only later: after a failover, a disconnection or a restart.

use super::{Report, Severity};
use std::collections::BTreeMap;
use survey::directives::{PER_CLUSTER, PER_SHARD};
use survey::units::size;
use survey::{Kind, Reading, Shard};

/// The fields of SENTINEL MASTERS on which Sentinels should agree.
const PER_GROUP: [&str; 3] = ["down-after-milliseconds", "failover-timeout", "quorum"];
/// The shortest disconnection that a backlog should bridge, and the recommended one.
const MIN_BACKLOG_SECONDS: f64 = 10.0;
const GOOD_BACKLOG_SECONDS: f64 = 60.0;

pub(super) fn check(report: &mut Report<'_>) {
    let deployment = report.deployment;
    let directive = |node: usize, name: &str| deployment.nodes[node].reading()?.config.text(name);
    let persist = "Put one value in their configuration files, then use CONFIG SET or restart.";
    for shard in deployment.shards.iter().filter(|shard| !shard.replicas.is_empty()) {
        backlog(report, shard);
        small_replicas(report, shard);
        partial_standby(report, shard);
        for name in PER_SHARD {
            let values = shard.servers().map(|node| (node, directive(node, name)));
            differences(report, name, values, persist);
        }
    }
    if deployment.kind == Kind::Cluster {
        for name in PER_CLUSTER {
            let values = (0..deployment.nodes.len()).map(|node| (node, directive(node, name)));
            differences(report, name, values, persist);
        }
    }
    deployment.shards.iter().for_each(|shard| sentinel_differences(report, shard));
    let replicated = deployment.shards.iter().filter(|shard| !shard.replicas.is_empty());
    let lacks_masterauth = |node: &usize| {
        directive(*node, "requirepass") == Some("set") && directive(*node, "masterauth") == Some("")
    };
    let nodes: Vec<usize> = replicated.flat_map(Shard::servers).filter(lacks_masterauth).collect();
    // With the `deployment-*` directives, requirepass serves for the replication links too.
    if !nodes.is_empty() && !deployment.is_declared() {
        let message = format!(
            "masterauth is missing on {}. Without it, a server cannot replicate after a failover.",
            report.names(&nodes)
        );
        let remedy = "Set masterauth on every server, also on primaries.";
        report.add("masterauth", Severity::Warning, message, remedy);
    }
}

fn sentinel_differences(report: &mut Report<'_>, shard: &Shard) {
    let nodes = &report.deployment.nodes;
    for name in PER_GROUP {
        let value = |node: usize| nodes[node].reading()?.group(&shard.name)?.text(name);
        let values = shard.sentinels.iter().map(|node| (*node, value(*node)));
        let remedy = "Give them the same value with SENTINEL SET.";
        differences(report, &format!("{name} of '{}'", shard.name), values, remedy);
    }
}

fn differences<'v>(
    report: &mut Report<'_>,
    name: &str,
    values: impl Iterator<Item = (usize, Option<&'v str>)>,
    remedy: &str,
) {
    let mut nodes: BTreeMap<String, Vec<usize>> = BTreeMap::new();
    for (node, value) in values.filter_map(|(node, value)| Some((node, value?))) {
        nodes.entry(value.into()).or_default().push(node);
    }
    if nodes.len() > 1 {
        let part =
            |(value, nodes): (&String, &Vec<_>)| format!("'{value}' on {}", report.names(nodes));
        let parts: Vec<String> = nodes.iter().map(part).collect();
        let message = format!("{name} differs: {}.", parts.join("; "));
        report.add("configuration", Severity::Warning, message, remedy);
    }
}

/// A replica ignores its `maxmemory` until it is promoted. Its evictions then reach every copy.
fn small_replicas(report: &mut Report<'_>, shard: &Shard) {
    let deployment = report.deployment;
    let primary = deployment.nodes[shard.primary].reading();
    for node in shard.replicas.iter().map(|index| &deployment.nodes[*index]) {
        let Some(replica) = node.reading() else { continue };
        let Some(limit) = replica.memory_limit() else { continue };
        // A full cache is at its limit on every server.
        let is_like_primary =
            primary.and_then(Reading::memory_limit).is_some_and(|own| own <= limit);
        if is_like_primary || replica.is_barred(deployment.kind) {
            continue;
        }
        // A replica that is not in sync may not have the data yet.
        let measured =
            if replica.link() == Some("up") { replica } else { primary.unwrap_or(replica) };
        if let Some(needed) = measured.counted_memory().filter(|needed| *needed > limit) {
            let message = format!(
                "The maxmemory of {} ({}) is too small for the data of shard {} ({}). After a \
                 failover to it, the shard would evict keys or reject writes.",
                node.name(),
                size(limit),
                shard.name,
                size(needed),
            );
            let remedy = "Raise its maxmemory to that of the primary.";
            report.add("memory", Severity::Critical, message, remedy);
        }
    }
}

/// A server that was down during `holdfast mirror switch` keeps its old value.
fn partial_standby(report: &mut Report<'_>, shard: &Shard) {
    let nodes = &report.deployment.nodes;
    let is_standby = |node: usize| Some(nodes[node].reading()?.info.field("standby").is_some());
    let [standbys, others]: [Vec<usize>; 2] = [true, false]
        .map(|value| shard.servers().filter(|node| is_standby(*node) == Some(value)).collect());
    if !standbys.is_empty() && !others.is_empty() {
        let message = format!(
            "standby is set on {}, but not on {}. A failover would change whether shard {} \
             accepts writes.",
            report.names(&standbys),
            report.names(&others),
            shard.name,
        );
        let remedy = "Give all servers one value, with CONFIG SET and in their files.";
        report.add("configuration", Severity::Critical, message, remedy);
    }
}

fn backlog(report: &mut Report<'_>, shard: &Shard) {
    let primary = &report.deployment.nodes[shard.primary];
    let measured = primary.reading().and_then(|reading| {
        // The members of a deployment keep more than that size.
        let held = reading.info.number("repl_backlog_histlen").unwrap_or(0);
        Some((reading.info.number("repl_backlog_size")?.max(held), reading.load?.written?))
    });
    let Some((backlog, rate)) = measured else { return };
    if (backlog as f64) < rate * MIN_BACKLOG_SECONDS {
        let message = format!(
            "The backlog of {} ({}) holds {:.1} s of its writes ({} per second). A replica that is \
             disconnected for longer needs a full resync.",
            primary.name(),
            size(backlog),
            backlog as f64 / rate,
            size(rate as u64),
        );
        let megabytes = (rate * GOOD_BACKLOG_SECONDS / f64::from(1 << 20)).ceil();
        let remedy = format!(
            "To bridge a minute, run CONFIG SET repl-backlog-size {megabytes}mb on it and on its \
             replicas."
        );
        report.add("backlog", Severity::Warning, message, &remedy);
    }
}
