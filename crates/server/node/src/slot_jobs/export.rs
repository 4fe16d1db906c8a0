//! The source's running job: its phase, and when to connect to the target.

use super::sender::Sender;
use super::{ExportLink, LinkFailure};
use cluster::markers::Job;
use cluster::{NodeView, Topology};
use machine::{Instant, Out, Span};
use std::collections::BTreeSet;
use store::keyspace::Keyspace;

/// How long the first pause waits for the target. Each further one waits this much longer.
const PAUSE_TIMEOUT: Span = Span::millis(250);
const MAX_PAUSE_TIMEOUT: Span = Span::millis(1500);
/// Between a pause that has timed out and the next.
const PAUSE_INTERVAL: Span = Span::secs(1);
/// Between two offers.
const RETRY: Span = Span::millis(50);
/// The same once the target has taken the slots, and only its claim is missing.
const RETRY_AFTER_TAKE: Span = Span::millis(500);

/// How far an export has come.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Phase {
    /// The slots are served and copied.
    Copying,
    /// Their requests wait until the target has acknowledged `offset`.
    Paused { offset: u64, until: Instant },
    /// GIVE is written, and the control plane is withdrawing the claim.
    Withdrawing { commit: u64 },
    /// GIVE has its final epoch, and is covered by this commit.
    Given { commit: u64 },
    /// The target has claimed the slots, and their keys are being deleted.
    CleaningUp,
}

/// The job that this node is sending.
pub(crate) struct SlotExport {
    job: Job,
    phase: Phase,
    link: Option<ExportLink>,
    connect_at: Instant,
    /// Since when the target has not been ready.
    refused_since: Option<Instant>,
    pauses: u64,
    pause_at: Instant,
}

impl SlotExport {
    pub(crate) fn new(job: Job, phase: Phase) -> Self {
        let (connect_at, pause_at) = (Instant(0), Instant(0));
        SlotExport { job, phase, link: None, connect_at, refused_since: None, pauses: 0, pause_at }
    }

    pub(crate) fn job(&self) -> &Job {
        &self.job
    }

    pub(crate) fn phase(&self) -> Phase {
        self.phase
    }

    pub(crate) fn set_phase(&mut self, phase: Phase) {
        self.phase = phase;
    }

    /// Whether the job can no longer be cancelled.
    pub(crate) fn is_given(&self) -> bool {
        matches!(self.phase, Phase::Withdrawing { .. } | Phase::Given { .. } | Phase::CleaningUp)
    }

    /// The `state` in CLUSTER GETSLOTMIGRATIONS.
    pub(crate) fn state(&self) -> &'static str {
        match (self.phase, self.sender()) {
            (Phase::Copying, None) => "connecting",
            (Phase::Copying, Some(sender)) if sender.is_copied() => "replicating",
            (Phase::Copying, Some(_)) => "snapshotting",
            (Phase::Paused { .. }, _) => "failover-paused",
            (Phase::Withdrawing { .. } | Phase::Given { .. }, _) => "failover-granted",
            (Phase::CleaningUp, _) => "cleaning-up",
        }
    }

    /// Starts or ends the pause. Returns whether the target has caught up, so that GIVE is due.
    pub(crate) fn advance_pause(&mut self, may_give: bool, now: Instant) -> bool {
        let Some(sender) = self.link.as_mut().and_then(ExportLink::sender_mut) else {
            return false;
        };
        match self.phase {
            Phase::Copying if may_give && now >= self.pause_at && sender.may_cut_over() => {
                self.pauses += 1;
                let timeout = Span(PAUSE_TIMEOUT.0 * self.pauses).min(MAX_PAUSE_TIMEOUT);
                self.phase = Phase::Paused { offset: sender.request_ack(), until: now + timeout };
            }
            Phase::Paused { offset, .. } if may_give && sender.is_acknowledged(offset) => {
                return true;
            }
            Phase::Paused { until, .. } if now >= until => {
                (self.phase, self.pause_at) = (Phase::Copying, now + PAUSE_INTERVAL);
            }
            _ => {}
        }
        false
    }

    /// Takes the job from the GIVE marker. A copy of other slots is of no use.
    pub(crate) fn follow_marker(&mut self, job: &Job, keyspace: &mut Keyspace, out: &mut Out) {
        if !self.job.is_same(job) {
            self.disconnect(keyspace, out);
        }
        if self.job != *job {
            self.job = job.clone();
        }
    }
}

