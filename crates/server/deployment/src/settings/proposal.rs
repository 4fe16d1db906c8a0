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
/// Allows for clocks that run at different rates.
const CLOCK_MARGIN: Span = Span::millis(100);
const CONCURRENT: &str = "another server is changing the settings too";

/// A change that this server is making.
#[derive(Debug)]
pub struct Proposal {
    version: Version,
    stage: Stage,
    deadline: Instant,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Stage {
    Reserving,
    /// Another server has reserved a later version, and has until then to use it.
    Yielding(Instant),
    Writing {
        revokes_access: bool,
    },
    /// It is saved, and a silent server may trust its old users until the deadline.
    Expiring,
}

/// What the server has to do next.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Progress {
    /// Nothing, until the reports change or the deadline passes.
    Wait,
    /// Call [`Settings::write`] with entries of this version, and then [`Proposal::on_written`].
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
        Proposal { version, stage: Stage::Reserving, deadline: now + TIMEOUT }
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
        (self.stage, self.deadline) = (Stage::Writing { revokes_access }, now + TIMEOUT);
    }

    /// Takes the next step.
    pub fn advance(
        &mut self,
        settings: &mut Settings,
        quorum: &Quorum<'_>,
        now: Instant,
    ) -> Progress {
        let is_late = now >= self.deadline;
        let is_overtaken = settings.stamp.reserved != self.version;
        match self.stage {
            Stage::Reserving if is_overtaken => {
                let pause = Span::millis(YIELD_MS + self.version.nonce % (2 * YIELD_MS));
                self.stage = Stage::Yielding(now + pause);
            }
            Stage::Yielding(until) if until <= now => {
                self.version = settings.reserve(self.version.nonce);
                self.stage = Stage::Reserving;
            }
            _ => {}
        }
        match (self.stage, quorum.check_agreement(settings.stamp)) {
            (Stage::Yielding(_), _) if is_late => unchanged(CONCURRENT),
            (Stage::Expiring, _) if is_late => Progress::Confirmed,
            (Stage::Reserving, agreement) if agreement.is_ok() || !Rule::ReserveFirst.applies() => {
                Progress::Write(self.version)
            }
            (Stage::Reserving, Err(why)) if is_late => unchanged(&why),
            (Stage::Writing { .. }, _) if is_overtaken => unconfirmed(CONCURRENT),
            (Stage::Writing { revokes_access }, Ok(())) => {
                Rule::ReserveFirst.assert(settings.stamp.version == self.version);
                if !revokes_access || !quorum.has_silent_member() || !Rule::OutlastTrust.applies() {
                    return Progress::Confirmed;
                }
                (self.stage, self.deadline) = (Stage::Expiring, now + TRUST_TIME + CLOCK_MARGIN);
                Progress::Wait
            }
            (Stage::Writing { .. }, Err(why)) if is_late => unconfirmed(&why),
            _ => Progress::Wait,
        }
    }
}

fn unchanged(why: &str) -> Progress {
    Progress::Failed(format!(
        "ERR The deployment cannot change its settings now, and nothing has changed: {why}"
    ))
}

fn unconfirmed(why: &str) -> Progress {
    Progress::Failed(format!(
        "ERR The change is not confirmed, but may still take effect. Repeat it: {why}"
    ))
}
