//! The changes that an operator can request, and their plans.

use crate::cluster::{MoveJson, Operation, TransferJson};
use crate::dashboard::failover::{self, Promotion};
use crate::dashboard::job::Output;
use client::table::plural;
use client::{Address, Endpoint, address};
use planner::Slots;
use serde::Deserialize;
use std::sync::Arc;
use survey::{Access, Deployment, Kind, Node, Shard, name};

/// The body of `/api/plan`.
#[derive(Deserialize)]
#[serde(tag = "action", rename_all = "kebab-case")]
pub(crate) enum PlanRequest {
    Failover {
        node: String,
    },
    AddNode {
        node: String,
        replica_of: Option<String>,
    },
    RemoveNode {
        node: String,
        #[serde(default)]
        drain: bool,
    },
    MoveSlots {
        from: String,
        to: String,
        count: usize,
    },
    Rebalance {
        #[serde(default)]
        use_empty: bool,
    },
}

/// A request of the page whose fields are valid.
#[derive(Clone, Debug)]
pub(crate) enum Action {
    Failover(Address),
    AddNode { node: Address, replica_of: Option<Address> },
    RemoveNode { node: Address, drain: bool },
    MoveSlots { from: Address, to: Address, count: usize },
    Rebalance { use_empty: bool },
}

