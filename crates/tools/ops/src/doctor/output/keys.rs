//! Formats the hottest and largest keys and slots.

use crate::doctor::keys::{Ranked, Rankings};
use client::table::align;
use serde_json::{Value, json};
use survey::units::size;

/// Longer key names are cut in the text.
const NAME_WIDTH: usize = 80;

/// The `keys` of `doctor --keys --json`.
pub(crate) fn keys_json(rankings: &Rankings) -> Value {
    let keys = |ranking: &[Ranked], unit: &str| -> Value {
        let one = |Ranked { name, database, node, weight }: &Ranked| {
            json!({
                "key": name,
                "database": database,
                "node": node,
                unit: weight,
            })
        };
        ranking.iter().map(one).collect()
    };
    let slots = |ranking: &[Ranked], unit: &str| -> Value {
        let one = |ranked: &Ranked| {
            let slot = ranked.name.parse::<u16>().ok();
            json!({"slot": slot, "node": ranked.node, unit: ranked.weight})
        };
        ranking.iter().map(one).collect()
    };
    json!({
        "hottest_keys": keys(&rankings.hottest_keys, "us_per_sec"),
        "hottest_slots": slots(&rankings.hottest_slots, "us_per_sec"),
        "largest_keys": keys(&rankings.largest_keys, "bytes"),
        "largest_slots": slots(&rankings.largest_slots, "bytes"),
        "omissions": rankings.omissions,
    })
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
        let name = match ranked.name.split_at_checked(NAME_WIDTH) {
            Some((start, rest)) if !rest.is_empty() => format!("{start}..."),
            _ => ranked.name.clone(),
        };
        let database =
            ranked.database.filter(|index| *index > 0).map(|index| format!(" (database {index})"));
        [weight(ranked.weight), ranked.node.clone(), name + &database.unwrap_or_default()]
    };
    let header = ranking.first().map(|_| [unit, "node", kind].map(String::from));
    align(&header.into_iter().chain(ranking.iter().map(row)).collect::<Vec<_>>())
}
