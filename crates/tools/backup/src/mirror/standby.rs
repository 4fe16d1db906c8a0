//! Keeps the target of a mirror up to date. After any error it starts again from the checkpoints.

use super::checkpoints::{self, Checkpoint, Status};
use super::replacement::{Confirmations, Source, TargetData};
use super::{foreign_indexes, promote};
use crate::create::Scope;
use crate::follow::{Follower, note};
use crate::manifest::Manifest;
use crate::primaries::{Primaries, Primary, Seed};
use crate::progress::Progress;
use crate::replay::{self, Replay, Step};
use crate::segment::{Entry, Header, Position};
use crate::{Error, Result, command};
use client::info::Info;
use client::table::plural;
use object_storage::SpillBuffer;
use std::convert::Infallible;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};
use survey::{name, units};
use transfer::discard::Proof;
use transfer::target::Target;
use wire::slot::{SLOTS, slot};

/// The most bytes of segments that are applied together.
const BATCH_BYTES: usize = 8 << 20;
/// How often the checkpoints of idle slots are advanced, so that segments can be deleted.
const SWEEP_INTERVAL: Duration = Duration::from_secs(30);
/// The time until the next attempt, after a new error and after the same one again.
const RETRY_DELAY: Duration = Duration::from_millis(250);
const LONG_RETRY_DELAY: Duration = Duration::from_secs(1);

pub(super) struct Standby<'s> {
    follower: &'s Follower,
    seed: &'s Seed,
    /// They are used up once the target has been emptied.
    confirmations: Confirmations,
    /// The source's time that the target has reached.
    reached: &'s AtomicU64,
    /// A backup whose loading has not been completed.
    backup: Option<Manifest>,
    /// A command has failed on the target, so its checkpoints are wrong.
    has_diverged: bool,
    has_connected: bool,
    /// The last error, which is logged once.
    failure: String,
}

/// The connections to the target, and the writes that are yet to be sent.
struct Session {
    target: Target,
    keys: Vec<String>,
    /// One of `keys` on each primary, by which to find its connection.
    primary_keys: Vec<String>,
    transactions: Vec<Transaction>,
    /// What all slots have at least.
    checkpoint: Checkpoint,
    /// The target is known to have the databases up to this one.
    database: u32,
}

/// The writes to the slots of one checkpoint.
#[derive(Default)]
struct Transaction {
    requests: SpillBuffer,
    count: usize,
    database: u32,
    /// The checkpoint when the session began.
    floor: Position,
}

fn is_denial(error: &Error) -> bool {
    ["NOAUTH", "WRONGPASS", "NOPERM"].iter().any(|code| error.to_string().contains(code))
}

impl<'s> Standby<'s> {
    pub(super) fn new(
        follower: &'s Follower,
        seed: &'s Seed,
        confirmations: Confirmations,
        reached: &'s AtomicU64,
    ) -> Self {
        Standby {
            follower,
            seed,
            confirmations,
            reached,
            backup: None,
            has_diverged: false,
            has_connected: false,
            failure: String::new(),
        }
    }

    pub(super) fn run(&mut self) -> Result<()> {
        loop {
            let delay = match self.connect() {
                Ok(()) => {
                    note(format_args!("The target has been promoted"));
                    return Ok(());
                }
                Err(error @ Error::Fatal(_)) => return Err(error),
                Err(error) if !self.has_connected && is_denial(&error) => return Err(error),
                Err(error) if error.to_string() == self.failure => LONG_RETRY_DELAY,
                // A promotion closes the connections, and the next attempt reports that.
                Err(_) if self.has_connected && self.is_being_promoted() => RETRY_DELAY,
                Err(error) => {
                    self.failure = error.to_string();
                    // The other lines advise an operator who has to repeat a restore.
                    let line = self.failure.lines().next().unwrap_or_default();
                    note(format_args!("The mirror is interrupted: {line}."));
                    RETRY_DELAY
                }
            };
            let due = Instant::now() + delay;
            self.follower.wait_until(|_| Instant::now() >= due)?;
        }
    }

    fn is_being_promoted(&self) -> bool {
        self.seed.primaries().is_ok_and(|target| !target.all.iter().all(Primary::is_standby))
    }

