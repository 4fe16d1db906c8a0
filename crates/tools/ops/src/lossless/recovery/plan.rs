//! Chooses the copy that a shard keeps, and how to make it the primary.

use super::RecoverOptions;
use crate::doctor::lossless::{State, Status};
use crate::doctor::{Deployment, Kind, Node};
use client::Address;
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// Witnesses that are only restarting must not make a script end the mode.
const NO_WITNESSES: &str = "No majority of the witnesses answers. Start them with their files. If \
                            they are gone for good, add --witnesses-lost";

/// The recovery of one shard.
pub(super) struct Plan {
    pub(super) kind: Kind,
    /// The shard's name in reports.
    pub(super) name: String,
    /// The running servers, best first.
    pub(super) copies: Vec<ServerCopy>,
    /// The index of the one to keep.
    pub(super) chosen: usize,
    /// The shard's servers that cannot be read, and whether each was in the last in-sync set.
    pub(super) unreachable: Vec<(String, bool)>,
    /// The running servers that have left the shard, or have replaced one of its servers.
    pub(super) outsiders: Vec<ServerCopy>,
    /// The view of the server with the newest record.
    pub(super) status: Status,
    pub(super) action: Action,
}

/// A running server.
pub(super) struct ServerCopy {
    pub(super) node: Node,
    pub(super) status: Status,
    pub(super) offset: u64,
    pub(super) keys: u64,
    pub(super) is_primary: bool,
    /// The newest known record lists it. Only a majority of the witnesses rules out a later one.
    pub(super) is_in_sync: bool,
}

/// What ends the outage.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Action {
    /// The witnesses elect an in-sync replica.
    Promote,
    /// LOSSLESS TAKEOVER FORCE.
    Takeover,
    /// The shard leaves lossless mode, because it has no majority of its witnesses.
    Forget,
    /// This command can do nothing, for this reason.
    None(String),
}

/// A plan for each lossless shard among `nodes` that is lost or blocked.
pub(super) fn plans(
    deployment: &Deployment,
    nodes: &[Node],
    options: &RecoverOptions,
) -> Vec<Plan> {
    // Servers that all restart as primaries look like different shards to a survey.
    let mut shards: BTreeMap<String, Vec<ServerCopy>> = BTreeMap::new();
    for copy in nodes.iter().filter_map(ServerCopy::read).filter(|it| it.status.is_on()) {
        let id = copy.status.shard.clone().unwrap_or_else(|| copy.node.name());
        shards.entry(id).or_default().push(copy);
    }
    let plans =
        shards.into_values().filter_map(|copies| Plan::new(deployment, nodes, copies, options));
    let mut plans: Vec<Plan> = plans.collect();
    plans.sort_by_key(|plan| deployment.shards.iter().position(|it| it.name == plan.name));
    plans
}

impl ServerCopy {
    fn read(node: &Node) -> Option<ServerCopy> {
        let (info, status) = (&node.reading()?.info, node.lossless()?);
        Some(ServerCopy {
            node: node.clone(),
            offset: info.number("master_repl_offset").unwrap_or(0),
            keys: info.databases().map(|database| database.keys).sum(),
            is_primary: !info.is_replica(),
            is_in_sync: status.is_in_sync,
            status,
        })
    }

    /// Offsets are comparable only within a term, and a later term has all acknowledged writes of
    /// an earlier one.
    pub(super) fn progress(&self) -> (bool, u64, u64) {
        (self.is_in_sync, self.status.data_term, self.offset)
    }

    fn has(&self, field: &str, value: &str) -> bool {
        self.node.reading().is_some_and(|it| it.info.field(field) == Some(value))
    }
}

