//! Decides when the users that only some servers' files define become settings, so that a new
//! server without those files gets them.

use deployment::Report;
use machine::{Instant, Span};

/// The interval between attempts, which fail while the settings cannot change.
const RETRY_PERIOD: Span = Span::secs(10);

#[derive(Default)]
pub(crate) struct UserHandover {
    /// A server without users has asked to join since this server has had users to share.
    is_wanted: bool,
    attempts: u32,
    next_attempt: Instant,
}

impl UserHandover {
    /// Returns whether this server should share its users now. `manager` is the report of another
    /// server that manages the deployment.
    ///
    /// Only a new server counts. A member that lacks a user may have restarted with files from
    /// which the operator has removed that user.
    pub(crate) fn is_due<'r>(
        &mut self,
        own: &Report,
        manager: Option<&Report>,
        mut peers: impl Iterator<Item = &'r Report>,
        now: Instant,
    ) -> bool {
        let leader = manager.filter(|manager| manager.is_leader);
        if leader.is_some_and(|leader| !leader.lacks_users) {
            *self = UserHandover::default();
            return false;
        }
        // A member that is starting has not read its deployment ID yet.
        let is_new = |peer: &Report| peer.deployment.is_none() && !peer.is_starting;
        self.is_wanted |=
            peers.any(|peer| peer.lacks_users && is_new(peer) && peer.name == own.name);
        let may_change = own.is_leader || leader.is_some();
        let is_due = self.is_wanted && may_change && self.next_attempt <= now;
        if is_due {
            self.attempts += 1;
            self.next_attempt = now + RETRY_PERIOD;
        }
        is_due
    }

    /// Whether new servers wait for the change. They wait only once, because the majority that the
    /// change needs may depend on them.
    pub(crate) fn is_first_attempt(&self) -> bool {
        self.attempts == 1
    }
}
