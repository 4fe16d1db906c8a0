//! `holdfast backup create --follow`: periodic snapshots, and the deletion of old files.

use super::archive::Archive;
use super::follow::{ClockSetBack, Follower, State, note, now};
use super::manifest::Manifest;
use super::metrics::{self, Metric};
use super::primaries::Seed;
use super::restore::rehearsal::Record;
use super::timeline::Generations;
use super::{Error, Result, create, retention};
use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// The time between segments, with and without writes.
const INTERVALS: [Duration; 2] = [Duration::from_millis(500), Duration::from_secs(10)];
/// The first and the longest delay after a snapshot has failed.
const RETRY_DELAYS: [Duration; 2] = [Duration::from_secs(1), Duration::from_secs(300)];
/// The shortest and the longest time between two checks that the newest backup's files exist.
const CHECK_INTERVALS: [Duration; 2] = [Duration::from_secs(5), Duration::from_secs(30)];
/// Within those limits, the time between two checks is this multiple of the time that one takes.
const CHECK_PAUSE_FACTOR: u32 = 100;
/// The limit of the options, so that adding one to the uptime of the log cannot overflow.
const MAX_DURATION_MS: u128 = i64::MAX as u128;

#[derive(clap::Args)]
#[command(about = None, long_about = None)]
#[group(id = "schedule")]
pub(super) struct Options {
    /// Keep running, and archive every write
    #[arg(long)]
    pub(super) follow: bool,
    /// With --follow: the time between snapshots
    #[arg(long, value_name = "DURATION", default_value = "6h", requires = "follow")]
    #[arg(value_parser = parse_duration)]
    snapshot_every: u64,
    /// With --follow: how far back a restore can go. Older files are deleted
    #[arg(long, value_name = "DURATION", default_value = "7d", requires = "follow")]
    #[arg(value_parser = parse_duration)]
    keep: u64,
    /// With --follow: serve /metrics at this address
    #[arg(long, value_name = "IP:PORT", requires = "follow")]
    metrics: Option<SocketAddr>,
}

/// In milliseconds.
fn parse_duration(text: &str) -> std::result::Result<u64, &'static str> {
    let duration = humantime::parse_duration(text)
        .map_err(|_| "expected a number and a unit: 30s, 15m, 6h or 7d")?;
    match duration.as_millis() {
        ..1000 => Err("expected at least 1s"),
        millis @ ..=MAX_DURATION_MS => Ok(millis as u64),
        _ => Err("the duration is too long"),
    }
}

/// The snapshots of a running command.
struct Schedule {
    follower: Arc<Follower>,
    snapshots: Mutex<Snapshots>,
    rehearsal: Mutex<Option<Record>>,
}

#[derive(Clone, Copy)]
struct Snapshots {
    /// The age that the newest one had at `dated`, in milliseconds.
    age: u64,
    dated: Instant,
    /// How many have failed since then.
    failures: u64,
}

impl Snapshots {
    /// The newest one is from this time.
    fn newest(time: u64) -> Self {
        Snapshots { age: now().saturating_sub(time), dated: Instant::now(), failures: 0 }
    }

    fn age(&self) -> u64 {
        self.age + self.dated.elapsed().as_millis() as u64
    }
}

/// A backup that the log continues, and its ID.
type Backup = (String, Manifest);

pub(super) fn run(seed: Seed, archive: Archive, options: &Options) -> Result<Infallible> {
    let listener = options.metrics.map(metrics::listen).transpose()?;
    let newest = newest_backup(&archive)?;
    let (saved, restorable_until) = match &newest {
        Some((_, manifest)) => {
            let end = Generations::read(&archive, [manifest])?.end(manifest);
            (manifest.time(), end.unwrap_or(manifest.time()))
        }
        None => (now(), now()),
    };
    match archive.excludes_other_writers() {
        Ok(true) => {}
        Ok(false) => note(format_args!(
            "Warning: the store ignores If-None-Match, so a second --follow for this location \
             would damage the log without an error. Make sure that only one runs"
        )),
        Err(error) => note(format_args!("Cannot test conditional writes: {error}")),
    }
    let follower = Follower::spawn(seed, archive, INTERVALS, ClockSetBack::NewGeneration)?;
    follower.update(|state| state.restorable_until = restorable_until.min(now()));
    let (snapshots, rehearsal) = (Mutex::new(Snapshots::newest(saved)), Mutex::default());
    let schedule = Arc::new(Schedule { follower, snapshots, rehearsal });
    let shared = Arc::clone(&schedule);
    let _metrics = metrics::serve(listener, move || shared.metrics())?;
    schedule.run(newest, options)
}

/// A restore begins with this backup, unless its manifest is damaged.
fn newest_backup(archive: &Archive) -> Result<Option<Backup>> {
    let Some(id) = archive.ids()?.pop() else { return Ok(None) };
    Ok(archive.intact_manifest(&id)?.map(|manifest| (id, manifest)))
}

