//! `rebalance`: moves slots until every primary has its share.

use super::console::Console;
use super::executor::Progress;
use super::slot_mover::Mover;
use super::{Context, SETTLE_TIMEOUT, inspect};
use crate::error::{Error, Result};
use admin::rebalance::{self, RebalanceOptions, Transfer};
use admin::reshard::Move;
use admin::{Address, Node, text};
use serde_json::{Value, json};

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
    let plan = rebalance::plan(&topology, &options).map_err(Error::Finding)?;
    if !inspect::examine(cx, &topology, true).is_empty() {
        return Err(Error::finding("*** Please fix your cluster problems before rebalancing"));
    }
    let simulate = balance.simulate || cx.options.output.dry_run;
    if plan.transfers.is_empty() {
        cx.console.line(format!(
            "*** No rebalancing needed! All nodes are within the {:.2}% threshold.",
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
            cx.console.line(format!("{at} balance is {balance} slots"));
        }
    }
    let nodes: Vec<Node> = topology.nodes().cloned().collect();
    let total = plan.transfers.iter().map(|transfer| transfer.slots.len()).sum();
    let mut progress = Progress::new(&cx.console, total)?;
    let mut result = Ok(());
    for transfer in &plan.transfers {
        result = run_transfer(cx, transfer, &nodes, simulate, &mut progress);
        if result.is_err() {
            break;
        }
    }
    if progress.done > 0 {
        cx.settle(seed);
    }
    result?;
    cx.result(|| plan_json(&plan.transfers, simulate));
    Ok(true)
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
        cx.console.line("#".repeat(transfer.slots.len()));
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

fn plan_json(transfers: &[Transfer<'_>], simulated: bool) -> Value {
    let one = |transfer: &Transfer<'_>| {
        json!({
            "from": transfer.from.id,
            "to": transfer.to.id,
            "slots": transfer.slots.len(),
        })
    };
    json!({
        "simulated": simulated,
        "transfers": transfers.iter().map(one).collect::<Value>(),
    })
}
