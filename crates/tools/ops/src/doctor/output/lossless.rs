//! Formats the lossless mode of each shard as text or JSON.

use client::table::align;
use serde::Serialize;
use survey::lossless::{Status, Witness};
use survey::units::name;
use survey::{Deployment, Shard};

/// A shard that serves keys.
#[derive(Serialize)]
pub struct ShardJson {
    name: String,
    primary: String,
    lossless: Option<LosslessJson>,
}

/// The state of a shard in lossless mode.
#[derive(Serialize)]
pub struct LosslessJson {
    state: &'static str,
    reason: Option<String>,
    term: Option<u64>,
    in_sync: Vec<String>,
    out_of_sync: Vec<String>,
    witnesses: Vec<WitnessJson>,
    uncommitted_bytes: u64,
    wait_ms: u64,
}

#[derive(Serialize)]
struct WitnessJson {
    address: String,
    state: String,
}

/// The lossless mode of a shard; `None` if it is off.
pub fn lossless_json(deployment: &Deployment, shard: &Shard) -> Option<LosslessJson> {
    let status = deployment.lossless(shard)?;
    let witness = |witness: &Witness| WitnessJson {
        address: name(&witness.address),
        state: witness.state.clone(),
    };
    Some(LosslessJson {
        state: status.state.name(),
        reason: status.reason.clone(),
        term: status.term,
        in_sync: in_sync(deployment, &status),
        out_of_sync: out_of_sync(deployment, shard, &status),
        witnesses: status.witnesses.iter().map(witness).collect(),
        uncommitted_bytes: status.uncommitted_bytes,
        wait_ms: status.wait_ms,
    })
}

/// The shards that serve keys, each with its primary and its lossless mode.
pub fn shards_json(deployment: &Deployment) -> Vec<ShardJson> {
    let one = |shard: &Shard| ShardJson {
        name: shard.name.clone(),
        primary: deployment.nodes[shard.primary].name(),
        lossless: lossless_json(deployment, shard),
    };
    deployment.serving().map(one).collect()
}

/// A table of the shards that serve keys. The witnesses of each are listed only if they differ.
pub fn lossless_table(deployment: &Deployment) -> Vec<String> {
    let list = |names: Vec<String>| if names.is_empty() { "-".into() } else { names.join(" ") };
    let mut rows = vec![["shard", "lossless", "in sync", "out of sync"].map(String::from)];
    let mut witnesses: Vec<(&str, String)> = Vec::new();
    for shard in deployment.serving() {
        let Some(status) = deployment.lossless(shard) else {
            let is_known = shard.servers().any(|node| deployment.nodes[node].reading().is_some());
            let state = if is_known { "off" } else { "unknown" };
            rows.push([&shard.name, state, "-", "-"].map(String::from));
            continue;
        };
        rows.push([
            shard.name.clone(),
            status.state.name().into(),
            list(in_sync(deployment, &status)),
            list(out_of_sync(deployment, shard, &status)),
        ]);
        witnesses.push((&shard.name, list(status.witnesses.iter().map(witness_text).collect())));
    }
    let mut lines = align(&rows);
    match witnesses.first() {
        Some((_, first)) if witnesses.iter().all(|(_, other)| other == first) => {
            lines.push(format!("Witnesses: {first}"));
        }
        _ => lines
            .extend(witnesses.iter().map(|(owner, all)| format!("Witnesses of {owner}: {all}"))),
    }
    lines
}

fn witness_text(witness: &Witness) -> String {
    if witness.is_ok() {
        name(&witness.address)
    } else {
        format!("{} ({})", name(&witness.address), witness.state)
    }
}

/// The in-sync set, by the names that the rest of the report uses, without the servers that have
/// lost their copies.
fn in_sync(deployment: &Deployment, status: &Status) -> Vec<String> {
    let known = |copy| deployment.find(copy).map(|index| deployment.nodes[index].name());
    let has_lost =
        |node: usize| deployment.nodes[node].lossless().is_some_and(|status| !status.is_in_sync);
    let copies = status.copies.iter().filter(|copy| !deployment.find(copy).is_some_and(has_lost));
    copies.map(|copy| known(copy).unwrap_or_else(|| name(copy))).collect()
}

fn out_of_sync(deployment: &Deployment, shard: &Shard, status: &Status) -> Vec<String> {
    let replicas = deployment.out_of_sync(shard, status);
    replicas.into_iter().map(|index| deployment.nodes[index].name()).collect()
}
