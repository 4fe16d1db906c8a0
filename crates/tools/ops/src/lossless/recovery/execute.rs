//! Sends the commands of a recovery plan.

use super::Recovery;
use super::plan::{Action, Plan, ServerCopy};
use crate::discard::Proof;
use crate::doctor::{Kind, Node};
use crate::lossless::error::{Error, Result};
use crate::lossless::server;
use client::{Code, wait_until};
use std::time::Instant;

impl Recovery<'_> {
    /// Refuses a plan that the user could carry out only in part: after LOSSLESS FORGET, a second
    /// run would not find the shard. The commands have invalid arguments, and so no effect.
    pub(super) fn check_permissions(&self, plan: &Plan) -> Result<()> {
        let (chosen, is_cluster) = (&plan.copies[plan.chosen], plan.kind == Kind::Cluster);
        let probes: [(bool, &[&str]); 4] = [
            (!chosen.is_primary, &["CLIENT", "KILL", "TYPE", "-"]),
            (!chosen.is_primary && is_cluster, &["CLUSTER", "FAILOVER", "-"]),
            (is_cluster, &["CLUSTER", "FORGET", "-"]),
            (
                !is_cluster && (!chosen.is_primary || plan.copies.len() > 1),
                &["REPLICAOF", "-", "-"],
            ),
        ];
        let needed = probes.iter().filter(|(is_sent, _)| *is_sent && plan.action == Action::Forget);
        let send = |words| self.access.servers.query(chosen.node.endpoint(), words).err();
        match needed.filter_map(|(_, words)| send(*words)).find(|it| it.is(Code::NoPerm)) {
            Some(error) => Err(Error::Refused(format!("Nothing was changed. {error}"))),
            None => Ok(()),
        }
    }

    /// Carries out a plan, and waits until the shard serves. Its other copies are then discarded.
    pub(super) fn execute(&self, plan: &Plan, _proof: &Proof) -> Result<()> {
        let chosen = &plan.copies[plan.chosen];
        match (&plan.action, plan.kind) {
            (Action::None(_), _) => return Ok(()),
            (Action::Forget, _) => return self.leave_mode(plan),
            (Action::Promote, Kind::Cluster) => {
                self.send(&chosen.node, &["CLUSTER", "FAILOVER", "FORCE"])?
            }
            (Action::Promote, _) => self.send(&chosen.node, &["REPLICAOF", "NO", "ONE"])?,
            (Action::Takeover, _) => self.send(&chosen.node, &["LOSSLESS", "TAKEOVER", "FORCE"])?,
        }
        let (connector, deadline) = (&self.access.servers, Instant::now() + self.timeout);
        server::wait_for(connector, &chosen.node, deadline, "serving", |status| status.is_serving)?;
        // The servers of a cluster or replica set find their primary by themselves.
        if plan.kind != Kind::Cluster && !is_member(chosen) {
            others(plan).try_for_each(|other| self.attach(other, chosen))?;
            self.save(plan);
        }
        (self.report)(&format!("Shard {} is served by {}.", plan.name, chosen.node.name()));
        Ok(())
    }

    /// The other servers are told last if the chosen one has to replace their primary, which would
    /// otherwise accept writes meanwhile.
    fn leave_mode(&self, plan: &Plan) -> Result<()> {
        let chosen = &plan.copies[plan.chosen];
        let forget = |copy: &ServerCopy| self.send(&copy.node, &["LOSSLESS", "FORGET"]);
        if !chosen.is_primary {
            // A replica that still has a link, if only to a silent host, refuses to take over.
            self.send(&chosen.node, &["CLIENT", "KILL", "TYPE", "master"])?;
            forget(chosen)?;
            match plan.kind {
                Kind::Cluster => self.send(&chosen.node, &["CLUSTER", "FAILOVER", "TAKEOVER"])?,
                _ => self.send(&chosen.node, &["REPLICAOF", "NO", "ONE"])?,
            }
        }
        for other in others(plan) {
            if plan.kind != Kind::Cluster {
                self.attach(other, chosen)?;
            } else if other.is_primary && !self.wait_for_demotion(&other.node) {
                (self.report)(&format!(
                    "[WARNING] {} has not learned of its new primary, and stays blocked. Restore \
                     its cluster bus links, and send it LOSSLESS FORGET once it is a replica.",
                    other.node.name()
                ));
                continue;
            }
            forget(other)?;
        }
        if chosen.is_primary {
            forget(chosen)?;
        }
        self.save(plan);
        let name = chosen.node.name();
        let next = match is_member(chosen) {
            true => "the deployment then forms again",
            false => "run holdfast lossless enable --witnesses",
        };
        (self.report)(&format!(
            "Shard {} is served by {name}, with asynchronous replication. Replace the lost \
             servers, and {next}.",
            plan.name
        ));
        if plan.kind == Kind::Sentinel && !chosen.is_primary {
            (self.report)(&format!(
                "[WARNING] Point the Sentinels to {name} with SENTINEL REMOVE and SENTINEL MONITOR."
            ));
        }
        Ok(())
    }

    /// Returns whether a cluster node has given up its slots. Until then, only lossless mode keeps
    /// it from acknowledging writes.
    pub(super) fn wait_for_demotion(&self, node: &Node) -> bool {
        wait_until(self.timeout, || {
            let text = self.access.servers.query_text(node.endpoint(), &["CLUSTER", "NODES"]);
            let lines = text.iter().flat_map(|text| text.lines());
            let mut nodes = lines.filter_map(|line| planner::Node::read(line, &node.address.0));
            nodes.any(|it| node.id.as_ref() == Some(&it.id) && it.slots.is_empty())
        })
    }

    /// Points a server to the new primary, at the address by which the shard knows that.
    fn attach(&self, replica: &ServerCopy, primary: &ServerCopy) -> Result<()> {
        let status = server::status(&self.access.servers, &primary.node)?;
        let known = status.copies.first().filter(|_| status.is_serving);
        let (host, port) = known.unwrap_or(&primary.node.address);
        let replicate = ["REPLICAOF", host, &port.to_string()];
        // A member of a replica set accepts REPLICAOF only once it has left that. A former primary
        // would acknowledge writes between two separate requests.
        Ok(match is_member(replica) {
            true => self.send_all(&replica.node, &[&["LOSSLESS", "FORGET"], &replicate]),
            false => self.send(&replica.node, &replicate),
        }?)
    }

    /// A server that cannot save its configuration has still been recovered.
    fn save(&self, plan: &Plan) {
        for copy in &plan.copies {
            if let Err(error) =
                server::save_configuration(&self.access.servers, copy.node.endpoint())
            {
                (self.report)(&format!("[WARNING] {error}. Update that file before a restart."));
            }
        }
    }

    fn send(&self, node: &Node, words: &[&str]) -> client::Result<()> {
        self.send_all(node, &[words])
    }

    fn send_all(&self, node: &Node, pipeline: &[&[&str]]) -> client::Result<()> {
        for words in pipeline {
            (self.report)(&format!("{}: {}", node.name(), words.join(" ")));
        }
        let connector = self.access.servers.with_timeout(server::CHANGE_TIMEOUT);
        connector.connect(node.endpoint())?.query_all(pipeline).map(drop)
    }
}

fn is_member(copy: &ServerCopy) -> bool {
    copy.node.reading().is_some_and(|reading| reading.is_member())
}

pub(super) fn others(plan: &Plan) -> impl Iterator<Item = &ServerCopy> {
    let copies = plan.copies.iter().enumerate();
    copies.filter_map(|(index, copy)| (index != plan.chosen).then_some(copy))
}