    /// Succeeds when the target has been promoted.
    fn connect(&mut self) -> Result<()> {
        let primaries = self.seed.primaries()?;
        if let Some(primary) = primaries.all.iter().find(|primary| !primary.is_standby()) {
            if self.has_connected && promote::is_promoted(self.seed) {
                return Ok(());
            }
            return Err(Error::refused(format_args!(
                "{} is not a standby. Unless it has been promoted, set 'standby yes' on all \
                 servers of the target",
                name(&primary.address)
            ))
            .fatal());
        }
        let target = primaries.open("mirror", &self.seed.access.servers, true)?;
        self.has_connected = true;
        let mut session = Session::new(target, &primaries, self.follower.log);
        let result = self
            .resume(&mut session, &primaries)
            .and_then(|replay| self.stream(&mut session, &replay));
        self.has_diverged |= session.target.has_diverged();
        result.map(|never| match never {})
    }

    /// Finds the position of each slot, or else loads a new backup.
    fn resume(&mut self, session: &mut Session, primaries: &Primaries) -> Result<Replay<'static>> {
        let found = checkpoints::read(&mut session.target, &session.keys)?;
        let data = session.describe(&found)?;
        if data.checkpoint.is_none() && !primaries.is_empty() {
            // Refuse before the source is needed. `load` obtains the proof that it uses.
            self.confirmations.for_foreign_data(&self.follower.archive).map(drop)?;
        }
        if let Some(status) = &data.status {
            self.reached.fetch_min(status.time, Relaxed);
        }
        if let Some(checkpoint) = data.checkpoint.filter(|_| self.has_diverged) {
            // Neither `promote` nor a restarted mirror may take the data for complete.
            session.commit(checkpoint.next, true)?;
        }
        let generation = self.follower.wait_until(|state| state.generation > 0)?.generation;
        session.checkpoint.generation = generation;
        let position = |checkpoint: &Option<Checkpoint>| {
            let Checkpoint { log, generation: own, next } = (*checkpoint)?;
            (log == self.follower.log && own == generation).then_some(next)
        };
        let positions: Option<Vec<Position>> = found.iter().map(position).collect();
        let oldest = positions.iter().flatten().min().copied().filter(|_| !self.has_diverged);
        let positions = match (positions, oldest) {
            (Some(all), Some(oldest)) if self.follower.archive.has_log_from(oldest.segment)? => {
                // Older releases have loaded the target without this mark.
                self.follower.archive.mark_copied()?;
                session.checkpoint.next = oldest;
                all
            }
            _ => {
                let proof = self.prove_replaceable(data, primaries, generation)?;
                self.load(session, primaries, &proof)?;
                vec![session.checkpoint.next; session.keys.len()]
            }
        };
        for (transaction, floor) in session.transactions.iter_mut().zip(&positions) {
            transaction.floor = *floor;
        }
        let next = positions.into_iter().cycle().take(SLOTS).collect();
        Ok(Replay { next, end: Vec::new(), pattern: None, is_cluster: primaries.is_cluster })
    }

    /// The proof holds for any snapshot that this generation of the log continues.
    fn prove_replaceable(
        &self,
        data: TargetData,
        target: &Primaries,
        generation: u64,
    ) -> Result<Proof> {
        let (archive, primaries) = (&self.follower.archive, &self.follower.seed.primaries()?);
        if primaries.overlaps(target) {
            return Err(Error::refused("the source and the target are one deployment").fatal());
        }
        let newest = archive.last_segment()?.ok_or_else(|| Error::refused("the log is missing"))?;
        let header = &archive.segment(newest)?.header;
        if header.generation != generation {
            return Err(Error::refused("the log has a gap"));
        }
        data.prove_replaceable(&Source { primaries, header }, archive, &self.confirmations)
    }

    /// Replaces the target's data with a backup, and the log up to its last snapshot.
    fn load(&mut self, session: &mut Session, primaries: &Primaries, proof: &Proof) -> Result<()> {
        let (archive, generation) = (&self.follower.archive, session.checkpoint.generation);
        let manifest =
            match self.backup.take().filter(|backup| backup.generation == Some(generation)) {
                Some(manifest) => manifest,
                None => self.follower.snapshot(Scope::Data)?.1,
            };
        let manifest = &*self.backup.insert(manifest);
        let (first, last) = manifest.positions();
        let state = self.follower.wait_until(|state| {
            state.confirmed >= last.segment || state.generation != generation
        })?;
        if state.generation != generation {
            return Err(Error::refused("the log has a gap"));
        }
        note(format_args!("Loading {} into the target.", plural(manifest.keys(), "key")));
        let end = Position { segment: last.segment + 1, index: 0 };
        session.clear(proof)?;
        self.confirmations = Confirmations::default();
        archive.mark_copied()?;
        session.checkpoint.generation = 0;
        session.commit(end, true)?;
        self.has_diverged = false;
        let replay = Replay::after(manifest, None, primaries.is_cluster);
        let progress = Progress::new("Loading", manifest.keys());
        for shard in &manifest.shards {
            replay.load((archive, shard), &mut session.target, &progress, |_, _| Ok(true))?;
        }
        for number in first.segment..=last.segment {
            archive.segment(number)?.for_each(|entry| {
                replay.steps(entry, |step| match step {
                    Step::Swap => session.swap(entry, false),
                    step => replay.apply(&mut session.target, entry, step),
                })
            })?;
        }
        session.target.flush().map_err(Error::Server)?;
        foreign_indexes::copy(&self.follower.seed, &mut session.target)?;
        session.checkpoint.generation = generation;
        session.commit(end, true)?;
        self.backup = None;
        archive.delete_backups(&Proof::scratch())
    }

    fn stream(&mut self, session: &mut Session, replay: &Replay<'_>) -> Result<Infallible> {
        let (archive, generation) = (&self.follower.archive, session.checkpoint.generation);
        let (mut swept_at, mut swept) = (Instant::now(), session.checkpoint.next.segment);
        let (mut number, mut is_announced) = (swept, false);
        loop {
            let state = self
                .follower
                .wait_until(|state| state.confirmed >= number || state.generation != generation)?;
            if state.generation != generation {
                return Err(Error::refused("the log has a gap, so the target needs a new copy"));
            }
            let (mut bytes, mut header) = (0, Header::default());
            while number <= state.confirmed && bytes < BATCH_BYTES {
                let segment = archive.segment(number).map_err(Error::fatal)?;
                segment.for_each(|entry| session.add(entry, replay))?;
                (number, bytes, header) = (number + 1, bytes + segment.len(), segment.header);
            }
            let is_sweep = swept_at.elapsed() >= SWEEP_INTERVAL;
            session.commit(Position { segment: number, index: 0 }, is_sweep)?;
            session.check_primaries()?;
            Status::after(&header).write(&mut session.target)?;
            self.reached.store(header.end, Relaxed);
            if !std::mem::replace(&mut is_announced, true) {
                self.failure.clear();
                note(format_args!("The target has the writes up to {}.", units::date(header.end)));
            }
            if is_sweep {
                // The last sweep may still be lost in a failover of the target.
                archive.delete_log_before(swept, &Proof::scratch())?;
                (swept_at, swept) = (Instant::now(), number - 1);
            }
        }
    }
}

