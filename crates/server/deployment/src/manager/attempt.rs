//! When a step that has had no effect is repeated, and when that counts as a problem.

use super::announcement::{State, Status};
use crate::plan::Step;
use machine::{Instant, Span};

/// The pause before the first repetition is twice this, and doubles up to the longest.
const PAUSE_UNIT: Span = Span::millis(100);
const MAX_PAUSE: Span = Span::secs(15);
/// A step that has been sent more often than this is reported as a problem.
const USUAL_COUNT: u32 = 3;

/// The last step, and how often it has been sent.
#[derive(Debug)]
pub(super) struct Attempt {
    step: Step,
    count: u32,
    sent: Instant,
    /// The reply to its order, once that has arrived.
    result: Option<Result<(), String>>,
}

impl Attempt {
    /// `earlier` is the previous attempt at the same step.
    pub(super) fn new(step: Step, earlier: Option<&Attempt>, now: Instant) -> Self {
        let count = earlier.map_or(0, |attempt| attempt.count) + 1;
        Attempt { step, count, sent: now, result: None }
    }

    pub(super) fn on_result(&mut self, result: Result<(), String>) {
        self.result = Some(result);
    }

    pub(super) fn is_pending(&self, now: Instant) -> bool {
        self.result.is_none() && now.since(self.sent) < MAX_PAUSE
    }

    /// Whether `step` would repeat this attempt, and not be a new occurrence of the same step.
    pub(super) fn is_repeated_by(&self, step: &Step, now: Instant) -> bool {
        self.step == *step && now.since(self.sent) < Span(2 * MAX_PAUSE.0)
    }

    pub(super) fn may_repeat(&self, now: Instant) -> bool {
        now.since(self.sent) >= Span(PAUSE_UNIT.0 << self.count.min(8)).min(MAX_PAUSE)
    }

    /// The status while the step is being repeated.
    pub(super) fn status(&self) -> Status {
        let Step { text, to, .. } = &self.step;
        match &self.result {
            _ if self.count <= USUAL_COUNT => Status::new(State::Changing, text),
            Some(Err(why)) => Status::new(State::Waiting, format!("{text} has failed: {to} {why}")),
            _ => Status::new(
                State::Waiting,
                format!("{text} has had no effect. See the log of {to}"),
            ),
        }
    }
}