/// Why an action was not planned, not started or not completed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ActionError {
    #[error("The field '{0}' is missing or invalid.")]
    Field(&'static str),
    #[error("{0} is not a node of this deployment.")]
    UnknownNode(String),
    #[error("This action needs a cluster.")]
    NotCluster,
    #[error("Another action is still running.")]
    Busy,
    #[error("The plan has expired, or the deployment has changed. Review the plan again.")]
    Outdated,
    /// The state of the deployment rules it out.
    #[error("{0}")]
    Refused(String),
    #[error(transparent)]
    Request(#[from] client::Error),
    #[error(transparent)]
    System(#[from] std::io::Error),
}

/// What the operator confirms, and how it is then done.
pub(crate) struct Plan {
    pub(crate) title: String,
    pub(crate) lines: Vec<String>,
    work: Work,
}

enum Work {
    Cluster { seed: Endpoint, operation: Operation },
    Failover(Promotion),
}

/// What the dry runs of the operations report. Each operation has at most one of the fields.
#[derive(Default, Deserialize)]
#[serde(default)]
struct DryRun {
    replicates: Option<String>,
    moves: Vec<MoveJson>,
    transfers: Vec<TransferJson>,
}

impl Action {
    pub(crate) fn read(request: PlanRequest) -> Result<Action, ActionError> {
        let parse =
            |field, text: &str| address::parse(text.trim()).map_err(|_| ActionError::Field(field));
        Ok(match request {
            PlanRequest::Failover { node } => Action::Failover(parse("node", &node)?),
            PlanRequest::AddNode { node, replica_of } => {
                let replica_of = replica_of.map(|primary| parse("replica_of", &primary));
                Action::AddNode { node: parse("node", &node)?, replica_of: replica_of.transpose()? }
            }
            // A node whose address the cluster has lost is listed with port 0.
            PlanRequest::RemoveNode { node, drain } => {
                let node = match node.strip_suffix(":0") {
                    Some(label) => (label.into(), 0),
                    None => parse("node", &node)?,
                };
                Action::RemoveNode { node, drain }
            }
            PlanRequest::MoveSlots { from, to, count } => {
                if !(1..=wire::slot::SLOTS).contains(&count) {
                    return Err(ActionError::Field("count"));
                }
                Action::MoveSlots { from: parse("from", &from)?, to: parse("to", &to)?, count }
            }
            PlanRequest::Rebalance { use_empty } => Action::Rebalance { use_empty },
        })
    }

    /// Checks the action against the nodes, without changing them.
    pub(crate) fn plan(
        &self,
        deployment: &Deployment,
        access: &Access,
    ) -> Result<Plan, ActionError> {
        let find = |address: &Address| {
            deployment.find(address).ok_or(ActionError::UnknownNode(name(address)))
        };
        let id =
            |address| deployment.nodes[find(address)?].id.clone().ok_or(ActionError::NotCluster);
        let (title, operation) = match self {
            Action::Failover(node) => {
                let (promotion, title, lines) = failover::plan(deployment, find(node)?)?;
                return Ok(Plan { title, lines, work: Work::Failover(promotion) });
            }
            _ if deployment.kind != Kind::Cluster => return Err(ActionError::NotCluster),
            Action::AddNode { node, replica_of } => {
                let replica_of = replica_of.as_ref().map(id).transpose()?;
                (
                    format!("Add {}", name(node)),
                    Operation::AddNode { node: node.clone(), replica_of },
                )
            }
            Action::RemoveNode { node, drain } => (
                format!("Remove {}", name(node)),
                Operation::RemoveNode { id: id(node)?, drain: *drain },
            ),
            Action::MoveSlots { from, to, .. } if find(from)? == find(to)? => {
                return Err(ActionError::Refused("The source is also the target.".into()));
            }
            Action::MoveSlots { from, to, count } => (
                format!(
                    "Move {} from {} to {}",
                    plural(*count as u64, "slot"),
                    name(from),
                    name(to)
                ),
                Operation::MoveSlots { from: id(from)?, to: id(to)?, count: *count },
            ),
            Action::Rebalance { use_empty } => {
                ("Rebalance the slots".into(), Operation::Rebalance { use_empty: *use_empty })
            }
        };
        let mut primaries = deployment.shards.iter().map(|shard| &deployment.nodes[shard.primary]);
        let seed = primaries.find(|node| node.error.is_none());
        let seed = seed.ok_or(ActionError::Refused("No primary can be reached.".into()))?;
        let output = Arc::new(Output::default());
        run_operation(&operation, &seed.endpoint(), access, true, &output)?;
        let lines = describe(&operation, deployment, &output)?;
        Ok(Plan { title, lines, work: Work::Cluster { seed: seed.endpoint(), operation } })
    }
}

impl Plan {
    pub(crate) fn run(&self, access: &Access, output: &Arc<Output>) -> Result<(), ActionError> {
        match &self.work {
            Work::Cluster { seed, operation } => {
                run_operation(operation, seed, access, false, output)
            }
            Work::Failover(promotion) => promotion.run(access, output),
        }
    }
}

fn run_operation(
    operation: &Operation,
    seed: &Endpoint,
    access: &Access,
    dry_run: bool,
    output: &Arc<Output>,
) -> Result<(), ActionError> {
    operation.run(seed, &access.servers, dry_run, Arc::clone(output) as _).map_err(|error| {
        // The error may only refer to the problems that were printed before it.
        let is_problem = |line: &String| {
            dry_run && ["[ERR]", "[WARNING]"].iter().any(|prefix| line.starts_with(prefix))
        };
        let problems = output.lines().into_iter().filter(is_problem);
        ActionError::Refused(problems.chain([error.to_string()]).collect::<Vec<_>>().join("\n"))
    })
}

/// A warning, if no reachable replica would remain in the shard of the node with this ID.
fn last_replica(deployment: &Deployment, id: &str) -> Option<String> {
    let index = deployment.nodes.iter().position(|node| node.id.as_deref() == Some(id))?;
    let shard = deployment.serving().find(|shard| shard.replicas.contains(&index))?;
    let remains = |other: &usize| *other != index && !deployment.nodes[*other].is_down();
    (!shard.replicas.iter().any(remains)).then(|| {
        format!(
            "Warning: this leaves {} without a replica. If it fails, slots {} are down, and their \
             data may be lost.",
            deployment.nodes[shard.primary].name(),
            shard.name
        )
    })
}

/// The result of a dry run as sentences.
fn describe(
    operation: &Operation,
    deployment: &Deployment,
    output: &Output,
) -> Result<Vec<String>, ActionError> {
    const MIGRATION: &str =
        "Keys move with their slots. Clients are redirected and stay connected.";
    // An operation that has nothing to do may report no result.
    let result = Option::<DryRun>::deserialize(output.take_result());
    let result = result.map_err(std::io::Error::from)?.unwrap_or_default();
    let node = |id: &str| {
        let found = deployment.nodes.iter().find(|node| node.id.as_deref() == Some(id));
        found.map_or_else(|| id.to_string(), Node::name)
    };
    let mut lines: Vec<String> = match operation {
        Operation::AddNode { node: new, .. } => {
            let role = match &result.replicates {
                Some(primary) => format!("a replica of {}", node(primary)),
                None => {
                    String::from("a primary without slots. Rebalance afterwards to give it some")
                }
            };
            return Ok(vec![format!("{} is empty, and joins the cluster as {role}.", name(new))]);
        }
        Operation::RemoveNode { id, .. } => {
            return Ok(output.lines().into_iter().chain(last_replica(deployment, id)).collect());
        }
        Operation::MoveSlots { from, to, count } => {
            let slots: Slots = result.moves.iter().map(|entry| entry.slot).collect();
            let is_source =
                |shard: &&Shard| deployment.nodes[shard.primary].id.as_ref() == Some(from);
            let owned = deployment.shards.iter().find(is_source).map(|shard| shard.slots.len());
            let (from, to) = (node(from), node(to));
            let moved = plural(slots.len() as u64, "slot");
            if slots.len() < *count {
                return Err(ActionError::Refused(format!("{from} has only {moved}.")));
            }
            let mut lines = vec![format!("Move {moved} from {from} to {to}: {}.", slots.plain())];
            if owned == Some(slots.len()) {
                lines.push(format!(
                    "Warning: these are all slots of {from}, so its shard is dissolved. That \
                     server and its replicas can become replicas of {to}."
                ));
            }
            lines
        }
        Operation::Rebalance { .. } => {
            let line = |transfer: &TransferJson| {
                let count = plural(transfer.slots as u64, "slot");
                format!("Move {count} from {} to {}.", node(&transfer.from), node(&transfer.to))
            };
            result.transfers.iter().map(line).collect()
        }
    };
    if lines.is_empty() {
        return Err(ActionError::Refused("There are no slots to move.".into()));
    }
    lines.push(MIGRATION.into());
    Ok(lines)
}
