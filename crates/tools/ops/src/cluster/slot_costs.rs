//! Measures each slot's memory or load with CLUSTER SLOT-STATS, for `rebalance --cluster-by`.

use super::Context;
use super::arguments::Measure;
use super::executor::Progress;
use super::session::{Session, refused};
use crate::cluster::error::{Error, Result};
use client::reply::field;
use client::wait_until;
use planner::{Address, Topology, text};
use std::time::Duration;
use wire::slot::SLOTS;
use wire::value::Value;

const DIRECTIVE: &str = "cluster-slot-stats-enabled";
/// How long the load is observed.
const SAMPLE_TIME: Duration = Duration::from_secs(5);

/// Returns the bytes of each slot, or its CPU time in microseconds during the sample. A node that
/// does not report the metric has it enabled meanwhile.
pub(super) fn measure(
    cx: &mut Context<'_>,
    topology: &Topology,
    measure: Measure,
    progress: &Progress,
) -> Result<Vec<u64>> {
    let owners = topology.primaries().filter(|node| !node.slots.is_empty());
    let owners: Vec<Address> = owners.map(planner::Node::address).collect();
    let mut changed = Vec::new();
    let costs = owners
        .iter()
        .try_for_each(|node| enable(&mut cx.session, node, measure, &mut changed))
        .and_then(|()| sample(cx, &owners, measure, progress));
    for (node, value) in changed {
        if cx.session.query_text(&node, &["CONFIG", "SET", DIRECTIVE, &value]).is_err() {
            cx.console.line(format!("[WARNING] {DIRECTIVE} is still yes on {}.", text(&node)));
        }
    }
    costs
}

fn sample(
    cx: &mut Context<'_>,
    owners: &[Address],
    measure: Measure,
    progress: &Progress,
) -> Result<Vec<u64>> {
    let read_all = |session: &mut Session| {
        let mut costs = vec![0; SLOTS];
        for node in owners {
            let values = read(session, node, measure)?.ok_or_else(|| unsupported(node, measure))?;
            for (slot, value) in values {
                costs[slot] = value;
            }
        }
        Ok(costs)
    };
    if measure == Measure::Memory {
        return read_all(&mut cx.session);
    }
    let before: Result<Vec<u64>> = read_all(&mut cx.session);
    let before = before?;
    cx.console.line(format!(">>> Measuring the load for {} seconds", SAMPLE_TIME.as_secs()));
    if wait_until(SAMPLE_TIME, || progress.is_interrupted()) {
        return Err("*** Interrupted: no slots were moved.".into());
    }
    let after = read_all(&mut cx.session)?;
    Ok(after.iter().zip(before).map(|(after, before)| after.saturating_sub(before)).collect())
}

/// Enables the metric if necessary, and adds the directive's earlier value to `changed`.
fn enable(
    session: &mut Session,
    node: &Address,
    measure: Measure,
    changed: &mut Vec<(Address, String)>,
) -> Result<()> {
    if read(session, node, measure)?.is_none() {
        let reply = session.call(node, &[b"CONFIG", b"GET", DIRECTIVE.as_bytes()], None)?;
        let value = field(&reply, DIRECTIVE).ok_or_else(|| unsupported(node, measure))?;
        session.query_text(node, &["CONFIG", "SET", DIRECTIVE, "yes"])?;
        changed.push((node.clone(), value));
    }
    Ok(())
}

/// The metric for each of a node's slots, if the node reports it.
fn read(
    session: &mut Session,
    node: &Address,
    measure: Measure,
) -> Result<Option<Vec<(usize, u64)>>> {
    let words: [&[u8]; 5] = [b"CLUSTER", b"SLOT-STATS", b"SLOTSRANGE", b"0", b"16383"];
    let reply = session.call(node, &words, None)?;
    let Value::Array(entries) = &reply else {
        return Err(refused(node, &reply).followed_by(format!("\n{}", unsupported(node, measure))));
    };
    let value = |entry: &Value| {
        let Value::Array(pair) = entry else { return None };
        let [Value::Integer(slot), metrics] = &pair[..] else { return None };
        let slot = usize::try_from(*slot).ok().filter(|slot| *slot < SLOTS)?;
        Some((slot, field(metrics, metric(measure))?.parse().ok()?))
    };
    Ok(entries.iter().map(value).collect())
}

fn metric(measure: Measure) -> &'static str {
    match measure {
        Measure::Memory => "memory-bytes",
        Measure::Load => "cpu-usec",
    }
}

fn unsupported(node: &Address, measure: Measure) -> Error {
    Error::Finding(format!(
        "[ERR] Node {} does not report {} in CLUSTER SLOT-STATS. Rebalance without --cluster-by.",
        text(node),
        metric(measure)
    ))
}
