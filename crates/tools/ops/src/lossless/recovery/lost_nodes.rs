//! Keeps the servers that a recovery leaves behind from returning with their older data.

use super::Recovery;
use super::execute::others;
use super::plan::{Action, Plan};
use crate::doctor::{Deployment, Kind, Node};
use crate::lossless::error::{self, Result};
use client::reply::info_field;
use client::{Code, Error, retry};
use std::time::Instant;

/// A sentence for each shard of a cluster that no plan can cover.
pub(super) fn shards_without_servers(deployment: &Deployment) -> Vec<String> {
    let shards = deployment.serving().filter(|_| deployment.kind == Kind::Cluster);
    let gone = shards.filter(|shard| shard.servers().all(|it| deployment.nodes[it].is_down()));
    let sentence = |name| {
        format!(
            "Shard {name} has no running server that the cluster knows. If it has forgotten one, \
             add that with CLUSTER MEET. If all are gone for good, holdfast cluster fix \
             --fix-with-unreachable-masters assigns its slots again, without their keys."
        )
    };
    gone.map(|shard| sentence(&shard.name)).collect()
}

/// The nodes that a cluster gives up with its witnesses. They could take their slots back if they
/// returned, and would keep a self-managing cluster from forming again.
pub(super) fn to_forget<'d>(deployment: &'d Deployment, plans: &[Plan]) -> Vec<&'d Node> {
    let is_down = |node: &usize| deployment.nodes[*node].is_down();
    let shards = deployment.shards.iter().filter(|shard| {
        plans.iter().any(|plan| plan.name == shard.name) || shard.servers().all(|it| is_down(&it))
    });
    let lost = shards.flat_map(|shard| shard.servers()).filter(is_down);
    match leaves_mode(plans) && deployment.kind == Kind::Cluster {
        true => lost.map(|node| &deployment.nodes[node]).collect(),
        false => Vec::new(),
    }
}

/// The ID that a deployment gives up with its witnesses. A single server that kept it, such as a
/// spare, would pass it on to the others, and the lost servers could return as members.
pub(super) fn id_to_retire(plans: &[Plan]) -> Option<&str> {
    let mut copies = plans.iter().flat_map(|plan| &plan.copies).filter(|_| leaves_mode(plans));
    copies.find_map(|copy| copy.node.reading()?.info.field("deployment_id"))
}

fn leaves_mode(plans: &[Plan]) -> bool {
    !plans.is_empty() && plans.iter().all(|plan| plan.action == Action::Forget)
}

/// The shards are serving by now, so a second run would find nothing to do.
fn unfinished(cause: impl std::fmt::Display, command: &str) -> error::Error {
    error::Error::Refused(format!("{cause}. To complete the recovery, send {command}."))
}

impl Recovery<'_> {
    /// Takes all running servers out of the deployment with this ID. Until its manager has left,
    /// that may admit any of them again.
    pub(super) fn retire(
        &self,
        id: &str,
        plans: &[Plan],
        mut nodes: Vec<Node>,
        survey: impl Fn() -> Result<Deployment>,
    ) -> Result<()> {
        let remedy = format!("LOSSLESS FORGET to each server whose INFO has deployment_id:{id}");
        let mut replaced = plans.iter().filter(|it| it.kind == Kind::Cluster).flat_map(others);
        if let Some(copy) = replaced.find(|it| it.is_primary && !self.wait_for_demotion(&it.node)) {
            let cause = format!("{} still has its slots", copy.node.name());
            return Err(unfinished(cause, &format!("{remedy}, once that node is a replica")));
        }
        let deadline = Instant::now() + self.timeout;
        let is_member = |node: &&Node| {
            let info = self.access.servers.query_text(&node.address, &["INFO", "deployment"]);
            info.is_ok_and(|info| info_field(&info, "deployment_id") == Some(id))
        };
        loop {
            // A server that has left a replica set no longer lists the others.
            survey()?.nodes.into_iter().for_each(|node| super::merge(&mut nodes, node));
            nodes.retain(|node| node.reading().is_some());
            let members = Vec::from_iter(nodes.iter().filter(is_member));
            let Some(first) = members.first() else { return Ok(()) };
            if Instant::now() > deadline {
                return Err(unfinished(format!("{} is still a member", first.name()), &remedy));
            }
            let leave = |node| self.send(node, &["LOSSLESS", "FORGET"]);
            members.into_iter().try_for_each(leave).map_err(|error| unfinished(error, &remedy))?;
        }
    }

    /// Sends CLUSTER FORGET for these nodes to all running ones.
    pub(super) fn forget(&self, deployment: &Deployment, lost: &[&Node]) -> Result<()> {
        let ids = Vec::from_iter(lost.iter().filter_map(|lost| lost.id.as_deref()));
        let remedy = format!("CLUSTER FORGET to all running nodes for each of {}", ids.join(" "));
        for node in deployment.nodes.iter().filter(|node| node.reading().is_some()) {
            for id in &ids {
                let words = ["CLUSTER", "FORGET", id];
                let send = || match self.access.servers.query(&node.address, &words) {
                    Err(error) if error.is(Code::UnknownNode) => Ok(()),
                    result => result.map(drop),
                };
                // A replica refuses until it has heard of its new primary.
                let may_pass = |it: &Error| matches!(it, Error::Reply(..)) && !it.is(Code::NoPerm);
                retry(self.timeout, send, may_pass).map_err(|error| unfinished(error, &remedy))?;
            }
        }
        Ok(())
    }
}
