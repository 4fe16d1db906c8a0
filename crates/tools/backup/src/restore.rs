//! `holdfast backup restore`: verifies a backup and its log, shows the plan, and writes both.

mod contents;
mod preflight;

use super::archive::Archive;
use super::manifest::Manifest;
use super::primaries::{Primaries, Primary, Seed};
use super::progress::Progress;
use super::replay::{Replay, Step};
use super::segment::Entry;
use super::timeline::{self, Choice, Continuation, Request};
use super::{Deployment, Error, Location, Result, memory};
use chrono::{DateTime, NaiveDateTime};
use client::info::Info;
use client::table::plural;
use client::{Code, Connector};
use contents::Contents;
use std::ffi::OsString;
use std::io::{self, Write};
use std::os::unix::ffi::OsStrExt;
use std::time::Duration;
use survey::{name, units};
use transfer::discard::Proof;
use transfer::target::{Product, Target};

/// How long the replicas may take to catch up.
const TIMEOUT: Duration = Duration::from_secs(120);
/// How long a server that exceeds its `maxmemory` may take to begin evicting.
const EVICTION_TIMEOUT: Duration = Duration::from_secs(5);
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
    /// Begin with this backup instead of the newest. 'holdfast backup verify' shows the IDs
    #[arg(long, value_name = "ID")]
    backup: Option<String>,
    /// Restore the last snapshot up to that time, and none of the later writes
    #[arg(long)]
    snapshot_only: bool,
    /// Restore only the keys that match this pattern, and no functions
    #[arg(long = "match", value_name = "PATTERN")]
    pattern: Option<OsString>,
    /// Delete all data of the target first. With --match, only the keys that match
    #[arg(long)]
    replace: bool,
    /// Continue if the data exceeds the target's maxmemory, and accept that it evicts keys
    #[arg(long)]
    ignore_maxmemory: bool,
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
        NaiveDateTime::parse_from_str(&plain, "%Y-%m-%d %H:%M:%S%.f").map(|time| time.and_utc());
    let time = plain.or_else(|_| DateTime::parse_from_rfc3339(text).map(|time| time.to_utc()));
    let millis = time.ok().and_then(|time| u64::try_from(time.timestamp_millis()).ok());
    let millis = millis.ok_or("expected YYYY-MM-DD HH:MM:SS in UTC, or an RFC 3339 time")?;
    Ok(millis + if text.contains('.') { 0 } else { 999 })
}

struct Restore<'r> {
    options: &'r Options,
    archive: Archive,
    manifest: Manifest,
    log: Continuation,
    replay: Replay<'r>,
    connector: &'r Connector,
    /// The target accepts REPLAY. A snapshot alone can do without it.
    replays: bool,
}

/// What the headers of the replayed segments say.
#[derive(Default)]
struct LogSummary {
    /// The last `end` before the wanted time.
    checked_until: u64,
    /// The most memory that the source used.
    memory: u64,
}

pub(super) fn run(options: &Options) -> Result<()> {
    let archive = Archive::open(&options.location.location, false)?;
    let (id, time) = (options.backup.as_deref(), options.time);
    let request = Request { id, time, uses_log: !options.snapshot_only };
    let Choice { manifest, log } = timeline::choose(&archive, &request)?;
    let seed = Seed::new(&options.target)?;
    let (first, connector) = (seed.primaries()?, &seed.access.servers);
    check_target(options, &first)?;
    let pattern = options.pattern.as_deref().map(OsStrExt::as_bytes);
    let replay = Replay::after(&manifest, pattern, first.is_cluster);
    let denial = replay_denial(&first, connector)?;
    let replays = denial.is_none();
    let restore = Restore { options, archive, manifest, log, replay, connector, replays };
    let contents = Contents::read(&restore, &first)?;
    if let Some(denial) = denial.filter(|_| contents.writes > 0) {
        return Err(Error::Refused(format!(
            "{denial}. Add --snapshot-only, or use another target"
        )));
    }
    // That may have taken long, and so may the operator's answer.
    let target = restore.survey_again(&seed, &first)?;
    let warnings = preflight::check(&restore, &contents, &target)?;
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
    let connections = restore.connect(&target)?;
    let evictions = restore.write(connections, &target, proof.as_ref());
    match evictions.map_err(|error| Error::Interrupted(Box::new(error)))? {
        0 => println!("Restored {}, except any keys that have expired.", contents.describe()),
        count => println!(
            "The target has evicted {} so far, so it has only part of the backup.",
            plural(count, "key")
        ),
    }
    Ok(())
}

