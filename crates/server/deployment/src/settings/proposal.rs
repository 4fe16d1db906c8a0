//! The steps of one change of the settings.

use super::quorum::{Quorum, TRUST_TIME};
use super::{Settings, Version};
use crate::rule::Rule;
use machine::{Instant, Span};

/// How long a change may wait for the other servers.
const TIMEOUT: Span = Span::secs(4);
/// The shortest pause for a change of another server that has overtaken this one. Without it, two
/// servers would overtake each other for as long as no majority answers.
const YIELD_MS: u64 = 100;
/// That pause doubles up to this, so that slow servers get enough time too.
const MAX_YIELD_MS: u64 = 800;
/// Allows for clocks that run at different rates.
const CLOCK_MARGIN: Span = Span::millis(100);
const CONCURRENT: &str = "another server is changing the settings too";

/// A change that this server is making.
#[derive(Debug)]
pub struct Proposal {
    version: Version,
    stage: Stage,
    deadline: Instant,
    /// The change is written, and may take effect whatever becomes of this proposal.
    is_written: bool,
    revokes_access: bool,
    /// The shortest pause after it has been overtaken, in milliseconds.
    yield_ms: u64,
    /// The version of the entries at its last step.
    seen: Version,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Stage {
    Reserving,
    /// Another server has reserved a later version, and has until then to use it.
    Yielding(Instant),
    Writing,
    /// It is saved, and a silent server may trust its old users until the deadline.
    Expiring,
}

/// What the server has to do next.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Progress {
    /// Nothing, until the reports change or the deadline passes.
    Wait,
    /// Call [`Settings::write`] with entries of this version, and then [`Proposal::on_written`].
    /// This is repeated if another server has overtaken the change, and so may not have seen it.
    Write(Version),
    /// Report success.
    Confirmed,
    /// Report this error.
    Failed(String),
}

impl Proposal {
    /// Reserves a version. `nonce` must be random.
    pub fn begin(settings: &mut Settings, nonce: u64, now: Instant) -> Self {
        let version = settings.reserve(nonce);
        Proposal {
            version,
            stage: Stage::Reserving,
            deadline: now + TIMEOUT,
            is_written: false,
            revokes_access: false,
            yield_ms: YIELD_MS,
            seen: settings.stamp.version,
        }
    }

    /// When [`Proposal::advance`] has to be called, if the reports do not change.
    pub fn deadline(&self) -> Instant {
        self.deadline
    }

    /// Whether it waits for reports.
    pub fn needs_reports(&self) -> bool {
        self.stage != Stage::Expiring
    }

    /// The settings have been written. `revokes_access`: a login or a permission has ended.
    pub fn on_written(&mut self, revokes_access: bool, now: Instant) {
        if !self.is_written {
            self.deadline = now + TIMEOUT;
        }
        self.stage = Stage::Writing;
        self.is_written = true;
        self.revokes_access |= revokes_access;
    }

    /// Takes the next step.
    pub fn advance(
        &mut self,
        settings: &mut Settings,
        quorum: &Quorum<'_>,
        now: Instant,
    ) -> Progress {
        let is_overtaken = settings.stamp.reserved != self.version;
        match self.stage {
            Stage::Reserving | Stage::Writing if is_overtaken => {
                let pause = Span::millis(self.yield_ms + self.version.nonce % (2 * self.yield_ms));
                self.yield_ms = MAX_YIELD_MS.min(2 * self.yield_ms);
                self.stage = Stage::Yielding(now + pause);
            }
            Stage::Yielding(until) if until <= now => {
                self.version = settings.reserve(self.version.nonce);
                self.stage = Stage::Reserving;
            }
            _ => {}
        }
        // A cluster client sends a change to all servers at once, and each has to await its turn.
        let has_progressed = std::mem::replace(&mut self.seen, settings.stamp.version) != self.seen;
        if has_progressed && matches!(self.stage, Stage::Yielding(_) | Stage::Reserving) {
            self.deadline = now + TIMEOUT;
        }
        let is_late = now >= self.deadline;
        match (self.stage, quorum.check_agreement(settings.stamp)) {
            (Stage::Yielding(_), _) if is_late => self.failure(CONCURRENT),
            (Stage::Expiring, _) if is_late => Progress::Confirmed,
            (Stage::Reserving, agreement) if agreement.is_ok() || !Rule::ReserveFirst.applies() => {
                Progress::Write(self.version)
            }
            (Stage::Reserving, Err(why)) if is_late => self.failure(&why),
            (Stage::Writing, Ok(())) => {
                Rule::ReserveFirst.assert(settings.stamp.version == self.version);
                if !self.revokes_access
                    || !quorum.has_silent_member()
                    || !Rule::OutlastTrust.applies()
                {
                    return Progress::Confirmed;
                }
                (self.stage, self.deadline) = (Stage::Expiring, now + TRUST_TIME + CLOCK_MARGIN);
                Progress::Wait
            }
            (Stage::Writing, Err(why)) if is_late => self.failure(&why),
            _ => Progress::Wait,
        }
    }

    fn failure(&self, why: &str) -> Progress {
        let outcome = if self.is_written {
            "The change is not confirmed, but may still take effect. Repeat it"
        } else {
            "The deployment cannot change its settings now, and nothing has changed"
        };
        Progress::Failed(format!("ERR {outcome}: {why}"))
    }
}
