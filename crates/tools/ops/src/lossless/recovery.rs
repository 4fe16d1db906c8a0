//! `holdfast lossless recover`: finds the copies of each shard that is down, shows a plan, and
//! carries it out on confirmation.

mod execute;
mod lost_nodes;
mod plan;
mod report;

use crate::discard::Proof;
use crate::doctor::{Access, Deployment, Kind, Node};
use crate::lossless::error::{Error, Result};
use client::Address;
use plan::{Action, Plan};
use serde_json::{Value, json};
use std::io::{BufRead, Write};
use std::time::Duration;

/// The options of `recover`.
#[derive(clap::Args, Default, PartialEq)]
#[command(about = None, long_about = None)]
pub(crate) struct RecoverOptions {
    /// With 'recover': show the plan and change nothing
    #[arg(long)]
    dry_run: bool,
    /// With 'recover': do not ask for confirmation
    #[arg(long)]
    yes: bool,
    /// With 'recover': keep this server's data, even if another copy is better
    #[arg(long, value_name = "HOST:PORT", value_parser = parse_address)]
    keep: Option<Address>,
    /// With 'recover': leave lossless mode if no majority of the witnesses answers
    #[arg(long)]
    witnesses_lost: bool,
    /// With 'recover': further servers to compare, which the others do not know
    #[arg(long, value_name = "HOST:PORT,...", value_delimiter = ',', value_parser = parse_address)]
    also: Vec<Address>,
}

fn parse_address(word: &str) -> std::result::Result<Address, String> {
    client::address::parse_or(word, 6379).map_err(|error| error.to_string())
}

/// One run of the command.
pub(crate) struct Recovery<'r> {
    pub(crate) options: &'r RecoverOptions,
    pub(crate) access: &'r Access,
    /// How long a shard may take to serve after its recovery.
    pub(crate) timeout: Duration,
    pub(crate) is_json: bool,
    pub(crate) report: &'r dyn Fn(&str),
}

impl Recovery<'_> {
    /// Recovers the shards that `survey` finds to be down. Returns whether all shards serve, or in
    /// a dry run, whether all can be recovered.
    pub(crate) fn run(&self, survey: impl Fn() -> Result<Deployment>) -> Result<bool> {
        let deployment = survey()?;
        let plans = self.plan(&deployment)?;
        plans.iter().flat_map(report::lines).for_each(|line| (self.report)(&line));
        let gone = lost_nodes::shards_without_servers(&deployment);
        gone.iter().for_each(|line| (self.report)(line));
        let lost = lost_nodes::to_forget(&deployment, &plans);
        if !lost.is_empty() {
            let names = Vec::from_iter(lost.iter().map(|node| node.name())).join(", ");
            (self.report)(&format!("Plan: the cluster forgets {names} for good."));
        }
        let id = lost_nodes::id_to_retire(&plans);
        if id.is_some() {
            (self.report)("Plan: all running servers leave the deployment, to form a new one.");
        }
        let is_possible = |plan: &&Plan| !matches!(plan.action, Action::None(_));
        let possible: Vec<&Plan> = plans.iter().filter(is_possible).collect();
        let is_applied = !possible.is_empty() && !self.options.dry_run;
        if is_applied {
            possible.iter().try_for_each(|plan| self.check_permissions(plan))?;
            let proof = self.confirm()?;
            // The operator may have taken minutes, in which a better copy may have returned.
            let latest = survey()?;
            let current = self.plan(&latest)?;
            let is_back = |it: &Node| !it.is_down() && lost.iter().any(|lost| lost.id == it.id);
            if latest.nodes.iter().any(is_back)
                || !possible.iter().all(|plan| current.iter().any(|other| other.is_same(plan)))
            {
                let text = "Nothing was changed, because the deployment has changed since the \
                            plan was made. Run the command again.";
                return Err(Error::Refused(text.into()));
            }
            possible.iter().try_for_each(|plan| self.execute(plan, &proof))?;
            let forgotten = self.forget(&latest, &lost);
            id.map_or(Ok(()), |id| self.retire(id, &plans, latest.nodes, &survey))
                .and(forgotten)?;
        } else if plans.is_empty() && gone.is_empty() {
            (self.report)("No lossless shard is down.");
        }
        if self.is_json {
            let shards = Value::from_iter(plans.iter().map(report::json));
            println!("{:#}", json!({"applied": is_applied, "shards": shards}));
        }
        Ok(possible.len() == plans.len() && gone.is_empty())
    }

    fn plan(&self, deployment: &Deployment) -> Result<Vec<Plan>> {
        let nodes = self.find_servers(deployment);
        let plans = plan::plans(deployment, &nodes, self.options);
        match &self.options.keep {
            Some(keep) if !plans.iter().any(|plan| plan.copies[plan.chosen].node.is_at(keep)) => {
                let name = crate::doctor::name(keep);
                Err(Error::Refused(format!("{name} is no running server of a shard that is down.")))
            }
            _ => Ok(plans),
        }
    }

    /// The servers of the deployment, and those that only their records or the operator name. A
    /// primary that does not serve has no replicas, so a survey may miss most of its shard.
    fn find_servers(&self, deployment: &Deployment) -> Vec<Node> {
        let servers = deployment.shards.iter().flat_map(|shard| shard.servers());
        let mut nodes: Vec<Node> = servers.map(|it| deployment.nodes[it].clone()).collect();
        if deployment.kind == Kind::Cluster {
            return nodes;
        }
        let mut wanted: Vec<Address> =
            self.options.also.iter().chain(&self.options.keep).cloned().collect();
        let mut read = 0;
        loop {
            let statuses =
                nodes[read..].iter().filter_map(Node::lossless).filter(|it| !it.is_serving);
            for status in statuses {
                // The witnesses of a replica set are its servers, even those that have left it.
                let witnesses = deployment.is_declared().then(|| status.witness_addresses());
                wanted.extend(witnesses.into_iter().flatten());
                wanted.extend(status.copies.into_iter().chain(status.former));
            }
            read = nodes.len();
            let Some(address) = wanted.pop() else { return nodes };
            if !nodes.iter().any(|node| node.is_at(&address)) {
                let found = crate::doctor::survey(&address, self.access).nodes;
                found.into_iter().for_each(|node| merge(&mut nodes, node));
            }
        }
    }

    fn confirm(&self) -> Result<Proof> {
        let is_confirmed = self.options.yes || ask_to_proceed();
        let refusal = "Not confirmed, so nothing was changed";
        Proof::confirmed(is_confirmed, refusal, "--yes skips the question.")
            .map_err(|unproven| Error::Refused(unproven.to_string()))
    }
}

/// An answer that cannot be read is no.
fn ask_to_proceed() -> bool {
    let mut answer = String::new();
    eprint!("Proceed? (type 'yes' to accept): ");
    let read =
        std::io::stderr().flush().and_then(|()| std::io::stdin().lock().read_line(&mut answer));
    read.is_ok() && answer.trim() == "yes"
}

/// Adds a node unless it is known, perhaps at another address.
fn merge(nodes: &mut Vec<Node>, node: Node) {
    let run_id = |it: &Node| Some(it.reading()?.info.field("run_id")?.to_owned());
    let is_same = |it: &Node| {
        it.is_at(&node.address) || run_id(it).is_some_and(|id| Some(id) == run_id(&node))
    };
    if !nodes.iter().any(is_same) {
        nodes.push(node);
    }
}