impl Session {
    fn new(target: Target, primaries: &Primaries, log: u32) -> Self {
        let keys = checkpoints::keys(primaries.is_cluster);
        let first_slots = primaries.all.iter().filter_map(|primary| primary.slots.iter().next());
        Session {
            target,
            primary_keys: first_slots.map(|slot| keys[usize::from(slot)].clone()).collect(),
            transactions: keys.iter().map(|_| Transaction::default()).collect(),
            keys,
            checkpoint: Checkpoint { log, generation: 0, next: Position::default() },
            database: 0,
        }
    }

    /// Counts on these connections, because no other can write while they are open.
    fn describe(&mut self, found: &[Option<Checkpoint>]) -> Result<TargetData> {
        let status = Status::read(&mut self.target)?;
        let mut count = 0;
        for key in &self.primary_keys {
            let info = Info(self.target.owner(key).query_text(&["INFO"]).map_err(Error::Server)?);
            count += info.databases().map(|database| database.keys).sum::<u64>();
            count += info.number("number_of_libraries").unwrap_or(0);
        }
        let all = found.iter().flatten().copied();
        let own_keys = all.clone().count() as u64 + u64::from(status.is_some());
        let of_this_log = all.filter(|checkpoint| checkpoint.log == self.checkpoint.log);
        let checkpoint = of_this_log.max_by_key(|checkpoint| checkpoint.next);
        Ok(TargetData { count: count.saturating_sub(own_keys), checkpoint, status })
    }

