//! The state of nodes.conf: locked and loaded at startup, replaced atomically, one save at a time.

pub(crate) mod nodes_conf;

use crate::epochs::Epochs;
use crate::version::Version;
use machine::{Instant, Span, Ticket};

/// The first of the two file IDs that the control plane uses.
pub const FILES: u32 = 1 << 24;

/// The file operation in progress.
#[derive(Debug, Default)]
pub(crate) enum Step {
    #[default]
    Idle,
    Locking(Ticket),
    Opening(Ticket),
    Reading(Ticket),
    /// Saves this version, with these epochs.
    Saving(Ticket, u64, Epochs),
}

/// Slot migrations that nodes.conf does not have yet.
#[derive(Debug)]
pub(crate) struct UnsavedMigrations {
    /// Since when the oldest of them has waited for version `first`.
    pub(crate) since: Instant,
    pub(crate) first: u64,
    /// The version that holds all of them.
    pub(crate) last: u64,
}

/// The load and save state of nodes.conf.
#[derive(Debug, Default)]
pub(crate) struct Storage {
    pub(crate) step: Step,
    /// The configuration version last written.
    pub(crate) as_of: Version,
    /// The version of the open slots last written.
    pub(crate) moves: u64,
    /// Forces a save even if those versions are unchanged.
    pub(crate) dirty: bool,
    /// The last save failed.
    pub(crate) failing: bool,
    /// Set after a failed save, until the cron allows a retry.
    pub(crate) retry_delayed: bool,
    /// Incremented when a save starts.
    pub(crate) version: u64,
    /// The version the file holds.
    pub(crate) saved: u64,
    /// The version that includes the latest claim of an elected node.
    pub(crate) claimed: u64,
    /// Unsaved ownership changes other than failovers.
    pub(crate) moved: Option<UnsavedMigrations>,
    /// The highest saved epoch. No higher one is announced.
    pub(crate) durable_epoch: u64,
    /// The epoch of the last saved vote.
    pub(crate) durable_vote: u64,
}

impl Storage {
    /// Whether nodes.conf lacks a failover, or has lacked a slot migration for more than
    /// `timeout`. The file always lags during a resharding, which is tolerable because the source
    /// knows what it has released.
    pub(crate) fn is_behind(&self, now: Instant, timeout: Span) -> bool {
        let late = |moved: &UnsavedMigrations| now.since(moved.since) > timeout;
        self.claimed > self.saved || self.moved.as_ref().is_some_and(late)
    }

    /// Records that `version` is saved.
    pub(crate) fn mark_saved(&mut self, now: Instant, version: u64) {
        self.saved = version;
        self.moved = self.moved.take().and_then(|moved| match moved {
            UnsavedMigrations { last, .. } if last <= version => None,
            // Later migrations have waited no longer than this save took.
            UnsavedMigrations { first, last, .. } if first <= version => {
                Some(UnsavedMigrations { since: now, first: last, last })
            }
            moved => Some(moved),
        });
    }

    pub(crate) fn awaits(&self) -> Option<Ticket> {
        match self.step {
            Step::Idle => None,
            Step::Locking(t) | Step::Opening(t) | Step::Reading(t) | Step::Saving(t, ..) => Some(t),
        }
    }
}
