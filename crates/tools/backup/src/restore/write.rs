//! Writes a verified backup to the target, and finds out which keys have not stayed there.

use super::Restore;
use super::contents::{Contents, Owners};
use super::markers::{Job, Markers};
use super::resumption::LogKeys;
use crate::failover::through_failovers;
use crate::primaries::{Primaries, Primary, Seed};
use crate::progress::Progress;
use crate::{Error, Result, memory};
use client::info::Info;
use client::table::plural;
use std::time::{Duration, Instant};
use survey::name;
use transfer::discard::Proof;
use transfer::target::Target;

/// How long the replicas may take to catch up.
const TIMEOUT: Duration = Duration::from_secs(120);
/// How long a server that exceeds its `maxmemory` may take to begin evicting.
const EVICTION_TIMEOUT: Duration = Duration::from_secs(5);
/// The markers are renewed after this many keys, or this time.
const MARKER_KEYS: u64 = 10_000;
const MARKER_INTERVAL: Duration = Duration::from_secs(5);

/// The keys that a complete restore has not left in the target.
pub(super) struct Outcome {
    expired: u64,
    /// Only if the operator has accepted that.
    evicted: u64,
}

impl Outcome {
    pub(super) fn print(&self, contents: &Contents) {
        let restored = contents.describe();
        match (self.evicted, plural(self.expired, "key")) {
            (0, _) if self.expired == 0 => println!("Restored {restored}."),
            (0, expired) => println!("Restored {restored}, except {expired} that had expired."),
            (count, _) => println!(
                "The target has evicted {} so far, so it has only part of the backup.",
                plural(count, "key")
            ),
        }
    }
}