    /// Empties the target. If that is interrupted, the rest of the data has no status, so it is not
    /// promoted, and still has checkpoints, so it is not taken for another's.
    fn clear(&mut self, proof: &Proof) -> Result<()> {
        checkpoints::delete(&mut self.target, &[checkpoints::status_key()])?;
        self.target.function(&[b"FUNCTION", b"FLUSH"]).map_err(Error::Server)?;
        self.target.clear(proof).map_err(Error::Server)
    }

    /// A shard that gets no writes may have failed over unnoticed, and lost earlier ones.
    fn check_primaries(&mut self) -> Result<()> {
        for key in &self.primary_keys {
            self.target.owner(key).as_primary("master_repl_offset").map_err(Error::Server)?;
        }
        Ok(())
    }

    fn add(&mut self, entry: &Entry<'_>, replay: &Replay<'_>) -> Result<()> {
        // A SELECT that fails within a transaction would not stop the writes after it.
        let database = replay::highest_database(entry);
        if database > self.database {
            self.target.check_database(database).map_err(Error::Server)?;
            self.database = database;
        }
        let mut has_failed = false;
        let added = replay.steps(entry, |step| {
            let result = match step {
                Step::Write { key, raw } => {
                    let index = usize::from(slot(key)) % self.keys.len();
                    self.transactions[index].add(entry.database).extend_from_slice(raw);
                    Ok(())
                }
                Step::Swap => self.swap(entry, true),
                // It can be repeated, as long as no later write has been applied.
                step => self.commit(entry.position, true).and_then(|()| {
                    replay.apply(&mut self.target, entry, step)?;
                    self.commit(
                        Position { index: entry.position.index + 1, ..entry.position },
                        true,
                    )
                }),
            };
            result.inspect_err(|_| has_failed = true)
        });
        added.map_err(|error| if has_failed { error } else { error.fatal() })
    }

    /// SWAPDB, which must leave the mirror's own keys behind.
    fn swap(&mut self, entry: &Entry<'_>, is_streaming: bool) -> Result<()> {
        let transaction = &mut self.transactions[0];
        command::put(&["UNLINK", &self.keys[0], &checkpoints::status_key()], transaction.add(0));
        transaction.add(0).extend_from_slice(entry.raw);
        if is_streaming { Ok(()) } else { self.commit(self.checkpoint.next, true) }
    }

    /// Applies the collected writes, which are all those before `next`. `is_sweep`: also advances
    /// the checkpoints without any. A slot gets no second transaction before the first is answered.
    fn commit(&mut self, next: Position, is_sweep: bool) -> Result<()> {
        self.checkpoint.next = next;
        let value = self.checkpoint.encode();
        for (transaction, key) in self.transactions.iter_mut().zip(&self.keys) {
            if transaction.count == 0 && (!is_sweep || transaction.floor > next) {
                continue;
            }
            command::put(&["SET", key, &value], transaction.add(0));
            command::put(&["EXEC"], &mut transaction.requests);
            let requests = std::mem::take(&mut transaction.requests);
            let count = std::mem::take(&mut transaction.count) + 2;
            self.target.write(0, key.as_bytes(), &requests, count).map_err(Error::Server)?;
        }
        self.target.flush().map_err(Error::Server)
    }
}

impl Transaction {
    /// Returns the buffer to which the caller appends one command.
    fn add(&mut self, database: u32) -> &mut SpillBuffer {
        if self.count == 0 {
            command::put(&["MULTI"], &mut self.requests);
        }
        if std::mem::replace(&mut self.database, database) != database {
            command::put(&["SELECT", &database.to_string()], &mut self.requests);
            self.count += 1;
        }
        self.count += 1;
        &mut self.requests
    }
}
