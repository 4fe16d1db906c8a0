//! `holdfast backup list` and `holdfast backup verify`.

use super::archive::Archive;
use super::manifest::{Description, Manifest, Shard};
use super::progress::Progress;
use super::timeline::{self, Generations};
use super::{Error, Result, command, settings, snapshot};
use client::json;
use client::table::{align, plural};
use serde::Serialize;
use std::collections::BTreeMap;
use std::io;
use survey::units;

const NOT_DECRYPTED: &str = ". Only checksums were checked, because there is no --identity";

#[derive(Serialize)]
struct BackupJson<'b> {
    #[serde(flatten)]
    description: Description<'b>,
    id: &'b str,
    /// The latest time that can be restored from this backup.
    until: u64,
}

#[derive(Serialize)]
struct EventJson<'e> {
    time: u64,
    command: &'e str,
}

pub(super) fn print<const N: usize>(header: [&str; N], rows: impl Iterator<Item = [String; N]>) {
    let rows: Vec<_> = std::iter::once(header.map(String::from)).chain(rows).collect();
    for line in align(&rows) {
        println!("{line}");
    }
}

/// Returns whether every manifest can be read.
pub(super) fn backups(archive: &Archive, as_json: bool) -> Result<bool> {
    let ids = if as_json { archive.ids()? } else { archive.some_ids()? };
    let mut backups = Vec::new();
    for id in &ids {
        match archive.manifest(id) {
            Ok(manifest) => backups.push((id, manifest)),
            Err(error) => eprintln!("{error}"),
        }
    }
    let generations = Generations::read(archive, backups.iter().map(|(_, manifest)| manifest))?;
    for error in generations.damage() {
        eprintln!("{error}. The log ends before this segment.");
    }
    if as_json {
        let objects = backups.iter().map(|(id, manifest)| BackupJson {
            description: manifest.description(),
            id,
            until: generations.end(manifest).unwrap_or(manifest.time()),
        });
        println!("{}", json::pretty(&Vec::from_iter(objects)));
    } else {
        let row = |(_, manifest): &(&String, Manifest)| {
            [
                units::exact_date(manifest.time()),
                generations.end(manifest).map_or("-".into(), units::exact_date),
                manifest.source.escape_debug().to_string(),
                manifest.shards.len().to_string(),
                manifest.keys().to_string(),
                units::size(manifest.bytes()),
            ]
        };
        let header = ["snapshot", "log until", "source", "shards", "keys", "size"];
        print(header, backups.iter().map(row));
    }
    Ok(backups.len() == ids.len())
}

/// Returns whether every segment with events can be read.
pub(super) fn events(archive: &Archive, as_json: bool) -> Result<bool> {
    let (mut events, mut is_valid) = (Vec::new(), true);
    for number in archive.segments_with_events()? {
        match archive.stored_segment(number) {
            Ok(segment) if !segment.header().recipients.is_empty() => {
                events.extend_from_slice(&segment.header().events);
            }
            Ok(segment) => archive.decrypt(segment)?.for_each(|entry| {
                if command::is_flush(entry.words) {
                    events.push((entry.time, command::name(entry.words)));
                }
                Ok::<_, Error>(())
            })?,
            // The segment has expired, or has not been written.
            Err(Error::File(_, error)) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => {
                eprintln!("{error}");
                is_valid = false;
            }
        }
    }
    if as_json {
        let objects = events.iter().map(|(time, command)| EventJson { time: *time, command });
        println!("{}", json::pretty(&Vec::from_iter(objects)));
    } else {
        let row = |(time, command): &(u64, String)| {
            let before = units::exact_date(time.saturating_sub(1));
            [units::exact_date(*time), command.clone(), format!("--time '{before}'")]
        };
        print(["time", "command", "to undo it"], events.iter().map(row));
    }
    Ok(is_valid)
}

/// Returns whether all backups and the log are valid.
pub(super) fn verify(archive: &Archive) -> Result<bool> {
    let mut is_valid = true;
    let mut report = |name: &str, result: Result<String>| match result {
        Ok(contents) => println!("{name}  ok, {contents}"),
        Err(error) => {
            println!("{name}  FAILED: {error}");
            is_valid = false;
        }
    };
    let mut generations = BTreeMap::<_, Vec<Manifest>>::new();
    for id in archive.some_ids()? {
        let checked = archive.manifest(&id).and_then(|manifest| {
            let progress = Progress::new("Verifying", manifest.keys());
            progress.each(&manifest.shards, |shard| verify_shard(archive, shard, &progress))?;
            settings::verify(archive, &manifest)?;
            let is_locked_out = archive.keys.is_locked_out(manifest.recipients());
            let keys =
                plural(manifest.keys(), "key") + if is_locked_out { NOT_DECRYPTED } else { "" };
            if let Some(generation) = manifest.generation {
                let log = manifest.log.map(|log| log.id);
                generations.entry((generation, log)).or_default().push(manifest);
            }
            Ok(keys)
        });
        report(&id, checked);
    }
    for backups in generations.values() {
        let name = format!("The log from {}", units::date(backups[0].time()));
        report(&name, verify_log(archive, backups));
    }
    Ok(is_valid)
}

fn verify_shard(archive: &Archive, shard: &Shard, progress: &Progress) -> Result<()> {
    if archive.keys.is_locked_out(&shard.recipients) {
        return snapshot::check(archive, shard);
    }
    let foreign_keys = snapshot::read(archive, shard, progress, |_| Ok(()))?;
    // Earlier releases did not verify which server a connection had reached.
    if shard.origin.is_none() && shard.keys == 0 && foreign_keys > 0 {
        let why = "it has only keys of other shards, so this shard is missing. Make a new backup";
        return Err(archive.error(&shard.file, io::Error::other(why)));
    }
    Ok(())
}

/// Reads the generation that continues these backups, and describes its contents.
fn verify_log(archive: &Archive, backups: &[Manifest]) -> Result<String> {
    let (oldest, mut writes, mut encrypted) = (&backups[0], 0, 0);
    let generations = Generations::read(archive, [oldest])?;
    let Some(tail) = generations.tail(oldest) else {
        return Err(Error::refused("it is missing or damaged. Only the snapshots can be restored"));
    };
    if let Some(damage) = &tail.damage {
        return Err(Error::refused(damage));
    }
    let end = backups.iter().map(Manifest::time).fold(tail.header.end, u64::max);
    timeline::read_log(archive, oldest, end, |segment| {
        if archive.keys.is_locked_out(&segment.header().recipients) {
            encrypted += 1;
            return Ok(());
        }
        archive.decrypt(segment)?.for_each(|_| {
            writes += 1;
            Ok(())
        })
    })?;
    Ok(match encrypted {
        0 => plural(writes, "write"),
        count => plural(count, "encrypted segment") + NOT_DECRYPTED,
    })
}
