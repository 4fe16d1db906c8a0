//! `rebalance`: moves slots until every primary has its share.

use super::arguments::Measure;
use super::console::Console;
use super::executor::Progress;
use super::slot_mover::Mover;
use super::{Context, SETTLE_TIMEOUT, inspect, slot_costs};
use crate::cluster::error::{Error, Result};
use planner::rebalance::{self, RebalanceOptions, Transfer};
use planner::reshard::Move;
use planner::{Address, Node, Topology, rebalance_by_cost, text};
use serde::{Deserialize, Serialize};

/// Runs `rebalance`.
pub(super) fn run(cx: &mut Context<'_>, seed: &Address) -> Result<bool> {
    let topology = cx.session.settled_topology(seed, SETTLE_TIMEOUT / 4)?;
    inspect::show_unreachable(cx, &topology);
    let balance = &cx.options.balance;
    let options = RebalanceOptions {
        weights: balance.weights.clone(),
        use_empty: balance.use_empty,
        threshold: balance.threshold,
    };
    let mut plan = rebalance::plan(&topology, &options).map_err(Error::Finding)?;
    if !inspect::examine(cx, &topology, true).is_empty() {
        return Err(Error::finding("*** Please fix your cluster problems before rebalancing"));
    }
    let mut progress = Progress::new(&cx.console, 0)?;
    if let Some(measure) = balance.by {
        let costs = slot_costs::measure(cx, &topology, measure, &progress)?;
        plan = rebalance_by_cost::plan(&topology, &options, &costs).map_err(Error::Finding)?;
    }
    let simulate = balance.simulate || cx.options.output.dry_run;
    if plan.transfers.is_empty() {
        // A single slot can cost more than the difference between two nodes.
        let limit = if balance.by.is_some() { ", or as close as their slots allow" } else { "" };
        cx.console.line(format!(
            "*** No rebalancing needed! All nodes are within the {:.2}% threshold{limit}.",
            balance.threshold
        ));
    } else {
        cx.console.line(format!(
            ">>> Rebalancing across {} nodes. Total weight = {:.2}",
            plan.balances.len(),
            plan.total
        ));
    }
    if cx.options.output.verbose && !plan.transfers.is_empty() {
        for (node, balance) in &plan.balances {
            let at = text(&node.address());
            let unit = match cx.options.balance.by {
                None => "slots",
                Some(Measure::Memory) => "bytes",
                Some(Measure::Load) => "microseconds of CPU time",
            };
            cx.console.line(format!("{at} balance is {balance} {unit}"));
        }
    }
    run_transfers(cx, (seed, &topology), &plan.transfers, simulate, &mut progress)?;
    cx.result(|| plan_json(&plan.transfers, simulate));
    Ok(true)
}

/// Migrates the slots of a plan, or with `simulate` only prints it.
pub(super) fn run_transfers(
    cx: &mut Context<'_>,
    (seed, topology): (&Address, &Topology),
    transfers: &[Transfer<'_>],
    simulate: bool,
    progress: &mut Progress,
) -> Result<()> {
    let nodes: Vec<Node> = topology.nodes().cloned().collect();
    progress.begin(&cx.console, transfers.iter().map(|transfer| transfer.slots.len()).sum());
    let result = transfers
        .iter()
        .try_for_each(|transfer| run_transfer(cx, transfer, &nodes, simulate, progress));
    if progress.done > 0 {
        cx.settle(seed);
    }
    result
}

fn run_transfer(
    cx: &mut Context<'_>,
    transfer: &Transfer<'_>,
    nodes: &[Node],
    simulate: bool,
    progress: &mut Progress,
) -> Result<()> {
    let (from, to) = (text(&transfer.from.address()), text(&transfer.to.address()));
    cx.console.line(format!("Moving {} slots from {from} to {to}", transfer.slots.len()));
    if simulate {
        if cx.console.observer.is_none() {
            cx.console.line("#".repeat(transfer.slots.len()));
        }
        return Ok(());
    }
    let draws = cx.console.can_draw_progress();
    let end = |console: &Console| {
        if !draws {
            console.part("#")
        }
    };
    let mover = Mover { to: transfer.to, nodes, begin: &|_, _| {}, end: &end };
    let moves: Vec<Move<'_>> = transfer.slots.iter().map(|slot| (*slot, transfer.from)).collect();
    let mut executor = cx.executor();
    mover.run(&mut executor, progress, &moves)?;
    executor.console.part("\n");
    Ok(())
}

/// The output of `--cluster-json`.
#[derive(Serialize)]
struct PlanJson {
    simulated: bool,
    transfers: Vec<TransferJson>,
}

/// How many slots move between the nodes with these IDs.
#[derive(Serialize, Deserialize)]
pub(crate) struct TransferJson {
    pub(crate) from: String,
    pub(crate) to: String,
    pub(crate) slots: usize,
}

fn plan_json(transfers: &[Transfer<'_>], simulated: bool) -> PlanJson {
    let one = |transfer: &Transfer<'_>| TransferJson {
        from: transfer.from.id.clone(),
        to: transfer.to.id.clone(),
        slots: transfer.slots.len(),
    };
    PlanJson { simulated, transfers: transfers.iter().map(one).collect() }
}
