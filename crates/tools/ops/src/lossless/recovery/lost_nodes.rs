//! Keeps the servers that a recovery leaves behind from returning with their older data.

use super::Recovery;
use super::execute::others;
use super::plan::{Action, Plan};
use crate::doctor::{Deployment, Kind, Node};
use crate::lossless::error::{self, Result};
use crate::lossless::server::CHANGE_TIMEOUT;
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
        loop {
            // A server that has left a replica set no longer lists the others.
            survey()?.nodes.into_iter().for_each(|node| super::merge(&mut nodes, node));
            nodes.retain(|node| node.reading().is_some());
            let members = self.members(&nodes, id).map_err(|error| unfinished(error, &remedy))?;
            let Some(first) = members.first() else { return Ok(()) };
            if Instant::now() > deadline {
                return Err(unfinished(format!("{} is still a member", first.name()), &remedy));
            }
            self.leave_together(&members).map_err(|error| unfinished(error, &remedy))?;
        }
    }

    /// Connects to all before it sends anything, so that the manager has no time to admit the first
    /// again while the last is still a member.
    fn leave_together(&self, members: &[&Node]) -> client::Result<()> {
        let connector = self.access.servers.with_timeout(CHANGE_TIMEOUT);
        let mut connections = Vec::new();
        for node in members {
            connections.push(connector.connect(node.endpoint())?);
            (self.report)(&format!("{}: LOSSLESS FORGET", node.name()));
        }
        for connection in &mut connections {
            connection.send(&[b"LOSSLESS", b"FORGET"]).map_err(|error| connection.broken(error))?;
        }
        connections.iter_mut().try_for_each(|connection| connection.next_reply().map(drop))
    }

    /// The nodes that still belong to the deployment with this ID.
    fn members<'n>(&self, nodes: &'n [Node], id: &str) -> client::Result<Vec<&'n Node>> {
        let mut members = Vec::new();
        for node in nodes {
            let info = self.access.servers.query_text(node.endpoint(), &["INFO", "deployment"])?;
            if info_field(&info, "deployment_id") == Some(id) {
                members.push(node);
            }
        }
        Ok(members)
    }

    /// Sends CLUSTER FORGET for these nodes to all running ones.
    pub(super) fn forget(&self, deployment: &Deployment, lost: &[&Node]) -> Result<()> {
        let ids = Vec::from_iter(lost.iter().filter_map(|lost| lost.id.as_deref()));
        let remedy = format!("CLUSTER FORGET to all running nodes for each of {}", ids.join(" "));
        for node in deployment.nodes.iter().filter(|node| node.reading().is_some()) {
            for id in &ids {
                let words = ["CLUSTER", "FORGET", id];
                let send = || match self.access.servers.query(node.endpoint(), &words) {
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