fn check_target(options: &Options, target: &Primaries) -> Result<()> {
    let (keys, libraries) = (target.keys(), target.libraries());
    let what = if options.pattern.is_some() { "the keys that match" } else { "that" };
    if target.all.iter().any(Primary::is_standby) {
        Err(Error::refused("the target is a standby. Promote it first"))
    } else if !target.is_empty() && !options.replace {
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
fn confirm_deletion(options: &Options, target: &Primaries) -> Result<Option<Proof>> {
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

fn ask() -> Result<bool> {
    print!("Proceed? (type 'yes' to accept): ");
    let mut answer = String::new();
    let read = io::stdout().flush().and_then(|()| io::stdin().read_line(&mut answer));
    read.map_err(|error| Error::File("the terminal".into(), error))?;
    Ok(answer.trim() == "yes")
}

/// Checks.
impl Restore<'_> {
    /// Fails if what has been established for `before` may not hold for the present primaries.
    fn survey_again(&self, seed: &Seed, before: &Primaries) -> Result<Primaries> {
        let target = seed.primaries()?;
        check_target(self.options, &target)?;
        let is_same = |(now, before): (&Primary, &Primary)| {
            now.slots == before.slots
                && now.reading.info.field("run_id") == before.reading.info.field("run_id")
        };
        if !target.all.iter().zip(&before.all).all(is_same) {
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
        let mut memory = 0;
        let checked_until = timeline::read_log(&self.archive, &self.manifest, until, |segment| {
            memory = memory.max(segment.header.memory);
            segment.for_each(|entry| {
                if entry.time > until {
                    return Ok(());
                }
                self.replay.steps(entry, |step| take(entry, step))
            })
        })?;
        Ok(LogSummary { checked_until, memory })
    }

    fn print_plan(&self, contents: &Contents, primaries: &Primaries) {
        let Manifest { source, shards, .. } = &self.manifest;
        let of = (!source.is_empty()).then(|| format!(" of '{}'", source.escape_debug()));
        let (time, keys) = (self.manifest.time(), plural(self.manifest.keys(), "key"));
        let (date, count) = (units::date(time), plural(shards.len() as u64, "shard"));
        println!("Backup{}: {date}, {keys} in {count}, verified.", of.unwrap_or_default());
        let spread = time - shards.iter().map(|shard| shard.time).min().unwrap_or(time);
        match self.log {
            Continuation::Until(until) if until > contents.checked_until + MAX_PAUSE => println!(
                "The log was interrupted, so the data may be as old as {}.",
                units::date(contents.checked_until)
            ),
            Continuation::Until(until) => {
                println!("The log continues it up to {}.", units::exact_date(until));
            }
            Continuation::Missing => {
                println!("Warning: its log is missing, so no later write is restored.");
            }
            Continuation::None if shards.len() > 1 => {
                println!("Its shards were saved within {} of each other.", units::duration(spread));
            }
            Continuation::None => {}
        }
        let addresses: Vec<_> =
            primaries.all.iter().map(|primary| name(&primary.address)).collect();
        let first = if primaries.is_empty() {
            String::new()
        } else if self.options.pattern.is_some() {
            "delete the target's keys that match, and ".into()
        } else {
            let keys = plural(primaries.keys(), "key");
            format!("delete the target's {keys} and its functions, and ")
        };
        println!("Plan: {first}write {} to {}.", contents.describe(), addresses.join(", "));
    }
}

/// Changes.
impl Restore<'_> {
    fn connect(&self, target: &Primaries) -> Result<Target> {
        target.open("restore", self.connector, self.replays)
    }

    /// Returns how many keys the target has evicted, if the operator has accepted that.
    fn write(
        &self,
        mut target: Target,
        primaries: &Primaries,
        proof: Option<&Proof>,
    ) -> Result<u64> {
        let cleared = match (proof, &self.options.pattern) {
            (None, _) => Ok(()),
            (Some(proof), Some(_)) => {
                target.delete_all(None, |key| self.replay.is_wanted(key), proof)
            }
            (Some(proof), None) => target.clear(proof),
        };
        cleared.map_err(Error::Server)?;
        let before = self.memory_state(primaries)?;
        let progress = Progress::new("Restoring", self.manifest.keys());
        progress.each(&self.manifest.shards, |shard| {
            let mut target = self.connect(primaries)?;
            self.replay.load((&self.archive, shard), &mut target, &progress)?;
            finish(&mut target)
        })?;
        self.steps(|entry, step| self.replay.apply(&mut target, entry, step))?;
        finish(&mut target)?;
        // Holdfast evicts only when the last connection that has sent REPLAY is closed.
        drop(target);
        self.check_evictions(primaries, before.evicted)
    }

    fn check_evictions(&self, primaries: &Primaries, before: u64) -> Result<u64> {
        let mut state = self.memory_state(primaries);
        client::wait_until(EVICTION_TIMEOUT, || {
            let is_pending = state.as_ref().is_ok_and(|state| state.will_evict);
            if is_pending {
                state = self.memory_state(primaries);
            }
            !is_pending
        });
        let state = state?;
        let evicted = state.evicted.saturating_sub(before);
        if evicted > 0 && !self.options.ignore_maxmemory {
            return Err(Error::Server(format!(
                "the target has evicted {}. Raise its maxmemory",
                plural(evicted, "key")
            )));
        }
        if state.is_full {
            println!("Warning: the target exceeds its maxmemory, so it may reject writes.");
        }
        Ok(evicted)
    }

    fn memory_state(&self, primaries: &Primaries) -> Result<MemoryState> {
        let mut state = MemoryState::default();
        for primary in &primaries.all {
            let info = self.connector.query_text(&primary.endpoint, &["INFO"]);
            let info = Info(info.map_err(|error| Error::Server(error.to_string()))?);
            let missing = || format!("{}: its INFO has no evicted_keys", name(&primary.address));
            state.evicted += info.number("evicted_keys").ok_or_else(|| Error::Server(missing()))?;
            if memory::is_exceeded(&info) {
                state.is_full = true;
                state.will_evict |= info.field("maxmemory_policy") != Some("noeviction");
            }
        }
        Ok(state)
    }
}

/// The memory of all primaries of the target.
#[derive(Default)]
struct MemoryState {
    /// The sum of their `evicted_keys`.
    evicted: u64,
    /// One of them exceeds its `maxmemory`.
    is_full: bool,
    /// That one has an eviction policy.
    will_evict: bool,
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
            ["yesterday", "1969-12-31 23:00:00", "14:30"]
                .iter()
                .all(|text| parse_time(text).is_err())
        );
    }
}
