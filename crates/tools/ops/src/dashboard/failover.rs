//! A manual failover, by the command that suits the deployment.

use crate::cluster::Observer;
use crate::dashboard::action::ActionError;
use crate::dashboard::job::Output;
use client::reply::info_field;
use client::{Address, Endpoint, wait_until};
use std::sync::atomic::Ordering;
use std::time::Duration;
use survey::{Access, Deployment, Kind, Node, Role};

/// How long a promotion may take.
const TIMEOUT: Duration = Duration::from_secs(30);
/// How long FAILOVER may pause writes while the replica catches up.
const PAUSE_MS: &str = "5000";
const NO_LOSS: &str = "The primary pauses writes until the replica has all of them. None is lost.";
const CHOICE: &str = "The Sentinel chooses the replica.";
const LOSS: &str = "Writes that the replica has not received are lost.";
const IN_SYNC: &str = "Only an in-sync replica is promoted, so no acknowledged write is lost.";

/// A command, and the servers of which it should promote one.
pub(crate) struct Promotion {
    recipient: Endpoint,
    command: Vec<String>,
    candidates: Vec<Endpoint>,
    election: Option<Election>,
}

/// The nodes of a cluster that must know a replica's role before it can be elected.
struct Election {
    replica_id: String,
    primary_id: String,
    voters: Vec<Address>,
}

/// The promotion of a replica, with its title and description.
pub(crate) fn plan(
    deployment: &Deployment,
    index: usize,
) -> Result<(Promotion, String, Vec<String>), ActionError> {
    let replica = &deployment.nodes[index];
    let shard = deployment.shard_of(index).filter(|_| is_replica(replica));
    let shard = shard.ok_or_else(|| refused(replica, "is not a replica that can be reached"))?;
    let primary = &deployment.nodes[shard.primary];
    let lossless = deployment.lossless(shard);
    if lossless.as_ref().is_some_and(|status| !deployment.is_in_sync(replica, status)) {
        return Err(refused(replica, "is not in the in-sync set, and cannot be promoted"));
    }
    check_votes(deployment, replica)?;
    let loss = if lossless.is_some() { IN_SYNC } else { LOSS };
    let mut title = format!("Fail over from {} to {}", primary.name(), replica.name());
    // If the chosen replica fails meanwhile, another one can be promoted.
    let replicas = shard.replicas.iter().map(|index| &deployment.nodes[*index]);
    let candidates = replicas.filter(|node| is_replica(node)).map(Node::endpoint).collect();
    let (recipient, command, effects): (&Node, Vec<String>, &[&str]) = match deployment.kind {
        Kind::Cluster if primary.is_down() => (
            replica,
            words(&["CLUSTER", "FAILOVER", "FORCE"]),
            &["The primary cannot be reached.", loss],
        ),
        Kind::Cluster => (replica, words(&["CLUSTER", "FAILOVER"]), &[NO_LOSS]),
        Kind::Sentinel => {
            let mut sentinels = shard.sentinels.iter().map(|index| &deployment.nodes[*index]);
            let reachable = sentinels.clone().find(|node| node.error.is_none());
            let sentinel = sentinels.find(|node| is_holdfast(node)).or(reachable);
            let sentinel = sentinel.ok_or_else(|| refused(primary, "has no reachable Sentinel"))?;
            title = format!("Fail over '{}' from {}", shard.name, primary.name());
            let mut command = words(&["SENTINEL", "FAILOVER", &shard.name]);
            // Without COORDINATED, a primary that cannot run FAILOVER is replaced all the same.
            if is_holdfast(sentinel) && is_holdfast(primary) {
                command.push("COORDINATED".into());
                (sentinel, command, &[CHOICE, NO_LOSS])
            } else {
                (sentinel, command, &[CHOICE, loss])
            }
        }
        Kind::Replication if deployment.is_declared() => {
            (primary, failover_command(primary, replica)?, &[NO_LOSS])
        }
        Kind::Replication => {
            let effects =
                &[NO_LOSS, "It then becomes a replica: point the clients to the new primary."];
            (primary, failover_command(primary, replica)?, effects)
        }
    };
    let first = format!("Send {} to {}.", command.join(" "), recipient.name());
    let lines = std::iter::once(first).chain(words(effects)).collect();
    let (recipient, election) = (recipient.endpoint(), election(deployment, replica));
    Ok((Promotion { recipient, command, candidates, election }, title, lines))
}

