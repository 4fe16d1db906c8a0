//! Sends the commands of a recovery plan, and waits for their effect.

use super::{Recovery, Situation};
use crate::lossless::error::{Error, Result};
use crate::lossless::server;
use client::{Code, retry};
use disaster_recovery::{Action, ShardPlan};
use std::time::Instant;
use survey::{Kind, Node};
use transfer::discard::Proof;

impl Recovery<'_> {
    /// Refuses a plan that a server would reject, because it is loading or of the user. The probe
    /// has an invalid argument, and so no effect.
    pub(super) fn check_support(&self, situation: &Situation) -> Result<()> {
        for (index, step) in &situation.plan.steps {
            let node = &situation.nodes[*index];
            let probe = self.access.servers.query(node.endpoint(), &["LOSSLESS", "RECOVER", "-"]);
            let Err(error) = probe else { continue };
            if error.is(Code::Loading) || step.enters_generation() && error.is(Code::NoPerm) {
                return Err(Error::Refused(format!("Nothing was changed. {error}")));
            }
        }
        Ok(())
    }

    /// Carries out a plan, and waits until its shards serve.
    pub(super) fn execute(&self, situation: &Situation, proof: &Proof) -> Result<()> {
        self.send_commands(situation, proof)?;
        let mut possible = situation.plan.shards.iter().filter(|shard| shard.is_possible());
        possible.try_for_each(|shard| self.finish(situation, shard))
    }

    /// An interrupted run may have sent all its commands, while the kept copy is yet to be elected.
    pub(super) fn await_kept_copies(&self, situation: &Situation) -> Result<()> {
        let (connector, deadline) = (&self.access.servers, Instant::now() + self.timeout);
        for node in &situation.nodes {
            let has = |name| node.reading().is_some_and(|own| own.info.field(name).is_some());
            if has("lossless_generation") && !has("lossless_superseded") {
                server::wait_for(connector, node, deadline, "serving", |status| {
                    status.is_serving || !status.copies.first().is_some_and(|copy| node.is_at(copy))
                })?;
            }
        }
        Ok(())
    }

    /// The copies that are not kept are replaced as a consequence.
    pub(super) fn send_commands(&self, situation: &Situation, _proof: &Proof) -> Result<()> {
        Ok(situation.plan.carry_out(|index, words| self.send(&situation.nodes[index], words))?)
    }

    fn finish(&self, situation: &Situation, shard: &ShardPlan) -> Result<()> {
        let (chosen, kind) = (&situation.nodes[shard.chosen], situation.deployment.kind);
        let (connector, deadline) = (&self.access.servers, Instant::now() + self.timeout);
        server::wait_for(connector, chosen, deadline, "serving", |status| status.is_serving)?;
        let is_member = situation.servers[shard.chosen].deployment.is_some();
        // The servers of a cluster or replica set find their primary by themselves.
        if kind != Kind::Cluster && !is_member {
            for index in shard.copies.iter().filter(|index| **index != shard.chosen) {
                self.attach(&situation.nodes[*index], chosen)?;
            }
            shard.copies.iter().for_each(|index| self.save(&situation.nodes[*index]));
        }
        let name = chosen.name();
        let mut text =
            format!("Shard {} is served by {name}", super::report::name(situation, shard));
        if shard.action == Action::NewGeneration {
            text += ", which is its only witness. Replace the lost servers";
            if !is_member {
                text += ", and run holdfast lossless enable";
            }
        }
        (self.report)(&format!("{text}."));
        if is_member && shard.copies.len() == 1 {
            (self.report)(
                "With three or more copies declared, writes fail until a replica has joined. To \
                 accept them with one copy, send it CONFIG SET min-replicas-to-write 0.",
            );
        }
        let has_moved =
            shard.action == Action::NewGeneration && !situation.servers[shard.chosen].is_primary;
        if kind == Kind::Sentinel && has_moved {
            (self.report)(&format!(
                "[WARNING] Point the Sentinels to {name} with SENTINEL REMOVE and SENTINEL MONITOR."
            ));
        }
        Ok(())
    }

    /// Points a server to the new primary, at the address by which the shard knows that primary.
    fn attach(&self, replica: &Node, primary: &Node) -> Result<()> {
        let status = server::status(&self.access.servers, primary)?;
        let known = status.copies.first().filter(|_| status.is_serving);
        let (host, port) = known.unwrap_or(&primary.address);
        self.send(replica, &["REPLICAOF", host, &port.to_string()])?;
        Ok(())
    }

    /// A server that cannot save its configuration has still been recovered.
    fn save(&self, node: &Node) {
        if let Err(error) = server::save_configuration(&self.access.servers, node.endpoint()) {
            (self.report)(&format!("[WARNING] {error}. Update that file before a restart."));
        }
    }

    fn send(&self, node: &Node, words: &[&str]) -> client::Result<String> {
        // The record and the node IDs would fill the screen.
        let shown = if words.starts_with(&["LOSSLESS", "RECOVER"]) {
            words.len().min(4)
        } else {
            words.len()
        };
        (self.report)(&format!("{}: {}", node.name(), words[..shown].join(" ")));
        let connector = self.access.servers.with_timeout(server::CHANGE_TIMEOUT);
        let send = || match connector.query_text(node.endpoint(), words) {
            Err(error) if error.is(Code::UnknownNode) => Ok(String::new()),
            result => result,
        };
        // A replica refuses to forget its primary until it has learnt of the successor.
        let may_pass = |error: &client::Error| {
            words.starts_with(&["CLUSTER", "FORGET"])
                && matches!(error, client::Error::Reply(..))
                && !error.is(Code::NoPerm)
        };
        retry(self.timeout, send, may_pass)
    }
}
