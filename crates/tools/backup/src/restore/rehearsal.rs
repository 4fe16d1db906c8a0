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
use super::write::finish;
use super::{Changes, Restore, Selection, preflight};
use crate::archive::Archive;
use crate::encryption::Keys;
use crate::manifest::Manifest;
use crate::primaries::{Primaries, Seed};
use crate::replay::Replay;
use crate::timeline::{Choice, Continuation};
use crate::{Error, Location, Result, list, settings};
use client::json;
use comparison::{Check, CheckJson, compare};
use serde::Serialize;
use std::time::{Duration, Instant};
use survey::units;
use transfer::discard::Proof;
use transfer::target::Target;

const NOT_COUNTED: &str = "the number of keys after the log, because the source's is not known";
const NO_EARLIER_BACKUP: &str =
    "the log from the previous snapshot, because this log has none with the same encryption";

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
    skipped: Vec<&'static str>,
}

#[derive(Serialize)]
struct ReportJson<'r> {
    ok: bool,
    time: u64,
    seconds: f64,
    checks: Vec<CheckJson<'r>>,
    skipped: &'r [&'static str],
}

/// Takes the place of the report if the rehearsal has ended before its checks.
#[derive(Serialize)]
struct FailureJson {
    ok: bool,
    error: String,
}

/// Returns whether all checks have passed.
pub(crate) fn run(options: &Options) -> Result<bool> {
    let mut archive = Archive::open(&options.location.location, false, Keys::default())?;
    let record = options.record.then(|| Record::begin(&archive)).transpose()?;
    // A key that cannot be read is a failure to record.
    let report = options.selection.identities.load().and_then(|keys| {
        archive.keys = keys;
        rehearse(&archive, &options.selection)
    });
    let duration =
        report.as_ref().ok().filter(|report| report.is_ok()).map(|report| report.duration);
    let recorded = record.map_or(Ok(()), |record| record.end(&archive, duration));
    match &report {
        Ok(report) if options.json => println!("{}", json::pretty(&report.to_json())),
        Ok(report) => report.print(),
        Err(error) if options.json => {
            println!("{}", json::pretty(&FailureJson { ok: false, error: error.to_string() }))
        }
        Err(_) => {}
    }
    let report = report?;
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
    Choice { manifest, log, .. }: Choice,
    seed: &Seed,
    began: Instant,
) -> Result<Report> {
    let (primaries, connector) = (&seed.primaries()?, &seed.access.servers);
    let (options, replay) = (&Changes::default(), Replay::after(&manifest, None, false));
    let restore = Restore {
        options,
        archive,
        manifest,
        log,
        replay,
        connector,
        replays: true,
        continues: false,
    };
    let contents = Contents::read(&restore, primaries)?;
    preflight::check(&restore, &contents, primaries)?;
    // No key expires while this connection is open.
    let target = &mut restore.connect(primaries)?;
    restore.load_snapshots(primaries, None, None)?;
    let loading = began.elapsed();
    let name = format!("snapshot of {}", units::date(restore.manifest.time()));
    let mut checks = vec![compare(name, (&restore, &restore.manifest), primaries, target)?];
    // The source has also counted the keys that a restore ignores.
    let mut origins = restore.manifest.shards.iter().filter_map(|shard| shard.origin.as_ref());
    let is_countable = checks[0].expected_keys == restore.manifest.keys()
        && origins.all(|origin| origin.foreign_keys == 0);
    let began = Instant::now();
    let count = restore.replay_and_count(&contents, primaries, target)?.filter(|_| is_countable);
    let (duration, mut skipped) = (loading + began.elapsed(), Vec::new());
    if log != Continuation::None {
        let earlier = restore.check_earlier_log(primaries, target)?;
        skipped.extend(count.is_none().then_some(NOT_COUNTED));
        skipped.extend(earlier.is_none().then_some(NO_EARLIER_BACKUP));
        checks.extend(count.into_iter().chain(earlier));
    }
    let time = if let Continuation::Until(time) = log { time } else { restore.manifest.time() };
    Ok(Report { time, contents: contents.describe(), duration, checks, skipped })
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
        let restored = earlier
            .load_snapshots(primaries, None, None)
            .and_then(|_| earlier.steps(|entry, step| earlier.replay.apply(target, entry, step)));
        match restored {
            // `--keep` has deleted it meanwhile.
            Err(_) if self.archive.newest_manifest(precedes)?.is_none() => Ok(None),
            Err(error) => {
                Ok(Some(Check { name, failure: Some(error.to_string()), ..Check::default() }))
            }
            Ok(_) => compare(name, (self, last), primaries, target).map(Some),
        }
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
        self.skipped.iter().for_each(|check| println!("Not checked: {check}."));
    }

    fn to_json(&self) -> ReportJson<'_> {
        ReportJson {
            ok: self.is_ok(),
            time: self.time,
            seconds: self.duration.as_secs_f64(),
            checks: self.checks.iter().map(Check::to_json).collect(),
            skipped: &self.skipped,
        }
    }
}