/// The link.
impl SlotExport {
    pub(crate) fn link(&self) -> Option<&ExportLink> {
        self.link.as_ref()
    }

    pub(crate) fn link_mut(&mut self) -> Option<&mut ExportLink> {
        self.link.as_mut()
    }

    pub(crate) fn sender(&self) -> Option<&Sender> {
        self.link.as_ref()?.sender()
    }

    pub(crate) fn sender_mut(&mut self) -> Option<&mut Sender> {
        self.link.as_mut()?.sender_mut()
    }

    pub(crate) fn is_connect_due(&self, now: Instant) -> bool {
        self.link.is_none() && now >= self.connect_at
    }

    pub(crate) fn set_link(&mut self, link: ExportLink) {
        self.link = Some(link);
    }

    pub(crate) fn disconnect(&mut self, keyspace: &mut Keyspace, out: &mut Out) {
        if let Some(link) = self.link.take() {
            link.close(keyspace, out);
        }
    }

    /// Corrects the target's copy after an undo has restored these keys, or whole tables (`None`).
    pub(crate) fn on_undone(
        &mut self,
        keys: Option<BTreeSet<(u32, Vec<u8>)>>,
        keyspace: &mut Keyspace,
        out: &mut Out,
    ) {
        match keys {
            Some(keys) if keys.is_empty() => return,
            Some(keys) if let Some(sender) = self.sender_mut() => sender.resend(keyspace, &keys),
            // The offer on a new link makes the target discard its copy.
            _ => self.disconnect(keyspace, out),
        }
        if !self.is_given() {
            self.phase = Phase::Copying;
        }
    }

    /// Schedules the next offer, and returns the problem to show meanwhile.
    ///
    /// # Errors
    /// The job has failed. That is possible only before GIVE.
    pub(crate) fn retry(
        &mut self,
        failure: LinkFailure,
        timeout: Span,
        now: Instant,
    ) -> Result<Option<String>, String> {
        self.connect_at =
            now + if failure == LinkFailure::Taken { RETRY_AFTER_TAKE } else { RETRY };
        let since = self.refused_since.take().unwrap_or(now);
        match failure {
            LinkFailure::Taken => Ok(None),
            LinkFailure::Busy(why) => Ok(Some(why)),
            LinkFailure::TryAgain(why) if now.since(since) < timeout => {
                self.refused_since = Some(since);
                Ok(Some(why))
            }
            LinkFailure::TryAgain(why) | LinkFailure::Broken(why) => {
                if self.is_given() {
                    Ok(Some(why))
                } else {
                    Err(why)
                }
            }
        }
    }
}

/// The nodes of the shard that a job's slots go to.
fn target_shard<'t>(topology: &'t Topology, job: &'t Job) -> impl Iterator<Item = &'t NodeView> {
    let named = topology.node(job.target);
    let is_member = move |node: &&NodeView| {
        node.shard == job.target_shard
            || named
                .is_some_and(|target| target.shard == node.shard || target.primary == Some(node.id))
    };
    topology.nodes.iter().filter(is_member).filter(|node| node.shard != topology.me().shard)
}

/// The current primary of a job's target shard.
pub(crate) fn find_target<'t>(topology: &'t Topology, job: &'t Job) -> Option<&'t NodeView> {
    let primaries = target_shard(topology, job).filter(|node| node.primary.is_none());
    primaries.max_by_key(|node| (!node.fail, node.config_epoch))
}

/// Whether the target's shard has been removed from the cluster.
pub(crate) fn is_target_gone(topology: &Topology, job: &Job) -> bool {
    target_shard(topology, job).next().is_none()
}
