//! Migrates slots atomically from one shard to another, and continues after a failover of either.

use super::executor::{Executor, Progress};
use super::lossless;
use super::session::Session;
use super::slot_job::{self, Job, Outcome};
use super::slot_mover::batch_size;
use crate::cluster::error::{Error, Result};
use client::info::Info;
use planner::{Node, Slots, Topology};
use std::time::{Duration, Instant};
use transfer::discard::Proof;

/// The most slots in one job, and the most keys unless it has one slot. An interruption or a
/// failure discards the copy of one job.
const MAX_JOB_SLOTS: usize = 1024;
const MAX_JOB_KEYS: u64 = 100_000;
/// How many times the slots of one job are tried.
const MAX_ATTEMPTS: u32 = 5;
/// How long the cluster may take to recover from a failure, and how often it is checked meanwhile.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(60);
const RECOVERY_POLL: Duration = Duration::from_millis(200);

/// The result of one step.
pub(super) enum Batch {
    /// The leading slots have been migrated. These are their numbers of keys.
    Moved(Vec<u64>),
    /// The slots have to be migrated key by key, for this reason.
    Unsupported(String),
}

/// The current primaries of two shards.
pub(super) struct AtomicMover<'m> {
    from: Node,
    to: Node,
    /// The IDs of each primary and of the nodes that may succeed it.
    source_shard: Vec<&'m str>,
    target_shard: Vec<&'m str>,
    /// All nodes of the cluster.
    nodes: &'m [Node],
}

impl<'m> AtomicMover<'m> {
    /// Returns `None` unless the source is a Holdfast node, which knows what the other nodes
    /// support.
    pub(super) fn new(
        session: &mut Session,
        from: &Node,
        to: &Node,
        nodes: &'m [Node],
    ) -> Option<Self> {
        let info = |node: &Node| session.query_text(&node.address(), &["INFO", "server"]).ok();
        // A source that does not answer may have a successor.
        let info = Info([from, to].into_iter().find_map(info)?);
        let [source_shard, target_shard] = [from, to].map(|primary| {
            let is_member =
                |node: &&Node| node.id == primary.id || node.primary.as_ref() == Some(&primary.id);
            nodes.iter().filter(is_member).map(|node| &*node.id).collect()
        });
        let (from, to) = (from.clone(), to.clone());
        let mover = AtomicMover { from, to, source_shard, target_shard, nodes };
        (info.product().0 == "Holdfast").then_some(mover)
    }

    /// Migrates the leading ones of `slots`.
    pub(super) fn move_batch(
        &mut self,
        executor: &mut Executor<'_>,
        progress: &Progress,
        slots: &[u16],
    ) -> Result<Batch> {
        let slots = &slots[..slots.len().min(MAX_JOB_SLOTS)];
        let mut counts = Vec::new();
        let (mut attempts, mut lacks_replicas_since) = (0, None);
        loop {
            let why = match self.attempt(executor, progress, slots, &mut counts) {
                Ok(Outcome::Moved) => break,
                Ok(Outcome::Unsupported(why)) => return Ok(Batch::Unsupported(why)),
                Ok(Outcome::Failed(why)) => why,
                Err(Error::Request(error)) => error.to_string(),
                Err(error) => return Err(error),
            };
            let batch: Slots = slots[..counts.len().max(1)].iter().copied().collect();
            let failure = format!("The migration of slots {} has failed: {why}", batch.plain());
            let is_moved = self.recover(executor.session, progress, &batch)?;
            // After a failover, the target lacks replicas until its predecessor has resynced.
            let is_repeated = lacks_replicas_since.is_some();
            let waits = why.contains("NOREPLICAS")
                && lacks_replicas_since.get_or_insert_with(Instant::now).elapsed()
                    < RECOVERY_TIMEOUT;
            attempts += u32::from(!waits);
            if is_moved == Some(true) {
                counts.resize(batch.len(), 0);
                break;
            } else if is_moved.is_none() || attempts == MAX_ATTEMPTS {
                return Err(Error::Finding(format!("[ERR] {failure}")));
            } else if !waits || !is_repeated {
                executor.console.note(&format!("[WARNING] {failure}\n>>> Retrying"));
            }
        }
        Ok(Batch::Moved(counts))
    }

    /// Runs one job. The first attempt that reaches the source chooses the slots, and sets
    /// `counts`.
    fn attempt(
        &self,
        executor: &mut Executor<'_>,
        progress: &Progress,
        slots: &[u16],
        counts: &mut Vec<u64>,
    ) -> Result<Outcome> {
        lossless::check_migration(executor.session, &self.from, &self.to)?;
        if counts.is_empty() {
            *counts = executor.session.counts(&self.from.address(), slots)?;
            counts.truncate(batch_size(counts.iter().copied(), MAX_JOB_KEYS));
        }
        let slots = slots[..counts.len()].iter().copied().collect();
        let job = Job {
            from: &self.from,
            to: &self.to,
            slots: &slots,
            replace: Proof::requested(executor.options.transfer.replace),
        };
        job.run(executor.session, executor.console, progress)
    }

    /// Waits until the cluster is stable, and finds the current primaries. Returns whether the
    /// slots have moved, or `None` after the timeout.
    fn recover(
        &mut self,
        session: &mut Session,
        progress: &Progress,
        slots: &Slots,
    ) -> Result<Option<bool>> {
        let started = Instant::now();
        while started.elapsed() < RECOVERY_TIMEOUT {
            progress.check_interrupted()?;
            std::thread::sleep(RECOVERY_POLL);
            let topology =
                self.nodes.iter().find_map(|node| session.topology(&node.address()).ok());
            let topology = topology.filter(Topology::agrees);
            if topology.as_ref().is_some_and(|topology| self.is_plan_outdated(topology, slots)) {
                return Err(Error::Finding(format!(
                    "[ERR] Another migration has moved some of slots {}. Run the command again.",
                    slots.plain()
                )));
            }
            let Some((from, to)) =
                topology.as_ref().and_then(|topology| self.primaries(topology, slots))
            else {
                continue;
            };
            let mut is_ready = |node: &Node| session.is_serving(&node.address()).unwrap_or(false);
            if from.id == to.id {
                self.to = to.clone();
                return Ok(Some(true));
            } else if is_ready(from)
                && is_ready(to)
                && !slot_job::is_exporting(session, &from.address()).unwrap_or(true)
            {
                (self.from, self.to) = (from.clone(), to.clone());
                return Ok(Some(false));
            }
        }
        Ok(None)
    }

    /// Whether a third shard has any of the slots, or the target's only some of them.
    fn is_plan_outdated(&self, topology: &Topology, slots: &Slots) -> bool {
        topology.primaries().any(|node| match slots.without(&node.slots).len() {
            others if others == slots.len() || self.source_shard.contains(&&*node.id) => false,
            others => others > 0 || !self.target_shard.contains(&&*node.id),
        })
    }

    /// The owner of the slots and the primary of the target's shard.
    fn primaries<'t>(&self, topology: &'t Topology, slots: &Slots) -> Option<(&'t Node, &'t Node)> {
        let owner = topology.primaries().find(|node| slots.without(&node.slots).is_empty())?;
        let targets = topology.primaries().filter(|node| self.target_shard.contains(&&*node.id));
        let target = targets.max_by_key(|node| (node.slots.len(), node.epoch))?;
        Some((owner, target))
    }
}
