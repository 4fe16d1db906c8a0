//! `holdfast backup restore`: verifies a backup and its log, shows the plan, and writes both.

mod contents;
mod interruption;
mod markers;
mod plan;
mod preflight;
pub(super) mod rehearsal;
mod resumption;
pub(super) mod temporary_server;
mod write;

use super::archive::Archive;
use super::encryption::Identities;
use super::manifest::Manifest;
use super::pin::{Pin, PinGuard};
use super::primaries::{Primaries, Primary, Seed};
use super::replay::{Replay, Step};
use super::segment::{Entry, Header};
use super::settings::{Settings, Wanted};
use super::timeline::{self, Choice, Continuation, Request};
use super::{Deployment, Error, Location, Result, ask, loss, snapshot};
use chrono::{DateTime, NaiveDateTime};
use client::table::plural;
use client::{Code, Connector};
use contents::Contents;
use markers::{Job, Markers};
use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt;
use transfer::discard::Proof;
use transfer::target::Product;
pub(super) use write::finish;

#[derive(clap::Args)]
pub(super) struct Options {
    #[command(flatten)]
    location: Location,
    #[command(flatten)]
    target: Deployment,
    #[command(flatten)]
    selection: Selection,
    #[command(flatten)]
    changes: Changes,
}

/// Which data of a location is wanted.
#[derive(clap::Args)]
#[command(about = None, long_about = None)]
struct Selection {
    /// Restore the data as of this time, such as '2026-03-01 14:30:00' (UTC) or
    /// 2026-03-01T15:30:00+01:00. That includes the whole second, unless it has a fraction
    #[arg(long, value_parser = parse_time)]
    time: Option<u64>,
    /// Begin with this backup instead of the newest. 'holdfast backup verify' shows the IDs
    #[arg(long, value_name = "ID")]
    backup: Option<String>,
    /// Restore the last snapshot up to that time, and none of the later writes
    #[arg(long)]
    snapshot_only: bool,
    #[command(flatten)]
    identities: Identities,
}

/// How the target is changed.
#[derive(clap::Args, Default)]
#[command(about = None, long_about = None)]
struct Changes {
    /// Restore only the keys that match this pattern, and no functions
    #[arg(long = "match", value_name = "PATTERN")]
    pattern: Option<OsString>,
    /// Delete all data of the target first. With --match, only the keys that match
    #[arg(long)]
    replace: bool,
    /// Continue if the data exceeds the target's maxmemory, and accept that it evicts keys
    #[arg(long)]
    ignore_maxmemory: bool,
    #[command(flatten)]
    wanted: Wanted,
    /// Only verify the backup and show the plan
    #[arg(long)]
    dry_run: bool,
    /// Do not ask before replacing data
    #[arg(long)]
    yes: bool,
}

/// In Unix milliseconds. A time without a fraction includes its whole second, as `list` shows it.
fn parse_time(text: &str) -> std::result::Result<u64, &'static str> {
    let plain = text.trim().trim_end_matches("UTC").trim().replacen(['T', 't'], " ", 1);
    let with_offset = DateTime::parse_from_str(&plain, "%Y-%m-%d %H:%M:%S%.f%#z");
    let time = with_offset.map(|time| time.to_utc()).or_else(|_| {
        NaiveDateTime::parse_from_str(&plain, "%Y-%m-%d %H:%M:%S%.f").map(|time| time.and_utc())
    });
    let millis = time.ok().and_then(|time| u64::try_from(time.timestamp_millis()).ok());
    let millis =
        millis.ok_or("expected YYYY-MM-DD HH:MM:SS, in UTC or with an offset such as +09")?;
    Ok(millis + if text.contains('.') { 0 } else { 999 })
}

struct Restore<'r> {
    options: &'r Changes,
    archive: &'r Archive,
    manifest: Manifest,
    log: Continuation,
    replay: Replay<'r>,
    connector: &'r Connector,
    /// The target accepts REPLAY. A snapshot alone can do without it.
    replays: bool,
    /// The target has a part of this restore from an earlier run.
    continues: bool,
}

/// What the headers of the replayed segments say.
#[derive(Default)]
struct LogSummary {
    /// The last `end` before the wanted time.
    checked_until: u64,
    /// The most memory that the source used.
    memory: u64,
    /// The last header whose count of keys the target must have after that segment.
    counted: Option<Header>,
}

