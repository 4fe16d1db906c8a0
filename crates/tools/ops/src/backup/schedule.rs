//! `holdfast backup create --follow`: periodic snapshots, and the deletion of old files.

use super::archive::Archive;
use super::follow::{Follower, State, note, now};
use super::primaries::Seed;
use super::{Error, Result, create, metrics};
use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

/// The time between segments, with and without writes.
const INTERVALS: [Duration; 2] = [Duration::from_millis(500), Duration::from_secs(10)];
/// The first and the longest delay after a snapshot has failed, in milliseconds.
const RETRY_DELAYS: [u64; 2] = [1000, 300_000];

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
    let in_unit = |(unit, seconds): (char, u64)| {
        let count: u32 = text.strip_suffix(unit)?.parse().ok().filter(|count| *count > 0)?;
        Some(u64::from(count) * seconds * 1000)
    };
    let units = [('s', 1), ('m', 60), ('h', 3600), ('d', 86_400)];
    units.into_iter().find_map(in_unit).ok_or("expected a number and a unit: 30s, 15m, 6h or 7d")
}

pub(super) fn run(seed: Seed, archive: Archive, options: &Options) -> Result<Infallible> {
    let listener = options.metrics.map(metrics::listen).transpose()?;
    let newest = archive.ids()?.pop().and_then(|id| archive.manifest(&id).ok());
    let (mut generation, time) = newest.map_or((None, now()), |it| (it.generation, it.time()));
    let (follower, saved) =
        (Follower::spawn(seed, archive, INTERVALS)?, Arc::new(AtomicU64::new(time)));
    let (shared, shared_time) = (Arc::clone(&follower), Arc::clone(&saved));
    let _metrics = metrics::serve(listener, move || {
        let (state, age) = (shared.state(), now().saturating_sub(shared_time.load(Relaxed)));
        vec![
            (
                "holdfast_backup_lag_seconds",
                state.lag() as f64 / 1000.0,
                "The age of the oldest write that the log may lack.",
            ),
            (
                "holdfast_backup_snapshot_age_seconds",
                age as f64 / 1000.0,
                "The age of the newest snapshot.",
            ),
            ("holdfast_backup_gaps_total", state.gaps as f64, "Gaps in the log."),
        ]
    })?;
    let (mut not_before, mut delay) = (0, RETRY_DELAYS[0]);
    loop {
        let due = saved.load(Relaxed) + options.snapshot_every;
        let is_due = |it: &State| it.generation > 0 && generation != Some(it.generation);
        follower.wait_until(|it| now() >= not_before && (is_due(it) || now() >= due))?;
        match follower.snapshot() {
            Ok((_, manifest)) => {
                note(format_args!("{}", create::summary(&manifest)));
                (generation, delay) = (manifest.generation, RETRY_DELAYS[0]);
                saved.store(manifest.time(), Relaxed);
                if let Err(error) = follower.archive.prune(now().saturating_sub(options.keep)) {
                    note(format_args!("Cannot delete old files: {error}."));
                }
            }
            Err(error @ Error::Fatal(_)) => return Err(error),
            Err(error) => {
                note(format_args!("The snapshot has failed, and will be repeated: {error}."));
                (not_before, delay) = (now() + delay, (2 * delay).min(RETRY_DELAYS[1]));
            }
        }
    }
}
