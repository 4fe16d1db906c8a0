//! The command that ends the outage of a shard, and what it risks.

use super::Report;
use survey::{Deployment, Kind, Node, Shard};

const ASYNCHRONOUS: &str = "Writes that the replica has not received are lost";
const SUPERSEDED: &str = "A recovery has replaced the servers of this shard. Do not recover them \
                          as a shard of their own: run doctor with the address of a recovered \
                          server. To use them again, see 'Servers that return' in the manual.";
const REJECTED: &str = "rejects the credentials of these servers, which may have been replaced. Do \
                        not recover them: run doctor with that address and its password. If that \
                        server is unrelated, stop it first.";
const REPLACED: &str = "These servers may have been replaced, and may lack later writes. Start the \
                        present servers, and run doctor with the address of one of them. Only if \
                        all of those are gone for good, see 'Witnesses lost' in the manual.";

/// The remedy for a shard whose primary is down, or which has only replicas.
pub(super) fn remedy(report: &Report<'_>, shard: &Shard) -> String {
    let deployment = report.deployment;
    if deployment.lossless(shard).is_some() {
        return replacement(deployment, shard).unwrap_or_else(|| recover(report, shard));
    }
    let offset =
        |node: &usize| deployment.nodes[*node].reading()?.info.number("master_repl_offset");
    // A replica that has never synced does not know that its shard is lossless, and gets no votes.
    let needs_data = deployment.kind == Kind::Cluster
        && deployment.serving().any(|other| deployment.lossless(other).is_some());
    let running = shard.servers().filter(|node| {
        let reading = deployment.nodes[*node].reading();
        reading.is_some_and(|reading| !needs_data || reading.info.databases().next().is_some())
    });
    let Some(replica) = running.max_by_key(offset).map(|node| deployment.nodes[node].name()) else {
        return without_replica(report);
    };
    let is_monitored =
        |node: usize| deployment.nodes[node].reading().is_some_and(|reading| reading.has_sentinels);
    match deployment.kind {
        Kind::Replication if shard.servers().any(is_monitored) => {
            String::from("Sentinels monitor these servers: run doctor with the address of one.")
        }
        Kind::Cluster if has_majority(deployment) => {
            format!(
                "To end the outage now, send CLUSTER FAILOVER FORCE to {replica}. {ASYNCHRONOUS}."
            )
        }
        Kind::Cluster => format!(
            "No majority of the primaries can vote. To end the outage now, send CLUSTER FAILOVER \
             TAKEOVER to {replica}. {ASYNCHRONOUS}, and so are those of a primary that still runs \
             behind a partition."
        ),
        Kind::Sentinel => format!(
            "To end the outage now, send SENTINEL FAILOVER {} to a Sentinel. {ASYNCHRONOUS}.",
            shard.name
        ),
        Kind::Replication => format!(
            "To end the outage now, send REPLICAOF NO ONE to {replica}, and point the clients and \
             other replicas to it. {ASYNCHRONOUS}."
        ),
    }
}

/// The remedy if other servers may have replaced those of a lossless shard. It excludes all other
/// advice: starting more of the former servers could give them a majority again.
pub(super) fn replacement(deployment: &Deployment, shard: &Shard) -> Option<String> {
    if deployment.is_superseded(shard) {
        return Some(SUPERSEDED.into());
    }
    let field = |name| {
        let mut readings = shard.servers().filter_map(|node| deployment.nodes[node].reading());
        readings.find_map(|reading| reading.info.field(name))
    };
    let rejected = field("deployment_rejected_by").map(|peer| format!("{peer} {REJECTED}"));
    rejected.or_else(|| field("lossless_witnesses_outdated").map(|_| REPLACED.into()))
}

/// The remedy for a lossless shard that has no serving primary.
pub(super) fn recover(report: &Report<'_>, shard: &Shard) -> String {
    let deployment = report.deployment;
    let mut nodes = shard.sentinels.iter().copied().chain(shard.servers());
    let seed = nodes.find(|node| deployment.nodes[*node].reading().is_some());
    let mut command = report.commands.tool("lossless recover", seed.unwrap_or(shard.primary));
    if deployment.kind == Kind::Sentinel && deployment.shards.len() > 1 {
        command += &format!(" --master {}", shard.name);
    }
    let is_in_sync =
        |node: usize| deployment.nodes[node].lossless().is_some_and(|status| status.is_in_sync);
    let mut first = String::new();
    let risk = if deployment.lossless(shard).is_none_or(|status| !status.has_witness_majority()) {
        command += " --witnesses-lost";
        if deployment.is_declared() {
            let trust = report.commands.tool_at("lossless trust", "HOST:PORT");
            first = format!("run {trust} on the host of each running server, and then ");
        }
        "Acknowledged writes that only the unreachable servers have are lost"
    } else if shard.servers().any(is_in_sync) {
        "A copy is in sync, so no write is lost"
    } else {
        "Acknowledged writes that no running server has are lost"
    };
    format!("To end the outage now, {first}run {command}, which shows its plan first. {risk}.")
}

fn without_replica(report: &Report<'_>) -> String {
    let deployment = report.deployment;
    let running = deployment.nodes.iter().position(|node| node.reading().is_some());
    let lacks_witnesses = deployment.serving().any(|shard| {
        deployment.lossless(shard).is_some_and(|status| !status.has_witness_majority())
    });
    let first = if lacks_witnesses { "recover the other shards, and then " } else { "" };
    match running.filter(|_| deployment.kind == Kind::Cluster) {
        Some(node) => format!(
            "The cluster knows no running replica with its data. If it has forgotten one, add that \
             with CLUSTER MEET. Otherwise, to end the outage now, {first}run {} \
             --fix-with-unreachable-masters. All keys of the shard are lost.",
            report.commands.tool("cluster fix", node)
        ),
        None => "No replica is running that could replace it.".into(),
    }
}

fn has_majority(deployment: &Deployment) -> bool {
    let can_vote = |node: &Node| {
        let unsaved = node.reading().and_then(|reading| reading.info.field("unsaved_state_files"));
        !node.is_down() && unsaved.is_none()
    };
    let voters = deployment.serving().filter(|shard| can_vote(&deployment.nodes[shard.primary]));
    2 * voters.count() > deployment.serving().count()
}
