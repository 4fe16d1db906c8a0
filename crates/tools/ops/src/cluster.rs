//! `holdfast cluster`, also run as `redis-cli --cluster` and `redis-trib.rb`: creates, checks and
//! changes clusters of Holdfast, Redis or Valkey nodes.
//!
//! The crate `planner` makes the plans; this module parses the arguments and executes them.

mod arguments;
mod atomic_mover;
mod backup;
mod console;
mod create;
mod error;
mod executor;
mod fix;
mod import;
mod inspect;
mod last_copy;
mod live_import;
mod lossless;
mod members;
mod nodes;
mod numbers;
mod operation;
mod primaries;
mod rebalance;
mod reshard;
mod roles;
mod session;
mod slot_costs;
mod slot_job;
mod slot_mover;

use arguments::{CommandLine, Options};
use client::{Connector, Endpoint, Pinned, json};
use console::Console;
use error::Result;
use executor::Executor;
use planner::Address;
use planner::create::Plan;
use serde::Serialize;
use session::Session;
use std::process::ExitCode;
use std::time::Duration;
use transfer::discard::Proof;

pub use error::Error;
pub(crate) use executor::interruption;
pub use operation::{Observer, Operation};
pub(crate) use rebalance::TransferJson;
pub(crate) use reshard::MoveJson;

/// How long nodes may take to agree after a change.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a node may take to serve after it has joined.
const SERVING_TIMEOUT: Duration = Duration::from_secs(10);

const USAGE: &str = "\
Cluster Manager Commands:
  create         host1:port1 ... hostN:portN
                 --cluster-replicas <arg>
                 --cluster-lossless - make it self-managing; lose no acknowledged write
                 --cluster-witnesses <host1:port1,...> - empty nodes that join only as witnesses
  check          <host:port> or <host> <port> - separated by either colon or space
                 --cluster-search-multiple-owners
  info           <host:port> or <host> <port> - separated by either colon or space
  fix            <host:port> or <host> <port> - separated by either colon or space
                 --cluster-search-multiple-owners
                 --cluster-fix-with-unreachable-masters
                 --cluster-replace - keys found on other nodes overwrite the owner's
  reshard        <host:port> or <host> <port> - separated by either colon or space
                 --cluster-from <arg>
                 --cluster-to <arg>
                 --cluster-slots <arg>
                 --cluster-yes
                 --cluster-timeout <arg>
                 --cluster-pipeline <arg>
                 --cluster-replace
                 --cluster-key-by-key - use MIGRATE even if atomic migration is possible
  rebalance      <host:port> or <host> <port> - separated by either colon or space
                 --cluster-weight <node1=w1...nodeN=wN>
                 --cluster-use-empty-masters
                 --cluster-timeout <arg>
                 --cluster-simulate
                 --cluster-pipeline <arg>
                 --cluster-threshold <arg>
                 --cluster-replace
                 --cluster-by <slots|memory|load> - what to even out
                 --cluster-primaries - spread the primaries over zones and hosts; moves no slot
                 --cluster-key-by-key
  add-node       new_host:new_port existing_host:existing_port
                 --cluster-slave
                 --cluster-master-id <arg>
  del-node       host:port node_id
                 --cluster-replace - delete a replica's keys even if its primary lacks them
                 --cluster-drain - first move its slots to the other primaries
                 --cluster-key-by-key
  call           host:port command arg arg .. arg
                 --cluster-only-masters
                 --cluster-only-replicas
  set-timeout    host:port milliseconds
  import         host:port
                 --cluster-from <arg>
                 --cluster-from-user <arg>
                 --cluster-from-pass <arg>
                 --cluster-from-askpass
                 --cluster-copy
                 --cluster-replace
                 --cluster-skip-existing - keep the keys that the cluster already has
                 --cluster-proxy <host1:port1,...> - import live through these proxies;
                   --cluster-from is then a nutcracker.yml or host1:port1,...
                 --cluster-ignore-other-databases
  backup         host:port backup_directory
  help           

For check, fix, reshard, del-node, set-timeout, info, rebalance, call, import, backup you can \
specify the host and port of any working node in the cluster.

Cluster Manager Options:
  --cluster-yes  Automatic yes to cluster commands prompts
  --cluster-dry-run
                 Print the plan without changing anything
  --cluster-json Print the result as JSON; other output goes to standard error
  --verbose      Print more detail
  -a <password>, --user <name>, -u <uri>, --askpass
                 Credentials for the nodes; REDISCLI_AUTH may hold the password
  --tls, --cacert <file>, --cert <file>, --key <file>
                 Connect with TLS; holdfast cli --help lists all TLS options

Options may appear anywhere, and the 'cluster-' prefix is optional.

";

