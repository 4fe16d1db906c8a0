//! The cluster nodes that a recovery leaves behind.

use super::Recovery;
use super::plan::{Action, Plan};
use crate::doctor::{Deployment, Kind, Node};
use crate::lossless::error::Result;
use client::{Code, Error, retry};

/// A sentence for each shard of a cluster that no plan can cover.
pub(super) fn shards_without_servers(deployment: &Deployment) -> Vec<String> {
    let shards = deployment.serving().filter(|_| deployment.kind == Kind::Cluster);
    let gone = shards.filter(|shard| shard.servers().all(|it| deployment.nodes[it].is_down()));
    let sentence = |name| {
        format!(
            "Shard {name} has no running server. If they are gone for good, holdfast cluster fix \
             --fix-with-unreachable-masters assigns its slots again, without their keys."
        )
    };
    gone.map(|shard| sentence(&shard.name)).collect()
}

/// The nodes that a cluster gives up with its witnesses. They could take their slots back if they
/// returned, and would keep a self-managing cluster from forming again.
pub(super) fn to_forget<'d>(deployment: &'d Deployment, plans: &[Plan]) -> Vec<&'d Node> {
    let leaves = !plans.is_empty() && plans.iter().all(|plan| plan.action == Action::Forget);
    let is_down = |node: &usize| deployment.nodes[*node].is_down();
    let shards = deployment.shards.iter().filter(|shard| {
        plans.iter().any(|plan| plan.name == shard.name) || shard.servers().all(|it| is_down(&it))
    });
    let lost = shards.flat_map(|shard| shard.servers()).filter(is_down);
    match leaves && deployment.kind == Kind::Cluster {
        true => lost.map(|node| &deployment.nodes[node]).collect(),
        false => Vec::new(),
    }
}

impl Recovery<'_> {
    /// Sends CLUSTER FORGET for these nodes to all running ones.
    pub(super) fn forget(&self, deployment: &Deployment, lost: &[&Node]) -> Result<()> {
        for node in deployment.nodes.iter().filter(|node| node.reading().is_some()) {
            for id in lost.iter().filter_map(|lost| lost.id.as_deref()) {
                let words = ["CLUSTER", "FORGET", id];
                let send = || match self.access.servers.query(&node.address, &words) {
                    Err(error) if error.is(Code::UnknownNode) => Ok(()),
                    result => result.map(drop),
                };
                // A replica refuses until it has heard of its new primary.
                let may_pass = |it: &Error| matches!(it, Error::Reply(..)) && !it.is(Code::NoPerm);
                retry(self.timeout, send, may_pass)?;
            }
        }
        Ok(())
    }
}
