//! CLIENT PAUSE and internal write pauses. Requests wait, and nothing else changes the data or the
//! replication offset meanwhile.

use crate::delayed_request::DelayedRequest;
use machine::{ConnId, Instant, Span};

/// The pause state and the requests that it delays.
#[derive(Default)]
pub(crate) struct Pause {
    until: Option<Instant>,
    /// All requests wait, not only those that may write.
    all: bool,
    /// Internal reasons to pause writes, as [`hold`] bits.
    held: u8,
    /// This node became a replica during the pause, and writing clients have not been told yet.
    demoted: bool,
    /// When [`hold::LEASE`] ends at the latest.
    lease_until: Option<Instant>,
    /// These do not wait for the pause.
    admission: AdmissionWaiters,
    /// Requests that wait for the end.
    postponed: Vec<DelayedRequest>,
}

/// Requests that wait for a short load or for busy replicas, instead of being rejected.
#[derive(Default)]
pub(crate) struct AdmissionWaiters {
    /// Until when they may wait for the current load, once one has.
    pub(crate) load_deadline: Option<Instant>,
    pub(crate) requests: Vec<DelayedRequest>,
}

/// Internal reasons to pause writes.
pub(crate) mod hold {
    /// FAILOVER is in progress.
    pub(crate) const FAILOVER: u8 = 1;
    /// A shutdown is in progress.
    pub(crate) const SHUTDOWN: u8 = 2;
    /// A manual cluster failover is in progress.
    pub(crate) const MANUAL: u8 = 4;
    /// This node was promoted and is waiting for its write lease.
    pub(crate) const LEASE: u8 = 8;
    /// This node has restarted and is waiting for its replicas to reconnect.
    pub(crate) const RECONNECT: u8 = 16;
    /// A running script has yielded to the event loop.
    pub(crate) const SCRIPT: u8 = 32;
    /// This lossless primary is waiting for its lease. Reads wait too.
    pub(crate) const LOSSLESS: u8 = 64;
    /// This restarted primary is asking its Sentinels whether it has been replaced.
    pub(crate) const ROLE: u8 = 128;
}

impl Pause {
    /// Starts a CLIENT PAUSE. It never shortens or weakens a pause that is already active.
    pub(crate) fn begin(&mut self, span: Span, all: bool, now: Instant) {
        let until = now + span;
        self.until = Some(self.until.map_or(until, |before| before.max(until)));
        self.all |= all;
    }

    /// Ends the CLIENT PAUSE.
    pub(crate) fn end(&mut self) {
        self.until = None;
        self.all = false;
        self.demoted &= self.may_cover_failover();
    }

    /// Valkey's `paused_reason`, `paused_actions` and `paused_timeout_milliseconds`.
    pub(crate) fn describe(&self, now: Instant) -> (&'static str, &'static str, u64) {
        let reason = match self.until {
            Some(_) => "client_pause",
            None if self.held & hold::SHUTDOWN != 0 => "shutdown_in_progress",
            None if self.held & (hold::FAILOVER | hold::MANUAL) != 0 => "failover_in_progress",
            None => return ("none", "none", 0),
        };
        let left = self.until.map_or(0, |until| until.since(now).0 / 1_000_000);
        (reason, if self.all { "all" } else { "write" }, left)
    }

    /// Whether any pause is active.
    pub(crate) fn is_on(&self) -> bool {
        self.until.is_some() || self.held != 0
    }

    /// Whether commands from the primary must wait too: during CLIENT PAUSE or an unfinished
    /// script.
    pub(crate) fn pauses_replication(&self) -> bool {
        self.until.is_some() || self.held & hold::SCRIPT != 0
    }

    /// Whether a yielded script is the only reason for the pause.
    pub(crate) fn is_for_script(&self) -> bool {
        self.until.is_none() && self.held & !hold::LOSSLESS == hold::SCRIPT
    }

    /// The same, and this node does not wait for its lease either.
    pub(crate) fn is_only_for_script(&self) -> bool {
        self.until.is_none() && self.held == hold::SCRIPT
    }

    /// Whether the replication offset must not move, because a failover may be waiting for a
    /// replica to catch up. A script does not require this.
    pub(crate) fn stops_stream(&self) -> bool {
        self.is_on() && !self.is_for_script()
    }

