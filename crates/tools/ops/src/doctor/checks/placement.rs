//! Whether each shard survives the loss of its primary or of any one host.

use super::{Report, Severity};
use std::collections::{BTreeMap, BTreeSet};
use survey::{Kind, Reading, Role, Shard};

pub(super) fn check(report: &mut Report<'_>) {
    let deployment = report.deployment;
    let located = deployment.nodes.iter().filter(|node| node.address.1 != 0);
    let hosts: BTreeSet<&str> = located.map(|node| node.host.as_str()).collect();
    let is_one_host = hosts.len() == 1;
    let count = deployment.nodes.len();
    if let Some(host) = hosts.first().filter(|_| is_one_host && count > 1) {
        let message = format!("All {count} nodes are on {host}, so its loss stops them all.");
        let remedy = "For production, spread primaries, replicas and Sentinels over three hosts.";
        report.add("same-host", Severity::Warning, message, remedy);
    }
    for shard in deployment.serving() {
        replicas(report, shard, is_one_host);
    }
    match deployment.kind {
        Kind::Cluster => {
            let voters: Vec<usize> = deployment.serving().map(|shard| shard.primary).collect();
            let remedy = format!(
                "Each host must have fewer than half of the primaries. Add a host, or run: {}",
                report.commands.tool_at_any_node("cluster rebalance --primaries")
            );
            let electorate = Electorate {
                needed: voters.len() / 2 + 1,
                voters: &voters,
                noun: String::from("primaries"),
                remedy: &remedy,
            };
            // Witnesses replace any number of primaries, and have their own check.
            let is_witnessed = |shard| {
                deployment.lossless(shard).is_some_and(|status| status.has_witness_failover)
            };
            let is_running =
                |shard: &&Shard| shard.servers().any(|node| !deployment.nodes[node].is_down());
            let has_witnesses = deployment.serving().filter(is_running).all(is_witnessed);
            electorate.check(report, is_one_host || has_witnesses);
        }
        Kind::Sentinel => {
            for shard in &deployment.shards {
                let electorate = Electorate {
                    needed: shard.quorum.max(shard.sentinels.len() / 2 + 1),
                    voters: &shard.sentinels,
                    noun: format!("Sentinels of '{}'", shard.name),
                    remedy: "Run one Sentinel on each of at least three hosts, with a quorum that \
                             the rest can reach when one is lost.",
                };
                electorate.check(report, is_one_host);
            }
        }
        Kind::Replication => {}
    }
}

fn replicas(report: &mut Report<'_>, shard: &Shard, is_one_host: bool) {
    let (nodes, kind) = (&report.deployment.nodes, report.deployment.kind);
    let (primary, is_declared) = (&nodes[shard.primary], report.deployment.is_declared());
    let fails_over = kind != Kind::Replication || is_declared;
    if primary.role == Role::Replica {
        let message =
            format!("Shard {} has no primary: {} is a replica too.", shard.name, primary.name());
        let remedy = super::outage::remedy(report, shard);
        let remedy = format!("Wait if a failover is in progress. {remedy}");
        return report.add("no-primary", Severity::Critical, message, &remedy);
    }
    let lossless = report.deployment.lossless(shard);
    let is_usable = |index: &usize| {
        let replica = &nodes[*index];
        // While the primary is down, so is every link.
        let is_linked = |reading: &Reading| reading.link() == Some("up") || primary.is_down();
        replica.role == Role::Replica
            && lossless.as_ref().is_none_or(|status| report.deployment.is_in_sync(replica, status))
            && (replica.is_rejecting || replica.reading().is_some_and(is_linked))
    };
    let usable: Vec<usize> = shard.replicas.iter().copied().filter(is_usable).collect();
    let local: Vec<usize> =
        usable.iter().copied().filter(|index| nodes[*index].host == primary.host).collect();
    let is_syncing =
        shard.replicas.iter().any(|replica| report.deployment.is_syncing(&nodes[*replica]));
    let is_empty =
        primary.reading().is_some_and(|reading| reading.info.databases().all(|db| db.keys == 0));
    let is_barred =
        |replica: &usize| nodes[*replica].reading().is_some_and(|reading| reading.is_barred(kind));
    if usable.is_empty() && is_syncing && is_empty {
        // A new shard has nothing to lose, and the resync is reported by itself.
    } else if usable.is_empty() {
        let state = if shard.replicas.is_empty() { "" } else { " that is in sync" };
        let message = format!("Primary {} has no replica{state}.", primary.name());
        let remedy = match kind {
            _ if is_syncing => "Wait for the full resync of its replica.",
            _ if !shard.replicas.is_empty() => "Restore its replica, or add another.",
            _ if is_declared => "Start the servers in deployment-peers.",
            Kind::Cluster => "Add one on another host: holdfast cluster add-node --cluster-slave.",
            _ => "Start a server on another host with the directive replicaof.",
        };
        report.add("no-replica", Severity::critical_if(fails_over), message, remedy);
    } else if fails_over && usable.iter().all(is_barred) {
        let message = format!("No replica of {} may be promoted.", primary.name());
        let directive = match kind {
            Kind::Cluster => "cluster-replica-no-failover no",
            _ => "replica-priority 100",
        };
        let command = report.commands.configure(&usable[..1], directive);
        let remedy =
            format!("To allow the promotion of {}, run: {command}", report.name(usable[0]));
        report.add("no-replica", Severity::Critical, message, &remedy);
    } else if !local.is_empty() && !is_one_host {
        let is_all = local.len() == usable.len();
        let message = format!(
            "Primary {} shares its host with its replica {}{}.",
            primary.name(),
            report.names(&local),
            if is_all { ", and has no replica elsewhere" } else { "" }
        );
        let remedy = match kind {
            Kind::Cluster if is_declared => {
                "Move one of these servers to another host, unless the manager exchanges the \
                 replica within a few minutes."
            }
            Kind::Cluster => "Exchange it for a replica on another host with CLUSTER REPLICATE.",
            _ => "Move the replica to another host.",
        };
        report.add("same-host", Severity::critical_if(is_all), message, remedy);
    }
}

/// The nodes whose votes a failover needs.
struct Electorate<'e> {
    voters: &'e [usize],
    needed: usize,
    noun: String,
    remedy: &'e str,
}

impl Electorate<'_> {
    fn check(&self, report: &mut Report<'_>, ignores_hosts: bool) {
        let (nodes, total) = (&report.deployment.nodes, self.voters.len());
        let Electorate { needed, noun, remedy, .. } = self;
        let reachable = self.voters.iter().filter(|voter| !nodes[**voter].is_down()).count();
        if total > 0 && reachable < *needed {
            let message = format!(
                "A failover needs {needed} of the {total} {noun}, and {reachable} can be reached."
            );
            let remedy = if total < *needed { remedy } else { "Restore the unreachable nodes." };
            return report.add("quorum", Severity::Critical, message, remedy);
        }
        let mut by_host: BTreeMap<&str, usize> = BTreeMap::new();
        for voter in self.voters.iter().map(|voter| &nodes[*voter]).filter(|node| !node.is_down()) {
            *by_host.entry(&voter.host).or_default() += 1;
        }
        let worst = by_host.into_iter().max_by_key(|(_, count)| *count).filter(|_| !ignores_hosts);
        if let Some((host, count)) = worst.filter(|(_, count)| reachable - count < *needed) {
            let message = format!(
                "The loss of {host} would leave {} of the {total} {noun}, and a failover needs \
                 {needed}.",
                reachable - count
            );
            report.add("quorum", Severity::Critical, message, remedy);
        }
    }
}
