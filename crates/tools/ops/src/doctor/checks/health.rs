//! Faults that exist now: unreachable nodes, slots, replication links and disks.

use super::{Report, Severity, outage};
use planner::Slots;
use std::collections::{BTreeMap, HashSet};
use survey::topology::short;
use survey::{Kind, Node, Reading, Role};

/// A state that the reading of one node reveals.
struct Symptom {
    check: &'static str,
    severity: Severity,
    is_present: fn(&Reading) -> bool,
    /// Follows the addresses of the nodes.
    message: &'static str,
    remedy: &'static str,
}

const RESYNC: &str = "Find the failed command in the replica's log and remove its cause, such as a \
    differing version or directive. Then replace the replica's data with a full resync. Do not \
    fail over to it.";
const DISK: &str = "Free disk space or repair the permissions of 'dir'. The log names the error.";
const CERTIFICATE_WARNING_SECONDS: i64 = 14 * 24 * 3600;

/// Whether the node reports a field of INFO, and its value is not the healthy one.
fn is_other_than(reading: &Reading, field: &str, healthy: &str) -> bool {
    reading.info.field(field).is_some_and(|value| value != healthy)
}

const SYMPTOMS: &[Symptom] = &[
    Symptom {
        check: "diverged-replica",
        severity: Severity::Critical,
        is_present: |reading| reading.info.field("master_diverged") == Some("1"),
        message: "could not apply a command from the primary, so its data differs",
        remedy: RESYNC,
    },
    Symptom {
        check: "diverged-replica",
        severity: Severity::Critical,
        is_present: |reading| reading.info.field("master_refused").is_some(),
        message: "has data that the primary lost, and refuses to resync",
        remedy: "Decide which data to keep, and follow master_refused_hint in its INFO.",
    },
    Symptom {
        check: "diverged-replica",
        severity: Severity::Critical,
        is_present: |reading| reading.info.field("refusing_replicas").is_some(),
        message: "has lost data that a replica still has, and that replica refuses to resync",
        remedy: "Decide which data to keep, and follow refusing_replicas_hint in its INFO.",
    },
    Symptom {
        check: "diverged-replica",
        severity: Severity::Warning,
        is_present: |reading| is_other_than(reading, "unexpected_error_replies", "0"),
        message: "has had errors in replication or while loading its AOF, so its data may differ",
        remedy: RESYNC,
    },
    Symptom {
        check: "cluster-down",
        severity: Severity::Critical,
        is_present: |reading| is_other_than(reading, "cluster_state", "ok"),
        message: "reports cluster_state:fail and rejects commands",
        remedy: "Restore the network, or follow the remedies for unreachable primaries and slots.",
    },
    Symptom {
        check: "persistence",
        severity: Severity::Critical,
        is_present: |reading| reading.info.field("unsaved_state_files").is_some(),
        message: "cannot save its cluster or lossless state, so it takes no part in failovers",
        remedy: DISK,
    },
    Symptom {
        check: "unowned-keys",
        severity: Severity::Warning,
        is_present: |reading| is_other_than(reading, "cluster_unowned_keys", "0"),
        message: "has keys in slots that it does not own, and does not serve them",
        remedy: "List the slots with holdfast cluster check --search-multiple-owners. Move the \
                 keys to their owners with holdfast cluster fix and the same option, or delete \
                 outdated ones with CLUSTER FLUSHSLOT.",
    },
    Symptom {
        check: "persistence",
        severity: Severity::Critical,
        is_present: |reading| is_other_than(reading, "aof_last_write_status", "ok"),
        message: "cannot write its AOF and rejects writes",
        remedy: DISK,
    },
    Symptom {
        check: "persistence",
        severity: Severity::Critical,
        is_present: |reading| is_other_than(reading, "rdb_last_bgsave_status", "ok"),
        message: "could not save its last snapshot, and may reject writes",
        remedy: DISK,
    },
];

