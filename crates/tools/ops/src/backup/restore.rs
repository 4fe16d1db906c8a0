//! `holdfast backup restore`: verifies a backup and its log, shows the plan, and writes both.

use super::archive::Archive;
use super::manifest::Manifest;
use super::primaries::{Primaries, Primary, Seed};
use super::progress::Progress;
use super::replay::{self, Replay, Step};
use super::segment::Entry;
use super::snapshot::Record;
use super::{Deployment, Error, Location, Result, snapshot, timeline};
use crate::doctor::{name, units};
use crate::transfer::target::Target;
use chrono::{DateTime, NaiveDateTime};
use client::Connector;
use client::table::plural;
use std::ffi::OsString;
use std::io::{self, Write};
use std::os::unix::ffi::OsStrExt;
use std::time::Duration;

/// How long the replicas may take to catch up.
const TIMEOUT: Duration = Duration::from_secs(120);
/// A log without a segment for this many milliseconds was not being written.
const MAX_PAUSE: u64 = 15_000;

#[derive(clap::Args)]
pub(super) struct Options {
    #[command(flatten)]
    location: Location,
    #[command(flatten)]
    target: Deployment,
    /// Restore the data as of this time, such as '2026-03-01 14:30:00' (UTC) or
    /// 2026-03-01T15:30:00+01:00
    #[arg(long, value_parser = parse_time)]
    time: Option<u64>,
    /// Restore the last snapshot up to that time, and none of the later writes
    #[arg(long)]
    snapshot_only: bool,
    /// Restore only the keys that match this pattern, and no functions
    #[arg(long = "match", value_name = "PATTERN")]
    pattern: Option<OsString>,
    /// Delete all data of the target first. With --match, only the keys that match
    #[arg(long)]
    replace: bool,
    /// Only verify the backup and show the plan
    #[arg(long)]
    dry_run: bool,
    /// Do not ask before replacing data
    #[arg(long)]
    yes: bool,
}

/// In Unix milliseconds. A time without a fraction includes its whole second, as `list` shows it.
fn parse_time(text: &str) -> std::result::Result<u64, &'static str> {
    let plain = text.trim_end_matches("UTC").trim().replacen('T', " ", 1);
    let plain =
        NaiveDateTime::parse_from_str(&plain, "%Y-%m-%d %H:%M:%S%.f").map(|it| it.and_utc());
    let time = plain.or_else(|_| DateTime::parse_from_rfc3339(text).map(|it| it.to_utc()));
    let millis = time.ok().and_then(|it| u64::try_from(it.timestamp_millis()).ok());
    let millis = millis.ok_or("expected YYYY-MM-DD HH:MM:SS in UTC, or an RFC 3339 time")?;
    Ok(millis + if text.contains('.') { 0 } else { 999 })
}

/// What is to be restored.
#[derive(Default)]
struct Contents {
    keys: u64,
    highest_database: u32,
    /// The commands of the log.
    writes: u64,
    /// The log's last `end` before the wanted time.
    checked_until: u64,
}

struct Restore<'r> {
    options: &'r Options,
    archive: Archive,
    manifest: Manifest,
    /// The time up to which the log is replayed, if it is.
    until: Option<u64>,
    replay: Replay<'r>,
    connector: &'r Connector,
}

pub(super) fn run(options: &Options) -> Result<()> {
    let archive = Archive::open(&options.location.location, false)?;
    let (manifest, until) = timeline::choose(&archive, options.time, !options.snapshot_only)?;
    let seed = Seed::new(&options.target)?;
    let (primaries, pattern) =
        (seed.primaries()?, options.pattern.as_deref().map(OsStrExt::as_bytes));
    let replay = Replay::after(&manifest, pattern, primaries.is_cluster);
    let restore =
        Restore { options, archive, manifest, until, replay, connector: &seed.access.servers };
    restore.check_target(&primaries)?;
    let contents = restore.verify()?;
    // That may have taken long.
    let primaries = seed.primaries()?;
    restore.check_target(&primaries)?;
    restore.check_contents(&contents, &primaries)?;
    restore.print_plan(&contents, &primaries);
    if options.dry_run {
        return Ok(());
    } else if !primaries.is_empty() && !options.yes && !confirm() {
        return Err(Error::Refused("nothing was changed".into()));
    }
    // A snapshot alone can do without REPLAY, which other servers lack.
    let open = |replays| primaries.open("restore", restore.connector, replays);
    let connect =
        || open(true).or_else(|it| if contents.writes > 0 { Err(it) } else { open(false) });
    let target = connect()?;
    restore.write(target, connect).map_err(|error| Error::Interrupted(Box::new(error)))?;
    println!("Restored {}, except any keys that have expired.", contents.describe());
    Ok(())
}

impl Contents {
    fn describe(&self) -> String {
        match self.writes {
            0 => plural(self.keys, "key"),
            count => format!("{} and {}", plural(self.keys, "key"), plural(count, "later write")),
        }
    }
}

fn confirm() -> bool {
    print!("Proceed? (type 'yes' to accept): ");
    let mut answer = String::new();
    io::stdout().flush().and_then(|()| io::stdin().read_line(&mut answer)).is_ok()
        && answer.trim() == "yes"
}

