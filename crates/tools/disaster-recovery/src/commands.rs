//! Turns the plans of the shards into commands.
//!
//! A run that has to keep a copy starts a generation of its own, even if an interrupted run has
//! started one before. One run keeps one copy of a shard, so no generation has two primaries for
//! the same shard.

use crate::server::Server;
use crate::shards::{Action, Choices, ShardPlan, Survey, participants};
use lossless::{DeploymentId, Generation};
use std::collections::{BTreeMap, BTreeSet};

/// A whole recovery. Servers are named by their indexes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Plan {
    /// The shards that need the operator.
    pub shards: Vec<ShardPlan>,
    /// The IDs of the cluster nodes that are removed for good.
    pub given_up: BTreeSet<String>,
    /// The commands, each with its server, in their order.
    pub steps: Vec<(usize, Step)>,
    generation: Generation,
}

/// A command.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Step {
    /// LOSSLESS RECOVER: the server enters the generation, and its shard stays as it is.
    Enter,
    /// The same, and its copy founds the successor of its shard.
    Keep,
    /// The same, and it joins the shard whose record the server with this index has replied with.
    Follow(usize),
    /// CLUSTER FORGET with this ID, for a node of Redis or Valkey.
    Forget(String),
    /// Another command.
    Other(&'static [&'static str]),
}

impl Plan {
    /// Plans the recovery of these servers. `nonce` must be random.
    pub fn new(servers: &[Server], choices: Choices, nonce: u64) -> Self {
        let participants = participants(servers, choices);
        let shards = Survey { servers, participants: &participants, choices }.plans();
        let present: Vec<&Server> = participants.iter().map(|index| &servers[*index]).collect();
        let mut generation = current_generation(&present);
        let mut given_up: BTreeSet<String> =
            present.iter().flat_map(|server| server.given_up.clone()).collect();
        if shards.iter().any(|shard| shard.action == Action::NewGeneration) {
            generation = Generation { number: generation.number + 1, nonce };
            given_up.extend(lost_nodes(servers, &present, &shards));
        }
        given_up
            .retain(|id| !present.iter().filter_map(|server| server.node()).any(|me| me.id == *id));
        let steps = shards.iter().flat_map(|shard| steps(shard, servers)).collect();
        let mut plan = Plan { shards, given_up, steps, generation };
        for index in participants {
            plan.include(index, &servers[index]);
        }
        plan
    }

    /// Adds the commands for a server that no shard's plan brings into the generation.
    fn include(&mut self, index: usize, server: &Server) {
        let known = server.nodes.iter().map(|node| &node.id);
        let unaware =
            known.filter(|id| self.given_up.contains(*id) && !server.given_up.contains(id));
        let unaware: Vec<&String> = unaware.collect();
        if server.state.is_none() {
            return self
                .steps
                .extend(unaware.into_iter().map(|id| (index, Step::Forget(id.clone()))));
        }
        let is_entering =
            |(other, step): &(usize, Step)| *other == index && step.enters_generation();
        // Interrupted runs may have left IDs of which none supersedes the other.
        let is_behind = server.deployment.is_some_and(|id| id.0 != self.generation.nonce);
        // Such a server would resume in a shard that has been superseded, or is about to be.
        let mut undecided =
            self.shards.iter().filter(|shard| !shard.is_possible() && !shard.is_settled);
        let is_undecided = undecided.any(|shard| shard.copies.contains(&index));
        if (is_behind || !unaware.is_empty())
            && !is_undecided
            && !self.steps.iter().any(is_entering)
        {
            self.steps.push((index, Step::Enter));
        }
    }

