//! The requests that wait until this server has verified that its users are current.

use crate::delayed_request::DelayedRequest;
use machine::{ConnId, Instant, Span};

/// How long they wait. It is below the timeout of the servers' connections to each other.
const TIMEOUT: Span = Span::millis(500);

#[derive(Default)]
pub(crate) struct Verification {
    waiting: Vec<DelayedRequest>,
    /// Until when requests wait. After that, none does until the next verification.
    deadline: Option<Instant>,
    /// A session has authenticated since the last verification ended.
    has_sessions: bool,
    /// The operator has declared the users current.
    is_trusted: bool,
}

impl Verification {
    /// Whether a request should wait. The first one starts the timeout.
    pub(crate) fn may_wait(&mut self, now: Instant) -> bool {
        now < *self.deadline.get_or_insert(now + TIMEOUT)
    }

    pub(crate) fn postpone(&mut self, request: DelayedRequest) {
        self.waiting.push(request);
    }

    pub(crate) fn forget(&mut self, conn: ConnId) {
        self.waiting.retain(|request| request.conn != conn);
    }

    /// When the requests stop waiting, if there are any.
    #[inline]
    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.deadline.filter(|_| !self.waiting.is_empty())
    }

    pub(crate) fn take_waiting(&mut self) -> Vec<DelayedRequest> {
        std::mem::take(&mut self.waiting)
    }

    pub(crate) fn add_session(&mut self) {
        self.has_sessions = true;
    }

    /// The users are current. Returns whether any session has been waiting for that.
    pub(crate) fn on_verified(&mut self) -> bool {
        self.is_trusted = false;
        self.deadline.take_if(|_| self.waiting.is_empty());
        std::mem::take(&mut self.has_sessions)
    }

    pub(crate) fn is_trusted(&self) -> bool {
        self.is_trusted
    }

    pub(crate) fn set_trusted(&mut self, is_trusted: bool) {
        self.is_trusted = is_trusted;
    }
}
