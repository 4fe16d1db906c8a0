//! The subcommands that other tools run in their own process, with the output going to an observer.

use crate::cluster::arguments::{Access, CommandLine, Options};
use crate::cluster::console::Console;
use crate::cluster::error::Result;
use client::{Connector, Endpoint};
use planner::{Address, text};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

/// Takes the place of the terminal.
pub trait Observer: Send + Sync {
    /// Text that the command would print. It need not end with a newline.
    fn output(&self, text: &str);
    /// How many of the slots have been migrated.
    fn progress(&self, done: usize, total: usize);
    /// What `--cluster-json` would print.
    fn result(&self, json: serde_json::Value);
    /// A flag that stops a migration between two batches, as Ctrl-C does.
    fn stop_flag(&self) -> Arc<AtomicBool>;
}

/// A change to a cluster. Nodes of the cluster are named by their IDs.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Operation {
    /// `add-node`
    AddNode {
        /// The empty node.
        node: Address,
        /// Its primary; without one, it becomes a primary without slots.
        replica_of: Option<String>,
    },
    /// `del-node`
    RemoveNode {
        /// The node.
        id: String,
        /// Whether its slots are first moved to the other primaries.
        drain: bool,
    },
    /// `reshard`
    MoveSlots {
        /// The source.
        from: String,
        /// The target.
        to: String,
        /// The number of slots.
        count: usize,
    },
    /// `rebalance`
    Rebalance {
        /// Whether primaries without slots get a share.
        use_empty: bool,
    },
}

impl Operation {
    /// Runs the operation on the cluster of `seed` without prompting, or with `dry_run` only plans
    /// it.
    pub fn run(
        &self,
        seed: &Endpoint,
        connector: &Connector,
        dry_run: bool,
        observer: Arc<dyn Observer>,
    ) -> Result<()> {
        let mut options = Options::default();
        options.access = Access::of(connector);
        options.output.yes = true;
        options.output.dry_run = dry_run;
        let (subcommand, words) = match self {
            Operation::AddNode { node, replica_of } => {
                options.master_id.clone_from(replica_of);
                ("add-node", vec![text(node), seed.to_string()])
            }
            Operation::RemoveNode { id, drain } => {
                options.drain = *drain;
                ("del-node", vec![seed.to_string(), id.clone()])
            }
            Operation::MoveSlots { from, to, count } => {
                options.transfer.from = Some(from.clone());
                options.transfer.to = Some(to.clone());
                options.transfer.slots = Some(*count);
                ("reshard", vec![seed.to_string()])
            }
            Operation::Rebalance { use_empty } => {
                options.balance.use_empty = *use_empty;
                ("rebalance", vec![seed.to_string()])
            }
        };
        let console = Console::observed(options.output, observer);
        // These subcommands return false only if a prompt is declined.
        let order = CommandLine { subcommand: subcommand.into(), words, options };
        crate::cluster::run(&order, console, Some(seed)).map(drop)
    }
}
