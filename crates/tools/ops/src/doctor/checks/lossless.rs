//! Whether the shards in lossless mode serve, keep their guarantee, and survive the loss of a host.

use super::{Report, Severity, outage};
use client::Address;
use std::collections::BTreeSet;
use survey::lossless::{Difference, State, Status};
use survey::units::{duration, name};
use survey::{Kind, Node, Shard};

const FORM_DEPLOYMENT: &str = "run holdfast lossless enable, whose manager chooses the witnesses";
const WITNESS_DOWN: &str = "is down, or rejects the servers' credentials";
const NO_MAJORITY: &str = "Start the witnesses with their files.";
const REPAIR_DISKS: &str = "Free space on the disks of the sick hosts, or repair those disks.";
const RESTORED: &str = "The primary has started from restored files. To keep them and discard the \
                        data of its replicas, send it LOSSLESS TAKEOVER.";
const NO_COMMIT: &str = "Restore the replicas or the disk that writes wait for. If they wait for \
                         min-replicas-to-write, send the primary CONFIG SET min-replicas-to-write \
                         0. Its writes then have no second copy.";
const UPGRADE: &str = "Replace that replica with this version of Holdfast, or set replica-priority \
                       0 on it (in a cluster, cluster-replica-no-failover yes).";

pub(super) fn check(report: &mut Report<'_>) {
    let deployment = report.deployment;
    let status = |shard| Some((shard, deployment.lossless(shard)?));
    let mut shards: Vec<(&Shard, Status)> = deployment.serving().filter_map(status).collect();
    deployment.serving().for_each(|shard| asynchronous_primary(report, shard));
    superseded_servers(report);
    sick_hosts(report);
    if shards.is_empty() {
        return;
    }
    for (shard, status) in &shards {
        state(report, shard, status);
    }
    // Servers that may have been replaced must not be repaired.
    shards.retain(|(shard, status)| {
        status.is_serving || outage::replacement(deployment, shard).is_none()
    });
    for (shard, status) in &shards {
        replicas(report, shard, status);
        unsaved_directives(report, shard);
        differing_copies(report, shard);
    }
    modes(report);
    slow_failover(report, &shards);
    failed_witnesses(report, &shards);
    let sets: BTreeSet<_> = shards.iter().map(|(_, status)| status.witness_addresses()).collect();
    for witnesses in &sets {
        witness_hosts(report, witnesses);
    }
}

/// A primary that has lost its state file and its directives has left the shard unnoticed.
fn asynchronous_primary(report: &mut Report<'_>, shard: &Shard) {
    let nodes = &report.deployment.nodes;
    let is_blocked =
        |node: &usize| nodes[*node].lossless().is_some_and(|status| status.state == State::Blocked);
    let blocked: Vec<usize> = shard.replicas.iter().copied().filter(is_blocked).collect();
    if !blocked.is_empty() && nodes[shard.primary].lossless().is_some_and(|status| !status.is_on())
    {
        let (primary, replicas) = (nodes[shard.primary].name(), report.names(&blocked));
        let message =
            format!("Lossless mode is off on the primary {primary}, but not on {replicas}.");
        let command = report.commands.tool("lossless enable", shard.primary);
        let remedy = format!("Send LOSSLESS FORGET to those replicas, or run: {command}");
        report.add("lossless-mode", Severity::Critical, message, &remedy);
    }
}

fn differing_copies(report: &mut Report<'_>, shard: &Shard) {
    /// For how long a repaired difference is a warning.
    const RECENT_SECS: u64 = 24 * 3600;
    let primary = report.deployment.nodes[shard.primary].reading();
    let Some(found) = primary.and_then(|reading| Difference::read(&reading.info)) else { return };
    let Difference { servers, keys, age_secs, .. } = &found;
    if found.is_unresolved {
        let message = format!("The copies on {servers} differ in {keys}, and no majority agrees.");
        let command = report.commands.tool("lossless compare", shard.primary);
        let remedy = format!(
            "Read these keys on each copy, and write the right values through the primary. Then \
             compare again: {command}"
        );
        report.add("lossless-difference", Severity::Critical, message, &remedy);
    } else if found.is_repaired && *age_secs < RECENT_SECS {
        let age = duration(age_secs * 1000);
        let message = format!("{servers} differed from the other copies in {keys}, {age} ago.");
        let remedy = "Test the memory and the disk of that server's host. The server repairs \
                      itself, and keeps its former data as dump-discarded-1.rdb.";
        report.add("lossless-difference", Severity::Warning, message, remedy);
    }
}