/// Reported after the replication links.
const LIMITS: &[Symptom] = &[
    Symptom {
        check: "certificate",
        severity: Severity::Warning,
        is_present: certificate_expires,
        message: "has a TLS certificate that has expired, or expires within 14 days",
        remedy: "Replace the certificate files and reload them with CONFIG SET tls-cert-file.",
    },
    Symptom {
        check: "loading",
        severity: Severity::Critical,
        is_present: |reading| !reading.info.is_replica() && reading.is_loading(),
        message: "is loading its data, and rejects commands",
        remedy: "Wait, because a restart begins again. INFO persistence shows the progress. If \
                 there is none, look for a damaged file in its log.",
    },
    Symptom {
        check: "memory",
        severity: Severity::Critical,
        is_present: |reading| !reading.info.is_replica() && is_nearly_full(reading) == Some(true),
        message: "has used over 95% of maxmemory, at which noeviction rejects writes",
        remedy: "Raise maxmemory, delete keys, or choose another maxmemory-policy.",
    },
    Symptom {
        check: "min-replicas",
        severity: Severity::Critical,
        is_present: lacks_replicas,
        message: "has fewer good replicas than min-replicas-to-write, and rejects writes",
        remedy: "Restore its replicas. To end the outage now, send it CONFIG SET \
                 min-replicas-to-write 0. Its writes then have no second copy.",
    },
];

pub(super) fn check(report: &mut Report<'_>) {
    unreachable(report);
    for symptom in SYMPTOMS {
        symptom.report(report);
    }
    links(report);
    for symptom in LIMITS {
        symptom.report(report);
    }
    if report.deployment.kind == Kind::Cluster {
        slots(report);
        unknown_replicas(report);
    }
    sentinel_views(report);
    not_checked(report);
}

/// A primary neither votes for a node that it does not know, nor redirects clients to it.
fn unknown_replicas(report: &mut Report<'_>) {
    let deployment = report.deployment;
    let reading = |node: usize| deployment.nodes[node].reading();
    let view = |node: usize| {
        let lines = reading(node)?.cluster_nodes.lines();
        let ids = HashSet::<&str>::from_iter(lines.filter_map(|line| line.split(' ').next()));
        (!ids.is_empty()).then_some((node, ids))
    };
    let views = Vec::from_iter(deployment.serving().filter_map(|shard| view(shard.primary)));
    let replicas = deployment.serving().flat_map(|shard| &shard.replicas);
    for &replica in replicas.filter(|replica| reading(**replica).is_some()) {
        let id = deployment.nodes[replica].id.as_deref().unwrap_or_default();
        let unaware =
            Vec::from_iter(views.iter().filter(|view| !view.1.contains(id)).map(|view| view.0));
        if !unaware.is_empty() {
            let (replica, unaware) = (report.name(replica), report.names(&unaware));
            let message =
                format!("Replica {replica} is unknown to {unaware}, so a failover may fail.");
            let remedy = "After CLUSTER FORGET, a node ignores gossip about it for 60 s. To add it \
                          at once, send it CLUSTER MEET with the address of each node.";
            report.add("unknown-replica", Severity::Warning, message, remedy);
        }
    }
}

fn links(report: &mut Report<'_>) {
    let deployment = report.deployment;
    // A superseded server has closed its link on purpose, and has a check of its own.
    let is_active = |reading: &&Reading| !reading.is_superseded();
    let is_linked = |node: &Node| {
        node.reading().filter(is_active).and_then(Reading::link).is_none_or(|link| link == "up")
    };
    let unlinked = (0..deployment.nodes.len()).filter(|node| !is_linked(&deployment.nodes[*node]));
    let (syncing, down): (Vec<usize>, Vec<usize>) =
        unlinked.partition(|node| deployment.is_syncing(&deployment.nodes[*node]));
    let remedy =
        "Check the primary, the network and masterauth. The replica's log names the error.";
    add_for(
        report,
        &down,
        "link-down",
        Severity::Warning,
        "is not connected to its primary",
        remedy,
    );
    let remedy = "Wait. The transfer starts after repl-diskless-sync-delay.";
    add_for(report, &syncing, "syncing", Severity::Warning, "is in a full resync", remedy);
}

