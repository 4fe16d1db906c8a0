//! Waiting until the replicas have a step of a slot migration.
//!
//! A step that one shard loses in a failover after the other shard has acted on it loses keys that
//! were safe before the migration. So the reply to RESTORE-ASKING, to MIGRATE and to SETSLOT, and
//! an ASK redirect, wait for a *commit*: every Holdfast replica that is in sync has acknowledged
//! the replication stream up to that step.
//!
//! A commit continues without a replica only once the cluster has marked it as failed, or it has
//! been unavailable for node-timeout: one that answers on the bus but cannot replicate is never
//! marked. Such a replica may be about to replace this node, which a lease that was renewed after
//! the step rules out. Later commits ignore it until it has caught up. If the lease expires
//! instead, the commit fails.

use super::{Batch, Batches};
use machine::{Instant, Span};

/// A commit waits at least this long for a connected replica.
const MIN_WAIT: Span = Span::secs(1);
/// Time for a reconnect, however short node-timeout is. Replicas retry at least once a second.
const RECONNECT_WAIT: Span = Span::secs(2);

/// The pending commits, each of which is a batch.
#[derive(Default)]
pub struct Commits {
    batches: Batches,
    /// Replicas that have acknowledged less than this offset are not waited for.
    in_sync: u64,
    /// The number of replicas that timed out without being marked as failed, and are not waited
    /// for.
    left_behind: usize,
    /// The last commit that succeeded and whether a replica has it, and the last that failed.
    succeeded: (u64, bool),
    failed: u64,
}

/// How a commit ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Outcome {
    /// Every replica that is in sync has it.
    Committed {
        /// There is at least one such replica.
        replicated: bool,
    },
    /// This node may have been replaced by a replica that lacks it.
    Failed,
}

/// What the outcome of a commit depends on.
pub struct Shard<'n> {
    /// The offsets that the connected Holdfast replicas have acknowledged.
    pub acknowledged: &'n [u64],
    /// How many Holdfast replicas there should be: those that are not marked as failed.
    pub expected: usize,
    /// Whether this node still produces the replication stream.
    pub is_primary: bool,
    /// When its write lease ends or has ended.
    pub lease_end: Instant,
    /// `cluster-node-timeout`.
    pub node_timeout: Span,
    /// In lossless mode, this alone decides.
    pub in_sync_set: Option<InSyncSet>,
}

/// The progress of a lossless shard.
#[derive(Clone, Copy)]
pub struct InSyncSet {
    /// The committed offset, while this node holds the witnesses' lease.
    pub committed: Option<u64>,
    /// The set has a member other than this node.
    pub has_replicas: bool,
}

impl Commits {
    /// The number of the commit that will cover everything written in this iteration.
    pub fn request(&mut self) -> u64 {
        self.batches.open()
    }

    /// Whether no commit is requested or pending.
    pub fn is_idle(&self) -> bool {
        !self.batches.is_waiting()
    }

    /// Starts the requested commit; the replication stream ends at `offset`.
    pub fn start(&mut self, offset: u64, now: Instant) {
        self.batches.close(offset, now);
    }

    /// Ends the oldest commit, if it is decided.
    pub fn next_outcome(&mut self, shard: &Shard<'_>, now: Instant) -> Option<(u64, Outcome)> {
        let Batch { number, offset, since, .. } = *self.batches.oldest()?;
        let waited = now.since(since);
        let mut awaited = shard.acknowledged.iter().filter(|acked| **acked >= self.in_sync);
        let copies = shard.acknowledged.iter().filter(|acked| **acked >= offset).count();
        let in_sync = awaited.clone().count();
        self.left_behind = self.left_behind.min(shard.expected.saturating_sub(in_sync));
        let missing = shard.expected.saturating_sub(copies);
        let committed = Outcome::Committed { replicated: copies > 0 };
        let outcome = if !shard.is_primary {
            Outcome::Failed
        } else if let Some(set) = shard.in_sync_set {
            set.committed.filter(|committed| *committed >= offset)?;
            Outcome::Committed { replicated: set.has_replicas }
        } else if missing <= self.left_behind && awaited.all(|acked| *acked >= offset) {
            committed
        } else if waited < MIN_WAIT {
            return None;
        } else if shard.lease_end <= now {
            Outcome::Failed
        } else if missing > self.left_behind && waited < shard.node_timeout.max(RECONNECT_WAIT) {
            return None;
        } else if since + shard.node_timeout < shard.lease_end {
            (self.in_sync, self.left_behind) = (offset, missing);
            committed
        } else {
            return None;
        };
        self.batches.end_oldest();
        match outcome {
            Outcome::Committed { replicated } => self.succeeded = (number, replicated),
            Outcome::Failed => self.failed = number,
        }
        Some((number, outcome))
    }