impl Restore<'_> {
    pub(super) fn connect(&self, target: &Primaries) -> Result<Target> {
        target.open("restore", self.connector, self.replays)
    }

    pub(super) fn job(&self) -> Job {
        Job::new(&self.manifest, &self.log, self.replay.pattern)
    }

    /// Returns the primaries that have the data in the end.
    pub(super) fn write(
        &self,
        (seed, primaries): (&Seed, Primaries),
        contents: &Contents,
        proof: Option<&Proof>,
    ) -> Result<(Outcome, Primaries)> {
        let mut has_begun = self.continues;
        let attempt =
            |primaries: &Primaries| self.attempt(primaries, contents, proof, &mut has_begun);
        let ((expired, before), primaries) = through_failovers(seed, primaries, attempt)?;
        let evicted = self.check_evictions(&primaries, before.evicted)?;
        Ok((Outcome { expired, evicted }, primaries))
    }

    /// Returns how many keys have expired, and the target's state before the first was written.
    /// Holdfast evicts only when the last connection that has sent REPLAY is closed.
    fn attempt(
        &self,
        primaries: &Primaries,
        contents: &Contents,
        proof: Option<&Proof>,
        has_begun: &mut bool,
    ) -> Result<(u64, MemoryState)> {
        let (job, mut target) = (self.job(), self.connect(primaries)?);
        // After SWAPDB, it is unknown where a key is.
        let mut markers =
            if contents.has_swaps { None } else { Markers::read(&job, primaries, &mut target)? };
        let is_marked = *has_begun && markers.as_ref().is_some_and(|markers| markers.has_begun);
        let log_keys = match proof.filter(|_| !is_marked) {
            Some(proof) => self.clear(&mut target, proof).map(|()| None)?,
            None if *has_begun && contents.has_swaps => {
                return Err(Error::refused("A log with SWAPDB cannot be continued."));
            }
            None if *has_begun => Some(self.undo_log(&mut target)?),
            None => None,
        };
        if let Some(markers) = markers.as_mut().filter(|_| !is_marked) {
            markers.reset();
            (0..self.manifest.shards.len()).try_for_each(|at| markers.write(&mut target, at, 0))?;
        }
        *has_begun = true;
        let before = self.memory_state(primaries)?;
        let mut expired = self.load_snapshots(primaries, markers.as_ref(), log_keys.as_ref())?;
        self.steps(|entry, step| self.replay.apply(&mut target, entry, step))?;
        finish(&mut target)?;
        if let Some(markers) = &markers {
            markers.delete(&mut target)?;
            finish(&mut target)?;
        }
        if contents.writes > 0 {
            expired = self.count_expired(&mut target, primaries)?;
        }
        Ok((expired, before))
    }

    /// Waits for the replicas, so that a marker on any primary proves that all are empty.
    fn clear(&self, target: &mut Target, proof: &Proof) -> Result<()> {
        let cleared = match self.options.pattern {
            Some(_) => target.delete_all(None, |key| self.replay.is_wanted(key), proof),
            None => target.clear(proof),
        };
        cleared.map_err(Error::Server)?;
        finish(target)
    }

    /// Returns how many of their keys have expired. The keys that `markers` count are skipped,
    /// unless they are among the `log_keys` of an earlier attempt.
    pub(super) fn load_snapshots(
        &self,
        primaries: &Primaries,
        markers: Option<&Markers<'_>>,
        log_keys: Option<&LogKeys>,
    ) -> Result<u64> {
        let progress = Progress::new("Restoring", self.manifest.keys());
        let owners = Owners::new(primaries);
        let snapshots = Vec::from_iter(self.manifest.shards.iter().enumerate());
        let expired = progress.each(&snapshots, |&(index, shard)| {
            let (mut target, mut count, mut marked) = (self.connect(primaries)?, 0, Instant::now());
            let is_missing = |target: &mut Target, key: &[u8]| {
                let Some(markers) = markers else { return Ok(true) };
                if count > 0 && count % MARKER_KEYS == 0 || marked.elapsed() > MARKER_INTERVAL {
                    markers.write(target, index, count)?;
                    marked = Instant::now();
                }
                count += 1;
                Ok(log_keys.is_none_or(|log_keys| {
                    count > markers.written(index)[owners.index(key)] || log_keys.may_contain(key)
                }))
            };
            let source = (self.archive, shard);
            let expired = self.replay.load(source, &mut target, &progress, is_missing)?;
            markers.map_or(Ok(()), |markers| markers.write(&mut target, index, count))?;
            finish(&mut target).map(|()| expired)
        })?;
        Ok(expired.into_iter().sum())
    }

    /// The target still has its expired keys, but SCAN shows them only to `replaying`.
    fn count_expired(&self, replaying: &mut Target, primaries: &Primaries) -> Result<u64> {
        let (keys, expiring) = self.count_keys(primaries)?;
        if expiring == 0 {
            return Ok(0);
        }
        let count = |target: &mut Target| {
            target.count(|key| self.replay.is_wanted(key)).map_err(Error::Server)
        };
        let held = if self.options.pattern.is_some() { count(replaying)? } else { keys };
        Ok(held.saturating_sub(count(&mut primaries.open("restore", self.connector, false)?)?))
    }

    /// The target's keys, and those of them that have a TTL.
    pub(super) fn count_keys(&self, primaries: &Primaries) -> Result<(u64, u64)> {
        let (mut keys, mut expiring) = (0, 0);
        for primary in &primaries.all {
            for database in self.info(primary)?.databases() {
                (keys, expiring) = (keys + database.keys, expiring + database.expires);
            }
        }
        Ok((keys, expiring))
    }

    fn info(&self, primary: &Primary) -> Result<Info> {
        let info = self.connector.query_text(&primary.endpoint, &["INFO"]);
        info.map(Info).map_err(|error| Error::Server(error.to_string()))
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
            let info = self.info(primary)?;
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
pub(crate) fn finish(target: &mut Target) -> Result<()> {
    target.flush().map_err(Error::Server)?;
    let is_slow = |why: &String| why.ends_with(Target::SLOW_REPLICAS);
    client::retry(TIMEOUT, || target.wait_for_replicas(), is_slow).map_err(Error::Server)
}
