//! When a failover may be attempted again.
//!
//! After an attempt or a vote for another leader, a Sentinel waits twice `failover-timeout`, as
//! redis-sentinel does. Holdfast makes its attempt as soon as a process has ended, often in the
//! middle of a restart, so the wait must not outlast the reason for it: it is cut short when the
//! primary has recovered, when a replica becomes eligible after an attempt without one, or when the
//! vote was split, so that no leader is at work.

use crate::failover::select_replica;
use crate::group::Group;
use crate::periods::Periods;
use machine::{Instant, Level, Out, Span};

/// The shortest wait: the leader of the last attempt may still be at work.
const MIN_WAIT: Span = Span::secs(1);

/// The last failover attempt that this Sentinel made or voted for.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Attempt {
    began: Instant,
    /// A random time shortly after `began`, so that Sentinels do not retry together.
    pub(crate) jittered: Instant,
    /// This Sentinel considered the primary down.
    saw_outage: bool,
    /// No replica could be promoted.
    pub(crate) lacked_replica: bool,
    /// When the reason for the long wait ended.
    released: Option<Instant>,
    logged: bool,
}

impl Attempt {
    pub(crate) fn new(group: &Group, began: Instant, jittered: Instant) -> Self {
        let saw_outage = group.primary.sdown.now.is_some();
        Attempt {
            began,
            jittered,
            saw_outage,
            lacked_replica: false,
            released: None,
            logged: false,
        }
    }

    /// Ends the wait a little after `at`, a random time, so that the candidates do not tie again.
    pub(crate) fn retry_after(&mut self, at: Instant) {
        self.released = Some(at + MIN_WAIT);
    }
}

impl Group {
    /// Cuts the wait short if its reason has ended.
    pub(crate) fn review_backoff(&mut self, periods: &Periods, now: Instant) {
        let Some(attempt) = self.attempt.filter(|_| self.failover.is_none()) else { return };
        let is_same_outage = self.primary.sdown.now.is_some_and(|since| since <= attempt.began);
        // A primary may come back and yet fail every PING, as on a full disk.
        let has_changed = attempt.saw_outage || self.primary.link.last_ok_reply > attempt.began;
        let recovered = !is_same_outage && has_changed;
        let has_replica = || attempt.lacked_replica && select_replica(self, periods, now).is_some();
        if attempt.released.is_none() && (recovered || has_replica()) {
            self.attempt = Some(Attempt { released: Some(now), ..attempt });
        }
    }

    /// The earliest time for the next attempt. Logs a long wait once.
    pub(crate) fn next_attempt(&mut self, now: Instant, out: &mut Out) -> Instant {
        let Some(attempt) = &mut self.attempt else { return Instant(0) };
        let next = attempt.jittered + Span(self.settings.failover_timeout.0.saturating_mul(2));
        if let Some(released) = attempt.released {
            return next.min(released.max(attempt.began + MIN_WAIT));
        }
        if now < next && !std::mem::replace(&mut attempt.logged, true) {
            let (name, left) = (&self.name, next.since(now).as_millis().div_ceil(1000));
            let text = format_args!(
                "Next failover delay: I will not start a failover of '{name}' for another {left} \
                 seconds"
            );
            out.log(Level::Warning, text);
        }
        next
    }
}