/// Refuses an election that cannot be won. In lossless mode the witnesses vote.
fn check_votes(deployment: &Deployment, replica: &Node) -> Result<(), ActionError> {
    if let Some(status) = replica.lossless().filter(|status| status.is_on()) {
        let why = "cannot reach a majority of the witnesses, which elect the primary";
        return if status.has_witness_majority() { Ok(()) } else { Err(refused(replica, why)) };
    }
    let voters: Vec<&Node> =
        deployment.serving().map(|shard| &deployment.nodes[shard.primary]).collect();
    let (total, reachable) = (voters.len(), voters.iter().filter(|voter| !voter.is_down()).count());
    if deployment.kind != Kind::Cluster || reachable > total / 2 {
        return Ok(());
    }
    let why = format!(
        "needs the votes of {} of the {total} primaries, and {reachable} can be reached. Restore \
         the others. If they are lost, send it CLUSTER FAILOVER TAKEOVER, which needs no votes: if \
         its primary is only partitioned, the writes that it accepts meanwhile are lost",
        total / 2 + 1
    );
    Err(refused(replica, &why))
}

/// `None` outside a cluster.
fn election(deployment: &Deployment, replica: &Node) -> Option<Election> {
    let primaries = deployment.shards.iter().map(|shard| &deployment.nodes[shard.primary]);
    Some(Election {
        replica_id: replica.id.clone()?,
        primary_id: deployment.nodes[replica.primary?].id.clone()?,
        voters: primaries
            .filter(|node| node.error.is_none())
            .map(|node| node.address.clone())
            .collect(),
    })
}

/// FAILOVER must name the replica as the primary does.
fn failover_command(primary: &Node, replica: &Node) -> Result<Vec<String>, ActionError> {
    const DOWN: &str = "cannot be reached. Make sure that it stays down, then send \
                        REPLICAOF NO ONE to the replica";
    let reading = primary.reading().ok_or_else(|| refused(primary, DOWN))?;
    if reading.has_sentinels {
        return Err(refused(
            primary,
            "is monitored by Sentinels. Open the dashboard on one of them",
        ));
    }
    let listed = reading.replicas().find(|(address, _)| replica.is_at(address));
    let ((host, port), _) =
        listed.ok_or_else(|| refused(replica, "does not replicate directly from the primary"))?;
    Ok(words(&["FAILOVER", "TO", &host, &port.to_string(), "TIMEOUT", PAUSE_MS]))
}

impl Promotion {
    pub(crate) fn run(&self, access: &Access, output: &Output) -> Result<(), ActionError> {
        let warning = self.election.as_ref().and_then(|election| {
            crate::cluster::wait_for_role(
                &election.voters,
                &election.replica_id,
                &election.primary_id,
                &access.servers,
            )
        });
        if let Some(warning) = warning {
            output.output(&format!("{warning}\n"));
        }
        output.output(&format!("Sending {} to {}\n", self.command.join(" "), self.recipient));
        access.connect(&self.recipient)?.query(&self.command)?;
        let reports = |server: &Endpoint, fields: &[(&str, &str)]| {
            let info = access.servers.query_text(server, &["INFO", "replication"]);
            let has = |info: &str, field: &(&str, &str)| info_field(info, field.0) == Some(field.1);
            info.is_ok_and(|info| fields.iter().all(|field| has(&info, field)))
        };
        let aborted = [("role", "master"), ("master_failover_state", "no-failover")];
        let (mut promoted, stop) = (None, output.stop_flag());
        wait_until(TIMEOUT, || {
            let is_aborted = self.command[0] == "FAILOVER" && reports(&self.recipient, &aborted);
            promoted =
                self.candidates.iter().find(|candidate| reports(candidate, &[("role", "master")]));
            promoted.is_some() || is_aborted || stop.load(Ordering::Relaxed)
        });
        let promoted = promoted.ok_or_else(|| {
            let recipient = &self.recipient;
            ActionError::Refused(format!("No replica was promoted. See the log of {recipient}."))
        })?;
        output.output(&format!("[OK] {promoted} is the primary.\n"));
        Ok(())
    }
}

fn is_replica(node: &Node) -> bool {
    node.role == Role::Replica && node.error.is_none()
}

fn is_holdfast(node: &Node) -> bool {
    node.reading().is_some_and(|reading| reading.info.product().0 == "Holdfast")
}

fn refused(node: &Node, reason: &str) -> ActionError {
    ActionError::Refused(format!("{} {reason}.", node.name()))
}

fn words(words: &[&str]) -> Vec<String> {
    words.iter().map(|word| word.to_string()).collect()
}
