//! Decides when the users in this server's files become settings, for the servers whose files have
//! no users.

use deployment::Report;
use machine::{Instant, Span};

/// The interval between attempts, which fail while the settings cannot change.
const RETRY_PERIOD: Span = Span::secs(10);

#[derive(Default)]
pub(crate) struct UserHandover {
    attempts: u32,
    next_attempt: Instant,
}

impl UserHandover {
    /// Returns whether this server should share its users now. `manager` is the report of another
    /// server that manages the deployment.
    pub(crate) fn is_due<'r>(
        &mut self,
        own: &Report,
        manager: Option<&Report>,
        mut peers: impl Iterator<Item = &'r Report>,
        now: Instant,
    ) -> bool {
        // The files of the servers may differ, and those of the manager count if they have users.
        let is_needed = if own.activity.is_leader {
            peers
                .any(|peer| peer.shared.lacks_users && peer.name == own.name && peer.run != own.run)
        } else {
            manager.is_some_and(|manager| manager.activity.is_leader && manager.shared.lacks_users)
        };
        let is_due = is_needed && self.next_attempt <= now;
        if is_due {
            self.attempts += 1;
            self.next_attempt = now + RETRY_PERIOD;
        }
        is_due
    }

    /// Whether the manager waits for the change. It waits only once, because the majority that the
    /// change needs may depend on its next steps.
    pub(crate) fn is_first_attempt(&self) -> bool {
        self.attempts == 1
    }
}