impl Selection {
    fn choose(&self, archive: &Archive) -> Result<Choice> {
        let (id, time) = (self.backup.as_deref(), self.time);
        let choice =
            timeline::choose(archive, &Request { id, time, uses_log: !self.snapshot_only })?;
        choice.manifest.shards.iter().try_for_each(|shard| snapshot::check_key(archive, shard))?;
        Ok(choice)
    }
}

pub(super) fn run(
    Options { location, target, selection, changes: options }: &Options,
) -> Result<()> {
    let archive = &Archive::open(&location.location, false, selection.identities.load()?)?;
    let Choice { id, manifest, log } = selection.choose(archive)?;
    if selection.time.is_none() && selection.backup.is_none() {
        loss::check_newest(archive, &id, !selection.snapshot_only)?;
    }
    let _pin = if options.dry_run { None } else { pin(archive, &id, &manifest)? };
    let settings = Settings::read(archive, &manifest, options.wanted)?;
    let seed = Seed::new(target)?;
    let (first, connector) = (seed.primaries()?, &seed.access.servers);
    let pattern = options.pattern.as_deref().map(OsStrExt::as_bytes);
    let continues =
        !options.replace && has_begun(&Job::new(&manifest, &log, pattern), &first, connector)?;
    check_target(options, &first, continues)?;
    let replay = Replay::after(&manifest, pattern, first.is_cluster);
    let denial = replay_denial(&first, connector)?;
    let replays = denial.is_none();
    let restore =
        Restore { options, archive, manifest, log, replay, connector, replays, continues };
    let contents = Contents::read(&restore, &first)?;
    if let Some(denial) = denial.filter(|_| contents.writes > 0) {
        return Err(Error::Refused(format!(
            "{denial}. Add --snapshot-only, or use another target"
        )));
    }
    // That may have taken long, and so may the operator's answer.
    let target = restore.survey_again(&seed, &first)?;
    let mut warnings = preflight::check(&restore, &contents, &target)?;
    warnings.extend(timeline::gap_warning(archive, &restore.manifest)?);
    settings.check(&target, connector)?;
    restore.print_plan(&contents, &target);
    for warning in &warnings {
        println!("Warning: {warning}.");
    }
    if options.dry_run {
        return Ok(());
    }
    let proof = confirm_deletion(options, &target)?;
    let target = restore.survey_again(&seed, &target)?;
    if proof.is_some() && pattern.is_none() {
        preflight::check_flush(&restore, &target)?;
    }
    // Only a manifest that exists after the pin was written proves that the pin is in time.
    if archive.intact_manifest(&id)?.is_none() {
        return Err(Error::Refused(format!(
            "the backup {id} has expired meanwhile. Nothing was changed. Run the command again"
        )));
    }
    interruption::report_signals().map_err(Error::refused)?;
    let written = restore.write((&seed, target), &contents, proof.as_ref());
    let (outcome, target) = written.map_err(|error| Error::Interrupted(Box::new(error)))?;
    outcome.print(&contents);
    settings.apply(&target, connector, true)
}

/// A location that is read-only for this command can be restored too, unless `--keep` may be about
/// to delete the backup.
fn pin<'a>(archive: &'a Archive, id: &str, manifest: &Manifest) -> Result<Option<PinGuard<'a>>> {
    Pin::write(archive, id, manifest).or_else(|error| {
        let first = timeline::next_to_expire(archive)?;
        if first.is_some_and(|first| first == id) {
            return Err(Error::Refused(format!(
                "cannot keep --follow from deleting the backup during the restore: {error}. \
                 Nothing was changed. Allow this command to write that file, or stop --follow and \
                 wait for a minute"
            )));
        }
        Ok(None)
    })
}

/// Whether an earlier run of this job has left its markers.
fn has_begun(job: &Job, target: &Primaries, connector: &Connector) -> Result<bool> {
    if target.is_empty() || target.all.iter().any(Primary::is_standby) {
        return Ok(false);
    }
    let markers = Markers::read(job, target, &mut target.open("restore", connector, false)?)?;
    Ok(markers.is_some_and(|markers| markers.has_begun))
}

