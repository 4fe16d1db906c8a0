//! Migrates slots to one primary: atomically if the nodes can, and otherwise key by key, in batches
//! unless the slots have many keys.

use super::atomic_mover::{AtomicMover, Batch};
use super::console::Console;
use super::executor::{Executor, Progress};
use super::lossless;
use crate::cluster::error::{Error, Result};
use planner::reshard::Move;
use planner::{KeyConflict, MAX_BATCH_SLOTS, Node, Slots, Step, merge_plans, move_slot};
use std::collections::BTreeMap;
use std::slice;

/// The maximum number of keys in a batch of slots. Requests for an open slot may be redirected, so
/// it should not stay open for long.
const MAX_BATCH_KEYS: u64 = 1000;

/// The target of a slot migration, and its progress callbacks.
pub(super) struct Mover<'m> {
    pub(super) to: &'m Node,
    /// All nodes of the cluster.
    pub(super) nodes: &'m [Node],
    /// Called before a slot's keys are migrated.
    pub(super) begin: &'m dyn Fn(&Console, &Move<'_>),
    /// Called after they are migrated.
    pub(super) end: &'m dyn Fn(&Console),
}

impl Mover<'_> {
    /// Migrates the slots, stopping at the first failure.
    pub(super) fn run(
        &self,
        executor: &mut Executor<'_>,
        progress: &mut Progress,
        moves: &[Move<'_>],
    ) -> Result<()> {
        let by_source = || moves.chunk_by(|one, next| one.1.id == next.1.id);
        for some in by_source() {
            match lossless::check_migration(executor.session, some[0].1, self.to) {
                // The check is repeated, possibly with the node's successor.
                Err(Error::Request(_)) => {}
                result => result?,
            }
        }
        for some in by_source() {
            let rest = self.move_atomically(executor, progress, some)?;
            if !rest.is_empty() {
                self.move_key_by_key(executor, progress, rest)?;
            }
        }
        Ok(())
    }

    /// Migrates the slots of one source, and returns those that need key-by-key migration.
    fn move_atomically<'a, 'n>(
        &self,
        executor: &mut Executor<'_>,
        progress: &mut Progress,
        mut moves: &'a [Move<'n>],
    ) -> Result<&'a [Move<'n>]> {
        let mover = (!executor.options.transfer.key_by_key)
            .then(|| AtomicMover::new(executor.session, moves[0].1, self.to, self.nodes));
        let Some(mut mover) = mover.flatten() else { return Ok(moves) };
        while !moves.is_empty() {
            progress.check_interrupted()?;
            progress.step(executor.console, 0, executor.keys);
            let slots: Vec<u16> = moves.iter().map(|(slot, _)| *slot).collect();
            let batch = mover.move_batch(executor, progress, &slots);
            let counts = match batch.map_err(|error| progress.failed(error))? {
                Batch::Moved(counts) => counts,
                Batch::Unsupported(why) => {
                    executor.console.note(&format!("*** Migrating key by key. The cause: {why}"));
                    break;
                }
            };
            for (one, keys) in moves.iter().zip(&counts) {
                (self.begin)(executor.console, one);
                executor.count_keys(*keys as usize);
                (self.end)(executor.console);
            }
            moves = &moves[counts.len()..];
            progress.step(executor.console, counts.len(), executor.keys);
        }
        Ok(moves)
    }

    /// Migrates the slots of one source with MIGRATE.
    fn move_key_by_key(
        &self,
        executor: &mut Executor<'_>,
        progress: &mut Progress,
        moves: &[Move<'_>],
    ) -> Result<()> {
        lossless::check_migration(executor.session, moves[0].1, self.to)?;
        executor.session.check_databases(&moves[0].1.address(), &self.to.address())?;
        let counts = counts(executor, moves)?;
        let mut rest = moves;
        while !rest.is_empty() {
            progress.check_interrupted()?;
            let keys = rest.iter().take(MAX_BATCH_SLOTS).map(|(slot, _)| counts[slot]);
            let (some, later) = rest.split_at(batch_size(keys, MAX_BATCH_KEYS));
            rest = later;
            self.move_batch(executor, some).map_err(|error| {
                let slots: Slots = some.iter().map(|(slot, _)| *slot).collect();
                progress.stopped(error, &slots)
            })?;
            progress.step(executor.console, some.len(), executor.keys);
        }
        Ok(())
    }

    fn move_batch(&self, executor: &mut Executor<'_>, moves: &[Move<'_>]) -> Result<()> {
        let plan = |(slot, from): &Move<'_>| {
            move_slot(*slot, from, self.to, KeyConflict::Compare, self.nodes.iter())
        };
        let steps = merge_plans(&moves.iter().map(plan).collect::<Vec<_>>());
        let opened = steps.iter().take_while(|step| !matches!(step, Step::MoveKeys { .. })).count();
        let (open, rest) = steps.split_at(opened);
        let (keys, close) = rest.split_at(moves.len());
        executor.run(open)?;
        // From here on no new keys are created on the source.
        let counts = counts(executor, moves)?;
        for (one, step) in moves.iter().zip(keys) {
            (self.begin)(executor.console, one);
            if counts[&one.0] > 0 {
                executor.run(slice::from_ref(step)).inspect_err(|_| executor.console.part("\n"))?;
            }
            (self.end)(executor.console);
        }
        executor.run(close)
    }
}

/// How many of the slots with these numbers of keys go into the next batch: at least one.
pub(super) fn batch_size(counts: impl Iterator<Item = u64>, max_keys: u64) -> usize {
    let mut keys = 0;
    let few = counts.take_while(|count| {
        keys += count;
        keys <= max_keys
    });
    few.count().max(1)
}

/// How many keys each of the slots of one source has now.
fn counts(executor: &mut Executor<'_>, moves: &[Move<'_>]) -> Result<BTreeMap<u16, u64>> {
    let slots: Vec<u16> = moves.iter().map(|(slot, _)| *slot).collect();
    let found = executor.session.counts(&moves[0].1.address(), &slots)?;
    Ok(slots.into_iter().zip(found).collect())
}