/// Sentinels that cannot use the servers cannot fail over either.
fn sentinel_views(report: &mut Report<'_>) {
    let nodes = &report.deployment.nodes;
    // A lossless primary that cannot serve is rightly considered down.
    let is_up = |node: &Node| {
        !node.is_down() && node.lossless().is_none_or(|status| !status.is_on() || status.is_serving)
    };
    for shard in report.deployment.serving().filter(|shard| is_up(&nodes[shard.primary])) {
        let sees_it_down = |sentinel: &usize| {
            let flags = nodes[*sentinel]
                .reading()
                .and_then(|reading| reading.group(&shard.name)?.text("flags"));
            flags.is_some_and(|flags| flags.contains("s_down"))
        };
        let found: Vec<usize> = shard.sentinels.iter().copied().filter(sees_it_down).collect();
        if !found.is_empty() {
            let (primary, sentinels) = (report.name(shard.primary), report.names(&found));
            let message = format!("Primary {primary} is running, but down for {sentinels}.");
            let remedy = "Check the network, auth-user and auth-pass of these Sentinels.";
            let severity = Severity::critical_if(found.len() * 2 >= shard.sentinels.len());
            report.add("sentinel-view", severity, message, remedy);
        }
    }
}

impl Symptom {
    /// Adds one risk for all nodes that have the symptom.
    fn report(&self, report: &mut Report<'_>) {
        let nodes = &report.deployment.nodes;
        let has_it = |index: &usize| nodes[*index].reading().is_some_and(self.is_present);
        let found: Vec<usize> = (0..nodes.len()).filter(has_it).collect();
        add_for(report, &found, self.check, self.severity, self.message, self.remedy);
    }
}

fn add_for(
    report: &mut Report<'_>,
    nodes: &[usize],
    check: &'static str,
    severity: Severity,
    message: &str,
    remedy: &str,
) {
    if !nodes.is_empty() {
        let each = if nodes.len() > 1 { "Each of " } else { "" };
        report.add(check, severity, format!("{each}{} {message}.", report.names(nodes)), remedy);
    }
}

fn lacks_replicas(reading: &Reading) -> bool {
    let good = reading.info.number("min_slaves_good_slaves");
    let needed = reading.config.number("min-replicas-to-write");
    !reading.info.is_replica() && good.zip(needed).is_some_and(|(good, needed)| good < needed)
}

fn is_nearly_full(reading: &Reading) -> Option<bool> {
    let limit = reading.memory_limit()?;
    let used = reading.counted_memory()?;
    Some(reading.info.field("maxmemory_policy")? == "noeviction" && used > limit - limit / 20)
}

fn certificate_expires(reading: &Reading) -> bool {
    ["server", "client", "ca"].iter().any(|kind| {
        let field = |name| reading.info.field(&format!("tls_{kind}_cert_{name}"));
        let seconds = field("expires_in_seconds").and_then(|text| text.parse::<i64>().ok());
        field("serial") != Some("none")
            && seconds.is_some_and(|left| left < CERTIFICATE_WARNING_SECONDS)
    })
}

