//! `holdfast backup rehearse`: restores into a temporary server, and compares that server with what
//! the source had.
//!
//! The source's data is known exactly only at its snapshots, and in between only the number of its
//! keys. So the log is also tested by replaying it from the previous backup up to the chosen one.

mod comparison;
mod record;

pub(crate) use record::Record;

use super::contents::Contents;
use super::temporary_server::TemporaryServer;
use super::{Changes, Restore, Selection, finish, preflight};
use crate::archive::Archive;
use crate::manifest::Manifest;
use crate::primaries::{Primaries, Seed};
use crate::replay::Replay;
use crate::timeline::{Choice, Continuation};
use crate::{Error, Location, Result, list, settings};
use comparison::{Check, compare};
use serde_json::{Value, json};
use std::time::{Duration, Instant};
use survey::units;
use transfer::discard::Proof;
use transfer::target::Target;

#[derive(clap::Args)]
#[group(id = "rehearsal")]
pub(crate) struct Options {
    #[command(flatten)]
    location: Location,
    #[command(flatten)]
    selection: Selection,
    /// Store the result in the location, where 'create --follow' finds it for its metrics
    #[arg(long)]
    record: bool,
    /// Print the result as JSON
    #[arg(long)]
    json: bool,
}

struct Report {
    /// The time that has been restored.
    time: u64,
    contents: String,
    /// How long that has taken, without the comparisons.
    duration: Duration,
    checks: Vec<Check>,
}

/// Returns whether all checks have passed.
pub(crate) fn run(options: &Options) -> Result<bool> {
    let archive = &options.selection.open(&options.location)?;
    let record = options.record.then(|| Record::begin(archive)).transpose()?;
    let report = rehearse(archive, &options.selection);
    let duration =
        report.as_ref().ok().filter(|report| report.is_ok()).map(|report| report.duration);
    let recorded = record.map_or(Ok(()), |record| record.end(archive, duration));
    let report = report?;
    if options.json {
        println!("{:#}", report.to_json())
    } else {
        report.print()
    }
    recorded.map(|()| report.is_ok())
}

fn rehearse(archive: &Archive, selection: &Selection) -> Result<Report> {
    let began = Instant::now();
    let choice = selection.choose(archive)?;
    if choice.log == Continuation::Missing {
        return Err(Error::refused("the log that continues the backup is missing"));
    }
    settings::verify(archive, &choice.manifest)?;
    let databases = choice.manifest.shards.iter().map(|shard| shard.database);
    let mut server = TemporaryServer::start(databases.max().unwrap_or(0))?;
    restore_and_compare(archive, choice, &server.seed, began).map_err(|error| server.explain(error))
}

fn restore_and_compare(
    archive: &Archive,
    Choice { manifest, log }: Choice,
    seed: &Seed,
    began: Instant,
) -> Result<Report> {
    let (primaries, connector) = (&seed.primaries()?, &seed.access.servers);
    let (options, replay) = (&Changes::default(), Replay::after(&manifest, None, false));
    let restore = Restore { options, archive, manifest, log, replay, connector, replays: true };
    let contents = Contents::read(&restore, primaries)?;
    preflight::check(&restore, &contents, primaries)?;
    // No key expires while this connection is open.
    let target = &mut restore.connect(primaries)?;
    restore.load_snapshots(primaries)?;
    let loading = began.elapsed();
    let name = format!("snapshot of {}", units::date(restore.manifest.time()));
    let mut checks = vec![compare(name, (&restore, &restore.manifest), primaries, target)?];
    // The source has also counted the keys that a restore ignores.
    let is_countable = checks[0].expected_keys == restore.manifest.keys()
        && restore
            .manifest
            .shards
            .iter()
            .filter_map(|shard| shard.origin.as_ref())
            .all(|origin| origin.foreign_keys == 0);
    let began = Instant::now();
    checks.extend(restore.replay_and_count(&contents, primaries, target)?.filter(|_| is_countable));
    let duration = loading + began.elapsed();
    if log != Continuation::None {
        checks.extend(restore.check_earlier_log(primaries, target)?);
    }
    let time = if let Continuation::Until(time) = log { time } else { restore.manifest.time() };
    Ok(Report { time, contents: contents.describe(), duration, checks })
}

impl Restore<'_> {
    /// Replays the log, and compares the number of keys where the source last had a known number.
    fn replay_and_count(
        &self,
        contents: &Contents,
        primaries: &Primaries,
        target: &mut Target,
    ) -> Result<Option<Check>> {
        let (counted, mut found) = (contents.log.counted.as_ref(), None);
        let count = |target: &mut Target| {
            finish(target).and_then(|()| self.count_keys(primaries)).map(|(keys, _)| keys)
        };
        self.steps(|entry, step| {
            if found.is_none() && counted.is_some_and(|last| entry.position.segment > last.number) {
                found = Some(count(target)?);
            }
            self.replay.apply(target, entry, step)
        })?;
        let keys = found.unwrap_or(count(target)?);
        Ok(counted.and_then(|header| {
            let name = format!("log up to {}", units::date(header.end));
            Some(Check { name, keys, expected_keys: header.keys?, ..Check::default() })
        }))
    }

    /// Restores the previous backup of the same log up to this one's snapshots. `None` if there is
    /// none, or if it has other keys, which may have been retired.
    fn check_earlier_log(
        &self,
        primaries: &Primaries,
        target: &mut Target,
    ) -> Result<Option<Check>> {
        let last = &self.manifest;
        let precedes = |earlier: &Manifest| {
            (earlier.generation, earlier.log.map(|log| log.id))
                == (last.generation, last.log.map(|log| log.id))
                && earlier.time() < last.time()
        };
        let earlier = self.archive.newest_manifest(precedes)?;
        let Some(manifest) = earlier.filter(|earlier| earlier.recipients() == last.recipients())
        else {
            return Ok(None);
        };
        let name = format!("log from the snapshot of {}", units::date(manifest.time()));
        let (replay, log) = (Replay::between(&manifest, last), Continuation::Until(last.time()));
        let earlier = Restore { manifest, replay, log, ..*self };
        target.clear(&Proof::scratch()).map_err(Error::Server)?;
        earlier.load_snapshots(primaries)?;
        earlier.steps(|entry, step| earlier.replay.apply(target, entry, step))?;
        compare(name, (self, last), primaries, target).map(Some)
    }
}

impl Report {
    fn is_ok(&self) -> bool {
        self.checks.iter().all(Check::is_ok)
    }

    fn print(&self) {
        let (time, duration) = (units::date(self.time), self.duration.as_millis() as u64);
        println!("Restored {} as of {time}, in {}.", self.contents, units::duration(duration));
        list::print(["check", "keys", "digest", "result"], self.checks.iter().map(Check::row));
    }

    fn to_json(&self) -> Value {
        let checks: Value = self.checks.iter().map(Check::to_json).collect();
        let seconds = self.duration.as_secs_f64();
        json!({ "ok": self.is_ok(), "time": self.time, "seconds": seconds, "checks": checks })
    }
}
