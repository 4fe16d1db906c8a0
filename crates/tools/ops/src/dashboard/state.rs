//! The reply to `/api/state`.

use crate::dashboard::job::{JobJson, Jobs};
use crate::dashboard::monitor::Survey;
use crate::dashboard::series::{Series, SeriesJson};
use crate::dashboard::timeline::Timeline;
use crate::doctor::{self, ClientJson, FailoverJson, LosslessJson, NodeJson, Overview, RiskJson};
use client::Address;
use planner::Slots;
use serde::Serialize;
use std::cmp::Reverse;
use survey::{Deployment, OpenSlot, Shard};

const MAX_SLOW_COMMANDS: usize = 50;

#[derive(Serialize)]
pub(crate) struct StateJson<'s> {
    #[serde(flatten)]
    survey: &'s SurveyJson,
    actions: bool,
    job: Option<JobJson>,
}

#[derive(Serialize)]
pub(crate) struct SurveyJson {
    time: u64,
    kind: &'static str,
    overview: Overview,
    seed: String,
    error: Option<String>,
    shards: Vec<ShardJson>,
    nodes: Vec<NodeJson>,
    migrations: Vec<MigrationJson>,
    clients: Vec<ClientJson>,
    slowlog: Vec<SlowCommandJson>,
    failovers: Vec<FailoverJson>,
    risks: Vec<RiskJson>,
    series: SeriesJson,
}

#[derive(Serialize)]
struct ShardJson {
    name: String,
    slots: Slots,
    nodes: Vec<String>,
    served: bool,
    lossless: Option<LosslessJson>,
}

#[derive(Serialize)]
struct MigrationJson {
    slot: u16,
    from: Option<String>,
    to: Option<String>,
}

#[derive(Serialize)]
struct SlowCommandJson {
    node: String,
    time: u64,
    duration_us: u64,
    command: Vec<String>,
    client: String,
}

/// The part that changes with each survey.
pub(crate) fn survey(
    now: u64,
    seed: &Address,
    deployment: &Deployment,
    timeline: &Timeline,
    series: &Series,
) -> SurveyJson {
    let name = |node: usize| deployment.nodes[node].name();
    let shard = |shard: &Shard| ShardJson {
        name: shard.name.clone(),
        slots: shard.slots.clone(),
        nodes: Vec::from_iter(shard.servers().map(name)),
        served: deployment.is_served(shard),
        lossless: doctor::lossless_json(deployment, shard),
    };
    let migrating = [deployment.open_slots.clone(), deployment.exported_slots()].concat();
    let migration = |open: &OpenSlot| {
        let (from, to) = (open.from.map(name), open.to.map(name));
        MigrationJson { slot: open.slot, from, to }
    };
    let nodes = deployment.nodes.iter().map(|node| doctor::node_json(deployment, node));
    let failovers = timeline.failovers(deployment);
    SurveyJson {
        time: now,
        kind: deployment.kind.name(),
        overview: Overview::of(deployment),
        seed: survey::name(seed),
        error: deployment.error().map(String::from),
        shards: Vec::from_iter(deployment.shards.iter().map(shard)),
        nodes: Vec::from_iter(nodes),
        migrations: Vec::from_iter(migrating.iter().map(migration)),
        clients: doctor::clients_json(deployment),
        slowlog: slow_log(deployment),
        failovers: Vec::from_iter(failovers.iter().map(doctor::failover_json)),
        risks: Vec::from_iter(doctor::risks(deployment).iter().map(doctor::risk_json)),
        series: series.json(),
    }
}

/// Adds the job, whose progress is always current.
pub(crate) fn complete<'s>(survey: &'s Survey, actions: bool, jobs: &Jobs) -> StateJson<'s> {
    StateJson { survey: &survey.json, actions, job: jobs.status() }
}

fn slow_log(deployment: &Deployment) -> Vec<SlowCommandJson> {
    let mut entries = Vec::new();
    for node in &deployment.nodes {
        entries.extend(
            node.latest.iter().flat_map(|reading| &reading.slow_log).map(|entry| (node, entry)),
        );
    }
    entries.sort_by_key(|(_, entry)| Reverse(entry.time));
    Vec::from_iter(entries.iter().take(MAX_SLOW_COMMANDS).map(|(node, entry)| SlowCommandJson {
        node: node.name(),
        time: entry.time.saturating_mul(1000),
        duration_us: entry.duration_us,
        command: entry.command.clone(),
        client: entry.client.clone(),
    }))
}