fn unreachable(report: &mut Report<'_>) {
    let deployment = report.deployment;
    let is_serving = deployment.serving().all(|shard| deployment.is_served(shard));
    for (index, node) in deployment.nodes.iter().enumerate() {
        let Some(error) = &node.error else { continue };
        let shard = deployment.serving().find(|shard| shard.primary == index);
        let serves = shard.is_some();
        let role = match node.role {
            Role::Primary if serves => "Primary",
            Role::Replica => "Replica",
            Role::Sentinel => "Sentinel",
            Role::Primary => "Node",
        };
        let remedy = match deployment.kind {
            _ if node.is_rejecting && error.starts_with("BUSY") => {
                "Wait for the script, or end it with SCRIPT KILL or FUNCTION KILL."
            }
            _ if node.is_rejecting && error.contains("max number of clients") => {
                "Stop some of its clients, and then raise maxclients."
            }
            _ if node.is_rejecting => "It is running. Check credentials, permissions and renames.",
            // An empty server would take the place of a copy that the shard still needs.
            _ if deployment.is_declared() && !is_serving => {
                "Check its host and the network, and look for a damaged file in its log. Then \
                 restart it with its directory."
            }
            _ if deployment.is_declared() => {
                "Check its host and the network, and look for a damaged file in its log. Then \
                 restart it, or start an empty server in its place."
            }
            _ if node.address.1 == 0 => "If it was replaced, run holdfast cluster del-node.",
            _ if serves => "Restart it, or repair the network.",
            Kind::Cluster => "Restart it. If it is gone for good, run holdfast cluster del-node.",
            // Sentinels learn of the replicas from the primary.
            Kind::Sentinel if deployment.serving().any(|shard| !deployment.is_served(shard)) => {
                "Restart it, or repair the network."
            }
            Kind::Sentinel => {
                "Restart it. If it is gone for good, run SENTINEL RESET on each Sentinel."
            }
            Kind::Replication => "Restart it, or repair the network.",
        };
        let message = format!("{role} {} cannot be read: {error}", node.name());
        let command = shard.filter(|_| node.is_down()).map(|shard| outage::remedy(report, shard));
        let remedy = [Some(remedy.into()), command].into_iter().flatten().collect::<Vec<_>>();
        report.add("unreachable", Severity::critical_if(serves), message, &remedy.join(" "));
    }
}

fn slots(report: &mut Report<'_>) {
    let deployment = report.deployment;
    let covered = Slots::union_of(deployment.shards.iter().map(|shard| &shard.slots));
    // The manager assigns the slots of a new cluster, and has its own check.
    if covered.len() < wire::slot::SLOTS && !(covered.is_empty() && deployment.is_declared()) {
        let message =
            format!("No primary serves slots {}.", short(&Slots::all().without(&covered)));
        let command = report.commands.tool_at_any_node("cluster fix");
        let remedy = format!("New nodes need holdfast cluster create. Otherwise run: {command}");
        report.add("uncovered-slots", Severity::Critical, message, &remedy);
    }
    let open: Slots = deployment.open_slots.iter().map(|open| open.slot).collect();
    if !open.is_empty() {
        let message = format!("Slots are open for migration: {}.", short(&open));
        let command = report.commands.tool_at_any_node("cluster fix");
        let remedy = format!("Unless a migration is running, run: {command}");
        report.add("open-slots", Severity::Warning, message, &remedy);
    }
}

/// A check that could not run must not look like one that passed.
fn not_checked(report: &mut Report<'_>) {
    let deployment = report.deployment;
    let mut failed: BTreeMap<&str, (&str, Vec<usize>)> = BTreeMap::new();
    for (index, node) in deployment.nodes.iter().enumerate() {
        for (command, error) in node.reading().iter().flat_map(|reading| &reading.failed) {
            failed.entry(command).or_insert((error, Vec::new())).1.push(index);
        }
    }
    for (command, (error, nodes)) in failed {
        let message = format!("{command} failed on {}: {error}", report.names(&nodes));
        let remedy = "The checks that need this command did not run. It is renamed or forbidden.";
        report.add("not-checked", Severity::Warning, message, remedy);
    }
    if deployment.kind == Kind::Replication && !deployment.is_declared() {
        let monitored = Symptom {
            check: "not-checked",
            severity: Severity::Warning,
            is_present: |reading| reading.has_sentinels,
            message: "is monitored by Sentinels, which were not checked",
            remedy: "Give the address of a Sentinel instead.",
        };
        monitored.report(report);
    }
}
