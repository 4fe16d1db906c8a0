//! Writes a verified backup to the target, and finds out which keys have not stayed there.

use super::Restore;
use super::contents::Contents;
use crate::primaries::{Primaries, Primary};
use crate::progress::Progress;
use crate::{Error, Result, memory};
use client::info::Info;
use client::table::plural;
use std::time::Duration;
use survey::name;
use transfer::discard::Proof;
use transfer::target::Target;

/// How long the replicas may take to catch up.
const TIMEOUT: Duration = Duration::from_secs(120);
/// How long a server that exceeds its `maxmemory` may take to begin evicting.
const EVICTION_TIMEOUT: Duration = Duration::from_secs(5);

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

    pub(super) fn write(
        &self,
        mut target: Target,
        primaries: &Primaries,
        (contents, proof): (&Contents, Option<&Proof>),
    ) -> Result<Outcome> {
        let cleared = match (proof, &self.options.pattern) {
            (None, _) => Ok(()),
            (Some(proof), Some(_)) => {
                target.delete_all(None, |key| self.replay.is_wanted(key), proof)
            }
            (Some(proof), None) => target.clear(proof),
        };
        cleared.map_err(Error::Server)?;
        let before = self.memory_state(primaries)?;
        let mut expired = self.load_snapshots(primaries)?;
        self.steps(|entry, step| self.replay.apply(&mut target, entry, step))?;
        finish(&mut target)?;
        if contents.writes > 0 {
            expired = self.count_expired(&mut target, primaries)?;
        }
        // Holdfast evicts only when the last connection that has sent REPLAY is closed.
        drop(target);
        Ok(Outcome { expired, evicted: self.check_evictions(primaries, before.evicted)? })
    }

    /// Returns how many of their keys have expired.
    pub(super) fn load_snapshots(&self, primaries: &Primaries) -> Result<u64> {
        let progress = Progress::new("Restoring", self.manifest.keys());
        let expired = progress.each(&self.manifest.shards, |shard| {
            let mut target = self.connect(primaries)?;
            let expired = self.replay.load((self.archive, shard), &mut target, &progress)?;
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
pub(super) fn finish(target: &mut Target) -> Result<()> {
    target.flush().map_err(Error::Server)?;
    let is_slow = |why: &String| why.ends_with(Target::SLOW_REPLICAS);
    client::retry(TIMEOUT, || target.wait_for_replicas(), is_slow).map_err(Error::Server)
}
