//! Decides what a primary does about the slots that its shard has taken: claim them, and end their
//! marker once gossip suffices.

use cluster::markers::{Job, Marker, Markers};
use cluster::message::ToCluster;
use cluster::{NodeId, Topology};
use machine::{Instant, Span};
use std::collections::BTreeMap;
use wire::bus::SlotSet;

/// How often the markers are compared with the topology.
const INTERVAL: Span = Span::millis(50);

/// What the primary has to do next.
pub(crate) enum ClaimStep {
    /// Start an attempt to claim the job's slots.
    Claim(Job),
    Write(Marker),
}

/// An attempt to claim slots.
struct Attempt {
    job: Job,
    /// The commit and the replication offset that cover TAKE.
    commit: u64,
    offset: u64,
    /// The control plane has been asked.
    is_requested: bool,
}

/// Why a claim is incomplete.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Obstacle {
    /// Another shard claims some of the slots.
    Refused,
    /// Some of them are neither claimed nor offered.
    Vacant,
}

/// A primary's progress with its TAKE markers.
#[derive(Default)]
pub(crate) struct SlotClaims {
    attempt: Option<Attempt>,
    /// The number of the last request to the control plane.
    number: u64,
    /// The job whose source has offered its slots since the last request.
    offered: Option<NodeId>,
    /// The taken slots that this node has been seen to own.
    owned: SlotSet,
    check_at: Instant,
    /// Since when this node has owned all of them.
    complete_since: Option<Instant>,
    /// By job: what has kept its claims from completing, and since when.
    obstacles: BTreeMap<NodeId, (Obstacle, Instant)>,
}

impl SlotClaims {
    /// Starts over for slots that have just been taken.
    pub(crate) fn on_take(&mut self, job: &Job) {
        self.owned = self.owned.without(&job.slots);
        self.complete_since = None;
        self.obstacles.remove(&job.name);
        self.on_offer(job);
    }

    /// The source still waits for the claim.
    pub(crate) fn on_offer(&mut self, job: &Job) {
        (self.offered, self.check_at) = (Some(job.name), Instant(0));
        self.obstacles.retain(|name, (why, _)| *name != job.name || *why != Obstacle::Vacant);
    }

    /// Forgets everything, because this node is not a primary.
    pub(crate) fn reset(&mut self) {
        *self = SlotClaims { number: self.number + 1, ..SlotClaims::default() };
    }

    /// `mine` are this node's slots. After `settle_time`, every replica that is not marked as
    /// failed has heard of a claim.
    pub(crate) fn next_step(
        &mut self,
        markers: &Markers,
        topology: &Topology,
        mine: &SlotSet,
        settle_time: Span,
        now: Instant,
    ) -> Option<ClaimStep> {
        if self.attempt.is_some() || now < self.check_at {
            return None;
        }
        self.check_at = now + INTERVAL;
        let taken = markers.taken_slots();
        let before = std::mem::replace(&mut self.owned, taken.intersection(mine));
        let passed_on = before.intersection(&taken).without(mine);
        if !passed_on.is_empty() {
            return Some(ClaimStep::Write(Marker::End(passed_on)));
        }
        let unclaimed = markers.taken.iter().filter(|job| !job.slots.without(mine).is_empty());
        let unclaimed: Vec<&Job> = unclaimed.collect();
        self.obstacles.retain(|name, _| unclaimed.iter().any(|job| job.name == *name));
        // An old file may have many jobs. They take turns, so that their waits overlap.
        let next = unclaimed.get(self.number as usize % unclaimed.len().max(1));
        let Some(&job) = unclaimed.iter().find(|job| self.offered == Some(job.name)).or(next)
        else {
            let is_settled = now.since(*self.complete_since.get_or_insert(now)) >= settle_time;
            return (is_settled && !taken.is_empty())
                .then_some(ClaimStep::Write(Marker::End(taken)));
        };
        self.complete_since = None;
        let is_final = |(_, since): &(Obstacle, Instant)| now.since(*since) >= settle_time;
        let is_due = self.obstacles.get(&job.name).is_some_and(is_final);
        let obstacle =
            is_due.then(|| self.obstacles.remove(&job.name)).flatten().map(|obstacle| obstacle.0);
        if obstacle == Some(Obstacle::Vacant) {
            // The source has seen a claim of this node's predecessor, and no longer offers them.
            self.offered = Some(job.name);
        }
        let slots = job.slots.without(mine);
        Some(if topology.me().shard != job.target_shard && topology.node(job.target).is_none() {
            // The data is from a backup of another cluster.
            ClaimStep::Write(Marker::End(slots))
        } else if obstacle == Some(Obstacle::Refused) {
            // A TAKE from an old file must not delete the keys of a later key-by-key import.
            let importing = slots.intersection(&topology.importing_slots());
            ClaimStep::Write(if importing.is_empty() {
                Marker::Drop(slots)
            } else {
                Marker::End(importing)
            })
        } else {
            ClaimStep::Claim(Job { slots, ..job.clone() })
        })
    }

    pub(crate) fn begin(&mut self, job: Job, commit: u64, offset: u64) {
        self.attempt = Some(Attempt { job, commit, offset, is_requested: false });
    }

    /// The commit and the replication offset that the attempt waits for.
    pub(crate) fn awaited(&self) -> Option<(u64, u64)> {
        self.attempt
            .as_ref()
            .filter(|attempt| !attempt.is_requested)
            .map(|attempt| (attempt.commit, attempt.offset))
    }

    /// Ends an attempt whose commit has failed.
    pub(crate) fn abort(&mut self) {
        self.attempt = None;
    }

    /// Returns the request for the control plane.
    pub(crate) fn request(&mut self) -> Option<ToCluster> {
        let attempt = self.attempt.as_mut()?;
        (attempt.is_requested, self.number) = (true, self.number + 1);
        let is_offered = self.offered.take_if(|name| *name == attempt.job.name).is_some();
        Some(ToCluster::Claim {
            number: self.number,
            job: Box::new(attempt.job.clone()),
            is_offered,
        })
    }

    /// The slots that must not be served yet, because their claim is not saved.
    pub(crate) fn pending(&self) -> Option<&SlotSet> {
        self.attempt.as_ref().map(|attempt| &attempt.job.slots)
    }

    /// Handles the control plane's answer. Returns the job if this node now has all of its slots.
    pub(crate) fn answered(
        &mut self,
        number: u64,
        is_decided: bool,
        mine: &SlotSet,
        now: Instant,
    ) -> Option<Job> {
        let Attempt { job, .. } =
            self.attempt.take_if(|attempt| attempt.is_requested && number == self.number)?;
        self.owned = self.owned.union(&job.slots.intersection(mine));
        let is_complete = job.slots.without(mine).is_empty();
        let obstacle = if is_decided { Obstacle::Refused } else { Obstacle::Vacant };
        let earlier = self.obstacles.remove(&job.name).filter(|(why, _)| *why == obstacle);
        if !is_complete {
            self.obstacles.insert(job.name, earlier.unwrap_or((obstacle, now)));
        }
        is_complete.then_some(job)
    }
}
