//! Predicts when a primary's memory is full, and names the keys that are growing.

use super::{Report, Severity};
use client::info::{attribute, number};
use survey::Reading;
use survey::units::size;

/// A later end of the memory is not reported, in seconds.
const HORIZON: u64 = 6 * 3600;
/// A shorter measurement may only have seen one burst of writes, in seconds.
const MIN_MEASUREMENT: u64 = 60;
const SHOWN_PREFIXES: usize = 3;

pub(super) fn check(report: &mut Report<'_>) {
    let deployment = report.deployment;
    for node in deployment.serving().map(|shard| shard.primary) {
        if let Some(finding) = deployment.nodes[node].reading().and_then(finding) {
            let message = format!("{} {finding}.", report.name(node));
            let remedy = "Find out why these keys grow: a queue may lack its consumers, or a key \
                          its expiry. Otherwise raise maxmemory, or add a shard.";
            report.add("memory-growth", Severity::Warning, message, remedy);
        }
    }
}

fn finding(reading: &Reading) -> Option<String> {
    let info = &reading.info;
    // A cache is meant to fill its memory.
    info.field("maxmemory_policy").filter(|policy| !policy.starts_with("allkeys-"))?;
    let (growth, seconds) = (
        info.number("keys_growth_bytes")?,
        info.number("keys_growth_seconds").filter(|own| *own >= MIN_MEASUREMENT)?,
    );
    let free = reading.memory_limit()?.saturating_sub(reading.counted_memory()?);
    let seconds_left = (free * seconds).checked_div(growth).filter(|left| *left < HORIZON)?;
    let describe = |(_, line): (_, &str)| {
        let per_minute = number(line, "growth") * 60 / seconds;
        let (pattern, bytes) = (attribute(line, "pattern")?, number(line, "bytes"));
        Some(format!("{pattern} ({}, +{} a minute)", size(bytes), size(per_minute)))
    };
    let prefixes = info.with_prefix("keyprefix").take(SHOWN_PREFIXES).filter_map(describe);
    Some(format!(
        "will reach maxmemory in about {} min, at the rate of the last {} min. These keys have \
         grown: {}",
        seconds_left.div_ceil(60),
        seconds / 60,
        Vec::from_iter(prefixes).join(", ")
    ))
}
