//! `holdfast lossless recover`: finds the servers, shows the [plan](Plan) for them, and
//! carries it out on confirmation.

mod execute;
mod report;

use crate::lossless::error::{Error, Result};
use client::Address;
use client::info::address;
use disaster_recovery::{Action, Choices, Plan, Server, Step};
use std::collections::BTreeSet;
use std::io::{BufRead, Write};
use std::time::Duration;
use survey::{Access, Deployment, Kind, Node};
use transfer::discard::Proof;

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
    /// With 'recover': start a new generation if no majority of the witnesses answers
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

/// A survey, and the plan that follows from it.
struct Situation {
    deployment: Deployment,
    /// The running servers, as the survey and as the plan have them.
    nodes: Vec<Node>,
    servers: Vec<Server>,
    plan: Plan,
}

impl Situation {
    /// Whether no shard of an earlier plan is down any longer. A shard whose servers have stopped
    /// answering is in no plan either, so each copy that was to be kept must have answered.
    fn has_recovered_since(&self, earlier: &Situation) -> bool {
        let mut kept = earlier.plan.shards.iter().map(|shard| &earlier.servers[shard.chosen].name);
        self.plan.steps.is_empty()
            && self.plan.shards.is_empty()
            && kept.all(|name| self.servers.iter().any(|server| server.name == *name))
    }

    /// What the operator confirms: the commands, and the servers that get none.
    fn essence(&self) -> impl PartialEq + use<> {
        let name = |index: &usize| self.servers[*index].name.clone();
        let mut steps: Vec<_> = (self.plan.steps.iter())
            .filter(|(_, step)| *step != Step::Enter)
            .map(|(index, step)| (name(index), format!("{:?}", std::mem::discriminant(step))))
            .collect();
        steps.sort();
        let shards = self.plan.shards.iter().filter(|shard| shard.is_possible());
        let unreachable = shards.flat_map(|shard| report::unreachable(self, shard));
        (steps, BTreeSet::from_iter(unreachable), self.plan.given_up.clone())
    }
}