    /// Sends the commands through `send`, which returns the reply. Stops at the first error.
    ///
    /// # Errors
    /// That error.
    pub fn carry_out<E>(
        &self,
        mut send: impl FnMut(usize, &[&str]) -> Result<String, E>,
    ) -> Result<(), E> {
        let generation = self.generation.to_string();
        let mut records: BTreeMap<usize, String> = BTreeMap::new();
        for (server, step) in &self.steps {
            let recover = ["LOSSLESS", "RECOVER", generation.as_str()];
            let mut words = match step {
                Step::Enter => recover.to_vec(),
                Step::Keep => [&recover[..], &["KEEP"]].concat(),
                Step::Follow(source) => [&recover[..], &["FOLLOW", &records[source]]].concat(),
                Step::Forget(id) => vec!["CLUSTER", "FORGET", id],
                Step::Other(words) => words.to_vec(),
            };
            if step.enters_generation() && !self.given_up.is_empty() {
                words.push("GIVEUP");
                words.extend(self.given_up.iter().map(String::as_str));
            }
            let reply = send(*server, &words)?;
            records.insert(*server, reply);
        }
        Ok(())
    }
}

impl Step {
    /// Whether the command is LOSSLESS RECOVER.
    pub fn enters_generation(&self) -> bool {
        matches!(self, Step::Enter | Step::Keep | Step::Follow(_))
    }
}

/// The latest generation. In a self-managing deployment, its nonce is the latest ID.
fn current_generation(present: &[&Server]) -> Generation {
    let shards = present.iter().filter_map(|server| server.shard.as_ref());
    let latest = shards.map(|shard| shard.generation).max().unwrap_or_default();
    let is_former = |id: &DeploymentId| present.iter().any(|server| server.former_ids.contains(id));
    let ids = present.iter().filter_map(|server| server.deployment).filter(|id| !is_former(id));
    let id = ids.max_by_key(|id| (id.0 == latest.nonce, id.0));
    id.map_or(latest, |id| Generation { nonce: id.0, ..latest })
}

/// The cluster nodes that do not answer, other than those of a shard that goes on with its
/// witnesses. A self-managing cluster gives up those too, because it changes its ID.
fn lost_nodes(servers: &[Server], present: &[&Server], shards: &[ShardPlan]) -> Vec<String> {
    let primary_of = |node: &planner::Node| node.primary.clone().unwrap_or_else(|| node.id.clone());
    let recovered = shards.iter().filter(|shard| shard.action == Action::NewGeneration);
    let recovered: Vec<&str> = recovered
        .flat_map(|shard| &shard.copies)
        .map(|index| servers[*index].name.as_str())
        .collect();
    let going_on = present
        .iter()
        .filter(|server| server.deployment.is_none() && !recovered.contains(&server.name.as_str()));
    let going_on: Vec<String> =
        going_on.filter_map(|server| server.node()).map(primary_of).collect();
    let known = present.iter().flat_map(|server| &server.nodes);
    let is_lost = |node: &&planner::Node| {
        !node.flags.iter().any(|flag| flag == "handshake") && !going_on.contains(&primary_of(node))
    };
    known.filter(is_lost).map(|node| node.id.clone()).collect()
}

fn steps(shard: &ShardPlan, servers: &[Server]) -> Vec<(usize, Step)> {
    let (chosen, mut steps) = (shard.chosen, Vec::new());
    if !shard.is_possible() {
        return steps;
    }
    // A superseded server keeps its data when it joins a shard that is down. It may be the best.
    if !shard.superseded.is_empty() {
        steps.push((shard.newest, Step::Enter));
        steps.extend(shard.superseded.iter().map(|index| (*index, Step::Follow(shard.newest))));
    }
    match shard.action {
        Action::NewGeneration => {
            steps.push((chosen, Step::Keep));
            let others = shard.copies.iter().filter(|index| **index != chosen);
            steps.extend(others.map(|index| (*index, Step::Follow(chosen))));
        }
        Action::Takeover => steps.push((chosen, Step::Other(&["LOSSLESS", "TAKEOVER", "FORCE"]))),
        Action::Promote if servers[chosen].is_clustered() => {
            steps.push((chosen, Step::Other(&["CLUSTER", "FAILOVER", "FORCE"])));
        }
        Action::Promote => steps.push((chosen, Step::Other(&["REPLICAOF", "NO", "ONE"]))),
        Action::Complete | Action::None(_) => {}
    }
    steps
}
