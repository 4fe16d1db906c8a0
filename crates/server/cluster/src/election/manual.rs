//! Manual failover (CLUSTER FAILOVER).
//!
//! The replica sends MFSTART. Its primary pauses writes and reports its replication offset in a
//! PING with the PAUSED flag. Once the replica has reached that offset, it starts an election with
//! the flag that lets voters vote although the primary is up. FORCE skips the primary; TAKEOVER
//! also skips the voters.
//!
//! Clients wait from MFSTART until the new primary has a lease. That includes three saves: the
//! votes, the claim, and the voters' copies of the claim (see [`crate::lease`]). The replica saves
//! the election epoch before it sends MFSTART, so clients do not wait for that.
//!
//! The primary pauses for twice as long as the replica may try. Then it also drops its lease and
//! requests a new one, which nodes that have voted will refuse.

use crate::members::MemberKey;
use crate::message::FailoverCause;
use machine::{Instant, Span};

/// How long the replica tries.
const TIMEOUT: Span = Span::millis(5000);
/// How long the primary pauses writes.
const PAUSE: Span = Span::millis(10_000);

/// This node's part in a manual failover.
#[derive(Debug, Default)]
pub(crate) struct ManualFailover(Option<(Part, Instant)>);

#[derive(Clone, Copy, Debug)]
enum Part {
    /// This replica takes over. `epoch` is reserved for its first attempt.
    Replica { stage: Stage, epoch: Option<u64> },
    /// This primary pauses writes for a replica.
    Primary { replica: MemberKey, is_paused: bool },
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Stage {
    /// MFSTART waits for the saved epoch and for the links to the primary.
    Preparing,
    Asked,
    /// The primary has paused at this offset.
    CatchingUp(u64),
    CaughtUp,
    /// The election does not wait for the primary.
    Forced,
}

impl ManualFailover {
    /// Whether the failover has taken too long.
    pub(crate) fn has_timed_out(&self, now: Instant) -> bool {
        self.0.is_some_and(|(_, until)| until <= now)
    }

    /// Ends the failover. Returns whether this node was pausing writes.
    pub(crate) fn end(&mut self) -> bool {
        matches!(self.0.take(), Some((Part::Primary { .. }, _)))
    }
}

/// The replica's side.
impl ManualFailover {
    /// CLUSTER FAILOVER, with a reserved epoch that is being saved.
    pub(crate) fn begin(&mut self, epoch: u64, now: Instant) {
        self.0 =
            Some((Part::Replica { stage: Stage::Preparing, epoch: Some(epoch) }, now + TIMEOUT));
    }

    /// The same with FORCE or TAKEOVER.
    pub(crate) fn force(&mut self, now: Instant) {
        self.0 = Some((Part::Replica { stage: Stage::Forced, epoch: None }, now + TIMEOUT));
    }

    /// Returns whether to send MFSTART, which restarts the timeout.
    pub(crate) fn ask(&mut self, saved_epoch: u64, now: Instant) -> bool {
        let Some((Part::Replica { stage: stage @ Stage::Preparing, epoch: Some(epoch) }, until)) =
            &mut self.0
        else {
            return false;
        };
        let is_saved = *epoch <= saved_epoch;
        if is_saved {
            (*stage, *until) = (Stage::Asked, now + TIMEOUT);
        }
        is_saved
    }

    /// The primary has paused at this offset. Returns whether that is the answer to MFSTART: any
    /// other pause is for another replica, and may end at any time.
    pub(crate) fn on_primary_paused(&mut self, offset: u64) -> bool {
        self.advance(Stage::Asked, Stage::CatchingUp(offset))
    }

    /// This replica has reached an offset. Returns whether the election can start now.
    pub(crate) fn on_offset(&mut self, offset: u64) -> bool {
        self.advance(Stage::CatchingUp(offset), Stage::CaughtUp)
    }

    fn advance(&mut self, from: Stage, to: Stage) -> bool {
        let Some((Part::Replica { stage, .. }, _)) = &mut self.0 else { return false };
        let is_due = *stage == from;
        if is_due {
            *stage = to;
        }
        is_due
    }

    fn stage(&self) -> Option<Stage> {
        let (Part::Replica { stage, .. }, _) = self.0? else { return None };
        Some(stage)
    }

    pub(crate) fn is_requested(&self) -> bool {
        self.stage().is_some()
    }

    pub(crate) fn is_catching_up(&self) -> bool {
        matches!(self.stage(), Some(Stage::CatchingUp(_)))
    }

    /// Whether this replica may start an election although its primary has not failed.
    pub(super) fn is_ready(&self) -> bool {
        self.cause().is_some()
    }

    /// The kind of manual failover that lets this replica start an election, if any.
    pub(super) fn cause(&self) -> Option<FailoverCause> {
        match self.stage()? {
            Stage::CaughtUp => Some(FailoverCause::Manual),
            Stage::Forced => Some(FailoverCause::Force),
            Stage::Preparing | Stage::Asked | Stage::CatchingUp(_) => None,
        }
    }

    /// When this replica sent the MFSTART for which its primary has paused writes.
    pub(crate) fn paused_since(&self) -> Option<Instant> {
        let is_paused = matches!(self.stage()?, Stage::CatchingUp(_) | Stage::CaughtUp);
        self.0.filter(|_| is_paused).map(|(_, until)| until - TIMEOUT)
    }

    /// Whether `epoch` is reserved for the coming election.
    pub(crate) fn reserves(&self, epoch: u64) -> bool {
        matches!(self.0, Some((Part::Replica { epoch: Some(own), .. }, _)) if own == epoch)
    }

    /// Takes the reserved epoch, which serves for one attempt only.
    pub(super) fn take_epoch(&mut self) -> Option<u64> {
        let Some((Part::Replica { epoch, .. }, _)) = &mut self.0 else { return None };
        epoch.take()
    }
}

/// The primary's side.
impl ManualFailover {
    /// Starts pausing writes for a replica. Returns when the pause ends.
    pub(crate) fn pause(&mut self, replica: MemberKey, now: Instant) -> Instant {
        self.0.insert((Part::Primary { replica, is_paused: false }, now + PAUSE)).1
    }

    /// The data plane has paused writes. Returns the replica that waits for that.
    pub(crate) fn on_paused(&mut self) -> Option<MemberKey> {
        let Some((Part::Primary { replica, is_paused }, _)) = &mut self.0 else { return None };
        *is_paused = true;
        Some(*replica)
    }

    /// Whether this primary's replication offset is final.
    pub(crate) fn is_paused(&self) -> bool {
        matches!(self.0, Some((Part::Primary { is_paused: true, .. }, _)))
    }
}
