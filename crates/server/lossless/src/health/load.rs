//! Whether a server's own work explains why it waits for the witnesses.
//!
//! A busy server reads the replies late, and is one of its own witnesses. The other witnesses are
//! usually its replicas, which answer late while they apply the same writes.

use super::MEMORY;
use machine::{Instant, Span};

/// A step of the protocol that is later than this was delayed by work, or by a lack of CPU time.
const LATE: Span = Span::millis(30);
/// How many times as long as the primary its replicas may take for the same writes.
const REPLICA_FACTOR: u64 = 2;

/// The time for which recent work can still delay the witnesses' replies.
#[derive(Clone, Debug, Default)]
pub(super) struct Load {
    remaining: Span,
    /// When the next step is due at the latest.
    due: Option<Instant>,
}

impl Load {
    /// Takes a step, `elapsed` after the previous one.
    pub(super) fn observe(&mut self, runs_script: bool, elapsed: Span, now: Instant) {
        let lateness = self.due.take().map(|due| now.since(due)).filter(|late| *late > LATE);
        // A script yields, so it delays no step.
        let work = if runs_script { Some(elapsed) } else { lateness };
        self.remaining = match work {
            Some(work) => Span(self.remaining.0 + REPLICA_FACTOR * work.0).min(MEMORY),
            None => Span(self.remaining.0.saturating_sub(elapsed.0)),
        };
    }

    pub(super) fn expect_step(&mut self, due: Instant) {
        self.due = Some(due);
    }

    pub(super) fn is_high(&self) -> bool {
        self.remaining > Span(0)
    }
}
