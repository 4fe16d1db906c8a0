//! `rebalance --primaries`: spreads the primaries over zones and hosts by manual failovers.

use super::{Context, SETTLE_TIMEOUT, inspect};
use crate::cluster::error::{Error, Result};
use client::reply::info_field;
use client::wait_until;
use planner::primaries::{self, Failover};
use planner::{Address, Topology};
use serde::Serialize;
use std::collections::BTreeMap;

/// The output of `--cluster-json`.
#[derive(Serialize)]
struct PlanJson<'p> {
    simulated: bool,
    failovers: Vec<FailoverJson<'p>>,
}

#[derive(Serialize)]
struct FailoverJson<'p> {
    from: &'p str,
    to: &'p str,
}

/// Runs `rebalance --primaries`.
pub(super) fn run(cx: &mut Context<'_>, seed: &Address) -> Result<bool> {
    let mut topology = cx.session.settled_topology(seed, SETTLE_TIMEOUT / 4)?;
    inspect::show_unreachable(cx, &topology);
    if !inspect::examine(cx, &topology, true).is_empty() {
        return Err(Error::finding("*** Please fix your cluster problems before rebalancing"));
    }
    let zones = zones(cx, &topology)?;
    // The operator may have given another name of the seed's host.
    let seed_node = &mut topology.members[0].node;
    (seed_node.host, seed_node.port) = cx.session.announced(seed);
    let failovers = primaries::plan(&topology, &zones);
    if failovers.is_empty() {
        cx.console.line(
            "*** No failover needed! The primaries are spread as evenly as their replicas allow.",
        );
    }
    let simulated = cx.options.balance.simulate || cx.options.output.dry_run;
    for failover in &failovers {
        cx.console.line(format!("Failing over from {} to {}", failover.from, failover.to));
        if !simulated {
            fail_over(cx, failover)?;
            cx.settle(seed);
        }
    }
    let failovers = failovers
        .iter()
        .map(|failover| FailoverJson { from: &failover.from.id, to: &failover.to.id });
    cx.result(|| PlanJson { simulated, failovers: failovers.collect() });
    Ok(true)
}

/// The zone of each primary, and of each replica that is ready to take over.
fn zones(cx: &mut Context<'_>, topology: &Topology) -> Result<BTreeMap<String, String>> {
    let mut zones = BTreeMap::new();
    for node in topology.nodes() {
        let info = cx.session.query_text(&node.address(), &["INFO"])?;
        let field = |name| info_field(&info, name);
        let is_ready =
            field("master_link_status") == Some("up") && field("lossless_in_sync") != Some("0");
        if node.is_primary() || is_ready {
            zones.insert(node.id.clone(), field("availability_zone").unwrap_or_default().into());
        }
    }
    Ok(zones)
}

fn fail_over(cx: &mut Context<'_>, Failover { from, to }: &Failover<'_>) -> Result<()> {
    cx.session.query_text(&to.address(), &["CLUSTER", "FAILOVER"])?;
    let is_demoted =
        || cx.session.member(&from.address()).is_ok_and(|member| !member.node.is_primary());
    if wait_until(SETTLE_TIMEOUT, is_demoted) {
        Ok(())
    } else {
        Err(Error::finding(format!(
            "[ERR] {to} has not replaced {from} within {} s. Its log has the reason.",
            SETTLE_TIMEOUT.as_secs()
        )))
    }
}