impl Recovery<'_> {
    /// Recovers the shards that `survey` finds to be down. Returns whether all shards serve, or in
    /// a dry run, whether all can be recovered.
    pub(crate) fn run(&self, survey: impl Fn() -> Result<Deployment>) -> Result<bool> {
        let nonce = getrandom::u64().map_err(|error| Error::Refused(error.to_string()))?;
        let shown = self.plan(survey()?, nonce)?;
        self.check_choice(&shown)?;
        for line in report::lines(&shown) {
            (self.report)(&line);
        }
        let mut is_applied = !shown.plan.steps.is_empty() && !self.options.dry_run;
        if is_applied {
            self.check_support(&shown)?;
            let proof = self.confirm()?;
            // The operator may have taken minutes, in which a better copy may have returned.
            let current = self.plan(survey()?, nonce)?;
            if current.has_recovered_since(&shown) {
                // The election that an interrupted run had begun may have ended meanwhile.
                (self.report)("Nothing was changed, because no shard is down any longer.");
                self.await_kept_copies(&current)?;
                is_applied = false;
            } else if current.essence() == shown.essence() {
                self.execute(&current, &proof)?;
                self.include_newcomers(&self.plan(survey()?, nonce)?, &proof)?;
            } else {
                let text = "Nothing was changed, because the deployment has changed since the \
                            plan was made. Run the command again.";
                return Err(Error::Refused(text.into()));
            }
        } else if !self.options.dry_run && shown.plan.shards.is_empty() {
            self.await_kept_copies(&shown)?;
        }
        if self.is_json {
            println!("{}", report::json(&shown, is_applied));
        }
        let is_complete = shown.plan.shards.iter().all(|shard| shard.is_possible());
        Ok(is_complete && report::shards_without_servers(&shown.deployment).is_empty())
    }

    /// The manager may have admitted an empty server while the commands were being sent.
    fn include_newcomers(&self, after: &Situation, proof: &Proof) -> Result<()> {
        let changes_no_shard = after.plan.steps.iter().all(|(_, step)| *step == Step::Enter);
        if changes_no_shard { self.send_commands(after, proof) } else { Ok(()) }
    }

    fn plan(&self, deployment: Deployment, nonce: u64) -> Result<Situation> {
        let mut nodes = self.find_servers(&deployment);
        if let Some(node) = nodes.iter().find(|node| node.is_rejecting) {
            let (name, error) = (node.name(), node.error.as_deref().unwrap_or_default());
            return Err(Error::Refused(format!("{name} is running, but cannot be read: {error}")));
        }
        nodes.retain(|node| node.reading().is_some());
        let servers = nodes.iter().map(read_server).collect::<Result<Vec<Server>>>()?;
        let keep = self.options.keep.as_ref();
        let keep = keep.and_then(|keep| nodes.iter().position(|node| node.is_at(keep)));
        let choices = Choices { keep, witnesses_lost: self.options.witnesses_lost };
        let plan = Plan::new(&servers, choices, nonce);
        Ok(Situation { deployment, nodes, servers, plan })
    }

    /// Refuses a `--keep` that names no copy, so that a typing error does not select the default.
    fn check_choice(&self, situation: &Situation) -> Result<()> {
        let Some(keep) = &self.options.keep else { return Ok(()) };
        let Situation { nodes, plan, .. } = situation;
        let is_kept = |index: usize| nodes[index].is_at(keep);
        // After an interrupted run, the chosen server may be serving already.
        let is_recovered = |node: &Node| {
            let has_generation =
                node.reading().and_then(|own| own.info.field("lossless_generation"));
            let is_serving = node.lossless().is_some_and(|status| status.is_serving);
            node.is_at(keep) && is_serving && has_generation.is_some()
        };
        if plan.shards.iter().any(|shard| is_kept(shard.chosen)) || nodes.iter().any(is_recovered) {
            return Ok(());
        }
        let name = survey::name(keep);
        let down = plan.shards.iter().filter(|shard| shard.action != Action::Complete);
        let copies = down.flat_map(|shard| &shard.copies);
        let copies: Vec<String> = copies.map(|index| nodes[*index].name()).collect();
        let next = if copies.is_empty() {
            "No shard is down.".into()
        } else {
            format!("Choose one of {}.", copies.join(", "))
        };
        Err(Error::Refused(format!("{name} is no running server of a shard that is down. {next}")))
    }

    /// The servers of the deployment, and those that only their records or the operator name. A
    /// primary that does not serve has no replicas, so a survey may miss most of its shard.
    fn find_servers(&self, deployment: &Deployment) -> Vec<Node> {
        let servers = deployment.shards.iter().flat_map(|shard| shard.servers());
        let mut nodes: Vec<Node> = servers.map(|index| deployment.nodes[index].clone()).collect();
        if deployment.kind == Kind::Cluster {
            return self.with_new_cluster_nodes(nodes);
        }
        let mut wanted: Vec<Address> =
            self.options.also.iter().chain(&self.options.keep).cloned().collect();
        let mut read = 0;
        loop {
            for node in &nodes[read..] {
                wanted.extend(named_servers(node, deployment.is_declared()));
            }
            read = nodes.len();
            let Some(address) = wanted.pop() else { return nodes };
            if !nodes.iter().any(|node| node.is_at(&address)) {
                for node in survey::survey(&address, self.access).nodes {
                    merge(&mut nodes, node);
                }
            }
        }
    }

    /// Adds the nodes that have just joined, and that only some of the others know yet. The plan
    /// would otherwise give them up, as it does with every known node that has not been read.
    fn with_new_cluster_nodes(&self, mut nodes: Vec<Node>) -> Vec<Node> {
        let mut tried: BTreeSet<String> = nodes.iter().filter_map(|node| node.id.clone()).collect();
        let mut read = 0;
        while let Some(node) = nodes.get(read) {
            read += 1;
            let view = node.reading().map_or("", |reading| &reading.cluster_nodes);
            let lines =
                Vec::from_iter(view.lines().filter_map(|line| planner::Node::read(line, "")));
            for line in lines {
                if !line.is("handshake") && line.port != 0 && tried.insert(line.id.clone()) {
                    let address = (line.host, line.port);
                    let mut node = survey::Surveyor::new(address, self.access.clone()).read_seed();
                    // Another node may have taken the address of a lost one. A rejection does not
                    // show that, and makes the command refuse.
                    let own = node.reading().and_then(|reading| reading.own_line(&node.host));
                    if node.is_rejecting || own.is_some_and(|own| own.id == line.id) {
                        node.id = Some(line.id);
                        nodes.push(node);
                    }
                }
            }
        }
        nodes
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
    let run_id = |node: &Node| Some(node.reading()?.info.field("run_id")?.to_owned());
    let is_same = |known: &Node| {
        known.is_at(&node.address) || run_id(known).is_some_and(|id| Some(id) == run_id(&node))
    };
    if !nodes.iter().any(is_same) {
        nodes.push(node);
    }
}

/// The addresses at which the record of a server names others of its shard.
fn named_servers(node: &Node, is_declared: bool) -> Vec<Address> {
    let Some((reading, status)) = node.reading().zip(node.lossless()) else { return Vec::new() };
    let earlier = reading.info.with_prefix("lossless_earlier_copy");
    let mut addresses: Vec<Address> = earlier.filter_map(|(_, line)| address(line)).collect();
    if !status.is_serving {
        // The witnesses of a replica set are its servers, even those that have left it.
        if is_declared {
            addresses.extend(status.witness_addresses());
        }
        addresses.extend(status.copies.into_iter().chain(status.former));
    }
    addresses
}

fn read_server(node: &Node) -> Result<Server> {
    let unreadable = |why: &str| Error::Refused(format!("{} cannot be read: {why}", node.name()));
    let reading = node.reading().ok_or_else(|| unreadable("it does not answer"))?;
    if let Some(error) = reading.cluster_error() {
        return Err(unreadable(&error.to_string()));
    }
    let resolved = (node.host.clone(), node.address.1);
    let addresses = node.addresses().cloned().chain([resolved]).collect();
    Ok(Server::read(node.name(), addresses, &reading.info.0, &reading.cluster_nodes))
}
