//! Formats the lossless mode of each shard as text or JSON.

use client::table::align;
use serde_json::{Value, json};
use survey::lossless::{Status, Witness};
use survey::units::name;
use survey::{Deployment, Shard};

/// The lossless mode of a shard; `null` if it is off.
pub fn lossless_json(deployment: &Deployment, shard: &Shard) -> Value {
    let Some(status) = deployment.lossless(shard) else { return Value::Null };
    let witness =
        |witness: &Witness| json!({"address": name(&witness.address), "state": witness.state});
    json!({
        "state": status.state.name(),
        "reason": status.reason,
        "term": status.term,
        "in_sync": in_sync(deployment, &status),
        "out_of_sync": out_of_sync(deployment, shard, &status),
        "witnesses": Value::from_iter(status.witnesses.iter().map(witness)),
        "uncommitted_bytes": status.uncommitted_bytes,
        "wait_ms": status.wait_ms,
    })
}

/// The shards that serve keys, each with its primary and its lossless mode.
pub fn shards_json(deployment: &Deployment) -> Value {
    Value::from_iter(deployment.serving().map(|shard| {
        let primary = deployment.nodes[shard.primary].name();
        let lossless = lossless_json(deployment, shard);
        json!({"name": shard.name, "primary": primary, "lossless": lossless})
    }))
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