/// Checks.
impl Restore<'_> {
    fn check_target(&self, primaries: &Primaries) -> Result<()> {
        let (keys, libraries) = (primaries.keys(), primaries.libraries());
        let what = if self.options.pattern.is_some() { "the keys that match" } else { "that" };
        if primaries.all.iter().any(Primary::is_standby) {
            Err(Error::refused("the target is a standby. Promote it first"))
        } else if !primaries.is_empty() && !self.options.replace {
            Err(Error::refused(format_args!(
                "the target has data (keys: {keys}, function libraries: {libraries}). Add \
                 --replace to delete {what}"
            )))
        } else {
            Ok(())
        }
    }

    /// Passes on the steps of the log, and returns what [`timeline::read_log`] does.
    fn steps(&self, mut take: impl FnMut(&Entry<'_>, Step<'_>) -> Result<()>) -> Result<u64> {
        let Some(until) = self.until else { return Ok(0) };
        timeline::read_log(&self.archive, &self.manifest, until, |segment| {
            segment.for_each(|entry| match entry.time <= until {
                true => self.replay.steps(entry, |step| take(entry, step)),
                false => Ok(()),
            })
        })
    }

    fn verify(&self) -> Result<Contents> {
        let mut sum = Contents::default();
        sum.checked_until = self.steps(|entry, _| {
            sum.writes += 1;
            sum.highest_database = sum.highest_database.max(replay::highest_database(entry));
            Ok(())
        })?;
        let progress = Progress::new("Verifying", self.manifest.keys());
        let shards = progress.each(&self.manifest.shards, |shard| {
            if self.options.pattern.is_none() {
                snapshot::check(&self.archive, shard)?;
                progress.add(shard.keys);
                return Ok((shard.keys, shard.database));
            }
            let (mut keys, mut highest) = (0, 0);
            snapshot::read(&self.archive, shard, &progress, |record| {
                if let Record::Key(it, _) = record
                    && self.replay.is_wanted(it.key)
                {
                    (keys, highest) = (keys + 1, it.db.max(highest));
                }
                Ok(())
            })?;
            Ok((keys, highest))
        })?;
        for (keys, highest) in shards {
            (sum.keys, sum.highest_database) = (sum.keys + keys, sum.highest_database.max(highest));
        }
        Ok(sum)
    }

    fn check_contents(&self, contents: &Contents, primaries: &Primaries) -> Result<()> {
        let database = contents.highest_database.to_string();
        for primary in &primaries.all {
            if contents.writes > 0 && primary.reading.info.product().0 != "Holdfast" {
                return Err(Error::refused(
                    "only Holdfast can replay the log. Add --snapshot-only, or use another target",
                ));
            } else if contents.highest_database > 0 {
                self.connector.query(&primary.endpoint, &["SELECT", &database]).map_err(
                    |error| {
                        Error::refused(format_args!(
                            "the backup has keys in database {database}, which the target cannot \
                         select: {error}"
                        ))
                    },
                )?;
            }
        }
        Ok(())
    }

    fn print_plan(&self, contents: &Contents, primaries: &Primaries) {
        let Manifest { source, shards, .. } = &self.manifest;
        let of = (!source.is_empty()).then(|| format!(" of '{}'", source.escape_debug()));
        let (time, keys) = (self.manifest.time(), plural(self.manifest.keys(), "key"));
        let (date, count) = (units::date(time), plural(shards.len() as u64, "shard"));
        println!("Backup{}: {date}, {keys} in {count}, verified.", of.unwrap_or_default());
        let spread = time - shards.iter().map(|shard| shard.time).min().unwrap_or(time);
        match self.until {
            Some(until) if until > contents.checked_until + MAX_PAUSE => println!(
                "The log was interrupted, so the data may be as old as {}.",
                units::date(contents.checked_until)
            ),
            Some(until) => println!("The log continues it up to {}.", units::exact_date(until)),
            None if shards.len() > 1 => {
                println!("Its shards were saved within {} of each other.", units::duration(spread));
            }
            None => {}
        }
        let addresses: Vec<String> = primaries.all.iter().map(|it| name(&it.address)).collect();
        let first = match (primaries.is_empty(), &self.options.pattern) {
            (true, _) => String::new(),
            (false, Some(_)) => "delete the target's keys that match, and ".into(),
            (false, None) => {
                format!(
                    "delete the target's {} and its functions, and ",
                    plural(primaries.keys(), "key")
                )
            }
        };
        println!("Plan: {first}write {} to {}.", contents.describe(), addresses.join(", "));
    }
}

/// Changes.
impl Restore<'_> {
    fn write(&self, mut target: Target, connect: impl Fn() -> Result<Target> + Sync) -> Result<()> {
        let cleared = match self.options.pattern {
            _ if !self.options.replace => Ok(()),
            Some(_) => target.delete_all(None, |key| self.replay.is_wanted(key)),
            None => target.clear(),
        };
        cleared.map_err(Error::Server)?;
        let progress = Progress::new("Restoring", self.manifest.keys());
        progress.each(&self.manifest.shards, |shard| {
            let mut target = connect()?;
            self.replay.load((&self.archive, shard), &mut target, &progress)?;
            finish(&mut target)
        })?;
        self.steps(|entry, step| self.replay.apply(&mut target, entry, step))?;
        finish(&mut target)
    }
}

/// Waits for the replicas. WAIT concerns the writes of its own connection.
fn finish(target: &mut Target) -> Result<()> {
    target.flush().map_err(Error::Server)?;
    let is_slow = |why: &String| why.ends_with(Target::SLOW_REPLICAS);
    client::retry(TIMEOUT, || target.wait_for_replicas(), is_slow).map_err(Error::Server)
}

#[cfg(test)]
mod tests {
    use super::parse_time;

    #[test]
    fn a_time_is_in_utc_unless_it_has_an_offset() {
        for text in ["1970-01-01 00:01:00", "1970-01-01 00:01:00 UTC", "1970-01-01T01:01:00+01:00"]
        {
            assert_eq!(parse_time(text), Ok(60_999), "{text}");
        }
        assert_eq!(parse_time("1970-01-01T00:01:00.250Z"), Ok(60_250));
        assert!(
            ["yesterday", "1969-12-31 23:00:00", "14:30"].iter().all(|it| parse_time(it).is_err())
        );
    }
}