    /// How the last commit that covers this one has ended; `None` while it is pending.
    pub fn outcome(&self, number: u64) -> Option<Outcome> {
        match self.succeeded {
            (last, replicated) if last >= number && last > self.failed => {
                Some(Outcome::Committed { replicated })
            }
            _ => (self.failed >= number).then_some(Outcome::Failed),
        }
    }

    /// Whether a commit has been requested and not started.
    pub fn is_requested(&self) -> bool {
        self.batches.is_open()
    }

    /// How many replicas have timed out and not caught up since.
    pub fn left_behind(&self) -> usize {
        self.left_behind
    }

    /// Resets the replica state when this node becomes a replica, which invalidates its offsets.
    pub fn forget_replicas(&mut self) {
        (self.in_sync, self.left_behind) = (0, 0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const REPLICATED: Outcome = Outcome::Committed { replicated: true };

    fn at(seconds: u64) -> Instant {
        Instant(0) + Span::secs(seconds)
    }

    fn shard(acknowledged: &[u64], lease_until: u64) -> Shard<'_> {
        let node_timeout = Span::secs(15);
        Shard {
            acknowledged,
            expected: acknowledged.len(),
            is_primary: true,
            lease_end: at(lease_until),
            node_timeout,
            in_sync_set: None,
        }
    }

    fn started(commits: &mut Commits, offset: u64, seconds: u64) -> u64 {
        let number = commits.request();
        commits.start(offset, at(seconds));
        number
    }

    #[test]
    fn a_commit_waits_for_every_replica() {
        let mut commits = Commits::default();
        let number = started(&mut commits, 100, 0);
        assert_eq!(commits.next_outcome(&shard(&[100, 99], 14), at(0)), None);
        assert_eq!(
            commits.next_outcome(&shard(&[100, 100], 14), at(0)),
            Some((number, REPLICATED))
        );
        assert!(commits.is_idle());
        let number = started(&mut commits, 200, 0);
        let alone = Outcome::Committed { replicated: false };
        assert_eq!(commits.next_outcome(&shard(&[], 14), at(0)), Some((number, alone)));
    }

    #[test]
    fn a_silent_replica_delays_one_commit_for_node_timeout() {
        let mut commits = Commits::default();
        let first = started(&mut commits, 100, 0);
        assert_eq!(commits.next_outcome(&shard(&[100, 50], 25), at(14)), None);
        assert_eq!(commits.next_outcome(&shard(&[100, 50], 25), at(15)), Some((first, REPLICATED)));
        let second = started(&mut commits, 200, 15);
        let outcome = commits.next_outcome(&shard(&[200, 50], 25), at(15));
        assert_eq!(outcome, Some((second, REPLICATED)));
        started(&mut commits, 300, 16);
        assert_eq!(commits.next_outcome(&shard(&[300, 200], 35), at(25)), None, "it has caught up");
    }

    #[test]
    fn a_replica_that_is_marked_as_failed_delays_a_commit_until_the_lease_is_renewed() {
        let mut commits = Commits::default();
        let failed = |lease_until| Shard { expected: 1, ..shard(&[100, 50], lease_until) };
        let number = started(&mut commits, 100, 0);
        assert_eq!(commits.next_outcome(&failed(14), at(3)), None);
        assert_eq!(commits.next_outcome(&failed(18), at(4)), Some((number, REPLICATED)));
    }

    #[test]
    fn a_disconnected_replica_delays_one_commit_each_time_it_disconnects() {
        let mut commits = Commits::default();
        let without = |acknowledged| Shard { expected: 2, ..shard(acknowledged, 60) };
        let first = started(&mut commits, 100, 0);
        assert_eq!(commits.next_outcome(&without(&[100]), at(14)), None);
        assert_eq!(commits.next_outcome(&without(&[100]), at(15)), Some((first, REPLICATED)));
        let second = started(&mut commits, 200, 15);
        assert_eq!(commits.next_outcome(&without(&[200]), at(15)), Some((second, REPLICATED)));
        let third = started(&mut commits, 300, 16);
        let outcome = commits.next_outcome(&shard(&[300, 300], 60), at(16));
        assert_eq!(outcome, Some((third, REPLICATED)));
        started(&mut commits, 400, 17);
        assert_eq!(commits.next_outcome(&without(&[400]), at(25)), None);
    }

    #[test]
    fn a_commit_fails_with_the_lease_or_the_role() {
        let mut commits = Commits::default();
        let number = started(&mut commits, 100, 0);
        assert_eq!(
            commits.next_outcome(&shard(&[50], 14), at(14)),
            Some((number, Outcome::Failed))
        );
        let number = started(&mut commits, 100, 14);
        let demoted = Shard { is_primary: false, ..shard(&[], 30) };
        assert_eq!(commits.next_outcome(&demoted, at(14)), Some((number, Outcome::Failed)));
    }
}