    /// Whether the only reason for the pause is that a promoted node lacks its write lease.
    pub(crate) fn is_for_lease(&self) -> bool {
        self.held == hold::LEASE && self.until.is_none()
    }

    /// Whether a request must wait. `writes` is whether it may write.
    pub(crate) fn delays(&self, writes: bool) -> bool {
        self.is_on() && (writes || self.all || self.held & hold::SCRIPT != 0)
    }

    /// Whether requests that read data must wait too.
    pub(crate) fn delays_reads(&self) -> bool {
        self.held & hold::LOSSLESS != 0
    }

    /// Sets or clears an internal reason to pause writes.
    pub(crate) fn hold(&mut self, reason: u8, on: bool) {
        if on {
            self.held |= reason;
        } else {
            self.held &= !reason;
        }
        self.demoted &= self.may_cover_failover();
    }

    /// Whether a failover may redirect clients before the pause ends.
    fn may_cover_failover(&self) -> bool {
        self.until.is_some() || self.held & (hold::FAILOVER | hold::SHUTDOWN) != 0
    }

    /// Records that this node has become a replica.
    pub(crate) fn demote(&mut self) {
        self.demoted = self.may_cover_failover();
    }

    /// Whether writing clients learn of the demotion only when the pause ends.
    pub(crate) fn hides_role(&self) -> bool {
        self.demoted
    }

    /// Pauses writes until the lease arrives, but no longer than `until`.
    pub(crate) fn await_lease(&mut self, until: Instant) {
        self.hold(hold::LEASE, true);
        self.lease_until = Some(until);
    }

    /// Whether a cluster failover is in progress, so that the lease may be missing briefly.
    pub(crate) fn is_failover(&self) -> bool {
        self.held & (hold::LEASE | hold::MANUAL) != 0
    }

    /// Ends the wait for a lease.
    pub(crate) fn lease_settled(&mut self) {
        self.hold(hold::LEASE, false);
        self.lease_until = None;
    }

    /// Returns the next timer deadline.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.until.into_iter().chain(self.lease_until).min()
    }

    /// Ends the pauses that have timed out.
    pub(crate) fn tick(&mut self, now: Instant) {
        if self.until.is_some_and(|until| until <= now) {
            self.end();
        }
        if self.lease_until.is_some_and(|until| until <= now) {
            self.lease_settled();
        }
    }

    /// Stores a request until the pause ends.
    pub(crate) fn postpone(&mut self, held: DelayedRequest) {
        self.postponed.push(held);
    }

    /// The requests that may run, once there is no pause.
    pub(crate) fn take_postponed(&mut self) -> Vec<DelayedRequest> {
        if self.is_on() { Vec::new() } else { std::mem::take(&mut self.postponed) }
    }

    /// Takes all delayed requests, even during a pause, to answer them otherwise.
    pub(crate) fn take_all(&mut self) -> Vec<DelayedRequest> {
        std::mem::take(&mut self.postponed)
    }

    /// How many clients wait for the end.
    pub(crate) fn waiting(&self) -> usize {
        self.postponed.len()
    }

    /// The requests that wait instead of being rejected.
    pub(crate) fn admission_waiters(&mut self) -> &mut AdmissionWaiters {
        &mut self.admission
    }

    /// Removes a closed connection.
    pub(crate) fn forget(&mut self, conn: ConnId) {
        self.postponed.retain(|held| held.conn != conn);
        self.admission.requests.retain(|held| held.conn != conn);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pause_is_not_cut_short_by_another() {
        let mut pause = Pause::default();
        pause.begin(Span::secs(5), true, Instant(0));
        pause.begin(Span::secs(1), false, Instant(0));
        pause.tick(Instant(0) + Span::secs(4));
        assert!(pause.delays(false));
        pause.tick(Instant(0) + Span::secs(5));
        assert!(!pause.is_on());
    }

    #[test]
    fn internal_pauses_outlast_client_unpause() {
        let mut pause = Pause::default();
        pause.begin(Span::secs(5), true, Instant(0));
        pause.hold(hold::FAILOVER, true);
        pause.await_lease(Instant(0) + Span::secs(3));
        pause.end();
        assert!(pause.delays(true) && !pause.delays(false) && !pause.pauses_replication());
        pause.hold(hold::FAILOVER, false);
        assert!(pause.is_on() && pause.is_failover());
        pause.tick(Instant(0) + Span::secs(3));
        assert!(!pause.is_on());
    }
}
