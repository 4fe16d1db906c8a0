//! `holdfast backup list` and `holdfast backup verify`.

use super::archive::Archive;
use super::manifest::Manifest;
use super::progress::Progress;
use super::{Error, Result, snapshot, timeline};
use crate::doctor::units;
use client::table::{align, plural};
use serde_json::{Value, json};
use std::collections::BTreeMap;

fn print<const N: usize>(header: [&str; N], rows: impl Iterator<Item = [String; N]>) {
    let rows: Vec<_> = std::iter::once(header.map(String::from)).chain(rows).collect();
    align(&rows).iter().for_each(|line| println!("{line}"));
}

/// Returns whether every manifest can be read.
pub(super) fn backups(archive: &Archive, as_json: bool) -> Result<bool> {
    let ids = if as_json { archive.ids()? } else { archive.some_ids()? };
    let read = |id: &String| archive.manifest(id).inspect_err(|error| eprintln!("{error}")).ok();
    let manifests: Vec<Manifest> = ids.iter().filter_map(read).collect();
    let oldest = manifests.iter().filter_map(|it| it.generation).min();
    let ends = oldest.map(|it| timeline::generations(archive, it)).transpose()?.unwrap_or_default();
    let end = |it: &Manifest| ends.get(&it.generation?).map(|(_, end)| *end);
    if as_json {
        let object = |it: &Manifest| {
            let mut object = it.to_json();
            object["until"] = json!(end(it).unwrap_or(it.time()));
            object
        };
        println!("{:#}", manifests.iter().map(object).collect::<Value>());
    } else {
        let row = |it: &Manifest| {
            let until = end(it).map_or("-".into(), units::exact_date);
            let (shards, keys) = (it.shards.len().to_string(), it.keys().to_string());
            let (source, size) = (it.source.escape_debug().to_string(), units::size(it.bytes()));
            [units::exact_date(it.time()), until, source, shards, keys, size]
        };
        print(
            ["snapshot", "log until", "source", "shards", "keys", "size"],
            manifests.iter().map(row),
        );
    }
    Ok(manifests.len() == ids.len())
}

pub(super) fn events(archive: &Archive, as_json: bool) -> Result<()> {
    let events = archive.events()?;
    if as_json {
        let object = |(time, command): &(u64, String)| json!({ "time": time, "command": command });
        println!("{:#}", events.iter().map(object).collect::<Value>());
    } else {
        let row = |(time, command): &(u64, String)| {
            let before = units::exact_date(time.saturating_sub(1));
            [
                units::exact_date(*time),
                command.escape_debug().to_string(),
                format!("--time '{before}'"),
            ]
        };
        print(["time", "command", "to undo it"], events.iter().map(row));
    }
    Ok(())
}

/// Returns whether all backups and the log are valid.
pub(super) fn verify(archive: &Archive) -> Result<bool> {
    let (mut is_valid, mut logs) = (true, BTreeMap::new());
    let mut report = |name: String, result: Result<String>| {
        is_valid &= result.is_ok();
        println!(
            "{name}  {}",
            result.map_or_else(|it| format!("FAILED: {it}"), |it| format!("ok, {it}"))
        );
    };
    for id in archive.some_ids()? {
        let checked = archive.manifest(&id).and_then(|manifest| {
            let progress = Progress::new("Verifying", manifest.keys());
            progress
                .each(&manifest.shards, |it| snapshot::read(archive, it, &progress, |_| Ok(())))?;
            let (keys, time) = (plural(manifest.keys(), "key"), manifest.time());
            if let Some(generation) = manifest.generation {
                logs.entry(generation).or_insert((manifest, 0)).1 = time;
            }
            Ok(keys)
        });
        report(id, checked);
    }
    for (generation, (oldest, newest)) in logs {
        let mut commands = 0;
        let checked = timeline::generations(archive, generation).and_then(|ends| {
            let end = ends.get(&generation).map_or(0, |(_, end)| *end).max(newest);
            timeline::read_log(archive, &oldest, end, |segment| {
                segment.for_each(|_| {
                    commands += 1;
                    Ok::<_, Error>(())
                })
            })
        });
        let name = format!("The log from {}", units::date(oldest.time()));
        report(name, checked.map(|_| plural(commands, "write")));
    }
    Ok(is_valid)
}