fn superseded_servers(report: &mut Report<'_>) {
    for node in &report.deployment.nodes {
        if let Some(reading) = node.reading().filter(|reading| reading.is_superseded()) {
            let message = format!("{} has been superseded, and serves no data.", node.name());
            let remedy = format!("{}.", reading.info.field("lossless_reason").unwrap_or_default());
            report.add("lossless-state", Severity::Warning, message, &remedy);
        }
    }
}

fn sickness(node: &Node) -> Option<&str> {
    node.reading()?.info.field("lossless_sick")
}

/// Whether the server at this address is running, and has a disk that works badly.
fn has_sick_disk(report: &Report<'_>, address: &Address) -> bool {
    let node = report.deployment.find(address).map(|index| &report.deployment.nodes[index]);
    node.and_then(sickness).is_some_and(|cause| cause.starts_with("disk"))
}

fn sick_hosts(report: &mut Report<'_>) {
    for node in &report.deployment.nodes {
        let Some(cause) = sickness(node) else { continue };
        let remedy = if cause.starts_with("disk") {
            "Check its disk, the free space, and what else uses that disk."
        } else {
            "Check its network for packet loss and delay."
        };
        let message = format!("The host of {} is sick: {cause}.", node.name());
        report.add("sick-host", Severity::Warning, message, remedy);
    }
}

fn state(report: &mut Report<'_>, shard: &Shard, status: &Status) {
    let deployment = report.deployment;
    let primary = deployment.nodes[shard.primary].reading().filter(|_| !status.is_in_sync);
    let is_restored =
        primary.is_some_and(|reading| reading.info.field("startup_data") == Some("restored"));
    let recover = |first: &str| {
        outage::replacement(deployment, shard)
            .unwrap_or_else(|| format!("{first} {}", outage::recover(report, shard)))
    };
    let mut failed = status.witnesses.iter().filter(|witness| !witness.is_ok());
    let awaits_disk = failed.any(|witness| has_sick_disk(report, &witness.address));
    let remedy = match status.state {
        State::Off | State::Ok => return,
        State::Degraded => "Restore a replica, or add one.".into(),
        State::Unguarded => UPGRADE.into(),
        _ if !status.has_witness_majority() && awaits_disk => REPAIR_DISKS.into(),
        _ if !status.has_witness_majority() => recover(NO_MAJORITY),
        _ if is_restored => RESTORED.into(),
        State::Blocked if status.is_serving => NO_COMMIT.into(),
        State::Blocked | State::Lost => recover("Start every server of the shard."),
    };
    let severity = Severity::critical_if(status.state != State::Degraded);
    let reason = status.reason.as_deref().map(|text| format!(": {}", text.trim_end_matches('.')));
    let (state, reason) = (status.state.name(), reason.unwrap_or_default());
    let message = format!("Shard {} is {state}{reason}.", shard.name);
    report.add("lossless-state", severity, message, &remedy);
}

fn replicas(report: &mut Report<'_>, shard: &Shard, status: &Status) {
    let deployment = report.deployment;
    // Other checks report the replicas that are unreachable or disconnected.
    let mut behind = deployment.out_of_sync(shard, status);
    behind.retain(|replica| {
        deployment.nodes[*replica].reading().is_some_and(|reading| reading.link() != Some("down"))
    });
    behind.retain(|index| {
        let node = &deployment.nodes[*index];
        let Some(why) = node.lossless().and_then(|own| own.exclusion) else { return true };
        let message =
            format!("{} cannot join the in-sync set of shard {}.", node.name(), shard.name);
        report.add("lossless-replica", Severity::Warning, message, &format!("{why}."));
        false
    });
    if !behind.is_empty() {
        let message = format!(
            "The in-sync set of shard {} lacks {}, which cannot be promoted.",
            shard.name,
            report.names(&behind)
        );
        let remedy = "A replica joins once it has caught up. Check its link, CPU and disk.";
        report.add("lossless-replica", Severity::Warning, message, remedy);
    }
    let candidates = deployment.asynchronous_candidates(shard);
    if !candidates.is_empty() {
        let message = format!(
            "Shard {} can lose writes in a failover to {}, which has no lossless mode.",
            shard.name,
            report.names(&candidates)
        );
        report.add("lossless-replica", Severity::Critical, message, UPGRADE);
    }
}

