//! The reply to `/api/state`.

use crate::dashboard::job::Jobs;
use crate::dashboard::monitor::Survey;
use crate::dashboard::series::Series;
use crate::dashboard::timeline::Timeline;
use crate::doctor;
use client::Address;
use serde_json::{Value, json};
use std::cmp::Reverse;
use survey::{Deployment, OpenSlot, Shard};

const MAX_SLOW_COMMANDS: usize = 50;

/// The part that changes with each survey.
pub(crate) fn survey(
    now: u64,
    seed: &Address,
    deployment: &Deployment,
    timeline: &Timeline,
    series: &Series,
) -> Value {
    let name = |node: usize| deployment.nodes[node].name();
    let shard = |shard: &Shard| {
        json!({
            "name": shard.name,
            "slots": shard.slots.runs(),
            "nodes": Value::from_iter(shard.servers().map(name)),
            "served": deployment.is_served(shard),
            "lossless": doctor::lossless_json(deployment, shard),
        })
    };
    let migrating = [deployment.open_slots.clone(), deployment.exported_slots()].concat();
    let migration = |open: &OpenSlot| {
        let (from, to) = (open.from.map(name), open.to.map(name));
        json!({"slot": open.slot, "from": from, "to": to})
    };
    let nodes = deployment.nodes.iter().map(|node| doctor::node_json(deployment, node));
    let failovers = timeline.failovers(deployment);
    json!({
        "time": now,
        "kind": deployment.kind.name(),
        "seed": survey::name(seed),
        "error": deployment.error(),
        "shards": Value::from_iter(deployment.shards.iter().map(shard)),
        "nodes": Value::from_iter(nodes),
        "migrations": Value::from_iter(migrating.iter().map(migration)),
        "slowlog": slow_log(deployment),
        "failovers": Value::from_iter(failovers.iter().map(doctor::failover_json)),
        "risks": Value::from_iter(doctor::risks(deployment).iter().map(doctor::risk_json)),
        "series": series.json(),
    })
}

/// Adds the job, whose progress is always current.
pub(crate) fn complete(survey: &Survey, actions: bool, jobs: &Jobs) -> Value {
    let mut state = survey.json.clone();
    state["actions"] = actions.into();
    state["job"] = jobs.status();
    state
}

fn slow_log(deployment: &Deployment) -> Value {
    let mut entries = Vec::new();
    for node in &deployment.nodes {
        entries.extend(
            node.latest.iter().flat_map(|reading| &reading.slow_log).map(|entry| (node, entry)),
        );
    }
    entries.sort_by_key(|(_, entry)| Reverse(entry.time));
    Value::from_iter(entries.iter().take(MAX_SLOW_COMMANDS).map(|(node, entry)| {
        json!({
            "node": node.name(),
            "time": entry.time.saturating_mul(1000),
            "duration_us": entry.duration_us,
            "command": entry.command,
            "client": entry.client,
        })
    }))
}
