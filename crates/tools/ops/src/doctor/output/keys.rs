//! Formats the hottest and largest keys and slots.

use crate::doctor::keys::{Ranked, Rankings};
use client::table::align;
use serde::Serialize;
use survey::units::size;

/// Longer key names are cut in the text.
const NAME_WIDTH: usize = 80;

#[derive(Serialize)]
pub(crate) struct RankingsJson<'r> {
    hottest_keys: Vec<KeyJson<'r>>,
    hottest_slots: Vec<SlotJson<'r>>,
    largest_keys: Vec<KeyJson<'r>>,
    largest_slots: Vec<SlotJson<'r>>,
    omissions: &'r [String],
}

#[derive(Serialize)]
struct KeyJson<'r> {
    key: &'r str,
    database: Option<u32>,
    node: &'r str,
    #[serde(flatten)]
    weight: Weight,
}

#[derive(Serialize)]
struct SlotJson<'r> {
    slot: Option<u16>,
    node: &'r str,
    #[serde(flatten)]
    weight: Weight,
}

/// The unit is the name of the field.
#[derive(Serialize)]
#[serde(rename_all = "snake_case")]
enum Weight {
    UsPerSec(u64),
    Bytes(u64),
}

/// The `keys` of `doctor --keys --json`.
pub(crate) fn keys_json<'r>(rankings: &'r Rankings) -> RankingsJson<'r> {
    let keys = |ranking: &'r [Ranked], unit: fn(u64) -> Weight| {
        let one = |ranked: &'r Ranked| KeyJson {
            key: &ranked.name,
            database: ranked.database,
            node: &ranked.node,
            weight: unit(ranked.weight),
        };
        ranking.iter().map(one).collect()
    };
    let slots = |ranking: &'r [Ranked], unit: fn(u64) -> Weight| {
        let one = |ranked: &'r Ranked| SlotJson {
            slot: ranked.name.parse().ok(),
            node: &ranked.node,
            weight: unit(ranked.weight),
        };
        ranking.iter().map(one).collect()
    };
    RankingsJson {
        hottest_keys: keys(&rankings.hottest_keys, Weight::UsPerSec),
        hottest_slots: slots(&rankings.hottest_slots, Weight::UsPerSec),
        largest_keys: keys(&rankings.largest_keys, Weight::Bytes),
        largest_slots: slots(&rankings.largest_slots, Weight::Bytes),
        omissions: &rankings.omissions,
    }
}

pub(super) fn key_sections(rankings: &Rankings) -> [(&'static str, Vec<String>); 5] {
    let share = |micros: u64| format!("{:.2}%", micros as f64 / 10_000.0);
    let or_none = |lines: Vec<String>| if lines.is_empty() { vec!["None.".into()] } else { lines };
    [
        ("Hottest keys", or_none(table(&rankings.hottest_keys, ["cpu", "key"], share))),
        ("Hottest slots", table(&rankings.hottest_slots, ["cpu", "slot"], share)),
        ("Largest keys", or_none(table(&rankings.largest_keys, ["memory", "key"], size))),
        ("Largest slots", table(&rankings.largest_slots, ["memory", "slot"], size)),
        ("Not measured", rankings.omissions.clone()),
    ]
}

fn table(ranking: &[Ranked], [unit, kind]: [&str; 2], weight: fn(u64) -> String) -> Vec<String> {
    let row = |ranked: &Ranked| {
        let name = match ranked.name.char_indices().nth(NAME_WIDTH) {
            Some((end, _)) => format!("{}...", &ranked.name[..end]),
            None => ranked.name.clone(),
        };
        let database =
            ranked.database.filter(|index| *index > 0).map(|index| format!(" (database {index})"));
        [weight(ranked.weight), ranked.node.clone(), name + &database.unwrap_or_default()]
    };
    let header = ranking.first().map(|_| [unit, "node", kind].map(String::from));
    align(&header.into_iter().chain(ranking.iter().map(row)).collect::<Vec<_>>())
}