impl Schedule {
    fn run(&self, mut newest: Option<Backup>, options: &Options) -> Result<Infallible> {
        let (mut retry_at, mut delay) = (Instant::now(), RETRY_DELAYS[0]);
        loop {
            let began = Instant::now();
            let generation = self.check(&mut newest);
            // The metrics keep their values while the record cannot be read.
            if let Ok(record) = Record::read(&self.follower.archive) {
                *self.rehearsal.lock().unwrap_or_else(PoisonError::into_inner) = record;
            }
            let has_other_keys = newest.as_ref().is_some_and(|(_, manifest)| {
                manifest.recipients() != self.follower.archive.keys.recipients()
            });
            let [shortest, longest] = CHECK_INTERVALS;
            let check_at = began + (began.elapsed() * CHECK_PAUSE_FACTOR).clamp(shortest, longest);
            let is_due = |state: &State| {
                let lacks_backup = generation != Some(state.generation) || has_other_keys;
                let is_old = self.snapshots().age() >= options.snapshot_every;
                state.generation > 0 && Instant::now() >= retry_at && (lacks_backup || is_old)
            };
            let state =
                self.follower.wait_until(|state| is_due(state) || Instant::now() >= check_at)?;
            if !is_due(&state) {
                continue;
            }
            match self.follower.snapshot(create::Scope::DataAndSettings) {
                Ok(backup) => {
                    self.complete(&backup.1, options.keep);
                    (newest, delay) = (Some(backup), RETRY_DELAYS[0]);
                }
                Err(error @ Error::Fatal(_)) => return Err(error),
                Err(error) => {
                    self.snapshots().failures += 1;
                    note(format_args!("The snapshot has failed, and will be repeated: {error}."));
                    (retry_at, delay) = (Instant::now() + delay, (2 * delay).min(RETRY_DELAYS[1]));
                }
            }
        }
    }

    fn snapshots(&self) -> MutexGuard<'_, Snapshots> {
        self.snapshots.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn complete(&self, manifest: &Manifest, keep: u64) {
        *self.snapshots() = Snapshots::newest(manifest.time());
        self.follower.update(|state| {
            state.restorable_generation = manifest.generation;
            state.restorable_until = manifest.time().min(now());
        });
        note(format_args!("{}", create::summary(manifest)));
        if let Err(error) = retention::prune(&self.follower, keep) {
            note(format_args!("Cannot delete old files: {error}."));
        }
    }

    /// Returns the generation that the newest backup belongs to, and forgets the backup if another
    /// program has deleted any of its files. The lag counts only the writes that it can restore.
    fn check(&self, newest: &mut Option<Backup>) -> Option<u64> {
        let has_files = newest.as_ref().map_or(Ok(true), |backup| self.has_files(backup));
        match &has_files {
            Ok(true) => {}
            Ok(false) => {
                note(format_args!("Files of the newest backup or of its log are missing"));
                *newest = None;
            }
            Err(error) => note(format_args!("Cannot check the newest backup: {error}")),
        }
        let manifest = newest.as_ref().map(|(_, manifest)| manifest);
        let own =
            manifest.filter(|manifest| manifest.log.is_none_or(|log| log.id == self.follower.log));
        let generation = own.and_then(|manifest| manifest.generation);
        let restorable = generation.filter(|_| has_files.is_ok());
        self.follower.update(|state| state.restorable_generation = restorable);
        generation
    }

    fn has_files(&self, (id, manifest): &Backup) -> Result<bool> {
        let archive = &self.follower.archive;
        if archive.intact_manifest(id)?.is_none() || !archive.has_snapshots(id, manifest)? {
            return Ok(false);
        }
        if manifest.generation.is_none() {
            return Ok(true);
        }
        // A listing may omit the segments that are written meanwhile.
        let (first, last) = manifest.positions();
        let needed = first.segment..=last.segment.max(self.follower.state().confirmed);
        let present = archive.segments(first.segment)?;
        Ok(present.into_iter().filter(|number| needed.contains(number)).eq(needed.clone()))
    }

    fn metrics(&self) -> Vec<Metric> {
        let (state, snapshots) = (self.follower.state(), *self.snapshots());
        let rehearsal = *self.rehearsal.lock().unwrap_or_else(PoisonError::into_inner);
        let mut metrics = vec![
            (
                "holdfast_backup_lag_seconds",
                now().saturating_sub(state.restorable_until) as f64 / 1000.0,
                "The age of the oldest write that a restore may lack.",
            ),
            (
                "holdfast_backup_snapshot_age_seconds",
                snapshots.age() as f64 / 1000.0,
                "The age of the newest snapshot.",
            ),
            (
                "holdfast_backup_snapshot_failures",
                snapshots.failures as f64,
                "The snapshots that have failed since the newest one.",
            ),
            ("holdfast_backup_gaps_total", state.gaps as f64, "Gaps in the log."),
        ];
        metrics.extend(rehearsal.into_iter().flat_map(Record::metrics));
        metrics
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_duration_has_a_unit_and_is_at_least_a_second() {
        for (text, seconds) in
            [("30s", 30), ("15m", 900), ("6h", 21_600), ("7d", 604_800), ("1h30m", 5400)]
        {
            assert_eq!(parse_duration(text), Ok(seconds * 1000), "{text}");
        }
        for text in ["", "7", "0", "0s", "500ms", "-1s", "7x", "999999999999d"] {
            assert!(parse_duration(text).is_err(), "{text}");
        }
    }
}