impl Plan {
    fn new(
        deployment: &Deployment,
        nodes: &[Node],
        mut copies: Vec<ServerCopy>,
        options: &RecoverOptions,
    ) -> Option<Plan> {
        let view = |it: &&ServerCopy| {
            (it.status.is_serving, it.status.has_witness_majority(), it.status.term)
        };
        let status = copies.iter().max_by_key(view)?.status.clone();
        if !matches!(status.state, State::Lost | State::Blocked) {
            return None;
        }
        // Without witnesses, a replaced primary does not learn that it is no longer listed.
        copies.iter_mut().for_each(|it| it.is_in_sync &= it.status.term == status.term);
        copies.sort_by_key(|copy| Reverse((copy.progress(), copy.is_primary)));
        let kept =
            options.keep.as_ref().and_then(|keep| copies.iter().position(|it| it.node.is_at(keep)));
        let shards =
            copies.iter().filter_map(|it| deployment.shard_of(deployment.find(&it.node.address)?));
        let shards: Vec<_> = shards.collect();
        let name = match shards.iter().find(|shard| deployment.has_keyspace(shard)) {
            Some(shard) => shard.name.clone(),
            None if deployment.kind == Kind::Cluster => return None,
            None => copies[0].node.name(),
        };
        let outsiders = outsiders(deployment, nodes, &status);
        let is_running = |at: &Address| copies.iter().chain(&outsiders).any(|it| it.node.is_at(at));
        let listed = status
            .copies
            .iter()
            .filter(|it| !is_running(it))
            .map(|it| (crate::doctor::name(it), true));
        let others = shards.iter().flat_map(|it| it.servers()).map(|it| &deployment.nodes[it]);
        let others = others
            .filter(|it| it.error.is_some() && !status.copies.iter().any(|copy| it.is_at(copy)));
        let mut unreachable: Vec<_> = listed.chain(others.map(|it| (it.name(), false))).collect();
        unreachable.sort();
        unreachable.dedup();
        let action = match action(&status, &copies, &outsiders, kept) {
            Action::Forget if !options.witnesses_lost => Action::None(NO_WITNESSES.into()),
            action => action,
        };
        let (kind, chosen) = (deployment.kind, kept.unwrap_or(0));
        Some(Plan { kind, name, copies, chosen, unreachable, outsiders, status, action })
    }

    /// Whether a confirmation of `other` also holds for this plan.
    pub(super) fn is_same(&self, other: &Plan) -> bool {
        let essence = |it: &Plan| {
            (it.action.clone(), it.copies[it.chosen].node.name(), it.unreachable.clone())
        };
        essence(self) == essence(other)
    }
}

/// In a cluster, slots and not addresses say which shard a server belongs to.
fn outsiders(deployment: &Deployment, nodes: &[Node], status: &Status) -> Vec<ServerCopy> {
    let is_related = |it: &ServerCopy| {
        status.copies.iter().any(|copy| it.node.is_at(copy)) || it.has("deployment_role", "none")
    };
    let servers = nodes.iter().filter_map(ServerCopy::read).filter(is_related);
    servers.filter(|it| !it.status.is_on() && deployment.kind != Kind::Cluster).collect()
}

/// `kept` is the copy that the operator has chosen.
fn action(
    status: &Status,
    copies: &[ServerCopy],
    outsiders: &[ServerCopy],
    kept: Option<usize>,
) -> Action {
    let chosen = &copies[kept.unwrap_or(0)];
    let reason = || status.reason.clone().unwrap_or_default();
    let is_loading = |it: &&ServerCopy| it.has("loading", "1") || it.has("async_loading", "1");
    let is_restored =
        |it: &&ServerCopy| it.is_primary && !it.is_in_sync && it.has("startup_data", "restored");
    let may_be_newer = |it: &&ServerCopy| it.is_primary && it.keys > 0;
    if status.is_serving || status.shard.is_none() {
        Action::None(reason())
    } else if let Some(copy) = copies.iter().chain(outsiders).find(is_loading) {
        Action::None(format!(
            "{} is loading its data. Wait until it can be compared",
            copy.node.name()
        ))
    } else if let Some(copy) = copies.iter().find(is_restored).filter(|_| kept.is_none()) {
        let name = copy.node.name();
        Action::None(format!("{name} has started from restored files. Choose the copy with --keep"))
    } else if let Some(copy) = outsiders.iter().find(may_be_newer).filter(|_| kept.is_none()) {
        Action::None(format!(
            "{} is a primary outside the shard, and may have later writes. To keep its data, stop \
             the shard's servers, and replace them with empty ones. Otherwise choose a copy with \
             --keep",
            copy.node.name()
        ))
    } else if !status.has_witness_majority() {
        Action::Forget
    } else if !chosen.is_in_sync {
        Action::Takeover
    } else if chosen.is_primary {
        Action::None(format!(
            "{} is in sync, and resumes by itself once it can. {}",
            chosen.node.name(),
            chosen.status.reason.clone().unwrap_or_default()
        ))
    } else {
        Action::Promote
    }
}
