//! Directives that fail only later: after a failover, a disconnection or a restart.

use super::checklist::capacity;
use super::{Report, Severity};
use crate::shell::quote;
use std::collections::BTreeMap;
use survey::directives::{PER_CLUSTER, PER_SHARD};
use survey::units::size;
use survey::{Kind, Reading, Shard};

/// The fields of SENTINEL MASTERS on which Sentinels should agree.
const PER_GROUP: [&str; 3] = ["down-after-milliseconds", "failover-timeout", "quorum"];
/// The compared directives that CONFIG SET cannot change.
const READ_AT_STARTUP: [&str; 2] = ["databases", "cluster-databases"];
/// The shortest disconnection that a backlog should bridge, and the recommended one.
const MIN_BACKLOG_SECONDS: f64 = 10.0;
const GOOD_BACKLOG_SECONDS: f64 = 60.0;

pub(super) fn check(report: &mut Report<'_>) {
    let deployment = report.deployment;
    let directive = |node: usize, name: &str| deployment.nodes[node].reading()?.config.text(name);
    // In a deployment, the default follows each host's memory. `small_replicas` finds a real risk.
    let is_compared = |name: &&str| *name != "maxmemory" || !deployment.is_declared();
    for shard in deployment.shards.iter().filter(|shard| !shard.replicas.is_empty()) {
        backlog(report, shard);
        small_replicas(report, shard);
        partial_standby(report, shard);
        for name in PER_SHARD.into_iter().filter(is_compared) {
            let values = shard.servers().map(|node| (node, directive(node, name)));
            directive_differences(report, name, values);
        }
    }
    if deployment.kind == Kind::Cluster {
        for name in PER_CLUSTER {
            let values = (0..deployment.nodes.len()).map(|node| (node, directive(node, name)));
            directive_differences(report, name, values);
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
        let command = report.commands.configure(&nodes, r#"masterauth "${PASSWORD:?}""#);
        let remedy = format!("With the servers' password in PASSWORD, run: {command}");
        report.add("masterauth", Severity::Warning, message, &remedy);
    }
}

fn sentinel_differences(report: &mut Report<'_>, shard: &Shard) {
    let nodes = &report.deployment.nodes;
    for name in PER_GROUP {
        let value = |node: usize| nodes[node].reading()?.group(&shard.name)?.text(name);
        let values = shard.sentinels.iter().map(|node| (*node, value(*node)));
        let Some(found) = Difference::among(report, values, |_| false) else { continue };
        let request = format!("SENTINEL SET {} {name} {}", quote(&shard.name), quote(found.value));
        let remedy = found.remedy(&report.commands.send(&found.others, &[&request]));
        let message = format!("{name} of '{}' differs: {}.", shard.name, found.values);
        report.add("configuration", Severity::Warning, message, &remedy);
    }
}

fn directive_differences<'v>(
    report: &mut Report<'_>,
    name: &str,
    values: impl Iterator<Item = (usize, Option<&'v str>)>,
) {
    // A remedy must not make a server less durable.
    let is_safer = |value: &str| match name {
        "appendonly" | "appendfsync" => matches!(value, "yes" | "always"),
        "min-replicas-to-write" | "min-replicas-max-lag" => value != "0",
        _ => false,
    };
    let Some(found) = Difference::among(report, values, is_safer) else { return };
    let remedy = if READ_AT_STARTUP.contains(&name) {
        String::from("Put one value in their configuration files, and restart them.")
    } else {
        let directive = format!("{name} {}", quote(found.value));
        found.remedy(&report.commands.configure(&found.others, &directive))
    };
    let message = format!("{name} differs: {}.", found.values);
    report.add("configuration", Severity::Warning, message, &remedy);
}

/// The values of a directive on nodes that disagree.
struct Difference<'v> {
    /// Each value with its nodes, as text.
    values: String,
    /// The value that the remedy proposes.
    value: &'v str,
    /// The nodes that have another value.
    others: Vec<usize>,
}

impl<'v> Difference<'v> {
    /// Proposes a preferred value if a node has one, and else the value of the first node.
    fn among(
        report: &Report<'_>,
        values: impl Iterator<Item = (usize, Option<&'v str>)>,
        is_preferred: impl Fn(&str) -> bool,
    ) -> Option<Self> {
        let known = Vec::from_iter(values.filter_map(|(node, value)| Some((node, value?))));
        let &(_, value) = known.iter().min_by_key(|(_, value)| !is_preferred(value))?;
        let mut nodes: BTreeMap<&str, Vec<usize>> = BTreeMap::new();
        for &(node, value) in &known {
            nodes.entry(value).or_default().push(node);
        }
        let parts =
            nodes.iter().map(|(value, nodes)| format!("'{value}' on {}", report.names(nodes)));
        let values = Vec::from_iter(parts).join("; ");
        nodes.remove(value);
        let others = Vec::from_iter(nodes.into_values().flatten());
        (!others.is_empty()).then_some(Difference { values, value, others })
    }

    fn remedy(&self, command: &str) -> String {
        format!("To use '{}' everywhere, run: {command}", self.value)
    }
}

/// A replica ignores its `maxmemory` until it is promoted. Its evictions then reach every copy.
fn small_replicas(report: &mut Report<'_>, shard: &Shard) {
    let deployment = report.deployment;
    let primary = deployment.nodes[shard.primary].reading();
    for &index in &shard.replicas {
        let node = &deployment.nodes[index];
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
            let remedy = match primary.and_then(|primary| primary.info.number("maxmemory")) {
                Some(wanted) if wanted.max(needed) <= capacity(replica) => {
                    let directive = format!("maxmemory {wanted}");
                    let command = report.commands.configure(&[index], &directive);
                    format!("To give it the maxmemory of the primary, run: {command}")
                }
                _ => String::from("Give it as much memory as the primary, and the same maxmemory."),
            };
            report.add("memory", Severity::Critical, message, &remedy);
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
        let (value, servers) =
            if standbys.contains(&shard.primary) { ("yes", &others) } else { ("no", &standbys) };
        let remedy = if is_standby(shard.primary).is_some() {
            let command = report.commands.configure(servers, &format!("standby {value}"));
            format!("To use the value of the primary everywhere, run: {command}")
        } else {
            String::from("Give all servers one value, with CONFIG SET and in their files.")
        };
        report.add("configuration", Severity::Critical, message, &remedy);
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
        let directive = format!("repl-backlog-size {megabytes}mb");
        let servers = Vec::from_iter(shard.servers());
        let command = report.commands.configure_deployment(&servers, &directive);
        let remedy = format!("To bridge a minute, run: {command}");
        report.add("backlog", Severity::Warning, message, &remedy);
    }
}