fn unsaved_directives(report: &mut Report<'_>, shard: &Shard) {
    let nodes = &report.deployment.nodes;
    let is_unsaved = |node: &usize| nodes[*node].lossless().is_some_and(|status| status.is_unsaved);
    let unsaved: Vec<usize> = shard.servers().filter(is_unsaved).collect();
    if !unsaved.is_empty() {
        let message = format!(
            "After a restart without its directory, {} would accept writes outside lossless mode.",
            report.names(&unsaved)
        );
        let remedy = "Send it CONFIG REWRITE, or add the deployment-* directives to its options.";
        report.add("lossless-mode", Severity::Critical, message, remedy);
    }
}

/// Keys that move to an asynchronous shard lose the guarantee, so one without slots counts too.
fn modes(report: &mut Report<'_>) {
    let deployment = report.deployment;
    if deployment.kind != Kind::Cluster || deployment.is_declared() {
        return;
    }
    let is_off = |shard: &&Shard| {
        deployment.nodes[shard.primary].reading().is_some_and(|reading| {
            if deployment.has_keyspace(shard) {
                deployment.lossless(shard).is_none()
            } else {
                !reading.config.0.is_empty() && reading.lossless_directive().is_none()
            }
        })
    };
    let off: Vec<usize> =
        deployment.shards.iter().filter(is_off).map(|shard| shard.primary).collect();
    if !off.is_empty() {
        let message =
            format!("Lossless mode is off on {}, but on in other shards.", report.names(&off));
        let remedy = format!("Run: {}", report.commands.tool("lossless enable", off[0]));
        report.add("lossless-mode", Severity::Warning, message, &remedy);
    }
}

fn slow_failover(report: &mut Report<'_>, shards: &[(&Shard, Status)]) {
    let (timeout, processes) = match report.deployment.kind {
        Kind::Cluster => ("cluster-node-timeout", "node"),
        Kind::Sentinel => ("down-after-milliseconds", "server and Sentinel"),
        Kind::Replication => return,
    };
    if shards.iter().any(|(_, status)| status.is_serving && !status.has_witness_failover) {
        let message =
            format!("A silent primary is replaced only after {timeout}, not after lossless-lease.");
        let remedy = format!("Run this version of Holdfast on every {processes}.");
        report.add("lossless-failover", Severity::Warning, message, &remedy);
    }
}

fn failed_witnesses(report: &mut Report<'_>, shards: &[(&Shard, Status)]) {
    let witnesses = shards.iter().flat_map(|(_, status)| &status.witnesses);
    let failed: BTreeSet<_> = witnesses
        .filter(|witness| !witness.is_ok())
        .map(|witness| (&witness.address, witness.state.as_str()))
        .collect();
    let is_blocked = shards.iter().any(|(_, status)| !status.has_witness_majority());
    // The other checks report a shard that has stopped already.
    let stops_at_next_failure = shards.iter().any(|(_, status)| status.has_bare_witness_majority());
    let consequence =
        if stops_at_next_failure { " The loss of one more witness stops all writes." } else { "" };
    for (address, state) in failed {
        let is_sick = has_sick_disk(report, address);
        let (problem, remedy) = match state {
            _ if is_sick => ("cannot save its file", REPAIR_DISKS.into()),
            "replaced" => (
                "has lost its file, and does not count yet",
                String::from("The primary adds it again by itself."),
            ),
            _ if report.deployment.is_declared() => {
                (WITNESS_DOWN, "Restart it. The manager replaces it if another server can.".into())
            }
            _ => (WITNESS_DOWN, format!("Restart it, or {FORM_DEPLOYMENT}.")),
        };
        let message = format!("Witness {} {problem}.{consequence}", name(address));
        let remedy = if is_blocked && !is_sick { NO_MAJORITY.into() } else { remedy };
        report.add(
            "lossless-witness",
            Severity::critical_if(stops_at_next_failure),
            message,
            &remedy,
        );
    }
}

fn witness_hosts(report: &mut Report<'_>, witnesses: &[Address]) {
    let Some((host, count)) = report.deployment.witness_majority_host(witnesses) else { return };
    let message = format!(
        "{count} of the {} witnesses are on {host}, so its loss stops their shards.",
        witnesses.len()
    );
    // A deployment on one host is for trying things out.
    let is_spread = report.deployment.nodes.iter().any(|node| node.host != host);
    let remedy = if report.deployment.is_declared() {
        "Run the servers on at least three hosts.".into()
    } else {
        format!("Put the servers on at least three hosts, and {FORM_DEPLOYMENT}.")
    };
    report.add("lossless-witness", Severity::critical_if(is_spread), message, &remedy);
}