/// Runs a subcommand with its arguments.
pub fn main(args: &[String]) -> ExitCode {
    if args.is_empty() {
        eprint!("{USAGE}");
        return ExitCode::FAILURE;
    }
    if ["help", "--help", "-h"].contains(&args[0].as_str()) || args[1..] == ["--help"] {
        print!("{USAGE}");
        return ExitCode::SUCCESS;
    }
    match CommandLine::read(args)
        .and_then(|order| run(&order, Console::new(order.options.output), None))
    {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            if error.is_finding() && !args.iter().any(|word| word.ends_with("-json")) {
                println!("{error}");
            } else {
                eprintln!("{error}");
            }
            ExitCode::FAILURE
        }
    }
}

/// `seed` is the server that the command line's address must lead to, if that is known.
fn run(order: &CommandLine, console: Console, seed: Option<&Endpoint>) -> Result<bool> {
    let options = &order.options;
    let mut cx = Context {
        options,
        console,
        session: Session::new(&options.access.connector(options.access.nodes.clone())),
        left: Vec::new(),
    };
    if let Some(Endpoint::Pinned(pinned)) = seed {
        cx.session.pin(Pinned::clone(pinned));
    }
    match order.subcommand.as_str() {
        "create" => create::run(&mut cx, &order.words),
        "check" => inspect::check(&mut cx, &order.node()?),
        "info" => inspect::info(&mut cx, &order.node()?),
        "fix" => fix::run(&mut cx, &order.node()?),
        "reshard" => reshard::run(&mut cx, &order.node()?),
        "rebalance" if options.balance.primaries => primaries::run(&mut cx, &order.node()?),
        "rebalance" => rebalance::run(&mut cx, &order.node()?),
        "add-node" => members::add(&mut cx, order.words()?),
        "del-node" | "del_node" => members::remove(&mut cx, order.words()?),
        "call" => nodes::call(&mut cx, &order.words),
        "set-timeout" => nodes::set_timeout(&mut cx, order.words()?),
        "import" if !options.transfer.proxies.is_empty() => {
            live_import::run(&mut cx, &order.node()?)
        }
        "import" => import::run(&mut cx, &order.node()?),
        "backup" => backup::run(&mut cx, order.words()?),
        "" => Err(format!("A subcommand is missing.\n{USAGE}").into()),
        verb => Err(format!("Unknown --cluster subcommand '{verb}'. Try 'help'.").into()),
    }
}

/// Checks, without changing anything, that all nodes of a plan are empty and in cluster mode.
pub fn check_empty(plan: &Plan, connector: &Connector) -> Result<EmptyNodes> {
    let mut session = Session::new(connector);
    let (_, proof) = create::read_empty_nodes(&mut session, plan.addresses())?;
    Ok(EmptyNodes { session, proof })
}

/// Nodes that [`check_empty`] has found empty.
pub struct EmptyNodes {
    session: Session,
    proof: Proof,
}

impl EmptyNodes {
    /// Creates the cluster, reporting progress to `report`.
    pub fn form(&mut self, plan: &Plan, report: impl FnMut(&str)) -> Result<()> {
        create::form(&mut self.session, plan, &self.proof, report)
    }

    /// The proof that their cluster configuration may be discarded.
    pub fn into_proof(self) -> Proof {
        self.proof
    }
}

/// Waits until the reachable `nodes` know that `replica` replicates from `primary`, both given by
/// their IDs. Returns a warning if some of them still do not.
pub fn wait_for_role(
    nodes: &[Address],
    replica: &str,
    primary: &str,
    connector: &Connector,
) -> Option<String> {
    let replicas = [(replica.into(), primary.into())];
    roles::wait_until_known(&mut Session::new(connector), nodes, &replicas)
}

/// The options, console and connections that every subcommand uses.
struct Context<'o> {
    options: &'o Options,
    console: Console,
    session: Session,
    /// Conflicting keys that a repair has left on nodes that do not serve them.
    left: Vec<String>,
}

impl Context<'_> {
    /// Creates an executor for a plan's steps.
    fn executor(&mut self) -> Executor<'_> {
        Executor {
            session: &mut self.session,
            console: &self.console,
            options: self.options,
            keys: 0,
            dots: false,
            left: &mut self.left,
        }
    }

    /// Prints the result as JSON, if `--cluster-json` was given.
    fn result<T: Serialize>(&self, result: impl FnOnce() -> T) {
        if let Some(observer) = &self.console.observer {
            observer.result(json::value(&result()));
        } else if self.options.output.json {
            println!("{}", json::compact(&result()));
        }
    }

    /// Waits until gossip has made all nodes agree after a change.
    fn settle(&mut self, seed: &Address) {
        // The next command reports any unreachable node.
        let _ = self.session.settled_topology(seed, SETTLE_TIMEOUT);
    }
}