fn check_target(options: &Changes, target: &Primaries, continues: bool) -> Result<()> {
    let (keys, libraries) = (target.keys(), target.libraries());
    let what = if options.pattern.is_some() { "the keys that match" } else { "that" };
    if target.all.iter().any(Primary::is_standby) {
        Err(Error::refused("the target is a standby. Promote it first"))
    } else if !target.is_empty() && !options.replace && !continues {
        Err(Error::refused(format_args!(
            "the target has data (keys: {keys}, function libraries: {libraries}). Add --replace \
             to delete {what}"
        )))
    } else {
        Ok(())
    }
}

/// Why the target cannot replay a log, unless it can.
fn replay_denial(target: &Primaries, connector: &Connector) -> Result<Option<String>> {
    for primary in &target.all {
        if Product::of(&primary.reading.info) != Product::Holdfast {
            return Ok(Some("only Holdfast can replay the log".into()));
        }
        match connector.query(&primary.endpoint, &["REPLAY", "restore"]) {
            Ok(_) => {}
            Err(error) if error.is(Code::NoPerm) || error.is(Code::UnknownCommand) => {
                return Ok(Some(format!("the target cannot replay the log: {error}")));
            }
            Err(error) => return Err(Error::Server(error.to_string())),
        }
    }
    Ok(None)
}

/// The permission to delete the target's data, if `--replace` asks for that.
fn confirm_deletion(options: &Changes, target: &Primaries) -> Result<Option<Proof>> {
    if !options.replace {
        return Ok(None);
    }
    if let Some(proof) = Proof::empty(target.keys() + target.libraries()) {
        return Ok(Some(proof));
    }
    let data = format!("nothing was changed: the target has {}", plural(target.keys(), "key"));
    let proof = Proof::confirmed(options.yes || ask()?, data, "Type 'yes', or add --yes");
    proof.map(Some).map_err(Error::refused)
}

impl Restore<'_> {
    /// Fails if what has been established for `before` may not hold for the present primaries.
    fn survey_again(&self, seed: &Seed, before: &Primaries) -> Result<Primaries> {
        let target = seed.primaries()?;
        check_target(self.options, &target, self.continues)?;
        if !target.is_same(before) {
            return Err(Error::refused(
                "the target has failed over or migrated slots meanwhile. Nothing was changed. Run \
                 the command again",
            ));
        }
        Ok(target)
    }

    /// Passes on the steps of the log.
    fn steps(
        &self,
        mut take: impl FnMut(&Entry<'_>, Step<'_>) -> Result<()>,
    ) -> Result<LogSummary> {
        let Continuation::Until(until) = self.log else { return Ok(LogSummary::default()) };
        let (mut summary, mut has_migrated) = (LogSummary::default(), false);
        let checked_until = timeline::read_log(self.archive, &self.manifest, until, |segment| {
            let segment = self.archive.decrypt(segment)?;
            let header = &segment.header;
            summary.memory = summary.memory.max(header.memory);
            // A primary goes on counting the keys of a migrated slot for a while.
            let mut cursors = header.cursors.iter().filter(|cursor| !cursor.slots.is_empty());
            has_migrated |= !cursors
                .all(|cursor| self.manifest.shards.iter().any(|shard| shard.slots == cursor.slots));
            let is_replayed =
                header.latest <= until && header.number >= self.manifest.positions().1.segment;
            if has_migrated {
                summary.counted = None;
            } else if header.keys.is_some() && is_replayed {
                summary.counted = Some(header.clone());
            }
            segment.for_each(|entry| {
                if entry.time > until {
                    return Ok(());
                }
                self.replay.steps(entry, |step| take(entry, step))
            })
        })?;
        Ok(LogSummary { checked_until, ..summary })
    }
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
        for offset in ["+09", "+0900", "+09:00", " +09"] {
            assert_eq!(parse_time(&format!("1970-01-01 09:01:00{offset}")), Ok(60_999), "{offset}");
        }
        assert_eq!(parse_time("1970-01-01T00:01:00.250Z"), Ok(60_250));
        assert!(
            ["yesterday", "1969-12-31 23:00:00", "14:30"]
                .iter()
                .all(|text| parse_time(text).is_err())
        );
    }
}
